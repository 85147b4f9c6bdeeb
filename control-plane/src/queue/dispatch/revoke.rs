//! Revokes expired leases, and holds a message if too many relays have died while delivering it.
//!
//! The state machine only counts the deaths. The leader holds a message with the operator's
//! command, and does so while the message is still leased, so that no other relay gets it in
//! between.
use super::{DeathLimit, Dispatch, index::LeaseToRevoke};
use crate::raft::Group;
use bytes::Bytes;
use sealane_state_machine::queries::{self, StoredMessage};
use sealane_wire::{
    RELAY_DEATH_HOLD,
    v1::{self, command::Op, recipient_record::State},
};
use std::collections::BTreeMap;

/// The actor of these holds in the audit.
const ACTOR: &str = "control-plane";

/// What an expired lease means for its message.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// The holder is not known to be dead.
    Silent,
    /// The holder died, and that is counted.
    Died,
    /// The holder died, and the message is tried alone after this pause, in milliseconds.
    TryAlone(u64),
    /// The holder died, and this death reaches the limit, so the message is held with this reason.
    Hold(String),
}

/// Judges an expired lease. `died` tells whether the holder with that name is dead.
fn verdict(message: &StoredMessage, lease: &LeaseToRevoke, limit: DeathLimit, died: impl Fn(&str) -> bool) -> Verdict {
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
    if deaths < limit.deaths.get() || !message.record.hold.is_empty() {
        return Verdict::Died;
    }
    if let Some(pause_ms) = limit.pause_ms(deaths) {
        return Verdict::TryAlone(pause_ms);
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
        let mut releases: BTreeMap<(bool, u64), Vec<v1::LeaseRef>> = BTreeMap::new();
        for lease in &leases {
            let (holder_died, pause_ms) = match self.judge(&group, lease) {
                Verdict::Silent => (false, 0),
                Verdict::Died => (true, 0),
                Verdict::TryAlone(pause_ms) => {
                    tracing::warn!(message_id = %lease.id, pause_ms, "message will be tried alone: it may crash relay nodes");
                    (true, pause_ms)
                }
                Verdict::Hold(reason) => {
                    if !hold(&group, lease, reason).await {
                        continue;
                    }
                    (true, 0)
                }
            };
            releases.entry((holder_died, pause_ms)).or_default().push(lease.reference());
        }
        for ((holder_died, pause_ms), leases) in releases {
            let op = Op::Release(v1::ReleaseOp { leases, expired: true, holder_died, pause_ms });
            if let Err(e) = group.propose(op, Bytes::new()).await {
                tracing::debug!(error = %e, "expired leases not released, will retry");
            }
        }
        // A lease that was renewed in the meantime was not revoked, so reload its new deadline.
        self.reread(group.id(), leases.iter().map(|l| l.id).collect());
    }

    fn judge(&self, group: &Group, lease: &LeaseToRevoke) -> Verdict {
        let Some(mut limit) = self.0.death_limit else {
            return Verdict::Silent;
        };
        limit.tries_alone &= group.takes_pauses();
        // An unreadable message is logged when it is read again after the release.
        let Ok(Some(message)) = queries::message(&group.store().reader(), lease.id) else {
            return Verdict::Silent;
        };
        let now = self.steady_ms();
        let died = |holder: &str| self.incarnations().died(holder, group.id(), lease.epoch, now);
        verdict(&message, lease, limit, died)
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
        judged_by(DeathLimit { deaths: max.try_into().expect("not 0"), tries_alone: false }, earlier, died, change)
    }

    fn judged_by(limit: DeathLimit, earlier: u32, died: bool, change: fn(&mut StoredMessage)) -> Verdict {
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
        verdict(&message, &lease, limit, |holder| died && holder == "relay-1")
    }

    #[test]
    fn the_death_that_reaches_the_threshold_holds_the_message() {
        assert_eq!(judged(0, 2, true, |_| {}), Verdict::Died);
        assert_eq!(judged(1, 3, true, |_| {}), Verdict::Died);
        let reason = "2 relay nodes died while delivering it (last: relay-1)";
        assert_eq!(judged(1, 2, true, |_| {}), Verdict::Hold(reason.into()));
    }

    #[test]
    fn a_message_is_tried_alone_three_times_after_growing_pauses_and_only_then_held() {
        use Verdict::*;
        let limit = DeathLimit { deaths: 2.try_into().expect("not 0"), tries_alone: true };
        let held = Hold("5 relay nodes died while delivering it (last: relay-1)".into());
        let expected = [Died, TryAlone(60_000), TryAlone(240_000), TryAlone(960_000), held];
        assert_eq!([0, 1, 2, 3, 4].map(|earlier| judged_by(limit, earlier, true, |_| {})), expected);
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
