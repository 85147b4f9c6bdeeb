//! Scans whole volumes, to check that every message has its body, that no body is orphaned, and that
//! the events agree with the queue.
use crate::{
    disk::{Disk, Volume},
    events::EventBalance,
    image::{get, group_of},
};
use bytes::Bytes;
use prost::Message;
use sealane_state_machine::Table;
use sealane_store::{
    engine::Encoding,
    inspect::{self, Record},
};
use sealane_types::GroupId;
use sealane_wire::v1;
use std::collections::{BTreeMap, BTreeSet};

/// The events are checked only in some scans, because the whole log is decoded and a disagreement
/// lasts. The number is prime, so that the nodes take turns.
const SCANS_PER_EVENT_CHECK: u64 = 17;

/// The results of earlier scans.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    /// The node names and message ids whose bodies have already been verified against their
    /// digests.
    verified: BTreeSet<(String, Vec<u8>)>,
    /// The membership that each node applied last.
    members: BTreeMap<(String, GroupId), v1::Membership>,
    looks: u64,
}

/// The data of one Raft group, as found on one volume.
#[derive(Default)]
struct GroupData {
    purged: u64,
    installing: bool,
    messages: Vec<(Vec<u8>, v1::MessageRecord)>,
    /// The log indexes of the bodies that a message or an upload refers to.
    referred: BTreeSet<u64>,
    /// The raw key and record of each body, by its log index.
    bodies: BTreeMap<u64, (Vec<u8>, Bytes)>,
    /// The log indexes of the bodies whose own keys are stored.
    body_keys: BTreeSet<u64>,
    /// The encoded rows of the event log, oldest first.
    events: Vec<Bytes>,
}

/// Reads the groups of a volume as its process sees it. It opens the rows of the `tables` only.
fn read_groups(
    volume: &Volume,
    tables: &[Table],
) -> Result<BTreeMap<GroupId, (GroupData, Option<v1::Membership>)>, String> {
    let mut groups: BTreeMap<GroupId, (GroupData, Option<v1::Membership>)> = BTreeMap::new();
    for family in [inspect::METAS, inspect::ROWS, inspect::BODIES] {
        for (key, value) in volume.live.get(family).into_iter().flatten() {
            let group = groups.entry(group_of(key)).or_default();
            let f = &mut group.0;
            if let Some(index) = inspect::body_index(family, key) {
                if family == inspect::BODIES {
                    f.bodies.insert(index, (key.clone(), value.clone()));
                } else {
                    f.body_keys.insert(index);
                }
                continue;
            }
            let is_wanted = |table: &Table| key.get(4) == Some(&(*table as u8));
            if family == inspect::ROWS && !tables.iter().any(is_wanted) {
                continue;
            }
            let record = volume.decoder.record(family, key, value);
            let (_, record) = record.map_err(|e| format!("INV-33: {e}"))?;
            match record {
                Record::Applied(a) => group.1 = v1::Membership::decode(a.membership).ok(),
                Record::Purged(p) => f.purged = p.index,
                Record::Installing => f.installing = true,
                Record::Row(t, key, value) if t == Table::Message as u8 => {
                    let m = v1::MessageRecord::decode(value).map_err(|e| e.to_string())?;
                    f.referred.extend(m.body.iter().map(|p| p.log_index));
                    f.messages.push((key.to_vec(), m));
                }
                Record::Row(t, _, value) if t == Table::Event as u8 => f.events.push(value),
                Record::Row(_, _, value) => {
                    let u = v1::UploadRecord::decode(value).map_err(|e| e.to_string())?;
                    f.referred.extend(u.part.map(|p| p.log_index));
                }
                _ => {}
            }
        }
    }
    Ok(groups)
}

impl GroupData {
    fn event_disagreements(&self) -> Vec<String> {
        let mut balance = EventBalance::default();
        for row in &self.events {
            match v1::EventRow::decode(row.clone()) {
                Ok(row) => balance.add(&row),
                Err(e) => return vec![e.to_string()],
            }
        }
        balance.disagreements(&self.messages)
    }

