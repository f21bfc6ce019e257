//! The store against real databases.

use crate::common::{Database, Kind, PrivateServer, number_series, store_with};
use chrono::TimeDelta;
use diesel::connection::{SimpleConnection, TransactionManager};
use diesel::prelude::*;
use diesel::result::Error;
use diesel::sql_types::BigInt;
use hapax::Tx;
use hapax::internals::store::{
    Abort, Aborted, Claim, DatedClaim, Decision, ErrorClass, EventKey, HeldFilter, KnownClaim,
    Lease, LeaseRequest, LeasedMessage, NewClaim, NewHeldMessage, NotCommitted, Operator,
    SUSPECT_DELIVERIES, TxContext, Unsent, claim, delete_claims, ensure_retention_policy,
    event_type_number, find_held, hold_messages, lease_due_held, lease_outgoing, list_held,
    migrate, reset_far_future_held, resolve_held, scan_held, settle_outgoing,
};
use hapax::store::{HoldReason, Store, TransactionError};

crate::on_each_database!(
    a_claim_is_fresh_once_and_then_known_by_its_digest,
    batches_of_any_size_get_one_result_per_claim,
    a_rolled_back_claim_is_fresh_again,
    a_transaction_that_ended_early_is_not_reported_as_committed,
    event_ids_are_compared_byte_by_byte,
    a_claim_that_races_with_a_purge_is_not_committed,
    a_nested_transaction_left_open_is_not_committed,
    session_state_does_not_leak_into_the_next_transaction,
    another_unique_violation_is_not_mistaken_for_a_duplicate,
    concurrent_instances_migrate_once,
    a_message_held_again_is_one_row,
    the_number_of_held_causes_is_bounded,
    a_retry_postponed_by_a_wrong_clock_is_rescheduled,
    an_in_doubt_copy_marks_its_row_in_doubt,
    suspected_poison_messages_are_leased_separately_in_small_batches,
    an_expired_lease_cannot_release_a_newer_lease,
    a_connection_is_not_reused_after_a_panic,
);

const DIGEST: [u8; 32] = [7; 32];

fn new_claim<'a>(consumer: &str, event_id: &str) -> NewClaim<'a> {
    let key = EventKey::new(consumer, event_id);
    NewClaim {
        key,
        digest: key.mask_digest(&DIGEST),
        event_type: 1,
        message_id: "Msg-1",
        occurred_at: None,
        event_time: None,
        processed_at: None,
    }
}

fn known(consumer: &str, event_id: &str) -> Claim {
    let digest = EventKey::new(consumer, event_id).mask_digest(&DIGEST);
    Claim::Known(KnownClaim { digest, event_time: None, is_in_doubt: false })
}

fn migrated(kind: Kind) -> (Database, Store) {
    let database = Database::new(kind);
    let store = database.store();
    store.run_alone(migrate).unwrap().unwrap();
    (database, store)
}

fn claim_now(store: &Store, consumer: &str, ids: &[&str]) -> Result<Vec<Claim>, TransactionError> {
    claim_with_hint(store, consumer, ids, false)
}

fn claim_with_hint(
    store: &Store,
    consumer: &str,
    ids: &[&str],
    expects_known: bool,
) -> Result<Vec<Claim>, TransactionError> {
    let claims: Vec<NewClaim<'_>> = ids.iter().map(|id| new_claim(consumer, id)).collect();
    let mut frame = store.frame();
    frame.expects_duplicates = expects_known;
    store.transact_here(|tx| claim(tx, &claims, &frame))
}

async fn a_claim_is_fresh_once_and_then_known_by_its_digest(kind: Kind) {
    let (_database, store) = migrated(kind);
    for (hint, consumer) in [(false, "c"), (true, "d")] {
        let known = |id| known(consumer, id);
        let claim = |ids: &[&str]| claim_with_hint(&store, consumer, ids, hint).unwrap();
        assert_eq!(claim(&["b", "a"]), [Claim::Fresh, Claim::Fresh], "{hint}");
        assert_eq!(claim(&["a", "c", "b"]), [known("a"), Claim::Fresh, known("b")]);
        assert_eq!(claim(&["b", "a"]), [known("b"), known("a")]);
    }
    assert_eq!(claim_now(&store, "another", &["a"]).unwrap(), [Claim::Fresh]);
}

