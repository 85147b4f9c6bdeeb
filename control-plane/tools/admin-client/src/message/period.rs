//! The times that begin and end the period of a search.
use jiff::{
    Timestamp,
    civil::{Date, DateTime},
    tz::TimeZone,
};
use sealane_runtime::{config::ConfigSpan, world::now_ms};
use sealane_types::DAY_MS;

/// Parses the start of a period into Unix milliseconds.
pub fn since(text: &str) -> Result<u64, String> {
    parse(text, now_ms()).map(|(start_ms, _)| start_ms)
}

/// Parses the exclusive end of a period into Unix milliseconds. A day is included as a whole.
pub fn until(text: &str) -> Result<u64, String> {
    // In a request, 0 means that there is no end.
    parse(text, now_ms()).map(|(start_ms, length_ms)| (start_ms + length_ms).max(1))
}

/// Returns the start of the current day in UTC, in Unix milliseconds.
pub fn today_ms() -> u64 {
    midnight_before(now_ms())
}

fn midnight_before(at_ms: u64) -> u64 {
    at_ms - at_ms % DAY_MS
}

/// Returns the time that `text` names, and its length: a day for a date, and otherwise none.
fn parse(text: &str, now_ms: u64) -> Result<(u64, u64), String> {
    let text = text.trim();
    let in_ms = |at: Timestamp| u64::try_from(at.as_millisecond()).unwrap_or(0);
    for (name, ago_ms) in [("today", 0), ("yesterday", DAY_MS)] {
        if text.eq_ignore_ascii_case(name) {
            return Ok((midnight_before(now_ms).saturating_sub(ago_ms), DAY_MS));
        }
    }
    if let Ok(ConfigSpan(ago)) = text.parse() {
        let ago_ms = u64::try_from(ago.as_millis()).unwrap_or(u64::MAX);
        return Ok((now_ms.saturating_sub(ago_ms), 0));
    }
    if let Ok(at) = text.parse::<Timestamp>() {
        return Ok((in_ms(at), 0));
    }
    // The parser of dates would also take a date with a time, and ignore the time.
    let (civil, length_ms) = if text.contains([' ', 'T', 't']) {
        (text.parse::<DateTime>(), 0)
    } else {
        (text.parse::<Date>().map(DateTime::from), DAY_MS)
    };
    match civil.and_then(|civil| civil.to_zoned(TimeZone::UTC)) {
        Ok(at) => Ok((in_ms(at.timestamp()), length_ms)),
        Err(_) => Err("write how long ago, such as 30m or 2d; a day or a time in UTC, such as \
             today, yesterday, 2026-03-01 or \"2026-03-01 14:30\"; or 2026-03-01T14:30+01:00"
            .to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_an_age_a_day_or_a_moment() {
        const HOUR_MS: u64 = 3_600_000;
        for (text, expected) in [
            ("2h", Some((9 * DAY_MS - 2 * HOUR_MS, 0))),
            ("99d", Some((0, 0))),
            (" 1970-01-02 ", Some((DAY_MS, DAY_MS))),
            ("1970-01-02 01:00", Some((DAY_MS + HOUR_MS, 0))),
            ("1970-01-02T01:00+01:00", Some((DAY_MS, 0))),
            ("1970-01-01T00:00:01.5Z", Some((1500, 0))),
            ("1970-02-30", None),
            ("Yesterday", Some((8 * DAY_MS, DAY_MS))),
            ("tomorrow", None),
        ] {
            assert_eq!(parse(text, 9 * DAY_MS).ok(), expected, "{text}");
        }
        assert_eq!(parse("today", 2 * DAY_MS - 1), Ok((DAY_MS, DAY_MS)));
        assert_eq!(until("1970-01-02"), Ok(2 * DAY_MS));
    }
}
