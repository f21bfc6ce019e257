//! From a file to a [`Config`]: `"${NAME}"` stands for a variable of the environment, `"${file:PATH}"` for a file's
//! text. Deprecated keys and `HAPAX_*` overrides are translated first, by `legacy`.

use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;

use super::document::{ConfigError, Document, Problem};
use super::legacy::{self, Override};
use super::{Config, Database, Log, usual_pool_size};
use crate::applier::{DeclaredApplier, DeclaredApplierSpec, Registry};
use crate::cmq::{CredentialSource, Credentials};
use crate::event::Zone;
use crate::store::DatabaseUrl;
use crate::support::bounded::{duration, number};

/// `[database]` as it is written.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DatabaseTable {
    url: DatabaseUrl,
    password: Option<SecretString>,
    #[serde(default = "usual_pool_size", deserialize_with = "number::<1, 1_000, _, _>")]
    pool_size: u32,
    time_zone: Option<Zone>,
}

/// `[credentials]` as it is written: one of three ways.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CredentialsTable {
    secret_id: Option<String>,
    secret_key: Option<SecretString>,
    token: Option<SecretString>,
    file: Option<PathBuf>,
    role: Option<String>,
}

/// Values with limits that stand at the top of the file.
#[derive(Deserialize)]
struct Time<const MIN: u64, const MAX: u64>(
    #[serde(deserialize_with = "duration::<MIN, MAX, _>")] Duration,
);
#[derive(Deserialize)]
struct Number<const MIN: u64, const MAX: u64>(
    #[serde(deserialize_with = "number::<MIN, MAX, _, _>")] usize,
);

impl Config {
    /// Reads a file.
    ///
    /// # Errors
    /// Everything that is wrong with it, with file, line and key.
    pub fn load(file: impl AsRef<Path>) -> Result<Self, ConfigError> {
        let file = file.as_ref();
        let text = crate::input::read_text(file).map_err(|error| {
            let reason = format!("it cannot be read: {error}; name another file with --config, or let `hapax dev` write one");
            ConfigError::of_file(file, reason)
        })?;
        let overrides = Override::from_environment();
        Self::parse_with(file, &text, |name| std::env::var(name).ok(), &overrides)
    }

    /// As [`Self::load`], from text and variables that are given.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub fn parse(
        file: &Path,
        text: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, ConfigError> {
        Self::parse_with(file, text, variable, &[])
    }

    fn parse_with(
        file: &Path,
        text: &str,
        variable: impl Fn(&str) -> Option<String>,
        overrides: &[Override],
    ) -> Result<Self, ConfigError> {
        let mut document = Document::parse(file, text)?;
        let Filled { unset, mut notes, files: secret_files } = fill_in(&mut document, &variable);
        let (of_credentials, unset): (Vec<_>, Vec<_>) =
            unset.into_iter().partition(|problem| problem.key.starts_with("credentials"));
        if !unset.is_empty() {
            return Err(ConfigError::new(document.places, unset));
        }
        let (warnings, settings) = legacy::translate(&mut document, overrides, &variable);
        notes.extend(warnings);
        let config = read(&mut document, of_credentials);
        document.finish();
        let Document { places, problems, .. } = document;
        let mut config = match config {
            Some(config) if problems.is_empty() => Self { places, notes, secret_files, ..config },
            _ => return Err(ConfigError::new(places, problems)),
        };
        settings.apply(&mut config);
        let config = Self { queues: config.queues_for(&Registry::default()), ..config };
        match config.problems() {
            problems if problems.is_empty() => Ok(config),
            problems => Err(ConfigError::new(config.places, problems)),
        }
    }
}

