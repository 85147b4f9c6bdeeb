//! The database of the product: the only code that names rocksdb.
mod options;
mod wal;

use crate::{
    core::Options,
    engine::{Batch, Engine, Family, OwnedRow, Patience, Range, Reads, Row, Written},
    error::StoreError,
    layout::{BODY, FAMILIES},
};
use rocksdb::{
    Cache, ColumnFamily, DB, DBAccess, DBRawIteratorWithThreadMode, DBRecoveryMode,
    LruCacheOptions, ReadOptions, SnapshotWithThreadMode, WriteBatch, WriteOptions,
};
use std::{
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
};
use wal::WalPages;

/// What RocksDB says where a file or a family is gone. It calls neither damage.
const GONE: [&str; 2] = ["No such file or directory", "Column family not found"];

impl From<rocksdb::Error> for StoreError {
    fn from(e: rocksdb::Error) -> Self {
        let text = e.to_string().trim().to_owned();
        let gone = GONE.iter().any(|gone| text.contains(gone));
        if gone || e.kind() == rocksdb::ErrorKind::Corruption {
            Self::Damaged(text)
        } else {
            Self::Io(text)
        }
    }
}

#[derive(Debug)]
pub(crate) struct Rocks {
    db: DB,
    /// How much content compactions copy: see [`share_to_copy`].
    copies: AtomicU64,
    wal: WalPages,
}

struct RocksBatch<'a> {
    db: &'a DB,
    wal: &'a WalPages,
    batch: WriteBatch,
}

struct Pinned<'a> {
    db: &'a DB,
    snapshot: SnapshotWithThreadMode<'a, DB>,
}

fn handle(db: &DB, family: Family) -> &ColumnFamily {
    db.cf_handle(family).expect("every family is opened")
}

impl Rocks {
    fn new(db: DB) -> Self {
        Self {
            wal: WalPages::new(db.path()),
            db,
            copies: AtomicU64::new(0),
        }
    }

    fn figure(&self, family: Family, name: &str) -> Result<u64, StoreError> {
        let figure = self
            .db
            .property_int_value_cf(handle(&self.db, family), name)?;
        Ok(figure.unwrap_or(0))
    }

    /// Opens the database; says what it found if the WAL had to be cut short.
    ///
    /// A power loss leaves any part of what was not synced, in any order, so damage at the end of
    /// the WAL is ordinary: refusing it would keep nodes from starting after every outage. RocksDB
    /// cannot tell what was synced; the high-water mark can, and without one no database is opened.
    /// So damage ends the WAL, and what is left is held against the mark: whatever it knows to be
    /// promised must be there (P14).
    ///
    /// What is left is a prefix of all batches, or this is refused too: recovery to a point in time
    /// stops at the first damage, drops later files, and finds tables that are ahead of where it
    /// stopped. Damage is also a file of the WAL that is shorter than its successor says
    /// (`tracked`).
    ///
    /// Only where it is `new` anything is made: a family that is missing later was lost.
    pub(crate) fn open(
        dir: &Path,
        options: &Options,
        new: bool,
    ) -> Result<(Self, Option<StoreError>), StoreError> {
        let mut lru = LruCacheOptions::default();
        lru.set_capacity(options.cache);
        // Few large parts: the callers are few.
        lru.set_num_shard_bits(2);
        let cache = Cache::new_lru_cache_opts(&lru);
        let open = |mode, tracked| {
            let mut all = options::database(options, tracked)?;
            all.create_if_missing(new);
            all.create_missing_column_families(new);
            all.set_wal_recovery_mode(mode);
            let families = FAMILIES.iter().map(|f| options::family(f, options, &cache));
            DB::open_cf_descriptors(&all, dir, families.collect::<Result<Vec<_>, _>>()?)
        };
        if dir.join("CURRENT").exists() && wal::newest(dir)?.is_none() {
            // A first start that ended early, or the names of new files went with the power. That
            // alone is no damage, but would be refused as such; now there is one.
            drop(open(DBRecoveryMode::TolerateCorruptedTailRecords, false)?);
        }
        match open(DBRecoveryMode::TolerateCorruptedTailRecords, true) {
            Ok(db) => Ok((Self::new(db), None)),
            Err(e) => {
                let found = StoreError::from(e);
                if !found.is_damage() {
                    return Err(found);
                }
                // If it is not the WAL, this finds the same.
                match open(DBRecoveryMode::PointInTime, true) {
                    Ok(db) => Ok((Self::new(db), Some(found))),
                    Err(_) => Err(found),
                }
            }
        }
    }
}

fn scan<D: DBAccess>(
    mut rows: DBRawIteratorWithThreadMode<'_, D>,
    from: &[u8],
    row: &mut Row<'_>,
) -> Result<(), StoreError> {
    rows.seek(from);
    while let Some((key, value)) = rows.item() {
        if !row(key, value)? {
            return Ok(());
        }
        rows.next();
    }
    Ok(rows.status()?)
}

fn read_options(range: &Range<'_>) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound(range.to);
    options.fill_cache(range.cache);
    options
}

