use std::fmt;

use diesel::result::ConnectionError;
use secrecy::{ExposeSecret, SecretString};
use serde::Deserialize;

use super::backend::info::BackendInfo;
use super::connection::{BACKENDS, DbConnection, SCHEMES};
use crate::event::Zone;

const LOCATION_PARAMETERS: [&str; 5] = ["host", "hostaddr", "options", "port", "unix_socket"];

/// A validated database URL. `Display` and `Debug` omit the password.
#[derive(Clone, Deserialize)]
#[serde(try_from = "String")]
pub struct DatabaseUrl {
    kind: &'static BackendInfo,
    secret: SecretString,
    time_zone: Option<Zone>,
}

/// An invalid database URL. Messages omit the URL, because it may contain a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DatabaseUrlError {
    #[error(
        "the scheme {0:?} is not known; write postgres://USER@HOST:5432/DATABASE, \
         mysql://USER@HOST:3306/DATABASE or sqlite://PATH/FILE.db"
    )]
    UnknownScheme(String),
    /// The backend's Cargo feature is disabled.
    #[error("this build of hapax does not support {0}; rebuild it with --features {0}")]
    NotBuilt(&'static str),
    #[error(
        "the user name or password contains reserved characters; percent-encode them (@ as %40, \
         / as %2F, # as %23, % as %25), or set database.password instead"
    )]
    NotEncoded,
    #[error("unknown URL parameter{0}; supported parameters: {1}")]
    UnknownParameter(String, String),
    #[error("invalid URL ({0}); expected a URL like postgres://USER@HOST:5432/DATABASE")]
    NoUrl(&'static str),
    #[error("the URL names no database; add one: …:3306/DATABASE")]
    NoDatabase,
    #[error("sqlite:// must be followed by the path of a file, for example sqlite://data/app.db")]
    NoFile,
}

impl DatabaseUrl {
    /// The properties of the backend that the scheme selects.
    pub fn kind(&self) -> &'static BackendInfo {
        self.kind
    }

    /// `database.time_zone`. Sessions run in UTC if it is not set.
    pub fn time_zone(&self) -> Option<Zone> {
        self.time_zone
    }

    /// The same database, with sessions in `time_zone`.
    #[must_use]
    pub fn with_time_zone(self, time_zone: Option<Zone>) -> Self {
        Self { time_zone, ..self }
    }

    pub(super) fn connection_string(&self) -> String {
        (self.kind.connection_string)(self.expose())
    }

    pub(super) fn open(&self) -> Result<DbConnection, ConnectionError> {
        DbConnection::open(self.kind, &self.connection_string()).map_err(|error| match error {
            ConnectionError::BadConnection(text) => {
                ConnectionError::BadConnection(self.without_secrets(text))
            }
            error => error,
        })
    }

    /// Redacts passwords, which client library errors may quote.
    fn without_secrets(&self, text: String) -> String {
        self.passwords().iter().fold(text, |text, secret| text.replace(secret, "…"))
    }

    pub(crate) fn passwords(&self) -> Vec<String> {
        let Ok(url) = url::Url::parse(self.expose()) else { return Vec::new() };
        let given = url.query_pairs().filter(|(name, _)| name.contains("password"));
        let given = given.map(|(_, value)| value.into_owned());
        let passwords = given.chain(url.password().map(str::to_owned));
        passwords.filter(|password| !password.is_empty()).collect()
    }

    /// The URL with its password, for a child process's environment.
    pub(crate) fn expose(&self) -> &str {
        self.secret.expose_secret()
    }

    /// Identifies the server, database and schema, regardless of credentials and other options.
    pub(crate) fn location(&self) -> String {
        let Ok(mut url) = url::Url::parse(self.expose()) else { return self.connection_string() };
        _ = url.set_username("");
        _ = url.set_password(None);
        let pairs: Vec<_> = url.query_pairs().into_owned().collect();
        let is_location =
            |(name, _): &(String, String)| LOCATION_PARAMETERS.contains(&name.as_str());
        url.query_pairs_mut().clear().extend_pairs(pairs.into_iter().filter(is_location));
        url.into()
    }

    /// Returns this URL with `password`, which is given unencoded. Returns `None` if the URL cannot
    /// carry a password.
    pub fn with_password(&self, password: &str) -> Option<Self> {
        let mut url = url::Url::parse(self.expose()).ok().filter(|_| self.kind.is_server)?;
        let password = password.replace('\0', "");
        // `set_password` does not encode `%`.
        if url.set_password(Some(&password.replace('%', "%25"))).is_err() {
            // A URL without a host (a Unix socket) has no user info, so use a query parameter.
            self.kind.parameters.contains(&"password").then_some(())?;
            // libpq does not decode `+` as a space.
            let encoded: String =
                url::form_urlencoded::byte_serialize(password.as_bytes()).collect();
            let others = url.query().map_or(String::new(), |query| format!("{query}&"));
            url.set_query(Some(&format!("{others}password={}", encoded.replace('+', "%20"))));
        }
        Some(Self { secret: String::from(url).into(), ..*self })
    }

    /// The path of the SQLite file, if the file does not exist but its directory does.
    pub fn missing_file(&self) -> Option<String> {
        let connection_string = self.connection_string();
        let file = std::path::Path::new(&connection_string);
        let directory = file.parent().filter(|directory| !directory.as_os_str().is_empty());
        let can_create = directory.is_none_or(std::path::Path::is_dir);
        (!self.kind.is_server && can_create && !file.exists()).then_some(connection_string)
    }

    pub(super) fn scratch_url(&self, name: &str) -> Self {
        let secret = (self.kind.scratch_url)(self.expose(), name).into();
        Self { secret, ..*self }
    }
}

