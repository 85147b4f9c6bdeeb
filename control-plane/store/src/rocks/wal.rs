//! The write-ahead log: a sequence of [`record`]s, stored in files called [`segment`]s.
//!
//! A position is a byte offset from the beginning of the WAL, across all segments. A segment is
//! fully synced before the next one is created, so a power loss can tear only the last one.
mod record;
pub(super) mod remains;
mod segment;

pub(super) use segment::Segment;

use super::{change::Change, file_scrub::uncache, held::HeldRows};
use crate::error::StoreError;
use bytes::Bytes;
use segment::Writer;
use std::{
    collections::VecDeque,
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::Arc,
};

/// Name of the WAL's directory within the database's directory.
const FOLDER: &str = "wal";

/// The positions of the WAL that are stored in RocksDB with every write.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Extent {
    /// The start of the oldest segment that is still needed.
    pub(super) begin: u64,
    /// The position up to which RocksDB has all rows. Recovery replays rows from here.
    pub(super) stored: u64,
    /// The position up to which RocksDB may have rows. A WAL that ends earlier is damaged.
    pub(super) end: u64,
}

/// The location of a record in the WAL.
#[derive(Debug)]
pub(super) struct RecordLocation {
    pub(super) segment: Arc<Segment>,
    /// The position of the record's first body. The others follow without gaps.
    pub(super) bodies: u64,
    /// The position just after the record.
    pub(super) end: u64,
}

#[derive(Debug)]
pub(super) struct Wal {
    dir: PathBuf,
    /// Size in bytes at which the last segment is sealed and a new one begins.
    segment_size: u64,
    sealed: VecDeque<Arc<Segment>>,
    last: Arc<Segment>,
    writer: Writer,
    end: u64,
    pub(super) held: HeldRows,
}

