//! The RocksDB instance. Its own write-ahead log is disabled, and it flushes all column families
//! atomically.
//!
//! Its files therefore always hold a prefix of its writes, and each write includes the current
//! [`Extent`] of our WAL. See `atomic_flush` in RocksDB's `options.h`.
mod erasure;

use super::{
    change::{Change, family_index},
    options,
    wal::Extent,
};
use crate::{
    core::Options,
    engine::{Family, Range},
    error::StoreError,
    layout::{BODY, FAMILIES, FieldReader, META, extent_key, frame, unframe},
};
use nix::{
    fcntl::{FcntlArg, fcntl},
    libc,
};
use rocksdb::{
    Cache, ColumnFamily, ColumnFamilyDescriptor, DB, DBRawIterator, DBRecoveryMode, FlushOptions, LruCacheOptions,
    ReadOptions, SnapshotWithThreadMode, WriteBatch, WriteOptions,
};
use std::{fmt, fs::File, io, path::Path, sync::Mutex};

/// Name of the file on which RocksDB holds an fcntl(2) lock while the database is open.
const LOCK: &str = "LOCK";
/// RocksDB's error texts for a missing file or column family. RocksDB does not classify these as
/// corruption, but we do.
const MISSING_FILE_TEXTS: [&str; 2] = ["No such file or directory", "Column family not found"];

impl From<rocksdb::Error> for StoreError {
    fn from(e: rocksdb::Error) -> Self {
        let text = e.to_string().trim().to_owned();
        let gone = MISSING_FILE_TEXTS.iter().any(|gone| text.contains(gone));
        if gone || e.kind() == rocksdb::ErrorKind::Corruption { Self::Damaged(text) } else { Self::Io(text) }
    }
}

pub(super) struct Tables {
    db: DB,
    cache: BlockCache,
    /// The share of blob files that compactions currently rewrite; see [`blob_gc_age_cutoff`].
    /// An erasure holds the lock while it runs.
    age_cutoff: Mutex<u64>,
}

impl fmt::Debug for Tables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.db.fmt(f)
    }
}

struct BlockCache {
    blocks: Cache,
    /// In bytes.
    capacity: usize,
}

impl BlockCache {
    fn new(capacity: usize) -> Self {
        let mut lru = LruCacheOptions::default();
        lru.set_capacity(capacity);
        // Use few, large cache shards, because few threads access the cache.
        lru.set_num_shard_bits(2);
        Self { blocks: Cache::new_lru_cache_opts(&lru), capacity }
    }
}

fn handle(db: &DB, family: Family) -> &ColumnFamily {
    db.cf_handle(family).expect("every family is opened")
}

