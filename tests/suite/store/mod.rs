//! Queries, migrations, error classes and server setups on each database.

mod carry_over;
mod database_errors;
mod encryption;
mod galera;
mod mysql_settings;
mod proxy;
mod queries;
