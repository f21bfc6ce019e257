//! Runs the documented refund recipe and `examples/order-life-cycle`.

use std::time::Duration;

use rand::Rng;
use rand::seq::SliceRandom;
use serde_json::json;

use super::fixture::Fixture;
use super::ordering_fixture::{event, start, until_backing_off};
use crate::common::{
    Database, Kind, Process, emulator, eventually, hapax, parse_config, random, until_settled,
};

crate::on_each_database!(
    the_refund_recipe_survives_a_refund_before_its_payment,
    the_life_cycle_example_ends_as_its_readme_says,
    shuffled_orders_survive_killed_processes,
);

const SHORT_RUN_ORDERS: i64 = 100;

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn life_cycle(kind: Kind) -> Fixture {
    let config = read("examples/order-life-cycle/hapax.toml");
    parse_config(&config);
    let settings = config[config.find("[[applier]]").unwrap()..].to_owned();
    let database = Database::new(kind);
    database.batch(read("examples/order-life-cycle/schema.sql").trim());
    Fixture { database, emulator: emulator(&["orders:visibility_timeout=10"]), settings }
}

async fn the_refund_recipe_survives_a_refund_before_its_payment(kind: Kind) {
    let page = read("docs/how-to.md");
    let mut blocks = page.split("```").filter_map(|block| block.strip_prefix("toml"));
    let settings = blocks.find(|block| block.contains("refund")).unwrap().to_owned();
    let fixture = Fixture { settings, ..life_cycle(kind) };
    fixture.database.execute("INSERT INTO orders VALUES (7, 1, 'placed', 0, 0)");
    let running = start(&fixture).await;
    let payload = json!({ "order_id": 7, "cents": 30 });
    fixture.send(&[event("refund", "order.refunded", &payload)]).await;
    until_backing_off(&fixture, 1).await;
    fixture.send(&[event("payment", "order.paid", &payload)]).await;
    until_settled(&fixture.emulator, "orders", &fixture.database).await;
    running.drain().await;
    assert_eq!(fixture.database.number("SELECT refunded FROM orders"), 30);
}

async fn the_life_cycle_example_ends_as_its_readme_says(kind: Kind) {
    let fixture = life_cycle(kind);
    let running = start(&fixture).await;
    let events = read("examples/order-life-cycle/events.jsonl");
    fixture.send(&Vec::from_iter(events.lines().map(str::to_owned))).await;
    until_settled(&fixture.emulator, "orders", &fixture.database).await;
    running.drain().await;
    let rows = fixture.database.texts(
        "SELECT concat_ws('|', id, version, status, paid, refunded) AS value
         FROM orders ORDER BY id",
    );
    let output = format!("```text\n{}\n```", rows.join("\n"));
    assert!(read("examples/order-life-cycle/README.md").contains(&output), "{output}");
    assert!(fixture.database.held().is_empty());
}

fn order_event(order: i64, version: i64) -> String {
    let (event_type, cents) = match version {
        1 => ("order.placed", 0),
        2 | 3 => ("order.paid", 50),
        7 | 9 => ("order.refunded", 15),
        _ => ("order.status_changed", 0),
    };
    let status = format!("step-{version}");
    let payload =
        json!({ "order_id": order, "version": version, "cents": cents, "status": status });
    event(&format!("{order}-{version}"), event_type, &payload)
}

async fn shuffled_orders_survive_killed_processes(kind: Kind) {
    let orders = std::env::var("TEST_ORDERS").map_or(SHORT_RUN_ORDERS, |it| it.parse().unwrap());
    let (fixture, mut random) = (life_cycle(kind), random());
    let (database, file) = (&fixture.database, fixture.file());
    let mut events = Vec::from_iter((0..orders * 10).map(|n| order_event(n / 10, n % 10 + 1)));
    events.shuffle(&mut random);
    events.extend_from_within(..events.len() / 5);
    events.shuffle(&mut random);
    assert_eq!(fixture.run(&["migrate"]).0, 0);
    let spawn = || {
        let mut command = hapax();
        command.args(["run", "--config"]).arg(&file);
        Process::start(command)
    };
    let mut processes = [spawn(), spawn(), spawn()];
    let stored = "SELECT count(*) + (SELECT count(*) FROM held_message) FROM processed_event";
    let mut sent = 0;
    for chunk in events.chunks((events.len() / 6).min(3_000)) {
        fixture.send(chunk).await;
        sent += chunk.len() as i64;
        // Pacing by progress spreads the kills over the run, however slow the machine is.
        eventually("half of the sent events are stored", || database.number(stored) >= sent / 2)
            .await;
        tokio::time::sleep(Duration::from_millis(random.random_range(0..300))).await;
        processes[random.random_range(0..3)] = spawn();
    }
    if orders <= SHORT_RUN_ORDERS {
        // Skip the wait of over a minute for the leases of the killed processes.
        let leased = "SELECT concat(id, '') AS value FROM held_message WHERE tries > 0";
        for id in database.texts(leased) {
            database.execute(&format!(
                "UPDATE held_message SET next_try = first_held_at
                 WHERE id = {id} AND next_try IS NOT NULL"
            ));
        }
    }
    let dead = "SELECT detail AS value FROM held_message WHERE next_try IS NULL";
    while let applied = database.processed()
        && applied < orders * 10
    {
        assert_eq!(database.texts(dead), [""; 0]);
        let description = format!("more than {applied} events are applied");
        tokio::time::sleep(Duration::from_millis(500)).await;
        eventually(&description, || database.processed() > applied).await;
    }
    until_settled(&fixture.emulator, "orders", database).await;
    let correct = "SELECT count(*) FROM orders
                   WHERE version = 10 AND status = 'step-10' AND paid = 100 AND refunded = 30";
    assert_eq!((database.number(correct), database.held()), (orders, vec![]));
}
