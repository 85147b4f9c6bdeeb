//! The high-water mark: a small file next to the database that records how far each group's vote
//! and log were synced.
//!
//! If the database is behind the mark, the volume has lost data that this node acknowledged to
//! others, for example because an old copy was restored. The node must then not vote.
//!
//! The file has three slots, each with a sequence number and a CRC. One slot is known to be on disk
//! and is left alone, one may be in the middle of a sync, and the third takes new writes. So a
//! power loss always leaves an intact slot, however often the file is written between two syncs.
//!
//! Each slot also records the length and checksum of RocksDB's MANIFEST ([`ManifestPrefix`]).
use crate::{
    crc::{crc32c, crc32c_append},
    error::{OnFatal, StoreError},
    files::{Files, OpenMode, VolumeFile},
    layout::FieldReader,
    log::{LogPosition, VoteRecord, encode_position, encode_vote, or_none, read_position, read_vote},
    manifest::ManifestPrefix,
};
use bytes::Bytes;
use sealane_types::GroupId;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

pub(crate) const NAME: &str = "high-water";
const SLOT_BYTES: u64 = 32 << 10;
const SLOT_COUNT: u64 = 3;
const MAGIC: &[u8; 4] = b"SLHW";
/// Encoded size of one group's mark, in bytes. The MANIFEST record follows the marks, and is
/// recognised by being shorter.
const MARK_BYTES: usize = 47;
/// Interval at which the file is synced, and at which it is written while the syncer is never idle.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The log position or vote that a queued write makes durable, for the high-water mark.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SyncedWrite {
    Log(LogPosition),
    Vote(VoteRecord),
    Nothing,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct GroupMark {
    pub(crate) vote: Option<VoteRecord>,
    pub(crate) last: Option<LogPosition>,
}

#[derive(Debug)]
pub(crate) struct HighWaterMark {
    file: Box<dyn VolumeFile>,
    sequence: u64,
    slots: Arc<Mutex<Slots>>,
    pub(crate) marks: BTreeMap<GroupId, GroupMark>,
    /// The known durable part of RocksDB's MANIFEST. `None` until the database has been opened
    /// once, and for engines without a MANIFEST.
    pub(crate) manifest: Option<ManifestPrefix>,
    written: Instant,
    clock: fn() -> Instant,
    /// Whether there are changes that have not been written to the file yet.
    pending: bool,
}

/// The current role of each slot of the file.
#[derive(Debug, Default)]
struct Slots {
    /// The slot that is known to be on disk.
    durable: Option<u64>,
    /// The slot that the running sync will make durable.
    syncing: Option<u64>,
    /// The slot that was written last.
    last: Option<u64>,
}

impl Slots {
    fn free(&self) -> u64 {
        let taken = |slot: &u64| Some(*slot) == self.durable || Some(*slot) == self.syncing;
        (0..SLOT_COUNT).find(|slot| !taken(slot)).unwrap_or(0)
    }
    fn begin_sync(&mut self) {
        self.syncing = self.last;
    }
    fn end_sync(&mut self) {
        self.durable = self.syncing.take().or(self.durable);
    }
}

fn lock(slots: &Mutex<Slots>) -> MutexGuard<'_, Slots> {
    slots.lock().unwrap_or_else(PoisonError::into_inner)
}

impl HighWaterMark {
    /// Opens or creates the file. It is written before the database is created, so if a `database`
    /// exists, a file without an intact slot is damage.
    pub(crate) fn open(files: &dyn Files, clock: fn() -> Instant, database: bool) -> Result<Self, StoreError> {
        if database && !files.names()?.iter().any(|name| name == NAME) {
            return Err(StoreError::Damaged(format!("the file {NAME} is missing")));
        }
        let file = files.open(NAME, OpenMode::Create)?;
        let newest = (0..SLOT_COUNT)
            .filter_map(|slot| Some((slot, read_slot(file.as_ref(), slot * SLOT_BYTES)?)))
            .max_by_key(|(_, found)| found.0);
        let mut slots = Slots::default();
        let (sequence, marks, manifest) = match newest {
            Some((slot, found)) => {
                // The slot that was just read may still be only in the page cache.
                file.sync()?;
                slots.durable = Some(slot);
                found
            }
            None if database => {
                return Err(StoreError::Damaged(format!("the file {NAME} has no intact slot")));
            }
            None => Default::default(),
        };
        let fresh = slots.durable.is_none();
        let mut opened = Self {
            file,
            sequence,
            slots: Arc::new(Mutex::new(slots)),
            marks,
            manifest,
            written: clock(),
            clock,
            pending: false,
        };
        if fresh {
            opened.write(true)?;
            files.sync_directory()?;
        }
        Ok(opened)
    }

