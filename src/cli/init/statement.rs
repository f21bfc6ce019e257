//! Drafts an applier for each event type that inserts the payload's values into a matching table.

use std::collections::HashSet;

use super::children::{self, Parent};
use super::schema::{
    Binding, bindings_by_table, create_table, matching_table, quoted, unused_name,
};
use super::settings::key;
use super::template::toml_string;
use super::values::{Array, Scalar, ValueType, Values, is_identifier, pointer_to};
use crate::applier::METADATA_PARAMETERS;
use crate::cli::output::printable;
use crate::event::DecodedEvent;
use crate::sql::BATCH;
use crate::store::{BackendInfo, Column};

pub struct Draft {
    pub event_type: String,
    statement: String,
    /// The `for_each` entries of the `sql` list, as TOML.
    loops: Vec<String>,
    /// The lines of `[applier.parameters]`.
    specs: Vec<String>,
    /// Fields that the statement leaves out, safe to print.
    pub left_out: Vec<String>,
    pub table: Table,
    /// Each array, safe to print, with the table for its elements.
    pub children: Vec<(String, Table)>,
}

pub enum Table {
    /// The name of an existing table.
    Known(String),
    /// A `CREATE TABLE` statement.
    New(String),
}

/// One draft per event type, in order of appearance. `ignored` fields are left out.
pub fn drafts(
    events: &[DecodedEvent],
    ignored: &[String],
    kind: &BackendInfo,
    columns: &[Column],
) -> Vec<Draft> {
    let mut tables = columns.iter().map(|column| column.table_name.to_lowercase()).collect();
    let mut types = HashSet::new();
    let draft = |first: &DecodedEvent| {
        let events: Vec<_> = events.iter().filter(|e| e.event_type == first.event_type).collect();
        Draft::new(&events, Values::of(&events, ignored), kind, columns, &mut tables)
    };
    events.iter().filter(|event| types.insert(&event.event_type)).map(draft).collect()
}

impl Draft {
    fn new(
        events: &[&DecodedEvent],
        values: Values,
        kind: &BackendInfo,
        columns: &[Column],
        tables: &mut HashSet<String>,
    ) -> Self {
        let event_type = events[0].event_type.clone();
        let (bindings, arrays) = bind(&values, events.len());
        let in_elements = values.arrays.values().flat_map(|array| &array.values.scalars);
        let mut aliases: HashSet<String> =
            in_elements.flat_map(|item| &item.path).map(|key| key.to_lowercase()).collect();
        let fields: Vec<_> = values
            .arrays
            .iter()
            .map(|(path, array)| bind_elements(path, array, &mut aliases))
            .collect();
        // Match child tables first: they contain the parent's key and could pass for the parent.
        let mut matches: Vec<Option<(String, Vec<Binding>)>> = Vec::new();
        for (path, fields) in values.arrays.keys().zip(&fields) {
            let found = children::matching_table(
                columns,
                &path[path.len() - 1],
                fields,
                &bindings,
                &event_type,
            );
            matches.push(found);
        }
        let names: Vec<_> = matches.iter().flatten().map(|(name, _)| name.as_str()).collect();
        let link = Vec::from_iter((!arrays.is_empty()).then(Binding::event_id));
        let parent = match matching_table(columns, &bindings, &event_type, &names) {
            Some((name, found)) => Insert::known(name, found, &link, columns),
            None => Insert::new(&event_type, [bindings.clone(), link].concat(), kind, tables),
        };
        let (mut used, mut loops, mut children) = (parent.bindings.clone(), Vec::new(), Vec::new());
        let source = Parent { table: &parent.name, bindings: &parent.bindings };
        for ((array, fields), found) in arrays.iter().zip(&fields).zip(&matches) {
            let index = vec![Binding::item_index()];
            // Skip a table that matches two arrays, because their rows would be mixed.
            let found =
                found.clone().filter(|(name, _)| names.iter().filter(|n| *n == name).count() == 1);
            let known = found.and_then(|(name, found)| {
                let links = source.links_in(&name, columns);
                (!links.is_empty())
                    .then(|| Insert::known(name, [found, links].concat(), &index, columns))
            });
            let child = known.unwrap_or_else(|| {
                let name = format!("{}_{}", parent.name, array.column);
                Insert::new(
                    &name,
                    [source.proposed_links(), index, fields.clone()].concat(),
                    kind,
                    tables,
                )
            });
            let sql = toml_string(&child.sql(kind));
            loops.push(format!("{{ sql = {sql}, for_each = \":{}\" }}", array.parameter));
            children.push((describe(&array.scalar.path), child.table));
            used.push(array.clone());
            used.extend(child.bindings);
        }
        let paths = bindings.iter().chain(fields.iter().flatten()).map(|item| &item.scalar.path);
        let unused = paths.filter(|path| used.iter().all(|other| other.scalar.path != **path));
        let left_out = values.left_out.iter().chain(unused).map(|path| describe(path)).collect();
        let (statement, specs) = (parent.sql(kind), specs(&used));
        Self { event_type, statement, loops, specs, left_out, table: parent.table, children }
    }

