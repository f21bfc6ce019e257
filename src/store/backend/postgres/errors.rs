use diesel::result::Error;

use crate::store::types::ErrorClass;

/// A prepared statement is missing or already exists, which means a proxy has switched sessions.
pub fn is_unknown_statement(error: &Error) -> bool {
    matches!(sqlstate(error).as_deref(), Some("26000" | "42P05"))
}

pub fn sqlstate(error: &Error) -> Option<String> {
    match error {
        Error::DatabaseError(_, information) => {
            let state = information.sqlstate()?;
            let state = state.as_str();
            let lacks_constraint = information.constraint_name().is_none();
            let lacks_partition =
                state == "23514" && lacks_constraint && information.table_name().is_some();
            Some(if lacks_partition { NO_PARTITION } else { state }.to_owned())
        }
        _ => None,
    }
}

/// A custom SQLSTATE for a row with no matching partition. PostgreSQL reports a check violation,
/// but this error is transient because the partition may be created later.
pub const NO_PARTITION: &str = "HPX04";

/// See appendix A of the PostgreSQL manual. An error without a SQLSTATE comes from the client
/// library, and means that the server was unreachable.
pub fn classify_sqlstate(state: Option<&str>) -> ErrorClass {
    let Some(state) = state else { return ErrorClass::ConnectionLost };
    match state {
        // The missing parent row may arrive later, or the conflicting row may be deleted.
        "23503" | "23505" | "23P01" => ErrorClass::Transient,
        // A serialization failure, deadlock or lock timeout.
        "40001" | "40P01" | "55P03" => ErrorClass::Contended,
        // The server is a read-only standby.
        "25006" => ErrorClass::Unavailable,
        _ => match &state[..2] {
            // A value does not fit, or a check is violated.
            "22" | "23" => ErrorClass::Permanent,
            // A connection failure or server shutdown. 57014 is only a cancelled statement.
            "08" | "57" if state != "57014" => ErrorClass::ConnectionLost,
            // Failed authorization, insufficient resources or a system error.
            "28" | "53" | "58" => ErrorClass::Unavailable,
            _ => ErrorClass::Transient,
        },
    }
}