    /// Starts a thread that syncs the file every [`SYNC_INTERVAL`] until the mark is dropped. After
    /// a power loss the mark is therefore at most that old.
    ///
    /// A failed sync is reported to `failed` and never retried (storage rule P4), because a stale
    /// mark would let data loss go unnoticed. A deleted MANIFEST is reported too, since the
    /// database would otherwise keep running on unlinked files. That does not condemn the volume:
    /// the next start checks what is left of it.
    pub(crate) fn spawn_sync_thread(
        hwm: &Arc<Mutex<Self>>,
        files: Arc<dyn Files>,
        failed: OnFatal,
    ) -> Result<(), StoreError> {
        let file = files.open(NAME, OpenMode::Create)?;
        let open = Arc::downgrade(hwm);
        let slots = hwm.lock().expect("no panic while held").slots.clone();
        let sync = move |hwm: &Mutex<Self>| {
            Self::track_manifest(hwm, files.as_ref()).map_err(|e| match e {
                StoreError::Damaged(gone) => StoreError::ReadFailed(gone),
                other => other,
            })?;
            lock(&slots).begin_sync();
            file.sync()?;
            lock(&slots).end_sync();
            Ok::<_, StoreError>(())
        };
        std::thread::Builder::new().name("high-water".into()).spawn(move || {
            loop {
                std::thread::sleep(SYNC_INTERVAL);
                let Some(hwm) = open.upgrade() else { return };
                if let Err(e) = sync(&hwm) {
                    tracing::error!(error = %e, "storage failed: this process exits");
                    failed(&e);
                    return;
                }
            }
        })?;
        Ok(())
    }

    /// Records how far RocksDB's MANIFEST has grown. The lock on the mark is not held while the
    /// MANIFEST is read and synced.
    pub(crate) fn track_manifest(hwm: &Mutex<Self>, files: &dyn Files) -> Result<(), StoreError> {
        let known = hwm.lock().expect("no panic while held").manifest;
        let Some(known) = known else { return Ok(()) };
        let now = match known.sync_prefix(files) {
            // The process may be out of file descriptors, for example. The next check follows soon.
            Err(StoreError::ReadFailed(why)) => {
                tracing::debug!(error = %why, "the database's MANIFEST could not be read");
                return Ok(());
            }
            now => now?,
        };
        if now != known {
            let mut hwm = hwm.lock().expect("no panic while held");
            hwm.manifest = Some(now);
            hwm.pending = true;
            hwm.write_pending();
        }
        Ok(())
    }

    /// Records the writes that a sync made durable. Writes the file if its last write is at least
    /// [`SYNC_INTERVAL`] ago, and otherwise leaves that to [`Self::write_pending`].
    pub(crate) fn record_synced(&mut self, writes: impl Iterator<Item = (GroupId, SyncedWrite)>) {
        for (group, wrote) in writes {
            let mark = self.marks.entry(group).or_default();
            match wrote {
                SyncedWrite::Log(p) => mark.last = Some(p),
                SyncedWrite::Vote(v) => mark.vote = Some(v),
                SyncedWrite::Nothing => continue,
            }
            self.pending = true;
        }
        if (self.clock)().duration_since(self.written) >= SYNC_INTERVAL
            && let Err(e) = self.write(false)
        {
            tracing::warn!(error = %e, "high-water mark not written");
        }
    }

    /// Writes pending changes to the file. Called when the syncer is idle, so that they do not wait
    /// for the next sync.
    pub(crate) fn write_pending(&mut self) {
        if self.pending
            && let Err(e) = self.write(false)
        {
            tracing::warn!(error = %e, "high-water mark not written");
        }
    }

    /// Durably lowers a group's mark to `last`, before a truncation legitimately shortens the log.
    pub(crate) fn lower(&mut self, group: GroupId, last: Option<LogPosition>) -> Result<(), StoreError> {
        self.marks.entry(group).or_default().last = last;
        self.write(true)
    }

