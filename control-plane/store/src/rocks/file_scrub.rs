//! The part of a scrub that reads the database's files from the disk, and compares them with their
//! checksums.
//!
//! It first drops the files from the page cache, and all blocks from RocksDB's cache. Whatever either
//! holds of them afterwards has come from the disk during this pass.
use super::{Rocks, wal};
use crate::{
    crc::crc32c_append,
    error::StoreError,
    files::Files,
    manifest::{DB_NAME, ManifestPrefix, read_checksums},
};
use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::FileExt,
};

/// Number of bytes that one step reads of a table or blob file.
const STEP_BYTES: usize = 1 << 20;

/// A table or blob file that has not been read to its end yet. It is not kept open between steps,
/// because that would keep deleted data on disk.
#[derive(Debug)]
struct Unverified {
    name: String,
    expected: Option<u32>,
    /// The length and the CRC-32C of the part that has been read.
    offset: u64,
    crc: u32,
}

/// One incremental pass over the files that the database had when it began.
#[derive(Debug)]
pub(crate) struct FileScrub {
    files: Vec<Unverified>,
    /// The start positions of the WAL's segments.
    segments: Vec<u64>,
}

/// Makes the next read of a synced file go to the disk.
pub(super) fn uncache(file: &File) -> io::Result<()> {
    Ok(posix_fadvise(file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED)?)
}

/// Turns the error for a file that a compaction has deleted into `None`.
fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

impl FileScrub {
    /// Empties the caches, and checks the MANIFEST against its `known` prefix.
    pub(crate) fn begin(rocks: &Rocks, volume: &dyn Files, known: ManifestPrefix) -> Result<Self, StoreError> {
        let database = &rocks.database;
        let mut names = database.tables.file_names()?;
        for entry in fs::read_dir(&database.dir)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            // Closing any handle of the file `LOCK` would release RocksDB's lock on it.
            if name.ends_with(".sst") || name.ends_with(".blob") || name.starts_with("MANIFEST-") {
                if_present(File::open(entry.path()).and_then(|file| uncache(&file)))?;
            }
            if name.ends_with(".blob") {
                names.push(name);
            }
        }
        database.tables.empty_cache();
        known.check(volume)?;
        let checksums = read_checksums(volume)?;
        let unverified = |name| Unverified { expected: checksums.get(&name).copied(), name, offset: 0, crc: 0 };
        let segments = database.with_wal(|wal| Ok(wal.segments().map(|segment| segment.start).collect()))?;
        Ok(Self { files: names.into_iter().map(unverified).collect(), segments })
    }

    /// Reads a segment of the WAL or a part of a file. Returns its size in bytes, or `None` at the end.
    pub(crate) fn next_step(&mut self, rocks: &Rocks) -> Result<Option<u64>, StoreError> {
        let database = &rocks.database;
        if let Some(start) = self.segments.pop() {
            // A checkpoint may have retired the segment.
            let found = database.with_wal(|wal| Ok(wal.segment_at(start)))?;
            return found.map_or(Ok(0), |(segment, end)| wal::verify(&segment, end)).map(Some);
        }
        let Some(mut file) = self.files.pop() else {
            return Ok(None);
        };
        let damaged = |name: &str, how: &str| Err(StoreError::Damaged(format!("{DB_NAME}/{name} {how}")));
        let Some(opened) = if_present(File::open(database.dir.join(&file.name)))? else {
            let is_needed = database.tables.file_names()?.contains(&file.name);
            return if is_needed { damaged(&file.name, "is missing") } else { Ok(Some(0)) };
        };
        let Some(expected) = file.expected else {
            return Ok(Some(0));
        };
        let mut part = vec![0; STEP_BYTES];
        let length = opened.read_at(&mut part, file.offset)?;
        if length > 0 {
            file.crc = crc32c_append(file.crc, &part[..length]);
            file.offset += length as u64;
            self.files.push(file);
        } else if file.crc != expected {
            return damaged(&file.name, "does not match its checksum");
        }
        Ok(Some(length as u64))
    }
}
