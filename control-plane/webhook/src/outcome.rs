//! The result of one attempt to deliver an event.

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_2xx_is_a_delivery_and_only_a_handler_refuses_an_event() {
        for status in [200, 202, 204] {
            assert_eq!(Outcome::of_status(status), Outcome::Delivered);
        }
        for status in [301, 308, 401, 404, 410, 429, 502, 503, 504] {
            assert!(matches!(
                Outcome::of_status(status),
                Outcome::Unavailable(_)
            ));
        }
        for status in [400, 403, 413, 422, 500] {
            assert!(matches!(Outcome::of_status(status), Outcome::Refused(_)));
        }
    }
}
