//! Detection of a truncated MANIFEST, the file in which RocksDB lists its table files.
//!
//! RocksDB treats a truncated MANIFEST as a torn last write and opens without an error. The newest
//! tables, or a whole column family, would be gone, although the write-ahead log that they came
//! from is already deleted. The high-water mark therefore records the durable length of the
//! MANIFEST and its checksum, and that prefix must be present at the next start.
pub(crate) mod checksums;

use crate::{
    crc::crc32c_append,
    error::StoreError,
    files::{Cursor, Files, OpenMode, VolumeFile},
    layout::FieldReader,
};
use bytes::Bytes;
use std::io::{ErrorKind, Read};

/// Name of the database's directory within the volume.
pub(crate) const DB_NAME: &str = "db";
const CURRENT: &str = "CURRENT";
/// Size of the read buffer, in bytes.
const READ_BUFFER_BYTES: usize = 16 << 10;

/// The length and checksum of the MANIFEST prefix that is known to be on disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ManifestPrefix {
    /// The number in the MANIFEST's file name. RocksDB starts a new MANIFEST each time it opens.
    number: u64,
    length: u64,
    crc: u32,
}

impl ManifestPrefix {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.number.to_be_bytes());
        out.extend_from_slice(&self.length.to_be_bytes());
        out.extend_from_slice(&self.crc.to_be_bytes());
    }

    /// Decodes the record. Returns `None` for empty input, since the high-water mark is first
    /// written before a MANIFEST exists.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut f = FieldReader::new("hwm", Bytes::copy_from_slice(bytes));
        Some(Self { number: f.u64().ok()?, length: f.u64().ok()?, crc: f.u32().ok()? })
    }

    /// Refuses a database whose MANIFEST is missing or does not begin with this prefix.
    ///
    /// A MANIFEST with a different number is accepted, because a crash may have come before it was
    /// recorded. An old copy of the database is detected by its Raft logs instead.
    pub(crate) fn check(self, files: &dyn Files) -> Result<(), StoreError> {
        let (number, file) = open_current(files)?;
        let found = Self::begin(number).extend_to(file.as_ref(), self.length)?;
        if number == self.number && found != self {
            return Err(StoreError::Damaged(format!("{DB_NAME}/MANIFEST-{number:06} is truncated or corrupt")));
        }
        Ok(())
    }

    /// Syncs the current MANIFEST and returns its durable prefix. It may be the same file grown
    /// longer, or a successor.
    pub(crate) fn sync_prefix(self, files: &dyn Files) -> Result<Self, StoreError> {
        let (number, file) = open_current(files)?;
        let known = if number == self.number { self } else { Self::begin(number) };
        let now = known.extend_to(file.as_ref(), u64::MAX)?;
        if now == self {
            return Ok(self);
        }
        file.sync()?;
        if number != self.number {
            // Sync the directory too, so that CURRENT durably names the new MANIFEST.
            open(files, "")?.sync()?;
        }
        // On a full disk RocksDB truncates a partly written record again, so check that the content
        // is still the same.
        let stays = known.extend_to(file.as_ref(), now.length)? == now;
        Ok(if stays { now } else { self })
    }

    fn begin(number: u64) -> Self {
        Self { number, ..Self::default() }
    }

    /// Extends the length and checksum with the content of `file`, up to offset `end`.
    fn extend_to(mut self, file: &dyn VolumeFile, end: u64) -> Result<Self, StoreError> {
        let mut buffer = [0; READ_BUFFER_BYTES];
        while self.length < end {
            let max_read =
                usize::try_from(end - self.length).map_or(READ_BUFFER_BYTES, |left| left.min(READ_BUFFER_BYTES));
            let read = file.read_at(&mut buffer[..max_read], self.length);
            let n = read.map_err(|e| StoreError::ReadFailed(e.to_string()))?;
            if n == 0 {
                break;
            }
            self.crc = crc32c_append(self.crc, &buffer[..n]);
            self.length += n as u64;
        }
        Ok(self)
    }
}

/// Returns the checksums of the files that the MANIFEST lists.
pub(crate) fn read_checksums(files: &dyn Files) -> Result<checksums::Checksums, StoreError> {
    let mut manifest = Vec::new();
    Cursor::new(open_current(files)?.1).read_to_end(&mut manifest)?;
    Ok(checksums::parse(&manifest))
}

