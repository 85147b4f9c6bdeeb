//! The overlay: an in-memory index of the writes that RocksDB does not have yet. Rows stay in it
//! until they are synced or while they are held, and bodies until a checkpoint.
use super::{
    change::{Change, family_index},
    wal::{RecordLocation, Segment},
};
use crate::{
    engine::{Encoding, Family, Payload},
    error::StoreError,
    layout::{BODY, FAMILIES, Key},
};
use bytes::Bytes;
use std::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    ops::Bound::{Excluded, Included},
    sync::Arc,
};

/// Minimum memory charged for a cached body, in bytes. Even a small body keeps its whole receive
/// buffer alive.
const MIN_BODY_COST: usize = 4 << 10;

/// The location of a body in the WAL.
#[derive(Debug, Clone)]
pub(super) struct Location {
    segment: Arc<Segment>,
    position: u64,
    length: usize,
    encoding: Encoding,
    crc: u32,
}

impl Location {
    /// Reads the body from the WAL, and frames it with the checksum from the time of writing.
    pub(super) fn read(&self) -> Result<Vec<u8>, StoreError> {
        self.encoding.frame_with(self.length, self.crc, |payload| self.segment.read(payload, self.position))
    }
}

/// The result of the latest change to a key.
#[derive(Debug, Clone)]
pub(super) enum Value {
    Deleted,
    Row(Bytes),
    /// The payload of a body that is not synced yet.
    Body(Payload),
    /// A body in the WAL, and its payload while that is cached.
    Logged(Location, Option<Payload>),
}

impl Value {
    pub(super) fn exists(&self) -> bool {
        !matches!(self, Self::Deleted)
    }

    /// Returns the framed record. A synced body is read from disk even if it is cached, because the
    /// scrub uses this method to find damage.
    pub(super) fn record(&self) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(match self {
            Self::Deleted => None,
            Self::Row(value) => Some(value.to_vec()),
            Self::Body(payload) => Some(payload.frame()),
            Self::Logged(location, _) => Some(location.read()?),
        })
    }
}

#[derive(Debug, Clone)]
struct Slot {
    /// The sequence number of the change that set this value.
    change: u64,
    value: Value,
}

/// The overlay of one family.
#[derive(Debug, Clone, Default)]
pub(super) struct Layer {
    slots: BTreeMap<Key, Slot>,
    /// Range deletions that RocksDB has not received yet, oldest first. A slot within such a range
    /// is newer than the deletion.
    deleted: VecDeque<(Key, Key)>,
}

impl Layer {
    /// Looks up a key. `None` means that the overlay has no change for it, so RocksDB must be
    /// asked.
    pub(super) fn get(&self, key: &[u8]) -> Option<Value> {
        let slot = self.slots.get(key).map(|slot| slot.value.clone());
        slot.or_else(|| self.deleted_until(key).map(|_| Value::Deleted))
    }

    /// Returns the end of a deleted range that contains `key`.
    pub(super) fn deleted_until(&self, key: &[u8]) -> Option<&Key> {
        let has = |(from, to): &&(Key, Key)| **from <= *key && *key < **to;
        self.deleted.iter().find(has).map(|(_, to)| to)
    }

    /// Iterates over the slots with keys in `from..to`, in ascending order.
    pub(super) fn range(&self, from: &[u8], to: &[u8]) -> impl DoubleEndedIterator<Item = (&Key, &Value)> {
        let bounds = (Included(from), Excluded(to.max(from)));
        let slots = self.slots.range::<[u8], _>(bounds);
        slots.map(|(key, slot)| (key, &slot.value))
    }

    fn locations(&self) -> impl Iterator<Item = (&Key, &Location)> {
        self.slots.iter().filter_map(|(key, s)| match &s.value {
            Value::Logged(location, _) => Some((key, location)),
            _ => None,
        })
    }

    /// Returns the bodies that are stored before `position` in the WAL, in WAL order.
    pub(super) fn logged_before(&self, position: u64) -> Vec<(Key, Location)> {
        let old = self.locations().filter(|(_, location)| location.position < position);
        let mut old: Vec<_> = old.map(|(key, at)| (key.clone(), at.clone())).collect();
        old.sort_unstable_by_key(|(_, location)| location.position);
        old
    }

    /// Returns whether the current body of `key` is still the one at `location`.
    pub(super) fn has_at(&self, key: &[u8], location: &Location) -> bool {
        let value = self.slots.get(key).map(|slot| &slot.value);
        matches!(value, Some(Value::Logged(now, _)) if now.position == location.position)
    }

    /// Returns the total size of the bodies that exist only in the WAL, in bytes.
    pub(super) fn logged_bytes(&self) -> u64 {
        self.locations().map(|(_, location)| location.length as u64).sum()
    }

