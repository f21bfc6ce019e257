//! `[[applier]]`: parameter types and `[[applier.statement]]`.

use toml::Spanned;
use toml::de::DeValue;

use super::section::{NO_SPAN, Section, array, string, table};
use super::sql::{Parameter, Rewriter, SqlType};
use crate::sql::Dialect;

const EVENT_FIELDS: [(&str, SqlType); 4] = [
    ("event_id", SqlType::Text),
    ("event_type", SqlType::Text),
    ("occurred_at", SqlType::Timestamp),
    ("message_id", SqlType::Text),
];

/// `dialect` is `None` if the database URL is invalid, which the parser reports.
pub fn translate(applier: &mut Section<'_, '_>, dialect: Option<Dialect>, has_zone: bool) {
    let has_statements = applier.get("statement").is_some();
    if has_statements {
        statements(applier, dialect);
        if dialect == Some(Dialect::Postgres) && !has_zone {
            use_server_time_zone(applier);
        }
    }
    applier.table("parameters", |parameters| {
        for name in parameters.keys() {
            parameters.table(&name, |parameter| rename_type(parameter, has_statements));
        }
    });
    applier.obsolete(&[
        ("shards", "event types share the connections of database.pool_size"),
        ("max_batch_events", "batches are sized automatically"),
        ("max_batch_bytes", "batches are sized automatically"),
        ("max_attempts", "a failing event is retried until held.give_up_after"),
        ("partition_key", "the lock order is derived from the statements"),
    ]);
}

/// The old format used the PostgreSQL server's time zone, whereas the current default is UTC.
fn use_server_time_zone(applier: &mut Section<'_, '_>) {
    let statements = applier.get("sql").and_then(|sql| sql.get_ref().as_array());
    let Some(statements) = statements.filter(|list| !list.is_empty()).cloned() else { return };
    // NULL selects the session's default, until the end of the transaction.
    let reset = string(NO_SPAN, "SELECT set_config('TimeZone', NULL, true)");
    applier.set("sql", array(std::iter::once(reset).chain(statements)));
    let reason = "this applier runs in the database server's time zone; set database.time_zone \
                  to that zone before you replace [[applier.statement]]";
    applier.warn("statement", reason);
}

fn rename_type(parameter: &mut Section<'_, '_>, has_statements: bool) {
    let current = match parameter.text("type").as_deref() {
        Some("bigint") => "integer",
        Some("numeric" | "double") => "decimal",
        _ => return,
    };
    parameter.set("type", string(NO_SPAN, current));
    // Beside [[applier.statement]], "integer" still means 32 bits on PostgreSQL.
    let when = if has_statements { " when you replace [[applier.statement]]" } else { "" };
    parameter.warn("type", format!("deprecated; write type = \"{current}\"{when}"));
}

fn statements(applier: &mut Section<'_, '_>, dialect: Option<Dialect>) {
    let mut rewriter = Rewriter::new(dialect.unwrap_or(Dialect::Sqlite), parameters(applier));
    applier.tables("statement", |section| statement(section, &mut rewriter));
    if let Some(statements) = applier.take("statement") {
        applier.warn("statement", "deprecated; write sql = [{ sql = \"…\", rows = 1 }, …]");
        applier.replace("statement", "sql", statements);
    }
    applier.table_or_new("parameters", |section| {
        for parameter in rewriter.used() {
            if parameter.name == "occurred_at" {
                // The old format bound a missing event time as NULL.
                let optional = Spanned::new(NO_SPAN, DeValue::Boolean(true));
                section.set("occurred_at", table([("optional", optional)]));
            }
            let Some(declaration) = section.take(&parameter.name) else { continue };
            if let Some(name) = rewriter.source_text_name(parameter) {
                section.set(&name, declaration.clone());
                section.table(&name, |copy| copy.set("type", string(NO_SPAN, "json")));
            }
            section.set(parameter.bound_name(), declaration);
        }
    });
}

/// The declared parameters, then the event's own fields.
fn parameters(applier: &mut Section<'_, '_>) -> Vec<Parameter> {
    let mut found = Vec::new();
    applier.table("parameters", |section| {
        for (name, _) in EVENT_FIELDS {
            section.obsolete(&[(name, "[[applier.statement]] binds the event's own field")]);
        }
        for name in section.keys() {
            section.table(&name, |declaration| {
                let Some(sql_type) = declaration.text("type").as_deref().and_then(SqlType::named)
                else {
                    let reason = "expected bigint, integer, numeric, double, text, boolean, \
                                  timestamp, json or bytes";
                    return declaration.error("type", reason);
                };
                if declaration.get("pointer").is_none() {
                    declaration.error("pointer", "[[applier.statement]] requires a JSON Pointer");
                }
                found.push(Parameter { name: name.clone(), sql_type, is_declared: true });
            });
        }
    });
    let field = |(name, sql_type): (&str, _)| Parameter {
        name: name.to_owned(),
        sql_type,
        is_declared: false,
    };
    found.extend(EVENT_FIELDS.map(field));
    found
}

fn statement(section: &mut Section<'_, '_>, rewriter: &mut Rewriter) {
    let is_batch = section.get("batch_sql").is_some();
    let key = if is_batch { "batch_sql" } else { "sql" };
    let Some((sql, original)) = section.text(key).zip(section.take(key)) else {
        return section.error(key, "expected an SQL statement");
    };
    let rewritten = rewriter.rewrite(&sql, is_batch).unwrap_or_else(|reason| {
        section.error(key, reason);
        sql
    });
    section.replace(key, "sql", string(original.span(), rewritten));
    if is_batch {
        section.obsolete(&[("rows_per", "rows is checked for each event")]);
        let reason = "deprecated; the SQL runs once per event, with one row in `batch`; write sql \
                      with :name parameters, or with :batch for a whole batch";
        section.warn(key, reason);
    }
}
