//! A response entry that has a body is applied or held, whatever its other fields contain.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use hapax::internals::store::migrate;

use crate::common::{
    Database, Kind, POINTS_APPLIER, Process, config_text, eventually, hapax, points,
};

crate::on_each_database!(
    entries_with_bad_fields_are_applied_or_held,
    a_missing_message_id_never_becomes_an_event_id,
);

type Deleted = Arc<Mutex<Vec<String>>>;

/// Runs hapax against a queue that delivers each entry once and records deleted handles.
async fn consume(database: &Database, entries: &[String], settings: &str) -> (Process, Deleted) {
    let responses: Vec<_> = entries.chunks(4).map(|entries| entries.join(",")).collect();
    let (responses, deleted) = (Arc::new(Mutex::new(responses)), Deleted::default());
    let handles = deleted.clone();
    let respond = move |request: String| async move {
        let fields = url::form_urlencoded::parse(request.as_bytes()).into_owned();
        let given = fields.filter(|(name, _)| name.starts_with("receiptHandle"));
        handles.lock().unwrap().extend(given.map(|(_, handle)| handle));
        if !request.contains("BatchReceiveMessage") {
            return r#"{"code":0}"#.to_owned();
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
        let entries = responses.lock().unwrap().pop().unwrap_or_default();
        format!(r#"{{"code":0,"msgInfoList":[{entries}]}}"#)
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());

    database.store().run_alone(migrate).unwrap().unwrap();
    let file = database.folder.path().join("hapax.toml");
    let config = config_text(database, &endpoint, &format!("{settings}{POINTS_APPLIER}"));
    std::fs::write(&file, config).unwrap();
    let mut command = hapax();
    command.args(["run", "--config"]).arg(file);
    (Process::start(command), deleted)
}

fn entry(fields: &str, body: &str) -> String {
    format!(r#"{{{fields},"msgBody":{}}}"#, serde_json::to_string(body).unwrap())
}

async fn entries_with_bad_fields_are_applied_or_held(kind: Kind) {
    let options = match kind {
        Kind::Postgres => "ENCODING 'LATIN1' LC_COLLATE 'C' LC_CTYPE 'C' TEMPLATE template0",
        _ => "",
    };
    let database = Database::with_options(kind, options).with_accounts(1);
    // `@` stands for the entry's number.
    let deletable = [
        r#""msgId":"@","enqueueTime":1e999"#,
        r#""msgId":"@","enqueueTime":1798168800000"#,
        r#""msgId":"@","enqueueTime":"\ud800","nextVisibleTime":[]"#,
        r#""msgId":"@","enqueueTime":1,"enqueueTime":2,"\ud800":0"#,
        r#""msgId":"@","dequeueCount":2147483647"#,
        r#""msgId":@"#,
        r#""msgId":null"#,
        r#""msgId":"@\u0000""#,
        r#""msgId":"@\udcff""#,
        r#""msgId":"消息@""#,
        &format!(r#""msgId":"{}@""#, "x".repeat(100_000)),
    ]
    .map(|fields| format!(r#"{fields},"receiptHandle":"handle-@""#));
    let undeletable = [r#""msgId":"@""#, r#""receiptHandle":null"#, r#""receiptHandle":"""#];
    let mut entries = Vec::new();
    for fields in deletable.iter().map(String::as_str).chain(undeletable) {
        // Events of account 2 are held until it exists.
        for account in [1, 2] {
            let number = entries.len().to_string();
            entries.push(entry(&fields.replace('@', &number), &points(&number, account, 1)));
        }
    }
    let cases = entries.len() / 2;
    let (mut service, deleted) = consume(&database, &entries, "").await;
    eventually("each entry is applied or held", || {
        database.balance(1) == cases as i64 && database.held().len() == cases
    })
    .await;
    database.execute("INSERT INTO account VALUES (2, 0)");
    eventually("the held entries are retried", || database.held().is_empty()).await;
    assert_eq!(database.balance(2), cases as i64);

    service.until_says("no usable receiptHandle").await;
    service.signal("-TERM");
    assert_eq!(service.ended().await, Some(0), "{}", service.output());
    let deleted = deleted.lock().unwrap();
    assert_eq!(deleted.len(), 2 * deletable.len(), "{deleted:?}");
    assert!(deleted.iter().all(|handle| handle.starts_with("handle-")), "{deleted:?}");
}

async fn a_missing_message_id_never_becomes_an_event_id(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let entries = [
        r#""receiptHandle":"1""#,
        r#""receiptHandle":"2","msgId":"""#,
        r#""receiptHandle":"3","msgId":"a\u0000""#,
        r#""receiptHandle":"4","msgId":"b\u0000""#,
    ]
    .map(|fields| entry(fields, &points("unused", 1, 1)));
    let settings = "envelope = { event_id = { message_id = true } }";
    let (_service, deleted) = consume(&database, &entries, settings).await;
    eventually("all messages are deleted", || deleted.lock().unwrap().len() == entries.len()).await;
    assert_eq!(database.held(), ["malformed"; 2]);
    let details = database.texts("SELECT detail AS value FROM held_message");
    assert!(details.iter().all(|detail| detail.contains("has no msgId")), "{details:?}");
    assert_eq!(database.balance(1), 2);
}
