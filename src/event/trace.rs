//! W3C Trace Context for events: <https://www.w3.org/TR/trace-context/>.

use std::fmt;
use std::str::FromStr;

use sha2::{Digest, Sha256};

/// The producer's trace context, from the body's `traceparent` field (as in CloudEvents).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceParent {
    pub trace: u128,
    /// The span within which the event was sent.
    pub span: u64,
    /// The `sampled` flag.
    pub is_recorded: bool,
}

impl FromStr for TraceParent {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut parts = text.split('-');
        let mut number = |digits: usize| {
            let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
            let part =
                parts.next().filter(|part| part.len() == digits && part.bytes().all(is_digit));
            u128::from_str_radix(part.ok_or(())?, 16).map_err(drop)
        };
        let (version, trace) = (number(2)?, number(32)?);
        let (span, flags) = (number(16)? as u64, number(2)?);
        // Later versions of the format may append fields.
        let is_known = version == 0 && parts.next().is_none() || (1..0xff).contains(&version);
        let is_valid = is_known && trace != 0 && span != 0;
        is_valid.then_some(Self { trace, span, is_recorded: flags & 1 == 1 }).ok_or(())
    }
}

impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { trace, span, is_recorded } = self;
        write!(f, "00-{trace:032x}-{span:016x}-{:02x}", u8::from(*is_recorded))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SpanIds {
    pub trace: u128,
    pub span: u64,
    pub parent: Option<u64>,
}

/// Derives sampling decisions and span ids from the event id, so that all processes agree on them
/// without storing anything.
#[derive(Debug, Clone)]
pub struct Tracing {
    consumer: String,
    sampling: f64,
}

impl Tracing {
    /// `sampling` is the fraction (0 to 1) of events to trace among those without a parent.
    pub fn new(consumer: &str, sampling: f64) -> Self {
        Self { consumer: consumer.to_owned(), sampling }
    }

    /// The span for applying an event, or `None` if it is not sampled. An event with a parent
    /// continues that trace and follows its sampling decision.
    pub fn of_event(&self, event_id: &str, parent: Option<TraceParent>) -> Option<SpanIds> {
        if parent.is_some_and(|parent| !parent.is_recorded) {
            return None;
        }
        let hash = Sha256::new().chain_update(&self.consumer).chain_update([0]);
        let hash = hash.chain_update(event_id).finalize();
        let number = |from: usize| u64::from_be_bytes(std::array::from_fn(|at| hash[from + at]));
        let span = number(0);
        match parent {
            Some(parent) => Some(SpanIds { trace: parent.trace, span, parent: Some(parent.span) }),
            None => {
                let is_recorded = number(8) as f64 / u64::MAX as f64 <= self.sampling;
                let trace = u128::from(number(8)) << 64 | u128::from(number(16));
                is_recorded.then_some(SpanIds { trace, span, parent: None })
            }
        }
    }

    /// The span for sending the event's outbox message that has the idempotency key `key`.
    pub fn of_message(
        &self,
        event_id: &str,
        parent: Option<TraceParent>,
        key: &[u8; 16],
    ) -> Option<SpanIds> {
        let of_event = self.of_event(event_id, parent)?;
        let span = u64::from_be_bytes(std::array::from_fn(|at| key[at]));
        Some(SpanIds { trace: of_event.trace, span, parent: Some(of_event.span) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn traceparent_parsing_follows_the_specification() {
        let parent: TraceParent = HEADER.parse().unwrap();
        assert_eq!((parent.to_string().as_str(), parent.is_recorded), (HEADER, true));
        for (text, is_valid) in [
            (HEADER.replace("-01", "-00"), true),
            (HEADER.replace("00-4b", "01-4b") + "-more", true),
            (HEADER.to_owned() + "-more", false),
            (HEADER.replace("00-4b", "ff-4b"), false),
            (HEADER.to_uppercase(), false),
            (HEADER.replace("00f067aa0ba902b7", "0000000000000000"), false),
            (HEADER.replace("-01", ""), false),
            (HEADER.replace("4bf9", "+bf9"), false),
            (String::new(), false),
        ] {
            assert_eq!(text.parse::<TraceParent>().is_ok(), is_valid, "{text}");
        }
    }

    #[test]
    fn span_ids_are_derived_from_the_event() {
        let all = Tracing::new("c", 1.0);
        let of_event = all.of_event("a", None).unwrap();
        assert_eq!(all.of_event("a", None), Some(of_event));
        assert_ne!(all.of_event("b", None).unwrap().trace, of_event.trace);
        let parent: TraceParent = HEADER.parse().unwrap();
        let continued = all.of_event("a", Some(parent)).unwrap();
        assert_eq!((continued.trace, continued.parent), (parent.trace, Some(parent.span)));
        let sent = all.of_message("a", Some(parent), &[7; 16]).unwrap();
        assert_eq!((sent.trace, sent.parent), (parent.trace, Some(continued.span)));
    }

    #[test]
    fn the_parent_sampling_decision_overrides_the_ratio() {
        let none = Tracing::new("c", 0.0);
        let parent: TraceParent = HEADER.parse().unwrap();
        assert!(none.of_event("a", Some(parent)).is_some() && none.of_event("a", None).is_none());
        let unrecorded = TraceParent { is_recorded: false, ..parent };
        assert!(Tracing::new("c", 1.0).of_event("a", Some(unrecorded)).is_none());
        let tenth = Tracing::new("c", 0.1);
        let recorded = (0..10_000).filter(|n| tenth.of_event(&n.to_string(), None).is_some());
        let recorded = recorded.count();
        assert!((900..1_100).contains(&recorded), "{recorded}");
    }
}
