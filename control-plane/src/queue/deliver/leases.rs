//! The renewal and the return of leases. Each shard has its own tasks and its own bound on them, so
//! that one without a quorum holds up no other.
use super::DeliverStreams;
use crate::raft::Group;
use bytes::Bytes;
use sealane_types::GroupId;
use sealane_wire::{
    message_id,
    v1::{self, command::Op, command_reply::Result as Answer},
};
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The maximum number of one relay's renewals that wait for one shard, and also of its returns.
/// Further ones are dropped, as if the stream had lost them: the relay renews again, and a lease that
/// it has returned expires. The limit exceeds the 40,000 leases of a relay with the most `credits`.
const MAX_PENDING_PER_SHARD: usize = 65_536;

/// The permits for one kind of request of one relay.
#[derive(Debug, Default)]
pub(super) struct ShardPermits(BTreeMap<GroupId, Arc<Semaphore>>);

impl ShardPermits {
    /// Returns a permit for a request to `shard`, or `None` if too many are pending. It never waits.
    pub(super) fn take(&mut self, shard: GroupId) -> Option<OwnedSemaphorePermit> {
        let new = || Arc::new(Semaphore::new(MAX_PENDING_PER_SHARD));
        let permit = self.0.entry(shard).or_insert_with(new).clone().try_acquire_owned();
        let note = |_: &_| tracing::debug!(group = %shard, "a request about leases is dropped: too many are pending");
        permit.inspect_err(note).ok()
    }
}

impl DeliverStreams {
    /// Sorts leases by their shards. It leaves out those whose id names no shard.
    pub(super) fn by_shard(&self, leases: Vec<v1::LeaseRef>) -> Vec<(Group, Vec<v1::LeaseRef>)> {
        let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for lease in leases {
            if let Ok(id) = message_id("lease.id", &lease.id) {
                all.entry(id.shard().group()).or_default().push(lease);
            }
        }
        let with_group = |(id, leases)| Some((self.groups.group(id)?, leases));
        all.into_iter().filter_map(with_group).collect()
    }

    /// Renews a relay's leases, and returns an acknowledgement for each if the shard has answered.
    /// `sent_ms` is when the relay sent the request, by its own clock.
    pub(super) async fn renew(
        &self,
        shard: &Group,
        relay: &str,
        leases: Vec<v1::LeaseRef>,
        sent_ms: u64,
    ) -> Vec<v1::RenewAck> {
        let lease_ms = u64::try_from(self.lease.as_millis()).unwrap_or(u64::MAX);
        let started = tokio::time::Instant::now();
        let op = Op::Renew(v1::RenewOp {
            holder: relay.to_owned(),
            until_ms: self.groups.clock().wall_ms().saturating_add(lease_ms),
            leases: leases.clone(),
        });
        let as_of = self.renewal_time(shard, &leases);
        let committed = shard.propose_as_of(as_of, op, Bytes::new()).await;
        let Ok(Some(Answer::Counted(counted))) = committed.map(|c| c.reply.result) else {
            return Vec::new();
        };
        let spent = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let ack = |lease: v1::LeaseRef| v1::RenewAck {
            lease_ms: match sent_ms {
                _ if !counted.accepted.contains(&lease) => 0,
                0 => lease_ms.saturating_sub(spent),
                _ => lease_ms,
            },
            id: lease.id,
            epoch: lease.epoch,
            since_ms: sent_ms,
        };
        leases.into_iter().map(ack).collect()
    }

    /// Returns the timestamp for renewing `leases`. The state machine renews none after its message's
    /// stored expiry, so the command is dated before each expiry that a clock jump has postponed.
    fn renewal_time(&self, group: &Group, leases: &[v1::LeaseRef]) -> u64 {
        let now = self.groups.clock().wall_ms();
        let gaps = self.groups.clock().gaps();
        if gaps.jumps().is_empty() {
            return now;
        }
        let reader = group.store().reader();
        let before_expiry = |lease: &v1::LeaseRef| {
            let id = message_id("renew.id", &lease.id).ok()?;
            let record = sealane_state_machine::queries::message(&reader, id).ok()??.record;
            (gaps.expiry(&record) > now).then(|| record.expires_at_ms.saturating_sub(1))
        };
        sealane_runtime::blocking::in_place(|| leases.iter().filter_map(before_expiry).fold(now, u64::min))
    }
}

/// Releases leases that a relay has returned.
pub(super) async fn release(shard: &Group, leases: Vec<v1::LeaseRef>) {
    let op = Op::Release(v1::ReleaseOp { leases, expired: false, ..Default::default() });
    if let Err(e) = shard.propose(op, Bytes::new()).await {
        tracing::debug!(error = %e, "returned leases not released: they will expire");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_with_too_many_pending_requests_holds_up_no_other() {
        let stuck = GroupId(1);
        let other = GroupId(2);
        let mut permits = ShardPermits::default();
        let requests = (0..2 * MAX_PENDING_PER_SHARD).map(|_| permits.take(stuck));
        let mut pending: Vec<_> = requests.flatten().collect();
        assert_eq!(pending.len(), MAX_PENDING_PER_SHARD);
        assert!(permits.take(other).is_some());
        pending.pop();
        assert!(permits.take(stuck).is_some());
    }
}
