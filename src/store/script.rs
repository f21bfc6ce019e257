//! The statements that each event of a type runs, and what the databases have in common in running them.

#![allow(dead_code, reason = "each database uses its part")]

use std::collections::{BTreeMap, BTreeSet};

use diesel::result::{Error, QueryResult};

use super::database::{Database, ErrorClass};
use super::statement::{Met, Statement, Value};
use super::time_column::TimeUse;

/// Statements that each event of a batch runs, in this order.
#[derive(Debug, Clone, Default)]
pub struct Script {
    /// The statements.
    pub steps: Vec<Step>,
    /// Their parameters: an event's values come in this order.
    pub parameters: Vec<String>,
}

/// A statement, and what it has to change.
#[derive(Debug, Clone)]
pub struct Step {
    /// The statement.
    pub statement: Statement,
    /// Rows that it must change; any number if not given.
    pub rows: Option<usize>,
    /// Its place among the applier's statements, counted from 1.
    pub number: usize,
}

/// What a database said of a script.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// For each statement the types of its parameters, as they come first; none where the value's own type
    /// counts.
    pub types: Vec<Vec<String>>,
    /// MySQL and SQLite, which would bend a value that does not fit: the columns that parameters meet.
    pub columns: Vec<(usize, Holds)>,
    /// For those: a query that gives 1 while they hold what they held.
    pub unchanged: String,
    /// PostgreSQL: the parameters with a type that a statement wants, and the block that takes them.
    pub slots: Vec<Slot>,
    /// See `slots`.
    pub block: String,
    /// Whether the server runs it for a whole batch in one round trip.
    pub is_at_server: bool,
}

/// What a column holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holds {
    /// Texts.
    Text,
    /// Texts that are only kept, while the same value meets numbers elsewhere.
    Copy,
    /// Numbers. The next are stricter, each more than the one before.
    Number,
    /// Whole numbers of any size.
    Whole,
    /// Whole numbers of 64 bits.
    Integer,
}

/// A parameter as the type that a statement wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Slot {
    /// Its place in [`Script::parameters`].
    pub parameter: usize,
    /// The type's name.
    pub sql_type: String,
}

/// How a database runs scripts.
pub trait Scripts {
    /// For each entry of [`Statement::named`], the date or time type that is needed there, if any.
    fn time_uses(&mut self, statement: &Statement) -> QueryResult<Vec<Option<TimeUse>>>;

    /// Lets the database read a script's statements, so that a table or column that they name in vain shows.
    fn plan(&mut self, script: &Script) -> QueryResult<Plan>;

    /// Whether columns still hold what they held for the plan. Where nothing keeps them so from now on, [`Self::run`] finds out.
    fn is_current(&mut self, _: &Plan) -> QueryResult<bool> {
        Ok(true)
    }

