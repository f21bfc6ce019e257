//! The anonymous block in which PostgreSQL runs a whole batch.
//!
//! The block reads one text array: the number of events, the position of each event's values, and
//! then the values, step by step. The values of a repeating step follow its number of executions.

use std::fmt::Write;

use super::errors::NO_PARTITION;
use super::literal::{cast, push_element, quoted};
use super::types::placeholders;
use crate::sql::Verb;
use crate::store::backend::script::{Step, StepValues};
use crate::store::types::{ColumnType, ParameterTarget};

const WRONG_ROWS: &str = "HPX01";
pub const EVENTS_FAILED: &str = "HPX02";

/// Encodes the events as the block's input array.
pub fn input(steps: &[Step], events: &[&[StepValues<'_>]]) -> String {
    let (mut text, mut position) = (format!("{{{}", events.len()), events.len() + 2);
    let counts = steps.iter().filter(|step| step.repeats).count();
    for event in events {
        _ = write!(text, ",{position}");
        position += counts + event.iter().map(|step| step.values.len()).sum::<usize>();
    }
    for (step, values) in events.iter().flat_map(|event| steps.iter().zip(*event)) {
        if step.repeats {
            _ = write!(text, ",{}", values.count);
        }
        for value in &values.values {
            text.push(',');
            push_element(&mut text, value);
        }
    }
    text + "}"
}

/// Builds the block. A failure rolls back all events since the previous failure. The block reruns
/// them without the failed event, then continues. Failures are raised as an error, because a block
/// cannot return a value.
pub fn block(steps: &[Step], targets: &[Vec<ParameterTarget>], guards: &str) -> String {
    let (mut declared, mut statements, mut offset) = (String::new(), String::new(), 0);
    for (step, targets) in steps.iter().zip(targets) {
        if step.repeats {
            _ = writeln!(
                statements,
                "FOR hapax_item IN 1 .. hapax_all[hapax_next + {offset}]::integer LOOP
{}hapax_next := hapax_next + {}; END LOOP;",
                statement(step, targets, offset + 1, &mut declared),
                targets.len()
            );
            offset += 1;
        } else {
            statements += &statement(step, targets, offset, &mut declared);
            offset += targets.len();
        }
    }
    let mut quote = "hapax".to_owned();
    while statements.contains(&format!("${quote}$")) {
        quote.push('_');
    }
    format!(
        "DO ${quote}$
#variable_conflict use_column
DECLARE
hapax_all text[] := current_setting('hapax.events'); hapax_count integer := hapax_all[1];
hapax_done integer := 0; hapax_until integer := hapax_count; hapax_at integer; hapax_next integer;
hapax_changed bigint; hapax_row record; hapax_failed jsonb := '[]';
hapax_types text; hapax_state text; hapax_constraint text; hapax_table text; {declared}
BEGIN
{guards}WHILE hapax_done < hapax_count LOOP
  hapax_at := hapax_done;
  BEGIN
    WHILE hapax_at < hapax_until LOOP
      hapax_at := hapax_at + 1;
      hapax_next := hapax_all[hapax_at + 1];
{statements}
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
    )
}

/// Whether a variable can be declared with this type name. Other names may be narrower than the
/// column's type: `character` alone means one character.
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

/// Builds SQL that runs a step once and checks its row count. Its values start at `offset`.
fn statement(
    step: &Step,
    targets: &[ParameterTarget],
    offset: usize,
    declared: &mut String,
) -> String {
    let statement = &step.statement;
    // Repeated parameters share a variable, so GROUP BY expressions match the SELECT list.
    let numbers = placeholders(statement, |index| {
        (&targets[index].sql_type, targets[index].column_type == ColumnType::JsonDocument)
    });
    let variable = |index: usize| format!("hapax_{}_{}", step.number, numbers[index]);
    let mut text = String::new();
    for (index, ParameterTarget { sql_type, .. }) in targets.iter().enumerate() {
        if !numbers[..index].contains(&numbers[index]) {
            let (name, sql_type) =
                (variable(index), if is_plain(sql_type) { sql_type } else { "text" });
            _ = write!(declared, "{name} {sql_type}; ");
            _ = writeln!(text, "{name} := hapax_all[hapax_next + {}];", offset + index);
        }
    }
    let sql = statement.sql_by_position(|index| match targets[index].sql_type.as_str() {
        _ if statement.verb() == Verb::Call => format!("\0{}\0", variable(index)),
        sql_type if is_plain(sql_type) => variable(index),
        sql_type => cast(&variable(index), sql_type),
    });
    text += &match (statement.verb(), statement.returns_rows()) {
        (Verb::Call, _) => dynamic(&sql),
        (_, true) => format!(
            "hapax_changed := 0; FOR hapax_row IN {sql}
LOOP hapax_changed := hapax_changed + 1; END LOOP;\n"
        ),
        (_, false) => format!("{sql}\n; GET DIAGNOSTICS hapax_changed = ROW_COUNT;\n"),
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

/// Builds an EXECUTE for a statement that cannot be prepared, passing the values as untyped
/// literals. In `sql`, variable names are delimited by NUL.
fn dynamic(sql: &str) -> String {
    let mut parts = sql.split('\0');
    let mut text = format!("EXECUTE {}", quoted(parts.next().unwrap_or_default()));
    while let (Some(name), Some(rest)) = (parts.next(), parts.next()) {
        _ = write!(text, " || quote_nullable({name}) || {}", quoted(rest));
    }
    text + ";\n"
}
