//! The result of one attempt to deliver an event.
use std::time::Duration;

/// The longest Retry-After that is honoured, so that one wrong answer cannot make events expire.
const MAX_PAUSE: Duration = Duration::from_secs(3600);

/// The result of one attempt. A text is for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The endpoint answered with 2xx.
    Delivered,
    /// The endpoint's handler rejected this event or failed on it, and may accept others.
    Refused(String),
    /// The request did not reach a handler, so any other would probably fail too.
    Unavailable(String),
    /// Nothing was sent, because the event no longer matches the filters, or was forgotten.
    Skipped,
    /// Nothing was sent, because the event is no longer in the log.
    Overtaken,
}

impl Outcome {
    /// Interprets the status of a response. Only 2xx is a success.
    pub fn of_status(status: u16) -> Self {
        let text = format!("HTTP status {status}");
        match status {
            200..=299 => Self::Delivered,
            // Following it would send addresses and the password to a server that the policy does
            // not name.
            300..=399 => Self::Unavailable(format!("{text}: redirects are not followed")),
            401 | 404 | 405 | 407 | 408 | 410 | 429 | 502..=504 => Self::Unavailable(text),
            // This includes 403, with which a web application firewall blocks single requests.
            _ => Self::Refused(text),
        }
    }

    /// Returns why the attempt failed, if it did.
    pub fn failure(&self) -> Option<&str> {
        match self {
            Self::Refused(text) | Self::Unavailable(text) => Some(text),
            Self::Delivered | Self::Skipped | Self::Overtaken => None,
        }
    }
}

/// Returns how long no request may be sent after a response with this status and Retry-After.
pub fn requested_pause(status: u16, retry_after_ms: u64) -> Option<Duration> {
    let pause = Duration::from_millis(retry_after_ms).min(MAX_PAUSE);
    matches!(status, 429 | 502..=504).then_some(pause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_2xx_is_a_delivery_and_only_a_handler_refuses_an_event() {
        for status in [200, 202, 204] {
            assert_eq!(Outcome::of_status(status), Outcome::Delivered);
        }
        for status in [301, 308, 401, 404, 410, 429, 502, 503, 504] {
            assert!(matches!(Outcome::of_status(status), Outcome::Unavailable(_)));
        }
        for status in [400, 403, 413, 422, 500] {
            assert!(matches!(Outcome::of_status(status), Outcome::Refused(_)));
        }
    }

    #[test]
    fn only_an_overloaded_endpoint_gets_a_pause_and_it_is_bounded() {
        assert_eq!(requested_pause(429, 2_000), Some(Duration::from_secs(2)));
        assert_eq!(requested_pause(503, u64::MAX), Some(MAX_PAUSE));
        assert_eq!(requested_pause(200, 2_000), None);
    }
}
