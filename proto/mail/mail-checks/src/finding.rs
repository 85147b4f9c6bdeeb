//! Authentication results, both as entries of Authentication-Results (RFC 8601) and as keywords for
//! policy rules.
use sealane_types::sanitize;
use serde::Serialize;
use std::{borrow::Cow, fmt};

/// Maximum length of untrusted text in a result, in bytes.
const MAX_TEXT_BYTES: usize = 200;

/// The results other than "none". Only DKIM can have several, of which the first in this list counts.
const RESULTS: [&str; 7] = ["pass", "temperror", "fail", "policy", "permerror", "neutral", "softfail"];

/// One entry of Authentication-Results (RFC 8601 section 2.2). Its `Display` form is appended after
/// the authserv-id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The authentication method, such as "spf".
    pub method: Cow<'static, str>,
    /// The result keyword, such as "pass".
    pub result: &'static str,
    /// A human-readable reason, which may be empty.
    pub reason: String,
    /// Property names and values, such as "header.d" and a domain. Empty values are not written.
    pub properties: Vec<(&'static str, String)>,
}

impl Finding {
    pub(crate) fn new(method: &'static str, result: &'static str, reason: impl ToString) -> Self {
        Self { method: method.into(), result, reason: reason.to_string(), properties: Vec::new() }
    }

    /// Recovers a recorded result of SPF, DKIM, DMARC or ARC, with the property that [`Self::about`] has returned.
    pub fn of_recorded(method: &str, result: &str, about: &str, has_sender: bool) -> Option<Self> {
        let spf = if has_sender { "smtp.mailfrom" } else { "smtp.helo" };
        let properties = [("spf", spf), ("dkim", "header.d"), ("dmarc", "header.from"), ("arc", "header.d")];
        let (method, property) = properties.into_iter().find(|(known, _)| *known == method)?;
        let result = RESULTS.into_iter().find(|known| *known == result);
        Some(Self::new(method, result.unwrap_or("none"), "").with(property, about))
    }

    pub(crate) fn with(mut self, name: &'static str, value: impl ToString) -> Self {
        self.properties.push((name, value.to_string()));
        self
    }

    /// Returns the value of the first property, which is usually the domain that was checked.
    pub fn about(&self) -> &str {
        let first = self.properties.first();
        first.map_or("", |(_, value)| value.as_str())
    }
}

/// Sanitizes and truncates any text into a quoted string (RFC 5322 section 3.2.4).
fn quoted(text: &str) -> String {
    let text = sanitize(text.as_bytes(), MAX_TEXT_BYTES).replace(['"', '\\'], "?");
    format!("\"{text}\"")
}

/// Formats a property value, quoting it unless it is a plain token, domain or address.
fn value(text: &str) -> Cow<'_, str> {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"-._+@".contains(&b);
    if text.len() <= MAX_TEXT_BYTES && text.bytes().all(plain) { Cow::Borrowed(text) } else { Cow::Owned(quoted(text)) }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, ";\r\n\t{}={}", self.method, self.result)?;
        if !self.reason.is_empty() {
            write!(f, " reason={}", quoted(&self.reason))?;
        }
        for (name, text) in self.properties.iter().filter(|(_, v)| !v.is_empty()) {
            write!(f, "\r\n\t{name}={}", value(text))?;
        }
        Ok(())
    }
}

/// The overall result of each method, for policy rules: "pass", "fail", "none" and so on (RFC 8601
/// section 2.7).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Facts {
    /// The SPF result for the reverse-path's domain, or for the EHLO name if the reverse-path is
    /// null.
    pub spf: &'static str,
    /// The best DKIM result: "pass" if any signature is valid.
    pub dkim: &'static str,
    /// The DMARC result for the From domain.
    pub dmarc: &'static str,
    /// The result for the ARC chain as a whole.
    pub arc: &'static str,
}

impl Default for Facts {
    fn default() -> Self {
        Self { spf: "none", dkim: "none", dmarc: "none", arc: "none" }
    }
}

impl Facts {
    /// Recovers the results from the methods and results of the findings that were recorded.
    pub fn of_recorded<'a>(findings: impl Iterator<Item = (&'a str, &'a str)> + Clone) -> Self {
        let result = |method| {
            RESULTS
                .into_iter()
                .find(|result| findings.clone().any(|found| found == (method, *result)))
                .unwrap_or("none")
        };
        Self { spf: result("spf"), dkim: result("dkim"), dmarc: result("dmarc"), arc: result("arc") }
    }

    /// Returns all results as (method, result) pairs.
    pub fn named(&self) -> [(&'static str, &'static str); 4] {
        [("spf", self.spf), ("dkim", self.dkim), ("dmarc", self.dmarc), ("arc", self.arc)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_text_cannot_inject_a_result_or_a_field() {
        let finding = Finding::new("dkim", "fail", "a\"b\r\nBcc: x")
            .with("header.d", "a.example")
            .with("header.s", "x; dmarc=pass\r\n")
            .with("header.b", "");
        assert_eq!(
            finding.to_string(),
            ";\r\n\tdkim=fail reason=\"a?b??Bcc: x\"\r\n\theader.d=a.example\r\n\theader.s=\"x; dmarc=pass??\""
        );
        assert_eq!(finding.about(), "a.example");
    }
}
