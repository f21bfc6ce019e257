//! The samples in `tests/data/messages`, with the recipes of `docs/producers.md` as written.

use std::time::Duration;

use super::{Shop, T, queue};
use crate::common::{Kind, until_applied};

crate::on_each_database!(
    the_recipes_store_the_right_rows_once,
    samples_without_a_recipe_store_the_right_rows_or_are_held,
    a_payment_in_beijing_time_follows_its_order,
    three_producers_land_exactly_once_through_kills,
);

/// The schema and configuration under a heading.
fn recipe(title: &str) -> (&'static str, &'static str) {
    let page = include_str!("../../../../docs/producers.md");
    let section = page.split_once(&format!("\n## {title}\n")).unwrap().1;
    let block = |start| section.split_once(start).unwrap().1.split_once("```").unwrap().0;
    (block("```sql\n"), block("```toml\n"))
}

fn path(sample: &str) -> String {
    format!("{}/tests/data/messages/{sample}", env!("CARGO_MANIFEST_DIR"))
}

/// The messages of a sample, byte for byte.
fn messages(sample: &str) -> Vec<Vec<u8>> {
    let bytes = std::fs::read(path(sample)).unwrap();
    if !sample.ends_with(".txt") || sample == "base64-wrapped.txt" {
        return vec![bytes];
    }
    bytes.trim_ascii().split(|byte| *byte == b'\n').map(Vec::from).collect()
}

async fn the_recipes_store_the_right_rows_once(kind: Kind) {
    let same = ("", "");
    let wechat = ("A7|1250|{T}|2026-03-01", "4200000000202603010000000001");
    let alipay = ("A7|12.50|{T}|2026-03-01", "n-0001");
    let both_tasks = ("13-EditMedia-b2|FINISH, 13-WorkflowTask-a1|FINISH", "13-EditMedia-b2");
    let ledger = "payment|1|1250, payment|2|300, payment|3|40, refund|1|1250";
    for (title, sample, (old, new), (expected, id)) in [
        ("WeChat Pay v2", "wechat-v2.xml", same, wechat),
        ("WeChat Pay v2", "wechat-v2-as-json.json", ("format = \"xml\"", "payload = ''"), wechat),
        ("WeChat Pay v3", "wechat-v3-decrypted.json", same, wechat),
        ("Alipay", "alipay-form.txt", same, alipay),
        ("Alipay", "alipay-retry.txt", ("format = \"form\"", "payload = ''"), alipay),
        ("Media Processing Service", "mps-two-types.txt", same, both_tasks),
        (
            "EventBridge",
            "eventbridge.json",
            same,
            ("StopInstances|{T}", "cvm.cloud.tencent eb-0001"),
        ),
        ("Canal", "canal-one-batch.txt", same, (ledger, "payment INSERT 3 1772321400000")),
        ("Debezium", "debezium.json", same, ("7|{T}|2026-03-01|12.50", "bin.000004 880 0")),
        (
            "Java applications",
            "java-millis.json",
            same,
            ("1900000000000000007|12.50|{T}|{T}", "1900000000000000001"),
        ),
        ("JSON in a string", "json-in-string.json", same, ("7|1250", "m-1")),
        ("Arrays of events", "array.json", same, ("7, 8", "e-2")),
        ("Messages without an id", "no-id.txt", same, ("3|5, 3|5", "Msg-00000002")),
    ] {
        // The Debezium recipe uses MySQL functions.
        if title == "Debezium" && kind != Kind::Mysql {
            continue;
        }
        let (schema, configuration) = recipe(title);
        let name = configuration.split('"').nth(1).unwrap();
        let shop = Shop::new(kind, &[&format!("{name}:rewind=600")], schema);
        shop.configure(&configuration.replacen(old, new, 1));
        shop.hapax(0, &["check"]).await;
        shop.send(name, &messages(sample)).await;
        shop.consume(name).await;
        shop.emulator.with_broker(|broker, now| broker.queue(name).unwrap().queue.rewind(now, 0));
        shop.consume(name).await;
        assert_eq!(shop.rows("held_message", "reason, detail"), [""; 0], "{sample}");
        let (table, columns) = schema["CREATE TABLE ".len()..].split_once(" (").unwrap();
        let names = columns.split(", ").filter_map(|column| Some(column.split_once(' ')?.0));
        let rows = shop.rows(table, &names.collect::<Vec<_>>().join(", ")).join(", ");
        let amount = if kind == Kind::Sqlite { "12.5" } else { "12.50" };
        assert_eq!(rows, expected.replace("{T}", T).replace("12.50", amount), "{sample}");
        shop.hapax(0, &["inspect", id]).await;
    }
}

#[test]
fn the_debezium_recipe_handles_replays_and_negative_amounts_on_mysql() {
    crate::common::block_on(async {
        let (schema, configuration) = recipe("Debezium");
        let shop = Shop::new(Kind::Mysql, &["debezium"], schema);
        shop.configure(configuration);
        let body = std::fs::read_to_string(path("debezium.json")).unwrap();
        let refund = body.replace("880", "881").replace("BOI=", "+x4=");
        shop.send("debezium", &[body.replace("400321", "999999"), refund, body]).await;
        shop.consume("debezium").await;
        assert_eq!(shop.rows("held_message", "detail"), [""; 0]);
        assert_eq!(shop.rows("payment_copy", "amount"), ["-12.50", "12.50"]);
    });
}

