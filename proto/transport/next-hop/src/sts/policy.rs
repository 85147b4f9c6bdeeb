//! The policy file (RFC 8461 section 3.2). No I/O.
use sealane_types::{DomainName, matches_mx_patterns};

/// Longest `max_age`, in seconds: a year (RFC 8461 section 3.2).
const MAX_AGE_LIMIT: u64 = 31_557_600;

/// The policy's `mode`: how to treat hosts that do not meet it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mode {
    /// Do not deliver to them.
    Enforce,
    /// Deliver to them, and report the failure.
    Testing,
    /// The domain has withdrawn its policy.
    None,
}

impl std::fmt::Display for Mode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Enforce => "enforce",
            Self::Testing => "testing",
            Self::None => "none",
        })
    }
}

/// A policy, and when it was fetched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StsPolicy {
    /// The `id` of the TXT record that led to it.
    pub id: String,
    /// The policy's mode.
    pub mode: Mode,
    /// The allowed MX host patterns, in lower case. A leading `*.` matches exactly one label.
    pub mx: Vec<String>,
    /// The policy's lifetime in seconds.
    pub max_age: u64,
    /// When the policy was fetched, in milliseconds since 1970.
    pub fetched_at: u64,
}

/// What is wrong with a policy file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PolicyError {
    /// The file is not UTF-8 text.
    #[error("the policy is not UTF-8 text")]
    Encoding,
    /// The line with this number is not of the form "name: value".
    #[error("line {0}: needs \"name: value\"")]
    Line(usize),
    /// A field is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// A field has an invalid value.
    #[error("{field}: {value:?} {reason}")]
    Value {
        /// The field's name.
        field: &'static str,
        /// The value, truncated to 80 characters.
        value: String,
        /// Why the value is invalid.
        reason: &'static str,
    },
}

fn invalid_value(field: &'static str, value: &str, reason: &'static str) -> PolicyError {
    let value = value.chars().take(80).collect();
    PolicyError::Value { field, value, reason }
}

impl StsPolicy {
    /// Parses a policy file. It tolerates any line ends, a byte order mark, blank lines and
    /// surrounding white space. Unknown fields are skipped, and of repeated fields other than `mx`
    /// the first counts.
    pub fn parse(file: &[u8], id: &str, fetched_at: u64) -> Result<Self, PolicyError> {
        let text = std::str::from_utf8(file).map_err(|_| PolicyError::Encoding)?;
        if text.contains('\0') {
            return Err(PolicyError::Encoding);
        }
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let mut version = None;
        let mut mode = None;
        let mut max_age = None;
        let mut mx = Vec::new();
        for (n, line) in text.split(['\n', '\r']).enumerate() {
            if line.trim().is_empty() {
                continue;
            }
            let (name, value) = line.split_once(':').ok_or(PolicyError::Line(n + 1))?;
            let value = value.trim();
            match name.trim() {
                "version" => _ = version.get_or_insert(value),
                "mode" => _ = mode.get_or_insert(value),
                "max_age" => _ = max_age.get_or_insert(value),
                "mx" => mx.push(pattern(value)?),
                _ => {}
            }
        }
        let version = version.ok_or(PolicyError::Missing("version"))?;
        if version != "STSv1" {
            return Err(invalid_value("version", version, "is not STSv1"));
        }
        let mode = match mode.ok_or(PolicyError::Missing("mode"))? {
            "enforce" => Mode::Enforce,
            "testing" => Mode::Testing,
            "none" => Mode::None,
            other => {
                return Err(invalid_value("mode", other, "is not enforce, testing or none"));
            }
        };
        let max_age = max_age.ok_or(PolicyError::Missing("max_age"))?;
        let seconds = max_age.parse().ok().filter(|s| *s <= MAX_AGE_LIMIT);
        let reason = "is not a number of seconds up to 31557600";
        let max_age = seconds.ok_or_else(|| invalid_value("max_age", max_age, reason))?;
        if mx.is_empty() && mode != Mode::None {
            return Err(PolicyError::Missing("mx"));
        }
        Ok(Self { id: id.to_owned(), mode, mx, max_age, fetched_at })
    }