    pub fn applier(&self) -> String {
        let mut text = format!("\n[[applier]]\nevent_type = {}\n", toml_string(&self.event_type));
        if !self.left_out.is_empty() {
            text += &format!("# Left out: {}. See docs/statements.md.\n", self.left_out.join(", "));
        }
        let first = toml_string(&self.statement);
        if self.loops.is_empty() {
            text += &format!("sql = {first}\n");
        } else {
            text += &format!("sql = [\n  {first},\n  {},\n]\n", self.loops.join(",\n  "));
        }
        if !self.specs.is_empty() {
            text += &format!("\n[applier.parameters]\n{}\n", self.specs.join("\n"));
        }
        text
    }
}

fn describe(path: &[String]) -> String {
    if path.is_empty() { "the whole payload".into() } else { printable(&path.join(".")) }
}

struct Insert {
    name: String,
    bindings: Vec<Binding>,
    table: Table,
}

impl Insert {
    /// Drafts an INSERT into an existing table. Includes each `extra` value that has a column.
    fn known(
        name: String,
        mut bindings: Vec<Binding>,
        extra: &[Binding],
        columns: &[Column],
    ) -> Self {
        bindings
            .extend(bindings_by_table(columns, extra).remove(name.as_str()).unwrap_or_default());
        let mut seen = HashSet::new();
        bindings.retain(|item| seen.insert(item.column.clone()));
        Self { table: Table::Known(name.clone()), name, bindings }
    }

    /// Inserts into a proposed table, whose name is added to `tables`.
    fn new(
        name: &str,
        mut bindings: Vec<Binding>,
        kind: &BackendInfo,
        tables: &mut HashSet<String>,
    ) -> Self {
        let (mut parameters, mut columns) = (HashSet::new(), HashSet::new());
        bindings.retain(|item| parameters.insert(item.parameter.clone()));
        for binding in &mut bindings {
            binding.column = unused_name(&binding.column, &mut columns);
        }
        let name = unused_name(name, tables);
        let table = Table::New(create_table(&quoted(&name, kind), &bindings, kind));
        Self { name, bindings, table }
    }

    fn sql(&self, kind: &BackendInfo) -> String {
        let into: Vec<_> = self.bindings.iter().map(|item| quoted(&item.column, kind)).collect();
        let values: Vec<_> =
            self.bindings.iter().map(|item| format!(":{}", item.parameter)).collect();
        let name = quoted(&self.name, kind);
        format!("INSERT INTO {name} ({}) VALUES ({})", into.join(", "), values.join(", "))
    }
}

/// The lines of `[applier.parameters]`. A line for `item` applies to every array.
fn specs(bindings: &[Binding]) -> Vec<String> {
    let spec = |binding: &Binding| {
        let uses = || bindings.iter().filter(|item| item.parameter == binding.parameter);
        let mut parts = Vec::new();
        if let Some(pointer) = &binding.pointer {
            parts.push(format!("pointer = {}", toml_string(pointer)));
        }
        if uses().all(|item| matches!(item.scalar.value_type, Some(ValueType::Decimal { .. }))) {
            parts.push("type = \"decimal\"".into());
        }
        if uses().any(|item| item.is_optional) {
            parts.push("optional = true".into());
        }
        (!parts.is_empty())
            .then(|| format!("{} = {{ {} }}", key(&binding.parameter), parts.join(", ")))
    };
    let mut seen = HashSet::new();
    bindings.iter().filter(|item| seen.insert(&item.parameter)).filter_map(spec).collect()
}

