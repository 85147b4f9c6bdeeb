//! The daily statement: the accounts of all submitters for one day, which the control plane signs.
//! docs/statements.md defines its text.
use crate::{Keys, PublicKey, SigningKey, note, plain, statement::date};
use jiff::{Timestamp, civil::Date, tz::Offset};
use sealane_records::{
    AccountHolder,
    v1::{BookAccount, UnknownPeriod},
};
use sealane_types::{DAY_SECONDS, day_of};
use std::{collections::BTreeMap, fmt, fmt::Write, str::FromStr};

/// The first line, which no other text that the trace key signs begins with.
const FIRST_LINE: &str = "sealane-statement/v1\n";

/// A day in UTC, counted from 1970-01-01. Its text is such as "2026-03-31".
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Day(pub u32);

/// A text that is not a [`Day`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a day: write year, month and day, such as 2026-03-31")]
pub struct DayError(String);

impl Day {
    /// Returns the day of a time in Unix milliseconds.
    pub fn of(at_ms: u64) -> Self {
        Self(day_of(at_ms))
    }
}

impl FromStr for Day {
    type Err = DayError;

    fn from_str(text: &str) -> Result<Self, DayError> {
        let days = || {
            // The parser would drop a time and its offset, which can mean another day in UTC.
            let date: Date = Some(text.trim()).filter(|t| t.len() <= 10)?.parse().ok()?;
            let midnight = Offset::UTC.to_timestamp(date.at(0, 0, 0, 0)).ok()?;
            u32::try_from(midnight.as_second() / DAY_SECONDS.cast_signed()).ok()
        };
        days().map(Self).ok_or_else(|| DayError(text.to_owned()))
    }
}

impl fmt::Display for Day {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let midnight = Timestamp::from_second(i64::from(self.0) * DAY_SECONDS.cast_signed());
        let midnight = Offset::UTC.to_datetime(midnight.unwrap_or(Timestamp::MAX));
        write!(f, "{}", midnight.date())
    }
}

/// The accounts of a cluster for one day.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Statement {
    /// The cluster's name.
    pub server: String,
    /// The cluster's id. A cluster that was restored from a backup has a new one.
    pub cluster_id: String,
    pub day: Day,
    /// Whether every shard has closed the day. Until then, its counts can change.
    pub is_closed: bool,
    /// When the statement was written, in Unix milliseconds.
    pub issued_ms: u64,
    /// When the daily accounts began, in Unix milliseconds, if that was on this day.
    pub counted_from_ms: Option<u64>,
    /// The periods between a backup and its restore that overlap the day. The counts lack whatever
    /// happened in them.
    pub unknown: Vec<UnknownPeriod>,
    /// The submitters to which the statement is limited. If there are none, it covers all mail.
    pub only: Vec<String>,
    /// The accounts that had mail. The text has their counts of recipients, and no others.
    pub accounts: BTreeMap<AccountHolder, BookAccount>,
}

/// Why a note proves no statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    #[error("it is not a statement from `sealane statement`")]
    NotAStatement,
    #[error("none of the given keys has signed it")]
    UntrustedKey,
    #[error("it was changed after it was signed")]
    Changed,
}