    /// What is wrong with an event's values that the database would take, but for something else than they are.
    fn misfit(&self, _: &Plan, _: &[Value<'_>]) -> Option<&'static str> {
        None
    }

    /// Runs a script for each event, in this order, and in one round trip where the server can. If some fail,
    /// they are returned, and the transaction is to be rolled back: the others can be applied without them.
    fn run(
        &mut self,
        script: &Script,
        plan: &Plan,
        events: &[Vec<Value<'_>>],
    ) -> QueryResult<Vec<Failure>>;

    /// Runs one statement of a script for one event; `types` are those of its parameters, from the [`Plan`].
    fn show(
        &mut self,
        script: &Script,
        step: &Step,
        types: &[String],
        values: &[Value<'_>],
    ) -> QueryResult<Shown>;

    /// Runs a script's query for one event; returns the column `body` of its rows. `types` are those of its parameters.
    fn bodies(
        &mut self,
        script: &Script,
        types: &[String],
        values: &[Value<'_>],
    ) -> QueryResult<Vec<String>>;
}

/// An event that its statements could not be run for. They could for those before it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// Its place in the batch.
    pub event: usize,
    /// What that means.
    pub class: ErrorClass,
    /// What the database said, or what is wrong.
    pub reason: String,
}

/// Why a transaction is done anew: values were made to fit what columns held before.
pub fn columns_changed() -> Error {
    Error::QueryBuilderError("a column holds another type than before".into())
}

/// What one statement did for one event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shown {
    /// How many rows it changed, or found.
    pub changed: usize,
    /// The rows as JSON, where the database can show them.
    pub rows: Vec<String>,
}

impl Script {
    /// A script for each statement, to find out which one is meant.
    pub fn each(&self) -> impl Iterator<Item = Self> {
        let one =
            |step: &Step| Self { steps: vec![step.clone()], parameters: self.parameters.clone() };
        self.steps.iter().map(one)
    }

    /// The columns that parameters meet, where these are alike; of several with numbers the strictest. `named` finds the columns
    /// of a name, each with its table.
    ///
    /// # Errors
    /// Those of `named`; or a parameter meets numbers and texts: as whichever it came, the database would take it for the other,
    /// and 12 for '0012'.
    pub fn columns(
        &self,
        mut named: impl FnMut(String) -> QueryResult<Vec<(String, Option<Holds>)>>,
    ) -> QueryResult<Vec<(usize, Holds)>> {
        let mut columns_of: BTreeMap<usize, Vec<Option<Holds>>> = BTreeMap::new();
        let mut sought_among_texts = BTreeSet::new();
        for Step { statement, .. } in &self.steps {
            for met in statement.without_defaults().columns() {
                let found = named(met.column.clone())?.into_iter();
                let meant = found.filter(|(table, _)| statement.may_meet(&met, table));
                let meant: Vec<_> = meant.collect();
                let Met { parameter, is_exact, is_sought, .. } = met;
                if is_sought && meant.iter().any(|(_, holds)| *holds == Some(Holds::Text)) {
                    sought_among_texts.insert(self.place(parameter));
                }
                let columns = columns_of.entry(self.place(parameter)).or_default();
                // A fraction can be compared with whole numbers.
                let weak = |holds: Holds| if is_exact { holds } else { holds.min(Holds::Number) };
                columns.extend(meant.into_iter().map(|(_, holds)| holds.map(weak)));
            }
        }
        let mut alike = Vec::with_capacity(columns_of.len());
        for (place, columns) in columns_of {
            let Some(columns) = columns.into_iter().collect::<Option<Vec<Holds>>>() else {
                continue;
            };
            let (Some(weakest), Some(strictest)) = (columns.iter().min(), columns.iter().max())
            else {
                continue;
            };
            let is_mixed = weakest != strictest && *weakest == Holds::Text;
            if !is_mixed || !sought_among_texts.contains(&place) {
                alike.extend(is_mixed.then_some((place, Holds::Copy)));
                alike.push((place, *strictest));
                continue;
            }
            let name = &self.parameters[place];
            let reason = format!(
                ":{name} meets a column of texts and one of numbers; give it another name for one of them, and say below \
                 [applier.parameters] where it is: other = {{ pointer = \"/{}\" }}",
                name.replace('.', "/")
            );
            // No fault of the event.
            return Err(Error::QueryBuilderError(reason.into()));
        }
        Ok(alike)
    }

    /// The place of a parameter among an event's values.
    pub fn place(&self, name: &str) -> usize {
        let place = self.parameters.iter().position(|parameter| parameter == name);
        place.expect("a script has the parameters of its statements")
    }
}

impl Step {
    /// Why an event failed for which the statement ran so, if it did.
    ///
    /// # Errors
    /// The database's own, where the event is not to blame.
    pub fn judge(
        &self,
        connection: &mut impl Database,
        ran: QueryResult<usize>,
    ) -> QueryResult<Option<(ErrorClass, String)>> {
        let Self { rows, number, .. } = self;
        match (ran, rows) {
            (Ok(changed), Some(rows)) if *rows != changed => {
                let reason = format!("statement {number} changed {changed} rows instead of {rows}");
                Ok(Some((ErrorClass::Later, reason)))
            }
            (Ok(_), _) => Ok(None),
            (Err(error), _) => match connection.class_of(&error) {
                class @ (ErrorClass::Never | ErrorClass::Later) => {
                    Ok(Some((class, error.to_string())))
                }
                _ => Err(error),
            },
        }
    }
}
