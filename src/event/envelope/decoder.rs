use std::fmt;
use std::panic::{AssertUnwindSafe, RefUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::event::malformed::Malformed;

type Decode = dyn Fn(&[u8]) -> Result<Vec<u8>, String> + Send + Sync + RefUnwindSafe;

/// Converts a body to the bytes that the envelope describes.
#[derive(Clone)]
pub struct Decoder(Arc<Decode>);

impl Decoder {
    /// Wraps a function. A panic in it is treated as an error.
    pub fn new(decode: impl Fn(&[u8]) -> Result<Vec<u8>, String> + Send + Sync + 'static) -> Self {
        let decode = AssertUnwindSafe(decode);
        Self(Arc::new(move |body| (*decode)(body)))
    }

    pub(super) fn run(&self, body: &[u8]) -> Result<Vec<u8>, Malformed> {
        match catch_unwind(|| self.0(body)) {
            Ok(Ok(decoded)) => Ok(decoded),
            Ok(Err(reason)) => Err(Malformed(format!("the queue's decoder failed: {reason}"))),
            Err(_) => Err(Malformed::new("the queue's decoder panicked; see the log")),
        }
    }
}

impl fmt::Debug for Decoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Decoder")
    }
}

impl PartialEq for Decoder {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Decoder {}
