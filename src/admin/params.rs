//! OpenAPI descriptions of path parameters, query parameters and form fields.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use crate::ops::json::{CauseId, Id};

pub type SchemaFn = fn(&mut SchemaGenerator) -> Schema;

#[derive(Clone, Copy)]
pub struct Param {
    pub name: &'static str,
    pub description: &'static str,
    pub is_required: bool,
    pub schema: SchemaFn,
}

const fn required<T: JsonSchema>(name: &'static str, description: &'static str) -> Param {
    Param { name, description, is_required: true, schema: SchemaGenerator::subschema_for::<T> }
}

const fn optional<T: JsonSchema>(name: &'static str, description: &'static str) -> Param {
    Param { is_required: false, ..required::<T>(name, description) }
}

/// Declares a named schema for each kind of string, with the pattern that it must match.
macro_rules! string_schemas {
    ($($name:ident: $pattern:literal;)*) => {$(
        #[derive(JsonSchema)]
        #[schemars(with = "String", extend("pattern" = $pattern))]
        enum $name {}
    )*};
}

string_schemas! {
    Text: r"^[^\u0000]*$";
    By: r"^[^\u0000]*$";
    Note: r"^[^\u0000]*$";
    Why: r"^[^\u0000]*[^\s\u0000\u0085][^\u0000]*$";
    EventId: r"^[^\u0000]+$";
    Subject: r"^(queue|type|target)/[^\u0000]+$";
    TargetName: "^[A-Za-z][A-Za-z0-9_-]{0,63}$";
}

#[derive(JsonSchema)]
#[schemars(with = "Vec<Id>", extend("minItems" = 1))]
enum Ids {}

const fn checkbox(name: &'static str, description: &'static str) -> Param {
    Param { name, description, is_required: false, schema: |_| json_schema!({ "const": "yes" }) }
}

pub const ID: Param = required::<Id>("id", "The message ID.");
pub const IDS: Param =
    required::<Ids>("id", "Message IDs, as in `id=7&id=8`. Only the first 50 are processed.");
pub const AFTER: Param =
    optional::<i64>("after", "The ID of the last message on the previous page.");
pub const CAUSE: Param = required::<CauseId>("cause", "A cause ID from `/held`.");
pub const CAUSE_ID: Param = Param { name: "id", ..CAUSE };
pub const CAUSE_FILTER: Param = optional::<CauseId>("cause", "Export only this cause.");
pub const ORDERING_KEY: Param =
    required::<Text>("key", "The value of the ordering key, compared byte by byte.");
pub const LAST: Param =
    required::<Id>("last", "The newest message to retry: `last` from `/held/cause/{id}`.");
pub const EVENT: Param = required::<EventId>("event", "The event ID, compared byte by byte.");
pub const EVENT_ID: Param = Param { name: "id", ..EVENT };
pub const TARGET: Param = required::<TargetName>("name", "The target name.");
pub const SUBJECT: Param =
    required::<Subject>("subject", "`queue/NAME`, `type/EVENT_TYPE` or `target/NAME`.");
pub const PAYLOAD: Param = required::<Text>("payload", "The corrected payload, as JSON.");
pub const OPTIONAL_PAYLOAD: Param =
    optional::<Text>("payload", "The payload, as JSON. Defaults to the stored payload, if any.");
pub const BY: Param = optional::<By>("by", "The operator's name, for the audit log.");
pub const NOTE: Param = optional::<Note>("note", "The reason, for the audit log.");
pub const REQUIRED_NOTE: Param = required::<Why>("note", NOTE.description);
pub const NOT_APPLIED: Param = checkbox(
    "not_applied",
    "Confirms that an event held as `unclear` or `past_horizon` has not taken effect.",
);
pub const DIFFERS: Param =
    checkbox("differs", "Allows a payload that differs from the one applied.");
pub const IF_CAUSE: Param =
    optional::<CauseId>("cause", "Skip messages whose `cause` no longer has this value.");
pub const IF_HELD_AT: Param = optional::<String>(
    "last_held_at",
    "Skip messages whose `last_held_at` no longer has this value.",
);
pub const IF_REAPPLIED: Param = optional::<i64>(
    "seen",
    "The number of entries in the event's `again` list. Nothing changes if the list has grown.",
);