async fn samples_without_a_recipe_store_the_right_rows_or_are_held(kind: Kind) {
    let (paid, note, time) = ("order.paid", ":order_id, :note, NULL", ":order_id, NULL, :pay_time");
    let fixed = "event_type = { value = 't' }, event_id = '/orderNo', payload = ''";
    let entity = "event_type = '/action', event_id = ['/id', '/time'], payload = '/data'";
    let empty = "event_type = '/type', event_id = ['/source', '/requestId'], payload = '/data', \
                 empty_id_parts = 'hold'";
    let task = "event_type = '/EventType', event_id = '/WorkflowTaskEvent/TaskId', \
                payload = '/WorkflowTaskEvent'";
    let row = "event_type = '/op', event_id = '/source/pos', payload = '/after'";
    for (sample, envelope, event_type, values, expected) in [
        ("bom.json", "", paid, note, Ok("7|绿茶")),
        ("bom-pretty.json", "", paid, ":order_id, NULL, NULL", Ok("7")),
        ("base64-wrapped.txt", "", paid, note, Ok("7|绿茶")),
        ("gzip-base64.txt", "", paid, note, Ok("7|绿茶")),
        ("gbk.txt", "charset = 'gbk'", paid, note, Ok("7|绿茶")),
        ("gbk.txt", "", paid, note, Err("envelope.charset")),
        ("fastjson-int-keys.txt", "", paid, note, Err("not JSON")),
        ("beijing-time.json", "", paid, time, Ok("7|2026-03-01 07:30:00")),
        ("beijing-time.json", "time_zone = 'UTC'", paid, time, Ok("7|2026-03-01 15:30:00")),
        ("epoch-text.json", "", paid, time, Ok("7|2027-01-27 08:53:50")),
        ("no-type.json", fixed, "t", ":cents, :event_id, NULL", Ok("1250|A7")),
        ("entity-id.txt", entity, "add_points", ":points, NULL, NULL", Ok("5, 5")),
        ("empty-id-part.txt", empty, "add_points", ":points, NULL, NULL", Err("/requestId")),
        ("mps-two-types.txt", task, "WorkflowTask", "1, :Status, NULL", Ok("1|FINISH")),
        ("debezium.json", row, "c", ":id, NULL, :day", Err("day")),
    ] {
        let charset = if kind == Kind::Mysql { "CHARACTER SET utf8mb4" } else { "" };
        let schema = format!("CREATE TABLE result (n BIGINT, s TEXT, t DATETIME) {charset}");
        let shop = Shop::new(kind, &["q"], &schema);
        let queue = queue(envelope, event_type, &format!("INSERT INTO result VALUES ({values})"));
        shop.configure(&format!("ignored_event_types = ['EditMediaTask']\n{queue}"));
        shop.send("q", &messages(sample)).await;
        shop.consume("q").await;
        let (rows, held) = (shop.rows("result", "n, s, t"), shop.rows("held_message", "detail"));
        assert_eq!(rows.join(", "), expected.unwrap_or(""), "{sample}: {held:?}");
        assert_eq!(held.len(), expected.map_or(messages(sample).len(), |_| 0), "{sample}");
        assert!(held.iter().all(|detail| detail.contains(expected.unwrap_err())), "{held:?}");
    }
}

async fn a_payment_in_beijing_time_follows_its_order(kind: Kind) {
    let schema = "CREATE TABLE orders (id BIGINT, state TEXT, changed_at DATETIME);
                  INSERT INTO orders VALUES (7, 'created', '2026-03-01 07:25:00')";
    let shop = Shop::new(kind, &["q"], schema);
    let sql = "UPDATE orders SET state = :state, changed_at = :occurred_at \
               WHERE id = :order_id AND changed_at <= :occurred_at";
    shop.configure(&queue("", "order.paid", sql));
    shop.send("q", &messages("beijing-compare.json")).await;
    shop.consume("q").await;
    assert_eq!(shop.rows("orders", "id, state, changed_at"), [format!("7|paid|{T}")]);
}

async fn three_producers_land_exactly_once_through_kills(kind: Kind) {
    let recipes = ["WeChat Pay v2", "Alipay", "Media Processing Service"].map(recipe);
    let names = ["wechat", "alipay", "mps"];
    let queues = names.map(|name| format!("{name}:visibility_timeout=3"));
    let schema = recipes.map(|(schema, _)| schema).concat();
    let shop = Shop::new(kind, &queues.each_ref().map(String::as_str), &schema);
    shop.configure(&recipes.map(|(_, configuration)| configuration).concat());
    let [wechat, alipay, mps] = ["wechat-v2.xml", "alipay-form.txt", "mps-two-types.txt"]
        .map(|sample| String::from_utf8(messages(sample).remove(0)).unwrap());
    for round in 0..4 {
        let alipay = alipay.replace("&sign=", &format!("&sign={round}"));
        for (name, body, id) in
            [("wechat", &wechat, "4200"), ("alipay", &alipay, "n-0001"), ("mps", &mps, "13-")]
        {
            // Half of each round repeats the previous one.
            let numbers = round * 50..round * 50 + 100;
            let bodies: Vec<_> = numbers.map(|n| body.replace(id, &format!("{n}{id}"))).collect();
            shop.send(name, &bodies).await;
        }
        let _killed = shop.start().await;
        tokio::time::sleep(Duration::from_millis(40 * (round + 1))).await;
    }
    let _service = shop.start().await;
    for name in names {
        until_applied(&shop.emulator, name, &shop.database, &shop.file).await;
    }
    assert_eq!(shop.rows("held_message", "detail"), [""; 0]);
    for table in ["payment", "alipay_payment"] {
        assert_eq!(shop.rows(table, "paid_at, paid_on"), vec![format!("{T}|2026-03-01"); 250]);
    }
    assert_eq!(shop.rows("media_task", "COUNT(*), COUNT(DISTINCT task_id)"), ["250|250"]);
    assert_eq!(shop.database.processed(), 750);
}
