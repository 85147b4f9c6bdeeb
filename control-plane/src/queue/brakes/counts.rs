//! The recipients that all relays have counted for each login. They are only in memory, but every node has them.
use sealane_policy::PolicySnapshot;
use sealane_wire::{Tally, v1};
use std::collections::HashMap;

/// Maximum number of logins. Beyond it, each relay counts a further login alone.
const MAX_LOGINS: usize = 1 << 17;
/// How often the logins whose count has run out are removed, in milliseconds.
const SWEEP_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(crate) struct Counts {
    tallies: HashMap<v1::SenderLogin, Tally>,
    swept_ms: u64,
}

impl Counts {
    /// Adds what a relay has counted for a login whose brake last ended at `ended_ms`, and returns the sum.
    pub(crate) fn add(
        &mut self,
        policy: &PolicySnapshot,
        counted: &v1::CountedLogin,
        ended_ms: u64,
        now_ms: u64,
    ) -> Option<v1::RecipientCount> {
        self.sweep(policy, now_ms);
        let login = counted.login.as_ref()?;
        let limit = policy.submitters().brake(&login.submitter)?;
        let known = counted.known.filter(|known| known.since_ms >= ended_ms);
        let old = self.tallies.remove(login).filter(|tally| tally.count().since_ms >= ended_ms);
        let mut tally = old.unwrap_or_default();
        let recipients = if old.is_some() && known.is_some() { counted.recipients } else { 0 };
        tally.add(&limit, recipients, now_ms.max(ended_ms));
        if old.is_none() {
            tally.merge(known.unwrap_or_default());
        }
        if self.tallies.len() < MAX_LOGINS {
            self.tallies.insert(login.clone(), tally);
        }
        Some(tally.count())
    }

    fn sweep(&mut self, policy: &PolicySnapshot, now_ms: u64) {
        if now_ms.abs_diff(self.swept_ms) >= SWEEP_MS {
            self.swept_ms = now_ms;
            self.tallies.retain(|login, tally| {
                let Some(limit) = policy.submitters().brake(&login.submitter) else { return false };
                tally.add(&limit, 0, now_ms);
                !tally.is_empty()
            });
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn the_counts_of_relays_add_up_until_the_brake_is_ended() {
        let text = "kind: Submitter\nname: app\nnetworks: 10.0.0.1\nsenders: '*'\nbrake: { recipients: 9/1d }";
        let policy = PolicySnapshot::new(1, sealane_policy::parse_with_passwords(text, "t").unwrap().0).unwrap();
        let mut counts = Counts::default();
        // The first relay has counted more than it reports now, as after a restart of this node.
        for (recipients, level, since_ms, ended_ms, expected) in
            [(1, 4.0, 10, 0, 4.0), (3, 3.0, 20, 0, 7.0), (2, 9.0, 10, 30, 0.0), (1, 1.0, 30, 30, 1.0)]
        {
            let known = Some(v1::RecipientCount { level, since_ms });
            let counted = v1::CountedLogin { login: v1::SenderLogin::new("app", ""), recipients, known };
            assert_eq!(counts.add(&policy, &counted, ended_ms, 50).map(|count| count.level), Some(expected));
        }
    }
}