async fn batches_of_any_size_get_one_result_per_claim(kind: Kind) {
    let (_database, store) = migrated(kind);
    let mut claimed = 0;
    // Use each size twice to exercise cached prepared statements.
    for count in [1, 2, 3, 5, 8, 64, 100, 256, 257].into_iter().flat_map(|count| [count, count]) {
        let fresh: Vec<String> = (claimed..claimed + count).map(|n| format!("evt-{n}")).collect();
        let claim_all = |ids: &[String]| {
            let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
            claim_now(&store, "c", &ids).unwrap()
        };
        assert_eq!(claim_all(&fresh), vec![Claim::Fresh; count], "{count}");
        let others = [format!("other-{claimed}")];
        let results = claim_all(&[fresh.as_slice(), &others].concat());
        let known = fresh.iter().map(|id| known("c", id)).collect();
        assert_eq!(results, [known, vec![Claim::Fresh]].concat(), "{count}");
        claimed += count;
    }
}

async fn a_rolled_back_claim_is_fresh_again(kind: Kind) {
    let (database, store) = migrated(kind);
    let failed = store.transact_here(|tx| {
        claim(tx, &[new_claim("c", "a")], &TxContext::default())?;
        Err::<(), _>(Error::RollbackTransaction)
    });
    assert!(failed.is_err());
    assert_eq!(database.processed(), 0);
    assert_eq!(claim_now(&store, "c", &["a"]).unwrap(), [Claim::Fresh]);
}

/// The purge runs between BEGIN and the claim. On SQLite, BEGIN takes a lock that prevents this.
async fn a_claim_that_races_with_a_purge_is_not_committed(kind: Kind) {
    if kind == Kind::Sqlite {
        return;
    }
    let (database, store) = migrated(kind);
    let at = |day: &str| format!("2025-{day}T00:00:00").parse::<chrono::NaiveDateTime>().unwrap();
    let event_type = event_type_number("c", "t");
    let event_time = at("11-01");
    let old = NewClaim { event_type, event_time: Some(event_time), ..new_claim("c", "old") };
    let rules =
        store.transact_here(|tx| ensure_retention_policy(tx, "c", "t", Some("occurred_at")));
    let rules = rules.unwrap();
    let apply_old = |before: &dyn Fn()| {
        store.transact_framed(store.frame(), |tx, frame| {
            before();
            let claims = claim(tx, &[old], frame)?;
            frame.dated = vec![DatedClaim { event_type, key: old.key, event_time }];
            frame.condition = Some(rules.condition(event_type, Some(event_time)));
            Ok::<_, Abort<()>>(claims)
        })
    };
    assert_eq!(apply_old(&|| ()).unwrap().unwrap(), [Claim::Fresh]);
    let run_purge = || {
        let horizon = "UPDATE processed_event_type SET horizon = '2025-12-01 00:00:00'";
        database.execute(horizon);
        let purge = |tx: &mut _| delete_claims(tx, "c", "t", at("12-01"), 10);
        assert_eq!(store.transact_here(purge).unwrap(), 1);
    };
    let Err(Aborted::Database(error)) = apply_old(&run_purge).unwrap() else {
        panic!("a purged event was claimed again")
    };
    assert!(NotCommitted::RetentionChanged.matches(&error.error), "{error}");
    assert_eq!((error.class, database.processed()), (ErrorClass::Transient, 0));
}

/// Simulates an applier that ignores a database error or ends the transaction itself.
async fn a_transaction_that_ended_early_is_not_reported_as_committed(kind: Kind) {
    let (database, store) = migrated(kind);
    database.execute("CREATE TABLE account (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL)");
    let mut endings = vec![("ROLLBACK", NotCommitted::EndedByApplier)];
    if kind == Kind::Postgres {
        endings.push(("SELECT 1 FROM nowhere", NotCommitted::ErrorIgnored));
    }
    for (ending, why) in endings {
        let result = store.transact_here(|tx| {
            claim(tx, &[new_claim("c", "a")], &TxContext::default())?;
            _ = tx.batch_execute(ending);
            if kind == Kind::Mysql {
                _ = tx.batch_execute("INSERT INTO account VALUES (1, 1)");
            }
            Ok(())
        });
        let Err(TransactionError::Database(error)) = result else { panic!("{ending}: {result:?}") };
        assert!(why.matches(&error.error), "{ending}: {error}");
        assert_eq!(database.processed(), 0);
        assert_eq!(database.number("SELECT count(*) FROM account"), 0);
    }
    assert_eq!(claim_now(&store, "c", &["a"]).unwrap(), [Claim::Fresh], "the store still works");
}

