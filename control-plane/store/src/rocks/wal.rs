//! The files of the write-ahead log (WAL), seen from outside the database.
//!
//! Only a start reads the WAL. So the kernel is told to take its synced pages out of the page
//! cache. The next writes then use the same pages again, and what is worth caching stays.
use nix::fcntl::{PosixFadviseAdvice::POSIX_FADV_DONTNEED, posix_fadvise};
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

/// Pages are released after so many octets.
const STEP: usize = 4 << 20;

/// The file that is written now; `None`: there is no WAL.
pub(super) fn newest(dir: &Path) -> io::Result<Option<PathBuf>> {
    let mut newest = None;
    for file in fs::read_dir(dir)? {
        let path = file?.path();
        if path.extension().is_some_and(|e| e == "log") {
            // Names are numbers, which may outgrow their leading zeros.
            newest = newest.max(Some((path.as_os_str().len(), path)));
        }
    }
    Ok(newest.map(|(_, path)| path))
}

/// What the WAL has in the page cache.
#[derive(Debug)]
pub(super) struct WalPages {
    dir: PathBuf,
    /// Octets since the last release.
    written: AtomicUsize,
    /// The file of the last release, and its length then. It is not kept open: a deleted file
    /// would keep its space.
    last: Mutex<Option<(PathBuf, u64)>>,
}

impl WalPages {
    pub(super) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            written: AtomicUsize::new(0),
            last: Mutex::default(),
        }
    }

    /// A batch goes into the WAL.
    pub(super) fn count(&self, octets: usize) {
        self.written.fetch_add(octets, Ordering::Relaxed);
    }

    /// After a sync. This is advice to the kernel, so a failure does no harm.
    pub(super) fn release(&self) {
        if self.written.load(Ordering::Relaxed) < STEP {
            return;
        }
        self.written.store(0, Ordering::Relaxed);
        if let Err(e) = self.advise() {
            tracing::debug!(error = %e, "the WAL stays in the page cache");
        }
    }

    fn advise(&self) -> io::Result<()> {
        let mut last = self.last.lock().expect("no panic while held");
        // The folder may have thousands of files. It is read only when the WAL has moved on.
        let grows = |(path, length): &(PathBuf, u64)| {
            fs::metadata(path).is_ok_and(|now| now.len() > *length)
        };
        let path = match last.take().filter(grows) {
            Some((path, _)) => path,
            None => newest(&self.dir)?.ok_or(io::ErrorKind::NotFound)?,
        };
        let file = File::open(&path)?;
        posix_fadvise(&file, 0, 0, POSIX_FADV_DONTNEED)?;
        *last = Some((path, file.metadata()?.len()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_release_follows_the_wal_into_its_next_file() {
        let dir = tempfile::tempdir().expect("a folder");
        let pages = WalPages::new(dir.path());
        let released_after = |name: &str, content: &str| {
            fs::write(dir.path().join(name), content).expect("written");
            pages.count(STEP);
            pages.release();
            let last = pages.last.lock().expect("no panic").clone();
            last.map(|(path, _)| path)
        };
        let (first, next) = ("999999.log", "1000000.log");
        assert_eq!(released_after("000007.sst", "table"), None);
        assert_eq!(released_after(first, "a"), Some(dir.path().join(first)));
        assert_eq!(released_after(first, "ab"), Some(dir.path().join(first)));
        assert_eq!(released_after(next, "c"), Some(dir.path().join(next)));
    }
}
