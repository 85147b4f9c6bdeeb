//! Values of a report's JSON, in whichever type the sender wrote them.
use jiff::{Timestamp, civil::DateTime, tz::Offset};
use sealane_types::{Mailbox, sanitize};
use serde_json::Value;

/// Maximum bytes that are kept of a text value.
const MAX_TEXT_BYTES: usize = 255;

/// Returns a text in printable form, unless it is empty.
pub(super) fn printable(text: &str) -> Option<String> {
    let text = text.trim();
    (!text.is_empty()).then(|| sanitize(text.as_bytes(), MAX_TEXT_BYTES))
}

/// Returns a domain as the policy has it: in lower case and A-labels, without a final dot.
pub(super) fn domain_name(name: &str) -> Option<String> {
    // Parse it as an address, because `Mailbox` converts U-labels and `DomainName` does not.
    let mailbox = Mailbox::parse(&format!("postmaster@{}", name.trim())).ok()?;
    Some(mailbox.domain()?.as_str().to_owned())
}

/// Returns the elements of an array. Any other value is a list of one, and `null` a list of none.
pub(super) fn list(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(all) => all,
        one => std::slice::from_ref(one),
    }
}

/// Reads a string, a number, or the first element of an array as printable text.
pub(super) fn text(value: &Value) -> Option<String> {
    match list(value).first()? {
        Value::String(text) => printable(text),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

pub(super) fn domain(value: &Value) -> Option<String> {
    domain_name(list(value).first()?.as_str()?)
}

/// Reads a whole number, also from `"3"` or `3.0`. Anything else counts as zero.
pub(super) fn count(value: &Value) -> u64 {
    let whole = |text: String| text.trim_end_matches(".0").parse().ok();
    text(value).and_then(whole).unwrap_or(0)
}

/// Reads a time as seconds since the epoch. A time without a zone is in UTC.
pub(super) fn seconds(value: &Value) -> Option<i64> {
    let text = text(value)?;
    let without_zone = || {
        Offset::UTC
            .to_timestamp(text.parse::<DateTime>().ok()?)
            .ok()
    };
    let numeric = || Timestamp::from_second(text.parse().ok()?).ok();
    let time = text.parse().ok().or_else(without_zone).or_else(numeric);
    time.map(Timestamp::as_second)
}
