//! The file system's logic, independent of FUSE: inodes, directory entries and faults.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};

use nix::errno::Errno;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::content::Content;
use crate::faults::{Faults, PowerCut, Statistics};
use crate::names::Namespace;

/// An inode number. Numbers are never reused.
pub type Ino = u64;

/// The inode of the root folder.
pub const ROOT: Ino = 1;

/// The number of removals after which unreferenced inodes are collected.
const SWEEP_EVERY: usize = 64;

/// The type of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileKind {
    Regular,
    Folder,
    Symlink,
    Fifo,
    Socket,
}

/// The attributes that `stat` returns, except the size and the link count.
#[derive(Debug, Clone, Copy)]
pub struct Attributes {
    pub mode: u16,
    pub uid: u32,
    pub gid: u32,
    pub atime: SystemTime,
    pub mtime: SystemTime,
}

impl Attributes {
    /// Returns the attributes of a file that is created now.
    #[must_use]
    pub fn new(mode: u16, uid: u32, gid: u32) -> Self {
        let now = SystemTime::now();
        Self { mode, uid, gid, atime: now, mtime: now }
    }
}

#[derive(Debug)]
struct Inode {
    kind: FileKind,
    attributes: Attributes,
    durable: Attributes,
    content: Content,
    target: Option<PathBuf>,
    handles: usize,
}

/// A simulated file system. Every operation fails with EIO while the power is off.
#[derive(Debug)]
pub struct Volume {
    backing: PathBuf,
    inodes: BTreeMap<Ino, Inode>,
    names: Namespace,
    next: Ino,
    /// The number of power cuts so far. Handles from an earlier generation are invalid.
    generation: u64,
    faults: Faults,
    statistics: Statistics,
    removals: usize,
}

fn backing_error(error: &std::io::Error) -> Errno {
    eprintln!("backing folder: {error}");
    Errno::EIO
}

impl Volume {
    /// Creates an empty file system, which stores its durable data in the folder `backing`.
    #[must_use]
    pub fn new(backing: PathBuf) -> Self {
        let mut volume = Self {
            backing,
            inodes: BTreeMap::new(),
            names: Namespace::default(),
            next: ROOT,
            generation: 0,
            faults: Faults::default(),
            statistics: Statistics::default(),
            removals: 0,
        };
        volume.inode_of(FileKind::Folder, Attributes::new(0o755, 0, 0), None);
        volume
    }

    fn inode_of(&mut self, kind: FileKind, attributes: Attributes, target: Option<PathBuf>) -> Ino {
        let ino = self.next;
        self.next += 1;
        let inode = Inode {
            kind,
            attributes,
            durable: attributes,
            content: Content::new(self.backing.join(ino.to_string())),
            target,
            handles: 0,
        };
        self.inodes.insert(ino, inode);
        ino
    }

    fn check_power(&mut self) -> Result<(), Errno> {
        if self.faults.off {
            self.statistics.without_power += 1;
            return Err(Errno::EIO);
        }
        Ok(())
    }

    fn get(&mut self, ino: Ino) -> Result<&mut Inode, Errno> {
        self.check_power()?;
        self.inodes.get_mut(&ino).ok_or(Errno::ENOENT)
    }

    fn handle(&mut self, ino: Ino, generation: u64) -> Result<&mut Inode, Errno> {
        if generation != self.generation {
            self.statistics.without_power += 1;
            return Err(Errno::EIO);
        }
        self.get(ino)
    }

    fn folder(&mut self, ino: Ino) -> Result<(), Errno> {
        match self.get(ino)?.kind {
            FileKind::Folder => Ok(()),
            _ => Err(Errno::ENOTDIR),
        }
    }

    // ---- names

    pub fn lookup(&mut self, folder: Ino, name: &OsStr) -> Result<Ino, Errno> {
        self.check_power()?;
        self.names.get(folder, name).ok_or(Errno::ENOENT)
    }

