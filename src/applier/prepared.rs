//! A script as it is sent to the database. One field may go into a date, a timestamp and a text
//! column at once, so each use as a time gets an added parameter that carries the converted value.

use diesel::result::QueryResult;

use crate::store::{DbConnection, Plan, Script, TimeType, TimeUse};

/// A script with its time parameters, and the database's plan for it.
#[derive(Default)]
pub struct Prepared {
    pub script: Script,
    pub plan: Plan,
    /// The added parameters, which are the last ones of `script`.
    pub times: Vec<TimeParameter>,
}

/// A parameter whose value is that of another one, converted to a date or time type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeParameter {
    /// The index of the other parameter.
    pub source: usize,
    pub target: TimeUse,
}

impl Prepared {
    /// Prepares a script that has its own list of values.
    pub fn new(tx: &mut DbConnection, script: &Script) -> QueryResult<Self> {
        Self::sharing(tx, script, &mut script.parameters.clone())
    }

    /// Prepares one of several scripts with a common list of values, and extends its `names`.
    pub fn sharing(
        tx: &mut DbConnection,
        script: &Script,
        names: &mut Vec<String>,
    ) -> QueryResult<Self> {
        let (first, mut times, mut steps) = (names.len(), Vec::new(), script.steps.clone());
        for step in &mut steps {
            let mut uses = tx.database().time_uses(&step.statement)?.into_iter();
            step.statement.rename(|name| {
                let time = TimeParameter { target: uses.next()??, source: script.place(name) };
                let index = times.iter().position(|known| *known == time).unwrap_or_else(|| {
                    names.push(format!("{name}.hapax_time_{}", names.len()));
                    times.push(time);
                    times.len() - 1
                });
                Some(names[first + index].clone())
            });
        }
        let script = Script { steps, parameters: names.clone() };
        Ok(Self { plan: tx.database().plan(&script)?, script, times })
    }

    /// The added parameter at `index` of the script's parameters, if it is one.
    pub fn time_at(&self, index: usize) -> Option<&TimeParameter> {
        self.times.get(index.checked_sub(self.script.parameters.len() - self.times.len())?)
    }
}

impl TimeParameter {
    /// The type's name in the output of `hapax try`.
    pub fn type_name(&self) -> &'static str {
        match self.target.time_type {
            TimeType::Date => "date",
            TimeType::TimeOfDay => "time",
            _ => "timestamp",
        }
    }
}
