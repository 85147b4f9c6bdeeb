//! Reads whatever is intact in a damaged WAL, without changing it.
//!
//! A record's change list and each of its bodies have their own checksums, so a damaged body costs
//! only that body. After a damaged change list, the next record is found by trying every block:
//! records begin at block boundaries, and their checksum covers their position.
use super::{
    Extent, FOLDER,
    record::{self, BLOCK},
    segment::Segment,
};
use crate::{error::StoreError, rocks::change::Change};
use bytes::Bytes;
use std::{fs::File, io::ErrorKind, os::unix::fs::FileExt, path::Path};

/// A part of a damaged WAL. `end` is the WAL position just after it, and `place` describes it for
/// an operator.
#[derive(Debug)]
pub(in crate::rocks) enum Part {
    /// The changes of a record, without its damaged bodies.
    Record { changes: Vec<Change>, end: u64 },
    /// Damage to bodies or to the padding of the record that follows.
    Flaw { place: String },
    /// Bytes that are missing, or that hold no readable record.
    Gap { place: String, end: u64 },
}

/// Calls `each` for every part of the WAL, in order.
pub(in crate::rocks) fn read(database: &Path, known: Extent, mut each: impl FnMut(Part)) -> Result<(), StoreError> {
    let dir = database.join(FOLDER);
    let missing = |from: u64, end: u64| {
        let place = format!("{} lacks bytes {from} to {}", dir.display(), end - 1);
        Part::Gap { place, end }
    };
    let starts = match Segment::list(&dir) {
        Err(e) if e.kind() == ErrorKind::NotFound => Vec::new(),
        starts => starts?,
    };
    let mut end = known.begin;
    for start in starts.into_iter().filter(|start| *start >= known.begin) {
        if start > end {
            each(missing(end, start));
        }
        let path = Segment::path(&dir, start);
        let content = read_blocks(&path)?;
        end = start + content.len() as u64;
        split(&path, &content, start, &mut each);
    }
    if end < known.end {
        each(missing(end, known.end));
    }
    Ok(())
}

/// Reads a file block by block. A block that the disk cannot read is left zeroed, and so fails its
/// checksum like other damage.
fn read_blocks(path: &Path) -> Result<Bytes, StoreError> {
    let failed = |e| StoreError::ReadFailed(format!("{}: {e}", path.display()));
    let file = File::open(path).map_err(failed)?;
    let length = file.metadata().map_err(failed)?.len();
    let mut content = vec![0; usize::try_from(length).unwrap_or_default()];
    for (block, at) in content.chunks_mut(BLOCK).zip((0..).step_by(BLOCK)) {
        if file.read_exact_at(block, at).is_err() {
            block.fill(0);
        }
    }
    Ok(content.into())
}

/// Splits the `content` of the segment at `path`, which begins at the WAL position `start`.
fn split(path: &Path, content: &Bytes, start: u64, each: &mut impl FnMut(Part)) {
    let position = |offset: usize| start + offset as u64;
    let record_at = |offset: usize| record::decode_head(&content.slice(offset..), position(offset));
    let place = |from: usize, to: usize| {
        let last = to.min(content.len()) - 1;
        format!("{} is damaged within bytes {from} to {last}", path.display())
    };
    let mut offset = 0;
    while offset < content.len() {
        let Some(mut record) = record_at(offset) else {
            let mut blocks = (offset..content.len()).step_by(BLOCK);
            let next = blocks.find(|at| record_at(*at).is_some());
            let next = next.unwrap_or(content.len());
            let place = place(offset, next);
            let end = position(next);
            each(Part::Gap { place, end });
            offset = next;
            continue;
        };
        let next = offset + record.length;
        if !record.is_intact(&content.slice(offset..)) {
            let place = place(offset + record.head, next);
            each(Part::Flaw { place });
            record.changes.retain(record::matches_checksum);
        }
        let changes = record.changes;
        let end = position(next);
        each(Part::Record { changes, end });
        offset = next;
    }
}
