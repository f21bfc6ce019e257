//! diesel table definitions. `processed_event` is omitted because it differs between backends.

diesel::table! {
    processed_event_type (id) {
        id -> Integer,
        consumer -> Text,
        event_type -> Text,
        event_time -> Nullable<Text>,
        horizon -> Nullable<Timestamp>,
    }
}

diesel::table! {
    processed_event_payload (event_key) {
        event_key -> Binary,
        payload -> Text,
        kept_at -> Timestamp,
    }
}

diesel::table! {
    processed_event_skipped (event_key) {
        event_key -> Binary,
    }
}

diesel::table! {
    held_message (id) {
        id -> BigInt,
        consumer -> Text,
        queue -> Text,
        hold_key -> Binary,
        message_id -> Text,
        event_id -> Nullable<Text>,
        event_type -> Nullable<Text>,
        reason -> Text,
        detail -> Text,
        body -> Binary,
        copies -> BigInt,
        enqueued_at -> Nullable<Timestamp>,
        first_held_at -> Timestamp,
        last_held_at -> Timestamp,
        tries -> Integer,
        next_try -> Nullable<Timestamp>,
        failing_since -> Nullable<Timestamp>,
        cause -> BigInt,
        element -> Nullable<Integer>,
        ordering_key -> Nullable<Text>,
        order_rank -> Nullable<BigInt>,
        woken -> Integer,
    }
}

diesel::table! {
    hapax_queue (consumer, queue) {
        consumer -> Text,
        queue -> Text,
        id_settings -> Text,
        recorded_at -> Timestamp,
    }
}

diesel::table! {
    held_cause (id) {
        id -> BigInt,
        consumer -> Text,
        event_type -> Nullable<Text>,
        reason -> Text,
        cause -> Text,
        messages -> BigInt,
        bytes -> BigInt,
        first_held_at -> Timestamp,
        last_held_at -> Timestamp,
    }
}

diesel::table! {
    hapax_paused (consumer, subject) {
        consumer -> Text,
        subject -> Text,
        paused_by -> Text,
        paused_at -> Timestamp,
    }
}

diesel::table! {
    hapax_activity (id) {
        id -> BigInt,
        consumer -> Text,
        action -> Text,
        subject -> Text,
        done_by -> Text,
        note -> Text,
        done_at -> Timestamp,
    }
}

diesel::allow_tables_to_appear_in_same_query!(held_message, processed_event_type);

diesel::table! {
    held_decision (id) {
        id -> BigInt,
        held_id -> BigInt,
        consumer -> Text,
        queue -> Text,
        message_id -> Text,
        event_id -> Nullable<Text>,
        event_type -> Nullable<Text>,
        reason -> Text,
        detail -> Text,
        copies -> BigInt,
        body_digest -> Binary,
        decided_by -> Text,
        note -> Text,
        decided_at -> Timestamp,
        decision -> Text,
        payload -> Nullable<Text>,
    }
}

diesel::table! {
    outbox_message (id) {
        id -> BigInt,
        message_key -> Binary,
        consumer -> Text,
        target -> Text,
        event_id -> Text,
        event_type -> Text,
        ordering_key -> Nullable<Text>,
        payload -> Text,
        occurred_at -> Nullable<Timestamp>,
        created_at -> Timestamp,
        next_try -> Nullable<Timestamp>,
        tries -> Integer,
        detail -> Text,
        traceparent -> Nullable<Text>,
    }
}