/// Opens the MANIFEST that is in use, and returns it with its number.
fn open_current(files: &dyn Files) -> Result<(u64, Box<dyn VolumeFile>), StoreError> {
    loop {
        let (number, name) = read_current(files)?;
        let list = open(files, &name);
        // If the file is missing, RocksDB may just have switched to a new MANIFEST. Retry in that
        // case.
        if list.is_ok() || read_current(files)?.0 == number {
            return Ok((number, list?));
        }
    }
}

/// Returns the number and name of the MANIFEST that the file CURRENT points to.
fn read_current(files: &dyn Files) -> Result<(u64, String), StoreError> {
    let mut text = [0; 64];
    let read = open(files, CURRENT)?.read_at(&mut text, 0);
    let length = read.map_err(|e| StoreError::ReadFailed(e.to_string()))?;
    let name = String::from_utf8_lossy(&text[..length]).trim_end().to_owned();
    let number = name.strip_prefix("MANIFEST-").and_then(|n| n.parse().ok());
    let number = number.ok_or_else(|| StoreError::Damaged(format!("{DB_NAME}/{CURRENT} does not name a MANIFEST")))?;
    Ok((number, name))
}

fn open(files: &dyn Files, name: &str) -> Result<Box<dyn VolumeFile>, StoreError> {
    let path = format!("{DB_NAME}/{name}");
    files.open(&path, OpenMode::Read).map_err(|e| match e.kind() {
        ErrorKind::NotFound => StoreError::Damaged(format!("{path} is missing")),
        _ => StoreError::ReadFailed(e.to_string()),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::files::Directory;
    use std::{fs, path::PathBuf};

    struct Volume {
        files: Directory,
        db: PathBuf,
        _dir: tempfile::TempDir,
    }

    impl Volume {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            let db = dir.path().join(DB_NAME);
            fs::create_dir(&db).unwrap();
            let new = Self { files: Directory(dir.path().to_owned()), db, _dir: dir };
            new.uses(5, b"list");
            new
        }
        fn uses(&self, number: u64, content: &[u8]) {
            let name = format!("MANIFEST-{number:06}");
            fs::write(self.db.join(&name), content).unwrap();
            fs::write(self.db.join(CURRENT), name + "\n").unwrap();
        }
        fn sync_prefix(&self, known: ManifestPrefix) -> ManifestPrefix {
            known.sync_prefix(&self.files).unwrap()
        }
        fn refuses(&self, known: ManifestPrefix) -> bool {
            known.check(&self.files).is_err_and(|e| e.is_damage())
        }
    }

    #[test]
    fn a_truncated_or_altered_manifest_is_refused_and_a_longer_one_is_not() {
        let volume = Volume::new();
        let known = volume.sync_prefix(ManifestPrefix::default());
        assert!(!volume.refuses(known));
        volume.uses(5, b"list and half a rec");
        assert!(!volume.refuses(known));
        let longer = volume.sync_prefix(known);
        assert_eq!(longer, volume.sync_prefix(ManifestPrefix::default()));
        assert!(!volume.refuses(longer));
        for damaged in [&b"list and half a re"[..], b"list and half b rec", b""] {
            volume.uses(5, damaged);
            assert!(volume.refuses(longer), "{damaged:?}");
        }
    }

    #[test]
    fn a_manifest_with_another_number_is_accepted_if_it_exists() {
        let volume = Volume::new();
        let known = volume.sync_prefix(ManifestPrefix::default());
        // A higher number comes from a start that crashed at once, a lower one from an old copy of
        // the database.
        for number in [6, 4] {
            volume.uses(number, b"another");
            assert!(!volume.refuses(known), "{number}");
        }
        volume.uses(7, b"one more");
        let now = volume.sync_prefix(known);
        assert_eq!(now, volume.sync_prefix(ManifestPrefix::default()));
        for current in ["MANIFEST-000008\n", "MBNIFEST-000007\n", ""] {
            fs::write(volume.db.join(CURRENT), current).unwrap();
            assert!(volume.refuses(now), "{current:?}");
        }
        fs::remove_file(volume.db.join(CURRENT)).unwrap();
        assert!(volume.refuses(now));
    }

    #[test]
    fn a_manifest_prefix_round_trips() {
        let volume = Volume::new();
        let known = volume.sync_prefix(ManifestPrefix::default());
        let mut bytes = Vec::new();
        known.encode(&mut bytes);
        assert_eq!(ManifestPrefix::decode(&bytes), Some(known));
        assert_eq!(ManifestPrefix::decode(&[]), None);
    }
}
