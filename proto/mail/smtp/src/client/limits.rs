//! The LIMITS extension (RFC 9422): a server's limits per session and per message.

/// The limits that a server advertises. A field is `None` if it advertises no such limit.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// MAILMAX: the maximum number of MAIL commands per session, including rejected ones (RFC 9422
    /// section 4.1).
    pub messages: Option<u32>,
    /// RCPTMAX: the maximum number of recipients per message (RFC 9422 section 4.2).
    pub recipients: Option<usize>,
    /// RCPTDOMAINMAX: the maximum number of recipient domains per session (RFC 9422 section 4.3).
    pub domains: Option<u32>,
}

impl Limits {
    /// Parses the parameters of the LIMITS keyword in an EHLO reply. Malformed and unknown limits
    /// are ignored (RFC 9422 section 3).
    pub(super) fn read<'a>(words: impl Iterator<Item = &'a str>) -> Self {
        let mut limits = Self::default();
        for (name, value) in words.filter_map(|word| word.split_once('=')) {
            let digits = value.bytes().all(|b| b.is_ascii_digit());
            let good = digits && (1..=6).contains(&value.len()) && !value.starts_with('0');
            let Some(n) = value.parse::<u32>().ok().filter(|_| good) else {
                continue;
            };
            match name.to_ascii_uppercase().as_str() {
                "MAILMAX" => limits.messages = Some(n),
                "RCPTMAX" => limits.recipients = usize::try_from(n).ok(),
                "RCPTDOMAINMAX" => limits.domains = Some(n),
                _ => {}
            }
        }
        limits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rfc9422_3_limits_are_read_one_by_one() {
        for (line, messages, recipients, domains) in [
            ("", None, None, None),
            ("MAILMAX=5 rcptmax=100 RCPTDOMAINMAX=1", Some(5), Some(100), Some(1)),
            ("RCPTMAX=999999 OTHER=1 OTHER", None, Some(999_999), None),
            ("RCPTMAX=0 MAILMAX=05 RCPTDOMAINMAX=-1", None, None, None),
            ("RCPTMAX MAILMAX= RCPTDOMAINMAX=1000000", None, None, None),
        ] {
            let limits = Limits { messages, recipients, domains };
            assert_eq!(Limits::read(line.split(' ')), limits, "{line}");
        }
    }
}
