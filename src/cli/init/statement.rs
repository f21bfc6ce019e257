//! A first applier for an event type: it inserts the payload's values into a matching table.

use std::collections::{BTreeMap, HashSet};

use super::fields::normalize;
use super::quoted as toml;
use super::settings::key;
use super::values::{Scalar, ValueType, Values, pointer_to};
use crate::applier::OF_THE_EVENT;
use crate::cli::tables::printable;
use crate::event::Event;
use crate::sql::BATCH;
use crate::store::{Column, Kind};

/// Leaves room for a suffix within PostgreSQL's limit of 63 bytes.
const MAX_NAME_BYTES: usize = 58;
/// hapax's own tables, and diesel's.
const NOT_YOURS: [&str; 5] = ["hapax_", "held_", "outbox_", "processed_event", "__diesel"];

pub struct Draft {
    pub event_type: String,
    statement: String,
    /// The lines of `[applier.parameters]`.
    specs: Vec<String>,
    /// Fields that the statement leaves out, safe to print.
    pub left_out: Vec<String>,
    pub table: Table,
}

pub enum Table {
    /// The name of an existing table.
    Known(String),
    /// A `CREATE TABLE` statement.
    New(String),
}

/// A payload value with its parameter and column.
#[derive(Clone)]
struct Binding {
    scalar: Scalar,
    parameter: String,
    needs_pointer: bool,
    column: String,
}

/// One draft per event type, in order of appearance. `ignored` fields are left out.
pub fn drafts(events: &[Event], ignored: &[String], kind: &Kind, columns: &[Column]) -> Vec<Draft> {
    let mut tables = columns.iter().map(|column| column.table_name.to_lowercase()).collect();
    let mut types = HashSet::new();
    let draft = |first: &Event| {
        let events: Vec<_> = events.iter().filter(|e| e.event_type == first.event_type).collect();
        Draft::new(&events, Values::of(&events, ignored), kind, columns, &mut tables)
    };
    events.iter().filter(|event| types.insert(&event.event_type)).map(draft).collect()
}

impl Draft {
    fn new(
        events: &[&Event],
        values: Values,
        kind: &Kind,
        columns: &[Column],
        tables: &mut HashSet<String>,
    ) -> Self {
        let event_type = events[0].event_type.clone();
        let bindings = bind(values.scalars, events.len());
        let (name, used, table) = match matching_table(columns, &bindings, &event_type) {
            Some((name, used)) => (quoted(&name, kind), used, Table::Known(name)),
            None => {
                let name = quoted(&unused_name(&event_type, tables), kind);
                let sql = create_table(&name, &bindings, kind);
                (name, bindings.clone(), Table::New(sql))
            }
        };
        let paths = bindings.iter().map(|binding| &binding.scalar.path);
        let unused = paths.filter(|path| used.iter().all(|other| other.scalar.path != **path));
        let show = |path: &Vec<String>| {
            if path.is_empty() { "the whole payload".into() } else { printable(&path.join(".")) }
        };
        let left_out = values.left_out.iter().chain(unused).map(show).collect();
        let into: Vec<_> = used.iter().map(|binding| quoted(&binding.column, kind)).collect();
        let values: Vec<_> = used.iter().map(|binding| format!(":{}", binding.parameter)).collect();
        let statement =
            format!("INSERT INTO {name} ({}) VALUES ({})", into.join(", "), values.join(", "));
        let specs = used.iter().filter_map(|binding| binding.spec(events.len())).collect();
        Self { event_type, statement, specs, left_out, table }
    }

    /// The `[[applier]]` section.
    pub fn applier(&self) -> String {
        let mut text = format!("\n[[applier]]\nevent_type = {}\n", toml(&self.event_type));
        if !self.left_out.is_empty() {
            text += &format!("# Left out: {}. See docs/statements.md.\n", self.left_out.join(", "));
        }
        text += &format!("sql = {}\n", toml(&self.statement));
        if !self.specs.is_empty() {
            text += &format!("\n[applier.parameters]\n{}\n", self.specs.join("\n"));
        }
        text
    }
}

