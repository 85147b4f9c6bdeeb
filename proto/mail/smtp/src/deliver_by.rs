//! The BY parameter of MAIL (DELIVERBY, RFC 2852): a delivery deadline, and what happens when it is
//! missed.
use std::fmt;

/// The largest time that the BY parameter can express, in seconds (RFC 2852 section 4).
const MAX_SECONDS: i64 = 999_999_999;

/// A delivery deadline that the sender requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeliverBy {
    /// The seconds from now until the deadline. Zero or negative if it has passed.
    pub seconds: i64,
    /// True for mode `N`: notify the sender of a missed deadline and keep trying. False for mode
    /// `R`: bounce the message.
    pub notify: bool,
    /// The trace flag `T`: the sender gets a DSN each time the message is relayed.
    pub trace: bool,
}

impl DeliverBy {
    /// Parses the value of a BY parameter, such as `120;R`. Mode `R` requires a positive time.
    pub(crate) fn parse(value: &str) -> Option<Self> {
        let (time, mode) = value.split_once(';')?;
        let digits = time.strip_prefix(['+', '-']).unwrap_or(time);
        if !(1..=9).contains(&digits.len()) || !digits.bytes().all(|b| b.is_ascii_digit()) {
            return None;
        }
        let (notify, trace) = match mode.to_ascii_uppercase().as_str() {
            "N" => (true, false),
            "NT" => (true, true),
            "R" => (false, false),
            "RT" => (false, true),
            _ => return None,
        };
        let seconds = time.parse().ok()?;
        (notify || seconds > 0).then_some(Self { seconds, notify, trace })
    }

    /// Returns the reason why the message must not be relayed to a server, if there is one.
    /// `min_seconds` is the shortest deadline that the server accepts, or `None` if it does not
    /// offer DELIVERBY.
    pub(crate) fn obstacle(self, min_seconds: Option<u64>) -> Option<&'static str> {
        let meets_minimum =
            |min_seconds: u64| i64::try_from(min_seconds).is_ok_and(|min_seconds| self.seconds >= min_seconds);
        if self.notify {
            None
        } else if self.seconds <= 0 {
            Some("the time that the sender gave for the delivery is over")
        } else if min_seconds.is_none() {
            // In mode `R`, a message may be relayed only to a server with DELIVERBY (RFC 2852
            // section 4.1.4.1).
            Some("next hop does not offer DELIVERBY, and the sender wants the message back rather than late")
        } else if !min_seconds.is_some_and(meets_minimum) {
            Some("next hop does not deliver as soon as the sender wants")
        } else {
            None
        }
    }
}

impl fmt::Display for DeliverBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mode = if self.notify { "N" } else { "R" };
        let trace = if self.trace { "T" } else { "" };
        let seconds = self.seconds.clamp(-MAX_SECONDS, MAX_SECONDS);
        write!(f, "{seconds};{mode}{trace}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc2852_4_by_has_a_time_a_mode_and_a_trace() {
        for (value, expected) in [
            ("120;R", Some("120;R")),
            ("+98;rt", Some("98;RT")),
            ("-30;N", Some("-30;N")),
            ("0;nT", Some("0;NT")),
            ("999999999;R", Some("999999999;R")),
            ("0;R", None),
            ("-1;R", None),
            ("1000000000;N", None),
            ("120", None),
            ("120;", None),
            ("120;T", None),
            ("120;RTT", None),
            ("+-1;N", None),
            (";R", None),
            ("1e3;R", None),
        ] {
            let read = DeliverBy::parse(value).map(|by| by.to_string());
            assert_eq!(read.as_deref(), expected, "{value}");
        }
    }

    #[test]
    fn rfc2852_4_1_4_1_mode_r_needs_a_server_that_can_meet_the_deadline() {
        let by = |seconds, notify| DeliverBy { seconds, notify, trace: false };
        for (by, min_seconds, good) in [
            (by(98, false), Some(30), true),
            (by(98, false), Some(98), true),
            (by(98, false), Some(240), false),
            (by(98, false), Some(u64::MAX), false),
            (by(98, false), None, false),
            (by(0, false), Some(0), false),
            (by(-5, true), None, true),
            (by(98, true), Some(240), true),
        ] {
            assert_eq!(by.obstacle(min_seconds).is_none(), good, "{by} {min_seconds:?}");
        }
    }
}
