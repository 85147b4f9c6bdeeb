//! Decides when root is told about refused mail: at once, and then at most once an hour for each account.
use crate::{
    compose::Untold,
    envelope::{Refusal, SpoolId, Uid, User},
};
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
pub(super) struct Notices(HashMap<Uid, Account>);

impl Notices {
    /// Notes a refusal from before the start of this service, of which root may have been told at that time.
    pub(super) fn assume_told(&mut self, owner: Uid, age: Duration, now: Instant) {
        let account = self.0.entry(owner).or_insert(Account { next: now, untold: None });
        account.next = account.next.max(now + INTERVAL.saturating_sub(age));
    }

    /// Notes the refusals of one message, which has no `id` if it is lost.
    pub(super) fn add(&mut self, owner: &User, id: Option<SpoolId>, refusals: &[Refusal], now: Instant) {
        let account = self.0.entry(owner.uid).or_insert(Account { next: now, untold: None });
        account.untold.get_or_insert_with(|| Untold::new(owner.clone())).add(id, refusals);
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.0.values().filter(|account| account.untold.is_some()).map(|account| account.next).min()
    }

    /// Returns what root is to be told now. An account whose last notice `is_waiting` in the spool gets no second one yet.
    pub(super) fn take_due(&mut self, now: Instant, is_waiting: impl Fn(Uid) -> bool) -> Vec<Untold> {
        let due = self.0.iter_mut().filter(|(_, account)| account.untold.is_some() && account.next <= now);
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
    fn each_account_causes_one_notice_an_hour_and_no_refusal_goes_untold() {
        let user = |uid| User { uid: Uid(uid), name: format!("u{uid}") };
        let refusals = [Refusal::of_text("a", "no")];
        let now = Instant::now();
        let mut notices = Notices::default();
        notices.assume_told(Uid(3), INTERVAL / 2, now);
        let counts = [1, 1, 2, 3].map(|uid| {
            notices.add(&user(uid), None, &refusals, now);
            notices.take_due(now, |_| false).len()
        });
        assert_eq!((counts, notices.next_due()), ([1, 0, 1, 0], Some(now + INTERVAL / 2)));
        assert_eq!(notices.take_due(now + INTERVAL, |uid| uid == Uid(3)).len(), 1);
        assert_eq!(notices.take_due(now + INTERVAL * 2, |_| false)[0].owner, user(3));
        assert_eq!(notices.next_due(), None);
    }
}
