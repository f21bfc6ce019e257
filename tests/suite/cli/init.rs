//! `hapax init` on real message shapes: what it writes passes `check` and stores the right values.

use std::process::Command;

use crate::common::{Database, Kind, Process, eventually, hapax, run};

crate::on_each_database!(
    samples_are_applied,
    the_time_zone_comes_from_the_server,
    arrays_go_into_proposed_tables,
    arrays_go_into_existing_tables,
    nul_and_empty_strings_get_fitting_columns
);

const MESSAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/messages");

/// File, flags, first event id, number of events, and a query that must find exactly one row.
/// `$T` is 07:30 Beijing time on 1 March 2026.
#[rustfmt::skip]
const SAMPLES: &[(&str, &str, &str, i64, &str)] = &[
    ("alipay-form.txt", "", "n-0001", 1, "`TRADE_SUCCESS` WHERE gmt_payment = $T"),
    ("alipay-retry.txt", "", "n-0001", 1, "`TRADE_SUCCESS` WHERE total_amount = '12.50'"),
    ("array.json", "", "e-1", 2, "order_paid WHERE order_id = 8"),
    ("base64-wrapped.txt", "", "e-1", 1, "order_paid WHERE note = '绿茶'"),
    ("beijing-time.json", "", "e-1", 1, "order_paid WHERE pay_time = $T"),
    ("bom-pretty.json", "", "e-1", 1, "order_paid WHERE order_id = 7"),
    ("canal-one-batch.txt", "", "payment INSERT 1 1772321400000", 4,
        "`refund_INSERT` WHERE cents = '1250'"),
    ("debezium.json", "", "bin.000004 880 0", 1, "payment_c WHERE paid_at = $T AND `day` = 20513"),
    ("entity-id.txt", "--id /id,/time", "3 2026-03-01T07:30:00+08:00", 2,
        "(SELECT sum(points) AS total FROM add_points WHERE id = 3) t WHERE total = 10"),
    ("eventbridge.json", "", "cvm.cloud.tencent eb-0001", 1,
        "`cvm_CloudEvent_ApiCall` WHERE `eventName` = 'StopInstances'"),
    ("gbk.txt", "", "e-1", 1, "order_paid WHERE note = '绿茶'"),
    ("gzip-base64.txt", "", "e-1", 1, "order_paid WHERE note = '绿茶'"),
    ("java-millis.json", "", "1900000000000000001", 1,
        "`ORDER_PAID` WHERE `payTime` = $T AND amount = 12.5"),
    ("json-in-string.json", "", "m-1", 1, "`ORDER_PAID` WHERE cents = 1250"),
    ("laravel-job.json", "", "00000000-0000-4000-8000-000000000001", 1, "`App_Jobs_Award`"),
    ("mps-two-types.txt", "", "13-WorkflowTask-a1", 2, "`EditMediaTask` WHERE `Status` = 'FINISH'"),
    ("no-id.txt", "--message-id", "message-1", 2,
        "(SELECT sum(points) AS total FROM sign_in) t WHERE total = 10"),
    ("no-type.json", "--type order.paid", "A7", 1, "order_paid WHERE cents = 1250"),
    ("wechat-v2.xml", "", "4200000000202603010000000001", 1,
        "orders WHERE time_end = $T AND mch_id = '1900000001'"),
    ("wechat-v3-decrypted.json", "", "4200000000202603010000000001", 1,
        "`SUCCESS` WHERE success_time = $T AND amount_total = 1250"),
];

fn command(database: &Database, arguments: &[&str]) -> Command {
    let mut command = hapax();
    command.current_dir(database.folder.path()).env("DATABASE_URL", &database.url).args(arguments);
    command
}

#[track_caller]
fn succeed(database: &Database, arguments: &[&str]) -> String {
    let (code, output, errors) = run(&mut command(database, arguments));
    assert_eq!(code, 0, "{arguments:?}: {output}{errors}");
    output
}

/// Runs `init` and creates the tables that it proposes.
fn init(database: &Database, file: &str, flags: &str) -> String {
    let mut arguments = vec!["init", "--database", &database.url, "--event", file];
    arguments.extend(flags.split_whitespace());
    let output = succeed(database, &arguments);
    output.lines().filter(|line| line.contains("CREATE TABLE")).for_each(|sql| database.batch(sql));
    output
}

