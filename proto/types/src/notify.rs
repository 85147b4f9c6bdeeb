//! What a sender wants to hear of its mail: NOTIFY and RET of RFC 3461.
use std::fmt;

/// About which ends of a recipient's mail the sender hears, as it is stored: a sum of bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Notify(u32);

const NEVER: u32 = 1;
const SUCCESS: u32 = 2;
const FAILURE: u32 = 4;
const DELAY: u32 = 8;
/// Nothing was given, to a relay that knows notices of delay. Mail that older ones accepted has no
/// bit at all.
const UNSAID: u32 = 16;

/// As they are spelt, in the order in which they are written.
const WORDS: [(&str, u32); 3] = [("SUCCESS", SUCCESS), ("FAILURE", FAILURE), ("DELAY", DELAY)];

impl Notify {
    /// The client gave no NOTIFY.
    pub const UNSAID: Self = Self(UNSAID);
    /// About nothing.
    pub const NEVER: Self = Self(NEVER);

    /// As stored.
    pub fn from_bits(bits: u32) -> Self {
        Self(bits)
    }
    /// To be stored.
    pub fn bits(self) -> u32 {
        self.0
    }

    /// `NEVER`, or a list of the others (RFC 3461 section 4.1). `None`: it is neither.
    pub fn parse(text: &str) -> Option<Self> {
        if text.eq_ignore_ascii_case("NEVER") {
            return Some(Self::NEVER);
        }
        let bit = |word: &str| {
            let found = WORDS
                .iter()
                .find(|(name, _)| word.eq_ignore_ascii_case(name));
            found.map(|(_, bit)| *bit)
        };
        text.split(',')
            .map(bit)
            .try_fold(0, |sum, bit| Some(sum | bit?))
            .map(Self)
    }

    /// Whether the client gave one: only then next hops get one (RFC 3461 section 5.2.1).
    pub fn is_given(self) -> bool {
        self.0 & (NEVER | SUCCESS | FAILURE | DELAY) != 0
    }
    /// The sender wants to hear that the mail arrived.
    pub fn on_success(self) -> bool {
        self.has(SUCCESS)
    }
    /// The sender hears that it did not: also if nothing was said.
    pub fn on_failure(self) -> bool {
        !self.is_given() || self.has(FAILURE)
    }
    /// The sender hears that it takes long.
    pub fn on_delay(self) -> bool {
        self.0 == UNSAID || self.has(DELAY)
    }
    /// The same without [`Self::on_success`].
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
    /// As [`Self::parse`] reads it; empty if none was given.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 & NEVER != 0 {
            return f.write_str("NEVER");
        }
        let words = WORDS.iter().filter(|(_, bit)| self.has(*bit));
        let words: Vec<&str> = words.map(|(name, _)| *name).collect();
        f.write_str(&words.join(","))
    }
}

/// How much of a message a report of its failure has: RET of RFC 3461 section 4.3.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Returned {
    /// All of it.
    Full,
    /// Its header.
    Headers,
}

impl Returned {
    /// `FULL` or `HDRS`.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Full, Self::Headers]
            .into_iter()
            .find(|r| text.eq_ignore_ascii_case(r.as_str()))
    }
    /// As [`Self::parse`] reads it.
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
    fn notify_says_about_what_a_sender_hears() {
        for (text, success, failure, delay) in [
            ("NEVER", false, false, false),
            ("SUCCESS", true, false, false),
            ("FAILURE,DELAY", false, true, true),
            ("SUCCESS,FAILURE", true, true, false),
        ] {
            let n = Notify::parse(text).expect(text);
            assert_eq!(
                (n.on_success(), n.on_failure(), n.on_delay()),
                (success, failure, delay),
                "{text}"
            );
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
    fn who_said_nothing_hears_of_failures_and_of_delays_only_of_mail_that_is_new_enough() {
        for (notify, delay) in [(Notify::UNSAID, true), (Notify::default(), false)] {
            assert!(notify.on_failure() && !notify.on_success() && !notify.is_given());
            assert_eq!(notify.on_delay(), delay);
            assert_eq!(notify.to_string(), "");
            assert_eq!(notify.without_success(), notify);
        }
    }
}