/// Nothing where what is missing or wrong is needed to go on.
fn read(document: &mut Document<'_>, of_credentials: Vec<Problem>) -> Option<Config> {
    let consumer = document.require("consumer", "name the service, the same for all its instances");
    let database: Option<DatabaseTable> =
        document.require("database", "write [database] and url = \"…\" below it");
    let credentials = read_credentials(document, of_credentials);
    let queues = document.list("queue").into_iter().map(|(_, queue)| queue).collect();
    let appliers = document.list("applier");
    let targets = document.list("target").into_iter().map(|(_, target)| target).collect();
    let retention = document.list("retention").into_iter().map(|(_, rule)| rule).collect();
    let held = document.take("held").unwrap_or_default();
    let ignored_event_types = document.take("ignored_event_types").unwrap_or_default();
    let payloads = document.take("payloads").unwrap_or_default();
    let memory: Option<Number<1, 65_536>> = document.take("max_memory_mib");
    let drain: Option<Time<0, 3_600>> = document.take("drain_timeout");
    let admin = document.take("admin");
    let log: Log = document.take("log").unwrap_or_default();
    let traces = document.take("traces");
    let consumer: String = consumer?;
    let DatabaseTable { url, password, pool_size, time_zone } = database?;
    let url = url.with_time_zone(time_zone);
    let url = match password.map(|password| url.with_password(password.expose_secret())) {
        None => url,
        Some(Some(url)) => url,
        Some(None) => {
            let reason = "this database has none; remove it";
            document.problems.push(Problem::new("database.password", reason));
            url
        }
    };
    let appliers = read_appliers(document, &url, appliers);
    let usual = Config::new(&consumer, url.clone());
    Some(Config {
        database: Database { url, pool_size },
        credentials,
        queues,
        appliers,
        targets,
        ignored_event_types,
        held,
        retention,
        payloads,
        max_memory_bytes: memory.map_or(usual.max_memory_bytes, |memory| memory.0 << 20),
        drain_timeout: drain.map_or(usual.drain_timeout, |drain| drain.0),
        admin,
        log,
        traces,
        ..usual
    })
}

fn read_appliers(
    document: &mut Document<'_>,
    url: &DatabaseUrl,
    specs: Vec<(usize, DeclaredApplierSpec)>,
) -> Vec<Arc<DeclaredApplier>> {
    let mut appliers = Vec::with_capacity(specs.len());
    for (index, spec) in specs {
        match DeclaredApplier::new(spec, url.kind()) {
            Ok(applier) => appliers.push(Arc::new(applier.with_time_zone(url.time_zone()))),
            Err(error) => {
                let key = format!("applier[{index}].{}", error.key);
                document.problems.push(Problem::new(key, error.reason));
            }
        }
    }
    appliers
}

/// Secrets that are not there are no mistake before they are needed: who looks at held messages needs none.
fn read_credentials(document: &mut Document<'_>, unset: Vec<Problem>) -> CredentialSource {
    let given: Option<CredentialsTable> = document.take("credentials");
    if let Some(Problem { key, reason }) = unset.into_iter().next() {
        return CredentialSource::Missing(format!("{key}: {reason}"));
    }
    let Some(CredentialsTable { secret_id, secret_key, token, file, role }) = given else {
        return CredentialSource::Environment;
    };
    match (secret_id, secret_key, token, file, role) {
        (Some(id), Some(key), token, None, None) => {
            CredentialSource::Fixed(Credentials::new(id, key, token))
        }
        (None, None, None, Some(file), None) => CredentialSource::File(file),
        (None, None, None, None, Some(role)) => CredentialSource::of_role(&role),
        _ => {
            let reason = "give secret_id and secret_key (with a token if they are temporary), or file, or role";
            document.problems.push(Problem::new("credentials", reason));
            CredentialSource::Environment
        }
    }
}

/// What came of filling in.
#[derive(Default)]
struct Filled {
    /// What is not there.
    unset: Vec<Problem>,
    /// What is odd.
    notes: Vec<Problem>,
    /// The files that were read, each with a hash of what it had.
    files: Vec<(PathBuf, u64)>,
}