async fn samples_are_applied(kind: Kind) {
    let (time, quote) = match kind {
        Kind::Postgres => ("'2026-03-01 07:30:00+08'", "\""),
        Kind::Mysql | Kind::Sqlite => ("'2026-03-01 07:30:00'", "`"),
    };
    for (name, flags, id, count, rows) in SAMPLES {
        let (database, file) = (Database::new(kind), format!("{MESSAGES}/{name}"));
        let arguments = ["emulator", "--listen", "127.0.0.1:0", "--queue", "orders"];
        let emulator = Process::start(command(&database, &arguments));
        emulator.until_says("listening on ").await;
        let banner = emulator.output();
        let endpoint = banner.lines().find_map(|line| line.strip_prefix("listening on ")).unwrap();
        let flags = format!("{flags} --time-zone +08:00 --endpoint {endpoint}");
        let output = init(&database, &file, &flags);
        assert!(output.contains(&format!("id {id:?}")), "{output}");
        succeed(&database, &["migrate"]);
        succeed(&database, &["check"]);
        let tried = succeed(&database, &["try", &file]);
        assert_eq!(tried.matches("the event would be applied").count() as i64, *count, "{tried}");
        succeed(&database, &["send", "--file", &file]);
        let _service = Process::start(command(&database, &["run"]));
        eventually(name, || database.processed() == *count).await;
        let rows = rows.replace("$T", time).replace('`', quote);
        assert_eq!(database.number(&format!("SELECT count(*) FROM {rows}")), 1, "{name}: {tried}");
        assert_eq!(database.held(), [""; 0], "{name}");
    }
}

async fn the_time_zone_comes_from_the_server(kind: Kind) {
    let database = Database::new(kind);
    let expected = match kind {
        Kind::Postgres => {
            let name = &database.texts("SELECT current_database()::text AS value")[0];
            database.execute(&format!("ALTER DATABASE {name} SET timezone = 'Asia/Shanghai'"));
            "Asia/Shanghai".to_owned()
        }
        Kind::Mysql => {
            let seconds = database.number(
                "SELECT TIMESTAMPDIFF(SECOND, NOW(),
                     CONVERT_TZ(NOW(), '+00:00', @@global.time_zone))",
            );
            hapax::event::Zone::east(seconds as i32).unwrap().to_string()
        }
        Kind::Sqlite => "UTC".to_owned(),
    };
    init(&database, &format!("{MESSAGES}/beijing-time.json"), "");
    let written = std::fs::read_to_string(database.folder.path().join("hapax.toml")).unwrap();
    let written: toml::Table = written.parse().unwrap();
    assert_eq!(written["database"]["time_zone"].as_str(), Some(&*expected));
    assert_eq!(written["queue"][0]["envelope"]["time_zone"].as_str(), Some(&*expected));
}

