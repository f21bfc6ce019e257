//! SQL analysis through the binary: comments and strings do not affect it, and on MySQL it covers
//! procedures and `ANSI_QUOTES`.

use std::process::Command;

use hapax::emulator::Emulator;

use crate::common::{
    Database, Kind, POINTS_APPLIER, PrivateServer, Process, RestrictedUser, client, config_text,
    emulator, hapax, points, run,
};

crate::on_each_database!(
    a_comment_does_not_disable_the_batch_update_guard,
    a_comment_does_not_disable_the_null_guard,
    a_chinese_comment_is_accepted,
    a_leading_comment_does_not_suppress_notes,
    emitted_rows_keep_their_order_whatever_comments_say,
);

struct Project {
    database: Database,
    queue: Emulator,
}

impl Project {
    async fn new(kind: Kind) -> Self {
        Self::on(Database::new(kind)).await
    }

    async fn on(database: Database) -> Self {
        let queue = emulator(&["orders"]);
        // The emulator must be serving before a command blocks this thread.
        client(&queue.endpoint()).query_queue_route("orders").await.unwrap();
        Self { database: database.with_accounts(3), queue }
    }

    fn command_as(&self, url: &str, appliers: &str) -> Command {
        let config = config_text(&self.database, &self.queue.endpoint(), appliers);
        let folder = self.database.folder.path();
        std::fs::write(folder.join("hapax.toml"), config.replace(&self.database.url, url)).unwrap();
        let mut command = hapax();
        command.current_dir(folder);
        command
    }

    fn command(&self, appliers: &str) -> Command {
        self.command_as(&self.database.url, appliers)
    }

    /// The exit code and all output of `hapax check`.
    fn check(&self, sql: &str, more: &str) -> (i32, String) {
        let (code, output, errors) = run(self.command(&(applier(sql) + more)).arg("check"));
        (code, output + &errors)
    }
}

fn applier(sql: &str) -> String {
    format!("[[applier]]\nevent_type = \"points.awarded\"\nsql = {sql:?}\n")
}

#[track_caller]
fn assert_contains(output: &str, expected: &[&str]) {
    for text in expected {
        assert!(output.contains(text), "{text:?} is missing from:\n{output}");
    }
}

async fn a_comment_does_not_disable_the_batch_update_guard(kind: Kind) {
    let sql = "UPDATE account SET balance = balance + (e.value ->> 'points') \
               FROM json_each(:batch) AS e WHERE account.id = e.value ->> 'id' -- group by account";
    let (code, output) = Project::new(kind).await.check(sql, "");
    assert_eq!(code, 2, "{output}");
    assert_contains(&output, &["GROUP BY"]);
}

async fn a_comment_does_not_disable_the_null_guard(kind: Kind) {
    let sql = "UPDATE account SET balance = balance + /* promo */ :bonus WHERE id = :id";
    let (code, output) =
        Project::new(kind).await.check(sql, "parameters.bonus = { optional = true }");
    assert_eq!(code, 2, "{output}");
    assert_contains(&output, &["parameters.bonus", "NULL"]);
}

async fn a_chinese_comment_is_accepted(kind: Kind) {
    let project = Project::new(kind).await;
    project.database.execute("ALTER TABLE account ADD state INTEGER");
    let sql =
        "UPDATE account SET balance = balance + :p, -- 状态：1=已付\nstate = 1 WHERE id = :id";
    assert_contains(&project.check(sql, "rows = 1").1, &["reads payload fields"]);
}

async fn a_leading_comment_does_not_suppress_notes(kind: Kind) {
    let sql = "-- 余额\nUPDATE account SET balance = :balance WHERE id = :id";
    assert_contains(
        &Project::new(kind).await.check(sql, "").1,
        &["overwrites balance", "add rows = 1"],
    );
}