    /// Creates a file, folder or other inode as `name` in `folder`.
    pub fn make(
        &mut self,
        folder: Ino,
        name: &OsStr,
        kind: FileKind,
        attributes: Attributes,
        target: Option<PathBuf>,
    ) -> Result<Ino, Errno> {
        self.folder(folder)?;
        if self.names.get(folder, name).is_some() {
            return Err(Errno::EEXIST);
        }
        self.check_space(1)?;
        let ino = self.inode_of(kind, attributes, target);
        self.names.add(folder, name, ino);
        Ok(ino)
    }

    pub fn link(&mut self, ino: Ino, folder: Ino, name: &OsStr) -> Result<(), Errno> {
        self.folder(folder)?;
        if self.names.get(folder, name).is_some() {
            return Err(Errno::EEXIST);
        }
        self.names.add(folder, name, ino);
        Ok(())
    }

    pub fn unlink(&mut self, folder: Ino, name: &OsStr) -> Result<(), Errno> {
        let ino = self.lookup(folder, name)?;
        if self.get(ino)?.kind == FileKind::Folder {
            return Err(Errno::EISDIR);
        }
        self.names.remove(folder, name, ino);
        self.removed();
        Ok(())
    }

    pub fn rmdir(&mut self, folder: Ino, name: &OsStr) -> Result<(), Errno> {
        let ino = self.lookup(folder, name)?;
        self.folder(ino)?;
        if !self.names.is_empty(ino) {
            return Err(Errno::ENOTEMPTY);
        }
        self.names.remove(folder, name, ino);
        self.removed();
        Ok(())
    }

    pub fn rename(&mut self, from: (Ino, &OsStr), to: (Ino, &OsStr), replace: bool) -> Result<(), Errno> {
        let ino = self.lookup(from.0, from.1)?;
        self.folder(to.0)?;
        if let Some(there) = self.names.get(to.0, to.1) {
            if !replace {
                return Err(Errno::EEXIST);
            }
            if there == ino {
                return Ok(());
            }
            let old = self.get(there)?.kind;
            let new = self.get(ino)?.kind;
            match (old, new) {
                (FileKind::Folder, FileKind::Folder) if !self.names.is_empty(there) => {
                    return Err(Errno::ENOTEMPTY);
                }
                (FileKind::Folder, FileKind::Folder) => {}
                (FileKind::Folder, _) => return Err(Errno::EISDIR),
                (_, FileKind::Folder) => return Err(Errno::ENOTDIR),
                _ => {}
            }
        }
        self.names.rename(from, to, ino);
        self.removed();
        Ok(())
    }

    /// Names in a folder.
    pub fn list(&mut self, folder: Ino) -> Result<Vec<(OsString, Ino, FileKind)>, Errno> {
        self.folder(folder)?;
        let names = self.names.list(folder);
        Ok(names.filter_map(|(name, ino)| Some((name.clone(), ino, self.inodes.get(&ino)?.kind))).collect())
    }

    /// Resolves a path relative to the root.
    pub fn at(&mut self, path: &Path) -> Result<Ino, Errno> {
        let mut ino = ROOT;
        for part in path.components() {
            match part {
                Component::RootDir | Component::CurDir => {}
                Component::Normal(name) => ino = self.lookup(ino, name)?,
                Component::ParentDir | Component::Prefix(_) => return Err(Errno::EINVAL),
            }
        }
        Ok(ino)
    }

    // ---- attributes and content

    /// Returns the file's type, attributes, size and link count.
    pub fn stat(&mut self, ino: Ino) -> Result<(FileKind, Attributes, u64, usize), Errno> {
        let links = self.names.count(ino);
        let inode = self.get(ino)?;
        let size = match &inode.target {
            Some(target) => target.as_os_str().len() as u64,
            None => inode.content.size(),
        };
        let own = usize::from(inode.kind == FileKind::Folder);
        Ok((inode.kind, inode.attributes, size, links + own))
    }

    pub fn set(&mut self, ino: Ino, change: impl FnOnce(&mut Attributes), size: Option<u64>) -> Result<(), Errno> {
        let old = self.get(ino)?.content.size();
        let new = size.unwrap_or(old);
        self.check_space(new.saturating_sub(old))?;
        let inode = self.get(ino)?;
        change(&mut inode.attributes);
        if new != old {
            inode.content.truncate(new);
            inode.attributes.mtime = SystemTime::now();
            self.statistics.used = self.statistics.used.saturating_add(new).saturating_sub(old);
        }
        Ok(())
    }

