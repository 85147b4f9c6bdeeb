//! Scrubbing: reading all stored data, so that damage is found before the data is needed.
use crate::{
    core::Core,
    engine::Range,
    error::StoreError,
    layout::{FAMILIES, SM, unframe},
    rocks::{FileScrub, Rocks},
};
use std::sync::Arc;

/// Approximate number of bytes that one step reads.
const STEP_BYTES: u64 = 1 << 20;

/// One incremental pass over the database's files, and then over all its rows. The rows show what
/// the checksum of a file cannot: damage from before it was written, and in a file of an older
/// release, which has none. No iterator stays open between steps, because it would keep deleted data
/// on disk.
#[derive(Debug)]
pub struct Scrub {
    core: Arc<Core>,
    /// `None` for an engine without files of its own.
    rocks: Option<Arc<Rocks>>,
    /// `None` before the first step.
    files: Option<FileScrub>,
    /// Index of the current column family in [`FAMILIES`].
    family: usize,
    /// The key at which the next step starts.
    from: Vec<u8>,
}

impl Scrub {
    pub(crate) fn new(core: Arc<Core>, rocks: Option<Arc<Rocks>>) -> Self {
        Self { core, rocks, files: None, family: 0, from: Vec::new() }
    }

    /// Reads the next part of the database and returns its size in bytes, or `None` when the pass
    /// is complete.
    ///
    /// # Errors
    /// Returns the damage that was found. As with any other read, the volume is refused from then
    /// on.
    pub fn next_step(&mut self) -> Result<Option<u64>, StoreError> {
        let read = self.next_file_step();
        match self.core.check_read(read)? {
            None => self.next_row_step(),
            bytes => Ok(bytes),
        }
    }

    fn next_file_step(&mut self) -> Result<Option<u64>, StoreError> {
        let Some(rocks) = &self.rocks else {
            return Ok(None);
        };
        if let Some(files) = &mut self.files {
            return files.next_step(rocks);
        }
        let manifest = self.core.hwm.lock().expect("no panic while held").manifest;
        self.files = Some(FileScrub::begin(rocks, self.core.files.as_ref(), manifest.unwrap_or_default())?);
        Ok(Some(0))
    }

    fn next_row_step(&mut self) -> Result<Option<u64>, StoreError> {
        let Some(family) = FAMILIES.get(self.family).copied() else {
            return Ok(None);
        };
        let mut bytes = 0u64;
        let mut next = None;
        let range = Range {
            family,
            from: &self.from,
            to: &[u8::MAX; 32],
            // Bypass the block cache, or cold data would evict hot data.
            cache: false,
        };
        let engine = match family {
            // The rows are read as they are stored, which includes the keys of the bodies.
            SM => self.core.erasable.inner(),
            _ => &self.core.engine,
        };
        let read = engine.scan(range, &mut |key, value| {
            bytes += (key.len() + value.len()) as u64;
            if !value.is_empty() {
                unframe(family, key, value.to_vec())?;
            }
            if bytes >= STEP_BYTES {
                next = Some([key, &[0]].concat());
            }
            Ok(next.is_none())
        });
        self.core.check_read(read)?;
        match next {
            Some(from) => self.from = from,
            None => {
                self.family += 1;
                self.from.clear();
            }
        }
        Ok(Some(bytes))
    }
}
