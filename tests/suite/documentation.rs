//! Checks the documentation: tutorial output matches the program, configuration examples parse,
//! and translations match the English pages.

use std::path::Path;
use std::process::Command;

use hapax::config::Config;

use crate::common::{Database, Kind, Process, block_on, clean, eventually, free_port, hapax, run};

/// The English and Chinese names of all translated pages.
fn translated_pages() -> Vec<(String, String)> {
    let directory = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs")).unwrap();
    let names = directory.map(|file| format!("docs/{}", file.unwrap().file_name().display()));
    let chinese = names.filter(|name| name.contains(".zh-CN")).chain(["README.zh-CN.md".into()]);
    chinese.map(|name| (name.replace(".zh-CN", ""), name)).collect()
}

fn read(name: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).unwrap()
}

/// The fenced code blocks that have a language tag. Each starts with its tag.
fn blocks(page: &str) -> Vec<&str> {
    let blocks = page.split("\n```").skip(1).step_by(2);
    blocks.filter(|block| !block.starts_with('\n')).collect()
}

/// Strips trailing comments, which are translated.
fn code(block: &str) -> String {
    let comment = |line: &str| line.find(" # ").or_else(|| line.find(" // ")).unwrap_or(line.len());
    let lines = block.lines().map(|line| line[..comment(line)].trim_end());
    lines.collect::<Vec<_>>().join("\n")
}

/// Compares code blocks and heading counts, to catch a page edited without its translation.
#[test]
fn translations_match_the_english_pages() {
    for (english, chinese) in translated_pages() {
        let (original, translation) = (read(&english), read(&chinese));
        let codes = |page: &str| blocks(page).into_iter().map(code).collect::<Vec<_>>();
        assert_eq!(codes(&original), codes(&translation), "{english} and {chinese}");
        let headings = |page: &str| page.lines().filter(|line| line.starts_with("## ")).count();
        assert_eq!(headings(&original), headings(&translation), "{english} and {chinese}");
    }
}

/// Adds the required keys that a configuration fragment omits.
fn complete_config(part: &str) -> String {
    let mut text = match part {
        _ if part.starts_with("sql =") => format!("[[applier]]\nevent_type = \"x\"\n{part}"),
        _ if part.starts_with("[applier.") => format!(
            "[[applier]]\nevent_type = \"x\"\n\
             sql = \"INSERT INTO t VALUES (:total, :paid_at, :signature, :note)\"\n{part}"
        ),
        _ => part.to_owned(),
    };
    for (table, defaults) in [
        ("[[queue]]", "name = \"orders\"\nendpoint = \"http://127.0.0.1:1\""),
        ("[database]", "url = \"postgres://app@127.0.0.1/app\""),
        ("[credentials]", "secret_id = \"id\"\nsecret_key = \"key\""),
    ] {
        if !part.contains(table) {
            text.push_str(&format!("\n{table}\n{defaults}\n"));
        }
    }
    if text.starts_with("consumer =") { text } else { format!("consumer = \"service\"\n{text}") }
}

#[test]
fn configuration_examples_parse() {
    let directory = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("docs")).unwrap();
    let names = directory.map(|file| format!("docs/{}", file.unwrap().file_name().display()));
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
            let read = Config::parse(Path::new("hapax.toml"), &complete_config(part), variable);
            assert!(read.is_ok(), "{name}: {part}\n{}", read.unwrap_err());
            count += 1;
        }
    }
    assert!(count > 15, "found only {count} configuration examples");
}

crate::on_each_database!(documented_columns_match_the_schema,);

async fn documented_columns_match_the_schema(kind: Kind) {
    let database = Database::new(kind);
    database.store().run_alone(hapax::internals::store::migrate).unwrap().unwrap();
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
    let actual = database.texts(columns);
    let page = read("docs/tables.md");
    let mut documented = Vec::new();
    for part in page.split("\n## ").skip(1) {
        let (table, text) = part.split_once('\n').unwrap();
        let is_for_other_backend = |text: &str| match kind {
            Kind::Mysql => false,
            Kind::Postgres => text.contains("not on PostgreSQL") || text.contains("MariaDB only"),
            Kind::Sqlite => text.contains("MariaDB only"),
        };
        let rows =
            text.lines().filter(|line| line.starts_with("| `") && !is_for_other_backend(line));
        let names =
            rows.filter_map(|line| line.split('|').nth(1)).flat_map(|names| names.split(','));
        let names = names.map(|name| format!("{table}.{}", name.trim().trim_matches('`')));
        documented.extend(names.filter(|_| !is_for_other_backend(text.lines().nth(1).unwrap())));
    }
    let missing: Vec<_> = actual.iter().filter(|column| !documented.contains(column)).collect();
    let obsolete: Vec<_> = documented.iter().filter(|column| !actual.contains(column)).collect();
    assert!(
        missing.is_empty() && obsolete.is_empty(),
        "missing: {missing:?}, obsolete: {obsolete:?}"
    );
}

