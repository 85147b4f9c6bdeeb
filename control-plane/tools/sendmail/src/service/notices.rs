//! Decides when root is told about refused mail: at once, and then at most once an hour for each account.
use crate::{
    compose::Untold,
    envelope::{Refusal, SpoolId, Uid, User},
};
use jiff::Timestamp;
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

const INTERVAL: Duration = Duration::from_secs(3600);

#[derive(Debug)]
struct Account {
    /// The earliest time for the next notice.
    next: Instant,
    untold: Option<Untold>,
}

/// The accounts that have had mail refused. Each has one entry of a bounded size.
#[derive(Debug, Default)]
pub(super) struct Notices {
    accounts: HashMap<Uid, Account>,
    is_changed: bool,
}

/// An account as it is saved, with `next` in seconds since the epoch.
type Saved = (Uid, i64, Option<Untold>);

impl Notices {
    /// Reads what [`Self::save`] has returned. Anything else counts as no refusals.
    pub(super) fn restore(saved: &[u8], now: Instant, wall: Timestamp) -> Self {
        let account = |(uid, next_s, untold): Saved| {
            let wait = Duration::from_secs(next_s.saturating_sub(wall.as_second()).try_into().unwrap_or(0));
            (uid, Account { next: now + wait.min(INTERVAL), untold })
        };
        let saved: Vec<Saved> = serde_json::from_slice(saved).unwrap_or_default();
        Self { accounts: saved.into_iter().map(account).collect(), is_changed: false }
    }

    /// Returns the state for the next service, unless it is the same as at the last call.
    pub(super) fn save(&mut self, now: Instant, wall: Timestamp) -> Option<Vec<u8>> {
        let saved = |(uid, account): (&Uid, &Account)| -> Saved {
            let wait_s = account.next.saturating_duration_since(now).as_secs();
            (*uid, wall.as_second().saturating_add_unsigned(wait_s), account.untold.clone())
        };
        let is_changed = std::mem::take(&mut self.is_changed);
        is_changed.then(|| serde_json::to_vec(&Vec::from_iter(self.accounts.iter().map(saved))).ok())?
    }

    /// Notes the refusals of one message, which has no `id` if it is lost.
    pub(super) fn add(&mut self, owner: &User, id: Option<SpoolId>, refusals: &[Refusal], now: Instant) {
        let account = self.accounts.entry(owner.uid).or_insert(Account { next: now, untold: None });
        self.is_changed = true;
        account.untold.get_or_insert_with(|| Untold::new(owner.clone())).add(id, refusals);
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.accounts.values().filter(|account| account.untold.is_some()).map(|account| account.next).min()
    }

    /// Returns what root is to be told now. An account whose last notice `is_waiting` in the spool gets no second one yet.
    pub(super) fn take_due(&mut self, now: Instant, is_waiting: impl Fn(Uid) -> bool) -> Vec<Untold> {
        self.is_changed = true;
        let due = self.accounts.iter_mut().filter(|(_, account)| account.untold.is_some() && account.next <= now);
        let take = |(uid, account): (&Uid, &mut Account)| {
            account.next = now + INTERVAL;
            account.untold.take_if(|_| !is_waiting(*uid))
        };
        due.filter_map(take).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_account_causes_one_notice_an_hour_and_no_refusal_goes_untold_across_restarts() {
        let user = |uid| User { uid: Uid(uid), name: format!("u{uid}") };
        let refusals = [Refusal::of_text("a", "no")];
        let now = Instant::now();
        let mut notices = Notices::default();
        notices.add(&user(3), None, &refusals, now);
        notices.take_due(now, |_| false);
        let wall = Timestamp::UNIX_EPOCH + INTERVAL / 2;
        notices = Notices::restore(&notices.save(now, Timestamp::UNIX_EPOCH).unwrap_or_default(), now, wall);
        let counts = [1, 1, 2, 3].map(|uid| {
            notices.add(&user(uid), None, &refusals, now);
            notices = Notices::restore(&notices.save(now, wall).unwrap_or_default(), now, wall);
            notices.take_due(now, |_| false).len()
        });
        assert_eq!((counts, notices.next_due()), ([1, 0, 1, 0], Some(now + INTERVAL / 2)));
        assert_eq!(notices.take_due(now + INTERVAL, |uid| uid == Uid(3)).len(), 1);
        assert_eq!(notices.take_due(now + INTERVAL * 2, |_| false)[0].owner, user(3));
        assert_eq!(notices.next_due(), None);
    }
}