/// Some errors have no distinct code and are recognized by their text.
#[test]
fn errors_are_recognized_in_any_server_language_on_mysql() {
    let server = PrivateServer::start_with(Kind::Mysql, |_| vec!["--lc-messages=de_DE".into()]);
    let store = Database::on(&server).store();
    store.run_alone(migrate).unwrap().unwrap();
    let ended = store.transact_here(|tx| tx.batch_execute("ROLLBACK"));
    let Err(TransactionError::Database(error)) = ended else { panic!("{ended:?}") };
    assert!(NotCommitted::EndedByApplier.matches(&error.error), "{error}");
}

/// Simulates an applier that begins a nested transaction manually, or catches a panic inside one.
async fn a_nested_transaction_left_open_is_not_committed(kind: Kind) {
    type Manager = <Tx as diesel::Connection>::TransactionManager;
    let (database, store) = migrated(kind);
    let manually = |tx: &mut Tx| Manager::begin_transaction(tx);
    let by_panic = |tx: &mut Tx| {
        let nested = std::panic::AssertUnwindSafe(|| {
            tx.transaction::<(), Error, _>(|_| panic!("within a nested transaction"))
        });
        _ = std::panic::catch_unwind(nested);
        Ok(())
    };
    type LeaveOpen<'a> = &'a dyn Fn(&mut Tx) -> diesel::QueryResult<()>;
    let cases: [LeaveOpen<'_>; 2] = [&manually, &by_panic];
    for leave_open in cases {
        let result = store.transact_here(|tx| {
            claim(tx, &[new_claim("c", "a")], &TxContext::default())?;
            leave_open(tx)
        });
        let Err(TransactionError::Database(error)) = result else { panic!("{result:?}") };
        assert!(NotCommitted::NestedLeftOpen.matches(&error.error), "{error}");
        assert_eq!(database.processed(), 0);
    }
    assert_eq!(claim_now(&store, "c", &["a"]).unwrap(), [Claim::Fresh], "the store still works");
}

/// Session state includes settings, temporary tables and advisory locks.
async fn session_state_does_not_leak_into_the_next_transaction(kind: Kind) {
    let database = Database::new(kind);
    let store = store_with(&database.url, 1);
    let (leave, look): (&[&str], &str) = match kind {
        Kind::Sqlite => return,
        Kind::Postgres => (
            &[
                "SET search_path = nowhere",
                "SET TIME ZONE 'Asia/Shanghai'",
                "CREATE TEMP TABLE leftover (id int)",
                "SELECT pg_advisory_lock(7)",
                "SET ROLE pg_monitor",
            ],
            "SELECT (to_regclass('pg_temp.leftover') IS NULL AND current_user = session_user)::int
                  + (current_setting('search_path') <> 'nowhere')::int
                  + (current_setting('TimeZone') = 'UTC')::int
                  + (SELECT count(*) = 0 FROM pg_locks WHERE locktype = 'advisory'
                     AND pid = pg_backend_pid())::int",
        ),
        Kind::Mysql => (
            &[
                "SET SESSION sql_mode = ''",
                "SET SESSION time_zone = '+08:00'",
                "SET SESSION foreign_key_checks = 0",
                "SELECT GET_LOCK('leftover', 1)",
            ],
            "SELECT (@@sql_mode LIKE '%STRICT%') + (@@time_zone = '+00:00') + @@foreign_key_checks
                  + IS_FREE_LOCK('leftover')",
        ),
    };
    store.transact_here(|tx| leave.iter().try_for_each(|sql| tx.batch_execute(sql))).unwrap();
    #[derive(QueryableByName)]
    struct Clean {
        #[diesel(sql_type = BigInt)]
        clean: i64,
    }
    let sql = match kind {
        Kind::Mysql => format!("SELECT CAST(({look}) AS SIGNED) AS clean"),
        _ => format!("SELECT ({look})::bigint AS clean"),
    };
    let found = store.transact_here(|tx| diesel::sql_query(&sql).get_result::<Clean>(tx)).unwrap();
    assert_eq!(found.clean, 4);
}

async fn event_ids_are_compared_byte_by_byte(kind: Kind) {
    let (database, store) = migrated(kind);
    let ids = ["a", "A", "a ", " a", "á", "a\u{301}", "é", "e", "😀", "😁", "ß", "ss", "\u{1}"];
    assert_eq!(claim_now(&store, "c", &ids).unwrap(), vec![Claim::Fresh; ids.len()]);
    let known = ids.map(|id| known("c", id));
    assert_eq!(claim_now(&store, "c", &ids).unwrap(), known);
    assert_eq!(database.processed(), ids.len() as i64);
}

async fn another_unique_violation_is_not_mistaken_for_a_duplicate(kind: Kind) {
    let (database, store) = migrated(kind);
    database.execute("CREATE UNIQUE INDEX another_key ON processed_event (event_type)");
    claim_now(&store, "c", &["a"]).unwrap();
    let error = claim_now(&store, "c", &["b"]).unwrap_err();
    assert!(error.to_string().to_lowercase().contains("unique") || kind == Kind::Mysql, "{error}");
    assert_eq!(database.processed(), 1);
}

async fn concurrent_instances_migrate_once(kind: Kind) {
    let database = Database::new(kind);
    let threads: Vec<_> = (0..6)
        .map(|_| {
            let store = store_with(&database.url, 1);
            std::thread::spawn(move || store.run_alone(migrate).unwrap().unwrap().applied.len())
        })
        .collect();
    let applied: Vec<usize> = threads.into_iter().map(|thread| thread.join().unwrap()).collect();
    let all = applied.iter().max().unwrap();
    assert!(*all > 0);
    assert_eq!(applied.iter().sum::<usize>(), *all, "only one instance may migrate: {applied:?}");
}

fn held_message() -> NewHeldMessage {
    let now = chrono::Utc::now().naive_utc();
    NewHeldMessage {
        consumer: "c".into(),
        queue: "q".into(),
        hold_key: DIGEST.to_vec(),
        message_id: "Msg-1".into(),
        event_id: None,
        event_type: None,
        reason: HoldReason::Malformed.as_str(),
        // Longer than the column's 64 KiB limit on MySQL.
        detail: "with \0 inside, ".repeat(10_000),
        body: vec![0, 255, 39],
        enqueued_at: None,
        first_held_at: now,
        last_held_at: now,
        tries: 0,
        next_try: None,
        failing_since: None,
        copies: 1,
        cause: 0,
        ordering_key: None,
        order_rank: None,
        element: None,
    }
}

/// The retry was scheduled while the clock was a year ahead.
async fn a_retry_postponed_by_a_wrong_clock_is_rescheduled(kind: Kind) {
    let (_database, store) = migrated(kind);
    let now = chrono::Utc::now().naive_utc();
    let next_tries = [now + TimeDelta::days(365), now + TimeDelta::minutes(10)];
    let messages = next_tries.iter().zip(0_u8..).map(|(next_try, number)| NewHeldMessage {
        hold_key: vec![number; 32],
        message_id: number.to_string(),
        event_type: Some("e".into()),
        reason: HoldReason::Failing.as_str(),
        next_try: Some(*next_try),
        ..held_message()
    });
    let messages: Vec<_> = messages.collect();
    store.transact_here(|tx| hold_messages(tx, "c", messages.clone())).unwrap();
    let due = |tx: &mut Tx| Ok(scan_held(tx, "c", &["q"], &["e".to_owned()])?.event_types);
    assert!(store.transact_here(due).unwrap().is_empty());
    let reschedule = |tx: &mut Tx| reset_far_future_held(tx, "c", TimeDelta::days(1));
    assert_eq!(store.transact_here(reschedule).unwrap(), 1);
    assert_eq!(store.transact_here(due).unwrap(), ["e"]);
    assert_eq!(store.transact_here(reschedule).unwrap(), 0);
}

async fn a_message_held_again_is_one_row(kind: Kind) {
    let (database, store) = migrated(kind);
    let message = held_message();
    let copy = NewHeldMessage { message_id: "Msg-2".into(), ..message.clone() };
    for set in [vec![message.clone(), message.clone()], vec![message, copy.clone(), copy]] {
        store.transact_here(|tx| hold_messages(tx, "c", set.clone())).unwrap();
    }
    assert_eq!(database.held(), ["malformed"]);
    assert_eq!(database.number("SELECT copies FROM held_message"), 2);
    let counted = "SELECT messages * 10 + bytes FROM held_cause";
    assert_eq!(database.number(counted), 13, "one message of three bytes");
    let bytes = match kind {
        Kind::Sqlite => "SELECT hex(body) AS value FROM held_message",
        Kind::Postgres => "SELECT upper(encode(body, 'hex')) AS value FROM held_message",
        Kind::Mysql => "SELECT hex(body) AS value FROM held_message",
    };
    assert_eq!(database.texts(bytes), ["00FF27"]);
}

/// Error messages that contain names cannot be grouped, and the service reads all causes every
/// second.
async fn the_number_of_held_causes_is_bounded(kind: Kind) {
    let (database, store) = migrated(kind);
    let letter = |digit: u8| char::from(digit - b'0' + b'a');
    let word = |number: u32| number.to_string().bytes().map(letter).collect::<String>();
    let message = |number: u32| NewHeldMessage {
        hold_key: number.to_be_bytes().repeat(8),
        message_id: number.to_string(),
        event_type: Some("t".into()),
        detail: format!("no customer {}", word(number)),
        ..held_message()
    };
    store.transact_here(|tx| hold_messages(tx, "c", (0..250).map(message).collect())).unwrap();
    let causes = || database.number("SELECT count(*) FROM held_cause");
    assert_eq!((causes(), database.number("SELECT sum(messages) FROM held_cause")), (201, 250));
    let lost = "SELECT count(*) FROM held_message WHERE cause NOT IN (SELECT id FROM held_cause)";
    assert_eq!(database.number(lost), 0);
    let operator = Operator { name: "p", note: "n" };
    let all = store.read_here(|tx| list_held(tx, "c", &HeldFilter::default(), 300)).unwrap();
    let decide_all = |tx: &mut Tx| {
        all.iter().try_for_each(|held| {
            resolve_held(tx, "c", held, operator, Decision::Discarded).map(drop)
        })
    };
    store.transact_here(decide_all).unwrap();
    assert_eq!(causes(), 0, "empty causes must be deleted");
}

/// `last_held_at` must not advance afterwards, because `--not-applied` overrides claims up to that
/// time.
async fn an_in_doubt_copy_marks_its_row_in_doubt(kind: Kind) {
    let (database, store) = migrated(kind);
    let day = TimeDelta::days(1);
    let copy = |number: i32, reason: HoldReason| NewHeldMessage {
        message_id: format!("Msg-{number}"),
        reason: reason.as_str(),
        last_held_at: held_message().last_held_at + day * number,
        ..held_message()
    };
    let reasons = [HoldReason::Failing, HoldReason::Unclear, HoldReason::TypeClosed];
    for (number, reason) in (0..).zip(reasons) {
        store.transact_here(|tx| hold_messages(tx, "c", vec![copy(number, reason)])).unwrap();
    }
    let row = |tx: &mut Tx| find_held(tx, "c", 1);
    let row = store.read_here(row).unwrap().unwrap();
    assert_eq!((row.reason.as_str(), row.copies), ("unclear", 3));
    assert_eq!(
        (row.last_held_at - row.first_held_at).num_days(),
        1,
        "a later copy must not advance last_held_at"
    );
    assert_eq!(database.number("SELECT sum(messages) FROM held_cause"), 1);
}

/// Otherwise each crash caused by a poison message would also count against healthy messages.
async fn suspected_poison_messages_are_leased_separately_in_small_batches(kind: Kind) {
    let (_database, store) = migrated(kind);
    let due = |number: u8| NewHeldMessage {
        hold_key: vec![number; 32],
        message_id: format!("Msg-{number}"),
        event_type: Some("t".into()),
        tries: if number.is_multiple_of(2) { SUSPECT_DELIVERIES as i32 } else { 1 },
        next_try: Some(held_message().first_held_at),
        ..held_message()
    };
    store.transact_here(|tx| hold_messages(tx, "c", (1..=60).map(due).collect())).unwrap();
    let lease = TimeDelta::seconds(60);
    let taken =
        || store.transact_here(|tx| lease_due_held(tx, "c", "t", &["q"], 100, lease)).unwrap();
    let mut sizes: Vec<usize> = (0..4).map(|_| taken().len()).collect();
    sizes.sort_unstable();
    assert_eq!(sizes, [0, 14, 16, 30]);
}

fn lease_request(lease: TimeDelta) -> LeaseRequest<'static> {
    LeaseRequest { consumer: "c", target: "t", from: None, limit: 100, lease, stops_at_dead: false }
}

