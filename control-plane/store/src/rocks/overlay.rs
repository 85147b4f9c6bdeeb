//! What was written and is not in RocksDB: rows until their sync or while they are held,
//! bodies until a checkpoint.
use super::{
    change::{Change, number_of},
    wal::{Logged, Segment},
};
use crate::{
    engine::Family,
    error::StoreError,
    layout::{BODY, FAMILIES, Key, frame, frame_with},
};
use bytes::Bytes;
use std::{
    collections::{BTreeMap, VecDeque, btree_map::Entry},
    ops::Bound::{Excluded, Included},
    sync::Arc,
};

/// What a cached body keeps in memory at least: it is a part of the buffer that it came in.
const LEAST_COST: usize = 4 << 10;

/// Where a body stands in the WAL.
#[derive(Debug, Clone)]
pub(super) struct Location {
    segment: Arc<Segment>,
    position: u64,
    length: usize,
    crc: u32,
}

impl Location {
    /// The record with the checksum that it had when it was written.
    pub(super) fn read(&self) -> Result<Vec<u8>, StoreError> {
        frame_with(self.length, self.crc, |payload| {
            self.segment.read(payload, self.position)
        })
    }
}

/// What the last change of a key left.
#[derive(Debug, Clone)]
pub(super) enum Value {
    Deleted,
    Row(Bytes),
    /// The payload of a body that is not synced yet.
    Body(Bytes),
    /// A body in the WAL, and its payload while that is cached.
    Logged(Location, Option<Bytes>),
}

impl Value {
    pub(super) fn exists(&self) -> bool {
        !matches!(self, Self::Deleted)
    }

    /// The record as it was put. A scrub reads this way, so the cache is passed over.
    pub(super) fn record(&self) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(match self {
            Self::Deleted => None,
            Self::Row(value) => Some(value.to_vec()),
            Self::Body(payload) => Some(frame(&[payload])),
            Self::Logged(location, _) => Some(location.read()?),
        })
    }
}

#[derive(Debug, Clone)]
struct Slot {
    /// The number of the change that made it.
    change: u64,
    value: Value,
}

/// The overlay of one family.
#[derive(Debug, Clone, Default)]
pub(super) struct Layer {
    slots: BTreeMap<Key, Slot>,
    /// Deleted ranges that RocksDB does not know of yet, oldest first. A slot in one is newer.
    deleted: VecDeque<(Key, Key)>,
}

impl Layer {
    /// `None`: RocksDB knows.
    pub(super) fn get(&self, key: &[u8]) -> Option<Value> {
        let slot = self.slots.get(key).map(|slot| slot.value.clone());
        slot.or_else(|| self.deleted_until(key).map(|_| Value::Deleted))
    }

    /// The end of a deleted range that has this key.
    pub(super) fn deleted_until(&self, key: &[u8]) -> Option<&Key> {
        let has = |(from, to): &&(Key, Key)| **from <= *key && *key < **to;
        self.deleted.iter().find(has).map(|(_, to)| to)
    }

    /// The slots of `from..to`, ascending.
    pub(super) fn range(
        &self,
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = (&Key, &Value)> {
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

    /// The bodies that stand before a position of the WAL, in its order.
    pub(super) fn logged_before(&self, position: u64) -> Vec<(Key, Location)> {
        let old = self
            .locations()
            .filter(|(_, location)| location.position < position);
        let mut old: Vec<_> = old.map(|(key, at)| (key.clone(), at.clone())).collect();
        old.sort_unstable_by_key(|(_, location)| location.position);
        old
    }

    /// Whether the body of this key still is the one at this location.
    pub(super) fn has_at(&self, key: &[u8], location: &Location) -> bool {
        let value = self.slots.get(key).map(|slot| &slot.value);
        matches!(value, Some(Value::Logged(now, _)) if now.position == location.position)
    }

    /// Octets of the bodies that only the WAL has.
    pub(super) fn logged_octets(&self) -> u64 {
        self.locations()
            .map(|(_, location)| location.length as u64)
            .sum()
    }

    /// Leaves a key to RocksDB, unless a change after this one set it.
    fn forget(&mut self, change: u64, key: &Key) {
        if let Entry::Occupied(slot) = self.slots.entry(key.clone())
            && slot.get().change <= change
        {
            slot.remove();
        }
    }

    /// What a change made, unless a later change replaced it.
    fn made_by(&mut self, change: u64, key: &[u8]) -> Option<&mut Value> {
        let slot = self.slots.get_mut(key).filter(|slot| slot.change == change);
        slot.map(|slot| &mut slot.value)
    }
}

/// A reader keeps a layer as it is: the next writer then changes a copy.
pub(super) type Layers = [Arc<Layer>; FAMILIES.len()];

/// Changes are added and settled in the same order, and so have the same numbers in both.
#[derive(Debug, Default)]
pub(super) struct Overlay {
    layers: Layers,
    added: u64,
    settled: u64,
    /// The last bodies, oldest first: change, key and cost. Replication and delivery read them.
    cached: VecDeque<(u64, Key, usize)>,
    cached_octets: usize,
}

impl Overlay {
    pub(super) fn layers(&self) -> &Layers {
        &self.layers
    }

    pub(super) fn layer(&self, family: Family) -> &Arc<Layer> {
        &self.layers[number_of(family)]
    }

    fn layer_mut(&mut self, family: Family) -> &mut Layer {
        Arc::make_mut(&mut self.layers[number_of(family)])
    }

    /// From now on reads see these changes.
    pub(super) fn add(&mut self, changes: &[Change]) {
        for change in changes {
            self.added += 1;
            let (family, key, value) = match change {
                Change::Put {
                    family, key, value, ..
                } => (*family, key, Value::Row(value.clone())),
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

    /// The oldest changes are a record of the WAL now, and RocksDB has what it gets at once.
    pub(super) fn settle(&mut self, changes: &[Change], logged: &Logged) {
        let mut position = logged.bodies;
        for change in changes {
            self.settled += 1;
            let number = self.settled;
            match change {
                Change::Put {
                    transient: true, ..
                } => {}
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
                        length: payload.len(),
                        crc: *crc,
                    };
                    position += payload.len() as u64;
                    if let Some(value) = self.layer_mut(BODY).made_by(number, key) {
                        *value = Value::Logged(location, Some(payload.clone()));
                    }
                    let cost = payload.len().max(LEAST_COST);
                    self.cached.push_back((number, key.clone(), cost));
                    self.cached_octets += cost;
                }
            }
        }
    }

    /// RocksDB has these rows now, which were held.
    pub(super) fn stored(&mut self, rows: &[Change]) {
        let settled = self.settled;
        for row in rows {
            if let Change::Put { family, key, .. } = row {
                self.layer_mut(family).forget(settled, key);
            }
        }
    }

    /// Keeps only the payloads of the last so many octets of bodies in memory.
    pub(super) fn evict(&mut self, octets: usize) {
        while self.cached_octets > octets
            && let Some((number, key, cost)) = self.cached.pop_front()
        {
            self.cached_octets -= cost;
            if let Some(Value::Logged(_, cached)) = self.layer_mut(BODY).made_by(number, &key) {
                *cached = None;
            }
        }
    }

    /// RocksDB has the body at this location now.
    pub(super) fn moved(&mut self, key: &[u8], location: &Location) {
        if self.layer(BODY).has_at(key, location) {
            self.layer_mut(BODY).slots.remove(key);
        }
    }
}