    fn body(&self, volume: &Volume, m: &v1::MessageRecord) -> Result<(), String> {
        let check = m.body_check();
        let mut hasher = check.hasher();
        for part in &m.body {
            let (key, record) = self
                .bodies
                .get(&part.log_index)
                .ok_or_else(|| format!("the body part {} is missing", part.log_index))?;
            let row = |key: &[u8]| get(&volume.live, inspect::ROWS, key);
            let bytes = volume.decoder.body(key, record, row);
            hasher.update(&bytes.map_err(|e| e.to_string())?);
        }
        if check.matches(&hasher.finish()) { Ok(()) } else { Err("the body is another one".into()) }
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

impl Audit {
    /// Returns the number of volume scans so far.
    pub(crate) fn looks(&self) -> u64 {
        self.looks
    }

    /// Forgets the verified bodies of a node that died, because it may have lost unsynced data.
    pub(crate) fn died(&mut self, node: &str) {
        self.verified.retain(|(n, _)| n != node);
    }

    /// Returns whether at least `replicas` nodes have applied a membership of this group with
    /// `replicas` voters.
    pub(crate) fn settled(&self, group: u32, replicas: usize) -> bool {
        let seen = self.members.iter().filter(|((_, g), _)| *g == GroupId(group));
        let whole = seen.filter(|(_, m)| m.configs.len() == 1 && m.configs.iter().all(|c| c.voters.len() == replicas));
        whole.count() >= replicas
    }

    /// Scans a volume as its process sees it, including unsynced data, and returns the violations.
    pub(crate) fn look(&mut self, node: &str, disk: &Disk) -> Vec<String> {
        self.looks += 1;
        let volume = disk.lock();
        if volume.counts.flips > 0 {
            return Vec::new();
        }
        let checks_events = self.looks.is_multiple_of(SCANS_PER_EVENT_CHECK);
        let mut tables = vec![Table::Message, Table::Upload];
        tables.extend(checks_events.then_some(Table::Event));
        let groups = match read_groups(&volume, &tables) {
            Ok(g) => g,
            Err(e) => return vec![format!("{node}: {e}")],
        };
        let mut wrong = Vec::new();
        for (id, (group, members)) in groups {
            if let Some(m) = members {
                self.members.insert((node.to_owned(), id), m);
            }
            if !group.installing {
                wrong.extend(self.bodies(&volume, id, &group));
                if checks_events {
                    let found = group.event_disagreements().into_iter();
                    wrong.extend(found.map(|what| format!("INV-39: group {id} on {node}: {what}")));
                }
            }
        }
        wrong
    }

    /// Checks that every queued message has its body, and that no body or key of one is orphaned.
    /// Returns the violations.
    fn bodies(&mut self, volume: &Volume, id: GroupId, group: &GroupData) -> Vec<String> {
        let node = volume.name.as_str();
        let mut wrong = Vec::new();
        for (message, record) in &group.messages {
            let key = (node.to_owned(), message.clone());
            if self.verified.contains(&key) {
                let missing = record.body.iter().any(|p| !group.bodies.contains_key(&p.log_index));
                if missing {
                    wrong.push(format!("INV-33: {node} lost the body of {} in group {id}", hex(message)));
                }
                continue;
            }
            match group.body(volume, record) {
                Ok(()) => drop(self.verified.insert(key)),
                Err(e) => wrong.push(format!("INV-33: {} in group {id} on {node}: {e}", hex(message))),
            }
        }
        let left = group.bodies.keys().filter(|i| **i <= group.purged && !group.referred.contains(i));
        for index in left {
            wrong.push(format!(
                "body rule: {node} keeps the body of entry {index} in group {id}, purged to {}",
                group.purged
            ));
        }
        for (index, (_, record)) in &group.bodies {
            let has_own_key = record.first() == Some(&(Encoding::OwnKey as u8));
            if has_own_key && !group.body_keys.contains(index) {
                wrong.push(format!("INV-33: {node} lost the key of the body of entry {index} in group {id}"));
            }
        }
        let keys = group.body_keys.iter();
        for index in keys.filter(|index| !group.bodies.contains_key(index)) {
            wrong.push(format!("body rule: {node} keeps the key of the deleted body of entry {index} in group {id}"));
        }
        wrong
    }

    /// Returns the ids of the messages whose bodies are intact on this volume.
    pub(crate) fn whole(disk: &Disk) -> BTreeSet<Vec<u8>> {
        let volume = disk.lock();
        let Ok(groups) = read_groups(&volume, &[Table::Message]) else {
            return BTreeSet::new();
        };
        let mut whole = BTreeSet::new();
        for (group, _) in groups.values() {
            let messages = group.messages.iter();
            whole.extend(messages.filter(|(_, record)| group.body(&volume, record).is_ok()).map(|(id, _)| id.clone()));
        }
        whole
    }
}