async fn an_expired_lease_cannot_release_a_newer_lease(kind: Kind) {
    let (database, store) = migrated(kind);
    let key = match kind {
        Kind::Postgres => format!("'\\x{}'", "07".repeat(16)),
        Kind::Mysql | Kind::Sqlite => format!("x'{}'", "07".repeat(16)),
    };
    database.execute(&format!(
        "INSERT INTO outbox_message (message_key, consumer, target, event_id, event_type, payload, detail, created_at, next_try)
         VALUES ({key}, 'c', 't', 'e', 'e', '1', '', '2026-01-01 00:00:00', '2026-01-01 00:00:00')"
    ));
    let take = |seconds: i64| {
        let lease = TimeDelta::seconds(seconds);
        store
            .transact_here(|tx| lease_outgoing(tx, lease_request(lease), |_, _| true))
            .unwrap()
            .messages
    };
    let first = take(0);
    let other = take(60);
    assert_eq!((first.len(), other.len()), (1, 1));
    let release = |lease: Lease, detail: Option<&str>| {
        let pause = Some(TimeDelta::zero());
        let unsent = Unsent { key: [7; 16], lease, detail: detail.map(Into::into), delay: pause };
        store.transact_here(|tx| settle_outgoing(tx, &[], std::slice::from_ref(&unsent))).unwrap();
    };
    let lease = |taken: &[LeasedMessage]| Lease::Until(taken[0].message.next_try.unwrap());
    // As if this process had written the row, and its lease had just ended.
    let written = Lease::EndsIn(TimeDelta::zero());
    for stale in [lease(&first), written] {
        release(stale, None);
        release(stale, Some("away"));
        assert_eq!(take(60).len(), 0, "the other process still has the lease");
    }
    release(lease(&other), None);
    release(written, Some("away"));
    assert_eq!(take(60).len(), 1);
}