async fn emitted_rows_keep_their_order_whatever_comments_say(kind: Kind) {
    let project = Project::new(kind).await;
    let endpoint = project.queue.endpoint();
    let config = format!(
        r#"{POINTS_APPLIER}
        [[applier.emit]]
        target = "next"
        event_type = "listed"
        sql = "SELECT 7770000 + id AS body /* one for each */ FROM account ORDER BY id DESC"
        [[target]]
        name = "next"
        queue = "next"
        endpoint = "{endpoint}"
        "#
    );
    assert_eq!(run(project.command(&config).arg("migrate")).0, 0);
    let (code, output, errors) = run(project.command(&config).args(["try", &points("e", 1, 1)]));
    assert_eq!(code, 0, "{output}{errors}");
    let positions = ["7770003", "7770002", "7770001"].map(|body| output.find(body).expect(&output));
    assert!(positions.is_sorted(), "{output}");
}

#[actix::test]
async fn an_unparsable_statement_runs_and_is_reported() {
    let project = Project::new(Kind::Sqlite).await;
    let sql = "INSERT INTO account VALUES (:account_id, :points) \
               ON CONFLICT (id) DO UPDATE SET balance = 1 ON CONFLICT DO NOTHING";
    assert_contains(&project.check(sql, "").1, &["could not parse", "no problems found"]);
    let (code, _, errors) = run(project.command(&applier(sql)).args(["try", &points("e", 1, 1)]));
    assert_eq!(code, 0, "{errors}");
}

#[actix::test]
async fn check_and_run_warn_about_procedures_on_mysql() {
    let project = Project::new(Kind::Mysql).await;
    for definition in [
        "award(n BIGINT) BEGIN SELECT balance INTO @rate FROM account WHERE id = n; CALL book(); END",
        "book() BEGIN START TRANSACTION; CALL award(1); CALL missing(); COMMIT; END",
        "harmless() BEGIN SAVEPOINT s; DO 'it''s @a; COMMIT;'; /* 提交 COMMIT; */ ROLLBACK TO s; END",
    ] {
        project.database.batch(&format!("CREATE PROCEDURE {definition}"));
    }
    let (clean_code, output) = project.check("CALL harmless()", "");
    assert!(output.contains("reads payload fields") && !output.contains("`harmless`"), "{output}");

    let (code, output) = project.check("CALL award(:points)", "");
    assert_eq!(code, clean_code, "{output}");
    assert_contains(
        &output,
        &[
            "note: statement 1 calls the procedure `award`, which uses @rate:",
            "indirectly calls the procedure `book`, which contains COMMIT, START TRANSACTION:",
            "`missing`, which hapax could not read",
        ],
    );
    assert_eq!(output.matches("@rate").count(), 1, "{output}");

    let mut command = project.command(&applier("CALL award(:points)"));
    command.arg("run");
    Process::start(command).until_says("which uses @rate").await;
}

#[actix::test]
async fn a_hidden_procedure_body_is_reported_on_mysql() {
    let project = Project::new(Kind::Mysql).await;
    project.database.batch("CREATE PROCEDURE award() COMMIT");
    let user = RestrictedUser::new(&project.database, 20);
    let url = url::Url::parse(&user.url).unwrap();
    project.database.batch(&format!("GRANT EXECUTE ON PROCEDURE award TO {}@'%'", url.username()));
    let (_, output, errors) =
        run(project.command_as(&user.url, &applier("CALL award()")).arg("check"));
    assert_contains(
        &(output + &errors),
        &["`award`, which hapax could not read", "user lacks permission"],
    );
}

#[actix::test]
async fn a_long_chain_of_procedures_is_cut_off_on_mysql() {
    let project = Project::new(Kind::Mysql).await;
    for n in 0..33 {
        project.database.batch(&format!("CREATE PROCEDURE p{n}() CALL p{}()", n + 1));
    }
    assert_contains(&project.check("CALL p0()", "").1, &["more than 32 procedures"]);
}

#[actix::test]
async fn double_quotes_are_reported_under_ansi_quotes_on_mysql() {
    let server = PrivateServer::start_new(Kind::Mysql);
    let project = Project::on(Database::on(&server)).await;
    let sql = r#"DELETE FROM account /* "no" */ WHERE "id" = :id"#;
    let (_, output) = project.check(sql, "");
    assert!(!output.contains("ANSI_QUOTES"), "{output}");
    project.database.batch("SET GLOBAL sql_mode = 'ANSI'");
    assert_contains(&project.check(sql, "").1, &[r#"statement 1 contains "id":"#, "ANSI_QUOTES"]);
}
