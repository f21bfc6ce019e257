//! The TDMQ for CMQ HTTP data-flow protocol: types, signing, credentials and the client.
//!
//! Message bodies are opaque here. The `event` module decodes them.

mod body;
mod client;
mod credentials;
mod entry;
mod error;
mod parameters;
mod protocol;
mod provider;
pub mod response;
pub mod signature;

pub use body::body_to_json;
pub use client::{Client, Endpoint, EndpointError};
pub use credentials::{Credentials, CredentialsError};
#[cfg(test)]
pub use error::known_codes;
pub use error::{CmqError, ErrorClass};
pub use parameters::{ArrayError, Parameters};
pub use protocol::{
    ApiErrorCode, DEFAULT_PATH, DeleteFailure, MAX_BATCH_MESSAGES, MAX_MESSAGE_BYTES,
    MAX_NAME_BYTES, MAX_POLLING_WAIT_SECONDS, Message, is_valid_name,
};
pub use provider::{CredentialProvider, CredentialSource, ProviderError};