impl Binding {
    fn spec(&self, samples: usize) -> Option<String> {
        let mut parts = Vec::new();
        if self.needs_pointer {
            parts.push(format!("pointer = {}", toml(&pointer_to(&self.scalar.path))));
        }
        if matches!(self.scalar.value_type, Some(ValueType::Decimal { .. })) {
            parts.push("type = \"decimal\"".into());
        }
        if self.scalar.count < samples {
            parts.push("optional = true".into());
        }
        (!parts.is_empty())
            .then(|| format!("{} = {{ {} }}", key(&self.parameter), parts.join(", ")))
    }
}

/// Gives each value a distinct column and parameter. Without values, the event id is stored.
fn bind(scalars: Vec<Scalar>, samples: usize) -> Vec<Binding> {
    if scalars.is_empty() {
        let scalar = Scalar { count: samples, ..Scalar::default() };
        let (parameter, column) = ("event_id".into(), "event_id".into());
        return vec![Binding { scalar, parameter, needs_pointer: false, column }];
    }
    let is_identifier = |name: &String| {
        name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
    };
    let mut parameters = scalars.iter().map(|one| one.path.join(".").to_lowercase()).collect();
    let mut columns = HashSet::new();
    let bind_one = |scalar: Scalar| {
        let column = unused_name(&scalar.path.join("_"), &mut columns);
        let mut parameter = scalar.path.join(".");
        let is_reserved = parameter == BATCH || OF_THE_EVENT.contains(&parameter.as_str());
        let needs_pointer = is_reserved || !scalar.path.iter().all(is_identifier);
        if needs_pointer {
            let ascii: String = column.chars().filter(char::is_ascii).collect();
            parameter = unused_name(format!("field_{ascii}").trim_matches('_'), &mut parameters);
        }
        Binding { scalar, parameter, needs_pointer, column }
    };
    scalars.into_iter().map(bind_one).collect()
}

/// An SQL name that resembles `wanted`. Adds it to `taken`, which holds names in lowercase.
fn unused_name(wanted: &str, taken: &mut HashSet<String>) -> String {
    let mut base: String =
        wanted.chars().map(|c| if c.is_alphanumeric() { c } else { '_' }).collect();
    while base.len() > MAX_NAME_BYTES {
        base.pop();
    }
    let (mut name, mut number) = (base.clone(), 1);
    while name.is_empty() || !taken.insert(name.to_lowercase()) {
        number += 1;
        name = format!("{base}_{number}");
    }
    name
}

fn quoted(name: &str, kind: &Kind) -> String {
    let quote = if kind.feature == "mysql" { "`" } else { "\"" };
    format!("{quote}{}{quote}", name.replace(quote, &quote.repeat(2)))
}

fn create_table(name: &str, bindings: &[Binding], kind: &Kind) -> String {
    let (time, options) = match kind.feature {
        // MySQL 5.7 defaults to latin1.
        "mysql" => ("DATETIME(6)", " DEFAULT CHARSET = utf8mb4"),
        "postgres" => ("TIMESTAMPTZ", ""),
        _ => ("DATETIME", ""),
    };
    let define = |binding: &Binding| {
        let sql_type = match binding.scalar.value_type {
            Some(ValueType::Boolean) => "BOOLEAN",
            Some(ValueType::Integer) => "BIGINT",
            Some(ValueType::Decimal { scale }) => &format!("DECIMAL(38, {scale})"),
            Some(ValueType::Time) => time,
            Some(ValueType::Text) | None => "TEXT",
        };
        format!("{} {sql_type}", quoted(&binding.column, kind))
    };
    let columns: Vec<_> = bindings.iter().map(define).collect();
    format!("CREATE TABLE {name} ({}){options};", columns.join(", "))
}

