//! ARC chains (RFC 8617), in which intermediaries such as mailing lists record the authentication
//! results that they saw before changing a message.
use crate::{
    dkim::{SignatureResult, TOO_MANY_NAMES, classify, has_too_many_names, is_weak},
    finding::Finding,
};
use mail_auth::{ArcOutput, AuthenticatedMessage, DkimResult};

/// Whether a seal or signature of the chain uses SHA-1 or an RSA key below 1024 bits.
pub(crate) fn has_weak(message: &AuthenticatedMessage<'_>) -> bool {
    message.as_headers.iter().any(|h| is_weak(&h.header)) || message.ams_headers.iter().any(|h| is_weak(&h.header))
}

/// Returns the failure of a chain that would cost too much to verify.
pub(crate) fn over_limit(message: &AuthenticatedMessage<'_>) -> Option<Finding> {
    let is_over = message.ams_headers.iter().any(|field| has_too_many_names(&field.header.h));
    is_over.then(|| Finding::new("arc", "fail", TOO_MANY_NAMES))
}

/// Returns the ARC result, or `None` if there is no chain. RFC 8617 section 4.4 allows only "pass"
/// and "fail", so errors count as "fail".
pub(crate) fn finding(arc: &ArcOutput<'_>) -> Option<Finding> {
    let (result, reason) = match classify(arc.result()) {
        (SignatureResult::None, _) => return None,
        (SignatureResult::Pass, reason) => ("pass", reason),
        (_, reason) => ("fail", reason),
    };
    let last = arc.sets().last();
    let sealer = last.map_or("", |set| set.seal.header.d.as_str());
    Some(Finding::new("arc", result, reason).with("header.d", sealer))
}

/// Returns the ARC sealer that recorded a DMARC pass for `author`. It and all later sealers must be
/// among the trusted `sealers`, because an untrusted one could have forged the result.
pub(crate) fn trusted_sealer(arc: &ArcOutput<'_>, sealers: &[String], author: &str) -> Option<String> {
    if *arc.result() != DkimResult::Pass {
        return None;
    }
    for set in arc.sets().iter().rev() {
        let sealer = &set.seal.header.d;
        if !sealers.iter().any(|s| s.eq_ignore_ascii_case(sealer)) {
            return None;
        }
        if has_dmarc_pass(set.results.value, author) {
            return Some(sealer.clone());
        }
    }
    None
}

/// Whether an ARC-Authentication-Results has `dmarc=pass` for this domain.
fn has_dmarc_pass(value: &[u8], author: &str) -> bool {
    let text = normalize_value(value);
    text.split(';').any(|result| {
        let mut words = result.split_whitespace();
        let is_pass = words.next() == Some("dmarc=pass");
        let mut from = words.filter_map(|word| word.strip_prefix("header.from="));
        is_pass && from.all(|domain| domain.eq_ignore_ascii_case(author))
    })
}

/// Normalizes a field value: lower case, without comments, quotes or white space around "=".
fn normalize_value(value: &[u8]) -> String {
    let mut out = String::new();
    let mut depth = 0u32;
    let mut is_quoted = false;
    let text = String::from_utf8_lossy(value);
    let mut all = text.chars();
    while let Some(c) = all.next() {
        match c {
            '\\' if is_quoted || depth > 0 => drop(all.next()),
            '"' if depth == 0 => is_quoted = !is_quoted,
            // Mask separators inside a quoted string, so that its text cannot pose as a result.
            c if is_quoted => out.push(if c.is_alphanumeric() || ".-_@".contains(c) { c } else { '?' }),
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            _ if depth > 0 => {}
            '=' => {
                out.truncate(out.trim_end().len());
                out.push('=');
            }
            c if c.is_whitespace() && out.ends_with('=') => {}
            c => out.push(c.to_ascii_lowercase()),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_result_of_dmarc_for_the_author_counts() {
        for (value, expected) in [
            (" i=1; l.example; spf=pass; dmarc=pass header.from=a.example", true),
            (" i=1; l.example;\r\n\tDMARC = Pass (p=reject) header.from=A.example", true),
            (" i=1; l.example; dmarc=pass", true),
            (" i=1; l.example; dmarc=pass header.from=\"a.example\"", true),
            (" i=1; l.example; dmarc=pass header.from=b.example", false),
            (" i=1; l.example; dmarc=fail header.from=a.example", false),
            (" i=1; l.example; dmarc=passed", false),
            (" i=1; l.example (; dmarc=pass); dkim=pass", false),
            (" i=1; l.example; dkim=fail reason=\"; dmarc=pass \"", false),
            (" i=1; l.example; dkim=fail reason=\"\\\"; dmarc=pass \"", false),
            ("", false),
        ] {
            assert_eq!(has_dmarc_pass(value.as_bytes(), "a.example"), expected, "{value}");
        }
    }
}
