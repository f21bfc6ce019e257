//! A first statement for an event: what its payload has goes into a table that fits.

use std::collections::BTreeMap;

use super::quoted as toml;
use crate::applier::OF_THE_EVENT;
use crate::cli::tables::printable;
use crate::event::json::{Json, Node};
use crate::event::{Event, below};
use crate::store::{BATCH, Column, Kind};

/// A whole number that is longer may not fit into 64 bits.
const MAX_WHOLE_DIGITS: usize = 18;
/// hapax's own tables, and diesel's.
const NOT_YOURS: [&str; 5] = ["hapax_", "held_", "outbox_", "processed_event", "__diesel"];

/// Where the events of a type may go.
pub struct Draft<'a> {
    event: &'a Event,
    statement: String,
    /// What the statement needs to know of its parameters, as lines of TOML.
    specs: Vec<String>,
    /// Members that the statement leaves out, safe to be shown.
    pub left_out: Vec<String>,
    /// What it writes to.
    pub table: Table,
}

pub enum Table {
    /// One that is there, by its name.
    Known(String),
    /// The statement that makes it.
    New(String),
}

/// A value of the payload.
#[derive(Clone)]
struct Member {
    tokens: Vec<String>,
    /// As a statement names it.
    parameter: String,
    /// What has to be said of the parameter.
    spec: Vec<String>,
    column: String,
    sql_type: &'static str,
}

impl<'a> Draft<'a> {
    /// The statement inserts into the table that has most of the payload's members, or else into a new one.
    pub fn new(event: &'a Event, kind: &Kind, columns: &[Column]) -> Self {
        let (mut members, mut left_out) = (Vec::new(), Vec::new());
        collect(&event.payload.json(), &[], &mut members, &mut left_out);
        if members.is_empty() {
            // There is something to write, whatever the payload is.
            members.push(Member {
                tokens: Vec::new(),
                parameter: "event_id".into(),
                spec: Vec::new(),
                column: "event_id".into(),
                sql_type: "TEXT",
            });
        }
        name(&mut members);
        let quote = if kind.rules.backticks && kind.is_server { '`' } else { '"' };
        let quoted = |name: &str| quoted(name, quote);
        let (name, used, table) = match fitting(columns, &members, &event.event_type) {
            Some((name, used)) => (quoted(&name), used, Table::Known(name)),
            None => {
                let name = quoted(&plain(&event.event_type));
                let typed =
                    |member: &Member| format!("{} {}", quoted(&member.column), member.sql_type);
                let types: Vec<String> = members.iter().map(typed).collect();
                let sql = format!("CREATE TABLE {name} ({});", types.join(", "));
                (name, members.clone(), Table::New(sql))
            }
        };
        let is_used = |member: &&Member| used.iter().any(|other| other.tokens == member.tokens);
        left_out.extend(members.iter().filter(|one| !is_used(one)).map(|one| one.tokens.join(".")));
        let left_out = left_out.iter().map(|name| printable(name)).collect();
        let into: Vec<String> = used.iter().map(|member| quoted(&member.column)).collect();
        let values: Vec<String> =
            used.iter().map(|member| format!(":{}", member.parameter)).collect();
        let statement =
            format!("INSERT INTO {name} ({}) VALUES ({})", into.join(", "), values.join(", "));
        let spec = |member: &Member| {
            let key = match member.parameter.contains('.') {
                true => toml(&member.parameter),
                false => member.parameter.clone(),
            };
            format!("{key} = {{ {} }}", member.spec.join(", "))
        };
        let specs = used.iter().filter(|member| !member.spec.is_empty()).map(spec).collect();
        Self { event, statement, specs, left_out, table }
    }

    /// As the configuration has it.
    pub fn applier(&self) -> String {
        let Self { event, statement, specs, left_out, .. } = self;
        let left_out = match left_out.as_slice() {
            [] => String::new(),
            names => format!(
                "# Left out: {}. docs/statements.md says how an array becomes rows.\n",
                names.join(", ")
            ),
        };
        let specs = match specs.as_slice() {
            [] => String::new(),
            specs => format!("\n[applier.parameters]\n{}\n", specs.join("\n")),
        };
        format!(
            "[[applier]]                             # what is done with events of a type\n\
             event_type = {}\n\
             # `:name` is the payload's member `name`. A statement may change rows as well, and say how many it has to:\n\
             # sql = \"UPDATE account SET balance = balance + :amount WHERE id = :account_id\"\n\
             # rows = 1\n\
             {left_out}\
             sql = {}\n{specs}",
            toml(&event.event_type),
            toml(statement)
        )
    }
}