/// Returns whether `dir` contains a file of RocksDB's own write-ahead log.
fn has_own_log(dir: &Path) -> io::Result<bool> {
    for file in std::fs::read_dir(dir)? {
        if file?.path().extension().is_some_and(|e| e == "log") {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns whether a process has the database in `dir` open for writing.
fn is_locked(dir: &Path) -> io::Result<bool> {
    let file = match File::open(dir.join(LOCK)) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(false),
        file => file?,
    };
    let mut lock = libc::flock {
        l_type: libc::F_WRLCK as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: 0,
        l_len: 0,
        l_pid: 0,
    };
    fcntl(&file, FcntlArg::F_GETLK(&mut lock))?;
    Ok(libc::c_int::from(lock.l_type) != libc::F_UNLCK)
}

/// Returns the options of the database and of its column families.
fn descriptors(
    options: &Options,
    cache: &Cache,
    mode: DBRecoveryMode,
    tracked: bool,
) -> Result<(rocksdb::Options, Vec<ColumnFamilyDescriptor>), rocksdb::Error> {
    let mut all = options::database(options, tracked)?;
    all.set_wal_recovery_mode(mode);
    let families = FAMILIES.iter().map(|f| options::family(f, options, cache));
    Ok((all, families.collect::<Result<_, _>>()?))
}

impl Tables {
    fn new(db: DB, cache: BlockCache) -> Self {
        let age_cutoff = Mutex::new(0);
        Self { db, cache, age_cutoff }
    }

    /// Drops all blocks from the cache that are not in use.
    pub(super) fn empty_cache(&self) {
        let mut blocks = self.cache.blocks.clone();
        blocks.set_capacity(0);
        blocks.set_capacity(self.cache.capacity);
    }

    /// Returns the names of the table files that the database needs now.
    pub(super) fn file_names(&self) -> Result<Vec<String>, StoreError> {
        Ok(self.db.live_files()?.iter().map(|file| file.name.trim_start_matches('/').to_owned()).collect())
    }

    pub(super) fn property(&self, family: Family, name: &str) -> Result<u64, StoreError> {
        let property = self.db.property_int_value_cf(handle(&self.db, family), name)?;
        Ok(property.unwrap_or(0))
    }

    /// Opens RocksDB. If a damaged tail was cut off its own log, also returns that damage. Only a
    /// release that writes format 1 leaves data in that log.
    ///
    /// As in our WAL, the log ends at the first damage, and the high-water mark decides whether the
    /// remainder suffices (storage rule P14). The remainder is a prefix of all batches, or the open
    /// fails: point-in-time recovery drops later files, and detects tables that are ahead of where
    /// it stopped. A log file that is shorter than its successor records also counts as damage
    /// (`tracked`).
    pub(super) fn open(dir: &Path, options: &Options, new: bool) -> Result<(Self, Option<StoreError>), StoreError> {
        let open = |cache: &Cache, mode, tracked| {
            let (mut all, families) = descriptors(options, cache, mode, tracked)?;
            all.create_if_missing(new);
            all.create_missing_column_families(new);
            DB::open_cf_descriptors(&all, dir, families)
        };
        if dir.join("CURRENT").exists() && !has_own_log(dir)? {
            // The log file is missing because the first start was interrupted, or a power loss lost
            // its directory entry. That is not damage, but log tracking would refuse it, so open
            // once without tracking to create the file.
            drop(open(&BlockCache::new(options.cache).blocks, DBRecoveryMode::TolerateCorruptedTailRecords, false)?);
        }
        Self::recover(options, |cache, mode| open(cache, mode, true))
    }

    /// Like [`Self::open`], but changes no file. Refuses a database that is open elsewhere, because
    /// files that change while they are read would look damaged.
    pub(super) fn open_read_only(dir: &Path, options: &Options) -> Result<(Self, Option<StoreError>), StoreError> {
        if is_locked(dir)? {
            return Err(StoreError::Io(format!(
                "another process holds the lock file {}: stop it, or give this node its own dataDir",
                dir.join(LOCK).display()
            )));
        }
        let tracked = has_own_log(dir)?;
        Self::recover(options, |cache, mode| {
            let (all, families) = descriptors(options, cache, mode, tracked)?;
            DB::open_cf_descriptors_read_only(&all, dir, families, false)
        })
    }

    /// Opens the database with the strictest recovery mode that succeeds.
    fn recover(
        options: &Options,
        open: impl Fn(&Cache, DBRecoveryMode) -> Result<DB, rocksdb::Error>,
    ) -> Result<(Self, Option<StoreError>), StoreError> {
        let cache = BlockCache::new(options.cache);
        match open(&cache.blocks, DBRecoveryMode::TolerateCorruptedTailRecords) {
            Ok(db) => Ok((Self::new(db, cache), None)),
            Err(e) => {
                let found = StoreError::from(e);
                if !found.is_damage() {
                    return Err(found);
                }
                // If the damage is not in the log, point-in-time recovery fails as well.
                match open(&cache.blocks, DBRecoveryMode::PointInTime) {
                    Ok(db) => Ok((Self::new(db, cache), Some(found))),
                    Err(_) => Err(found),
                }
            }
        }
    }

    /// Returns the stored extent of our WAL, or `None` if the database has no WAL.
    pub(super) fn extent(&self) -> Result<Option<Extent>, StoreError> {
        let Some(record) = self.now().get(META, &extent_key())? else {
            return Ok(None);
        };
        let mut fields = FieldReader::new(META, unframe(META, &extent_key(), record)?);
        let begin = fields.u64()?;
        let stored = fields.u64()?;
        // A release without held rows stores only `begin` and `stored`.
        let end = if fields.is_empty() { stored } else { fields.u64()? };
        Ok(Some(Extent { begin, stored, end }))
    }

    /// Writes the rows of `changes` and the extent of the WAL in one batch. May block on a flush.
    pub(super) fn write<'a>(
        &self,
        changes: impl IntoIterator<Item = &'a Change, IntoIter: Clone>,
        wal: Option<Extent>,
    ) -> Result<(), StoreError> {
        let handles = FAMILIES.map(|family| handle(&self.db, family));
        let of = |family| handles[family_index(family)];
        let rows = changes.into_iter().filter(|c| !matches!(c, Change::Body { .. }));
        let mut batch = WriteBatch::with_capacity_bytes(rows.clone().map(Change::cost).sum());
        for change in rows {
            match change {
                Change::Put { family, key, value, .. } => batch.put_cf(of(family), key, value),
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

    /// Flushes all memtables, which makes all earlier writes durable.
    pub(super) fn flush(&self) -> Result<(), StoreError> {
        let all = FAMILIES.map(|family| handle(&self.db, family));
        Ok(self.db.flush_cfs_opt(&all, &FlushOptions::default())?)
    }

    pub(super) fn now(&self) -> Lookup<'_> {
        Lookup { db: &self.db, snapshot: None }
    }

    pub(super) fn snapshot(&self) -> Snapshot<'_> {
        Snapshot { db: &self.db, snapshot: self.db.snapshot() }
    }

    /// See [`crate::engine::Engine::allow_garbage_collection`].
    pub(super) fn allow_garbage_collection(&self, bytes: u64) -> Result<(), StoreError> {
        let Ok(mut current) = self.age_cutoff.try_lock() else {
            return Ok(());
        };
        let (all, deleted) = self.blob_bytes()?;
        self.set_age_cutoff(&mut current, blob_gc_age_cutoff(all, deleted, bytes))
    }

    /// Returns the size of all blob files, and that of the garbage in them, in bytes.
    fn blob_bytes(&self) -> Result<(u64, u64), StoreError> {
        let all = self.property(BODY, "rocksdb.live-blob-file-size")?;
        let deleted = self.property(BODY, "rocksdb.live-blob-file-garbage-size")?;
        Ok((all, deleted))
    }

    /// Makes compactions rewrite the oldest `share` of the blob files, in ten-thousandths.
    fn set_age_cutoff(&self, current: &mut u64, share: u64) -> Result<(), StoreError> {
        if *current != share {
            let enabled = (share > 0).to_string();
            let cutoff = format!("{}.{:04}", share / 10_000, share % 10_000);
            let options = [
                ("enable_blob_garbage_collection", enabled.as_str()),
                ("blob_garbage_collection_age_cutoff", cutoff.as_str()),
            ];
            self.db.set_options_cf(handle(&self.db, BODY), &options)?;
            *current = share;
        }
        Ok(())
    }

    /// Returns the total size of the memtables, in bytes.
    pub(super) fn unflushed_bytes(&self) -> Result<u64, StoreError> {
        let of = |family: &Family| self.property(family, "rocksdb.cur-size-all-mem-tables");
        FAMILIES.iter().map(of).sum()
    }

    /// Compacts each column family whose table files total at most `bytes` bytes.
    pub(super) fn compact(&self, bytes: u64) -> Result<(), StoreError> {
        for family in FAMILIES {
            // A larger family holds much message content inline instead of in blob files. Deleting
            // that much makes RocksDB compact it by itself, in small steps.
            if self.property(family, "rocksdb.live-sst-files-size")? <= bytes {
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

/// Returns the share of the oldest blob files, in ten-thousandths, whose live data compactions
/// should copy so that the files can be deleted.
///
/// `all` is the size of all blob files, `deleted` the garbage in them, and `bytes` the space
/// available for copying, all in bytes. A compaction frees the old files only after it has copied
/// their live data. So the share is 0 while less than a quarter is garbage, and otherwise must fit
/// the available space even if all live data is in the oldest files.
fn blob_gc_age_cutoff(all: u64, deleted: u64, bytes: u64) -> u64 {
    if deleted == 0 || deleted < all / 4 {
        return 0;
    }
    let left = all.saturating_sub(deleted);
    let fits = |share: &u64| left <= bytes || all / 10_000 * share <= bytes;
    // Use coarse steps, because RocksDB writes every option change to disk.
    let shares = [5000, 2500, 1200, 600, 300, 150, 70, 35, 16, 8];
    shares.into_iter().find(fits).unwrap_or(0)
}

/// A RocksDB snapshot.
pub(super) struct Snapshot<'a> {
    db: &'a DB,
    snapshot: SnapshotWithThreadMode<'a, DB>,
}

impl Snapshot<'_> {
    pub(super) fn lookup(&self) -> Lookup<'_> {
        Lookup { db: self.db, snapshot: Some(&self.snapshot) }
    }
}

/// An iterator over a key range, which sees the database as it was at the iterator's creation.
pub(super) type Rows<'a> = DBRawIterator<'a>;

/// Read access to RocksDB without the overlay, either live or at a snapshot.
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
    use sealane_types::GroupId;
    use std::fs;

    /// Writes through RocksDB's own log, as a release with format 1 does.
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
    fn recovery_of_a_format_1_log_stops_at_a_truncated_earlier_file() {
        let dir = tempfile::tempdir().expect("a folder");
        let live = dir.path().join("live");
        let left = dir.path().join("left");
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
        // A flush switches to a new memtable, and with it to a new log file.
        db.db.flush_cf(handle(&db.db, LOG)).expect("flushed");
        write(&db, SM, b"third");
        let later = own_log(&live).into_iter().find(|name| *name != earlier);
        let later = later.expect("another file");
        fs::copy(live.join(&later), left.join(&later)).expect("copied");
        drop(db);
        let earlier = fs::File::options().write(true).open(left.join(earlier));
        earlier.expect("there").set_len(synced).expect("cut");

        let (db, found) = Tables::open(&left, &Options::default(), false).expect("opened");
        assert!(found.is_some(), "the damage was not detected");
        let has = |key: &[u8]| db.now().has(SM, key).expect("read");
        let there = [b"first".as_slice(), b"second", b"third"].map(has);
        assert_eq!(there, [true, false, false]);
    }

    #[test]
    fn an_older_two_field_extent_ends_at_its_stored_position() {
        let dir = tempfile::tempdir().expect("a folder");
        let (tables, _) = Tables::open(dir.path(), &Options::default(), true).expect("new");
        let record = frame(&[[4096u64, 8192].map(u64::to_be_bytes).as_flattened()]);
        let meta = handle(&tables.db, META);
        tables.db.put_cf(meta, extent_key(), record).expect("put");
        let Extent { begin, stored, end } = tables.extent().expect("read").expect("there");
        assert_eq!((begin, stored, end), (4096, 8192, 8192));
    }

    #[test]
    fn a_database_without_a_rocksdb_log_file_is_opened() {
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
        // Flush two files, because a compaction would move a single file without rewriting it.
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
    fn blob_garbage_collection_never_copies_more_than_the_available_space() {
        const GIB: u64 = 1 << 30;
        assert_eq!(blob_gc_age_cutoff(60 * GIB, GIB, 60 * GIB), 0, "nearly all waits");
        assert_eq!(blob_gc_age_cutoff(60 * GIB, 59 * GIB, 60 * GIB), 5000);
        assert_eq!(blob_gc_age_cutoff(60 * GIB, 59 * GIB, GIB), 5000, "all fits");
        let little = blob_gc_age_cutoff(60 * GIB, 50 * GIB, 4 * GIB);
        assert_eq!(little, 600, "3.6 GiB of the oldest, if all of them wait");
        assert_eq!(blob_gc_age_cutoff(60 * GIB, 30 * GIB, GIB / 8), 16);
        assert_eq!(blob_gc_age_cutoff(60 * GIB, 30 * GIB, 0), 0);
    }
}
