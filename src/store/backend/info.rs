use crate::sql::Dialect;

#[derive(Debug)]
pub struct BackendInfo {
    pub feature: &'static str,
    pub dialect: Dialect,
    pub has_time_types: bool,
    /// Whether every date and time type accepts input with a UTC offset.
    pub reads_time_offsets: bool,
    /// Whether an upsert that updates one row reports two affected rows.
    pub counts_upserts_twice: bool,
    pub procedures_commit: bool,
    pub has_one_writer: bool,
    /// Whether the database is a server, with sessions and passwords, rather than a file.
    pub is_server: bool,
    pub requires_database_name: bool,
    /// The allowed URL parameters. Client libraries may ignore unknown ones, so a misspelt
    /// `sslmode` would otherwise connect without encryption.
    pub parameters: &'static [&'static str],
    /// Converts a URL to the form that the client library expects.
    pub connection_string: fn(&str) -> String,
    pub scratch_url: fn(&str, &str) -> String,
    /// Whether a connection error means a wrong user name or password, which retrying cannot fix.
    /// Takes the message, because the client libraries report no error code.
    pub is_auth_failure: fn(&str) -> bool,
}

impl BackendInfo {
    pub fn quote(&self) -> char {
        if self.dialect != Dialect::Postgres { '`' } else { '"' }
    }
}