    pub fn target(&mut self, ino: Ino) -> Result<PathBuf, Errno> {
        self.get(ino)?.target.clone().ok_or(Errno::EINVAL)
    }

    /// Opens a file. Returns the current generation, which every operation on the handle must pass.
    pub fn open(&mut self, ino: Ino) -> Result<u64, Errno> {
        self.get(ino)?.handles += 1;
        Ok(self.generation)
    }

    pub fn close(&mut self, ino: Ino, generation: u64) {
        if generation != self.generation {
            return;
        }
        if let Some(inode) = self.inodes.get_mut(&ino) {
            inode.handles = inode.handles.saturating_sub(1);
            if inode.handles == 0 {
                inode.content.close();
            }
        }
    }

    pub fn read(&mut self, ino: Ino, generation: u64, offset: u64, length: usize) -> Result<Vec<u8>, Errno> {
        let inode = self.handle(ino, generation)?;
        inode.content.read(offset, length).map_err(|error| backing_error(&error))
    }

    pub fn write(&mut self, ino: Ino, generation: u64, offset: u64, bytes: &[u8]) -> Result<(), Errno> {
        let old = self.handle(ino, generation)?.content.size();
        if self.faults.failing_writes > 0 {
            self.faults.failing_writes -= 1;
            self.statistics.failed_writes += 1;
            return Err(Errno::EIO);
        }
        let end = offset + bytes.len() as u64;
        let growth = end.saturating_sub(old);
        self.check_space(growth)?;
        let inode = self.get(ino)?;
        inode.content.write(offset, bytes).map_err(|error| backing_error(&error))?;
        inode.attributes.mtime = SystemTime::now();
        self.statistics.written += bytes.len() as u64;
        self.statistics.used += growth;
        Ok(())
    }

    /// Fails with ENOSPC unless there is space for `growth` more bytes.
    pub fn check_space(&mut self, growth: u64) -> Result<(), Errno> {
        let Some(capacity) = self.faults.capacity else {
            return Ok(());
        };
        let fits = |used: u64| growth == 0 || used.saturating_add(growth) <= capacity;
        if !fits(self.statistics.used) {
            self.sweep();
        }
        if !fits(self.statistics.used) {
            self.statistics.no_space += 1;
            return Err(Errno::ENOSPC);
        }
        Ok(())
    }

    /// How long a sync that begins now takes.
    #[must_use]
    pub fn sync_time(&self) -> Duration {
        self.faults.sync_time
    }

    /// fsync of a file or a folder.
    pub fn sync(&mut self, ino: Ino, generation: u64) -> Result<(), Errno> {
        self.handle(ino, generation)?;
        if self.faults.failing_syncs > 0 {
            self.faults.failing_syncs -= 1;
            self.statistics.failed_syncs += 1;
            self.get(ino)?.content.lose();
            return Err(Errno::EIO);
        }
        self.statistics.syncs += 1;
        if self.faults.lying {
            self.statistics.lies += 1;
            return Ok(());
        }
        self.persist(ino)
    }

    fn persist(&mut self, ino: Ino) -> Result<(), Errno> {
        let inode = self.get(ino)?;
        inode.durable = inode.attributes;
        if inode.kind == FileKind::Regular {
            let written = inode.content.sync().map_err(|error| backing_error(&error))?;
            if inode.handles == 0 {
                inode.content.close();
            }
            self.statistics.persisted += written;
        }
        let named = self.names.sync(ino);
        self.named(&named);
        Ok(())
    }

    /// Makes the attributes of these inodes durable, because their names have become so.
    fn named(&mut self, inos: &[Ino]) {
        for ino in inos {
            if let Some(inode) = self.inodes.get_mut(ino) {
                inode.durable = inode.attributes;
            }
        }
    }

    /// Everything becomes durable, as by `sync`.
    pub fn sync_all(&mut self) -> Result<(), Errno> {
        let all: Vec<Ino> = self.inodes.keys().copied().collect();
        for ino in all {
            self.persist(ino)?;
        }
        Ok(())
    }

    // ---- space