    pub(crate) fn write(&mut self, sync: bool) -> Result<(), StoreError> {
        self.sequence += 1;
        let mut payload = Vec::new();
        for (group, m) in &self.marks {
            payload.extend_from_slice(&group.0.to_be_bytes());
            payload.push(u8::from(m.vote.is_some()));
            payload.extend_from_slice(&encode_vote(m.vote.unwrap_or(VoteRecord {
                term: 0,
                node: 0,
                committed: false,
            })));
            payload.push(u8::from(m.last.is_some()));
            payload.extend_from_slice(&encode_position(m.last.unwrap_or(LogPosition { term: 0, node: 0, index: 0 })));
        }
        if let Some(manifest) = self.manifest {
            manifest.encode(&mut payload);
        }
        let mut slot = Vec::with_capacity(payload.len() + 20);
        slot.extend_from_slice(MAGIC);
        slot.extend_from_slice(&self.sequence.to_be_bytes());
        slot.extend_from_slice(&u32::try_from(payload.len()).unwrap_or(u32::MAX).to_be_bytes());
        slot.extend_from_slice(&payload);
        slot.extend_from_slice(&crc32c(&slot).to_be_bytes());
        {
            // Hold the lock during the write, or a sync could begin halfway through it and mark the
            // slot as durable.
            let mut slots = lock(&self.slots);
            let at = slots.free();
            self.file.write_at(&slot, at * SLOT_BYTES)?;
            slots.last = Some(at);
        }
        if sync {
            self.file.sync()?;
            let mut slots = lock(&self.slots);
            slots.durable = slots.last;
            slots.syncing = None;
        }
        self.written = (self.clock)();
        self.pending = false;
        Ok(())
    }

    /// Refuses a volume whose recovered vote or log is behind the mark.
    pub(crate) fn check(
        &self,
        group: GroupId,
        vote: Option<VoteRecord>,
        last: Option<LogPosition>,
    ) -> Result<(), StoreError> {
        let Some(mark) = self.marks.get(&group) else {
            return Ok(());
        };
        let lost = |what| Err(StoreError::Lost { group: group.0, what });
        if vote < mark.vote {
            let has = or_none(vote);
            let had = or_none(mark.vote);
            return lost(format!("its vote (has {has}; had {had})"));
        }
        // This holds even with a newer vote, because the mark is always lowered before a log is
        // truncated.
        if last < mark.last {
            let has = or_none(last);
            let had = or_none(mark.last);
            return lost(format!("log entries (has {has}; had {had})"));
        }
        Ok(())
    }
}

fn read_exact(file: &dyn VolumeFile, mut buf: &mut [u8], mut at: u64) -> Option<()> {
    while !buf.is_empty() {
        let n = file.read_at(buf, at).ok().filter(|n| *n > 0)?;
        buf = buf.get_mut(n..)?;
        at += n as u64;
    }
    Some(())
}

/// The content of a slot: sequence number, marks, and MANIFEST record.
type SlotContent = (u64, BTreeMap<GroupId, GroupMark>, Option<ManifestPrefix>);