fn names_database(url: &str) -> bool {
    url::Url::parse(url).is_ok_and(|url| url.path().len() > 1)
}

/// Rejects malformed URLs early, because the client library's error would quote the password.
fn check_url(url: &str) -> Result<(), DatabaseUrlError> {
    let parsed =
        url::Url::parse(url).map_err(|_| DatabaseUrlError::NoUrl("cannot parse the host"))?;
    let is_hex = |text: &str| text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_encoded = |rest: &str| rest.get(..2).is_some_and(|code| is_hex(code) && code != "00");
    if parsed.cannot_be_a_base() {
        return Err(DatabaseUrlError::NoUrl("missing // after the scheme"));
    }
    if url.split('%').skip(1).all(is_encoded) { Ok(()) } else { Err(DatabaseUrlError::NotEncoded) }
}

/// Whether the user info, before the last `@`, is free of reserved characters.
fn has_encoded_user(url: &str) -> bool {
    let Some((user, _)) = url.rsplit_once('@') else { return true };
    let user = user.split_once("://").map_or(user, |(_, user)| user);
    !user.contains(['@', '/', '#', '?', '[', ']', ' '])
}

fn scheme(url: &str) -> &str {
    url.split_once(':').map_or("", |(scheme, _)| scheme)
}

impl TryFrom<String> for DatabaseUrl {
    type Error = DatabaseUrlError;

    fn try_from(url: String) -> Result<Self, DatabaseUrlError> {
        let scheme = scheme(&url);
        let Some((_, feature)) = SCHEMES.iter().find(|(known, _)| *known == scheme) else {
            // Without `://` the value is not a URL, and may be a secret.
            let shown = if url.contains("://") { scheme } else { "" };
            return Err(DatabaseUrlError::UnknownScheme(shown.to_owned()));
        };
        let kind = BACKENDS.iter().find(|kind| kind.feature == *feature);
        let kind = *kind.ok_or(DatabaseUrlError::NotBuilt(feature))?;
        if kind.is_server && !has_encoded_user(&url) {
            return Err(DatabaseUrlError::NotEncoded);
        }
        if kind.is_server {
            check_url(&url)?;
        }
        let parameters = url.split_once('?').map_or("", |(_, parameters)| parameters);
        let mut names = parameters.split('&').filter_map(|one| one.split('=').next());
        if let Some(unknown) =
            names.find(|name| !name.is_empty() && !kind.parameters.contains(name))
        {
            let known = match kind.parameters {
                [] => "none".to_owned(),
                known => known.join(", "),
            };
            // The unknown name may be the rest of a password that contains `&`.
            let may_be_secret = parameters.contains("password=");
            let name = if may_be_secret { String::new() } else { format!(" {unknown:?}") };
            return Err(DatabaseUrlError::UnknownParameter(name, known));
        }
        match (kind.connection_string)(&url).as_str() {
            "" | ":memory:" => Err(DatabaseUrlError::NoFile),
            _ if kind.requires_database_name && !names_database(&url) => {
                Err(DatabaseUrlError::NoDatabase)
            }
            _ => Ok(Self { kind, secret: url.into(), time_zone: None }),
        }
    }
}

impl std::str::FromStr for DatabaseUrl {
    type Err = DatabaseUrlError;

    fn from_str(url: &str) -> Result<Self, DatabaseUrlError> {
        url.to_owned().try_into()
    }
}

impl fmt::Display for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kind.is_server {
            f.write_str(&without_password(self.expose()))
        } else {
            f.write_str(self.expose())
        }
    }
}

