# Prometheus alert rules, tested by alerts_test.yml. docs/monitoring.md describes the metrics.
groups:
  - name: hapax
    rules:
      - alert: HapaxDown
        expr: up{job="hapax"} == 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "Unprocessed messages expire from their queues after max_unacked. Check the service log."

      - alert: HapaxNotReady
        expr: hapax_trouble{part!="service"} == 1
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is not ready: {{ $labels.part }}"
          description: "See /readyz or the admin UI for the reason. Unprocessed messages expire from their queues after max_unacked."

      - alert: HapaxNotPolled
        expr: >
          hapax_oldest_message_age_limit_seconds
          unless on (job, instance, queue) rate(hapax_polls_total[5m]) > 0
        for: 10m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} is not polling {{ $labels.queue }}"
          description: "Messages expire from the queue after {{ $value | humanizeDuration }}. Run `hapax pause` to list paused queues, and check /readyz for health issues."

      # The age comes from the last non-empty poll, so it is stale once the queue is empty.
      - alert: HapaxFallsBehind
        expr: >
          hapax_oldest_message_age_seconds > 0.5 * hapax_oldest_message_age_limit_seconds
          unless rate(hapax_empty_polls_total[5m]) > 0
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Messages in queue {{ $labels.queue }} are more than halfway to expiry"
          description: "Start more instances or check the database for slow statements."

      - alert: HapaxTypeClosed
        expr: max by (job, event_type) (hapax_closed_event_type) == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Event type {{ $labels.event_type }} is suspended (circuit breaker open) or paused"
          description: "Its events are held until it recovers or is resumed. Run `hapax pause` to list paused types. See `hapax held causes` or the admin UI for errors."

      # Ordered events that fail their guards do not open the circuit breaker.
      - alert: HapaxTypeBlocked
        expr: max by (job, event_type) (hapax_blocked_event_type) == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Event type {{ $labels.event_type }} is blocked"
          description: "Its events keep failing and none succeeds. Run `hapax held causes` and look for a missing predecessor or a wrong statement."

      # All instances count the same table.
      - alert: HapaxNeedsDecision
        expr: >
          sum by (job) (max by (job, reason) (hapax_held_messages_now{
          reason=~"malformed|conflict|rejected|past_horizon|unclear|in_hand|given_up"})) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} held messages need operator action"
          description: "Review the causes in the admin UI or with `hapax held causes`."

      # A low-volume event type can keep failing without opening its circuit breaker.
      - alert: HapaxFails
        expr: >
          max by (job, reason) (hapax_held_message_oldest_age_seconds{reason=~"failing|unknown_type"}) > 3600
        labels: { severity: ticket }
        annotations:
          summary: "Events have been failing for {{ $value | humanizeDuration }}"
          description: "The events are being retried, or no instance has an applier for their type. See `hapax held causes` or the admin UI for errors."

      - alert: HapaxUnsent
        expr: max by (job, target) (hapax_outbox_dead_messages) > 0
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} messages to {{ $labels.target }} need operator action"
          description: "The target rejected the messages or was unavailable for too long. Run `hapax outbox list` for details."

      # Also covers a target that was paused because it asked for no more messages.
      - alert: HapaxSendsNothing
        expr: >
          max by (job, target) (hapax_outbox_waiting_messages) > 0
          unless on (job, target) sum by (job, target) (increase(hapax_write_to_send_seconds_count[30m])) > 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} messages to {{ $labels.target }} are waiting, but none are being sent"
          description: "Run `hapax pause` to see whether an operator or the target itself paused sending. Run `hapax outbox list` for errors."

      - alert: HapaxRestarts
        expr: increase(hapax_actor_restarts_total{actor="router"}[15m]) > 3
        labels: { severity: ticket }
        annotations:
          summary: "Actors on {{ $labels.instance }} are restarting repeatedly"
          description: "See /status for the last exit reason."
