//! Applies each event exactly once. Run `cargo run -- help` to list the commands.

use diesel::prelude::*;
use diesel_migrations::{EmbeddedMigrations, embed_migrations};
use hapax::{Error, Event, Service, Tx};

/// The `migrations` directory, applied at startup and by the `migrate` command.
const MIGRATIONS: EmbeddedMigrations = embed_migrations!();

diesel::table! {
    account (id) {
        id -> BigInt,
        balance -> BigInt,
    }
}

/// The payload of `points.awarded`.
#[derive(serde::Deserialize)]
struct Awarded {
    account_id: i64,
    points: i64,
}

/// Runs in the same transaction that records the event as applied.
fn award(tx: &mut Tx, event: &Event<Awarded>) -> Result<(), Error> {
    hapax::ensure!(event.points > 0, "points must be positive");
    let changed = diesel::update(account::table.find(event.account_id))
        .set(account::balance.eq(account::balance + event.points))
        .execute(tx)?;
    hapax::ensure!(changed == 1, "there is no account {}", event.account_id);
    Ok(())
}

fn service() -> Service {
    Service::new().migrations(MIGRATIONS).on("points.awarded", award)
}

fn main() -> std::process::ExitCode {
    hapax::main(service())
}

#[cfg(test)]
mod tests {
    use hapax::test::{Verdict, exactly_once, world};

    use super::*;

    fn awarded(id: &str, account: i64, points: i64) -> String {
        format!(
            r#"{{"event_id": "{id}", "event_type": "points.awarded",
                "payload": {{"account_id": {account}, "points": {points}}}}}"#
        )
    }

    #[test]
    fn points_are_added() {
        let world = world(service(), "");
        assert_eq!(world.deliver(&awarded("evt-1", 1, 10)), Verdict::Applied);
        assert_eq!(world.deliver(&awarded("evt-1", 1, 10)), Verdict::Duplicate);
        let balance = account::table.find(1).select(account::balance);
        assert_eq!(world.query(|db| balance.first::<i64>(db)), 10);
    }

    #[test]
    fn event_for_unknown_account_is_held() {
        let verdict = world(service(), "").deliver(&awarded("evt-1", 7, 10));
        assert_eq!(verdict, Verdict::Held("there is no account 7".into()));
    }

    #[test]
    fn points_are_awarded_once_under_faults() {
        let events = [awarded("evt-1", 1, 10), awarded("evt-2", 1, 5), awarded("evt-3", 2, 1)];
        exactly_once(service, "", events);
    }
}