/// The single values of an object and of those within it; arrays are more than one row, mostly.
fn collect(
    json: &Json<'_>,
    before: &[String],
    found: &mut Vec<Member>,
    left_out: &mut Vec<String>,
) {
    let Node::Object(members) = &json.node else { return };
    for (name, value) in members {
        let tokens = [before, &[name.to_string()]].concat();
        let (sql_type, spec) = match &value.node {
            Node::Object(_) => {
                collect(value, &tokens, found, left_out);
                continue;
            }
            Node::Array(_) => {
                left_out.push(tokens.join("."));
                continue;
            }
            Node::Bool(_) => ("BOOLEAN", None),
            Node::Number(text)
                if text.contains(['.', 'e', 'E']) || text.len() > MAX_WHOLE_DIGITS =>
            {
                ("DECIMAL(38, 6)", Some("type = \"decimal\""))
            }
            Node::Number(_) => ("BIGINT", None),
            Node::String(_) => ("TEXT", None),
            Node::Null => ("TEXT", Some("optional = true")),
        };
        found.push(Member {
            tokens,
            parameter: String::new(),
            spec: spec.map(str::to_owned).into_iter().collect(),
            column: String::new(),
            sql_type,
        });
    }
}

/// Gives each member a column of its own, and a parameter; a pointer where the parameter's name cannot lead there.
fn name(members: &mut [Member]) {
    let mut columns: Vec<String> = Vec::new();
    let is_name = |name: &String| {
        name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
            && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
    };
    let leads = |member: &Member| {
        let name = member.tokens.join(".");
        member.tokens.iter().all(is_name) && name != BATCH && !OF_THE_EVENT.contains(&name.as_str())
    };
    // Those first that have their names already.
    let (named, others): (Vec<_>, Vec<_>) = members
        .iter_mut()
        .filter(|member| !member.tokens.is_empty())
        .partition(|member| leads(member));
    let count = named.len();
    for (place, member) in named.into_iter().chain(others).enumerate() {
        let wished = plain(&member.tokens.join("_"));
        let numbered = (2..).map(|number| format!("{wished}_{number}"));
        let is_free = |name: &String| !columns.iter().any(|other| other.eq_ignore_ascii_case(name));
        let column = std::iter::once(wished.clone()).chain(numbered).find(is_free);
        member.column = column.expect("there are many numbers");
        columns.push(member.column.clone());
        member.parameter = match place < count {
            true => member.tokens.join("."),
            false => {
                let pointer =
                    member.tokens.iter().fold(String::new(), |parent, token| below(&parent, token));
                member.spec.insert(0, format!("pointer = {}", toml(&pointer)));
                format!("its_{}", member.column.trim_start_matches('_'))
            }
        };
    }
}

/// A name for a table or column.
fn plain(name: &str) -> String {
    name.chars().map(|letter| if letter.is_ascii_alphanumeric() { letter } else { '_' }).collect()
}

fn quoted(name: &str, quote: char) -> String {
    format!("{quote}{name}{quote}")
}

/// The table with columns for most of the members, if it has them for all, or for some and is named like the event.
fn fitting(
    columns: &[Column],
    members: &[Member],
    event_type: &str,
) -> Option<(String, Vec<Member>)> {
    let mut tables: BTreeMap<&str, Vec<Member>> = BTreeMap::new();
    for column in columns {
        let table = column.table_name.as_str();
        let member = members.iter().find(|member| member.column.eq_ignore_ascii_case(&column.name));
        if let Some(member) =
            member.filter(|_| !NOT_YOURS.iter().any(|start| table.starts_with(start)))
        {
            let member = Member { column: column.name.clone(), ..member.clone() };
            tables.entry(table).or_default().push(member);
        }
    }
    let is_named_so = |table: &str| {
        let mut words = event_type.split(|letter: char| !letter.is_alphanumeric());
        words.any(|word| word.len() > 2 && table.to_lowercase().contains(&word.to_lowercase()))
    };
    let fits = |(table, found): &(&str, Vec<Member>)| {
        found.len() == members.len() || (found.len() > 1 && is_named_so(table))
    };
    let (name, found) = tables.into_iter().filter(fits).max_by_key(|(_, found)| found.len())?;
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
        let Draft { statement, table, specs, left_out, .. } = Draft::new(&event, kind, &columns);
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
                        VALUES (:order, :total, :paid, :customer.id, :customer_id, :its_a_b, :its_event_id)";
        assert_eq!(statement, expected);
        let expected = [
            "total = { type = \"decimal\" }",
            "its_a_b = { pointer = \"/a b\", optional = true }",
            "its_event_id = { pointer = \"/event_id\" }",
        ];
        assert_eq!(specs, expected);
    }
}
