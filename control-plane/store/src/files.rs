//! Access to the small files next to the database: format version, high-water mark and staged
//! snapshots.
//!
//! Like [`crate::engine`], this is an interface with two implementations: the volume's directory in
//! the product, and a simulated disk in `tests/sim`.
use std::{
    fmt::Debug,
    fs::{File, OpenOptions},
    io::{self, Read, Write},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

/// A volume with fewer free inodes than this counts as full.
const MIN_FREE_INODES: u64 = 256;

/// The mode in which a file is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// Open an existing file read-only.
    Read,
    /// Open for reading and writing, and create the file if it is missing.
    Create,
    /// Create a new file, and fail if it exists.
    CreateNew,
}

/// The files of one volume. File content is durable only after [`VolumeFile::sync`], and directory
/// entries only after [`Files::sync_directory`].
pub trait Files: Send + Sync + Debug {
    /// Opens a file of the volume.
    fn open(&self, name: &str, how: OpenMode) -> io::Result<Box<dyn VolumeFile>>;
    /// Lists the names in the volume's directory.
    fn names(&self) -> io::Result<Vec<String>>;
    /// Deletes a file, or a folder with all that it holds.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Gives a file or folder another name, atomically and durably. A name with a slash is in a folder,
    /// which is created if it is missing.
    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Syncs the directory, which makes created and deleted names durable.
    fn sync_directory(&self) -> io::Result<()>;
    /// Returns the free space on the volume, in bytes.
    fn free_bytes(&self) -> io::Result<u64>;
}

/// An open file.
pub trait VolumeFile: Send + Debug {
    /// Reads into `buf` from offset `at`. Returns the number of bytes read, which is 0 at the end
    /// of the file.
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize>;
    /// Writes all of `data` at offset `at`.
    fn write_at(&self, data: &[u8], at: u64) -> io::Result<()>;
    /// Makes all earlier writes to the file durable.
    fn sync(&self) -> io::Result<()>;
}

/// An adapter that reads or writes a `VolumeFile` sequentially.
#[derive(Debug)]
pub(crate) struct Cursor {
    pub(crate) file: Box<dyn VolumeFile>,
    pub(crate) at: u64,
}

impl Cursor {
    pub(crate) fn new(file: Box<dyn VolumeFile>) -> Self {
        Self { file, at: 0 }
    }
}

impl Read for Cursor {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let n = self.file.read_at(buf, self.at)?;
        self.at += n as u64;
        Ok(n)
    }
}

impl Write for Cursor {
    fn write(&mut self, buf: &[u8]) -> io::Result<usize> {
        self.file.write_at(buf, self.at)?;
        self.at += buf.len() as u64;
        Ok(buf.len())
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The `Files` implementation for a real directory.
#[derive(Debug)]
pub struct Directory(pub PathBuf);

impl Directory {
    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Files for Directory {
    fn open(&self, name: &str, how: OpenMode) -> io::Result<Box<dyn VolumeFile>> {
        let file = OpenOptions::new()
            .read(true)
            .write(how != OpenMode::Read)
            .create(how == OpenMode::Create)
            .create_new(how == OpenMode::CreateNew)
            .truncate(false)
            .open(self.0.join(name))?;
        Ok(Box::new(file))
    }
    fn names(&self) -> io::Result<Vec<String>> {
        std::fs::read_dir(&self.0)?.map(|e| Ok(e?.file_name().to_string_lossy().into_owned())).collect()
    }
    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.0.join(name);
        if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let to = self.0.join(to);
        let folder = to.parent().unwrap_or(&self.0);
        std::fs::create_dir_all(folder)?;
        self.sync_directory()?;
        std::fs::rename(self.0.join(from), &to)?;
        File::open(folder)?.sync_all()?;
        self.sync_directory()
    }
    fn sync_directory(&self) -> io::Result<()> {
        File::open(&self.0)?.sync_all()
    }
    fn free_bytes(&self) -> io::Result<u64> {
        free(&self.0)
    }
}

/// Returns the free bytes on the file system of `dir`. Returns 0 if it is nearly out of inodes,
/// because the database constantly creates files.
pub(crate) fn free(dir: &Path) -> io::Result<u64> {
    let s = nix::sys::statvfs::statvfs(dir)?;
    if is_low_on_inodes(s.files(), s.files_available()) {
        return Ok(0);
    }
    Ok(s.blocks_available().saturating_mul(s.fragment_size()))
}

/// Returns whether the file system is nearly out of inodes. File systems without an inode limit
/// report a `total` of 0.
fn is_low_on_inodes(total: u64, free: u64) -> bool {
    total > 0 && free < MIN_FREE_INODES.min(total / 20)
}

impl VolumeFile for File {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        FileExt::read_at(self, buf, at)
    }
    fn write_at(&self, data: &[u8], at: u64) -> io::Result<()> {
        self.write_all_at(data, at)
    }
    fn sync(&self) -> io::Result<()> {
        self.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_that_is_low_on_inodes_counts_as_full() {
        assert!(is_low_on_inodes(1 << 20, 255));
        assert!(!is_low_on_inodes(1 << 20, 256));
        assert!(!is_low_on_inodes(1000, 50), "a small one");
        assert!(!is_low_on_inodes(0, 0), "files are not counted there");
    }
}
