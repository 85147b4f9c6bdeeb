//! Finds the queued mail that needs an administrator: what has been deferred for too long, and what is held.
//!
//! Like the queue summary, this reads only the delivery index, and holds its lock for a short time at once.
use super::{Dispatch, summary::PART};
use sealane_policy::PolicySnapshot;
use sealane_scheduler::{BlockReason, Survey, Trouble, split_destination};
use sealane_types::{DomainName, MessageId, classifier::Cause};
use sealane_wire::{
    Origin, is_hold_ending,
    v1::{self, recipient_record::State},
};
use std::{collections::BTreeMap, sync::atomic::Ordering};

/// Maximum number of undeliverable bounces that are kept in the shards of one leader.
const MAX_KEPT_BOUNCES: u64 = 1000;

/// Returns what is amiss with the recipient at `index`, for the delivery index.
pub(super) fn of(m: &v1::MessageRecord, index: usize, r: &v1::RecipientRecord) -> Trouble {
    if r.state() == State::Held {
        return match () {
            () if m.is_kept_bounce(r) => Trouble::KeptBounce,
            () if m.is_held_copy(index, r) || m.is_held_after_relay_deaths() => Trouble::HeldByCluster,
            () if r.is_in_quarantine() => Trouble::HeldByCluster,
            () => Trouble::None,
        };
    }
    let is_notice = m.entry.as_ref().and_then(v1::EntryRecord::origin) == Some(Origin::Notice);
    match &r.last_reply {
        Some(reply) if reply.awaits_recipient() => Trouble::AwaitsRecipient,
        // A notice must cause no further one, and no notice may show that a message was decrypted.
        Some(reply) if !is_notice && !reply.is_secret => {
            Trouble::Deferred(Cause::from_name(&reply.cause).unwrap_or(Cause::Other))
        }
        _ => Trouble::None,
    }
}

/// Whether the site answers for a deferral with this cause. A stranger's full mailbox or dead server is not its concern.
fn is_our_concern(policy: &PolicySnapshot, destination: &str, cause: Cause) -> bool {
    use Cause::{
        Blocked, Dns, Greylisted, Local, MailboxDisabled, MailboxFull, Reputation, ReverseDns, SenderAuthentication,
        UnknownDomain, UnknownRecipient,
    };
    let (domain, rule) = split_destination(destination);
    if DomainName::parse(domain).is_ok_and(|domain| policy.domains().serves(&domain)) {
        return true;
    }
    if rule.is_none() && policy.destination(domain).is_mx_only() {
        return matches!(cause, Local | Blocked | Reputation | ReverseDns | SenderAuthentication);
    }
    // No probe shows that the route of a Flow rule has no address.
    if rule.is_some() && cause == Dns {
        return true;
    }
    // A smart host passes these on from the recipient's domain.
    !matches!(cause, UnknownRecipient | MailboxFull | MailboxDisabled | UnknownDomain | Dns | Greylisted)
}

/// The messages for one destination that are overdue for one cause.
#[derive(Debug)]
pub(super) struct Overdue {
    pub(super) count: u64,
    pub(super) oldest: MessageId,
}

/// The mail that needs an administrator, in the shards that this node leads.
#[derive(Debug, Default)]
pub(crate) struct Troubles {
    /// By destination and the name of the cause.
    pub(super) overdue: BTreeMap<(String, &'static str), Overdue>,
    held_by_cluster: u64,
    kept_bounces: u64,
    expiring_holds: u64,
}

impl Troubles {
    pub(crate) fn overdue_by_cause(&self) -> BTreeMap<&str, u64> {
        let mut all = BTreeMap::new();
        for ((_, cause), overdue) in &self.overdue {
            *all.entry(*cause).or_default() += overdue.count;
        }
        all
    }

    pub(crate) fn held_by_cause(&self) -> [(&'static str, u64); 3] {
        [("cluster", self.held_by_cluster), ("bounce", self.kept_bounces), ("expiring", self.expiring_holds)]
    }
}

impl Dispatch {
    /// Walks the delivery index.
    pub(crate) fn troubles(&self) -> Troubles {
        let rules = self.rules();
        let now = self.now();
        let due_ms = now.wall_ms.saturating_sub(rules.policy.notices().effective_grace_ms());
        let mut troubles = Troubles::default();
        // The cause is `None` for mail that is due, and has had no attempt.
        let mut old: BTreeMap<String, Vec<(Option<Cause>, Overdue)>> = BTreeMap::new();
        let mut visit = |item: Survey<'_>| {
            let is_held = item.is_held || rules.holds.contains_key(split_destination(item.destination).0);
            let expires_ms = now.wall_ms.saturating_add(item.expires_ms.saturating_sub(now.steady_ms));
            let cause = match item.trouble {
                Trouble::KeptBounce => return troubles.kept_bounces += 1,
                Trouble::HeldByCluster => return troubles.held_by_cluster += 1,
                _ if is_held => {
                    let is_ending = is_hold_ending(item.id.time_ms(), expires_ms, now.wall_ms);
                    return troubles.expiring_holds += u64::from(is_ending);
                }
                _ if item.id.time_ms() > due_ms => return,
                Trouble::Deferred(cause) => Some(cause),
                Trouble::None if item.is_due => None,
                Trouble::None | Trouble::AwaitsRecipient => return,
            };
            let Some(causes) = old.get_mut(item.destination) else {
                return drop(
                    old.insert(item.destination.to_owned(), vec![(cause, Overdue { count: 1, oldest: item.id })]),
                );
            };
            match causes.iter_mut().find(|(known, _)| *known == cause) {
                Some((_, overdue)) => {
                    overdue.count += 1;
                    overdue.oldest = std::cmp::min_by_key(overdue.oldest, item.id, |id| id.time_ms());
                }
                None => causes.push((cause, Overdue { count: 1, oldest: item.id })),
            }
        };
        let mut from = Some(0);
        while let Some(at) = from {
            from = self.index().scheduler.survey(at, PART, &mut visit);
        }
        for (destination, causes) in old {
            for (cause, overdue) in causes {
                let name = match cause {
                    Some(cause) if is_our_concern(&rules.policy, &destination, cause) => cause.name(),
                    // No relay has the source address or the version that this mail needs.
                    None if self.index().scheduler.block(&destination, now.steady_ms, &rules)
                        == BlockReason::Stranded =>
                    {
                        Cause::Local.name()
                    }
                    _ => continue,
                };
                troubles.overdue.insert((destination.clone(), name), overdue);
            }
        }
        self.0.kept_bounces.store(troubles.kept_bounces, Ordering::Relaxed);
        troubles
    }

    /// Counts a bounce that is to be kept, and returns whether there is room for it.
    pub(crate) fn admit_kept_bounce(&self) -> bool {
        self.0.kept_bounces.fetch_add(1, Ordering::Relaxed) < MAX_KEPT_BOUNCES
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_strangers_fault_is_no_concern_but_every_deferral_for_a_served_domain_is() {
        let yaml = "kind: Domain\nname: own.example\n---\nkind: Destination\nname: via.example\nroute: smart.example";
        let policy = PolicySnapshot::new(1, sealane_policy::parse_with_passwords(yaml, "t").unwrap().0).unwrap();
        let concerns = |cause| ["own.example", "via.example", "far.example"].map(|d| is_our_concern(&policy, d, cause));
        assert_eq!(concerns(Cause::MailboxFull), [true, false, false]);
        assert_eq!(concerns(Cause::Unreachable), [true, true, false]);
        assert_eq!(concerns(Cause::Blocked), [true, true, true]);
    }
}
