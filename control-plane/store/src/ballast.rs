//! Space that is kept back for a start on a full volume.
//!
//! A database takes space before it can delete anything: what only the WAL holds is written to
//! tables. A node that ended because its volume was full could never get on again. So a file holds
//! that space, and is deleted before such a start, or by a process that is about to end for want of
//! it; it comes back when there is room for it and for the reserve.
use crate::{error::StoreError, files::free};
use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

const NAME: &str = "BALLAST";

/// The file of one volume.
#[derive(Debug)]
pub(crate) struct Ballast {
    path: PathBuf,
    /// Octets; 0: none is wanted.
    size: u64,
    there: AtomicBool,
}

/// What becomes of it at a start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Missing,
    Stays,
    /// It is of an older configuration, or was not finished.
    Stale,
    /// The start may need its space.
    Needed,
}

impl Fate {
    fn of(found: u64, size: u64, free: u64) -> Self {
        match found {
            0 => Self::Missing,
            _ if free < found.max(size) => Self::Needed,
            _ if found == size => Self::Stays,
            _ => Self::Stale,
        }
    }
}

impl Ballast {
    /// Looks at the volume before anything on it is opened, and gives the space back if a start may
    /// need it.
    pub(crate) fn before_start(dir: &Path, size: u64) -> Result<Self, StoreError> {
        let path = dir.join(NAME);
        let found = match std::fs::metadata(&path) {
            Ok(file) => file.len(),
            Err(e) if e.kind() == io::ErrorKind::NotFound => 0,
            Err(e) => return Err(e.into()),
        };
        let free = free(dir)?;
        let fate = Fate::of(found, size, free);
        if matches!(fate, Fate::Stale | Fate::Needed) {
            delete(&path)?;
        }
        if fate == Fate::Needed {
            tracing::warn!(
                free,
                ballast = found,
                "the volume is full: the ballast is deleted so that the node can start; give the volume more space"
            );
        }
        Ok(Self {
            path,
            size,
            there: AtomicBool::new(fate == Fate::Stays),
        })
    }

    /// Makes the file if it is missing and `wanted` octets stay free beside it.
    pub(crate) fn keep(&self, wanted: u64) -> Result<(), StoreError> {
        if self.size == 0 || self.there.load(Ordering::Relaxed) {
            return Ok(());
        }
        let dir = folder(&self.path);
        if free(dir)? < wanted.saturating_add(self.size) {
            return Ok(());
        }
        let made = self.make(dir);
        if made.is_err() {
            // Half of one would be taken for the reserve of a start.
            let _gone = std::fs::remove_file(&self.path);
        }
        made?;
        self.there.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Octets that it will take once there is room.
    pub(crate) fn missing(&self) -> u64 {
        if self.there.load(Ordering::Relaxed) {
            0
        } else {
            self.size
        }
    }

    /// Deletes the file where hardly anything is `free` beside it: this process needs the space
    /// sooner than the next.
    pub(crate) fn spend(&self, free: u64) -> Result<(), StoreError> {
        if free > self.size / 2 || !self.there.load(Ordering::Relaxed) {
            return Ok(());
        }
        delete(&self.path)?;
        self.there.store(false, Ordering::Relaxed);
        tracing::warn!(
            free,
            ballast = self.size,
            "the volume is full: the ballast is deleted so that the node can go on; give the volume more space"
        );
        Ok(())
    }

    fn make(&self, dir: &Path) -> Result<(), StoreError> {
        let file = File::create(&self.path)?;
        let size = i64::try_from(self.size)
            .map_err(|_| StoreError::Io("diskBallast: too large for a file".into()))?;
        // Reserves blocks, or writes to each of them where the file system cannot.
        nix::fcntl::posix_fallocate(&file, 0, size).map_err(io::Error::from)?;
        file.sync_all()?;
        File::open(dir)?.sync_all()?;
        Ok(())
    }
}

/// Its space is free when this returns.
fn delete(path: &Path) -> Result<(), StoreError> {
    std::fs::remove_file(path)?;
    File::open(folder(path))?.sync_all()?;
    Ok(())
}

fn folder(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: u64 = 1 << 20;

    fn volume() -> (tempfile::TempDir, PathBuf) {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join(NAME);
        (dir, file)
    }

    #[test]
    fn a_ballast_is_made_only_where_the_reserve_stays_free() {
        let (dir, file) = volume();
        let ballast = Ballast::before_start(dir.path(), SIZE).expect("opened");
        ballast.keep(u64::MAX).expect("looked");
        assert!(!file.exists());
        ballast.keep(0).expect("made");
        assert_eq!(std::fs::metadata(&file).expect("there").len(), SIZE);
    }

    #[test]
    fn a_start_deletes_it_only_when_less_than_it_is_free() {
        assert_eq!(Fate::of(0, SIZE, 0), Fate::Missing);
        assert_eq!(Fate::of(SIZE, SIZE, SIZE), Fate::Stays);
        assert_eq!(Fate::of(SIZE, SIZE, SIZE - 1), Fate::Needed);
        assert_eq!(Fate::of(SIZE, 0, 0), Fate::Needed);
        assert_eq!(Fate::of(SIZE, 2 * SIZE, 3 * SIZE), Fate::Stale);
    }

    #[test]
    fn a_process_spends_it_once_hardly_anything_else_is_free() {
        let (dir, file) = volume();
        let ballast = Ballast::before_start(dir.path(), SIZE).expect("opened");
        ballast.spend(0).expect("there is none yet");
        ballast.keep(0).expect("made");
        ballast.spend(SIZE / 2 + 1).expect("looked");
        assert!(file.exists());
        ballast.spend(SIZE / 2).expect("deleted");
        assert!(!file.exists());
        ballast.keep(0).expect("made again");
        assert!(file.exists());
    }

    #[test]
    fn it_outlives_a_start_with_space() {
        let (dir, file) = volume();
        let ballast = Ballast::before_start(dir.path(), SIZE).expect("opened");
        ballast.keep(0).expect("made");
        let again = Ballast::before_start(dir.path(), SIZE).expect("opened");
        assert!(file.exists() && again.there.load(Ordering::Relaxed));
    }

    #[test]
    fn half_a_ballast_and_one_of_another_size_are_deleted() {
        let (dir, file) = volume();
        std::fs::write(&file, b"half").expect("written");
        let ballast = Ballast::before_start(dir.path(), SIZE).expect("opened");
        assert!(!file.exists());
        ballast.keep(0).expect("made");
        let none = Ballast::before_start(dir.path(), 0).expect("opened");
        assert!(!file.exists());
        none.keep(0).expect("nothing to do");
        assert!(!file.exists());
    }
}
