//! Hours and days. A day is one of UTC, and always has 86,400 seconds, as in Unix time.

pub const HOUR_MS: u64 = 60 * 60 * 1000;
pub const DAY_MS: u64 = 24 * HOUR_MS;
pub const DAY_SECONDS: u64 = DAY_MS / 1000;

/// Returns the day, counted from 1970-01-01, of a time in Unix milliseconds.
pub fn day_of(at_ms: u64) -> u32 {
    u32::try_from(at_ms / DAY_MS).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_begins_at_midnight_utc_and_the_last_one_never_ends() {
        assert_eq!([0, 86_399_999, 86_400_000, u64::MAX].map(day_of), [0, 0, 1, u32::MAX]);
    }
}
