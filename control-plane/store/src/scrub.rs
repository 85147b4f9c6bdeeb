//! Scrubbing: reading all stored data, so that damage is found before the data is needed.
use crate::{
    core::Core,
    engine::Range,
    error::StoreError,
    layout::{FAMILIES, SM, unframe},
};
use std::sync::Arc;

/// Approximate number of bytes that one step reads.
const STEP_BYTES: u64 = 1 << 20;

/// One incremental pass over all column families. It reads keys, values and blob files, and
/// verifies both RocksDB's checksums and ours. No iterator stays open between steps, because it
/// would keep deleted data on disk.
#[derive(Debug)]
pub struct Scrub {
    core: Arc<Core>,
    /// Index of the current column family in [`FAMILIES`].
    family: usize,
    /// The key at which the next step starts.
    from: Vec<u8>,
}

impl Scrub {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        Self { core, family: 0, from: Vec::new() }
    }

    /// Reads the next part of the database and returns its size in bytes, or `None` when the pass
    /// is complete.
    ///
    /// # Errors
    /// Returns the damage that was found. As with any other read, the volume is refused from then
    /// on.
    pub fn next_step(&mut self) -> Result<Option<u64>, StoreError> {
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