    /// Whether a host is one of those that the policy names (RFC 8461 section 4.1).
    pub fn matches_host(&self, host: &str) -> bool {
        matches_mx_patterns(&self.mx, host)
    }

    /// Returns the policy's expiry time, in milliseconds since 1970.
    pub fn expires_at(&self) -> u64 {
        self.fetched_at.saturating_add(self.max_age * 1000)
    }
}

fn pattern(text: &str) -> Result<String, PolicyError> {
    let lower = text.trim_end_matches('.').to_ascii_lowercase();
    let name = lower.strip_prefix("*.").unwrap_or(&lower);
    let parsed = DomainName::parse(name).ok();
    match parsed.filter(|d| d.literal().is_none()) {
        Some(_) => Ok(lower),
        None => Err(invalid_value("mx", text, "is not a host name")),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    const GOOD: &str =
        "version: STSv1\nmode: enforce\nmx: mx1.dest.example\nmx: *.Pool.dest.example\nmax_age: 604800\n";

    fn error(file: &str) -> String {
        let error = StsPolicy::parse(file.as_bytes(), "1", 0).unwrap_err();
        error.to_string()
    }

    #[test]
    fn a_policy_reads_the_same_however_it_was_saved() {
        let plain = StsPolicy::parse(GOOD.as_bytes(), "1", 5).unwrap();
        assert_eq!((plain.mode, plain.max_age), (Mode::Enforce, 604_800));
        assert_eq!(plain.mx, ["mx1.dest.example", "*.pool.dest.example"]);
        for saved in [
            GOOD.replace('\n', "\r\n"),
            GOOD.replace('\n', "  \n\n"),
            GOOD.trim_end().to_owned(),
            format!("\u{feff}{GOOD}"),
            format!("{GOOD}mode: none\nnews: later:x\n"),
            GOOD.replace(": ", ":"),
        ] {
            let read = StsPolicy::parse(saved.as_bytes(), "1", 5);
            assert_eq!(read.unwrap(), plain, "{saved:?}");
        }
    }

    #[test]
    fn an_error_names_the_invalid_field_or_line() {
        for (file, expected) in [
            ("", "version is missing"),
            ("<html>", "line 1: needs \"name: value\""),
            (&GOOD.replace("STSv1", "STSv2"), "version: \"STSv2\" is not"),
            (&GOOD.replace("enforce", "strict"), "mode: \"strict\" is not"),
            (&GOOD.replace("604800", "31557601"), "max_age: \"31557601\""),
            (&GOOD.replace("604800", "-1"), "max_age: \"-1\""),
            (&GOOD.replace("max_age", "maxage"), "max_age is missing"),
            (&GOOD.replace("mx: ", "xm: "), "mx is missing"),
            (&GOOD.replace("mx1.", "mx1 "), "mx: \"mx1 dest.example\""),
            (&GOOD.replace("mx1.dest.example", "[192.0.2.1]"), "mx: "),
        ] {
            let error = error(file);
            assert!(error.starts_with(expected), "{file:?}: {error}");
        }
        let utf16: Vec<u8> = GOOD.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let error = StsPolicy::parse(&utf16, "1", 0).unwrap_err();
        assert_eq!(error, PolicyError::Encoding);
        assert!(StsPolicy::parse(b"version: STSv1\nmode: none\nmax_age: 0", "", 0).is_ok());
    }

    #[test]
    fn an_asterisk_is_one_label() {
        let policy = StsPolicy::parse(GOOD.as_bytes(), "1", 0).unwrap();
        for (host, expected) in [
            ("mx1.dest.example", true),
            ("MX1.dest.example.", true),
            ("a.pool.dest.example", true),
            ("a.b.pool.dest.example", false),
            ("pool.dest.example", false),
            ("mx2.dest.example", false),
            ("192.0.2.1", false),
        ] {
            assert_eq!(policy.matches_host(host), expected, "{host}");
        }
    }
}
