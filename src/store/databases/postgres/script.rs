//! A script on PostgreSQL: one anonymous block that loops over the events at the server. It leaves nothing in
//! the session and needs no right, so it works behind every proxy. The values come to it in a setting of the
//! transaction and not in its text: that stays the same for statistics, and no payload gets into the server's log.

use std::fmt::Write;

use diesel::connection::SimpleConnection;
use diesel::pg::{Pg, PgConnection};
use diesel::prelude::*;
use diesel::query_builder::{AstPass, QueryFragment};
use diesel::result::{Error, QueryResult};
use diesel::serialize::{IsNull, Output, ToSql};
use diesel::sql_types::{Array, Bool, Jsonb, Nullable, Text};

use super::super::answers::Sentence;
use super::{NO_PARTITION, class_of_state, sqlstate};
use crate::store::script::{Failure, Plan, Script, Scripts, Shown, Slot, Step};
use crate::store::statement::{Bound, Statement, TIME_FORMAT, Value, Verb};
use crate::store::time_column::TimeUse;

/// SQLSTATE of an event that changed another number of rows than it must.
const WRONG_ROWS: &str = "HPX01";
/// SQLSTATE with which the block tells of events that failed.
const EVENTS_FAILED: &str = "HPX02";

/// Of a prepared statement. A domain is to get values as its base type has them: to be made one by a CAST, a text would be cut to
/// its length.
const PARAMETER_TYPES: &str = "SELECT parameter_types::text[] AS types, ARRAY(
        WITH RECURSIVE base (place, type) AS (
            SELECT place, type::oid FROM unnest(parameter_types) WITH ORDINALITY AS given (type, place)
            UNION ALL
            SELECT place, typbasetype FROM base JOIN pg_type ON oid = type AND typtype = 'd')
        SELECT type::regtype::text FROM base JOIN pg_type ON oid = type WHERE typtype <> 'd' ORDER BY place
    ) AS base_types FROM pg_prepared_statements WHERE name = $1";

impl Scripts for PgConnection {
    fn time_uses(&mut self, statement: &Statement) -> QueryResult<Vec<Option<TimeUse>>> {
        super::time::uses(self, statement)
    }

    fn plan(&mut self, script: &Script) -> QueryResult<Plan> {
        let (mut types, mut base_types) = (Vec::new(), Vec::new());
        for step in &script.steps {
            if step.statement.verb() == Verb::Call {
                types.push(Vec::new());
                base_types.push(Vec::new());
                continue;
            }
            // As which type a batch is bound.
            let given = if step.statement.is_of_batch() { "(jsonb)" } else { "" };
            let found = parameter_types(self, given, &numbered(step))?;
            types.push(found.types);
            base_types.push(found.base_types);
        }
        let (block, slots) = block(script, &types, &base_types);
        Ok(Plan { types: base_types, slots, block, is_at_server: true, ..Plan::default() })
    }