    /// Drops a key that RocksDB now has, unless a change later than number `change` has set it
    /// again.
    fn forget(&mut self, change: u64, key: &Key) {
        if let Entry::Occupied(slot) = self.slots.entry(key.clone())
            && slot.get().change <= change
        {
            slot.remove();
        }
    }

    /// Returns the value that change number `change` set, unless a later change has replaced it.
    fn value_set_by(&mut self, change: u64, key: &[u8]) -> Option<&mut Value> {
        let slot = self.slots.get_mut(key).filter(|slot| slot.change == change);
        slot.map(|slot| &mut slot.value)
    }
}

/// One copy-on-write layer per column family. While a reader holds a layer, the next writer clones
/// it.
pub(super) type Layers = [Arc<Layer>; FAMILIES.len()];

/// The overlay of all families. Changes are added, and later settled (synced), in the same order,
/// so the counters `added` and `settled` give a change the same sequence number.
#[derive(Debug, Default)]
pub(super) struct Overlay {
    layers: Layers,
    added: u64,
    settled: u64,
    /// The cached bodies, oldest first, as change number, key and size. Replication and delivery
    /// mostly read these recent bodies.
    cached: VecDeque<(u64, Key, usize)>,
    cached_bytes: usize,
}

impl Overlay {
    pub(super) fn layers(&self) -> &Layers {
        &self.layers
    }

    pub(super) fn layer(&self, family: Family) -> &Arc<Layer> {
        &self.layers[family_index(family)]
    }

    fn layer_mut(&mut self, family: Family) -> &mut Layer {
        Arc::make_mut(&mut self.layers[family_index(family)])
    }

    /// Makes the changes visible to reads.
    pub(super) fn add(&mut self, changes: &[Change]) {
        for change in changes {
            self.added += 1;
            let (family, key, value) = match change {
                Change::Put { family, key, value, .. } => (*family, key, Value::Row(value.clone())),
                Change::Body { key, payload, .. } => (BODY, key, Value::Body(payload.clone())),
                Change::Delete { family, key } => (*family, key, Value::Deleted),
                Change::DeleteRange { family, from, to } => {
                    let layer = self.layer_mut(family);
                    layer.slots.retain(|key, _| key < from || key >= to);
                    layer.deleted.push_back((from.clone(), to.clone()));
                    continue;
                }
            };
            let change = self.added;
            let slots = &mut self.layer_mut(family).slots;
            slots.insert(key.clone(), Slot { change, value });
        }
    }

    /// Settles the oldest changes, which are now synced in the WAL record `logged`. Drops those
    /// that RocksDB has received, and records the WAL location of each body.
    pub(super) fn settle(&mut self, changes: &[Change], logged: &RecordLocation) {
        let mut position = logged.bodies;
        for change in changes {
            self.settled += 1;
            let number = self.settled;
            match change {
                Change::Put { transient: true, .. } => {}
                Change::Put { family, key, .. } | Change::Delete { family, key } => {
                    self.layer_mut(family).forget(number, key);
                }
                Change::DeleteRange { family, .. } => {
                    self.layer_mut(family).deleted.pop_front();
                }
                Change::Body { key, payload, crc } => {
                    let location = Location {
                        segment: logged.segment.clone(),
                        position,
                        length: payload.bytes.len(),
                        encoding: payload.encoding,
                        crc: *crc,
                    };
                    position += payload.bytes.len() as u64;
                    if let Some(value) = self.layer_mut(BODY).value_set_by(number, key) {
                        *value = Value::Logged(location, Some(payload.clone()));
                    }
                    let cost = payload.bytes.len().max(MIN_BODY_COST);
                    self.cached.push_back((number, key.clone(), cost));
                    self.cached_bytes += cost;
                }
            }
        }
    }

    /// Drops formerly held rows that have now been written to RocksDB.
    pub(super) fn stored(&mut self, rows: &[Change]) {
        let settled = self.settled;
        for row in rows {
            if let Change::Put { family, key, .. } = row {
                self.layer_mut(family).forget(settled, key);
            }
        }
    }

    /// Evicts the oldest cached body payloads until at most `bytes` bytes remain.
    pub(super) fn evict(&mut self, bytes: usize) {
        while self.cached_bytes > bytes
            && let Some((number, key, cost)) = self.cached.pop_front()
        {
            self.cached_bytes -= cost;
            if let Some(Value::Logged(_, cached)) = self.layer_mut(BODY).value_set_by(number, &key) {
                *cached = None;
            }
        }
    }

    /// Drops a body that a checkpoint has moved from `location` into RocksDB.
    pub(super) fn moved(&mut self, key: &[u8], location: &Location) {
        if self.layer(BODY).has_at(key, location) {
            self.layer_mut(BODY).slots.remove(key);
        }
    }
}
