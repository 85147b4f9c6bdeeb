//! Reads from the disks which replicas a group has, and how far each one is.
use super::{Durable, Witness, live_record, node};
use crate::disk::Disk;
use prost::Message;
use sealane_store::{
    LogPosition,
    inspect::{self, Record},
};
use sealane_types::GroupId;
use sealane_wire::v1;

impl Witness {
    /// Returns the last entry of a group that any node has applied, and the voters at that entry.
    /// Returns `None` during a change of voters.
    fn last_commit(&self, group: GroupId) -> Option<(LogPosition, Vec<u64>)> {
        let applied = |disk: &Disk| match live_record(disk, inspect::applied_key(group)) {
            Some(Record::Applied(applied)) => Some((applied.last?, applied.membership)),
            _ => None,
        };
        let disks = self.lock().disks.clone();
        let all = disks.iter().filter_map(applied);
        let (at, membership) = all.max_by_key(|(at, _)| at.index)?;
        match v1::Membership::decode(membership).ok()?.configs.as_slice() {
            [only] => Some((at, only.voters.clone())),
            _ => None,
        }
    }

    /// Checks that a group has at least `replicas` voters, and that each has synced the last
    /// committed entry.
    pub(crate) fn check_in_sync(&self, group: GroupId, replicas: u32) -> Result<(), String> {
        let Some((at, voters)) = self.last_commit(group) else {
            return Err(format!("group {group} is changing its voters"));
        };
        if (voters.len() as u64) < u64::from(replicas) {
            return Err(format!("group {group} has only the voters {voters:?}"));
        }
        let index = at.index;
        let disks = self.durable(group, at.index);
        let lags = |voter: &u64| !disks.iter().any(|d| d.node == *voter && d.holds(at));
        match voters.into_iter().find(lags) {
            Some(voter) => Err(format!("node {voter} lacks entry {index} of group {group}")),
            None => Ok(()),
        }
    }

    /// Checks that the groups in which the node of `damaged` votes have their last committed entry on a
    /// majority of intact disks.
    pub(crate) fn check_dispensable(&self, damaged: &Disk) {
        let disks = self.lock().disks.clone();
        let groups: Vec<GroupId> = self.lock().committed.keys().copied().collect();
        let Some(own) = node(damaged) else { return };
        for group in groups {
            let Some((at, voters)) = self.last_commit(group).filter(|(_, voters)| voters.contains(&own)) else {
                continue;
            };
            let intact = disks.iter().filter(|disk| disk.lock().lost_vote.is_none());
            let replicas = intact.filter_map(|disk| Durable::of(disk, group, at.index));
            if replicas.filter(|d| voters.contains(&d.node) && d.holds(at)).count() * 2 <= voters.len() {
                self.broken(format!("P22: node {own} set its volume aside, and group {group} needs it"));
            }
        }
    }

    /// Returns the index up to which all voters of a group have durably purged their logs.
    pub(crate) fn purged(&self, group: GroupId) -> Option<u64> {
        let (_, voters) = self.last_commit(group)?;
        let of_voters = self.durable(group, 0).into_iter().filter(|d| voters.contains(&d.node));
        of_voters.map(|d| d.purged.map(|at| at.index)).min()?
    }

    /// Returns the index of the host that won a group's latest election.
    pub(crate) fn leader(&self, group: GroupId) -> Option<usize> {
        let (_, _, leader) = *self.lock().elections.iter().rfind(|(g, ..)| *g == group)?;
        let disks = self.lock().disks.clone();
        disks.iter().position(|disk| node(disk) == Some(leader))
    }
}
