//! Observes every disk write of every node, to check that whatever a node treats as committed is
//! durable on a majority of the disks.
mod replicas;

use crate::{
    disk::Disk,
    image::Change,
    ledger::{Id, hex},
    note,
};
use bytes::Bytes;
use prost::Message;
use sealane_state_machine::Table;
use sealane_store::{
    Applied, LogPosition, VoteRecord,
    engine::Family,
    inspect::{self, Decoder, Record},
};
use sealane_types::GroupId;
use sealane_wire::v1::{self, dedupe_record::Fate};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// The observer of disk writes, shared by all disks.
#[derive(Debug, Clone, Default)]
pub(crate) struct Witness(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    disks: Vec<Disk>,
    /// Whether memberships are stable. Majorities are checked only then, because they are hard to
    /// determine from outside during a change.
    steady: bool,
    violations: Vec<String>,
    /// For each group and log index, the entry that some node has applied there.
    committed: BTreeMap<GroupId, BTreeMap<u64, AppliedEntry>>,
    /// For each group and log index, the digest of the resulting state, and the node that reported
    /// it first.
    states: BTreeMap<(GroupId, u64), (u64, String)>,
    /// The number of states that were compared between two nodes.
    compared: u64,
    /// The number of commits that were checked.
    commits: u64,
    elections: BTreeSet<(GroupId, u64, u64)>,
    installs: u64,
    /// Messages that some node applied.
    stored: BTreeSet<Id>,
    /// Messages whose withdrawal some node has applied.
    void: BTreeSet<Id>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct AppliedEntry {
    position: LogPosition,
    record: Bytes,
}

/// Returns a record as the disk would have it after a loss of power.
fn durable_record(disk: &Disk, key: (Family, Vec<u8>)) -> Option<Record> {
    let v = disk.lock();
    v.record(&v.durable, key)
}

/// Returns a record as the disk's process sees it.
fn live_record(disk: &Disk, key: (Family, Vec<u8>)) -> Option<Record> {
    let v = disk.lock();
    v.record(&v.live, key)
}

/// Returns the node id stored on a disk, if it has one yet.
fn node(disk: &Disk) -> Option<u64> {
    match durable_record(disk, inspect::identity_key()) {
        Some(Record::Identity(node)) => Some(node),
        _ => None,
    }
}

/// What the disk of a node would have after a loss of power.
struct Durable {
    node: u64,
    vote: Option<VoteRecord>,
    purged: Option<LogPosition>,
    applied: Option<LogPosition>,
    entry: Option<LogPosition>,
}

impl Durable {
    fn of(disk: &Disk, group: GroupId, index: u64) -> Option<Self> {
        let node = node(disk)?;
        Some(Self {
            node,
            vote: match durable_record(disk, inspect::vote_key(group)) {
                Some(Record::Vote(v)) => Some(v),
                _ => None,
            },
            purged: match durable_record(disk, inspect::purged_key(group)) {
                Some(Record::Purged(p)) => Some(p),
                _ => None,
            },
            applied: match durable_record(disk, inspect::applied_key(group)) {
                Some(Record::Applied(a)) => a.last,
                _ => None,
            },
            entry: match durable_record(disk, inspect::entry_key(group, index)) {
                Some(Record::Entry(p, _)) => Some(p),
                _ => None,
            },
        })
    }

    fn holds(&self, at: LogPosition) -> bool {
        let behind = |p: &Option<LogPosition>| p.is_some_and(|p| p.index >= at.index);
        self.entry == Some(at) || behind(&self.purged) || behind(&self.applied)
    }
}

fn majority(members: &v1::Membership, of: &BTreeSet<u64>) -> bool {
    members.configs.iter().all(|c| {
        let n = c.voters.iter().filter(|v| of.contains(v)).count();
        n * 2 > c.voters.len()
    })
}

impl Witness {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Watches this disk too.
    pub(crate) fn watch(&self, disk: Disk) {
        self.lock().disks.push(disk);
    }

    /// Ceases to watch the disk that was added last.
    pub(crate) fn unwatch_last(&self) {
        self.lock().disks.pop();
    }

    /// Enables or disables the checks of majorities.
    pub(crate) fn steady(&self, yes: bool) {
        self.lock().steady = yes;
    }

    /// Rules that were broken.
    pub(crate) fn violations(&self) -> Vec<String> {
        self.lock().violations.clone()
    }

    /// Returns the numbers of commits checked and of elections won.
    pub(crate) fn counts(&self) -> (u64, u64) {
        let w = self.lock();
        (w.commits, w.elections.len() as u64)
    }

    /// States that were compared between two nodes.
    pub(crate) fn compared(&self) -> u64 {
        self.lock().compared
    }

    /// Returns whether every node has durably stored a membership for every group whose voters are
    /// exactly the current nodes, so that no lost volume counts any more. It is never true if
    /// groups are replicated on only some nodes.
    pub(crate) fn settled(&self, groups: u32) -> bool {
        let disks = self.lock().disks.clone();
        let nodes: BTreeSet<u64> = disks.iter().filter_map(node).collect();
        let knows_all = |disk: &Disk, group| {
            let durable = durable_record(disk, inspect::applied_key(group));
            let Some(Record::Applied(applied)) = durable else {
                return false;
            };
            v1::Membership::decode(applied.membership).is_ok_and(|m| match m.configs.as_slice() {
                [only] => only.voters.iter().copied().collect::<BTreeSet<_>>() == nodes,
                _ => false,
            })
        };
        nodes.len() == disks.len() && disks.iter().all(|d| (0..groups).map(GroupId).all(|g| knows_all(d, g)))
    }

    /// Snapshots whose install began.
    pub(crate) fn installs(&self) -> u64 {
        self.lock().installs
    }

    pub(crate) fn broken(&self, what: String) {
        note!("VIOLATION {what}");
        self.lock().violations.push(what);
    }

    /// Called after a write, without any lock.
    pub(crate) fn wrote(&self, disk: &Disk, changes: &[Change]) {
        let decoder = disk.lock().decoder.clone();
        for change in changes {
            let Change::Put(family, key, value) = change else {
                continue;
            };
            if *family == inspect::ROWS {
                self.applied_row(&decoder, key, value);
            }
            if *family != inspect::METAS {
                continue;
            }
            match decoder.record(family, key, value) {
                Ok((group, Record::Vote(vote))) => {
                    self.voted(disk, group, vote);
                    if vote.committed {
                        self.elected(disk, group, vote);
                    }
                }
                Ok((group, Record::Applied(applied))) => self.applied(disk, group, &applied),
                Ok((group, Record::Installing)) => {
                    note!("group {group}: a snapshot is installed");
                    self.lock().installs += 1;
                }
                _ => {}
            }
        }
    }

    /// Records the messages that were enqueued or withdrawn.
    fn applied_row(&self, decoder: &Decoder, key: &[u8], value: &[u8]) {
        let Ok((_, Record::Row(table, id, value))) = decoder.record(inspect::ROWS, key, value) else {
            return;
        };
        let Ok(id) = Id::try_from(id.as_ref()) else {
            return;
        };
        if table == Table::Message as u8 {
            self.lock().stored.insert(id);
        } else if table == Table::Dedupe as u8
            && v1::DedupeRecord::decode(value).is_ok_and(|d| d.fate() == Fate::Aborted)
        {
            self.lock().void.insert(id);
        }
    }

    /// Checks that a message that got 250 has been applied by some node and was not withdrawn.
    /// [`Self::applied`] checks its durability.
    pub(crate) fn acknowledged(&self, id: Id) -> Result<(), String> {
        let w = self.lock();
        if w.void.contains(&id) {
            return Err(format!("INV-5 (accepted): {} was acknowledged and is void", hex(&id)));
        }
        if !w.stored.contains(&id) {
            return Err(format!("INV-5 (accepted): {} was acknowledged before any node applied it", hex(&id)));
        }
        Ok(())
    }

    fn durable(&self, group: GroupId, index: u64) -> Vec<Durable> {
        let disks = self.lock().disks.clone();
        disks.iter().filter_map(|d| Durable::of(d, group, index)).collect()
    }

    fn membership(disk: &Disk, group: GroupId) -> Option<v1::Membership> {
        let applied = match live_record(disk, inspect::applied_key(group)) {
            Some(Record::Applied(a)) => a,
            _ => return None,
        };
        v1::Membership::decode(applied.membership).ok()
    }

    /// Checks that a node's vote is never older than its last durable vote.
    fn voted(&self, disk: &Disk, group: GroupId, vote: VoteRecord) {
        let last = Durable::of(disk, group, 0).and_then(|d| d.vote);
        if let Some(last) = last.filter(|last| *last > vote) {
            self.broken(format!("INV-33: a vote of group {group} goes back from {last:?} to {vote:?}"));
        }
    }

    /// Checks that a new leader's vote is durable on a majority.
    fn elected(&self, disk: &Disk, group: GroupId, vote: VoteRecord) {
        let me = match live_record(disk, inspect::identity_key()) {
            Some(Record::Identity(node)) => node,
            _ => return,
        };
        if vote.node != me {
            return;
        }
        let new = self.lock().elections.insert((group, vote.term, vote.node));
        if new {
            note!("group {group}: node {me} leads in term {}", vote.term);
        }
        if !self.lock().steady {
            return;
        }
        let Some(members) = Self::membership(disk, group) else {
            return;
        };
        let granted = VoteRecord { committed: false, ..vote };
        let for_it: BTreeSet<u64> =
            self.durable(group, 0).iter().filter(|d| d.vote >= Some(granted)).map(|d| d.node).collect();
        if !majority(&members, &for_it) {
            self.broken(format!(
                "vote: node {me} leads group {group} in term {}, but only {for_it:?} have that vote on disk",
                vote.term
            ));
        }
    }

    /// Checks that all nodes have the same state at the same log index.
    fn compare(&self, disk: &Disk, group: GroupId, index: u64) {
        let (name, digest) = {
            let v = disk.lock();
            if v.counts.flips > 0 {
                return;
            }
            (v.name.clone(), v.states.get(group))
        };
        let first = {
            let mut w = self.lock();
            let known = w.states.entry((group, index));
            let first = known.or_insert_with(|| (digest, name.clone())).clone();
            w.compared += u64::from(first.1 != name);
            first
        };
        if first.0 != digest {
            self.broken(format!(
                "INV-33: at {index} of group {group} the state of {name} differs from that of {}",
                first.1
            ));
        }
    }

    /// Checks that an applied entry is durable on a majority, and is the same on every node.
    fn applied(&self, disk: &Disk, group: GroupId, applied: &Applied) {
        let Some(at) = applied.last else { return };
        self.compare(disk, group, at.index);
        if let Some(Record::Entry(_, record)) = live_record(disk, inspect::entry_key(group, at.index)) {
            let seen = AppliedEntry { position: at, record };
            let other = {
                let mut w = self.lock();
                let known = w.committed.entry(group).or_default();
                known.entry(at.index).or_insert_with(|| seen.clone()).clone()
            };
            if other != seen {
                self.broken(format!(
                    "log: group {group} index {}: {:?} here, {:?} where it was applied first",
                    at.index, seen.position, other.position
                ));
            }
        }
        if !self.lock().steady {
            return;
        }
        let Ok(members) = v1::Membership::decode(applied.membership.clone()) else {
            return;
        };
        self.lock().commits += 1;
        let holders: BTreeSet<u64> =
            self.durable(group, at.index).iter().filter(|d| d.holds(at)).map(|d| d.node).collect();
        if !majority(&members, &holders) {
            self.broken(format!("commit: group {group} applied {at:?}, but only {holders:?} have it on disk"));
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::disk::tests::{applied, belongs_to, disk, open};
    use sealane_state_machine::WriteTables;

    #[test]
    fn states_that_differ_at_one_position_are_noticed_as_they_are_written() {
        let witness = Witness::default();
        for (name, value) in [("a", b"x"), ("b", b"x"), ("c", b"y")] {
            let disk = Disk::new(name, 1, (1, 1), witness.clone());
            let store = open(&disk).unwrap();
            let mut changes = store.group(GroupId(1)).transaction();
            changes.put(Table::Message, b"key", value);
            changes.set_applied(applied("m"));
            changes.commit().unwrap();
        }
        assert_eq!(witness.compared(), 2);
        let wrong = witness.violations();
        assert_eq!(wrong.len(), 1, "{wrong:?}");
        assert!(wrong[0].contains("the state of c differs"), "{wrong:?}");
    }

    /// Stores `voters` as the applied membership of groups 0 and 1 on this node's disk.
    fn knows(disk: &Disk, node: u64, voters: &[u64]) {
        let voters = voters.to_vec();
        let membership = v1::Membership { configs: vec![v1::VoterSet { voters }], ..Default::default() };
        let store = open(disk).unwrap();
        belongs_to(&store, node);
        for group in [0, 1].map(GroupId) {
            let mut changes = store.group(group).transaction();
            changes.set_applied(applied(membership.encode_to_vec()));
            changes.commit().unwrap();
        }
        store.shutdown();
    }

    #[test]
    fn a_new_volume_counts_once_every_node_knows_it_for_good() {
        let witness = Witness::default();
        let disks = [1, 2, 3].map(disk);
        for (disk, node) in disks.iter().zip(1..) {
            witness.watch(disk.clone());
            knows(disk, node, &[1, 2, 3]);
        }
        assert!(witness.settled(2));
        let [first, second, third] = &disks;
        third.wipe();
        assert!(!witness.settled(2), "it is nobody's");
        knows(third, 4, &[1, 2, 4]);
        knows(first, 1, &[1, 2, 4]);
        assert!(!witness.settled(2), "the second counts on the lost one");
        knows(second, 2, &[1, 2, 4]);
        assert!(witness.settled(2));
    }
}