/// Removes the password and the query string, which may also contain one.
fn without_password(url: &str) -> String {
    let parsed = url::Url::parse(url).ok().filter(|parsed| !parsed.cannot_be_a_base());
    let shown = parsed.and_then(|mut parsed| {
        if parsed.password().is_some() {
            parsed.set_password(None).ok()?;
        }
        parsed.set_query(None);
        Some(parsed.to_string())
    });
    shown.unwrap_or_else(|| format!("{}://…", scheme(url)))
}

impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DatabaseUrl({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheme_selects_the_database() {
        let parse = |url: &str| url.parse::<DatabaseUrl>();
        for (url, feature, connection_string) in [
            ("sqlite://data/app.db", "sqlite", "data/app.db"),
            ("sqlite:///tmp/app.db", "sqlite", "/tmp/app.db"),
            ("sqlite:app.db", "sqlite", "app.db"),
            ("postgres://u@h/d", "postgres", "postgres://u@h/d"),
            ("mariadb://u:p@h/d", "mysql", "mysql://u:p@h/d"),
        ] {
            match parse(url) {
                Err(DatabaseUrlError::NotBuilt(name)) => assert_eq!(name, feature),
                parsed => {
                    let parsed = parsed.unwrap();
                    assert_eq!(
                        (parsed.kind().feature, &*parsed.connection_string()),
                        (feature, connection_string)
                    );
                }
            }
        }
        for url in ["sqlite://", "sqlite::memory:"] {
            assert_eq!(parse(url).unwrap_err(), DatabaseUrlError::NoFile, "{url}");
        }
        for url in ["sqlite://app.db?mode=rwc", "postgres://u@h/d?sslmod=require"] {
            let error = parse(url).unwrap_err();
            assert!(matches!(error, DatabaseUrlError::UnknownParameter(..)), "{url}: {error}");
        }
        for url in ["", "oracle://h", "app.db"] {
            let error = parse(url).unwrap_err();
            assert!(matches!(error, DatabaseUrlError::UnknownScheme(_)), "{url}");
        }
    }

    #[cfg(all(feature = "cli", feature = "postgres"))]
    #[test]
    fn location_depends_on_server_and_schema_but_not_on_credentials() {
        let place = |url: &str| url.parse::<DatabaseUrl>().unwrap().location();
        let first = place("postgres://a:x@h/d?options=-csearch_path%3Dold&sslmode=require");
        assert_eq!(first, place("postgres://b@h/d?options=-csearch_path%3Dold"));
        for other in [
            "postgres://a:x@h/d?options=-csearch_path%3Dnew",
            "postgres://h/e",
            "postgres:///d?host=i",
        ] {
            assert_ne!(first, place(other), "{other}");
        }
    }

    #[test]
    fn a_password_may_have_any_characters() {
        if let Ok(url) = "postgres://user@host:5432/db".parse::<DatabaseUrl>() {
            let url = url.with_password("p@ss/w#r%d ü").unwrap();
            assert_eq!(url.expose(), "postgres://user:p%40ss%2Fw%23r%25d%20%C3%BC@host:5432/db");
            assert_eq!(url.to_string(), "postgres://user@host:5432/db");
            url.expose().parse::<DatabaseUrl>().unwrap();
            // A Unix socket URL has no host, and so no user info.
            let url = "postgres:///db?host=/run".parse::<DatabaseUrl>().unwrap();
            let url = url.with_password("a b%").unwrap();
            assert_eq!(url.expose(), "postgres:///db?host=/run&password=a%20b%25");
        }
        for url in ["hun@ter2", "p@ss/w#rd", "a%zz", "a?b"] {
            let url = format!("postgres://user:{url}@host/db");
            let error = url.parse::<DatabaseUrl>().unwrap_err();
            assert!(!matches!(error, DatabaseUrlError::UnknownScheme(_)), "{url}");
        }
    }

    #[test]
    fn a_password_is_never_shown() {
        for url in [
            "postgres://user:hunter2@host:5432/db",
            "postgres://user@host/db?password=hunter2",
            "postgres://:hunter2@/db",
            "postgres:hunter2",
            "hunter2:x",
            "postgres://u@h/d?password=a%hunter2",
            "postgres://u@h/d?password=a&hunter2",
            "postgres://u:hunter2@[::1/d",
            "postgres://u:hunter2%00@h/d",
            "mysql://user:hunter2@host:5432/db",
        ] {
            let shown = format!("{:?}", url.parse::<DatabaseUrl>());
            assert!(!shown.contains("hunter2"), "{shown}");
        }
    }
}
