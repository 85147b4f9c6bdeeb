//! RocksDB itself. It is written without its own log, and flushes all families together.
//!
//! So its files always hold a prefix of its writes, and each write says how far the WAL was
//! ([`Extent`]). See `atomic_flush` in RocksDB's `options.h`.
use super::{
    change::{Change, number_of},
    options,
    wal::Extent,
};
use crate::{
    core::Options,
    engine::{Family, Range},
    error::StoreError,
    layout::{BODY, FAMILIES, Fields, META, Meta, frame, meta_key, unframe},
};
use rocksdb::{
    Cache, ColumnFamily, DB, DBRawIterator, DBRecoveryMode, FlushOptions, LruCacheOptions,
    ReadOptions, SnapshotWithThreadMode, WriteBatch, WriteOptions,
};
use sealane_types::GroupId;
use std::{
    io,
    path::Path,
    sync::atomic::{AtomicU64, Ordering},
};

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
pub(super) struct Tables {
    db: DB,
    /// How much content compactions copy: see [`share_to_copy`].
    copies: AtomicU64,
}

fn handle(db: &DB, family: Family) -> &ColumnFamily {
    db.cf_handle(family).expect("every family is opened")
}

fn extent_key() -> [u8; 5] {
    meta_key(GroupId::META, Meta::Wal)
}

/// Whether RocksDB has a file of its own log.
fn has_own_log(dir: &Path) -> io::Result<bool> {
    for file in std::fs::read_dir(dir)? {
        if file?.path().extension().is_some_and(|e| e == "log") {
            return Ok(true);
        }
    }
    Ok(false)
}

impl Tables {
    fn new(db: DB) -> Self {
        let copies = AtomicU64::new(0);
        Self { db, copies }
    }

    pub(super) fn figure(&self, family: Family, name: &str) -> Result<u64, StoreError> {
        let figure = self
            .db
            .property_int_value_cf(handle(&self.db, family), name)?;
        Ok(figure.unwrap_or(0))
    }

    /// Opens RocksDB; says what it found if its own log had to be cut short. Only a version that
    /// writes format 1 leaves anything in that log.
    ///
    /// As in our WAL, damage ends it, and the high-water mark judges what is left (P14). That is a
    /// prefix of all batches, or it is refused too: recovery to a point in time stops at the first
    /// damage, drops later files, and finds tables that are ahead of where it stopped. Damage is
    /// also a file of the log that is shorter than its successor says (`tracked`).
    pub(super) fn open(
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
        if dir.join("CURRENT").exists() && !has_own_log(dir)? {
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
                // If it is not the log, this finds the same.
                match open(DBRecoveryMode::PointInTime, true) {
                    Ok(db) => Ok((Self::new(db), Some(found))),
                    Err(_) => Err(found),
                }
            }
        }
    }

    /// `None`: the database needs no WAL.
    pub(super) fn extent(&self) -> Result<Option<Extent>, StoreError> {
        let Some(record) = self.now().get(META, &extent_key())? else {
            return Ok(None);
        };
        let mut fields = Fields::new(META, unframe(META, &extent_key(), record)?);
        let (begin, stored) = (fields.u64()?, fields.u64()?);
        // A version that holds no rows writes two numbers.
        let end = if fields.is_empty() {
            stored
        } else {
            fields.u64()?
        };
        Ok(Some(Extent { begin, stored, end }))
    }

    /// Writes the rows of `changes` and the extent of the WAL, together. May wait for a flush.
    pub(super) fn write<'a>(
        &self,
        changes: impl IntoIterator<Item = &'a Change, IntoIter: Clone>,
        wal: Option<Extent>,
    ) -> Result<(), StoreError> {
        let handles = FAMILIES.map(|family| handle(&self.db, family));
        let of = |family| handles[number_of(family)];
        let rows = changes
            .into_iter()
            .filter(|c| !matches!(c, Change::Body { .. }));
        let mut batch = WriteBatch::with_capacity_bytes(rows.clone().map(Change::cost).sum());
        for change in rows {
            match change {
                Change::Put {
                    family, key, value, ..
                } => batch.put_cf(of(family), key, value),
                Change::Delete { family, key } => batch.delete_cf(of(family), key),
                Change::DeleteRange { family, from, to } => {
                    batch.delete_range_cf(of(family), from, to);
                }
                Change::Body { .. } => {}
            }
        }
        match wal {
            Some(Extent { begin, stored, end }) => {
                let record = frame(&[[begin, stored, end].map(u64::to_be_bytes).as_flattened()]);
                batch.put_cf(of(META), extent_key(), record);
            }
            None => batch.delete_cf(of(META), extent_key()),
        }
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        Ok(self.db.write_opt(batch, &options)?)
    }

    /// Makes durable all that was written before the call.
    pub(super) fn flush(&self) -> Result<(), StoreError> {
        let all = FAMILIES.map(|family| handle(&self.db, family));
        Ok(self.db.flush_cfs_opt(&all, &FlushOptions::default())?)
    }

    pub(super) fn now(&self) -> Lookup<'_> {
        Lookup {
            db: &self.db,
            snapshot: None,
        }
    }

    pub(super) fn snapshot(&self) -> Snapshot<'_> {
        Snapshot {
            db: &self.db,
            snapshot: self.db.snapshot(),
        }
    }

    /// See [`crate::engine::Engine::allow_copies`].
    pub(super) fn allow_copies(&self, octets: u64) -> Result<(), StoreError> {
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

    /// Octets of the memtables.
    pub(super) fn in_memory(&self) -> Result<u64, StoreError> {
        let of = |family: &Family| self.figure(family, "rocksdb.cur-size-all-mem-tables");
        FAMILIES.iter().map(of).sum()
    }

    /// Compacts the families whose tables have at most so many octets.
    pub(super) fn compact(&self, octets: u64) -> Result<(), StoreError> {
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

    pub(super) fn stop_background_work(&self) {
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

/// Keeps a moment.
pub(super) struct Snapshot<'a> {
    db: &'a DB,
    snapshot: SnapshotWithThreadMode<'a, DB>,
}

impl Snapshot<'_> {
    pub(super) fn lookup(&self) -> Lookup<'_> {
        Lookup {
            db: self.db,
            snapshot: Some(&self.snapshot),
        }
    }
}