    fn removed(&mut self) {
        self.removals += 1;
        if self.removals >= SWEEP_EVERY {
            self.sweep();
        }
    }

    /// Deletes the inodes that have neither a name nor an open handle, and recomputes the used
    /// space.
    fn sweep(&mut self) {
        self.removals = 0;
        let named = self.names.all();
        self.inodes.retain(|ino, inode| {
            let stays = named.contains(ino) || inode.handles > 0;
            if !stays {
                inode.content.remove();
            }
            stays
        });
        let visible = self.names.now();
        self.statistics.used = self
            .inodes
            .iter()
            .filter(|(ino, inode)| inode.handles > 0 || visible.contains(ino))
            .map(|(_, inode)| inode.content.size())
            .sum();
    }

    /// Returns the used space and the capacity, in bytes.
    pub fn space(&mut self) -> (u64, Option<u64>) {
        self.sweep();
        (self.statistics.used, self.faults.capacity)
    }

    // ---- faults

    /// Cuts the power. Unsynced data is lost as `cut` specifies, all handles become invalid, and
    /// every operation fails until [`Self::power_on`].
    pub fn cut(&mut self, cut: PowerCut) {
        let (PowerCut::Torn(seed) | PowerCut::Reordered(seed)) = cut else {
            return self.cut_with(cut, 0, &mut StdRng::seed_from_u64(0));
        };
        let mut rng = StdRng::seed_from_u64(seed);
        let kept = rng.random_range(0..=self.names.unsynced());
        self.cut_with(cut, kept, &mut rng);
    }

    fn cut_with(&mut self, cut: PowerCut, names: usize, rng: &mut StdRng) {
        self.statistics.power_losses += 1;
        self.statistics.discarded_names += (self.names.unsynced() - names) as u64;
        // Recognize RocksDB's files by name. Its info log is never synced, so losing it does not
        // count. Its write-ahead logs are counted separately.
        let journals = self.names.like(|name| name.starts_with(b"LOG"));
        let logs = self.names.like(|name| name.ends_with(b".log"));
        let named = self.names.cut(names);
        self.named(&named);
        for (ino, inode) in &mut self.inodes {
            match inode.content.cut(cut, rng) {
                Ok(_) if journals.contains(ino) => {}
                Ok(bytes) => {
                    self.statistics.discarded += bytes;
                    if logs.contains(ino) {
                        self.statistics.discarded_wal += bytes;
                    }
                }
                Err(error) => drop(backing_error(&error)),
            }
            inode.attributes = inode.durable;
            inode.handles = 0;
        }
        self.generation += 1;
        self.faults.off = true;
        self.sweep();
    }

    pub fn power_on(&mut self) {
        self.faults.off = false;
    }

    /// Makes syncs report success without persisting anything, or stops doing so.
    pub fn lie(&mut self, lying: bool) {
        self.faults.lying = lying;
    }

    /// Makes the next `count` syncs fail.
    pub fn fail_syncs(&mut self, count: u64) {
        self.faults.failing_syncs = count;
    }

    /// Makes the next `count` writes fail.
    pub fn fail_writes(&mut self, count: u64) {
        self.faults.failing_writes = count;
    }

    /// Sets the capacity so that `free` bytes are left. `None` removes the limit.
    pub fn limit(&mut self, free: Option<u64>) {
        self.sweep();
        self.faults.capacity = free.map(|free| self.statistics.used.saturating_add(free));
    }

    /// Makes every sync take `time`.
    pub fn slow(&mut self, time: Duration) {
        self.faults.sync_time = time;
    }

    /// Flips one bit of a file on disk.
    pub fn flip(&mut self, path: &Path, offset: u64, bit: u8) -> Result<(), Errno> {
        let ino = self.at(path)?;
        let inode = self.get(ino)?;
        inode.content.flip(offset, bit).map_err(|error| {
            eprintln!("flip {}: {error}", path.display());
            Errno::EINVAL
        })
    }

    #[must_use]
    pub fn statistics(&self) -> Statistics {
        let unsynced = self.inodes.values().map(|inode| inode.content.unsynced());
        Statistics { unsynced: unsynced.sum(), unsynced_names: self.names.unsynced() as u64, ..self.statistics }
    }
}
