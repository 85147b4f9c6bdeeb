//! Times and durations.
use askama::filters::HtmlSafe;
use jiff::Timestamp;
use sealane_types::DAY_SECONDS;
use std::fmt;

/// A time as a `<time>` element. It is written in UTC, and the script turns it into local time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Time {
    /// `None` if the time is unknown, which is shown as a dash.
    at: Option<Timestamp>,
    format: Format,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    Full,
    Relative,
    Clock,
    Day,
}

impl Time {
    /// Takes milliseconds since 1970. As in the protocol, 0 means unknown.
    pub fn from_ms(ms: u64) -> Self {
        let ms = i64::try_from(ms).ok().filter(|ms| *ms > 0);
        Self { at: ms.and_then(|ms| Timestamp::from_second(ms / 1000).ok()), format: Format::Full }
    }

    /// Shows the time as "5 minutes ago" or "in 2 hours".
    pub fn relative(self) -> Self {
        let format = Format::Relative;
        Self { format, ..self }
    }

    /// Shows only the hour and the minute.
    pub fn clock(self) -> Self {
        let format = Format::Clock;
        Self { format, ..self }
    }

    /// Shows only the UTC date, in every time zone.
    pub fn day(self) -> Self {
        let format = Format::Day;
        Self { format, ..self }
    }

    pub(super) fn rfc3339(self) -> String {
        self.at.map(|at| at.to_string()).unwrap_or_default()
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(at) = self.at else {
            return f.write_str("–");
        };
        let (name, pattern) = match self.format {
            Format::Full => ("full", "%Y-%m-%d %H:%M:%S"),
            Format::Relative => ("relative", "%Y-%m-%d %H:%M:%S"),
            Format::Clock => ("clock", "%H:%M"),
            Format::Day => return write!(f, "{}", at.strftime("%b %-d")),
        };
        let text = at.strftime(pattern);
        write!(f, r#"<time datetime="{at}" data-format="{name}">{text} UTC</time>"#)
    }
}

impl HtmlSafe for Time {}

/// A duration in milliseconds, shown in its largest useful unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Age(pub u64);

impl fmt::Display for Age {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 / 1000 {
            seconds @ 0..120 => write!(f, "{seconds} s"),
            seconds @ 120..7200 => write!(f, "{} min", seconds / 60),
            seconds @ 7200..172_800 => write!(f, "{} h", seconds / 3600),
            seconds => write!(f, "{} days", seconds / DAY_SECONDS),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_readable_without_the_script_and_an_unknown_one_is_a_dash() {
        assert_eq!(
            Time::from_ms(1_700_000_000_999).to_string(),
            r#"<time datetime="2023-11-14T22:13:20Z" data-format="full">2023-11-14 22:13:20 UTC</time>"#
        );
        for unknown in [0, 1 << 60, u64::MAX] {
            assert_eq!(Time::from_ms(unknown).relative().to_string(), "–");
        }
    }

    #[test]
    fn a_duration_changes_its_unit_at_two() {
        let texts = [119, 120, 7200, 172_800].map(|seconds| Age(seconds * 1000).to_string());
        assert_eq!(texts, ["119 s", "2 min", "2 h", "2 days"]);
    }
}
