//! A temporary schema (PostgreSQL), database (MySQL) or file (SQLite) for drills and tests.

use diesel::result::{Error, QueryResult};

use super::connection::DbConnection;
use super::url::DatabaseUrl;

#[derive(Debug, Clone)]
pub struct Scratch {
    /// On PostgreSQL, this URL also sets `application_name` to the schema's name.
    pub url: DatabaseUrl,
    name: String,
}

impl Scratch {
    /// Describes a scratch schema on the server at `url`. `name` is used unquoted in SQL, so it
    /// must contain only letters, digits and underscores.
    pub fn new(url: &DatabaseUrl, name: &str) -> Self {
        Self { url: url.scratch_url(name), name: name.to_owned() }
    }

    /// Creates the schema, and checks that [`Self::url`] selects it. `parent` is a connection to
    /// the user's own database.
    pub fn create(&self, parent: &mut DbConnection) -> QueryResult<()> {
        parent.backend().create_scratch_schema(&self.name)?;
        let reason = match self.url.open() {
            Ok(mut connection) => {
                if connection.backend().uses_scratch_schema(&self.name)? {
                    return Ok(());
                }
                "a proxy ignored the scratch schema and connected to your own tables".to_owned()
            }
            Err(error) => error.to_string(),
        };
        self.remove(parent)?;
        let text = format!("{reason}; give the address of the database itself");
        Err(Error::QueryBuilderError(text.into()))
    }

    pub fn remove(&self, parent: &mut DbConnection) -> QueryResult<()> {
        parent.backend().drop_scratch_schema(&self.name, &self.url.connection_string())
    }

    /// Terminates all other sessions in the schema. Returns the number terminated.
    pub fn end_sessions(&self, parent: &mut DbConnection) -> QueryResult<usize> {
        parent.backend().end_sessions(&self.name)
    }
}
