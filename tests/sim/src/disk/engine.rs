//! The database of one process, on a simulated volume.
use super::{Disk, io, wrapping_keys};
use crate::{
    files::SimFiles,
    image::{Change, Image, apply, get, keys},
    note,
};
use bytes::Bytes;
use rand::Rng;
use sealane_store::{
    StoreError,
    engine::{Batch, Engine, Family, OwnedRow, Range, Reads, Row, WhenStalled, Written},
    inspect::Decoder,
};
use std::{collections::BTreeMap, sync::Arc};

/// One process's handle on the simulated database.
#[derive(Debug)]
pub(crate) struct SimEngine {
    pub(super) disk: Disk,
    pub(super) generation: u64,
}

impl SimEngine {
    /// Checks that the process is alive, and triggers a pending power failure. Called before each
    /// write and sync, so that a snapshot installation can be cut at any step.
    fn powered(&self) -> Result<(), StoreError> {
        let fails = {
            let mut v = self.disk.lock();
            v.alive(self.generation)?;
            let left = v.dies_in;
            v.dies_in = left.saturating_sub(1);
            left == 1
        };
        if fails {
            self.disk.cut_install();
        }
        self.disk.lock().alive(self.generation)
    }

    /// Gives the checks the volume's data key, if `changes` are the first that are sealed with it.
    /// Until then, a restart may replace that key.
    fn unlock_for(&self, changes: &[Change]) -> Result<(), StoreError> {
        let decoder = self.disk.lock().decoder.clone();
        let needs_key = |c: &Change| matches!(c, Change::Put(_, _, value) if decoder.needs_key(value));
        if changes.iter().any(needs_key) {
            let files = SimFiles { disk: self.disk.clone(), generation: self.generation };
            let decoder = Decoder::unlock(Arc::new(files), wrapping_keys())?;
            self.disk.lock().decoder = decoder;
        }
        Ok(())
    }
}

fn scan(rows: Option<&BTreeMap<Vec<u8>, Bytes>>, range: &Range<'_>, limit: usize) -> Vec<(Vec<u8>, Bytes)> {
    if range.from >= range.to {
        return Vec::new();
    }
    rows.into_iter()
        .flat_map(|r| r.range::<[u8], _>(keys(range.from, range.to)))
        .take(limit)
        .map(|(k, v)| (k.clone(), v.clone()))
        .collect()
}

/// The number of rows that a scan copies at a time. The callback runs without the lock, because it
/// may read again.
const PAGE: usize = 64;

impl Reads for SimEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let v = self.disk.lock();
        v.alive(self.generation)?;
        Ok(get(&v.live, family, key).map(|b| b.to_vec()))
    }
    fn has(&self, family: Family, key: &[u8]) -> Result<bool, StoreError> {
        let v = self.disk.lock();
        v.alive(self.generation)?;
        Ok(get(&v.live, family, key).is_some())
    }
    fn scan(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError> {
        let mut from = range.from.to_vec();
        loop {
            let page = {
                let v = self.disk.lock();
                v.alive(self.generation)?;
                let rest = Range { from: &from, ..range.clone() };
                scan(v.live.get(range.family), &rest, PAGE)
            };
            let Some((last, _)) = page.last() else {
                return Ok(());
            };
            from = [last.as_slice(), &[0]].concat();
            for (key, value) in &page {
                if !row(key, value)? {
                    return Ok(());
                }
            }
        }
    }
}

impl Engine for SimEngine {
    fn last(&self, range: Range<'_>) -> Result<Option<OwnedRow>, StoreError> {
        let v = self.disk.lock();
        v.alive(self.generation)?;
        let bounds = keys(range.from, range.to);
        let rows = v.live.get(range.family);
        let last = rows.and_then(|r| r.range::<[u8], _>(bounds).next_back());
        Ok(last.map(|(k, v)| (k.clone(), v.to_vec())))
    }

