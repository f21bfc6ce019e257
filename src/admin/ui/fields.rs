//! URL-encoded form fields and query parameters. A name may occur more than once.

pub struct Fields(Vec<(String, String)>);

impl Fields {
    pub fn parse(text: &[u8]) -> Self {
        Self(url::form_urlencoded::parse(text).into_owned().collect())
    }

    /// NUL bytes are rejected up front because not every database can store them in a string.
    pub fn has_nul(&self) -> bool {
        self.0.iter().any(|(_, value)| value.contains('\0'))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    pub fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub fn number(&self, name: &str) -> Result<Option<i64>, String> {
        self.get(name).map(|text| integer(name, text)).transpose()
    }

    pub fn required(&self, name: &str) -> Result<&str, String> {
        self.get(name).ok_or_else(|| format!("{name}: this field is required"))
    }

    pub fn checkbox(&self, name: &str) -> Result<bool, String> {
        match self.get(name) {
            None => Ok(false),
            Some("yes") => Ok(true),
            Some(other) => Err(format!("{name}: must be \"yes\" or omitted, got {other:?}")),
        }
    }
}

pub fn integer(name: &str, text: &str) -> Result<i64, String> {
    text.parse().map_err(|_| format!("{name}: expected an integer, got {text:?}"))
}

pub fn row_id(name: &str, text: &str) -> Result<i64, String> {
    let id = integer(name, text)?;
    if id < 0 { Err(format!("{name}: must not be negative, got {id}")) } else { Ok(id) }
}
