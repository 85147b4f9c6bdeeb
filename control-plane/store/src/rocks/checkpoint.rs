//! Checkpoints, which shorten the WAL: the live bodies in old segments are moved into RocksDB,
//! RocksDB is flushed, and the segments are deleted.
use super::{
    change::Change,
    database::Database,
    overlay::Location,
    wal::{Extent, Wal},
};
use crate::{
    error::StoreError,
    layout::{BODY, Key},
};
use bytes::Bytes;
use std::sync::MutexGuard;

/// Bytes of bodies that are moved in one step. Syncs are blocked during a step.
const MOVE_BATCH_BYTES: usize = 1 << 20;

/// Runs a checkpoint whenever the WAL exceeds its size limit, until the database closes or fails.
pub(super) fn run_when_due(database: &Database) {
    loop {
        let idle = database
            .changed
            .wait_while(database.state(), |state| state.wal_bytes <= database.sizes.wal && state.check_open().is_ok());
        drop(idle);
        if run_if_open(database, database.sizes.min_tail).is_err() {
            return;
        }
    }
}

/// Checkpoints everything that was written to the WAL before the call.
pub(super) fn run_full(database: &Database) -> Result<(), StoreError> {
    run_if_open(database, 0)
}

/// Runs the final checkpoint at shutdown: refuses further writes, moves all data into RocksDB, and
/// removes the WAL.
pub(super) fn run_final(database: &Database) -> Result<(), StoreError> {
    database.refuse_writes();
    let _guard = lock_checkpoint(database);
    shorten_wal(database, 0)?;
    database.with_wal(|_| database.tables.write(&[], None))?;
    database.tables.flush()?;
    Ok(Wal::remove(&database.dir)?)
}

fn lock_checkpoint(database: &Database) -> MutexGuard<'_, ()> {
    database.checkpoint.lock().expect("no panic while held")
}

/// Runs a checkpoint unless the database is closed. A failure is reported as fatal right here,
/// because no later write may come to discover it.
fn run_if_open(database: &Database, min_tail: u64) -> Result<(), StoreError> {
    let _guard = lock_checkpoint(database);
    database.state().check_open()?;
    shorten_wal(database, min_tail).inspect_err(|e| {
        database.fail(e);
        if !e.is_shutdown() {
            tracing::error!(error = %e, "a checkpoint failed: this process takes no more writes");
            (database.on_fatal)(e);
        }
    })
}

/// Retires the oldest segment, and every segment that ends at least `min_tail` bytes before the end
/// of the WAL.
fn shorten_wal(database: &Database, min_tail: u64) -> Result<(), StoreError> {
    let boundaries: Vec<u64> = database.with_wal(|wal| {
        database.sync_into(wal)?;
        let old = wal.extent().end.saturating_sub(min_tail);
        // A single very large record can put the WAL over its limit before any segment is sealed.
        if min_tail == 0 || wal.boundaries().next().is_none() {
            wal.seal()?;
        }
        let first = wal.boundaries().next();
        let is_old = |boundary: &u64| *boundary <= old || Some(*boundary) == first;
        Ok(wal.boundaries().take_while(is_old).collect())
    })?;
    let mut moved = 0;
    for boundary in &boundaries {
        moved += move_bodies(database, *boundary)?;
        // Retire segments in steps, so that a nearly full volume regains space early and RocksDB
        // does not stall writers.
        if moved as u64 >= database.sizes.segment || Some(boundary) == boundaries.last() {
            retire(database, *boundary)?;
            moved = 0;
        }
    }
    Ok(())
}

/// Moves the bodies before the segment `boundary` into RocksDB, and returns their size in
/// bytes.
fn move_bodies(database: &Database, boundary: u64) -> Result<usize, StoreError> {
    let bodies = database.state().overlay.layer(BODY).clone();
    let old = bodies.logged_before(boundary);
    drop(bodies);
    let mut read = Vec::new();
    let mut bytes = 0;
    let mut all = 0;
    for (key, location) in old {
        let record = Bytes::from(location.read()?);
        bytes += record.len();
        all += record.len();
        read.push((key, location, record));
        if bytes >= MOVE_BATCH_BYTES {
            store(database, std::mem::take(&mut read))?;
            bytes = 0;
        }
    }
    store(database, read)?;
    Ok(all)
}

/// Writes bodies that were read from the WAL to RocksDB. Skips those deleted in the meantime,
/// because RocksDB may already have applied the deletion.
fn store(database: &Database, mut read: Vec<(Key, Location, Bytes)>) -> Result<(), StoreError> {
    database.with_wal(|wal| {
        let state = database.state();
        read.retain(|(key, location, _)| state.overlay.layer(BODY).has_at(key, location));
        drop(state);
        let put = |(key, _, record): &(Key, Location, Bytes)| Change::put(BODY, key.clone(), record.clone());
        let changes: Vec<Change> = read.iter().map(put).collect();
        database.tables.write(&changes, Some(wal.extent()))?;
        let mut state = database.state();
        for (key, location, _) in &read {
            state.overlay.moved(key, location);
        }
        Ok(())
    })
}

/// Removes the segments before `boundary`. Their bodies must have been moved or deleted.
fn retire(database: &Database, boundary: u64) -> Result<(), StoreError> {
    let retired = database.with_wal(|wal| {
        // Sync first: a body that was skipped as deleted is needed until its deletion is durable.
        database.sync_into(wal)?;
        let retired = wal.retire(boundary);
        // The held rows are about to lose their WAL records, so write them to RocksDB. This also
        // stores the new start of the WAL.
        database.store_held(wal)?;
        Ok(retired)
    })?;
    database.tables.flush()?;
    for segment in retired {
        segment.remove()?;
    }
    database.with_wal(|wal| {
        let Extent { begin, end, .. } = wal.extent();
        database.state().wal_bytes = end - begin;
        database.changed.notify_all();
        Ok(())
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{
        engine::{Engine, Reads},
        layout::LOG,
        rocks::tests::{crash, has_long_body, long_body, open_intact, write},
    };

    #[test]
    fn p19_a_segment_goes_only_when_the_deletion_of_its_body_is_durable() {
        let dir = tempfile::tempdir().unwrap();
        let rocks = open_intact(dir.path());
        (0..2).for_each(|key| long_body(&rocks, key));
        let boundary = rocks.database.with_wal(|wal| Ok(wal.boundaries().next()));
        let boundary = boundary.unwrap().unwrap();
        write(&rocks, |batch| {
            batch.delete(BODY, &[0]);
            batch.put(LOG, b"delivered", b"");
        });
        assert_eq!(move_bodies(&rocks.database, boundary).unwrap(), 0);
        retire(&rocks.database, boundary).unwrap();
        crash(rocks);
        let rocks = open_intact(dir.path());
        assert!(rocks.has(LOG, b"delivered").unwrap(), "only its body went");
        assert!(has_long_body(&rocks, 1));
    }

    #[test]
    fn a_body_that_is_deleted_while_it_moves_does_not_come_back() {
        let dir = tempfile::tempdir().unwrap();
        let rocks = open_intact(dir.path());
        long_body(&rocks, 0);
        let bodies = rocks.database.state().overlay.layer(BODY).clone();
        let (key, location) = bodies.logged_before(u64::MAX).remove(0);
        let record = location.read().unwrap().into();
        write(&rocks, |batch| batch.delete(BODY, &key));
        rocks.flush().unwrap();
        store(&rocks.database, vec![(key, location, record)]).unwrap();
        assert!(!rocks.has(BODY, &[0]).unwrap());
    }
}