    fn batch(&self) -> Box<dyn Batch + '_> {
        Box::new(SimBatch { engine: self, changes: Vec::new(), bytes: 0 })
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.powered()?;
        let mut v = self.disk.lock();
        if v.failed {
            v.counts.after_error += 1;
            note!("disk {}: a sync after one that failed", v.name);
        }
        if std::mem::take(&mut v.faults.fail_sync) {
            v.failed = true;
            v.counts.errors += 1;
            note!("disk {}: sync fails", v.name);
            return Err(io("input/output error (simulated)"));
        }
        let upto = v.mark.take().unwrap_or(u64::MAX);
        v.counts.syncs += 1;
        if v.faults.lies {
            return Ok(());
        }
        let v = &mut *v;
        while v.synced < upto
            && let Some((changes, _)) = v.wal.pop_front()
        {
            changes.iter().for_each(|c| apply(&mut v.durable, c));
            v.synced += 1;
        }
        note!("disk {}: synced {}", v.name, v.synced);
        Ok(())
    }

    fn pin(&self) -> Box<dyn Reads + '_> {
        let v = self.disk.lock();
        Box::new(Pinned(v.alive(self.generation).map(|()| v.live.clone())))
    }
}

/// A point-in-time copy of the database, or an error if the process was dead.
struct Pinned(Result<Image, StoreError>);

impl Pinned {
    fn image(&self) -> Result<&Image, StoreError> {
        self.0.as_ref().map_err(Clone::clone)
    }
}

impl Reads for Pinned {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(get(self.image()?, family, key).map(|b| b.to_vec()))
    }
    fn has(&self, family: Family, key: &[u8]) -> Result<bool, StoreError> {
        Ok(get(self.image()?, family, key).is_some())
    }
    fn scan(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError> {
        for (key, value) in scan(self.image()?.get(range.family), &range, usize::MAX) {
            if !row(&key, &value)? {
                return Ok(());
            }
        }
        Ok(())
    }
}

struct SimBatch<'a> {
    engine: &'a SimEngine,
    changes: Vec<Change>,
    bytes: usize,
}

impl Batch for SimBatch<'_> {
    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.bytes += key.len() + value.len();
        let value = Bytes::copy_from_slice(value);
        self.changes.push(Change::Put(family, key.to_vec(), value));
    }
    /// Asserts that the key does not exist yet. The product's engine relies on that, but cannot
    /// check it.
    fn put_transient(&mut self, family: Family, key: &[u8], value: &[u8]) {
        let v = self.engine.disk.lock();
        let taken = v.alive(self.engine.generation).is_ok() && get(&v.live, family, key).is_some();
        drop(v);
        assert!(!taken, "a transient row replaces {key:02x?} of {family}");
        self.put(family, key, value);
    }
    fn delete(&mut self, family: Family, key: &[u8]) {
        self.bytes += key.len();
        self.changes.push(Change::Delete(family, key.to_vec()));
    }
    fn delete_range(&mut self, family: Family, from: &[u8], to: &[u8]) {
        self.bytes += from.len() + to.len();
        let change = Change::DeleteRange(family, from.to_vec(), to.to_vec());
        self.changes.push(change);
    }
    fn write(self: Box<Self>, when_stalled: WhenStalled) -> Result<Written, StoreError> {
        let disk = &self.engine.disk;
        self.engine.powered()?;
        self.engine.unlock_for(&self.changes)?;
        {
            let mut v = disk.lock();
            if std::mem::take(&mut v.faults.fail_write) {
                v.failed = true;
                v.counts.errors += 1;
                note!("disk {}: write fails", v.name);
                return Err(io("input/output error (simulated)"));
            }
            if v.faults.full {
                v.failed = true;
                v.counts.errors += 1;
                note!("disk {}: no space", v.name);
                return Err(io("no space left on device (simulated)"));
            }
            let stall = v.faults.stall;
            if when_stalled == WhenStalled::Return && stall > 0 && v.rng.random_range(0..stall) == 0 {
                v.counts.stalls += 1;
                return Ok(Written::Stalled);
            }
            v.write(&self.changes, self.bytes);
        }
        disk.witness.wrote(disk, &self.changes);
        Ok(Written::Done)
    }
}
