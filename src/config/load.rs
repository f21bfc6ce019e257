//! Loads a file: parsing, interpolation, translation of deprecated keys, then validation.

use std::path::Path;

use super::document::Document;
use super::error::ConfigError;
use super::file::ConfigFile;
use super::interpolate::{Interpolated, interpolate};
use super::legacy::{self, Override};
use super::model::Config;
use crate::applier::Registry;

impl Config {
    /// Reads and validates a configuration file.
    ///
    /// # Errors
    /// The file is unreadable or invalid. The error lists each problem with its line and key.
    pub fn load(file: impl AsRef<Path>) -> Result<Self, ConfigError> {
        let file = file.as_ref();
        let text = crate::support::file::read_text(file).map_err(|error| {
            let reason = format!(
                "cannot read the file: {error}; choose another with --config, or run `hapax dev` \
                 to create one"
            );
            ConfigError::of_file(file, reason)
        })?;
        let overrides = Override::from_environment();
        Self::parse_with(file, &text, |name| std::env::var(name).ok(), &overrides)
    }

    /// Like [`Self::load`], but parses `text` and resolves `${NAME}` by calling `variable`.
    ///
    /// # Errors
    /// The configuration is invalid.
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
        let Interpolated { unset, mut notes, files: secret_files } =
            interpolate(&mut document, &variable);
        let (unset_credentials, unset): (Vec<_>, Vec<_>) =
            unset.into_iter().partition(|problem| problem.key.starts_with("credentials"));
        if !unset.is_empty() {
            return Err(ConfigError::new(document.places, unset));
        }
        let (warnings, settings) = legacy::translate(&mut document, overrides, &variable);
        notes.extend(warnings);
        let config = ConfigFile::read(&mut document, unset_credentials).build(&mut document);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cmq::CredentialSource;

    const VALID: &str = r#"
        consumer = "points-service"
        [database]
        url = "sqlite://${DIR}/app.db"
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
            "DIR" => Some("data\n".to_owned()),
            "KEY" => Some(" hunter2${DIR}\n".to_owned()),
            _ => None,
        };
        Config::parse(Path::new("app.toml"), text, variable).map_err(|error| error.to_string())
    }

    #[test]
    fn variables_and_files_are_interpolated() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "AKID-of-file\n").unwrap();
        let secrets = format!(
            "[credentials]\nsecret_id = \"${{file:{}}}\"\nsecret_key = \"${{KEY}}\"",
            file.path().display()
        );
        let config = parse(&format!("{VALID}\n{secrets}")).unwrap();
        assert_eq!(config.database.url.to_string(), "sqlite://data/app.db");
        let CredentialSource::Fixed(credentials) = &config.credentials else { panic!() };
        assert_eq!(credentials.secret_id, "AKID-of-file");
        assert_eq!(credentials.secret_key(), "hunter2${DIR}");
        let notes: Vec<String> = config.notes.iter().map(|note| config.places.tell(note)).collect();
        let note =
            "app.toml:19: credentials.secret_key: whitespace around the value of KEY was trimmed";
        assert_eq!(notes, [note]);
    }

    #[test]
    fn an_unset_credential_does_not_fail_loading() {
        let config =
            parse(&format!("{VALID}\n[credentials]\nsecret_id = \"a\"\nsecret_key = \"${{NO}}\""));
        let CredentialSource::Missing(reason) = config.unwrap().credentials else { panic!() };
        assert_eq!(
            reason,
            "credentials.secret_key: the environment variable NO is not set or is not UTF-8"
        );
    }

    #[test]
    fn errors_name_the_file_line_and_key() {
        for (from, to, expected) in [
            (
                "pool_size = 8",
                "pool_size = \"8\"",
                "app.toml:5: database.pool_size: invalid type: string, expected i64",
            ),
            (
                "pool_size = 8",
                "pool_size = 0",
                "app.toml:5: database.pool_size: must be from 1 to 1000, got 0",
            ),
            (
                "pool_size",
                "pool_sise",
                "database.pool_sise: unknown field `pool_sise`, expected one of",
            ),
            ("sqlite:", "oracle:", "app.toml:4: database.url: the scheme \"oracle\" is not known"),
            ("DIR", "NO", "app.toml:4: database.url: the environment variable NO is not set"),
            (
                "name = \"orders\"",
                "name = \"1\"",
                "app.toml:7: queue[0].name: must begin with a letter",
            ),
            ("http://127", "ftp://127", "app.toml:8: queue[0].endpoint: "),
            (
                "\"30s\"",
                "\"1s\"",
                "app.toml:9: queue[0].max_unacked: must be from 30s to 12h, got 1s",
            ),
            (
                "\"30s\"",
                "30",
                "queue[0].max_unacked: invalid type: integer, expected a duration with a unit",
            ),
            ("\"30s\"", "\"30\"", "\"30\" is not a duration like \"30s\""),
            (":n ", ":m ", "app.toml:13: applier[0].parameters.n: no statement uses this"),
            ("\"/n\"", "\"n\"", "applier[0].parameters.n.pointer: \"n\" is not a JSON Pointer"),
            ("\"integer\"", "\"money\"", "applier[0].parameters.n.type: unknown variant `money`"),
            (
                "[[queue]]",
                "[credentials]\nfile = \"f\"\ntoken = \"t\"\n[[queue]]",
                "app.toml:6: credentials: set one of: secret_id and secret_key",
            ),
            (
                "[[queue]]",
                "[[target]]\nname = \"t\"\ntimeout = \"61s\"\n[[queue]]",
                "app.toml:8: target[0].timeout: must be from 1s to 1m, got 1m 1s",
            ),
            (
                "[[queue]]",
                "[[target]]\nname = \"t\"\nsigning_keys = \"whsec_AAAA\"\n[[queue]]",
                "app.toml:8: target[0].signing_keys: invalid type: string, expected a sequence",
            ),
            ("[[queue]]", "[[queue]", "app.toml: line 6: invalid TOML"),
            ("[[queue]]", "[queue]", "app.toml:6: queue: expected an array of tables"),
            ("consumer", "customer", "app.toml: consumer: the key is required"),
            (
                "consumer",
                "customer",
                "app.toml:2: customer: unknown key, expected one of consumer, ",
            ),
        ] {
            let error = parse(&VALID.replace(from, to)).unwrap_err();
            assert!(error.contains(expected), "{error:?} should contain {expected:?}");
        }
    }

    #[test]
    fn all_problems_are_listed_at_once() {
        let again = VALID[VALID.find("[[applier]]").unwrap()..].to_owned();
        let text = VALID.replace("\"30s\"", "\"0s\"").replace("= 8", "= 0") + "[lgo]\n";
        let error = parse(&text).unwrap_err();
        assert_eq!(error.lines().count(), 3, "{error}");
        let text = VALID.replace("orders", "1") + &again;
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
    fn documented_examples_parse() {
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
            let applier = if block.starts_with("[applier.parameters]") {
                "[[applier]]\nevent_type = 't'\nsql = 'CALL f(:total, :paid_at, :signature, :note)'\n"
            } else {
                ""
            };
            let text = format!("consumer = \"c\"\n{missing}{applier}{block}");
            let variable = |_: &str| Some("sqlite://app.db".to_owned());
            if let Err(error) = Config::parse(Path::new("documentation"), &text, variable) {
                panic!("{error}\n{text}");
            }
            read += 1;
        }
        assert!(read >= 3, "{read}");
    }
}
