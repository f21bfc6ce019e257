use std::time::Duration;

use ErrorClass::*;

/// A failed CMQ request.
#[derive(Debug, Clone, thiserror::Error)]
pub enum CmqError {
    /// No HTTP response: connection refused or reset, timeout, or DNS failure.
    #[error("{action} to {endpoint} failed: {reason}")]
    Transport { action: &'static str, endpoint: String, reason: String },
    /// An HTTP status other than 200, from a gateway or the service.
    #[error("{action} to {endpoint} returned HTTP {status}: {excerpt}")]
    Http {
        action: &'static str,
        endpoint: String,
        status: u16,
        /// The first bytes of the body.
        excerpt: String,
    },
    /// HTTP 200 with an invalid body: HTML, truncated JSON, a missing field, or too large.
    #[error("{action} to {endpoint} returned an invalid CMQ response: {reason}")]
    BadAnswer { action: &'static str, endpoint: String, reason: String },
    /// CMQ refused the request.
    #[error(
        "{action} was refused with code {code}: {message}{}{}",
        if request_id.is_empty() { String::new() } else { format!(" (request {request_id})") },
        ErrorClass::of(*code, message).remedy()
    )]
    Api {
        action: &'static str,
        code: i64,
        message: String,
        /// The id to quote to Tencent Cloud support.
        request_id: String,
    },
}

/// What a caller should do about a failed request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// A network or server failure: retry with backoff.
    Transient,
    /// A queue limit was reached: retry with backoff.
    Throttled,
    /// The queue delivers nothing until fewer messages are unacknowledged or delayed.
    TooManyUnacked,
    Authentication,
    /// The credentials lack a permission.
    NotPermitted,
    /// The account has an unpaid bill.
    Overdue,
    NoSuchQueue,
    /// The receipt handle has expired, so the message will be redelivered.
    HandleExpired,
    /// The request or one of its messages exceeds the queue's size limit.
    TooLarge,
    /// No subscription matches the message, so the topic did not store it.
    NoSubscriber,
    /// An invalid parameter, caused by the configuration or by a bug.
    Permanent,
}

/// Response codes, and the module codes that appear in parentheses in the message. The first
/// matching row wins, because the response code may be the generic 4000.
///
/// Source: the "error codes" pages of Tencent Cloud products 1111, 1496 and 213.
const CODES: &[(&[i64], ErrorClass)] = &[
    (&[10260, 10470, 4430], HandleExpired),
    // 10280 and 10430 mean that the endpoint is not a CMQ endpoint.
    (&[10100, 10600, 4440, 10280, 10430], NoSuchQueue),
    (&[10250, 10460, 10240, 4420, 4480, 4410], Throttled),
    (&[10690, 6070], TooManyUnacked),
    (&[10461, 10440, 5100, 4101, 4102, 4103], NotPermitted),
    (&[10030, 10031, 10080, 10270, 10450, 4100, 4104, 4105, 4106, 4110, 4500], Authentication),
    (&[10040, 4300], Overdue),
    (&[10230, 10300, 10420, 4400, 4470], TooLarge),
    (&[10650, 10730, 6030], NoSubscriber),
];

#[cfg(test)]
pub fn known_codes() -> impl Iterator<Item = i64> {
    CODES.iter().flat_map(|(codes, _)| codes.iter().copied())
}

impl ErrorClass {
    /// Classifies an API error by its code and the module codes in its message.
    pub fn of(code: i64, message: &str) -> Self {
        let in_brackets = message.split(['(', ')']).filter_map(|part| part.trim().parse().ok());
        let found: Vec<i64> = in_brackets.chain([code]).collect();
        let is_named = |(codes, _): &&(&[i64], Self)| found.iter().any(|code| codes.contains(code));
        match CODES.iter().find(is_named) {
            Some((_, class)) => *class,
            None if (4000..5000).contains(&code) => Permanent,
            None => Transient,
        }
    }

    /// Whether a retry can succeed without operator action.
    pub fn is_retryable(self) -> bool {
        matches!(self, Transient | Throttled | TooManyUnacked)
    }

    /// The minimum delay before a retry.
    pub fn min_pause(self) -> Duration {
        match self {
            Transient => Duration::from_millis(100),
            Throttled => Duration::from_millis(500),
            TooManyUnacked => Duration::from_secs(1),
            _ => Duration::from_secs(5),
        }
    }

    /// Advice to append to the error message. Empty if CMQ's own message is sufficient.
    fn remedy(self) -> &'static str {
        match self {
            TooManyUnacked => {
                "; the queue has too many unacknowledged or delayed messages: check for a consumer \
                 that receives messages without deleting them"
            }
            Authentication => {
                "; check the secret id (it begins with AKID), the secret key and the system clock"
            }
            NotPermitted => {
                "; grant the user access to this queue in CAM, and check the queue's project"
            }
            NoSubscriber => "; add a subscription without a tag filter to the topic",
            Overdue => "; the Tencent Cloud account is overdue",
            NoSuchQueue => "; check the queue name and the endpoint's region",
            Transient | Throttled | HandleExpired | TooLarge | Permanent => "",
        }
    }
}

impl CmqError {
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::Transport { .. } | Self::BadAnswer { .. } => Transient,
            Self::Http { status: 401 | 403, .. } => Authentication,
            Self::Http { .. } => Transient,
            Self::Api { code, message, .. } => ErrorClass::of(*code, message),
        }
    }

    /// Whether a retry can succeed without operator action.
    pub fn is_retryable(&self) -> bool {
        self.class().is_retryable()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_code_wins() {
        for (code, message, expected) in [
            (4000, "", Permanent),
            (4000, "(4440)(10100)queue is not existed, or deleted", NoSuchQueue),
            (4000, "(10470)invalid receiptHandle", HandleExpired),
            (4000, "(10450)secret id must begin with AKID", Authentication),
            (4000, "(10461)no permission", NotPermitted),
            (4200, "(10461)no permission", NotPermitted),
            (4000, "(10000)missing parameter", Permanent),
            (4100, "authentication failed", Authentication),
            (4300, "(10040)", Overdue),
            (4420, "", Throttled),
            (4480, "(10460)please slow down", Throttled),
            (4440, "", NoSuchQueue),
            (4999, "", Permanent),
            (5100, "", NotPermitted),
            (4470, "(10300)batch too large", TooLarge),
            (6000, "(10050)inner error", Transient),
            (6030, "(10650)no subscription", NoSubscriber),
            (
                6070,
                "(10690)too many unacked(inactive) messages or delayed messages",
                TooManyUnacked,
            ),
        ] {
            assert_eq!(ErrorClass::of(code, message), expected, "{code} {message}");
        }
    }

    #[test]
    fn a_refusal_says_what_to_do() {
        let (message, request_id) = ("(10100)queue is not existed".to_owned(), String::new());
        let error = CmqError::Api { action: "ReceiveMessage", code: 4000, message, request_id };
        let text = error.to_string();
        assert!(
            text.starts_with("ReceiveMessage was refused with code 4000: (10100)queue"),
            "{text}"
        );
        assert!(text.ends_with("the endpoint's region"), "{text}");
    }
}