/// Rows that a transaction's session has read so far, on MySQL or MariaDB.
fn rows_read(tx: &mut Tx) -> QueryResult<f64> {
    #[derive(QueryableByName)]
    struct Counter {
        #[diesel(sql_type = diesel::sql_types::Text, column_name = "Value")]
        value: String,
    }
    let counters: Vec<Counter> =
        diesel::sql_query("SHOW SESSION STATUS LIKE 'Handler_read%'").load(tx)?;
    assert!(!counters.is_empty(), "the server reports no Handler_read counters");
    Ok(counters.iter().map(|counter| counter.value.parse::<f64>().unwrap()).sum())
}

const BACKLOG: i64 = 5_000;

/// Without the index, MariaDB scans the ordering key's whole backlog for each message.
#[test]
fn the_message_before_another_is_found_by_index_on_mysql() {
    let (database, store) = migrated(Kind::Mysql);
    database.batch(&format!(
        "INSERT INTO outbox_message
             (message_key, consumer, target, event_id, event_type, ordering_key, payload, detail, created_at, next_try)
         SELECT UNHEX(LEFT(SHA2(i, 256), 32)), 'c', 't', i, 'e', 'k', '1', '', '2026-01-01', '2026-01-01' FROM {}",
        number_series(BACKLOG)
    ));
    let lease = TimeDelta::seconds(60);
    let taken = store.transact_here(|tx| {
        let before = rows_read(tx)?;
        let taken = lease_outgoing(tx, lease_request(lease), |_, _| true)?.messages;
        Ok((taken, rows_read(tx)? - before))
    });
    let (taken, rows) = taken.unwrap();
    assert!(taken.iter().skip(1).all(|taken| taken.predecessor == Some(taken.message.id - 1)));
    assert!(taken.len() == 100 && rows < BACKLOG as f64, "{rows} rows were read");
}

