//! Applies a batch of events with one upsert, using a PostgreSQL connection directly.
//!
//!     cargo run --example inventory -- run --config inventory.toml

use std::collections::BTreeMap;

use diesel::prelude::*;
use diesel::upsert::excluded;
use hapax::{Applier, Error, Event, Service};

diesel::table! {
    stock (sku) {
        sku -> Text,
        quantity -> BigInt,
    }
}

#[derive(serde::Deserialize)]
struct Moved {
    sku: String,
    quantity: i64,
}

struct MoveStock;

impl Applier<PgConnection> for MoveStock {
    type Payload = Moved;

    fn apply(&self, tx: &mut PgConnection, event: &Event<Moved>) -> Result<(), Error> {
        move_all(tx, [&event.payload])
    }

    fn apply_batch(&self, tx: &mut PgConnection, events: &[Event<Moved>]) -> Result<(), Error> {
        move_all(tx, events.iter().map(|event| &event.payload))
    }
}

/// Sums the quantities per SKU, because an upsert can change each row only once. Sorting the rows
/// prevents deadlocks between concurrent batches.
fn move_all<'a>(
    tx: &mut PgConnection,
    moves: impl IntoIterator<Item = &'a Moved>,
) -> Result<(), Error> {
    let mut sums: BTreeMap<&str, i64> = BTreeMap::new();
    moves.into_iter().for_each(|moved| *sums.entry(&moved.sku).or_default() += moved.quantity);
    let rows: Vec<_> =
        sums.into_iter().map(|(sku, sum)| (stock::sku.eq(sku), stock::quantity.eq(sum))).collect();
    diesel::insert_into(stock::table)
        .values(rows)
        .on_conflict(stock::sku)
        .do_update()
        .set(stock::quantity.eq(stock::quantity + excluded(stock::quantity)))
        .execute(tx)?;
    Ok(())
}

fn service() -> Service {
    Service::new().applier("stock.moved", MoveStock)
}

fn main() -> std::process::ExitCode {
    hapax::main(service())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn postgres_applies_stock_moves_exactly_once() {
        let schema = "CREATE TABLE stock (sku TEXT PRIMARY KEY, quantity BIGINT NOT NULL)";
        let moved = |(id, (sku, quantity)): (usize, (&str, i64))| {
            let payload = format!(r#"{{"sku": "{sku}", "quantity": {quantity}}}"#);
            format!(r#"{{"event_id": "{id}", "event_type": "stock.moved", "payload": {payload}}}"#)
        };
        let events =
            [("cup", 5), ("pot", 2), ("cup", -3), ("cup", 1)].into_iter().enumerate().map(moved);
        let url = std::env::var("TEST_POSTGRES_URL").expect("TEST_POSTGRES_URL must be set");
        hapax::test::on(&url).exactly_once(service, schema, events);
    }
}
