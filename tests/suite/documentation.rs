//! What the documents say is so: the tutorial's commands print what it shows, each configuration can be read, and pages in
//! two languages say the same.

use std::path::Path;
use std::process::Command;

use hapax::config::Config;

use crate::common::{Database, Kind, Process, block_on, clean, eventually, free_port, hapax, run};

/// The English and Chinese names of all translated pages.
fn translated_pages() -> Vec<(String, String)> {
    let folder = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs")).unwrap();
    let names = folder.map(|file| format!("docs/{}", file.unwrap().file_name().display()));
    let chinese = names.filter(|name| name.contains(".zh-CN")).chain(["README.zh-CN.md".into()]);
    chinese.map(|name| (name.replace(".zh-CN", ""), name)).collect()
}

fn read(name: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).unwrap()
}

/// Blocks of a language, with their comments; pictures have none.
fn blocks(page: &str) -> Vec<&str> {
    let blocks = page.split("\n```").skip(1).step_by(2);
    blocks.filter(|block| !block.starts_with('\n')).collect()
}

/// Without comments, which are translated.
fn code(block: &str) -> String {
    let comment = |line: &str| line.find(" # ").or_else(|| line.find(" // ")).unwrap_or(line.len());
    let lines = block.lines().map(|line| line[..comment(line)].trim_end());
    lines.collect::<Vec<_>>().join("\n")
}

/// Their commands, configurations and code are equal, and so is the number of their headings. Whoever changes one page finds
/// out here that there is another.
#[test]
fn pages_in_two_languages_say_the_same() {
    for (english, chinese) in translated_pages() {
        let (one, other) = (read(&english), read(&chinese));
        let codes = |page: &str| blocks(page).into_iter().map(code).collect::<Vec<_>>();
        assert_eq!(codes(&one), codes(&other), "{english} and {chinese}");
        let headings = |page: &str| page.lines().filter(|line| line.starts_with("## ")).count();
        assert_eq!(headings(&one), headings(&other), "{english} and {chinese}");
    }
}

/// What a part of a configuration leaves out is added.
fn completed(part: &str) -> String {
    let mut text = match part {
        _ if part.starts_with("sql =") => format!("[[applier]]\nevent_type = \"x\"\n{part}"),
        _ if part.starts_with("[applier.") => format!(
            "[[applier]]\nevent_type = \"x\"\n\
             sql = \"INSERT INTO t VALUES (:total, :paid_at, :signature, :note)\"\n{part}"
        ),
        _ => part.to_owned(),
    };
    for (table, usual) in [
        ("[[queue]]", "name = \"orders\"\nendpoint = \"http://127.0.0.1:1\""),
        ("[database]", "url = \"postgres://app@127.0.0.1/app\""),
        ("[credentials]", "secret_id = \"id\"\nsecret_key = \"key\""),
    ] {
        if !part.contains(table) {
            text.push_str(&format!("\n{table}\n{usual}\n"));
        }
    }
    if text.starts_with("consumer =") { text } else { format!("consumer = \"service\"\n{text}") }
}

#[test]
fn each_configuration_in_the_documents_can_be_read() {
    let folder = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs")).unwrap();
    let names = folder.map(|file| format!("docs/{}", file.unwrap().file_name().display()));
    let mut count = 0;
    for name in names.filter(|name| name.ends_with(".md")).chain(["README.md".to_owned()]) {
        let page = read(&name);
        let parts = blocks(&page).into_iter().filter_map(|block| block.strip_prefix("toml\n"));
        for part in parts.filter(|part| !part.starts_with("[dependencies]")) {
            let variable = |name: &str| {
                let is_url = name == "DATABASE_URL";
                Some(
                    if is_url { "postgres://app@127.0.0.1/app" } else { "0123456789abcdef" }.into(),
                )
            };
            let read = Config::parse(Path::new("hapax.toml"), &completed(part), variable);
            assert!(read.is_ok(), "{name}: {part}\n{}", read.unwrap_err());
            count += 1;
        }
    }
    assert!(count > 15, "the documents had more: {count}");
}

crate::on_each_database!(each_column_is_documented_and_nothing_else,);

async fn each_column_is_documented_and_nothing_else(kind: Kind) {
    let database = Database::new(kind);
    database.store().run_alone(hapax::store::migrate).unwrap().unwrap();
    let columns = match kind {
        Kind::Sqlite => {
            "SELECT m.name || '.' || c.name AS value FROM sqlite_schema m, pragma_table_info(m.name) c
             WHERE m.type = 'table' AND m.name NOT LIKE 'sqlite%' AND m.name NOT LIKE '\\_\\_%' ESCAPE '\\'"
        }
        Kind::Postgres => {
            "SELECT CONCAT(table_name, '.', column_name) AS value FROM information_schema.columns
             WHERE table_schema = 'public' AND table_name NOT LIKE '!_!_%' ESCAPE '!'"
        }
        Kind::Mysql => {
            "SELECT CONCAT(table_name, '.', column_name) AS value FROM information_schema.columns
             WHERE table_schema = DATABASE() AND table_name NOT LIKE '!_!_%' ESCAPE '!'"
        }
    };
    let there = database.texts(columns);
    let page = read("docs/tables.md");
    let mut documented = Vec::new();
    for part in page.split("\n## ").skip(1) {
        let (table, text) = part.split_once('\n').unwrap();
        let is_elsewhere = |text: &str| match kind {
            Kind::Mysql => false,
            Kind::Postgres => text.contains("not on PostgreSQL") || text.contains("MariaDB alone"),
            Kind::Sqlite => text.contains("MariaDB alone"),
        };
        let rows = text.lines().filter(|line| line.starts_with("| `") && !is_elsewhere(line));
        let names =
            rows.filter_map(|line| line.split('|').nth(1)).flat_map(|names| names.split(','));
        let names = names.map(|name| format!("{table}.{}", name.trim().trim_matches('`')));
        documented.extend(names.filter(|_| !is_elsewhere(text.lines().nth(1).unwrap())));
    }
    let missing: Vec<_> = there.iter().filter(|column| !documented.contains(column)).collect();
    let gone: Vec<_> = documented.iter().filter(|column| !there.contains(column)).collect();
    assert!(missing.is_empty() && gone.is_empty(), "missing: {missing:?}, gone: {gone:?}");
}

