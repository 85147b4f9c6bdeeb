//! The folder of the spool. Each change is atomic, and has been synced when it returns.
use super::file;
use crate::envelope::{Message, SpoolId};
use sealane_mutants::mutant;
use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

/// The name of the file that is being written. Nobody has been told that its content is safe.
const UNFINISHED: &str = "unfinished";
/// The name of the file with the refusals of which root has not been told.
const NOTICES: &str = "notices";

#[derive(Debug)]
pub(super) struct Folder {
    path: PathBuf,
    /// The folder itself, which holds the lock against a second service.
    handle: File,
}

impl Folder {
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        let handle = File::open(path)?;
        handle.try_lock().map_err(|_| io::Error::other("another service uses this spool"))?;
        // The folder may be new, and its messages are safe only once its own entry is.
        File::open(path.join(".."))?.sync_all()?;
        remove_if_present(&path.join(UNFINISHED))?;
        let path = path.to_owned();
        Ok(Self { path, handle })
    }

    /// Returns the id of each message, and the size of its file in bytes.
    pub(super) fn scan(&self) -> io::Result<Vec<(SpoolId, u64)>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if let Some(id) = entry.file_name().to_str().and_then(SpoolId::parse) {
                found.push((id, entry.metadata().map_or(0, |file| file.len())));
            }
        }
        Ok(found)
    }

    pub(super) fn read(&self, id: SpoolId) -> io::Result<Message> {
        file::decode(&fs::read(self.path.join(id.to_string()))?).map_err(io::Error::other)
    }

    pub(super) fn read_notices(&self) -> io::Result<Vec<u8>> {
        fs::read(self.path.join(NOTICES))
    }

    pub(super) fn write_notices(&self, bytes: &[u8]) -> io::Result<()> {
        self.replace(NOTICES, bytes)
    }

    pub(super) fn write(&self, id: SpoolId, bytes: &[u8]) -> io::Result<()> {
        self.replace(&id.to_string(), bytes)
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let unfinished = self.path.join(UNFINISHED);
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(&unfinished)?;
        if let Err(error) = file.write_all(bytes).and_then(|()| sync(&file)) {
            // On a full disk, the part would take the room that a smaller message needs.
            let _ = fs::remove_file(&unfinished);
            return Err(error);
        }
        fs::rename(&unfinished, self.path.join(name))?;
        sync(&self.handle)
    }

    pub(super) fn remove(&self, id: SpoolId) -> io::Result<()> {
        remove_if_present(&self.path.join(id.to_string()))?;
        self.handle.sync_all()
    }
}

fn sync(file: &File) -> io::Result<()> {
    if mutant!(SpoolsWithoutSync) { Ok(()) } else { file.sync_all() }
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