/// The lines of an account, in their order.
fn terms(account: &mut BookAccount) -> [(&'static str, &mut u64); 8] {
    [
        ("waiting-before", &mut account.waiting_before),
        ("accepted", &mut account.accepted),
        ("restored", &mut account.restored),
        ("delivered", &mut account.delivered),
        ("bounced", &mut account.bounced),
        ("deleted", &mut account.deleted),
        ("withdrawn", &mut account.withdrawn),
        ("waiting-after", &mut account.waiting_after),
    ]
}

fn holder_text(holder: &AccountHolder) -> String {
    match holder {
        AccountHolder::Submitter(name) => format!("submitter {name}"),
        AccountHolder::Unauthenticated => "unauthenticated".to_owned(),
        AccountHolder::Cluster => "cluster".to_owned(),
    }
}

fn parse_holder(text: &str) -> Option<AccountHolder> {
    Some(match text {
        "unauthenticated" => AccountHolder::Unauthenticated,
        "cluster" => AccountHolder::Cluster,
        _ => AccountHolder::Submitter(text.strip_prefix("submitter ")?.to_owned()),
    })
}

fn parse_time(text: &str) -> Option<u64> {
    u64::try_from(text.parse::<Timestamp>().ok()?.as_millisecond()).ok()
}

/// Parses an interval of ISO 8601, as "start/end".
fn parse_period(text: &str) -> Option<UnknownPeriod> {
    let (from, until) = text.split_once('/')?;
    Some(UnknownPeriod { from_ms: parse_time(from)?, until_ms: parse_time(until)? })
}

impl Statement {
    /// Whether every account balances.
    pub fn is_balanced(&self) -> bool {
        self.accounts.values().all(BookAccount::is_balanced)
    }

    /// Returns the statement as a signed note.
    pub fn sign(&self, key: &SigningKey) -> String {
        let mut text = FIRST_LINE.to_owned();
        let mut line = |name: &str, value: &str| {
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{name}: {}", plain(value, &[]));
        };
        line("server", &self.server);
        line("cluster", &self.cluster_id);
        line("day", &self.day.to_string());
        line("state", if self.is_closed { "closed" } else { "open" });
        line("issued", &date(self.issued_ms));
        if let Some(from_ms) = self.counted_from_ms {
            line("counted-from", &date(from_ms));
        }
        for period in &self.unknown {
            let from = date(period.from_ms);
            let until = date(period.until_ms);
            line("unknown", &format!("{from}/{until}"));
        }
        for submitter in &self.only {
            line("only", submitter);
        }
        for (holder, account) in &self.accounts {
            line("account", &holder_text(holder));
            let mut account = *account;
            for (name, count) in terms(&mut account) {
                line(name, &count.to_string());
            }
        }
        note::sign(&text, key)
    }

    /// Reads the statement in a note without checking its signature. Unknown lines are skipped.
    pub fn read(signed: &str) -> Option<Self> {
        let (text, _signatures) = note::split(signed)?;
        let mut statement = Self::default();
        let mut accounts: Vec<(AccountHolder, BookAccount)> = Vec::new();
        for line in text.strip_prefix(FIRST_LINE)?.lines() {
            let (name, value) = line.split_once(": ")?;
            match name {
                "server" => statement.server = value.to_owned(),
                "cluster" => statement.cluster_id = value.to_owned(),
                "day" => statement.day = value.parse().ok()?,
                "state" => statement.is_closed = value == "closed",
                "issued" => statement.issued_ms = parse_time(value)?,
                "counted-from" => statement.counted_from_ms = Some(parse_time(value)?),
                "unknown" => statement.unknown.push(parse_period(value)?),
                "only" => statement.only.push(value.to_owned()),
                "account" => accounts.push((parse_holder(value)?, BookAccount::default())),
                _ => {
                    let mut known = accounts.last_mut().into_iter().flat_map(|a| terms(&mut a.1));
                    if let Some((_, count)) = known.find(|(term, _)| *term == name) {
                        *count = value.parse().ok()?;
                    }
                }
            }
        }
        statement.accounts = accounts.into_iter().collect();
        Some(statement)
    }

    /// Verifies a note, and returns its statement and the one of `keys` that signed it.
    pub fn verify<'k>(signed: &str, keys: &'k Keys) -> Result<(Self, &'k PublicKey), VerifyError> {
        if !signed.starts_with(FIRST_LINE) {
            return Err(VerifyError::NotAStatement);
        }
        if let Some((_, key)) = note::open(signed, keys) {
            return Ok((Self::read(signed).ok_or(VerifyError::NotAStatement)?, key));
        }
        let (_, signatures) = note::split(signed).ok_or(VerifyError::Changed)?;
        let is_of_another_key = |line: &str| {
            note::split_line(line).is_some_and(|(name, hash, _)| {
                let mut trusted = keys.of_texts();
                !trusted.any(|key| key.name() == name && key.hash() == hash)
            })
        };
        if signatures.lines().all(is_of_another_key) {
            return Err(VerifyError::UntrustedKey);
        }
        Err(VerifyError::Changed)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    const TEXT: &str = "\
sealane-statement/v1
server: mail.example
cluster: c-1
day: 2026-03-31
state: closed
issued: 2026-04-01T00:00:00Z
account: submitter cluster
waiting-before: 1
accepted: 20
restored: 2
delivered: 9
bounced: 3
deleted: 5
withdrawn: 4
waiting-after: 4
";

    fn key(seed: u8) -> SigningKey {
        SigningKey::new("mail.example/trace", &[seed; 32]).unwrap()
    }

    fn statement() -> Statement {
        Statement::read(&note::sign(TEXT, &key(1))).unwrap()
    }

    #[test]
    fn a_day_is_a_date_without_a_time() {
        assert_eq!(" 2026-03-31\n".parse::<Day>(), Ok(Day(20_543)));
        assert_eq!(Day::of(20_544 * 86_400_000 - 1).to_string(), "2026-03-31");
        for bad in ["", "31.3.2026", "2026-02-30", "1969-12-31", "2026-03-31T23:00-05"] {
            assert!(bad.parse::<Day>().is_err(), "{bad}");
        }
    }

    #[test]
    fn the_text_stays_as_it_is_and_is_read_back() {
        let mut statement = statement();
        assert_eq!(statement.sign(&key(1)), note::sign(TEXT, &key(1)));
        assert!(statement.is_balanced());

        statement.counted_from_ms = Some(statement.issued_ms - 1);
        statement.only = vec!["a: b ".into()];
        statement.unknown = vec![UnknownPeriod { from_ms: 1, until_ms: 2000 }];
        let unbalanced = BookAccount { accepted: 1, ..Default::default() };
        for holder in [AccountHolder::Cluster, AccountHolder::Unauthenticated] {
            statement.accounts.insert(holder, unbalanced);
        }
        assert!(!statement.is_balanced());
        assert_eq!(Statement::read(&statement.sign(&key(1))), Some(statement));
    }

    #[test]
    fn a_name_cannot_add_a_line() {
        let mut statement = statement();
        statement.only = vec!["app\nstate: open".into()];
        let read = Statement::read(&statement.sign(&key(1))).unwrap();
        assert!(read.is_closed);
    }

    #[test]
    fn only_an_unchanged_statement_of_a_trusted_key_verifies() {
        let keys = Keys::from(key(1).public().clone());
        let verify = |note: &str| Statement::verify(note, &keys).map(|(found, _)| found);
        let signed = statement().sign(&key(1));
        assert_eq!(verify(&signed), Ok(statement()));
        let delivery = note::sign("sealane-delivery/v1\nserver: a\n", &key(1));
        for (note, why) in [
            (signed.replace(": 9", ": 8"), VerifyError::Changed),
            (TEXT.to_owned(), VerifyError::Changed),
            (statement().sign(&key(2)), VerifyError::UntrustedKey),
            (delivery, VerifyError::NotAStatement),
        ] {
            assert_eq!(verify(&note), Err(why), "{note}");
        }
    }
}