/// Whether the lines come in this order; `…` stands for anything.
fn assert_says(output: &str, expected: &str) {
    let mut rest = output;
    for piece in expected.lines().flat_map(|line| line.split('…')).map(str::trim) {
        match rest.find(piece) {
            Some(place) => rest = &rest[place + piece.len()..],
            None => panic!("{piece:?} does not come next in:\n{output}"),
        }
    }
}

#[test]
fn the_tutorial_does_what_it_says() {
    let tutorial = read("docs/tutorial.md");
    play(tutorial.split_once("## A real queue").unwrap().0);
}

#[test]
fn the_readme_leads_to_an_own_event() {
    let readme = read("README.md");
    let (_, page) = readme.split_once("## An own event in five minutes").unwrap();
    play(page.split_once("## A real queue").unwrap().0);
}

/// Does what a page says, in a new folder: runs its commands, adds its configurations, and compares what it shows.
fn play(page: &str) {
    let folder = tempfile::tempdir().unwrap();
    let programs = Path::new(env!("CARGO_BIN_EXE_hapax")).parent().unwrap();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap());
    let configuration = folder.path().join("hapax.toml");
    let dev = |file: &str| {
        let mut command = hapax();
        command.args(["dev", "--config", file]).current_dir(folder.path());
        Process::start(command)
    };
    block_on(async {
        // The port of the configuration that it writes may be in use here.
        let first = dev("first.toml");
        eventually("it is written", || folder.path().join("app.db").exists()).await;
        first.until_says("wrote first.toml").await;
        drop(first);
        let written = std::fs::read_to_string(folder.path().join("first.toml")).unwrap();
        std::fs::write(&configuration, written.replace("19324", &free_port().to_string())).unwrap();
        let (mut running, mut output): (Option<Process>, _) = (None, String::new());
        for block in blocks(page) {
            match block.split_once('\n').unwrap() {
                ("toml", text) => {
                    let before = std::fs::read_to_string(&configuration).unwrap();
                    std::fs::write(&configuration, format!("{before}\n{text}")).unwrap();
                }
                // How it is installed, the first time.
                ("sh", commands) if commands.ends_with("hapax dev") => {
                    if let Some(mut last) = running.take() {
                        last.signal("-INT");
                        assert_eq!(last.ended().await, Some(0));
                    }
                    let service = dev("hapax.toml");
                    service.until_says("Ctrl-C stops it").await;
                    running = Some(service);
                }
                ("sh", commands) => {
                    // A reader takes longer to look than an event to be applied; a test does not.
                    eventually("the commands succeed", || {
                        let mut shell = clean(Command::new("bash"));
                        shell.args(["-ec", &format!("exec 2>&1\n{commands}")]);
                        let (code, said, _) =
                            run(shell.current_dir(folder.path()).env("PATH", &path));
                        output = said;
                        code == 0
                    })
                    .await;
                }
                ("text", expected) => assert_says(&output, expected),
                (language, _) => panic!("what is {language}?"),
            }
        }
    });
}

/// The keys that a table may have, as the error about another one tells them.
fn keys(table: &str) -> Vec<String> {
    let text = match table {
        "" => completed("nonsense = 1"),
        _ => completed(&format!("{table}\nnonsense = 1")),
    };
    let error = Config::parse(Path::new("hapax.toml"), &text, |_| None).unwrap_err().to_string();
    let known = error.lines().find(|line| line.contains("nonsense")).unwrap();
    match known.split_once("expected ") {
        Some((_, quoted)) => quoted.split('`').skip(1).step_by(2).map(str::to_owned).collect(),
        None => known.split_once("there are ").unwrap().1.split(", ").map(str::to_owned).collect(),
    }
}

#[test]
fn each_key_is_documented() {
    let pages = read("docs/configuration.md") + &read("docs/outbox.md");
    for table in [
        "",
        "[database]",
        "[credentials]",
        "[admin]",
        "[held]",
        "[log]",
        "[[queue]]",
        "[[applier]]",
        "[[target]]",
        "[[retention]]",
    ] {
        let known = keys(table);
        assert!(known.len() > 1, "{table} {known:?}");
        let name = table.trim_matches(['[', ']']);
        for key in known {
            let forms = [
                format!("`{name}.{key}`"),
                format!("`.{key}`"),
                format!("| `{key}"),
                format!("`{key}`"),
                format!("[[{key}]]"),
                format!("`{key}."),
            ];
            assert!(
                forms.iter().any(|form| pages.contains(form)),
                "{table} {key} is not documented"
            );
        }
    }
}