#[test]
fn other_shapes_get_a_working_envelope() {
    let cases: &[(&str, &[&str])] = &[
        (
            r#"{"id":3,"action":"add","data":{"points":5}}"#,
            &["warning: the event id /id is a guess: the field may identify a user"],
        ),
        (
            r#"{"header":{"event_id":"a","event_type":"t","create_time":"1772321400000"},
                "body":{"金额":1,"备注":"茶","phone":"1801011230"}}"#,
            &[r#"id "a", type "t", time 2026-02-28T23:30"#, r#""备注" TEXT, "phone" TEXT"#],
        ),
        (
            r#"{"topic":"t","Records":[{"msgId":"a","body":"eyJuIjoxfQ=="}]}"#,
            &[r#"decode = ["/Records/*/body"]"#, r#""../topic""#, r#"("n" BIGINT)"#],
        ),
        (
            r#"{"orderNo":"A","type":"paid","items":[{"id":1}]}
               {"orderNo":"A","type":"shipped"}"#,
            &[r#"id "shipped A""#, r#"empty_id_parts = "hold""#, "the elements of items"],
        ),
        (
            r#"{"eventId":"a","type":"t","n":1,"timestamp":1772321400}
               {"eventId":"a","type":"t","n":1,"timestamp":1772321460}
               {"eventId":"b","type":"t","n":0.12345678,"extra":true}"#,
            &[r#"ignore = ["/timestamp"]"#, r#""n" DECIMAL(38, 8), "extra" BOOLEAN"#],
        ),
        (
            r#"{"database":"d","table":"user","type":"update","ts":1772321400,"data":{"id":4}}"#,
            &[r#"id "user update 4 1772321400", type "user.update""#],
        ),
        (
            "<n>\n<MsgId>7</MsgId>\n<MsgType>text</MsgType>\n<Data>{\"n\":1}</Data>\n</n>",
            &[r#"id "7", type "text""#, r#"("n" BIGINT)"#],
        ),
        (
            r#"{"orderNo":"A","type":"t","data":{"items":{"1001":1,"1002":1}}}"#,
            &[r#"("orderNo" TEXT)"#, "leaves out: items"],
        ),
        (
            r#"{"op":"r","after":{"id":1},
                "source":{"db":"d","table":"t","file":"f","pos":4,"row":0,"ts":1772321400}}
               {"op":"r","after":{"id":2},
                "source":{"db":"d","table":"t","file":"f","pos":4,"row":0,"ts":1772321400}}"#,
            &[r#"id "t r 2 1772321400""#],
        ),
        ("notify_id=1&subject=%C2%CC%B2%E8", &[r#"charset = "gbk""#, "绿茶"]),
        (
            r#"[{"specversion":"1.0","source":"s","id":"a","type":"t","data":{"n":1}}]"#,
            &[r#"id "s a""#],
        ),
    ];
    for (samples, expected) in cases {
        let database = Database::new(Kind::Sqlite);
        std::fs::write(database.folder.path().join("samples"), samples).unwrap();
        let output = init(&database, "samples", "") + &succeed(&database, &["try", "samples"]);
        for text in *expected {
            assert!(output.contains(text), "no {text} in {output}");
        }
    }
}

#[test]
fn each_type_goes_into_the_existing_table_of_its_name() {
    let database = Database::new(Kind::Sqlite);
    database
        .batch("CREATE TABLE payment (id INT, cents INT); CREATE TABLE refund (id INT, cents INT)");
    let output = init(&database, &format!("{MESSAGES}/canal-one-batch.txt"), "");
    assert!(output.contains("\"payment.INSERT\" go into your table payment."), "{output}");
    assert!(output.contains("\"refund.INSERT\" go into your table refund."), "{output}");
}

#[test]
fn a_given_id_that_loses_samples_gets_a_warning() {
    for (name, flags, expected) in [
        ("entity-id.txt", "--id id", "differ in /time, outside the payload"),
        ("empty-id-part.txt", "--id /source --id /requestId", "a sample would be held"),
    ] {
        let output = init(&Database::new(Kind::Sqlite), &format!("{MESSAGES}/{name}"), flags);
        assert!(output.contains(expected), "{output}");
    }
}

#[test]
fn nothing_is_written_without_a_usable_envelope() {
    let database = Database::new(Kind::Sqlite);
    let file = |name: &str| format!("{MESSAGES}/{name}");
    for (event, flags, expected) in [
        (file("entity-id.txt"), "", "--id /id,/time"),
        (file("no-id.txt"), "", "--message-id"),
        (file("empty-id-part.txt"), "", "/requestId (empty in a sample)"),
        (file("fastjson-int-keys.txt"), "", "line 1: not JSON"),
        (file("bom.json"), "--id /typo", "line 1: /typo is missing"),
        (file("bom.json"), "--id typo=/event_id", "no sample has the type"),
        (file("bom.json"), "--time /typo", "no sample has the field /typo"),
        (file("bom.json"), "--split /payload", "no array at"),
        (r#"{"event_id":"a","type":"${HOME}"}"#.into(), "", "contains `${`"),
    ] {
        let mut init = command(&database, &["init", "--event", &event]);
        let (code, _, errors) = run(init.args(flags.split_whitespace()));
        assert!(code == 2 && errors.contains(expected), "{event} {flags}: {errors}");
        assert!(!database.folder.path().join("hapax.toml").exists());
    }
}

/// Writes one `order.paid` event per payload to the file `samples`.
fn write_samples(database: &Database, payloads: &[&str]) {
    let event = |(index, payload)| {
        format!(r#"{{"event_id":"e{index}","event_type":"order.paid","payload":{payload}}}"#)
    };
    let events: Vec<_> = payloads.iter().enumerate().map(event).collect();
    std::fs::write(database.folder.path().join("samples"), events.join("\n")).unwrap();
}

/// Runs `init`, applies the samples, and expects one row from each query. Returns `init`'s output.
async fn apply(database: &Database, payloads: &[&str], queries: &[&str]) -> String {
    write_samples(database, payloads);
    let emulator = Process::start(command(
        database,
        &["emulator", "--listen", "127.0.0.1:0", "--queue", "orders"],
    ));
    emulator.until_says("listening on ").await;
    let banner = emulator.output();
    let endpoint = banner.lines().find_map(|line| line.strip_prefix("listening on ")).unwrap();
    let output = init(database, "samples", &format!("--endpoint {endpoint}"));
    succeed(database, &["migrate"]);
    succeed(database, &["check"]);
    succeed(database, &["try", "samples"]);
    succeed(database, &["send", "--file", "samples"]);
    let _service = Process::start(command(database, &["run"]));
    eventually("the samples are applied", || database.processed() == payloads.len() as i64).await;
    for rows in queries {
        assert_eq!(database.number(&format!("SELECT count(*) FROM {rows}")), 1, "{rows}: {output}");
    }
    output
}

async fn arrays_go_into_proposed_tables(kind: Kind) {
    let payloads = [
        r#"{"order_id":7,"item":"x","tags":["a","b"],"sub-totals":[3],
            "items":[{"sku":"茶","price":19.99,"parts":[1]},{"sku":"b","unit-size":4}]}"#,
        r#"{"order_id":8,"item":"y","items":{"0":{"sku":"c"},"2":{"sku":"d"}}}"#,
    ];
    let queries = [
        "order_paid_items WHERE order_id = 7 AND sku = '茶' AND price = 19.99 AND item_index = 0",
        "order_paid_items JOIN order_paid USING (event_id) WHERE sku = 'd' AND item = 'y'",
        "order_paid_items WHERE sku = 'b' AND unit_size = 4",
        "order_paid_tags WHERE order_id = 7 AND tag = 'b' AND item_index = 1",
        "order_paid_sub_totals WHERE sub_total = 3",
    ];
    let output = apply(&Database::new(kind), &payloads, &queries).await;
    assert!(output.contains("leaves out: items.*.parts\n"), "{output}");
}

async fn arrays_go_into_existing_tables(kind: Kind) {
    let database = Database::new(kind);
    database.batch(
        "CREATE TABLE orders (id INT PRIMARY KEY, cents INT);
         CREATE TABLE order_item (id INT, order_id INT, sku TEXT, cents INT);
         CREATE TABLE refund_item (order_id INT, sku TEXT, cents INT);
         CREATE TABLE order_tag (owner INT, tag TEXT, FOREIGN KEY (owner) REFERENCES orders (id))",
    );
    let payload = r#"{"id":7,"cents":5,"tags":["t"],"items":[{"sku":"a","cents":2}]}"#;
    let queries = [
        "orders WHERE id = 7 AND cents = 5",
        "order_item WHERE id IS NULL AND order_id = 7 AND sku = 'a' AND cents = 2",
        "order_tag WHERE owner = 7 AND tag = 't'",
    ];
    apply(&database, &[payload], &queries).await;
}

async fn nul_and_empty_strings_get_fitting_columns(kind: Kind) {
    let payloads = [
        r#"{"job":"a\u0000b","cents":5,"paid_at":"2026-03-01T07:30:00Z","note":"x"}"#,
        r#"{"job":"c","cents":"","paid_at":"","note":""}"#,
    ];
    let hex = if matches!(kind, Kind::Postgres) { "encode(job, 'hex')" } else { "hex(job)" };
    let binary = format!("order_paid WHERE {hex} = '610062' AND cents = 5");
    let empty = "order_paid WHERE cents IS NULL AND paid_at IS NULL AND note = ''";
    apply(&Database::new(kind), &payloads, &[&binary, empty]).await;

    let existing = Database::new(kind);
    existing.execute("CREATE TABLE orders (id INT, coupon INT)");
    apply(&existing, &[r#"{"id":7,"coupon":""}"#], &["orders WHERE coupon IS NULL"]).await;
}

#[test]
fn a_child_table_that_needs_a_generated_key_is_not_used() {
    let database = Database::new(Kind::Sqlite);
    database.batch(
        "CREATE TABLE orders (id INTEGER PRIMARY KEY, order_id INT);
         CREATE TABLE order_item (order_id INT REFERENCES orders (id), sku TEXT)",
    );
    write_samples(&database, &[r#"{"order_id":7,"items":[{"sku":"a"}]}"#]);
    let output = init(&database, "samples", "");
    assert!(output.contains(r#"CREATE TABLE "orders_items" ("order_id" BIGINT"#), "{output}");
}