/// By which a text that has changed is known.
pub fn hash_of(text: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

/// Puts in what `${…}` stands for, but not in SQL.
fn fill_in(document: &mut Document<'_>, variable: &impl Fn(&str) -> Option<String>) -> Filled {
    let Filled { mut unset, mut notes, mut files } = Filled::default();
    document.texts("applier", &mut |key, text| {
        while let Some((before, rest)) = text.split_once("${") {
            let Some((name, after)) = rest.split_once('}') else {
                unset.push(Problem::new(key, "there is a ${ without its }"));
                break;
            };
            let found = match name.strip_prefix("file:") {
                Some(path) => crate::input::read_text(path)
                    .inspect(|text| files.push((path.into(), hash_of(text.as_bytes()))))
                    .map_err(|error| format!("the file {path} cannot be read: {error}")),
                None => variable(name).ok_or_else(|| {
                    format!("the environment variable {name} is not set, or is no text")
                }),
            };
            let value = found.unwrap_or_else(|reason| {
                unset.push(Problem::new(key, reason));
                String::new()
            });
            let trimmed = value.trim();
            if trimmed.len() < value.trim_end_matches('\n').len() {
                let reason = format!("white space around the value of {name} is left out");
                notes.push(Problem::new(key, reason));
            }
            // A value is not looked at again.
            *text = format!("{before}{}{after}", trimmed.replace("${", "$\0{"));
        }
        *text = text.replace("$\0{", "${");
    });
    Filled { unset, notes, files }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = r#"
        consumer = "points-service"
        [database]
        url = "sqlite://${FOLDER}/app.db"
        pool_size = 8
        [[queue]]
        name = "orders"
        endpoint = "http://127.0.0.1:19324"
        max_unacked = "30s"
        polling_wait = "3s"
        [[applier]]
        event_type = "points.awarded"
        parameters = { n = { pointer = "/n", type = "integer" } }
        sql = "UPDATE account SET balance = balance + :n WHERE id = :id AND '${no}' = ''"
        rows = 1
    "#;

    fn parse(text: &str) -> Result<Config, String> {
        let variable = |name: &str| match name {
            "FOLDER" => Some("data\n".to_owned()),
            "KEY" => Some(" hunter2${FOLDER}\n".to_owned()),
            _ => None,
        };
        Config::parse(Path::new("app.toml"), text, variable).map_err(|error| error.to_string())
    }

    #[test]
    fn variables_and_files_are_filled_in() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "AKID-of-file\n").unwrap();
        let secrets = format!(
            "[credentials]\nsecret_id = \"${{file:{}}}\"\nsecret_key = \"${{KEY}}\"",
            file.path().display()
        );
        let config = parse(&format!("{GOOD}\n{secrets}")).unwrap();
        assert_eq!(config.database.url.to_string(), "sqlite://data/app.db");
        let CredentialSource::Fixed(credentials) = &config.credentials else { panic!() };
        assert_eq!(credentials.secret_id, "AKID-of-file");
        assert_eq!(credentials.secret_key(), "hunter2${FOLDER}");
        let notes: Vec<String> = config.notes.iter().map(|note| config.places.tell(note)).collect();
        let note =
            "app.toml:19: credentials.secret_key: white space around the value of KEY is left out";
        assert_eq!(notes, [note]);
    }

    #[test]
    fn a_secret_that_is_not_there_is_missed_when_it_is_needed() {
        let config =
            parse(&format!("{GOOD}\n[credentials]\nsecret_id = \"a\"\nsecret_key = \"${{NO}}\""));
        let CredentialSource::Missing(reason) = config.unwrap().credentials else { panic!() };
        assert_eq!(
            reason,
            "credentials.secret_key: the environment variable NO is not set, or is no text"
        );
    }

    #[test]
    fn what_is_wrong_is_said_with_file_line_and_key() {
        for (from, to, expected) in [
            (
                "pool_size = 8",
                "pool_size = \"8\"",
                "app.toml:5: database.pool_size: invalid type: string, expected i64",
            ),
            (
                "pool_size = 8",
                "pool_size = 0",
                "app.toml:5: database.pool_size: it must be from 1 to 1000, and is 0",
            ),
            (
                "pool_size",
                "pool_sise",
                "database.pool_sise: unknown field `pool_sise`, expected one of",
            ),
            ("sqlite:", "oracle:", "app.toml:4: database.url: the scheme \"oracle\" is not known"),
            ("FOLDER", "NO", "app.toml:4: database.url: the environment variable NO is not set"),
            (
                "name = \"orders\"",
                "name = \"1\"",
                "app.toml:7: queue[0].name: it must begin with a letter",
            ),
            ("http://127", "ftp://127", "app.toml:8: queue[0].endpoint: "),
            (
                "\"30s\"",
                "\"1s\"",
                "app.toml:9: queue[0].max_unacked: it must be from 30s to 12h, and is 1s",
            ),
            (
                "\"30s\"",
                "30",
                "queue[0].max_unacked: invalid type: integer, expected a time with its unit",
            ),
            ("\"30s\"", "\"30\"", "\"30\" is no time like \"30s\""),
            (":n ", ":m ", "app.toml:13: applier[0].parameters.n: no statement uses it"),
            ("\"/n\"", "\"n\"", "applier[0].parameters.n.pointer: \"n\" is not a JSON Pointer"),
            ("\"integer\"", "\"money\"", "applier[0].parameters.n.type: unknown variant `money`"),
            (
                "[[queue]]",
                "[credentials]\nfile = \"f\"\ntoken = \"t\"\n[[queue]]",
                "app.toml:6: credentials: give secret_id and secret_key (with a token",
            ),
            (
                "[[queue]]",
                "[[target]]\nname = \"t\"\ntimeout = \"61s\"\n[[queue]]",
                "app.toml:8: target[0].timeout: it must be from 1s to 1m, and is 1m 1s",
            ),
            (
                "[[queue]]",
                "[[target]]\nname = \"t\"\nsigning_keys = \"whsec_AAAA\"\n[[queue]]",
                "app.toml:8: target[0].signing_keys: invalid type: string, expected a sequence",
            ),
            ("[[queue]]", "[[queue]", "app.toml: line 6: not TOML"),
            ("[[queue]]", "[queue]", "app.toml:6: queue: write [[queue]], in two brackets"),
            ("consumer", "customer", "app.toml: consumer: it is missing; name the service"),
            (
                "consumer",
                "customer",
                "app.toml:2: customer: there is no such key; there are consumer, ",
            ),
        ] {
            let error = parse(&GOOD.replace(from, to)).unwrap_err();
            assert!(error.contains(expected), "{error:?} should say {expected:?}");
        }
    }

    #[test]
    fn all_problems_are_listed_at_once() {
        let again = GOOD[GOOD.find("[[applier]]").unwrap()..].to_owned();
        let text = GOOD.replace("\"30s\"", "\"0s\"").replace("= 8", "= 0") + "[lgo]\n";
        let error = parse(&text).unwrap_err();
        assert_eq!(error.lines().count(), 3, "{error}");
        let text = GOOD.replace("orders", "1") + &again;
        let error = parse(&text).unwrap_err();
        assert_eq!(error.lines().count(), 2, "{error}");
        assert!(error.contains("applier[1].event_type: there are two appliers"), "{error}");
    }

    #[test]
    fn an_error_does_not_show_a_secret() {
        for text in [
            "[credentials]\nsecret_key = \"hunter2",
            "secret_key = hunter2",
            "[credentials]\nsecret_key = [\"hunter2\"]",
            "database = \"postgres://u:hunter2@h/d\"",
            "[database]\nurl = \"postgres://u:p#hunter2@h/d\"",
            "[[target]]\nname = \"t\"\nheaders = { x-key = [\"hunter2\"] }",
            "[[target]]\nname = \"t\"\nheaders = { x-key = 76543210 }",
            "[[target]]\nname = \"t\"\nsigning_keys = [76543210]",
        ] {
            let error = parse(text).unwrap_err();
            assert!(!error.contains("hunter2") && !error.contains("76543210"), "{error}");
        }
    }

    #[test]
    fn what_the_documentation_writes_can_be_read() {
        let pages = [
            include_str!("../../README.md"),
            include_str!("../../docs/configuration.md"),
            include_str!("../../docs/statements.md"),
            include_str!("../../docs/how-to.md"),
            include_str!("../../docs/outbox.md"),
        ];
        let blocks = pages.iter().flat_map(|page| page.split("```toml\n").skip(1));
        let blocks = blocks.filter_map(|block| block.split("```").next());
        let mut read = 0;
        for block in blocks.filter(|block| block.starts_with('[')) {
            let rest = [
                ("[database]", "[database]\nurl = \"sqlite://app.db\"\n"),
                ("[[queue]]", "[[queue]]\nname = \"q\"\nendpoint = \"http://127.0.0.1:1\"\n"),
            ];
            let missing = rest.iter().filter(|(table, _)| !block.contains(table));
            let missing: String = missing.map(|(_, text)| *text).collect();
            let block = match block.starts_with("[applier.parameters]") {
                true => format!(
                    "[[applier]]\nevent_type = \"t\"\nsql = \"CALL f(:total, :paid_at, :signature, :note)\"\n{block}"
                ),
                false => block.to_owned(),
            };
            let text = format!("consumer = \"c\"\n{missing}{block}");
            let variable = |_: &str| Some("sqlite://app.db".to_owned());
            if let Err(error) = Config::parse(Path::new("documentation"), &text, variable) {
                panic!("{error}\n{text}");
            }
            read += 1;
        }
        assert!(read >= 3, "{read}");
    }
}