/// A table that is named like the event type and has several of the columns, or else one that has
/// all of them.
fn matching_table(
    columns: &[Column],
    bindings: &[Binding],
    event_type: &str,
) -> Option<(String, Vec<Binding>)> {
    let mut tables: BTreeMap<&str, Vec<Binding>> = BTreeMap::new();
    for Column { table_name, name, .. } in columns {
        let exact = bindings.iter().find(|binding| binding.column.eq_ignore_ascii_case(name));
        let similar = || bindings.iter().find(|one| normalize(&one.column) == normalize(name));
        if let Some(binding) = exact.or_else(similar)
            && !NOT_YOURS.iter().any(|start| table_name.starts_with(start))
        {
            let binding = Binding { column: name.clone(), ..binding.clone() };
            tables.entry(table_name).or_default().push(binding);
        }
    }
    let shared_words = |table: &str| {
        let words = event_type.split(|c: char| !c.is_alphanumeric()).filter(|word| word.len() > 2);
        words.filter(|word| table.to_lowercase().contains(&word.to_lowercase())).count()
    };
    let (name, found) = tables
        .into_iter()
        .filter(|(table, found)| {
            found.len() == bindings.len() || (found.len() > 1 && shared_words(table) > 0)
        })
        .max_by_key(|(table, found)| (shared_words(table), found.len()))?;
    Some((name.to_owned(), found))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Envelope;
    use crate::store::KINDS;

    /// The statement, the table that it needs, and what it leaves out, after what is said of its parameters.
    fn draft(payload: &str, columns: &[(&str, &str)]) -> (String, Option<String>, Vec<String>) {
        let body = format!(r#"{{"event_id":"e","event_type":"order.paid","payload":{payload}}}"#);
        let event = Envelope::default().read(&body).unwrap();
        let column = |(table, name): &(&str, &str)| Column {
            table_name: (*table).into(),
            name: (*name).into(),
            as_text: String::new(),
            numbered_as: None,
        };
        let columns: Vec<Column> = columns.iter().map(column).collect();
        let kind = KINDS.iter().find(|kind| kind.feature == "sqlite").unwrap();
        let Draft { statement, table, specs, left_out, .. } =
            drafts(&[event], &[], kind, &columns).remove(0);
        let made = match table {
            Table::Known(_) => None,
            Table::New(sql) => Some(sql),
        };
        (statement, made, [specs, left_out].concat())
    }

    #[test]
    fn the_payload_goes_into_the_table_that_fits() {
        let payload = r#"{"order_id":7,"amount":9,"customer":{"name":"x"},"items":[1]}"#;
        let tables = [
            ("held_message", "order_id"),
            ("log", "amount"),
            ("log", "order_id"),
            ("orders", "order_id"),
            ("orders", "Amount"),
        ];
        let (statement, made, others) = draft(payload, &tables);
        assert_eq!(
            statement,
            r#"INSERT INTO "orders" ("order_id", "Amount") VALUES (:order_id, :amount)"#
        );
        assert_eq!((made, others), (None, vec!["items".into(), "customer.name".into()]));
        let (_, made, _) =
            draft(r#"{"id":7,"city":"x","weight":1}"#, &[("users", "id"), ("users", "city")]);
        assert!(made.is_some(), "a table of other things is left alone");
    }

    #[test]
    fn a_table_is_proposed_where_none_fits() {
        let payload = r#"{"order":7,"total":9.5,"paid":true,"customer":{"id":1},"customer_id":2,"a b":null,"event_id":3}"#;
        let (statement, made, specs) = draft(payload, &[("log", "amount")]);
        let table = r#"CREATE TABLE "order_paid" ("order" BIGINT, "total" DECIMAL(38, 6), "paid" BOOLEAN, "customer_id" BIGINT, "customer_id_2" BIGINT, "a_b" TEXT, "event_id" BIGINT);"#;
        assert_eq!(made.as_deref(), Some(table));
        let expected = "INSERT INTO \"order_paid\" (\"order\", \"total\", \"paid\", \"customer_id\", \"customer_id_2\", \"a_b\", \"event_id\") \
                        VALUES (:order, :total, :paid, :customer.id, :customer_id, :field_a_b, :field_event_id)";
        assert_eq!(statement, expected);
        let expected = [
            "total = { type = \"decimal\" }",
            "field_a_b = { pointer = \"/a b\", optional = true }",
            "field_event_id = { pointer = \"/event_id\" }",
        ];
        assert_eq!(specs, expected);
    }
}
