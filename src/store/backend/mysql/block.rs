//! The anonymous block in which MariaDB runs a whole batch.
//!
//! Events are passed as JSON_TABLE rows. Values are bound as parameters, because block variables
//! would change their collation and precision. Each combination of value types gets its own loop,
//! so values keep their types.

use std::fmt::Write;

use super::literal::quoted;
use crate::event::hex;
use crate::store::backend::script::{Plan, Step, StepValues};
use crate::store::types::{TIME_FORMAT, Value};

/// The block's error if events failed. The variable `@hapax_failed` lists them.
pub const EVENTS_FAILED: &str = "hapax: events failed";
/// The block's error if a column's type has changed since the values were converted.
pub const COLUMNS_CHANGED: &str = "hapax: columns changed";

/// The type in which a value is read from JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WireType {
    Integer,
    Decimal { precision: usize, scale: usize },
    Text,
    Hex,
}

impl WireType {
    fn of(value: &Value<'_>) -> Self {
        match value {
            Value::Integer(_) | Value::Boolean(_) => Self::Integer,
            Value::Decimal(digits) => Self::Decimal {
                precision: digits.bytes().filter(u8::is_ascii_digit).count(),
                scale: digits.split_once('.').map_or(0, |(_, fraction)| fraction.len()),
            },
            Value::Bytes(_) => Self::Hex,
            _ => Self::Text,
        }
    }

    fn sql(self) -> String {
        match self {
            Self::Integer => "BIGINT".to_owned(),
            Self::Decimal { precision, scale } => format!("DECIMAL({precision}, {scale})"),
            Self::Text | Self::Hex => "LONGTEXT CHARACTER SET utf8mb4".to_owned(),
        }
    }

    /// SQL that casts a text column to this type.
    fn cast(self, column: String) -> String {
        match self {
            Self::Integer => format!("CAST({column} AS SIGNED)"),
            Self::Decimal { .. } => format!("CAST({column} AS {})", self.sql()),
            Self::Hex => format!("UNHEX({column})"),
            Self::Text => column,
        }
    }
}

/// The combinations of value types among the executions of one repeating step.
type Variants = Vec<Vec<WireType>>;

