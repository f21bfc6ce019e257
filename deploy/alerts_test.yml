# promtool test rules deploy/alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: no alert fires for a healthy service
    interval: 1m
    input_series:
      - { series: 'up{job="hapax",instance="a"}', values: '1x30' }
      - { series: 'hapax_polls_total{job="hapax",instance="a",queue="orders"}', values: '0+20x30' }
      - { series: 'hapax_empty_polls_total{job="hapax",instance="a",queue="orders"}', values: '0+20x30' }
      - { series: 'hapax_trouble{job="hapax",instance="a",part="database"}', values: '1x2 0x28' }
      # The last message was old, and the queue has been empty since.
      - { series: 'hapax_oldest_message_age_seconds{job="hapax",instance="a",queue="orders"}', values: '3000x30' }
      - { series: 'hapax_oldest_message_age_limit_seconds{job="hapax",instance="a",queue="orders"}', values: '3600x30' }
      - { series: 'hapax_closed_event_type{job="hapax",instance="a",event_type="order.paid"}', values: '0x30' }
      - { series: 'hapax_blocked_event_type{job="hapax",instance="a",event_type="order.paid"}', values: '0x30' }
      - { series: 'hapax_held_messages_now{job="hapax",instance="a",reason="failing"}', values: '7x30' }
      - { series: 'hapax_held_messages_now{job="hapax",instance="a",reason="conflict"}', values: '0x30' }
      - { series: 'hapax_held_message_oldest_age_seconds{job="hapax",instance="a",reason="failing"}', values: '0+60x30' }
      - { series: 'hapax_held_message_oldest_age_seconds{job="hapax",instance="a",reason="conflict"}', values: '9000+60x30' }
      - { series: 'hapax_outbox_dead_messages{job="hapax",instance="a",target="mail"}', values: '0x30' }
      - { series: 'hapax_outbox_waiting_messages{job="hapax",instance="a",target="mail"}', values: '5x30' }
      - { series: 'hapax_write_to_send_seconds_count{job="hapax",instance="a",target="mail"}', values: '0+1x30' }
      - { series: 'hapax_actor_restarts_total{job="hapax",instance="a",actor="router"}', values: '0 1x29' }
    alert_rule_test:
      - { eval_time: 25m, alertname: HapaxDown }
      - { eval_time: 25m, alertname: HapaxNotReady }
      - { eval_time: 25m, alertname: HapaxNotPolled }
      - { eval_time: 25m, alertname: HapaxFallsBehind }
      - { eval_time: 25m, alertname: HapaxTypeClosed }
      - { eval_time: 25m, alertname: HapaxTypeBlocked }
      - { eval_time: 25m, alertname: HapaxNeedsDecision }
      - { eval_time: 25m, alertname: HapaxFails }
      - { eval_time: 25m, alertname: HapaxUnsent }
      - { eval_time: 30m, alertname: HapaxSendsNothing }
      - { eval_time: 25m, alertname: HapaxRestarts }

  - name: each alert fires and clears
    interval: 1m
    input_series:
      - { series: 'up{job="hapax",instance="b"}', values: '0x15 1x45' }
      - { series: 'hapax_polls_total{job="hapax",instance="a",queue="orders"}', values: '0x20 0+20x40' }
      - { series: 'hapax_empty_polls_total{job="hapax",instance="a",queue="orders"}', values: '0x20 0+20x40' }
      - { series: 'hapax_trouble{job="hapax",instance="a",part="queue/orders"}', values: '1x20 0x40' }
      - { series: 'hapax_oldest_message_age_seconds{job="hapax",instance="a",queue="orders"}', values: '2000+10x20 2200x40' }
      - { series: 'hapax_oldest_message_age_limit_seconds{job="hapax",instance="a",queue="orders"}', values: '3600x60' }
      - { series: 'hapax_closed_event_type{job="hapax",instance="a",event_type="order.paid"}', values: '1x20 0x40' }
      - { series: 'hapax_blocked_event_type{job="hapax",instance="a",event_type="order.paid"}', values: '1x20 0x40' }
      - { series: 'hapax_held_messages_now{job="hapax",instance="a",reason="conflict"}', values: '3x20 0x40' }
      - { series: 'hapax_held_messages_now{job="hapax",instance="b",reason="conflict"}', values: '3x20 0x40' }
      - { series: 'hapax_held_message_oldest_age_seconds{job="hapax",instance="a",reason="failing"}', values: '3300+60x20 0x40' }
      - { series: 'hapax_outbox_dead_messages{job="hapax",instance="a",target="mail"}', values: '2x20 0x40' }
      - { series: 'hapax_outbox_waiting_messages{job="hapax",instance="a",target="mail"}', values: '7x40 0x20' }
      - { series: 'hapax_actor_restarts_total{job="hapax",instance="a",actor="router"}', values: '0+1x20 20x40' }
    alert_rule_test:
      - eval_time: 10m
        alertname: HapaxDown
        exp_alerts:
          - exp_labels: { severity: page, job: hapax, instance: b }
            exp_annotations:
              summary: "b is not responding"
              description: "Unprocessed messages expire from their queues after max_unacked. Check the service log."
      - eval_time: 15m
        alertname: HapaxNotReady
        exp_alerts:
          - exp_labels: { severity: page, job: hapax, instance: a, part: queue/orders }
            exp_annotations:
              summary: "a is not ready: queue/orders"
              description: "See /readyz or the admin UI for the reason. Unprocessed messages expire from their queues after max_unacked."
      - eval_time: 15m
        alertname: HapaxNotPolled
        exp_alerts:
          - exp_labels: { severity: page, job: hapax, instance: a, queue: orders }
            exp_annotations:
              summary: "a is not polling orders"
              description: "Messages expire from the queue after 1h 0m 0s. Run `hapax pause` to list paused queues, and check /readyz for health issues."
      - eval_time: 15m
        alertname: HapaxFallsBehind
        exp_alerts:
          - exp_labels: { severity: page, job: hapax, instance: a, queue: orders }
            exp_annotations:
              summary: "Messages in queue orders are more than halfway to expiry"
              description: "Start more instances or check the database for slow statements."
      - eval_time: 15m
        alertname: HapaxTypeClosed
        exp_alerts:
          - exp_labels: { severity: ticket, job: hapax, event_type: order.paid }
            exp_annotations:
              summary: "Event type order.paid is suspended (circuit breaker open) or paused"
              description: "Its events are held until it recovers or is resumed. Run `hapax pause` to list paused types. See `hapax held causes` or the admin UI for errors."
      - eval_time: 15m
        alertname: HapaxNeedsDecision
        exp_alerts:
          - exp_labels: { severity: ticket, job: hapax }
            exp_annotations:
              summary: "3 held messages need operator action"
              description: "Review the causes in the admin UI or with `hapax held causes`."
      - eval_time: 15m
        alertname: HapaxFails
        exp_alerts:
          - exp_labels: { severity: ticket, job: hapax, reason: failing }
            exp_annotations:
              summary: "Events have been failing for 1h 10m 0s"
              description: "The events are being retried, or no instance has an applier for their type. See `hapax held causes` or the admin UI for errors."
      - eval_time: 15m
        alertname: HapaxUnsent
        exp_alerts:
          - exp_labels: { severity: ticket, job: hapax, target: mail }
            exp_annotations:
              summary: "2 messages to mail need operator action"
              description: "The target rejected the messages or was unavailable for too long. Run `hapax outbox list` for details."
      - eval_time: 35m
        alertname: HapaxSendsNothing
        exp_alerts:
          - exp_labels: { severity: ticket, job: hapax, target: mail }
            exp_annotations:
              summary: "7 messages to mail are waiting, but none are being sent"
              description: "Run `hapax pause` to see whether an operator or the target itself paused sending. Run `hapax outbox list` for errors."
      - eval_time: 15m
        alertname: HapaxRestarts
        exp_alerts:
          - exp_labels: { severity: ticket, job: hapax, instance: a, actor: router }
            exp_annotations:
              summary: "Actors on a are restarting repeatedly"
              description: "See /status for the last exit reason."
      - eval_time: 15m
        alertname: HapaxTypeBlocked
        exp_alerts:
          - exp_labels: { severity: ticket, job: hapax, event_type: order.paid }
            exp_annotations:
              summary: "Event type order.paid is blocked"
              description: "Its events keep failing and none succeeds. Run `hapax held causes` and look for a missing predecessor or a wrong statement."
      - { eval_time: 50m, alertname: HapaxDown }
      - { eval_time: 50m, alertname: HapaxNotReady }
      - { eval_time: 50m, alertname: HapaxNotPolled }
      - { eval_time: 50m, alertname: HapaxFallsBehind }
      - { eval_time: 50m, alertname: HapaxTypeClosed }
      - { eval_time: 50m, alertname: HapaxTypeBlocked }
      - { eval_time: 50m, alertname: HapaxNeedsDecision }
      - { eval_time: 50m, alertname: HapaxFails }
      - { eval_time: 50m, alertname: HapaxUnsent }
      - { eval_time: 50m, alertname: HapaxSendsNothing }
      - { eval_time: 50m, alertname: HapaxRestarts }
