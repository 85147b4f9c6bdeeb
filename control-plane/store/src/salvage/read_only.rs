//! A view of a volume's small files through which nothing can be changed.
use crate::files::{Directory, Files, OpenMode, VolumeFile};
use std::io::{self, ErrorKind};

/// A directory whose files are opened read-only. Writes and deletions succeed, but have no effect.
#[derive(Debug)]
pub(super) struct ReadOnly(pub(super) Directory);

impl Files for ReadOnly {
    fn open(&self, name: &str, how: OpenMode) -> io::Result<Box<dyn VolumeFile>> {
        let file = match self.0.open(name, OpenMode::Read) {
            Err(e) if e.kind() == ErrorKind::NotFound && how != OpenMode::Read => None,
            file => Some(file?),
        };
        Ok(Box::new(ReadOnlyFile(file)))
    }
    fn names(&self) -> io::Result<Vec<String>> {
        self.0.names()
    }
    fn remove(&self, _: &str) -> io::Result<()> {
        Ok(())
    }
    fn sync_directory(&self) -> io::Result<()> {
        Ok(())
    }
    fn free_bytes(&self) -> io::Result<u64> {
        self.0.free_bytes()
    }
}

/// An existing file, or `None` for an empty one that would have been created.
#[derive(Debug)]
struct ReadOnlyFile(Option<Box<dyn VolumeFile>>);

impl VolumeFile for ReadOnlyFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.0.as_ref().map_or(Ok(0), |file| file.read_at(buf, at))
    }
    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Ok(())
    }
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
