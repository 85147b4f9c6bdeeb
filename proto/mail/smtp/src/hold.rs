//! The HOLDFOR and HOLDUNTIL parameters of MAIL (FUTURERELEASE, RFC 4865), which delay the delivery
//! of a submission.
use jiff::Timestamp;

/// The release time that the client requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hold {
    /// Hold the message for this many seconds.
    For(u32),
    /// Hold the message until this time, in milliseconds since the Unix epoch.
    Until(u64),
}

impl Hold {
    /// Parses the value of HOLDFOR: 1 to 999999999 seconds (RFC 4865 section 3).
    pub(crate) fn seconds(value: &str) -> Option<Self> {
        let good = value.len() <= 9 && value.bytes().all(|b| b.is_ascii_digit());
        let seconds = value.parse().ok().filter(|n| good && *n > 0)?;
        Some(Self::For(seconds))
    }

    /// Parses the value of HOLDUNTIL: an RFC 3339 timestamp (RFC 4865, erratum 2040).
    pub(crate) fn date(value: &str) -> Option<Self> {
        let at: Timestamp = value.parse().ok()?;
        // A time before 1970 becomes 0. Like any time in the past, it releases the message at once.
        Some(Self::Until(u64::try_from(at.as_millisecond()).unwrap_or(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc4865_3_a_hold_is_a_number_of_seconds_or_a_date() {
        for (value, expected) in [
            ("1", Some(1)),
            ("999999999", Some(999_999_999)),
            ("0", None),
            ("+5", None),
            ("1000000000", None),
            ("", None),
            ("1h", None),
        ] {
            assert_eq!(Hold::seconds(value), expected.map(Hold::For), "{value}");
        }
        for (value, expected) in [
            ("2026-12-24T18:00:00Z", Some(1_798_135_200_000)),
            ("2026-12-24t19:00:00+01:00", Some(1_798_135_200_000)),
            ("1969-12-31T00:00:00Z", Some(0)),
            ("2026-12-24", None),
            ("2026-12-24T18:00:00", None),
            ("2026-13-24T18:00:00Z", None),
            ("tomorrow", None),
            ("", None),
        ] {
            assert_eq!(Hold::date(value), expected.map(Hold::Until), "{value}");
        }
    }
}
