//! The content of a simulated database, and an incrementally updated digest of each group's state.
use bytes::Bytes;
use sealane_store::{
    engine::Family,
    inspect::{self, Decoder, Record},
};
use sealane_types::GroupId;
use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    ops::Bound,
};

/// The keys and values of each column family.
pub(crate) type Image = BTreeMap<Family, BTreeMap<Vec<u8>, Bytes>>;

#[derive(Debug, Clone)]
pub(crate) enum Change {
    Put(Family, Vec<u8>, Bytes),
    Delete(Family, Vec<u8>),
    DeleteRange(Family, Vec<u8>, Vec<u8>),
}

/// Returns the bounds of the key range `from..to`.
pub(crate) fn keys<'a>(from: &'a [u8], to: &'a [u8]) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
    (Bound::Included(from), Bound::Excluded(to))
}

pub(crate) fn apply(image: &mut Image, change: &Change) {
    match change {
        Change::Put(f, k, v) => drop(image.entry(f).or_default().insert(k.clone(), v.clone())),
        Change::Delete(f, k) => drop(image.entry(f).or_default().remove(k)),
        Change::DeleteRange(f, from, to) => {
            let rows = image.entry(f).or_default();
            let over: Vec<Vec<u8>> = rows.range::<[u8], _>(keys(from, to)).map(|(k, _)| k.clone()).collect();
            over.iter().for_each(|k| drop(rows.remove(k)));
        }
    }
}

pub(crate) fn get(image: &Image, family: Family, key: &[u8]) -> Option<Bytes> {
    image.get(family)?.get(key).cloned()
}

/// Returns the Raft group to which a key belongs.
pub(crate) fn group_of(key: &[u8]) -> GroupId {
    let four = key.first_chunk().copied().unwrap_or_default();
    GroupId(u32::from_be_bytes(four))
}

/// Hashes a row. The hasher has fixed keys, so the result is the same in every run.
fn digest(table: u8, key: &[u8], value: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    (table, key, value).hash(&mut hasher);
    hasher.finish()
}

/// For each group, the XOR of the digests of all rows of its state machine. The order of insertion
/// therefore does not matter, and the same operation adds and removes a row. Rows count as the state
/// machine sees them, because each volume stores them under keys of its own.
#[derive(Debug, Clone, Default)]
pub(crate) struct States(BTreeMap<GroupId, u64>);

impl States {
    /// Computes the digests from all rows of an image.
    pub(crate) fn of(image: &Image, decoder: &Decoder) -> Self {
        let mut states = Self::default();
        for (key, value) in image.get(inspect::ROWS).into_iter().flatten() {
            states.turn(decoder, key, value);
        }
        states
    }

    /// Adds a row to its group's digest, or removes it if it is already included.
    fn turn(&mut self, decoder: &Decoder, key: &[u8], value: &[u8]) {
        // A row that does not open is damaged, and a damaged volume is not compared.
        if let Ok((group, Record::Row(table, key, value))) = decoder.record(inspect::ROWS, key, value) {
            *self.0.entry(group).or_default() ^= digest(table, &key, &value);
        }
    }

    /// Updates the digests for a change. Call it before the change is applied to `image`.
    pub(crate) fn follow(&mut self, decoder: &Decoder, image: &Image, change: &Change) {
        let rows = image.get(inspect::ROWS);
        match change {
            Change::Put(family, key, value) if *family == inspect::ROWS => {
                if let Some(old) = rows.and_then(|r| r.get(key)) {
                    self.turn(decoder, key, old);
                }
                self.turn(decoder, key, value);
            }
            Change::Delete(family, key) if *family == inspect::ROWS => {
                if let Some(old) = rows.and_then(|r| r.get(key)) {
                    self.turn(decoder, key, old);
                }
            }
            Change::DeleteRange(family, from, to) if *family == inspect::ROWS => {
                let over = rows.map(|r| r.range::<[u8], _>(keys(from, to)));
                over.into_iter().flatten().for_each(|(k, v)| self.turn(decoder, k, v));
            }
            _ => {}
        }
    }

    pub(crate) fn get(&self, group: GroupId) -> u64 {
        self.0.get(&group).copied().unwrap_or(0)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::disk::tests::{disk, open};
    use sealane_state_machine::{Table, WriteTables};

    #[test]
    fn a_digest_follows_the_rows_of_its_group_however_they_are_stored() {
        let disks = [1, 2].map(disk);
        let stores = disks.each_ref().map(|disk| open(disk).unwrap());
        stores[0].begin_erasable_layout().unwrap();
        let mut seen = Vec::new();
        for (group, table, key, value) in [
            (1, Table::Message, b"one", Some(b"a")),
            (1, Table::Account, b"two", Some(b"b")),
            (2, Table::Message, b"one", Some(b"c")),
            (1, Table::Message, b"one", Some(b"b")),
            (1, Table::Account, b"two", Some(b"a")),
            (1, Table::Account, b"two", None),
            (1, Table::Account, b"two", None),
            (1, Table::Message, b"one", None),
        ] {
            for store in &stores {
                let mut changes = store.group(GroupId(group)).transaction();
                match value {
                    Some(value) => changes.put(table, key, value),
                    None => changes.delete(table, key),
                }
                changes.commit().unwrap();
            }
            let [erasable, old] = disks.each_ref().map(|disk| disk.lock());
            let anew = States::of(&erasable.live, &erasable.decoder);
            for group in [1, 2].map(GroupId) {
                assert_eq!(erasable.states.get(group), anew.get(group));
                assert_eq!(erasable.states.get(group), old.states.get(group));
            }
            seen.push(anew.get(GroupId(1)));
        }
        assert_ne!(seen[1], seen[4], "which row has which value matters");
        assert_eq!(seen[7], 0, "nothing is left");
        let other = digest(Table::Message as u8, b"one", b"c");
        let volume = disks[0].lock();
        let mut states = volume.states.clone();
        assert_eq!(states.get(GroupId(2)), other);
        let all = Change::DeleteRange(inspect::ROWS, vec![0], vec![1]);
        states.follow(&volume.decoder, &volume.live, &all);
        assert_eq!(states.get(GroupId(2)), 0);
    }
}
