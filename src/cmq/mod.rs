//! The TDMQ for CMQ HTTP data-flow protocol: types, signing, credentials and the client.
//!
//! Message bodies are opaque here. The `event` module decodes them.

mod body;
pub(crate) mod client;
mod credentials;
mod entry;
mod error;
pub(crate) mod parameters;
pub(crate) mod protocol;
mod provider;
pub(crate) mod response;
pub(crate) mod signature;

pub(crate) use body::body_to_json;
pub(crate) use client::Client;
pub use client::{Endpoint, EndpointError};
pub use credentials::{Credentials, CredentialsError};
#[cfg(test)]
pub(crate) use error::known_codes;
pub use error::{CmqError, ErrorClass};
pub(crate) use parameters::{ArrayError, Parameters};
pub(crate) use protocol::{
    ApiErrorCode, DEFAULT_PATH, DeleteFailure, MAX_BATCH_MESSAGES, MAX_MESSAGE_BYTES,
    MAX_POLLING_WAIT_SECONDS, Message, is_valid_name,
};
pub(crate) use provider::CredentialProvider;
pub use provider::{CredentialSource, ProviderError};