/// Assigns unique column and parameter names. Binds the event id if the payload has no scalars.
fn bind(values: &Values, samples: usize) -> (Vec<Binding>, Vec<Binding>) {
    let arrays = values.arrays.iter().map(|(path, array)| Scalar {
        path: path.clone(),
        count: array.count,
        ..Scalar::default()
    });
    let all: Vec<_> = values.scalars.iter().cloned().chain(arrays).collect();
    let mut parameters = all.iter().map(|item| item.path.join(".").to_lowercase()).collect();
    let mut columns = HashSet::new();
    let bind_one = |scalar: Scalar| {
        let column = unused_name(&scalar.path.join("_"), &mut columns);
        let mut parameter = scalar.path.join(".");
        let is_item =
            !values.arrays.is_empty() && (scalar.path[0] == "item" || parameter == "item_index");
        let is_reserved =
            is_item || parameter == BATCH || METADATA_PARAMETERS.contains(&parameter.as_str());
        let needs_pointer = is_reserved || !scalar.path.iter().all(|key| is_identifier(key));
        if needs_pointer {
            let ascii: String = column.chars().filter(char::is_ascii).collect();
            parameter = unused_name(format!("field_{ascii}").trim_matches('_'), &mut parameters);
        }
        let pointer = needs_pointer.then(|| pointer_to(&scalar.path));
        Binding { is_optional: scalar.count < samples, scalar, parameter, pointer, column }
    };
    let mut scalars: Vec<_> = all.into_iter().map(bind_one).collect();
    let arrays = scalars.split_off(values.scalars.len());
    if scalars.is_empty() {
        scalars.push(Binding::event_id());
    }
    (scalars, arrays)
}

/// Binds the values in an array's elements. A scalar element of `tags` gets the column `tag`.
fn bind_elements(path: &[String], array: &Array, aliases: &mut HashSet<String>) -> Vec<Binding> {
    let bind_one = |scalar: &Scalar| {
        let keys = &scalar.path[path.len() + 1..];
        let pointer = keys.iter().any(|key| !is_identifier(key)).then(|| pointer_to(keys));
        let (parameter, column) = match keys {
            [] => ("item".into(), children::singular(&path[path.len() - 1]).into()),
            _ if pointer.is_some() => {
                (format!("item.{}", unused_name("field", aliases)), keys.join("_"))
            }
            _ => (format!("item.{}", keys.join(".")), keys.join("_")),
        };
        let is_optional = scalar.count < array.elements;
        Binding { scalar: scalar.clone(), parameter, pointer, is_optional, column }
    };
    array.values.scalars.iter().map(bind_one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Envelope;
    use crate::store::connection::BACKENDS;

    /// Returns the statement, the proposed table, and the parameter specs followed by omitted
    /// fields.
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
        let kind = BACKENDS.iter().find(|kind| kind.feature == "sqlite").unwrap();
        let Draft { statement, table, specs, left_out, .. } =
            drafts(&[event], &[], kind, &columns).remove(0);
        let proposed = match table {
            Table::Known(_) => None,
            Table::New(sql) => Some(sql),
        };
        (statement, proposed, [specs, left_out].concat())
    }

    #[test]
    fn inserts_into_the_matching_table() {
        let payload = r#"{"order_id":7,"amount":9,"customer":{"name":"x"},"items":[]}"#;
        let tables = [
            ("held_message", "order_id"),
            ("log", "amount"),
            ("log", "order_id"),
            ("orders", "order_id"),
            ("orders", "Amount"),
        ];
        let (statement, proposed, others) = draft(payload, &tables);
        assert_eq!(
            statement,
            r#"INSERT INTO "orders" ("order_id", "Amount") VALUES (:order_id, :amount)"#
        );
        assert_eq!((proposed, others), (None, vec!["items".into(), "customer.name".into()]));
        let (_, proposed, _) =
            draft(r#"{"id":7,"city":"x","weight":1}"#, &[("users", "id"), ("users", "city")]);
        assert!(proposed.is_some(), "an unrelated table must not be chosen");
    }

    #[test]
    fn proposes_a_table_if_none_matches() {
        let payload = r#"{"order":7,"total":9.5,"paid":true,"customer":{"id":1},"customer_id":2,"a b":null,"event_id":3}"#;
        let (statement, proposed, specs) = draft(payload, &[("log", "amount")]);
        let table = r#"CREATE TABLE "order_paid" ("order" BIGINT, "total" DECIMAL(38, 6), "paid" BOOLEAN, "customer_id" BIGINT, "customer_id_2" BIGINT, "a_b" TEXT, "event_id" BIGINT);"#;
        assert_eq!(proposed.as_deref(), Some(table));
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