fn sync_directory(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// The part of a WAL that precedes any damage.
#[derive(Debug)]
pub(super) struct Intact {
    /// The start positions of segments that a checkpoint has retired but not deleted yet.
    retired: Vec<u64>,
    sealed: VecDeque<Arc<Segment>>,
    last: Arc<Segment>,
    end: u64,
    /// The damage that follows `end` in the last segment, if any.
    pub(super) cut: Option<StoreError>,
}

/// Calls `each` for every record of the WAL, in order. No file is changed.
///
/// A power loss can leave any part of an unsynced record, so damage in the last segment is expected
/// and ends the WAL. Damage anywhere else is an error.
pub(super) fn read(
    database: &Path,
    known: Extent,
    mut each: impl FnMut(Vec<Change>, RecordLocation) -> Result<(), StoreError>,
) -> Result<Intact, StoreError> {
    let dir = database.join(FOLDER);
    let lacks = |at: u64| StoreError::Damaged(format!("{} lacks byte {at}", dir.display()));
    let starts = match Segment::list(&dir) {
        Err(e) if e.kind() == ErrorKind::NotFound => Vec::new(),
        starts => starts?,
    };
    let (retired, starts) = starts.split_at(starts.partition_point(|at| *at < known.begin));
    let mut segments = VecDeque::new();
    let mut end = known.begin;
    let mut cut = None;
    for start in starts {
        if *start != end || cut.is_some() {
            return Err(cut.unwrap_or_else(|| lacks(end)));
        }
        let segment = Arc::new(Segment::open(&dir, *start)?);
        // A killed process can leave unsynced records in the page cache. Sync them before RocksDB
        // receives them.
        segment.file.sync_all()?;
        let mut rest = Bytes::from(fs::read(&segment.path)?);
        while let Some(record) = record::decode(&rest, end) {
            let logged = RecordLocation {
                segment: segment.clone(),
                bodies: end + record.head as u64,
                end: end + record.length as u64,
            };
            end = logged.end;
            rest = rest.slice(record.length..);
            each(record.changes, logged)?;
        }
        let how = format!("is damaged from byte {} on", end - start);
        cut = (!rest.is_empty()).then(|| segment.damaged(&how));
        segments.push_back(segment);
    }
    let Some(last) = segments.pop_back().filter(|_| end >= known.end) else {
        return Err(cut.unwrap_or_else(|| lacks(end)));
    };
    Ok(Intact { retired: retired.to_vec(), sealed: segments, last, end, cut })
}

/// Reads a segment from the disk up to the position `end`, and checks every record. Returns the number
/// of bytes read.
pub(super) fn verify(segment: &Segment, end: u64) -> Result<u64, StoreError> {
    let length = end - segment.start;
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    uncache(&segment.file)?;
    segment.read(&mut bytes, segment.start)?;
    let mut rest = Bytes::from(bytes);
    while !rest.is_empty() {
        let position = end - rest.len() as u64;
        let Some(record) = record::decode(&rest, position) else {
            return Err(segment.damaged(&format!("is damaged from byte {} on", position - segment.start)));
        };
        rest = rest.slice(record.length..);
    }
    Ok(length)
}

impl Wal {
    /// Creates an empty WAL, after deleting whatever an interrupted [`Self::remove`] left.
    pub(super) fn create(database: &Path, segment_size: u64) -> io::Result<Self> {
        Self::remove(database)?;
        let dir = database.join(FOLDER);
        fs::create_dir(&dir)?;
        let last = Arc::new(Segment::open(&dir, 0)?);
        sync_directory(&dir)?;
        sync_directory(database)?;
        Ok(Self::at(dir, segment_size, last))
    }

    /// Deletes the WAL's directory. RocksDB must already have all of its data.
    pub(super) fn remove(database: &Path) -> io::Result<()> {
        match fs::remove_dir_all(database.join(FOLDER)) {
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_directory(database)),
        }
    }

    fn at(dir: PathBuf, segment_size: u64, last: Arc<Segment>) -> Self {
        Self {
            dir,
            segment_size,
            sealed: VecDeque::new(),
            writer: Writer::new(&last),
            end: last.start,
            held: HeldRows::default(),
            last,
        }
    }

    /// Opens the WAL for writing, and calls `each` for every record as [`read`] does. If a damaged
    /// tail was cut off, also returns that damage.
    ///
    /// Only the high-water mark can tell whether acknowledged data is lost with that tail (storage
    /// rule P14), so the caller must have judged a [`super::Preview`] first.
    pub(super) fn replay(
        database: &Path,
        segment_size: u64,
        known: Extent,
        each: impl FnMut(Vec<Change>, RecordLocation) -> Result<(), StoreError>,
    ) -> Result<(Self, Option<StoreError>), StoreError> {
        let dir = database.join(FOLDER);
        let intact = read(database, known, each)?;
        if intact.cut.is_some() {
            intact.last.file.set_len(intact.end - intact.last.start)?;
            intact.last.file.sync_all()?;
        }
        for start in intact.retired {
            Segment::open(&dir, start)?.remove()?;
        }
        sync_directory(&dir)?;
        let wal = Self { sealed: intact.sealed, end: intact.end, ..Self::at(dir, segment_size, intact.last) };
        Ok((wal, intact.cut))
    }

    /// Writes one record and syncs it. After an error, nothing may be written again (storage rule
    /// P4).
    pub(super) fn append(&mut self, changes: &[Change]) -> io::Result<RecordLocation> {
        if self.end - self.last.start >= self.segment_size {
            self.seal()?;
        }
        let head = record::head(changes, self.end);
        let bodies = self.end + head.len() as u64;
        let parts = record::parts(&head, changes);
        self.end = self.writer.write(&self.last, self.end, &parts)?;
        Ok(RecordLocation { segment: self.last.clone(), bodies, end: self.end })
    }

    /// Begins a new segment, unless the last one is empty.
    pub(super) fn seal(&mut self) -> io::Result<()> {
        if self.end > self.last.start {
            let next = Arc::new(Segment::open(&self.dir, self.end)?);
            sync_directory(&self.dir)?;
            self.writer.switch_to(&next);
            let sealed = std::mem::replace(&mut self.last, next);
            self.sealed.push_back(sealed);
        }
        Ok(())
    }

    pub(super) fn extent(&self) -> Extent {
        Extent {
            begin: self.sealed.front().unwrap_or(&self.last).start,
            stored: self.held.since().unwrap_or(self.end),
            end: self.end,
        }
    }

    /// Iterates over the segment boundaries: the end position of each sealed segment, in ascending
    /// order.
    pub(super) fn boundaries(&self) -> impl Iterator<Item = u64> {
        self.segments().skip(1).map(|segment| segment.start)
    }

    /// Iterates over the segments, oldest first.
    pub(super) fn segments(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.sealed.iter().chain([&self.last])
    }

    /// Returns the segment that begins at `start`, and the position at which it ends so far.
    pub(super) fn segment_at(&self, start: u64) -> Option<(Arc<Segment>, u64)> {
        let segment = self.segments().find(|segment| segment.start == start)?;
        Some((segment.clone(), self.boundaries().find(|end| *end > start).unwrap_or(self.end)))
    }

    /// Advances the start of the WAL to the segment `boundary`, and returns the segments
    /// before it. They may be deleted once RocksDB has flushed the new extent.
    pub(super) fn retire(&mut self, boundary: u64) -> Vec<Arc<Segment>> {
        let before = self.sealed.partition_point(|segment| segment.start < boundary);
        self.sealed.drain(..before).collect()
    }
}