/// Without the index, MariaDB scans all held messages every second and for every batch it holds.
#[test]
fn held_messages_are_found_by_index_on_mysql() {
    let (database, store) = migrated(Kind::Mysql);
    database.batch(&format!(
        "INSERT INTO held_cause (id, consumer, event_type, reason, cause, messages, bytes, first_held_at, last_held_at)
         VALUES (1, 'c', 'e', 'failing', '', {BACKLOG}, 0, '2026-01-01', '2026-01-01');
         INSERT INTO held_message (consumer, queue, hold_key, message_id, event_id, event_type, reason, detail, body, copies,
                                   first_held_at, last_held_at, next_try, cause)
         SELECT 'c', 'q', UNHEX(SHA2(i, 256)), i, i, 'e', 'failing', '', '', 1, '2026-01-01', '2026-01-01', '2100-01-01', 1
         FROM {}; ANALYZE TABLE held_message",
        number_series(BACKLOG)
    ));
    let work = store.transact_here(|tx| {
        let before = rows_read(tx)?;
        let due = scan_held(tx, "c", &["q"], &["e".to_owned()])?;
        hold_messages(tx, "c", vec![held_message()])?;
        Ok((due, rows_read(tx)? - before))
    });
    let (due, rows) = work.unwrap();
    assert!(due.event_types.is_empty() && rows < BACKLOG as f64 / 2.0, "{rows} rows were read");
}

