//! Revokes expired leases, and holds a message if too many relays have died while delivering it.
//!
//! The state machine only counts the deaths. The leader holds a message with the operator's
//! command, and does so while the message is still leased, so that no other relay gets it in
//! between.
use super::{Dispatch, index::LeaseToRevoke};
use crate::raft::Group;
use bytes::Bytes;
use sealane_state_machine::queries::{self, StoredMessage};
use sealane_wire::{
    RELAY_DEATH_HOLD,
    v1::{self, command::Op, recipient_record::State},
};
use std::num::NonZeroU32;

/// The actor of these holds in the audit.
const ACTOR: &str = "control-plane";

/// What an expired lease means for its message.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// The holder is not known to be dead.
    Silent,
    /// The holder died, and that is counted.
    Died,
    /// The holder died, and this death reaches the limit, so the message is held with this reason.
    Hold(String),
}

/// Judges an expired lease. `died` tells whether the holder with that name is dead.
fn verdict(
    message: &StoredMessage,
    lease: &LeaseToRevoke,
    max_deaths: NonZeroU32,
    died: impl Fn(&str) -> bool,
) -> Verdict {
    let leased = message
        .recipients
        .iter()
        .filter(|r| r.state() == State::Leased && r.epoch == lease.epoch && r.lease_until_ms == lease.until_ms);
    let Some(worst) = leased.max_by_key(|r| r.dead_holders) else {
        return Verdict::Silent;
    };
    if !died(&worst.holder) {
        return Verdict::Silent;
    }
    let deaths = worst.dead_holders.saturating_add(1);
    // An existing hold keeps its reason.
    if deaths < max_deaths.get() || !message.record.hold.is_empty() {
        return Verdict::Died;
    }
    Verdict::Hold(match deaths {
        1 => format!("a relay node {RELAY_DEATH_HOLD} ({})", worst.holder),
        n => format!("{n} relay nodes {RELAY_DEATH_HOLD} (last: {})", worst.holder),
    })
}

impl Dispatch {
    /// Revokes these leases. If that fails, the index reports them as expired again ten seconds
    /// later.
    pub(super) async fn revoke(self, group: Group, leases: Vec<LeaseToRevoke>) {
        let mut silent = Vec::new();
        let mut dead = Vec::new();
        for lease in &leases {
            match self.judge(&group, lease) {
                Verdict::Silent => silent.push(lease.reference()),
                Verdict::Died => dead.push(lease.reference()),
                Verdict::Hold(reason) => {
                    if hold(&group, lease, reason).await {
                        dead.push(lease.reference());
                    }
                }
            }
        }
        for (leases, holder_died) in [(silent, false), (dead, true)] {
            if leases.is_empty() {
                continue;
            }
            let op = Op::Release(v1::ReleaseOp { leases, expired: true, holder_died });
            if let Err(e) = group.propose(op, Bytes::new()).await {
                tracing::debug!(error = %e, "expired leases not released, will retry");
            }
        }
        // A lease that was renewed in the meantime was not revoked, so reload its new deadline.
        self.reread(group.id(), leases.iter().map(|l| l.id).collect());
    }

    fn judge(&self, group: &Group, lease: &LeaseToRevoke) -> Verdict {
        let Some(max_deaths) = self.0.max_deaths else {
            return Verdict::Silent;
        };
        // An unreadable message is logged when it is read again after the release.
        let Ok(Some(message)) = queries::message(&group.store().reader(), lease.id) else {
            return Verdict::Silent;
        };
        let now = self.steady_ms();
        let died = |holder: &str| self.incarnations().died(holder, group.id(), lease.epoch, now);
        verdict(&message, lease, max_deaths, died)
    }
}

/// Holds the message of a lease. Returns false if that was not committed.
async fn hold(group: &Group, lease: &LeaseToRevoke, reason: String) -> bool {
    let op = Op::Hold(v1::HoldOp {
        ids: vec![Bytes::copy_from_slice(lease.id.as_bytes())],
        reason: reason.clone(),
        actor: ACTOR.to_owned(),
        ..Default::default()
    });
    match group.propose(op, Bytes::new()).await {
        Ok(_) => {
            tracing::error!(message_id = %lease.id, reason, "message held: it may crash relay nodes");
            true
        }
        Err(e) => {
            tracing::debug!(message_id = %lease.id, error = %e, "message not held, will retry");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_types::MessageId;

    /// The verdict on a lease of relay-1, after `earlier` deaths and a `change` of the message.
    fn judged(earlier: u32, max: u32, died: bool, change: fn(&mut StoredMessage)) -> Verdict {
        let id = MessageId::from_slice(&[1; 16]).expect("16 bytes of shard 1");
        let mut message = StoredMessage {
            id,
            record: v1::MessageRecord::default(),
            recipients: vec![v1::RecipientRecord {
                state: State::Leased.into(),
                epoch: 7,
                lease_until_ms: 50,
                holder: "relay-1".into(),
                lost_holders: 4,
                dead_holders: earlier,
                ..Default::default()
            }],
        };
        change(&mut message);
        let lease = LeaseToRevoke { id, epoch: 7, until_ms: 50 };
        let max = NonZeroU32::new(max).expect("not 0");
        verdict(&message, &lease, max, |holder| died && holder == "relay-1")
    }

    #[test]
    fn the_death_that_reaches_the_threshold_holds_the_message() {
        assert_eq!(judged(0, 2, true, |_| {}), Verdict::Died);
        assert_eq!(judged(1, 3, true, |_| {}), Verdict::Died);
        let reason = "2 relay nodes died while delivering it (last: relay-1)";
        assert_eq!(judged(1, 2, true, |_| {}), Verdict::Hold(reason.into()));
    }

    #[test]
    fn silence_and_a_lease_that_has_changed_are_no_death() {
        assert_eq!(judged(1, 2, false, |_| {}), Verdict::Silent);
        let renewed = |m: &mut StoredMessage| m.recipients[0].lease_until_ms = 51;
        assert_eq!(judged(1, 2, true, renewed), Verdict::Silent);
        let leased_again = |m: &mut StoredMessage| m.recipients[0].epoch = 8;
        assert_eq!(judged(1, 2, true, leased_again), Verdict::Silent);
    }

    #[test]
    fn the_reason_of_an_operator_is_not_overwritten() {
        let held = |m: &mut StoredMessage| m.record.hold = "look first".into();
        assert_eq!(judged(1, 2, true, held), Verdict::Died);
    }
}
