//! Traces values through expressions to their destination columns.

use sqlparser::ast::{Expr, ObjectName, TableFactor, TableWithJoins};

use super::tree::{self, Shape};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Table {
    pub schema: Option<String>,
    /// The name, without quotes and in its original case.
    pub name: String,
}

impl Table {
    pub(super) fn new(name: &ObjectName) -> Self {
        let mut parts = tree::parts(name);
        let name = parts.pop().unwrap_or_default();
        Self { schema: parts.pop(), name }
    }

    pub fn backquoted(&self) -> String {
        let parts = self.schema.iter().chain([&self.name]);
        parts.map(|part| backquote(part)).collect::<Vec<_>>().join(".")
    }
}

pub fn backquote(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// What determines the type of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Destination {
    /// A column name, looked up in each table in order.
    Named(Vec<Table>, String),
    /// The column at this index from 0, in an INSERT without a column list.
    Position(Table, usize),
    /// A function or cast that reads the value as a time.
    TimeFunction,
    /// The argument of a procedure at this index from 0.
    Argument(Table, usize),
    /// Arithmetic or a numeric comparison, with no column to take the type from.
    Number,
    /// The input of a JSON function or operator.
    JsonDocument,
}

/// What happens to a value before it reaches its destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The value is used directly, selected by COALESCE or CASE, or shifted by an interval.
    Value,
    /// The value is added, subtracted, negated or passed to ABS, or compared with a sum.
    Term,
    /// The value is multiplied, divided or rounded. Rounded values get [`Destination::Number`].
    Factor,
    /// The value passes through a string function, or is a LIKE pattern.
    Concatenated,
}

/// One occurrence of a parameter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Use {
    pub destination: Destination,
    pub role: Role,
    /// Whether the value is inserted, assigned or passed to a procedure, as opposed to compared.
    pub is_stored: bool,
    /// Whether the value is compared by order, as with `<` or BETWEEN.
    pub is_range: bool,
    /// Whether the statement may replace the value first, as with NULLIF or CASE.
    pub is_conditional: bool,
    /// Whether GREATEST or LEAST may bring the value into the destination's range.
    pub is_clamped: bool,
}

/// The visible tables under their aliases, innermost query first.
#[derive(Clone, Default)]
pub struct Scope(pub Vec<(String, Table)>);

impl Scope {
    pub fn enter<'a>(&self, from: impl IntoIterator<Item = &'a TableWithJoins>) -> Self {
        let mut inner = Self::default();
        from.into_iter().for_each(|tables| inner.add_joined(tables));
        inner.0.extend_from_slice(&self.0);
        inner
    }

    fn add_joined(&mut self, tables: &TableWithJoins) {
        self.add(&tables.relation);
        tables.joins.iter().for_each(|join| self.add(&join.relation));
    }

    pub fn add(&mut self, factor: &TableFactor) {
        match factor {
            TableFactor::Table { name, alias, args: None, .. } => {
                let table = Table::new(name);
                let alias = alias.as_ref().map_or(&table.name, |alias| &alias.name.value);
                self.0.push((alias.clone(), table));
            }
            TableFactor::NestedJoin { table_with_joins, .. } => self.add_joined(table_with_joins),
            _ => {}
        }
    }

    pub fn column(&self, name: &[String]) -> Option<Destination> {
        let (column, qualifiers) = name.split_last()?;
        let mut tables = Vec::new();
        for (alias, table) in &self.0 {
            let is_candidate = qualifiers.last().is_none_or(|it| it.eq_ignore_ascii_case(alias));
            if is_candidate && !tables.contains(table) {
                tables.push(table.clone());
            }
        }
        (!tables.is_empty()).then(|| Destination::Named(tables, column.clone()))
    }
}

#[derive(Clone)]
pub enum Source {
    Parameter(usize),
    Column(Destination),
    /// A literal, operator or function that yields a number.
    Number,
}

/// A value that contributes to an expression's result.
#[derive(Clone)]
pub struct Operand {
    pub source: Source,
    pub role: Role,
    pub is_conditional: bool,
    pub is_clamped: bool,
}

pub fn operands(expr: &Expr, role: Role, scope: &Scope) -> Vec<Operand> {
    let mut found = Vec::new();
    collect(expr, (role, false), scope, &mut found);
    found
}

fn collect(expr: &Expr, path: (Role, bool), scope: &Scope, found: &mut Vec<Operand>) {
    let (role, is_conditional) = path;
    let operand = |source| Operand { source, role, is_conditional, is_clamped: false };
    let (inputs, step, is_choice) = match tree::shape(expr) {
        Shape::Parameter(index) => return found.push(operand(Source::Parameter(index))),
        Shape::Number => return found.push(operand(Source::Number)),
        Shape::Column(name) => {
            return found.extend(scope.column(&name).map(Source::Column).map(operand));
        }
        Shape::Subquery(query) => {
            for (row, from) in tree::rows(query) {
                if let [only] = row[..] {
                    collect(only, path, &scope.enter(from), found);
                }
            }
            return;
        }
        Shape::Same(inner) => (vec![inner], Role::Value, false),
        Shape::Sum(terms) => (terms, Role::Term, false),
        Shape::Product(factors) => (factors, Role::Factor, false),
        Shape::Choice(branches) => (branches.iter().map(|it| it.1).collect(), Role::Value, true),
        Shape::Call(name, arguments) => {
            let at = |indexes: &[usize]| {
                indexes.iter().filter_map(|index| arguments.get(*index).copied()).collect()
            };
            match name.as_str() {
                "coalesce" | "ifnull" | "nvl" | "max" | "min" | "values" | "value" => {
                    (arguments, Role::Value, false)
                }
                "greatest" | "least" => {
                    let first = found.len();
                    arguments
                        .into_iter()
                        .for_each(|argument| collect(argument, path, scope, found));
                    return found[first..].iter_mut().for_each(|operand| operand.is_clamped = true);
                }
                // REPLACE may remove invalid characters, so leave validation to the server.
                "replace" | "regexp_replace" if role == Role::Value => {
                    (at(&[2]), Role::Concatenated, false)
                }
                "nullif" => (at(&[0]), Role::Value, true),
                "abs" => (arguments, Role::Term, false),
                "concat" | "concat_ws" => (arguments, Role::Concatenated, false),
                "replace" | "regexp_replace" | "lpad" | "rpad" => {
                    (at(&[0, 2]), Role::Concatenated, false)
                }
                "trim" | "ltrim" | "rtrim" | "btrim" | "lower" | "upper" | "lcase" | "ucase"
                | "left" | "right" | "substr" | "mid" | "substring_index" | "split_part"
                | "reverse" | "repeat" | "initcap" => (at(&[0]), Role::Concatenated, false),
                "sum" | "count" | "avg" | "total" | "length" | "char_length" => {
                    return found.push(operand(Source::Number));
                }
                name if tree::is_rounding(name) => return found.push(operand(Source::Number)),
                _ => return,
            }
        }
        Shape::Cast(..) | Shape::Other => return,
    };
    if matches!(step, Role::Term | Role::Factor) {
        found.push(operand(Source::Number));
    }
    let role = match (role, step) {
        (Role::Value, other) | (other, Role::Value) => other,
        _ if role == step => role,
        // A conversion between text and number hides the destination's type.
        (Role::Concatenated, _) | (_, Role::Concatenated) => return,
        _ => Role::Factor,
    };
    for input in inputs {
        collect(input, (role, is_conditional || is_choice), scope, found);
    }
}
