use std::path::Path;

use super::context::load_config;
use super::failure::Result;
use super::output::plural;
use crate::service::Service;

pub fn migrate(service: &Service, file: &Path) -> Result {
    let config = load_config(file)?;
    let url = &config.database.url;
    let store = config.store();
    let status = store
        .run_alone(crate::store::migrate)
        .map_err(|error| format!("{}: database.url: {error}", file.display()))?
        .map_err(|error| format!("{url}: the migrations failed: {error}"))?;
    let user_migrations = service.migrate(&store).map_err(|error| format!("{url}: {error}"))?;
    if status.applied.is_empty() && user_migrations.is_empty() && status.carried == 0 {
        println!("{url}: the schema is up to date");
    }
    let applied = status.applied.iter().chain(&user_migrations);
    applied.for_each(|name| println!("{url}: applied {name}"));
    if status.carried > 0 {
        println!("{url}: migrated {}", plural(status.carried, "claim"));
    }
    Ok(())
}