async fn a_connection_is_not_reused_after_a_panic(kind: Kind) {
    let database = Database::new(kind).with_accounts(1);
    let store = store_with(&database.url, 1);
    let result = store
        .transact(|tx| -> Result<(), Error> {
            diesel::sql_query("UPDATE account SET balance = 99").execute(tx)?;
            panic!("in the middle")
        })
        .await;
    assert!(result.unwrap_err().to_string().contains("in the middle"));
    store.transact(|_| Ok(())).await.unwrap();
    assert_eq!(database.balance(1), 0);
}

/// A plan made for the empty table stays in use until the table is analyzed.
#[test]
fn postgres_finds_claims_by_index_even_in_a_new_table() {
    #[derive(QueryableByName)]
    struct Line {
        #[diesel(sql_type = diesel::sql_types::Text, column_name = "QUERY PLAN")]
        text: String,
    }
    let (database, _) = migrated(Kind::Postgres);
    let store = store_with(&database.url, 1);
    claim_now(&store, "c", &["a"]).unwrap();
    assert_eq!(claim_now(&store, "c", &["a"]).unwrap(), [known("c", "a")]);
    let plan = store.transact_here(|tx| {
        let look_up: Line = diesel::sql_query(
            r#"SELECT name AS "QUERY PLAN" FROM pg_prepared_statements
               WHERE statement LIKE 'SELECT event_key%FROM processed_event %'"#,
        )
        .get_result(tx)?;
        // plan_cache_mode exists only in PostgreSQL 12 and later.
        tx.batch_execute(
            "SELECT set_config(name, 'force_generic_plan', true) FROM pg_settings
             WHERE name = 'plan_cache_mode'",
        )?;
        diesel::sql_query(format!("EXPLAIN EXECUTE {} ('{{}}')", look_up.text)).load::<Line>(tx)
    });
    let plan: Vec<String> = plan.unwrap().into_iter().map(|line| line.text).collect();
    let plan = plan.join("\n");
    assert!(plan.contains("processed_event_key") && !plan.contains("Seq Scan"), "{plan}");
}