impl Reads for Rocks {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.db.get_cf(handle(&self.db, family), key)?)
    }
    fn has(&self, family: Family, key: &[u8]) -> Result<bool, StoreError> {
        let found = self.db.get_pinned_cf(handle(&self.db, family), key)?;
        Ok(found.is_some())
    }
    fn scan(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError> {
        let family = handle(&self.db, range.family);
        let rows = self.db.raw_iterator_cf_opt(family, read_options(&range));
        scan(rows, range.from, row)
    }
}

impl Engine for Rocks {
    fn last(&self, range: Range<'_>) -> Result<Option<OwnedRow>, StoreError> {
        let family = handle(&self.db, range.family);
        let mut options = read_options(&range);
        options.set_iterate_lower_bound(range.from);
        let mut rows = self.db.raw_iterator_cf_opt(family, options);
        rows.seek_to_last();
        let last = rows.item().map(|(k, v)| (k.to_vec(), v.to_vec()));
        rows.status()?;
        Ok(last)
    }
    fn batch(&self, octets: usize) -> Box<dyn Batch + '_> {
        Box::new(RocksBatch {
            db: &self.db,
            wal: &self.wal,
            batch: WriteBatch::with_capacity_bytes(octets),
        })
    }
    fn flush(&self) -> Result<(), StoreError> {
        self.db.flush_wal(true)?;
        self.wal.release();
        Ok(())
    }
    fn pin(&self) -> Box<dyn Reads + '_> {
        Box::new(Pinned {
            db: &self.db,
            snapshot: self.db.snapshot(),
        })
    }
    fn allow_copies(&self, octets: u64) -> Result<(), StoreError> {
        let all = self.figure(BODY, "rocksdb.live-blob-file-size")?;
        let deleted = self.figure(BODY, "rocksdb.live-blob-file-garbage-size")?;
        let copies = share_to_copy(all, deleted, octets);
        if self.copies.load(Ordering::Relaxed) != copies {
            let options = [
                (
                    "enable_blob_garbage_collection",
                    if copies > 0 { "true" } else { "false" },
                ),
                (
                    "blob_garbage_collection_age_cutoff",
                    &format!("0.{copies:04}"),
                ),
            ];
            self.db.set_options_cf(handle(&self.db, BODY), &options)?;
            self.copies.store(copies, Ordering::Relaxed);
        }
        Ok(())
    }
    fn in_memory(&self) -> Result<u64, StoreError> {
        let of = |family: &Family| self.figure(family, "rocksdb.cur-size-all-mem-tables");
        FAMILIES.iter().map(of).sum()
    }
    fn reclaim(&self, octets: u64) -> Result<(), StoreError> {
        // Deletions that are in memory keep their content, and the whole WAL.
        for family in FAMILIES {
            self.db.flush_cf(handle(&self.db, family))?;
        }
        for family in FAMILIES {
            // In larger ones much is mail itself, not references to blob files: so many deletions
            // make the database compact them, piece by piece.
            if self.figure(family, "rocksdb.live-sst-files-size")? <= octets {
                let all = None::<&[u8]>;
                self.db.compact_range_cf(handle(&self.db, family), all, all);
            }
        }
        Ok(())
    }
    fn stop_background_work(&self) {
        self.db.cancel_all_background_work(false);
    }
}

/// Of how many ten-thousandths of the blob files, the oldest ones, compactions copy what is left,
/// so that they go. Each compaction copies all of it, and the old files go only afterwards: so of
/// none while nearly everything in them waits, and of no more than there is space for. What is left
/// may all be in the oldest.
fn share_to_copy(all: u64, deleted: u64, octets: u64) -> u64 {
    if deleted == 0 || deleted < all / 4 {
        return 0;
    }
    let left = all.saturating_sub(deleted);
    let fits = |share: &u64| left <= octets || all / 10_000 * share <= octets;
    // Steps: each change is written to the disk.
    let shares = [5000, 2500, 1200, 600, 300, 150, 70, 35, 16, 8];
    shares.into_iter().find(fits).unwrap_or(0)
}

impl Reads for Pinned<'_> {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.snapshot.get_cf(handle(self.db, family), key)?)
    }
    fn has(&self, family: Family, key: &[u8]) -> Result<bool, StoreError> {
        let found = self.snapshot.get_pinned_cf(handle(self.db, family), key)?;
        Ok(found.is_some())
    }
    fn scan(&self, range: Range<'_>, row: &mut Row<'_>) -> Result<(), StoreError> {
        let family = handle(self.db, range.family);
        let rows = self
            .snapshot
            .raw_iterator_cf_opt(family, read_options(&range));
        scan(rows, range.from, row)
    }
}