    fn misfit(&self, plan: &Plan, values: &[Value<'_>]) -> Option<&'static str> {
        plan.slots.iter().find_map(|slot| misfit(&values[slot.parameter], &slot.sql_type))
    }

    fn run(
        &mut self,
        _: &Script,
        plan: &Plan,
        events: &[Vec<Value<'_>>],
    ) -> QueryResult<Vec<Failure>> {
        // Or it would send all of it back.
        let set = set_config("hapax.events", values(plan, events), true).is_null();
        diesel::select(set).execute(self)?;
        match self.batch_execute(&plan.block) {
            Ok(()) => Ok(Vec::new()),
            Err(error) if sqlstate(&error).as_deref() == Some(EVENTS_FAILED) => failures(&error),
            Err(error) => Err(error),
        }
    }

    fn show(
        &mut self,
        script: &Script,
        step: &Step,
        types: &[String],
        values: &[Value<'_>],
    ) -> QueryResult<Shown> {
        let statement = &step.statement;
        let sql = with_literals(script, step, types, values);
        // What others do cannot be asked for.
        let is_plain = !["with", "merge"].iter().any(|word| statement.begins_with(word));
        let shown = match (statement.verb(), statement.returns_rows()) {
            (Verb::Query, _) if is_plain => format!("({sql}\n)"),
            (Verb::Change, false) if is_plain => format!("({sql}\nRETURNING *)"),
            (Verb::Change, true) if is_plain => format!("({sql}\n)"),
            _ => {
                let changed = diesel::sql_query(sql).execute(self)?;
                return Ok(Shown { changed, rows: Vec::new() });
            }
        };
        let sql =
            format!("WITH hapax AS {shown} SELECT to_jsonb(hapax)::text AS sentence FROM hapax");
        let rows: Vec<Sentence> = diesel::sql_query(sql).load(self)?;
        Ok(Shown { changed: rows.len(), rows: rows.into_iter().map(|row| row.sentence).collect() })
    }

    fn bodies(
        &mut self,
        script: &Script,
        types: &[String],
        values: &[Value<'_>],
    ) -> QueryResult<Vec<String>> {
        let sql = with_literals(script, &script.steps[0], types, values);
        let sql = format!("SELECT coalesce(body::text, '') AS sentence FROM ({sql}\n) AS hapax");
        let rows: Vec<Sentence> = diesel::sql_query(sql).load(self)?;
        Ok(rows.into_iter().map(|row| row.sentence).collect())
    }
}

/// The types that the server infers for the placeholders of `sql`, after those `given`.
pub(super) fn parameter_types(
    connection: &mut PgConnection,
    given: &str,
    sql: &str,
) -> QueryResult<Types> {
    let prepared = format!("hapax_{:016x}", rand::random::<u64>());
    connection.batch_execute(&format!("PREPARE {prepared}{given} AS {sql}"))?;
    let found =
        diesel::sql_query(PARAMETER_TYPES).bind::<Text, _>(&prepared).get_result(connection)?;
    connection.batch_execute(&format!("DEALLOCATE {prepared}"))?;
    Ok(found)
}

#[derive(QueryableByName)]
pub(super) struct Types {
    #[diesel(sql_type = Array<Text>)]
    types: Vec<String>,
    #[diesel(sql_type = Array<Text>)]
    pub base_types: Vec<String>,
}

/// The number of a name among those that came so far, counted from 1.
pub(super) fn number_of(names: &mut Vec<String>, name: &str) -> usize {
    let known = names.iter().position(|known| known == name);
    1 + known.unwrap_or_else(|| {
        names.push(name.to_owned());
        names.len() - 1
    })
}

/// The statement as PREPARE takes it.
fn numbered(step: &Step) -> String {
    let mut names = Vec::new();
    step.statement.sql(|name| format!("${}", number_of(&mut names, name)))
}

fn with_literals(script: &Script, step: &Step, types: &[String], values: &[Value<'_>]) -> String {
    let mut names = Vec::new();
    step.statement.sql(|name| {
        let sql_type = types.get(number_of(&mut names, name) - 1);
        literal(&values[script.place(name)], sql_type.map_or("unknown", String::as_str))
    })
}

fn literal(value: &Value<'_>, sql_type: &str) -> String {
    let mut element = String::new();
    push_element(&mut element, value, sql_type);
    let element = quoted(&format!("{{{element}}}"));
    match sql_type {
        "unknown" => format!("({element}::text[])[1]"),
        _ => cast(&format!("({element}::text[])[1]"), sql_type),
    }
}

diesel::define_sql_function! {
    /// Sets a setting for this transaction.
    fn set_config(name: Text, value: Text, is_local: Bool) -> Text;
}

/// What is wrong with a value that PostgreSQL would take, but for something else than it is.
fn misfit(value: &Value<'_>, sql_type: &str) -> Option<&'static str> {
    // Values for the other time types have been converted.
    if sql_type == "time with time zone" && matches!(value, Value::Integer(_) | Value::Decimal(_)) {
        return Some("a number is to be a time; to_timestamp(:name) makes one of seconds");
    }
    let Value::Text(text) = value else { return None };
    let is_letter = |c: char| c.is_ascii_alphabetic();
    match sql_type {
        // "NaN", "Infinity"
        "numeric" | "real" | "double precision"
            if text.trim().starts_with(|c: char| is_letter(c) || c == '-' || c == '+')
                && text.contains(|c: char| is_letter(c) && !matches!(c, 'e' | 'E')) =>
        {
            Some("a text that is no number is to be one")
        }
        "bytea" => Some(
            "a text is to be bytes; if it is Base64, say so below [applier.parameters]: { type = \"bytes\" }",
        ),
        "time without time zone" if names_zone(text) => {
            Some("a time with a zone is to be one without")
        }
        _ => None,
    }
}

/// Whether there is more in a time of day than AM or PM.
fn names_zone(time: &str) -> bool {
    let words = time.split(|c: char| !c.is_ascii_alphabetic()).filter(|word| !word.is_empty());
    let is_half = |word: &str| ["am", "pm"].iter().any(|half| word.eq_ignore_ascii_case(half));
    time.contains(['+', '-']) || words.into_iter().any(|word| !is_half(word))
}

/// The events' values as the text of an array of arrays.
fn values(plan: &Plan, events: &[Vec<Value<'_>>]) -> String {
    let mut text = String::from("{");
    for (index, values) in events.iter().enumerate() {
        text.push_str(if index == 0 { "{" } else { ",{" });
        for (index, Slot { parameter, sql_type }) in plan.slots.iter().enumerate() {
            text.push_str(if index == 0 { "" } else { "," });
            push_element(&mut text, &values[*parameter], sql_type);
        }
        // There is an event also where a statement wants nothing of it.
        text.push_str(if plan.slots.is_empty() { "NULL}" } else { "}" });
    }
    text.push('}');
    text
}

fn failures(error: &Error) -> QueryResult<Vec<Failure>> {
    let Error::DatabaseError(_, information) = error else { return Ok(Vec::new()) };
    let details = information.details().unwrap_or_default();
    let found: Vec<(usize, String, String)> = serde_json::from_str(details)
        .map_err(|error| Error::DeserializationError(Box::new(error)))?;
    let failure = |(event, state, reason): (usize, String, String)| Failure {
        event,
        class: class_of_state(Some(&state)),
        reason,
    };
    Ok(found.into_iter().map(failure).collect())
}

/// The block, and what it wants of each event. An event that fails takes those since the last failure back with it;
/// they are run once more, and then the next: so each meets what it would meet alone, and at the end it is known of
/// each whether it can be applied. Whether the others are committed is up to the caller: a block can answer with an
/// error only.
fn block(
    script: &Script,
    types: &[Vec<String>],
    base_types: &[Vec<String>],
) -> (String, Vec<Slot>) {
    let mut slots: Vec<Slot> = Vec::new();
    let checks: String = script.steps.iter().zip(types).map(check).collect();
    let statements: String = script
        .steps
        .iter()
        .zip(base_types)
        .map(|(step, types)| statement(script, step, types, &mut slots))
        .collect();
    let (mut declared, mut assigned) = (String::new(), String::new());
    for (number, Slot { sql_type, .. }) in slots.iter().enumerate() {
        let sql_type = if is_plain(sql_type) { sql_type } else { "text" };
        _ = write!(declared, "hapax_{number} {sql_type}; ");
        _ = writeln!(assigned, "hapax_{number} := hapax_all[hapax_at][{}];", number + 1);
    }
    let mut quote = "hapax".to_owned();
    while statements.contains(&format!("${quote}$")) {
        quote.push('_');
    }
    let block = format!(
        "DO ${quote}$
#variable_conflict use_column
DECLARE
hapax_all text[] := current_setting('hapax.events'); hapax_count integer := array_length(hapax_all, 1);
hapax_done integer := 0; hapax_until integer := hapax_count; hapax_at integer;
hapax_changed bigint; hapax_row record; hapax_failed jsonb := '[]';
hapax_types text; hapax_state text; hapax_constraint text; hapax_table text; {declared}
BEGIN
{checks}WHILE hapax_done < hapax_count LOOP
  hapax_at := hapax_done;
  BEGIN
    WHILE hapax_at < hapax_until LOOP
      hapax_at := hapax_at + 1;
{assigned}{statements}
    END LOOP;
    hapax_done := hapax_until + 1;
    hapax_until := hapax_count;
  EXCEPTION WHEN OTHERS THEN
    IF SQLSTATE IN ('40001', '40P01', '55P03') THEN RAISE; END IF;
    GET STACKED DIAGNOSTICS hapax_constraint = CONSTRAINT_NAME, hapax_table = TABLE_NAME;
    hapax_state := CASE WHEN SQLSTATE = '23514' AND hapax_constraint = '' AND hapax_table <> '' THEN '{NO_PARTITION}'
      ELSE SQLSTATE END;
    hapax_failed := hapax_failed || jsonb_build_array(jsonb_build_array(hapax_at - 1, hapax_state, SQLERRM));
    hapax_until := hapax_at - 1;
  END;
END LOOP;
IF hapax_failed <> '[]' THEN
  RAISE EXCEPTION USING ERRCODE = '{EVENTS_FAILED}', MESSAGE = 'events failed', DETAIL = hapax_failed::text;
END IF;
END ${quote}$"
    );
    (block, slots)
}

/// Makes sure that the statement still wants what it wanted: after an ALTER TABLE, a value could be rounded to what
/// its column was.
fn check((step, types): (&Step, &Vec<String>)) -> String {
    if types.is_empty() {
        return String::new();
    }
    let prepare = quoted(&format!("PREPARE hapax_types AS {}", numbered(step)));
    let types = quoted(&types.join(" "));
    format!(
        "EXECUTE {prepare};
SELECT array_to_string(parameter_types::text[], ' ') INTO hapax_types FROM pg_prepared_statements
    WHERE name = 'hapax_types';
EXECUTE 'DEALLOCATE hapax_types';
IF hapax_types <> {types} THEN
  RAISE EXCEPTION USING ERRCODE = 'HPX03', MESSAGE = 'a column that the statement names has another type now';
END IF;
"
    )
}

/// Types that a variable can have as they are. The name of others may mean less than the column's type (`character`
/// is one character).
fn is_plain(sql_type: &str) -> bool {
    let plain = [
        "bigint",
        "integer",
        "smallint",
        "numeric",
        "real",
        "double precision",
        "boolean",
        "text",
        "character varying",
        "json",
        "jsonb",
        "uuid",
        "date",
        "timestamp with time zone",
        "timestamp without time zone",
    ];
    plain.contains(&sql_type)
}

/// A variable of the block where a statement wants this type.
fn variable(number: usize, sql_type: &str) -> String {
    match sql_type {
        sql_type if is_plain(sql_type) => format!("hapax_{number}"),
        _ => cast(&format!("hapax_{number}"), sql_type),
    }
}

/// A text as this type, which is named without a length of one.
fn cast(text: &str, sql_type: &str) -> String {
    match sql_type {
        // As a text, 12.5 is 125 where the locale's point divides thousands.
        "money" => format!(
            "CASE WHEN {text} ~ '^-?[0-9.]+$' THEN CAST(CAST({text} AS numeric) AS money) ELSE CAST({text} AS money) END"
        ),
        "character" => format!("CAST({text} AS bpchar)"),
        "bit" => format!("CAST({text} AS bit varying)"),
        _ => format!("CAST({text} AS {sql_type})"),
    }
}

/// One statement of the block, and what compares its rows.
fn statement(script: &Script, step: &Step, types: &[String], slots: &mut Vec<Slot>) -> String {
    let mut names = Vec::new();
    let mut slot = |name: &str| {
        let sql_type = types.get(number_of(&mut names, name) - 1).map_or("text", String::as_str);
        let slot = Slot { parameter: script.place(name), sql_type: sql_type.to_owned() };
        let known = slots.iter().position(|known| *known == slot);
        let number = known.unwrap_or_else(|| {
            slots.push(slot);
            slots.len() - 1
        });
        (number, variable(number, sql_type))
    };
    let mut text = match (step.statement.verb(), step.statement.returns_rows()) {
        (Verb::Call, _) => dynamic(&step.statement.sql(|name| format!("\0{}\0", slot(name).0))),
        (_, true) => format!(
            "hapax_changed := 0; FOR hapax_row IN {}\nLOOP hapax_changed := hapax_changed + 1; END LOOP;\n",
            step.statement.sql(|name| slot(name).1)
        ),
        (_, false) => format!(
            "{}\n; GET DIAGNOSTICS hapax_changed = ROW_COUNT;\n",
            step.statement.sql(|name| slot(name).1)
        ),
    };
    if let Some(rows) = step.rows {
        let number = step.number;
        _ = writeln!(
            text,
            "IF hapax_changed <> {rows} THEN RAISE EXCEPTION USING ERRCODE = '{WRONG_ROWS}', MESSAGE = \
             'statement {number} changed ' || hapax_changed || ' rows instead of {rows}'; END IF;"
        );
    }
    text
}

/// A statement that PostgreSQL cannot plan, so that nobody knows its parameters' types: with the values as
/// literals, whose type is open. A variable's number stands between two NUL.
fn dynamic(sql: &str) -> String {
    let mut parts = sql.split('\0');
    let mut text = format!("EXECUTE {}", quoted(parts.next().unwrap_or_default()));
    while let (Some(number), Some(rest)) = (parts.next(), parts.next()) {
        _ = write!(text, " || quote_nullable(hapax_{number}) || {}", quoted(rest));
    }
    text + ";\n"
}

fn quoted(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

/// An element of an array's text, from which the server makes the type that it wants.
fn push_element(out: &mut String, value: &Value<'_>, sql_type: &str) {
    let is_json = matches!(sql_type, "json" | "jsonb");
    match value {
        Value::Null => out.push_str("NULL"),
        Value::Boolean(value) => _ = write!(out, "{value}"),
        Value::Integer(number) => _ = write!(out, "{number}"),
        Value::Decimal(digits) => out.push_str(digits),
        Value::Time(time) => {
            let is_whole_hours = time.offset().local_minus_utc() % 3600 == 0;
            let offset = time.format(if is_whole_hours { "%:::z" } else { "%::z" });
            _ = write!(out, "\"{}{offset}\"", time.format(TIME_FORMAT));
        }
        Value::Bytes(bytes) => {
            out.push_str("\"\\\\x");
            bytes.iter().for_each(|byte| _ = write!(out, "{byte:02x}"));
            out.push('"');
        }
        Value::Text(text) if is_json => {
            push_quoted(out, &serde_json::to_string(text).expect("text can be written"));
        }
        Value::Text(text) | Value::Json(text) => push_quoted(out, text),
    }
}

fn push_quoted(out: &mut String, text: &str) {
    out.push('"');
    for part in text.split_inclusive(['"', '\\']) {
        match part.as_bytes().last() {
            Some(b'"' | b'\\') => {
                let (before, mark) = part.split_at(part.len() - 1);
                out.push_str(before);
                out.push('\\');
                out.push_str(mark);
            }
            _ => out.push_str(part),
        }
    }
    out.push('"');
}

/// Only a whole batch is bound.
impl QueryFragment<Pg> for Bound<'_> {
    fn walk_ast<'b>(&'b self, mut out: AstPass<'_, 'b, Pg>) -> QueryResult<()> {
        self.walk(&mut out, |out, value| match value {
            Value::Json(_) => out.push_bind_param::<Nullable<Jsonb>, _>(value),
            _ => Err(Error::SerializationError("only a batch is bound".into())),
        })
    }
}

/// The binary form of jsonb is a version byte and the text (`jsonb_recv` in PostgreSQL's `jsonb.c`).
impl ToSql<Nullable<Jsonb>, Pg> for Value<'_> {
    fn to_sql<'b>(&'b self, out: &mut Output<'b, '_, Pg>) -> diesel::serialize::Result {
        let Self::Json(text) = self else { return Ok(IsNull::Yes) };
        std::io::Write::write_all(out, &[1])?;
        std::io::Write::write_all(out, text.as_bytes())?;
        Ok(IsNull::No)
    }
}
