//! Brakes, which hold the mail of a login that has exceeded its limit.
//!
//! ```text
//! relay: counts, and marks mail past the limit ──► shard leader: holds it ──► group 0: the brake is on
//!    ▲▼                                                                              │
//! every node: adds the relays' counts up           every shard leader: holds all mail of that login
//! ```
//!
//! The hold is not written to a message, but follows from its entry record and from group 0. So a brake ends with one
//! log entry however much it holds, and it neither lifts another hold nor is lifted by another release.
pub(crate) mod counts;
pub(crate) mod trips;

use sealane_state_machine::queries::StoredMessage;
use sealane_wire::v1::{self, recipient_record::State};
use std::collections::HashMap;

/// The records of group 0, as this node's replica has them.
#[derive(Debug, Default)]
pub(crate) struct Brakes {
    records: HashMap<v1::SenderLogin, v1::BrakeRecord>,
    is_any_on: bool,
}

impl Brakes {
    pub(crate) fn new(records: Vec<v1::BrakeRecord>) -> Self {
        let is_any_on = records.iter().any(|record| record.trip.is_some());
        let records = records.into_iter().filter_map(|record| Some((record.login.clone()?, record)));
        Self { records: records.collect(), is_any_on }
    }

    pub(crate) fn is_any_on(&self) -> bool {
        self.is_any_on
    }

    /// Returns the brakes that are on.
    pub(crate) fn tripped(&self) -> impl Iterator<Item = (&v1::SenderLogin, &v1::BrakeRecord)> {
        self.records.iter().filter(|(_, record)| record.trip.is_some())
    }

    /// Returns the record of a login's brake, if that is on.
    pub(crate) fn of(&self, login: &v1::SenderLogin) -> Option<&v1::BrakeRecord> {
        self.records.get(login).filter(|record| record.trip.is_some())
    }

    pub(crate) fn ended_ms(&self, login: &v1::SenderLogin) -> u64 {
        self.records.get(login).map_or(0, |record| record.ended_ms)
    }

    /// Whether `other` holds the same mail.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        let state = |brakes: &Self, login| (brakes.of(login).is_some(), brakes.ended_ms(login));
        self.records.keys().chain(other.records.keys()).all(|login| state(self, login) == state(other, login))
    }

    /// Returns the login of a message if its brake holds it.
    pub(crate) fn holding(&self, entry: Option<&v1::EntryRecord>) -> Option<v1::SenderLogin> {
        let entry = entry.filter(|entry| self.is_any_on || entry.over_limit_since_ms > 0)?;
        entry.login().filter(|login| self.records.get(login).unwrap_or(&v1::BrakeRecord::default()).holds(entry))
    }

    /// Makes a copy in memory look as if its waiting recipients were held, if a brake holds it. Returns that login.
    pub(crate) fn apply(&self, m: &mut StoredMessage) -> Option<v1::SenderLogin> {
        let login = self.holding(m.record.entry.as_ref())?;
        m.recipients.iter_mut().filter(|r| r.state() == State::Waiting).for_each(|r| r.set_state(State::Held));
        Some(login)
    }

    /// Like [`Self::apply`], for the record that searches and `message show` read.
    pub(crate) fn apply_to_history(&self, m: &mut v1::MessageHistory) {
        let Some(login) = self.holding(m.entry.as_ref()).filter(|_| m.ended_at_ms == 0) else { return };
        m.recipients.iter_mut().filter(|r| r.state() == State::Waiting).for_each(|r| r.set_state(State::Held));
        let separator = if m.hold.is_empty() { "" } else { "; " };
        m.hold += &format!("{separator}the brake of {login}");
    }

    /// Keeps a relay whose clock is ahead from marking mail so that the end of the brake would not release it.
    pub(crate) fn limit_mark(&self, entry: &mut v1::EntryRecord, now_ms: u64) {
        if entry.over_limit_since_ms > now_ms {
            let ended_ms = entry.login().map_or(0, |login| self.ended_ms(&login));
            entry.over_limit_since_ms = entry.over_limit_since_ms.min(now_ms.max(ended_ms));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_brake_holds_all_mail_of_its_login_and_its_end_cancels_older_counts() {
        let record = |user, is_on: bool| v1::BrakeRecord {
            login: v1::SenderLogin::new("users", user),
            trip: is_on.then(Default::default),
            ended_ms: 100,
            ..Default::default()
        };
        let brakes = Brakes::new(vec![record("ann", true), record("bob", false)]);
        for (submitter, user, over_limit_since_ms, is_held) in [
            ("users", "Ann", 0, true),
            ("others", "ann", 0, false),
            ("users", "", 0, false),
            ("users", "bob", 0, false),
            ("users", "bob", 99, false),
            ("users", "bob", 100, true),
            ("users", "cid", 1, true),
            ("", "", 1, false),
        ] {
            let (submitter, user) = (submitter.to_owned(), user.to_owned());
            let entry = v1::EntryRecord { submitter, user, over_limit_since_ms, ..Default::default() };
            assert_eq!(brakes.holding(Some(&entry)).is_some(), is_held, "{entry:?}");
        }
    }
}
