//! The DSN parameters NOTIFY and RET (RFC 3461).
use std::fmt;

/// The events for which the sender wants a DSN about one recipient, as a bit set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Notify(u32);

const NEVER: u32 = 1;
const SUCCESS: u32 = 2;
const FAILURE: u32 = 4;
const DELAY: u32 = 8;
/// The bit for "no NOTIFY given", set by relays that support delay notifications. Mail accepted by
/// older relays has no bits set.
const UNSPECIFIED: u32 = 16;

/// The NOTIFY keywords, in output order.
const KEYWORDS: [(&str, u32); 3] = [("SUCCESS", SUCCESS), ("FAILURE", FAILURE), ("DELAY", DELAY)];

impl Notify {
    /// The client gave no NOTIFY.
    pub const UNSPECIFIED: Self = Self(UNSPECIFIED);
    /// NOTIFY=NEVER: the sender wants no DSN.
    pub const NEVER: Self = Self(NEVER);

    /// Creates a value from its stored bits.
    pub fn from_bits(bits: u32) -> Self {
        Self(bits)
    }
    /// Returns the bits for storage.
    pub fn bits(self) -> u32 {
        self.0
    }

    /// Parses `NEVER` or a list of the other keywords (RFC 3461 section 4.1). Returns `None` if
    /// invalid.
    pub fn parse(text: &str) -> Option<Self> {
        if text.eq_ignore_ascii_case("NEVER") {
            return Some(Self::NEVER);
        }
        let bit = |word: &str| {
            let found = KEYWORDS.iter().find(|(name, _)| word.eq_ignore_ascii_case(name));
            found.map(|(_, bit)| *bit)
        };
        text.split(',').map(bit).try_fold(0, |sum, bit| Some(sum | bit?)).map(Self)
    }

    /// Whether the client gave NOTIFY. Only then is it passed to the next hop (RFC 3461 section
    /// 5.2.1).
    pub fn is_given(self) -> bool {
        self.0 & (NEVER | SUCCESS | FAILURE | DELAY) != 0
    }
    /// Whether the sender wants a DSN for a successful delivery.
    pub fn on_success(self) -> bool {
        self.has(SUCCESS)
    }
    /// Whether the sender wants a bounce, which is the default without NOTIFY.
    pub fn on_failure(self) -> bool {
        !self.is_given() || self.has(FAILURE)
    }
    /// Whether the sender wants a delay notification, which is the default without NOTIFY.
    pub fn on_delay(self) -> bool {
        self.0 == UNSPECIFIED || self.has(DELAY)
    }
    /// Returns this value without SUCCESS, or NEVER if nothing else was requested.
    pub fn without_success(self) -> Self {
        match self.0 & !SUCCESS {
            0 if self.0 != 0 => Self::NEVER,
            rest => Self(rest),
        }
    }

    fn has(self, bit: u32) -> bool {
        self.0 & NEVER == 0 && self.0 & bit != 0
    }
}

impl fmt::Display for Notify {
    /// Writes the NOTIFY value, or nothing if none was given.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 & NEVER != 0 {
            return f.write_str("NEVER");
        }
        let words: Vec<&str> = KEYWORDS.iter().filter(|(_, bit)| self.has(*bit)).map(|(name, _)| *name).collect();
        f.write_str(&words.join(","))
    }
}

/// How much of the original message a bounce includes: the RET parameter (RFC 3461 section 4.3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Returned {
    /// The whole message.
    Full,
    /// Only the header.
    Headers,
}

impl Returned {
    /// Parses `FULL` or `HDRS`, in any case.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Full, Self::Headers].into_iter().find(|r| text.eq_ignore_ascii_case(r.as_str()))
    }
    /// Returns the keyword, `FULL` or `HDRS`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Full => "FULL",
            Self::Headers => "HDRS",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notify_selects_the_events_that_get_a_dsn() {
        for (text, success, failure, delay) in [
            ("NEVER", false, false, false),
            ("SUCCESS", true, false, false),
            ("FAILURE,DELAY", false, true, true),
            ("SUCCESS,FAILURE", true, true, false),
        ] {
            let n = Notify::parse(text).expect(text);
            assert_eq!((n.on_success(), n.on_failure(), n.on_delay()), (success, failure, delay), "{text}");
            assert_eq!(n.to_string(), text);
            assert_eq!(Notify::parse(&text.to_lowercase()), Some(n));
            assert!(n.is_given() && !n.without_success().on_success());
        }
        for text in ["", "NEVER,SUCCESS", "SUCCESS,", "ALWAYS", "SUCCESS DELAY"] {
            assert_eq!(Notify::parse(text), None, "{text:?}");
        }
        let only = Notify::parse("SUCCESS").expect("one word");
        assert_eq!(only.without_success(), Notify::NEVER);
    }

    #[test]
    fn without_notify_failures_get_a_dsn_and_delays_only_if_the_relay_supported_them() {
        for (notify, delay) in [(Notify::UNSPECIFIED, true), (Notify::default(), false)] {
            assert!(notify.on_failure() && !notify.on_success() && !notify.is_given());
            assert_eq!(notify.on_delay(), delay);
            assert_eq!(notify.to_string(), "");
            assert_eq!(notify.without_success(), notify);
        }
    }
}
