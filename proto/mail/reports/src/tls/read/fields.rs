//! Values of a report's JSON, in whichever type the sender wrote them.
use crate::names::{domain_name, printable};
use jiff::{Timestamp, civil::DateTime, tz::Offset};
use serde_json::Value;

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
    let without_zone = || Offset::UTC.to_timestamp(text.parse::<DateTime>().ok()?).ok();
    let numeric = || Timestamp::from_second(text.parse().ok()?).ok();
    let time = text.parse().ok().or_else(without_zone).or_else(numeric);
    time.map(Timestamp::as_second)
}