/// The rows of a range, as of the moment at which this was made.
pub(super) type Rows<'a> = DBRawIterator<'a>;

/// Reads RocksDB alone: as of a snapshot, or as it is now.
#[derive(Clone, Copy)]
pub(super) struct Lookup<'a> {
    db: &'a DB,
    snapshot: Option<&'a SnapshotWithThreadMode<'a, DB>>,
}

impl<'a> Lookup<'a> {
    fn options(self) -> ReadOptions {
        let mut options = ReadOptions::default();
        if let Some(snapshot) = self.snapshot {
            options.set_snapshot(snapshot);
        }
        options
    }

    pub(super) fn get(self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let family = handle(self.db, family);
        Ok(self.db.get_cf_opt(family, key, &self.options())?)
    }

    pub(super) fn has(self, family: Family, key: &[u8]) -> Result<bool, StoreError> {
        let family = handle(self.db, family);
        let found = self.db.get_pinned_cf_opt(family, key, &self.options())?;
        Ok(found.is_some())
    }

    pub(super) fn rows(self, range: &Range<'_>) -> Rows<'a> {
        let mut options = self.options();
        options.set_iterate_lower_bound(range.from);
        options.set_iterate_upper_bound(range.to.max(range.from));
        options.fill_cache(range.cache);
        let family = handle(self.db, range.family);
        self.db.raw_iterator_cf_opt(family, options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::{LOG, SM, sm_key};
    use std::fs;

    /// As a version that writes format 1 does it.
    fn write(tables: &Tables, family: Family, key: &[u8]) {
        let db = &tables.db;
        let put = db.put_cf(handle(db, family), key, b"value");
        put.and_then(|()| db.flush_wal(true)).expect("synced");
    }

    /// Names of the files of RocksDB's own log.
    fn own_log(dir: &Path) -> Vec<String> {
        let files = fs::read_dir(dir).expect("a folder");
        let names = files.map(|f| f.expect("a file").file_name().into_string().expect("ASCII"));
        names.filter(|name| name.ends_with(".log")).collect()
    }

    #[test]
    fn a_log_of_format_1_without_the_end_of_an_earlier_file_ends_there() {
        let dir = tempfile::tempdir().expect("a folder");
        let (live, left) = (dir.path().join("live"), dir.path().join("left"));
        let (db, _) = Tables::open(&live, &Options::default(), true).expect("new");
        write(&db, LOG, b"first");
        write(&db, SM, b"first");
        let [earlier] = own_log(&live).try_into().expect("one file");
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
        let later = own_log(&live).into_iter().find(|name| *name != earlier);
        let later = later.expect("another file");
        fs::copy(live.join(&later), left.join(&later)).expect("copied");
        drop(db);
        let earlier = fs::File::options().write(true).open(left.join(earlier));
        earlier.expect("there").set_len(synced).expect("cut");

        let (db, found) = Tables::open(&left, &Options::default(), false).expect("opened");
        assert!(found.is_some(), "nobody noticed");
        let has = |key: &[u8]| db.now().has(SM, key).expect("read");
        let there = [b"first".as_slice(), b"second", b"third"].map(has);
        assert_eq!(there, [true, false, false]);
    }

    #[test]
    fn an_extent_of_two_numbers_ends_where_its_replay_begins() {
        let dir = tempfile::tempdir().expect("a folder");
        let (tables, _) = Tables::open(dir.path(), &Options::default(), true).expect("new");
        let record = frame(&[[4096u64, 8192].map(u64::to_be_bytes).as_flattened()]);
        let meta = handle(&tables.db, META);
        tables.db.put_cf(meta, extent_key(), record).expect("put");
        let Extent { begin, stored, end } = tables.extent().expect("read").expect("there");
        assert_eq!((begin, stored, end), (4096, 8192, 8192));
    }

    #[test]
    fn a_database_whose_own_log_has_no_name_yet_is_opened() {
        let dir = tempfile::tempdir().expect("a folder");
        drop(Tables::open(dir.path(), &Options::default(), true).expect("new"));
        for name in own_log(dir.path()) {
            fs::remove_file(dir.path().join(name)).expect("gone");
        }
        let (_db, found) = Tables::open(dir.path(), &Options::default(), false).expect("opened");
        assert!(found.is_none(), "{found:?}");
    }

    #[test]
    fn a_compaction_leaves_each_series_in_files_of_its_own() {
        let dir = tempfile::tempdir().expect("a folder");
        let (db, _) = Tables::open(dir.path(), &Options::default(), true).expect("new");
        // Two files: a single one would be moved as it is.
        for id in [b"\x01first", b"\x01later"] {
            for (group, table) in [(1, 1), (1, 2), (2, 1)] {
                write(&db, SM, &sm_key(GroupId(group), table, id));
            }
            db.flush().expect("flushed");
        }
        db.compact(u64::MAX).expect("compacted");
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
