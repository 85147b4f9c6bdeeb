//! Erasing deleted data, and switching to the layout that makes this cheap.
use super::Store;
use crate::{conversion::Conversion, engine::Erasure, error::StoreError, markers::add_erasable_layout, snapshot};
use std::sync::atomic::Ordering;

impl Store {
    /// Writes all rows in the erasable layout from now on. No earlier release can open the volume
    /// afterwards, so call this only once no node can be rolled back anyway.
    pub fn begin_erasable_layout(&self) -> Result<(), StoreError> {
        if !self.core.erasable.has_begun() {
            self.core.syncer.check()?;
            add_erasable_layout(self.core.files.as_ref())?;
            self.core.or_poison(self.core.erasable.begin())?;
        }
        Ok(())
    }

    /// Returns whether the erasable layout has begun, and the old one has left the volume's files.
    #[must_use]
    pub fn is_erasable(&self) -> bool {
        self.core.erasable.is_complete()
    }

    /// Starts a conversion, if the erasable layout has begun but is not complete.
    pub fn layout_conversion(&self) -> Result<Option<Conversion>, StoreError> {
        let shards = self.identity()?.map_or(0, |identity| identity.shards);
        let is_needed = self.core.erasable.has_begun() && !self.is_erasable();
        Ok(is_needed.then(|| Conversion::to_erasable(self.core.clone(), shards)))
    }

    /// Returns a number that grows with each write that leaves work for an erasure: a deletion, or
    /// a body, which it moves out of the WAL. It begins anew with each process.
    #[must_use]
    pub fn erasure_work(&self) -> u64 {
        self.core.erasure_work.load(Ordering::Acquire)
    }

    /// Removes from the files what was deleted or redacted before the call, with about `bytes` bytes
    /// of temporary space. May take minutes.
    pub fn erase(&self, bytes: u64) -> Result<Erasure, StoreError> {
        self.core.syncer.check()?;
        let files = self.core.files.as_ref();
        let staged = snapshot::staged_files(files)?;
        let erasure = self.core.erasable.erase_deleted(bytes)?;
        // A snapshot that is still arriving may hold a message that its sender has deleted since.
        let is_staging = snapshot::staged_files(files)?.iter().any(|name| staged.contains(name));
        Ok(match erasure {
            Erasure::Done if is_staging => Erasure::InUse,
            erasure => erasure,
        })
    }
}
