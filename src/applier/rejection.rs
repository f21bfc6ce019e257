//! Why a value does not fit. Messages never include the value, which may be personal data.

use crate::event::TimeError;

#[derive(Debug)]
pub enum Rejection {
    Mismatch { problem: String, expected: String, remedy: Remedy },
    Time(TimeError),
}

/// What the operator can do besides fixing the event.
#[derive(Debug, Clone, Copy)]
pub enum Remedy {
    ChangeColumn,
    WidenColumn,
    Round,
    UseUtf8mb4,
    UseBinaryColumn,
    ChangeDeclaration,
    /// Add this setting to the parameter.
    Declare(&'static str),
}

impl Remedy {
    pub const OPTIONAL: Self = Self::Declare("optional = true");

    pub fn text(self, parameter: &str) -> String {
        match self {
            Self::ChangeColumn => "change the column's type".into(),
            Self::Round => "use a decimal column, or put the calculation in round()".into(),
            Self::WidenColumn => "widen the column".into(),
            Self::UseUtf8mb4 => "convert the column to utf8mb4".into(),
            Self::UseBinaryColumn => "use a binary column".into(),
            Self::ChangeDeclaration => format!("change parameters.{}.type", key(parameter)),
            Self::Declare(setting) => {
                format!("add {} = {{ {setting} }} to [applier.parameters]", key(parameter))
            }
        }
    }
}

impl Rejection {
    pub fn new(problem: impl Into<String>, expected: impl Into<String>, remedy: Remedy) -> Self {
        Self::Mismatch { problem: problem.into(), expected: expected.into(), remedy }
    }

    pub fn explain(self, field: &str, parameter: &str) -> String {
        match self {
            Self::Time(error) => {
                error.explain(field, &format!("parameters.{}.time_format", key(parameter)))
            }
            Self::Mismatch { problem, expected, remedy } => {
                format!(
                    "{field} {problem}; expected {expected}; fix the event, or {}",
                    remedy.text(parameter)
                )
            }
        }
    }
}

/// A parameter's name as a TOML key.
fn key(name: &str) -> String {
    if name.is_ascii() && !name.contains('.') { name.to_owned() } else { format!("\"{name}\"") }
}
