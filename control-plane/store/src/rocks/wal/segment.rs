//! One file of the WAL, and the writer that appends to it.
use super::record::BLOCK;
use crate::error::StoreError;
use nix::fcntl::OFlag;
use std::{
    fmt,
    fs::File,
    io::{self, ErrorKind},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

/// Maximum size of one write system call, in bytes.
const WRITE_BUFFER_BYTES: usize = 4 << 20;

/// An open file of the WAL, named after its `start`. It stays readable through this handle even
/// after it is deleted.
#[derive(Debug)]
pub(in crate::rocks) struct Segment {
    /// The WAL position of the segment's first byte.
    pub(in crate::rocks) start: u64,
    pub(super) path: PathBuf,
    pub(super) file: File,
}

impl Segment {
    pub(super) fn path(dir: &Path, start: u64) -> PathBuf {
        dir.join(format!("{start:020}.log"))
    }

    /// Opens the segment that begins at `start`, creating it if necessary.
    pub(super) fn open(dir: &Path, start: u64) -> io::Result<Self> {
        let path = Self::path(dir, start);
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        let file = options.open(&path)?;
        Ok(Self { start, path, file })
    }

    /// Returns the start positions of the segments in `dir`, in ascending order.
    pub(super) fn list(dir: &Path) -> io::Result<Vec<u64>> {
        let mut starts = Vec::new();
        for file in std::fs::read_dir(dir)? {
            let name = file?.file_name();
            let number = name.to_str().and_then(|name| name.strip_suffix(".log"));
            starts.extend(number.and_then(|number| number.parse::<u64>().ok()));
        }
        starts.sort_unstable();
        Ok(starts)
    }

    /// Fills `bytes` with the data at `position` in the WAL.
    pub(in crate::rocks) fn read(&self, bytes: &mut [u8], position: u64) -> Result<(), StoreError> {
        let read = self.file.read_exact_at(bytes, position - self.start);
        read.map_err(|e| match e.kind() {
            ErrorKind::UnexpectedEof => self.damaged("is too short"),
            _ => StoreError::ReadFailed(e.to_string()),
        })
    }

    pub(in crate::rocks) fn remove(&self) -> io::Result<()> {
        std::fs::remove_file(&self.path)
    }

    pub(super) fn damaged(&self, how: &str) -> StoreError {
        StoreError::Damaged(format!("{} {how}", self.path.display()))
    }
}

/// A writer for one segment that bypasses the page cache if the file system supports it (`O_DIRECT`
/// in open(2)). Little of the WAL is ever read, and a buffered write takes several times the CPU
/// time.
pub(super) struct Writer {
    direct: Option<File>,
    /// The write buffer. It has one spare block, because direct writes need block-aligned memory.
    buffer: Vec<u8>,
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Writer")
    }
}

impl Writer {
    pub(super) fn new(segment: &Segment) -> Self {
        let mut writer = Self { direct: None, buffer: vec![0; WRITE_BUFFER_BYTES + BLOCK] };
        writer.switch_to(segment);
        writer
    }

    /// Directs subsequent writes to `segment`.
    pub(super) fn switch_to(&mut self, segment: &Segment) {
        let mut options = File::options();
        options.write(true).custom_flags(OFlag::O_DIRECT.bits());
        self.direct = options.open(&segment.path).ok();
    }

    /// Writes whole blocks at `position` in the WAL, syncs them, and returns the position after
    /// them.
    pub(super) fn write(&mut self, segment: &Segment, position: u64, parts: &[&[u8]]) -> io::Result<u64> {
        let Self { direct, buffer } = self;
        let address = buffer.as_ptr().addr();
        let buffer = &mut buffer[address.next_multiple_of(BLOCK) - address..][..WRITE_BUFFER_BYTES];
        let mut offset = position - segment.start;
        let mut filled = 0;
        let mut write = |blocks: &[u8]| {
            match direct.as_ref().map(|file| file.write_all_at(blocks, offset)) {
                // The file system needs a different alignment and wrote nothing. Fall back to
                // buffered writes.
                Some(Err(e)) if e.kind() == ErrorKind::InvalidInput => *direct = None,
                Some(written) => written?,
                None => {}
            }
            if direct.is_none() {
                segment.file.write_all_at(blocks, offset)?;
            }
            offset += blocks.len() as u64;
            io::Result::Ok(())
        };
        for mut part in parts.iter().copied() {
            while !part.is_empty() {
                let (fits, rest) = part.split_at(part.len().min(WRITE_BUFFER_BYTES - filled));
                buffer[filled..][..fits.len()].copy_from_slice(fits);
                filled += fits.len();
                part = rest;
                if filled == WRITE_BUFFER_BYTES {
                    write(buffer)?;
                    filled = 0;
                }
            }
        }
        write(&buffer[..filled])?;
        // Even a direct write needs a sync: the data may be in the disk's cache, and the file's
        // length only in memory.
        segment.file.sync_data()?;
        Ok(segment.start + offset)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_record_larger_than_the_buffer_is_written_with_direct_or_buffered_io() {
        let long: Vec<u8> = (0..=250).cycle().take(WRITE_BUFFER_BYTES + BLOCK).collect();
        for direct in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let segment = Segment::open(dir.path(), 8192).unwrap();
            let mut writer = Writer::new(&segment);
            writer.direct = writer.direct.filter(|_| direct);
            let end = writer.write(&segment, 8192, &[&long[..5], &long[5..]]);
            assert_eq!(end.unwrap(), 8192 + long.len() as u64);
            assert!(std::fs::read(&segment.path).unwrap() == long);
        }
    }
}
