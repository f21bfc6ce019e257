//! Dependent events: an item that arrives before its order is retried until the order exists.
//!
//!     cargo run --example orders -- dev --config orders.toml

use diesel::prelude::*;
use hapax::{Error, Event, Service, Tx};

diesel::table! {
    orders (id) {
        id -> BigInt,
        customer -> Text,
        total -> BigInt,
    }
}

diesel::table! {
    order_item (order_id, sku) {
        order_id -> BigInt,
        sku -> Text,
        price -> BigInt,
    }
}

#[derive(serde::Deserialize)]
struct Placed {
    order_id: i64,
    customer: String,
}

/// The payload is also inserted as a row.
#[derive(serde::Deserialize, Insertable)]
#[diesel(table_name = order_item)]
struct ItemAdded {
    order_id: i64,
    sku: String,
    price: i64,
}

fn place(tx: &mut Tx, event: &Event<Placed>) -> Result<(), Error> {
    let Placed { order_id, customer } = &event.payload;
    diesel::insert_into(orders::table)
        .values((orders::id.eq(order_id), orders::customer.eq(customer), orders::total.eq(0)))
        .execute(tx)?;
    Ok(())
}

fn add_item(tx: &mut Tx, event: &Event<ItemAdded>) -> Result<(), Error> {
    hapax::ensure!(event.price >= 0, "a price cannot be negative");
    let changed = diesel::update(orders::table.find(event.order_id))
        .set(orders::total.eq(orders::total + event.price))
        .execute(tx)?;
    if changed == 0 {
        return Err(Error::retry(format!("order {} does not exist yet", event.order_id)));
    }
    diesel::insert_into(order_item::table).values(&event.payload).execute(tx)?;
    Ok(())
}

fn service() -> Service {
    Service::new().on("order.placed", place).on("order.item_added", add_item)
}

fn main() -> std::process::ExitCode {
    hapax::main(service())
}

#[cfg(test)]
mod tests {
    use super::*;
    use hapax::test::{Verdict, exactly_once, in_any_order, world};

    const SCHEMA: &str = "
        CREATE TABLE orders (id BIGINT PRIMARY KEY, customer TEXT NOT NULL, total BIGINT NOT NULL);
        CREATE TABLE order_item (order_id BIGINT REFERENCES orders, sku TEXT, price BIGINT NOT NULL,
                                 PRIMARY KEY (order_id, sku))";
    const PLACED: &str = r#"{"event_id": "1", "event_type": "order.placed",
        "payload": {"order_id": 7, "customer": "Li"}}"#;
    const CUP: &str = r#"{"event_id": "2", "event_type": "order.item_added",
        "payload": {"order_id": 7, "sku": "cup", "price": 12}}"#;
    const POT: &str = r#"{"event_id": "3", "event_type": "order.item_added",
        "payload": {"order_id": 7, "sku": "pot", "price": 30}}"#;

    #[test]
    fn an_item_waits_for_its_order() {
        let world = world(service(), SCHEMA);
        let waits = Verdict::Retried("order 7 does not exist yet".into());
        assert_eq!(world.deliver(CUP), waits);
        assert_eq!(world.deliver(PLACED), Verdict::Applied);
        assert_eq!(world.deliver(CUP), Verdict::Applied);
        let total = orders::table.find(7).select(orders::total);
        assert_eq!(world.query(|db| total.first::<i64>(db)), 12);
    }

    #[test]
    fn orders_are_applied_exactly_once_in_any_order() {
        exactly_once(service, SCHEMA, [PLACED, CUP, POT]);
        in_any_order(service, SCHEMA, [PLACED, CUP, POT]);
    }
}
