//! Dates, for people and for header fields.
//!
//! The rules of time zones are compiled in, so that all nodes write the same date and need no system
//! files. Such rules age. A date therefore always states its offset from UTC, and names the right
//! instant even after a country has changed its clocks.
use crate::Language;
use chrono::{DateTime, Datelike, Offset, Timelike, Utc};
use chrono_tz::{TZ_VARIANTS, Tz};

const WEEKDAYS: [(&str, &str); 7] = [
    ("Monday", "Montag"),
    ("Tuesday", "Dienstag"),
    ("Wednesday", "Mittwoch"),
    ("Thursday", "Donnerstag"),
    ("Friday", "Freitag"),
    ("Saturday", "Samstag"),
    ("Sunday", "Sonntag"),
];
const MONTHS: [(&str, &str); 12] = [
    ("January", "Januar"),
    ("February", "Februar"),
    ("March", "März"),
    ("April", "April"),
    ("May", "Mai"),
    ("June", "Juni"),
    ("July", "Juli"),
    ("August", "August"),
    ("September", "September"),
    ("October", "Oktober"),
    ("November", "November"),
    ("December", "Dezember"),
];
/// The last second of the year 9999. Later times are written as this one.
const MAX_SECONDS: i64 = 253_402_300_799;

/// A zone of the IANA time zone database. The default is UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeZone(Tz);

impl Default for TimeZone {
    fn default() -> Self {
        Self(Tz::UTC)
    }
}

impl TimeZone {
    /// Finds a zone by its name in any letter case, such as "Europe/Berlin".
    pub fn named(name: &str) -> Option<Self> {
        let mut zones = TZ_VARIANTS.iter().copied().map(Self);
        zones.find(|zone| zone.name().eq_ignore_ascii_case(name))
    }

    /// Returns the name as the database spells it.
    pub fn name(self) -> &'static str {
        self.0.name()
    }
}

fn instant(seconds: u64) -> DateTime<Utc> {
    let seconds = i64::try_from(seconds).map_or(MAX_SECONDS, |s| s.min(MAX_SECONDS));
    DateTime::from_timestamp(seconds, 0).unwrap_or_default()
}

/// Formats a time for the Date field (RFC 5322 section 3.3).
pub(crate) fn for_header(seconds: u64) -> String {
    let date = instant(seconds).format("%a, %d %b %Y %H:%M:%S +0000");
    date.to_string()
}

pub(crate) fn for_people(seconds: u64, language: Language, zone: TimeZone) -> String {
    let local = instant(seconds).with_timezone(&zone.0);
    let name = |(english, german): (&'static str, &'static str)| language.pick(english, german);
    let weekday = name(WEEKDAYS[local.weekday().num_days_from_monday() as usize]);
    let month = name(MONTHS[local.month0() as usize]);
    let day = local.day();
    let year = local.year();
    let time = format!("{:02}:{:02}", local.hour(), local.minute());
    let zone = if zone == TimeZone::default() {
        "UTC".to_owned()
    } else {
        let offset = offset(local.offset().fix().local_minus_utc());
        format!("({}, {offset})", zone.name())
    };
    match language {
        Language::English => format!("{weekday}, {day} {month} {year}, {time} {zone}"),
        Language::German => format!("{weekday}, {day}. {month} {year}, {time} Uhr {zone}"),
    }
}

/// Formats an offset of so many seconds east of UTC, such as "UTC+5:30".
fn offset(seconds: i32) -> String {
    let sign = if seconds < 0 { '-' } else { '+' };
    let minutes = seconds.unsigned_abs() / 60;
    match (minutes / 60, minutes % 60) {
        (hours, 0) => format!("UTC{sign}{hours}"),
        (hours, minutes) => format!("UTC{sign}{hours}:{minutes:02}"),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use Language::{English, German};

    /// 2026-11-23T12:00:00Z.
    const NOON: u64 = 1_795_435_200;
    /// 2026-03-29T01:00:00Z, when summer time begins in Europe.
    const SUMMER: u64 = 1_774_746_000;

    #[test]
    fn a_date_follows_its_zone_and_states_the_offset() {
        let date = |at, language, zone| for_people(at, language, TimeZone::named(zone).unwrap());
        assert_eq!(date(NOON + 59, English, "utc"), "Monday, 23 November 2026, 12:00 UTC");
        assert_eq!(
            date(SUMMER - 1, German, "europe/berlin"),
            "Sonntag, 29. März 2026, 01:59 Uhr (Europe/Berlin, UTC+1)"
        );
        assert_eq!(date(SUMMER, German, "Europe/Berlin"), "Sonntag, 29. März 2026, 03:00 Uhr (Europe/Berlin, UTC+2)");
        assert_eq!(
            date(NOON, English, "America/St_Johns"),
            "Monday, 23 November 2026, 08:30 (America/St_Johns, UTC-3:30)"
        );
        assert_eq!(
            date(NOON, English, "Pacific/Auckland"),
            "Tuesday, 24 November 2026, 01:00 (Pacific/Auckland, UTC+13)"
        );
        assert!(date(u64::MAX, English, "UTC").contains("31 December 9999"));
        assert_eq!(TimeZone::named("Berlin"), None);
        assert_eq!(for_header(NOON), "Mon, 23 Nov 2026 12:00:00 +0000");
    }
}
