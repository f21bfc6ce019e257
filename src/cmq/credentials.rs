use secrecy::{ExposeSecret, SecretString};

pub const SECRET_ID_VARIABLE: &str = "TENCENTCLOUD_SECRET_ID";
pub const SECRET_KEY_VARIABLE: &str = "TENCENTCLOUD_SECRET_KEY";
pub const TOKEN_VARIABLE: &str = "TENCENTCLOUD_TOKEN";

/// API credentials. `Debug` hides the key and the token.
#[derive(Debug, Clone)]
pub struct Credentials {
    pub secret_id: String,
    secret_key: SecretString,
    token: Option<SecretString>,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the environment variable {missing} is not set; set {SECRET_ID_VARIABLE} and \
     {SECRET_KEY_VARIABLE} (and {TOKEN_VARIABLE} for temporary credentials), or add a \
     [credentials] section to the configuration"
)]
pub struct CredentialsError {
    missing: &'static str,
}

impl PartialEq for Credentials {
    fn eq(&self, other: &Self) -> bool {
        self.secret_id == other.secret_id
            && self.secret_key() == other.secret_key()
            && self.token() == other.token()
    }
}

impl Credentials {
    pub fn new(secret_id: String, secret_key: SecretString, token: Option<SecretString>) -> Self {
        let token = token.filter(|token| !token.expose_secret().is_empty());
        Self { secret_id, secret_key, token }
    }

    /// Reads the `TENCENTCLOUD_*` environment variables. The token is optional.
    pub fn from_environment() -> Result<Self, CredentialsError> {
        let variable = |name| {
            let value = std::env::var(name).ok()?.trim().to_owned();
            (!value.is_empty()).then_some(value)
        };
        let needed = |name| variable(name).ok_or(CredentialsError { missing: name });
        let (id, key) = (needed(SECRET_ID_VARIABLE)?, needed(SECRET_KEY_VARIABLE)?);
        Ok(Self::new(id, key.into(), variable(TOKEN_VARIABLE).map(SecretString::from)))
    }

    /// The signing key. Never log it.
    pub fn secret_key(&self) -> &str {
        self.secret_key.expose_secret()
    }

    /// The temporary credential's token. Never log it.
    pub fn token(&self) -> Option<&str> {
        self.token.as_ref().map(ExposeSecret::expose_secret)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_shows_no_secret() {
        let credentials =
            Credentials::new("AKID".into(), "the-key".into(), Some("the-token".into()));
        let shown = format!("{credentials:?}");
        assert!(shown.contains("AKID"));
        assert!(!shown.contains("the-key") && !shown.contains("the-token"), "{shown}");
    }
}