pub fn block(plan: &Plan, events: &[&[StepValues<'_>]]) -> String {
    let mut sql = "BEGIN NOT ATOMIC
DECLARE hapax_at INT DEFAULT 0; DECLARE hapax_changed, hapax_number, hapax_last BIGINT;
DECLARE hapax_text, hapax_failed LONGTEXT CHARACTER SET utf8mb4;\n"
        .to_owned();
    for step in &plan.steps {
        let text = quoted(&step.statement.sql(|_| "?".to_owned()));
        _ = writeln!(sql, "PREPARE hapax_{} FROM {text};", step.number);
    }
    let types = |event: &[StepValues<'_>]| {
        let mut types = Vec::new();
        for (step, values) in plan.steps.iter().zip(event) {
            if step.repeats {
                types.push(WireType::Text);
            } else {
                types.extend(values.values.iter().map(WireType::of));
            }
        }
        types
    };
    for alike in events.chunk_by(|one, next| types(one) == types(next)) {
        let mut variants = vec![Variants::new(); plan.steps.len()];
        let rows = array(alike.iter().map(|event| row(plan, event, &mut variants)));
        _ = write!(
            sql,
            "FOR hapax IN ({}) DO
  BEGIN
    DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN
      GET DIAGNOSTICS hapax_last = NUMBER;
      GET DIAGNOSTICS CONDITION hapax_last hapax_number = MYSQL_ERRNO, hapax_text = MESSAGE_TEXT;
      IF hapax_number NOT IN (1020, 1205, 1213, 1317, 1969) THEN
        ROLLBACK TO SAVEPOINT hapax_event;
        SET hapax_failed = CONCAT_WS(',', hapax_failed,
          CONCAT('[', hapax_at, ',', hapax_number, ',', COALESCE(JSON_QUOTE(hapax_text), 'null'), ']'));
      ELSE
        RESIGNAL;
      END IF;
    END;
    SAVEPOINT hapax_event;
{steps}  END;
  SET hapax_at = hapax_at + 1;
END FOR;
",
            json_table(&quoted(&rows), &types(alike[0])),
            steps = steps(plan, alike[0], &variants),
        );
    }
    if !plan.unchanged.is_empty() {
        _ = writeln!(
            sql,
            "IF ({}) = 0 THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '{COLUMNS_CHANGED}'; END IF;",
            plan.unchanged
        );
    }
    _ = write!(
        sql,
        "IF hapax_failed IS NOT NULL THEN
  SET @hapax_failed = hapax_failed;
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '{EVENTS_FAILED}';
END IF;
END"
    );
    sql
}

fn json_table(rows: &str, types: &[WireType]) -> String {
    let columns = types.iter().enumerate().map(|(index, wire_type)| {
        format!(", c{index} {} PATH '$[{index}]' ERROR ON ERROR", wire_type.sql())
    });
    let columns: String = columns.collect();
    format!("SELECT * FROM JSON_TABLE({rows}, '$[*]' COLUMNS (n FOR ORDINALITY{columns})) AS given")
}

/// Encodes an event as a row. A repeating step is one JSON column, which lists each execution's
/// values and variant number.
fn row(plan: &Plan, event: &[StepValues<'_>], variants: &mut [Variants]) -> String {
    let mut columns = Vec::new();
    for ((step, values), variants) in plan.steps.iter().zip(event).zip(variants) {
        if !step.repeats {
            columns.extend(values.values.iter().map(json));
            continue;
        }
        let executions = values.executions().map(|values| {
            let types: Vec<_> = values.iter().map(WireType::of).collect();
            let variant = variants.iter().position(|known| *known == types).unwrap_or_else(|| {
                variants.push(types);
                variants.len() - 1
            });
            array(values.iter().map(json).chain([variant.to_string()]))
        });
        columns.push(json(&Value::Text(array(executions).into())));
    }
    array(columns)
}

/// Builds the loop body for events with the same value types as `event`.
fn steps(plan: &Plan, event: &[StepValues<'_>], variants: &[Variants]) -> String {
    let mut columns = (0..).map(|index| format!("hapax.c{index}"));
    let mut sql = String::new();
    for ((step, values), variants) in plan.steps.iter().zip(event).zip(variants) {
        if step.repeats {
            sql.extend(columns.next().map(|column| repeat(step, &column, variants)));
            continue;
        }
        let arguments = values.values.iter().zip(&mut columns).map(|(value, column)| match value {
            Value::Bytes(_) => WireType::Hex.cast(column),
            _ => column,
        });
        sql += &execute(step, arguments);
    }
    sql
}

fn repeat(step: &Step, executions: &str, variants: &Variants) -> String {
    let Some(width) = variants.first().map(Vec::len) else { return String::new() };
    let types = [vec![WireType::Text; width], vec![WireType::Integer]].concat();
    let table = json_table(executions, &types);
    let mut sql = format!("    FOR hapax_item IN ({table}) DO CASE hapax_item.c{width}\n");
    for (number, types) in variants.iter().enumerate() {
        let argument = |index: usize| types[index].cast(format!("hapax_item.c{index}"));
        _ = write!(sql, "    WHEN {number} THEN\n{}", execute(step, (0..width).map(argument)));
    }
    sql + "    END CASE; END FOR;\n"
}

fn execute(Step { number, rows, .. }: &Step, arguments: impl Iterator<Item = String>) -> String {
    let arguments = arguments.collect::<Vec<_>>().join(", ");
    let using = if arguments.is_empty() { "" } else { " USING " };
    let mut sql = format!("    EXECUTE hapax_{number}{using}{arguments};\n");
    if let Some(rows) = rows {
        _ = writeln!(
            sql,
            "    SET hapax_changed = ROW_COUNT(); IF hapax_changed <> {rows} THEN
      SET hapax_text = CONCAT('statement {number} changed ', hapax_changed, ' rows instead of {rows}');
      SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = hapax_text; END IF;"
        );
    }
    sql
}

fn array(elements: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", elements.into_iter().collect::<Vec<_>>().join(","))
}

fn json(value: &Value<'_>) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::Boolean(value) => u8::from(*value).to_string(),
        Value::Integer(_) | Value::Decimal(_) => value.to_string(),
        Value::Text(text) | Value::Json(text) => crate::event::json::quote(text),
        Value::Time(time) => format!("\"{}\"", time.format(TIME_FORMAT)),
        Value::Bytes(bytes) => format!("\"{}\"", hex(bytes)),
        Value::Array(_) => unreachable!("only PostgreSQL has arrays"),
    }
}
