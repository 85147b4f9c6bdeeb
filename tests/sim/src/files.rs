//! The small files of a simulated volume.
use crate::disk::Disk;
use rand::{Rng, rngs::StdRng};
use sealane_store::files::{Files, OpenMode, VolumeFile};
use std::{collections::BTreeMap, io};

/// The current and the durable content of a file.
#[derive(Debug, Clone, Default)]
struct FileState {
    /// `None`: removed.
    live: Option<Vec<u8>>,
    /// Content at the last sync.
    synced: Vec<u8>,
    /// The writes since the last sync, as offset and data.
    writes: Vec<(u64, Vec<u8>)>,
    /// Whether the file's directory entry is durable.
    named: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct FileTable(BTreeMap<String, FileState>);

fn put(content: &mut Vec<u8>, at: u64, data: &[u8]) {
    let at = usize::try_from(at).unwrap_or(usize::MAX);
    if content.len() < at.saturating_add(data.len()) {
        content.resize(at + data.len(), 0);
    }
    if let Some(range) = content.get_mut(at..at + data.len()) {
        range.copy_from_slice(data);
    }
}

impl FileTable {
    /// Simulates a power failure. Each unsynced write survives completely, partly or not at all,
    /// and each unsynced creation or deletion may be undone.
    pub(crate) fn lose_power(&mut self, rng: &mut StdRng) {
        for file in self.0.values_mut() {
            let exists = if file.live.is_some() == file.named { file.named } else { rng.random_bool(0.5) };
            let mut content = std::mem::take(&mut file.synced);
            for (at, data) in std::mem::take(&mut file.writes) {
                match rng.random_range(0..3) {
                    0 => {}
                    1 => put(&mut content, at, &data),
                    _ => {
                        let part = rng.random_range(0..=data.len());
                        put(&mut content, at, data.get(..part).unwrap_or_default());
                    }
                }
            }
            *file =
                FileState { live: exists.then(|| content.clone()), synced: content, writes: Vec::new(), named: exists };
        }
        self.0.retain(|_, f| f.named);
    }
}

/// One process's handle on the volume's files.
#[derive(Debug)]
pub(crate) struct SimFiles {
    pub(crate) disk: Disk,
    pub(crate) generation: u64,
}

#[derive(Debug)]
struct SimFile {
    disk: Disk,
    generation: u64,
    name: String,
}

fn dead() -> io::Error {
    io::Error::other("this process is dead")
}

/// The free space reported normally, in bytes. `SCARCE` is low enough to make a node refuse mail.
const PLENTY: u64 = 100 << 30;
const SCARCE: u64 = 1 << 20;

/// The file name prefix of received snapshots that await installation.
const RECEIVED: &str = "snapshot-";
/// The name under which the disk's images appear among the files.
const DATABASE: &str = "db";

impl Files for SimFiles {
    fn open(&self, name: &str, how: OpenMode) -> io::Result<Box<dyn VolumeFile>> {
        let mut v = self.disk.lock();
        v.alive(self.generation).map_err(|_| dead())?;
        let file = v.files.0.entry(name.to_owned()).or_default();
        match (how, file.live.is_some()) {
            (OpenMode::Read, false) => return Err(io::ErrorKind::NotFound.into()),
            (OpenMode::CreateNew, true) => return Err(io::ErrorKind::AlreadyExists.into()),
            (_, true) => {}
            (_, false) => {
                file.live = Some(Vec::new());
                file.synced.clear();
                file.writes.clear();
            }
        }
        Ok(Box::new(SimFile { disk: self.disk.clone(), generation: self.generation, name: name.to_owned() }))
    }
    fn names(&self) -> io::Result<Vec<String>> {
        let v = self.disk.lock();
        let live = v.files.0.iter().filter(|(_, f)| f.live.is_some());
        let mut names: Vec<String> = live.filter_map(|(path, _)| path.split('/').next()).map(str::to_owned).collect();
        names.dedup();
        if !v.durable.is_empty() {
            names.push(DATABASE.into());
        }
        Ok(names)
    }
    fn remove(&self, name: &str) -> io::Result<()> {
        let mut v = self.disk.lock();
        v.alive(self.generation).map_err(|_| dead())?;
        let named = v.files.0.iter_mut().filter(|(path, _)| path.split('/').next() == Some(name));
        match named.filter_map(|(_, file)| file.live.take()).count() {
            0 => Err(io::ErrorKind::NotFound.into()),
            _ => Ok(()),
        }
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.before_rename();
        self.sync_directory()?;
        if from == DATABASE {
            self.disk.set_database_aside();
            return Ok(());
        }
        let mut v = self.disk.lock();
        let file = v.files.0.remove(from).ok_or(io::ErrorKind::NotFound)?;
        v.files.0.insert(to.to_owned(), file);
        Ok(())
    }
    fn sync_directory(&self) -> io::Result<()> {
        let mut v = self.disk.lock();
        v.alive(self.generation).map_err(|_| dead())?;
        for file in v.files.0.values_mut() {
            file.named = file.live.is_some();
        }
        v.files.0.retain(|_, f| f.named);
        Ok(())
    }
    fn free_bytes(&self) -> io::Result<u64> {
        let faults = self.disk.lock().faults;
        Ok(if faults.full || faults.scarce { SCARCE } else { PLENTY })
    }
}

impl VolumeFile for SimFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        let v = self.disk.lock();
        let content = v.files.0.get(&self.name).and_then(|f| f.live.as_deref());
        let at = usize::try_from(at).unwrap_or(usize::MAX);
        let rest = content.and_then(|c| c.get(at..)).unwrap_or_default();
        let n = rest.len().min(buf.len());
        if let (Some(to), Some(from)) = (buf.get_mut(..n), rest.get(..n)) {
            to.copy_from_slice(from);
        }
        Ok(n)
    }
    fn write_at(&self, data: &[u8], at: u64) -> io::Result<()> {
        let mut v = self.disk.lock();
        v.alive(self.generation).map_err(|_| dead())?;
        if v.faults.full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let file = v.files.0.get_mut(&self.name).ok_or_else(dead)?;
        put(file.live.get_or_insert_default(), at, data);
        file.writes.push((at, data.to_vec()));
        Ok(())
    }
    fn sync(&self) -> io::Result<()> {
        let mut v = self.disk.lock();
        v.alive(self.generation).map_err(|_| dead())?;
        let mut file = v.files.0.remove(&self.name).ok_or_else(dead)?;
        if let Some(content) = &mut file.live
            && self.name.starts_with(RECEIVED)
        {
            v.spoil(content);
        }
        file.synced = file.live.clone().unwrap_or_default();
        file.writes.clear();
        v.files.0.insert(self.name.clone(), file);
        Ok(())
    }
}
