//! The ballast file, which reserves disk space so that a node can start on a full volume.
//!
//! The database needs free space before it can delete anything, because data that exists only in
//! the WAL must first be written to table files. Without a reserve, a node that exited on a full
//! volume could never recover. The ballast is deleted before such a start, or by a running process
//! that is about to run out of space. It is created again once there is room for both the ballast
//! and the disk reserve.
use crate::{error::StoreError, files::free};
use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

pub(crate) const NAME: &str = "BALLAST";

/// The ballast file of one volume.
#[derive(Debug)]
pub(crate) struct Ballast {
    path: PathBuf,
    /// Configured size in bytes; 0 disables the ballast.
    size: u64,
    exists: AtomicBool,
}

/// What happens to the ballast file at startup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StartupAction {
    Missing,
    Keep,
    /// The file has the wrong size: the configuration changed, or its creation was interrupted.
    Stale,
    /// The volume is nearly full, so the file is deleted to make room for the start.
    Reclaim,
}

impl StartupAction {
    fn of(found: u64, size: u64, free: u64) -> Self {
        match found {
            0 => Self::Missing,
            _ if free < found.max(size) => Self::Reclaim,
            _ if found == size => Self::Keep,
            _ => Self::Stale,
        }
    }
}

impl Ballast {
    /// Checks the volume before the database is opened, and deletes the ballast file if the start
    /// may need its space or its size is wrong.
    pub(crate) fn before_start(dir: &Path, size: u64) -> Result<Self, StoreError> {
        let path = dir.join(NAME);
        let found = match std::fs::metadata(&path) {
            Ok(file) => file.len(),
            Err(e) if e.kind() == io::ErrorKind::NotFound => 0,
            Err(e) => return Err(e.into()),
        };
        let free = free(dir)?;
        let action = StartupAction::of(found, size, free);
        if matches!(action, StartupAction::Stale | StartupAction::Reclaim) {
            delete(&path)?;
        }
        if action == StartupAction::Reclaim {
            tracing::warn!(
                free,
                ballast = found,
                "the volume is full: the ballast is deleted so that the node can start; give the volume more space"
            );
        }
        Ok(Self { path, size, exists: AtomicBool::new(action == StartupAction::Keep) })
    }

    /// Creates the ballast file if it is missing and at least `wanted` bytes would remain free.
    pub(crate) fn keep(&self, wanted: u64) -> Result<(), StoreError> {
        if self.size == 0 || self.exists.load(Ordering::Relaxed) {
            return Ok(());
        }
        let dir = folder(&self.path);
        if free(dir)? < wanted.saturating_add(self.size) {
            return Ok(());
        }
        let made = self.make(dir);
        if made.is_err() {
            // Remove a partly allocated file, which the next start could mistake for a ballast.
            let _gone = std::fs::remove_file(&self.path);
        }
        made?;
        self.exists.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the bytes that the ballast will take once it is created, or 0 if it exists.
    pub(crate) fn missing(&self) -> u64 {
        if self.exists.load(Ordering::Relaxed) { 0 } else { self.size }
    }

    /// Deletes the ballast file if `free` (in bytes) is at most half of its size. The running
    /// process then needs the space more urgently than the next start does.
    pub(crate) fn spend(&self, free: u64) -> Result<(), StoreError> {
        if free > self.size / 2 || !self.exists.load(Ordering::Relaxed) {
            return Ok(());
        }
        delete(&self.path)?;
        self.exists.store(false, Ordering::Relaxed);
        tracing::warn!(
            free,
            ballast = self.size,
            "the volume is full: the ballast is deleted so that the node can go on; give the volume more space"
        );
        Ok(())
    }

    fn make(&self, dir: &Path) -> Result<(), StoreError> {
        let file = File::create(&self.path)?;
        let size = i64::try_from(self.size).map_err(|_| StoreError::Io("diskBallast: too large for a file".into()))?;
        // Reserves blocks, or writes to each of them where the file system cannot.
        nix::fcntl::posix_fallocate(&file, 0, size).map_err(io::Error::from)?;
        file.sync_all()?;
        File::open(dir)?.sync_all()?;
        Ok(())
    }
}

/// Deletes the file and syncs its directory, so that the space is free on return.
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
    fn startup_reclaims_the_ballast_only_if_free_space_is_below_its_size() {
        assert_eq!(StartupAction::of(0, SIZE, 0), StartupAction::Missing);
        assert_eq!(StartupAction::of(SIZE, SIZE, SIZE), StartupAction::Keep);
        assert_eq!(StartupAction::of(SIZE, SIZE, SIZE - 1), StartupAction::Reclaim);
        assert_eq!(StartupAction::of(SIZE, 0, 0), StartupAction::Reclaim);
        assert_eq!(StartupAction::of(SIZE, 2 * SIZE, 3 * SIZE), StartupAction::Stale);
    }

    #[test]
    fn the_ballast_is_released_when_free_space_falls_to_half_its_size() {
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
    fn the_ballast_is_kept_at_startup_if_there_is_space() {
        let (dir, file) = volume();
        let ballast = Ballast::before_start(dir.path(), SIZE).expect("opened");
        ballast.keep(0).expect("made");
        let again = Ballast::before_start(dir.path(), SIZE).expect("opened");
        assert!(file.exists() && again.exists.load(Ordering::Relaxed));
    }

    #[test]
    fn a_ballast_of_the_wrong_size_is_deleted() {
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