/// Asserts that the expected lines appear in order. `…` matches any text.
fn assert_output_matches(output: &str, expected: &str) {
    let mut rest = output;
    for piece in expected.lines().flat_map(|line| line.split('…')).map(str::trim) {
        match rest.find(piece) {
            Some(offset) => rest = &rest[offset + piece.len()..],
            None => panic!("{piece:?} is missing or out of order in:\n{output}"),
        }
    }
}

#[test]
fn tutorial_output_matches() {
    let tutorial = read("docs/tutorial.md");
    follow_page(tutorial.split_once("## Connect a real queue").unwrap().0);
}

#[test]
fn readme_quick_start_works() {
    let readme = read("README.md");
    let (_, page) = readme.split_once("## Apply your first event").unwrap();
    follow_page(page.split_once("## Connect a real queue").unwrap().0);
}

/// Follows a page in a temporary directory: runs `sh` blocks, appends `toml` blocks to the
/// configuration, and compares `text` blocks with the last output.
fn follow_page(page: &str) {
    let directory = tempfile::tempdir().unwrap();
    let bin_dir = Path::new(env!("CARGO_BIN_EXE_hapax")).parent().unwrap();
    let path = format!("{}:{}", bin_dir.display(), std::env::var("PATH").unwrap());
    let configuration = directory.path().join("hapax.toml");
    let dev = |file: &str| {
        let mut command = hapax();
        command.args(["dev", "--config", file]).current_dir(directory.path());
        Process::start(command)
    };
    block_on(async {
        // Generate the configuration first, to replace its default port with a free one.
        let first = dev("first.toml");
        eventually("hapax dev creates app.db", || directory.path().join("app.db").exists()).await;
        first.until_says("wrote first.toml").await;
        drop(first);
        let written = std::fs::read_to_string(directory.path().join("first.toml")).unwrap();
        std::fs::write(&configuration, written.replace("19324", &free_port().to_string())).unwrap();
        let (mut running, mut output): (Option<Process>, _) = (None, String::new());
        for block in blocks(page) {
            match block.split_once('\n').unwrap() {
                ("toml", text) => {
                    let before = std::fs::read_to_string(&configuration).unwrap();
                    std::fs::write(&configuration, format!("{before}\n{text}")).unwrap();
                }
                // Start or restart the service, skipping the block's setup commands.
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
                    // Retry, because `inspect` can run before the event has been applied.
                    eventually("the commands succeed", || {
                        let mut shell = clean(Command::new("bash"));
                        shell.args(["-ec", &format!("exec 2>&1\n{commands}")]);
                        let (code, stdout, _) =
                            run(shell.current_dir(directory.path()).env("PATH", &path));
                        output = stdout;
                        code == 0
                    })
                    .await;
                }
                ("text", expected) => assert_output_matches(&output, expected),
                (language, _) => panic!("unsupported code block language: {language}"),
            }
        }
    });
}

/// A table's valid keys, taken from the error message for an unknown key.
fn keys(table: &str) -> Vec<String> {
    let text = match table {
        "" => complete_config("nonsense = 1"),
        _ => complete_config(&format!("{table}\nnonsense = 1")),
    };
    let error = Config::parse(Path::new("hapax.toml"), &text, |_| None).unwrap_err().to_string();
    let known = error.lines().find(|line| line.contains("nonsense")).unwrap();
    let (_, list) = known.split_once("expected ").unwrap();
    // serde quotes the keys; the error for the top-level table does not.
    if list.contains('`') {
        list.split('`').skip(1).step_by(2).map(str::to_owned).collect()
    } else {
        list.trim_start_matches("one of ").split(", ").map(str::to_owned).collect()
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