impl Batch for RocksBatch<'_> {
    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.batch.put_cf(handle(self.db, family), key, value);
    }
    fn delete(&mut self, family: Family, key: &[u8]) {
        self.batch.delete_cf(handle(self.db, family), key);
    }
    fn delete_range(&mut self, family: Family, from: &[u8], to: &[u8]) {
        self.batch
            .delete_range_cf(handle(self.db, family), from, to);
    }
    fn write(self: Box<Self>, patience: Patience) -> Result<Written, StoreError> {
        let mut options = WriteOptions::default();
        options.set_no_slowdown(patience == Patience::None);
        self.wal.count(self.batch.size_in_bytes());
        match self.db.write_opt(self.batch, &options) {
            Ok(()) => Ok(Written::Done),
            Err(e) if patience == Patience::None && e.kind() == rocksdb::ErrorKind::Incomplete => {
                Ok(Written::Stalled)
            }
            Err(e) => Err(e.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::{LOG, SM, sm_key};
    use sealane_types::GroupId;
    use std::fs;

    fn write(db: &Rocks, family: Family, key: &[u8]) {
        let mut batch = db.batch(0);
        batch.put(family, key, b"value");
        let written = batch.write(Patience::Wait).expect("written");
        assert_eq!(written, Written::Done);
        db.flush().expect("synced");
    }

    /// Names of the files of the WAL.
    fn wal(dir: &Path) -> Vec<String> {
        let files = fs::read_dir(dir).expect("a folder");
        let names = files.map(|f| f.expect("a file").file_name().into_string().expect("ASCII"));
        names.filter(|name| name.ends_with(".log")).collect()
    }

    #[test]
    fn a_wal_without_the_end_of_an_earlier_file_ends_there() {
        let dir = tempfile::tempdir().expect("a folder");
        let (live, left) = (dir.path().join("live"), dir.path().join("left"));
        let (db, _) = Rocks::open(&live, &Options::default(), true).expect("new");
        write(&db, LOG, b"first");
        write(&db, SM, b"first");
        let [earlier] = wal(&live).try_into().expect("one file");
        let synced = fs::metadata(live.join(&earlier)).expect("there").len();
        write(&db, SM, b"second");
        fs::create_dir(&left).expect("made");
        for file in fs::read_dir(&live).expect("a folder") {
            let file = file.expect("a file");
            fs::copy(file.path(), left.join(file.file_name())).expect("copied");
        }
        // The next memtable has the next file.
        db.db.flush_cf(handle(&db.db, LOG)).expect("flushed");
        write(&db, SM, b"third");
        let later = wal(&live).into_iter().find(|name| *name != earlier);
        let later = later.expect("another file");
        fs::copy(live.join(&later), left.join(&later)).expect("copied");
        drop(db);
        let earlier = fs::File::options().write(true).open(left.join(earlier));
        earlier.expect("there").set_len(synced).expect("cut");

        let (db, found) = Rocks::open(&left, &Options::default(), false).expect("opened");
        assert!(found.is_some(), "nobody noticed");
        let there =
            [b"first".as_slice(), b"second", b"third"].map(|k| db.has(SM, k).expect("read"));
        assert_eq!(there, [true, false, false]);
    }

    #[test]
    fn a_database_whose_wal_has_no_name_yet_is_opened() {
        let dir = tempfile::tempdir().expect("a folder");
        drop(Rocks::open(dir.path(), &Options::default(), true).expect("new"));
        for name in wal(dir.path()) {
            fs::remove_file(dir.path().join(name)).expect("gone");
        }
        let (_db, found) = Rocks::open(dir.path(), &Options::default(), false).expect("opened");
        assert!(found.is_none(), "{found:?}");
    }

    #[test]
    fn a_compaction_leaves_each_series_in_files_of_its_own() {
        let dir = tempfile::tempdir().expect("a folder");
        let (db, _) = Rocks::open(dir.path(), &Options::default(), true).expect("new");
        // Two files: a single one would be moved as it is.
        for id in [b"\x01first", b"\x01later"] {
            for (group, table) in [(1, 1), (1, 2), (2, 1)] {
                write(&db, SM, &sm_key(GroupId(group), table, id));
            }
            db.db.flush_cf(handle(&db.db, SM)).expect("flushed");
        }
        db.reclaim(u64::MAX).expect("compacted");
        let files = db.db.live_files().expect("listed");
        let files: Vec<u64> = files.iter().map(|f| f.num_entries).collect();
        assert_eq!(files, [2, 2, 2]);
    }

    #[test]
    fn no_more_is_copied_than_there_is_space_for_wherever_it_is() {
        const GIB: u64 = 1 << 30;
        assert_eq!(
            share_to_copy(60 * GIB, GIB, 60 * GIB),
            0,
            "nearly all waits"
        );
        assert_eq!(share_to_copy(60 * GIB, 59 * GIB, 60 * GIB), 5000);
        assert_eq!(share_to_copy(60 * GIB, 59 * GIB, GIB), 5000, "all fits");
        let little = share_to_copy(60 * GIB, 50 * GIB, 4 * GIB);
        assert_eq!(little, 600, "3.6 GiB of the oldest, if all of them wait");
        assert_eq!(share_to_copy(60 * GIB, 30 * GIB, GIB / 8), 16);
        assert_eq!(share_to_copy(60 * GIB, 30 * GIB, 0), 0);
    }
}
