//! Checkpoints shorten the WAL: the bodies that still wait in old segments move into RocksDB,
//! RocksDB flushes, and the segments go.
use super::{
    change::Change,
    database::Database,
    overlay::Place,
    wal::{Extent, Wal},
};
use crate::{error::StoreError, layout::BODY};
use bytes::Bytes;
use std::sync::MutexGuard;

/// Octets of bodies that move at once. Syncs wait meanwhile.
const STEP: usize = 1 << 20;

/// Runs until the database ends.
pub(super) fn whenever_due(database: &Database) {
    loop {
        let idle = database.changed.wait_while(database.state(), |state| {
            state.wal_octets <= database.limits.wal && !state.closed && state.failed.is_none()
        });
        drop(idle);
        if unless_closed(database, database.limits.young).is_err() {
            return;
        }
    }
}

/// Leaves nothing in the WAL that was written before the call.
pub(super) fn of_everything(database: &Database) -> Result<(), StoreError> {
    unless_closed(database, 0)
}

/// Leaves a database that needs no WAL, and takes no more writes.
pub(super) fn last(database: &Database) -> Result<(), StoreError> {
    database.refuse_writes();
    let _turn = turn(database);
    shorten(database, 0)?;
    database.with_wal(|_| database.tables.write(&[], None))?;
    database.tables.flush()?;
    Ok(Wal::remove(&database.dir)?)
}

fn turn(database: &Database) -> MutexGuard<'_, ()> {
    database.checkpoint.lock().expect("no panic while held")
}

/// A failure ends the process at once: no write may come that would tell of it.
fn unless_closed(database: &Database, young: u64) -> Result<(), StoreError> {
    let _turn = turn(database);
    let state = database.state();
    state.failed.clone().map_or(Ok(()), Err)?;
    if state.closed {
        return Err(StoreError::end());
    }
    drop(state);
    shorten(database, young).inspect_err(|e| {
        database.fail(e);
        if !e.is_end() {
            tracing::error!(error = %e, "a checkpoint failed: this process takes no more writes");
            (database.on_fatal)(e);
        }
    })
}

/// Retires the oldest segment, and all that end at least `young` octets before the end of the WAL.
fn shorten(database: &Database, young: u64) -> Result<(), StoreError> {
    let seams: Vec<u64> = database.with_wal(|wal| {
        database.sync_into(wal)?;
        let old = wal.extent().end.saturating_sub(young);
        // One very long record may make the WAL too long by itself.
        if young == 0 || wal.seams().next().is_none() {
            wal.seal()?;
        }
        let first = wal.seams().next();
        let is_old = |seam: &u64| *seam <= old || Some(*seam) == first;
        Ok(wal.seams().take_while(is_old).collect())
    })?;
    let mut moved = 0;
    for seam in &seams {
        moved += move_bodies(database, *seam)?;
        // Step by step: a nearly full volume gets space back, and RocksDB stalls nobody.
        if moved as u64 >= database.limits.segment || Some(seam) == seams.last() {
            retire(database, *seam)?;
            moved = 0;
        }
    }
    Ok(())
}

/// Moves the bodies before a seam into RocksDB, and says how many octets they had.
fn move_bodies(database: &Database, seam: u64) -> Result<usize, StoreError> {
    let bodies = database.state().overlay.layer(BODY).clone();
    let old = bodies.logged_before(seam);
    drop(bodies);
    let (mut read, mut octets, mut all) = (Vec::new(), 0, 0);
    for (key, place) in old {
        let record = Bytes::from(place.read()?);
        (octets, all) = (octets + record.len(), all + record.len());
        read.push((key, place, record));
        if octets >= STEP {
            store(database, std::mem::take(&mut read))?;
            octets = 0;
        }
    }
    store(database, read)?;
    Ok(all)
}

/// A body that was deleted meanwhile is left out: RocksDB may have its deletion already.
fn store(database: &Database, mut read: Vec<(Bytes, Place, Bytes)>) -> Result<(), StoreError> {
    database.with_wal(|wal| {
        let state = database.state();
        read.retain(|(key, place, _)| state.overlay.layer(BODY).has_at(key, place));
        drop(state);
        let put = |(key, _, record): &(Bytes, Place, Bytes)| Change::Put {
            family: BODY,
            key: key.clone(),
            value: record.clone(),
        };
        let changes: Vec<Change> = read.iter().map(put).collect();
        database.tables.write(&changes, Some(wal.extent()))?;
        let mut state = database.state();
        for (key, place, _) in &read {
            state.overlay.moved(key, place);
        }
        Ok(())
    })
}

/// Removes the segments before a seam, whose bodies are moved or deleted.
fn retire(database: &Database, seam: u64) -> Result<(), StoreError> {
    let retired = database.with_wal(|wal| {
        // A body that was left out is needed until its deletion is durable.
        database.sync_into(wal)?;
        let retired = wal.retire(seam);
        database.tables.write(&[], Some(wal.extent()))?;
        Ok(retired)
    })?;
    database.tables.flush()?;
    for segment in retired {
        segment.remove()?;
    }
    database.with_wal(|wal| {
        let Extent { begin, end } = wal.extent();
        database.state().wal_octets = end - begin;
        database.changed.notify_all();
        Ok(())
    })
}