fn read_slot(file: &dyn VolumeFile, at: u64) -> Option<SlotContent> {
    let mut head = [0; 16];
    read_exact(file, &mut head, at)?;
    let (magic, rest) = head.split_at(4);
    (magic == MAGIC).then_some(())?;
    let sequence = u64::from_be_bytes(rest[..8].try_into().ok()?);
    let len = u32::from_be_bytes(rest[8..].try_into().ok()?);
    (u64::from(len) < SLOT_BYTES - 20).then_some(())?;
    let mut body = vec![0; usize::try_from(len).ok()? + 4];
    read_exact(file, &mut body, at + 16)?;
    let crc = body.split_off(body.len() - 4);
    let computed = crc32c_append(crc32c(&head), &body);
    (crc == computed.to_be_bytes()).then_some(())?;
    let mut marks = BTreeMap::new();
    let rows = body.chunks_exact(MARK_BYTES);
    let manifest = ManifestPrefix::decode(rows.remainder());
    for row in rows {
        let mut f = FieldReader::new("hwm", Bytes::copy_from_slice(row));
        let group = GroupId(f.u32().ok()?);
        let has_vote = f.u8().ok()? == 1;
        let vote = read_vote(&mut f).ok()?;
        let has_last = f.u8().ok()? == 1;
        let last = read_position(&mut f).ok()?;
        marks.insert(group, GroupMark { vote: has_vote.then_some(vote), last: has_last.then_some(last) });
    }
    Some((sequence, marks, manifest))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::files::Directory;

    fn mark(index: u64) -> (GroupId, SyncedWrite) {
        let position = LogPosition { term: 1, node: 1, index };
        (GroupId(1), SyncedWrite::Log(position))
    }

    fn index(h: &HighWaterMark) -> u64 {
        h.marks[&GroupId(1)].last.map_or(0, |p| p.index)
    }

    #[test]
    fn the_synced_mark_survives_torn_unsynced_writes() {
        let dir = tempfile::tempdir().unwrap();
        let files = Directory(dir.path().to_owned());
        let path = dir.path().join(NAME);
        let mut h = HighWaterMark::open(&files, Instant::now, false).unwrap();
        for round in 1..20u64 {
            let synced = std::fs::read(&path).unwrap();
            let durable = round * 100 - 100;
            // Write many times during a sync that never completes, so that any of the writes may be
            // torn.
            for n in 1..=7 {
                h.record_synced([mark(durable + n)].into_iter());
                h.write_pending();
                if n == 4 {
                    lock(&h.slots).begin_sync();
                }
            }
            let mut torn = std::fs::read(&path).unwrap();
            torn.resize(usize::try_from(SLOT_BYTES * SLOT_COUNT).unwrap(), 0);
            for (at, byte) in torn.iter_mut().enumerate() {
                if synced.get(at) != Some(byte) && at % 2 == 0 {
                    *byte ^= 0x55;
                }
            }
            let other = tempfile::tempdir().unwrap();
            std::fs::write(other.path().join(NAME), torn).unwrap();
            let found = HighWaterMark::open(&Directory(other.path().to_owned()), Instant::now, true);
            let found = found.unwrap();
            if round > 1 {
                assert!(index(&found) >= durable, "round {round}: {}", index(&found));
            }
            lock(&h.slots).end_sync();
            h.record_synced([mark(round * 100)].into_iter());
            h.write(true).unwrap();
        }
    }

    #[test]
    fn a_database_without_an_intact_mark_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let files = Directory(dir.path().to_owned());
        drop(HighWaterMark::open(&files, Instant::now, false).unwrap());
        assert!(HighWaterMark::open(&files, Instant::now, true).is_ok());
        let path = dir.path().join(NAME);
        for damaged in [b"SLHW".to_vec(), Vec::new()] {
            std::fs::write(&path, damaged).unwrap();
            let found = HighWaterMark::open(&files, Instant::now, true);
            assert!(found.is_err_and(|e| e.is_damage()));
        }
    }

    #[test]
    fn a_log_that_is_shorter_is_refused_whatever_the_vote() {
        let dir = tempfile::tempdir().unwrap();
        let files = Directory(dir.path().to_owned());
        let mut h = HighWaterMark::open(&files, Instant::now, false).unwrap();
        let vote = |term| VoteRecord { term, node: 1, committed: false };
        h.record_synced([(GroupId(1), SyncedWrite::Vote(vote(1))), mark(9)].into_iter());
        let at = |index| Some(LogPosition { term: 1, node: 1, index });
        assert!(h.check(GroupId(1), Some(vote(1)), at(9)).is_ok());
        assert!(h.check(GroupId(1), Some(vote(2)), at(9)).is_ok());
        assert!(h.check(GroupId(1), Some(vote(1)), at(8)).is_err());
        assert!(h.check(GroupId(1), Some(vote(2)), at(8)).is_err());
        assert!(h.check(GroupId(1), None, at(9)).is_err());
    }

    /// A fake disk on which every sync fails once the flag is set.
    #[derive(Debug, Clone, Default)]
    struct FailingDisk(Arc<std::sync::atomic::AtomicBool>);

    impl VolumeFile for FailingDisk {
        fn read_at(&self, _: &mut [u8], _: u64) -> std::io::Result<usize> {
            Ok(0)
        }
        fn write_at(&self, _: &[u8], _: u64) -> std::io::Result<()> {
            Ok(())
        }
        fn sync(&self) -> std::io::Result<()> {
            if self.0.load(std::sync::atomic::Ordering::SeqCst) {
                return Err(std::io::Error::other("sick"));
            }
            Ok(())
        }
    }

    impl Files for FailingDisk {
        fn open(&self, _: &str, _: OpenMode) -> std::io::Result<Box<dyn VolumeFile>> {
            Ok(Box::new(self.clone()))
        }
        fn names(&self) -> std::io::Result<Vec<String>> {
            Ok(Vec::new())
        }
        fn remove(&self, _: &str) -> std::io::Result<()> {
            Ok(())
        }
        fn sync_directory(&self) -> std::io::Result<()> {
            Ok(())
        }
        fn free_bytes(&self) -> std::io::Result<u64> {
            Ok(0)
        }
    }

    #[test]
    fn a_failed_sync_of_the_mark_is_fatal_and_not_retried() {
        let disk = FailingDisk::default();
        let hwm = HighWaterMark::open(&disk, Instant::now, false).unwrap();
        let hwm = Arc::new(Mutex::new(hwm));
        disk.0.store(true, std::sync::atomic::Ordering::SeqCst);
        let (sender, receiver) = std::sync::mpsc::channel();
        let sender = std::sync::Mutex::new(sender);
        let failed: OnFatal = Arc::new(move |e| {
            let _gone = sender.lock().unwrap().send(e.to_string());
        });
        HighWaterMark::spawn_sync_thread(&hwm, Arc::new(disk), failed).unwrap();
        let error_text = receiver.recv_timeout(10 * SYNC_INTERVAL).unwrap();
        assert!(error_text.contains("sick"), "{error_text}");
        assert!(receiver.recv_timeout(2 * SYNC_INTERVAL).is_err(), "it was tried again");
    }
}
