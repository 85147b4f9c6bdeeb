//! Buffers for the ciphertext of large bodies, which are used again.
//!
//! A cipher writes only to initialised memory. Filling a new buffer costs a pass over the body, which
//! a used one saves. What it still holds is ciphertext, whose key is erased as any other.
use bytes::Bytes;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Size below which a new buffer is as cheap as a used one, in bytes.
const MIN_BUFFER_BYTES: usize = 64 << 10;
/// Maximum size of all unused buffers, in bytes.
const MAX_UNUSED_BYTES: usize = 16 << 20;

/// The buffers that no body uses, the most recent last.
#[derive(Clone, Default)]
pub(super) struct BufferPool(Arc<Mutex<Vec<Vec<u8>>>>);

impl std::fmt::Debug for BufferPool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("BufferPool")
    }
}

impl BufferPool {
    fn unused(&self) -> MutexGuard<'_, Vec<Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `length` bytes, all of which `overwrite` must set.
    pub(super) fn fill(&self, length: usize, overwrite: impl FnOnce(&mut [u8])) -> Bytes {
        let mut buffer = self.take(length).unwrap_or_else(|| vec![0; length]);
        overwrite(&mut buffer[..length]);
        if length < MIN_BUFFER_BYTES {
            return buffer.into();
        }
        Bytes::from_owner(Borrowed { buffer, pool: self.clone() }).slice(..length)
    }

    /// Takes a buffer that is at most an eighth too long, because the caches count only a body's length.
    fn take(&self, length: usize) -> Option<Vec<u8>> {
        if length < MIN_BUFFER_BYTES {
            return None;
        }
        let mut unused = self.unused();
        let fitting = unused.iter().rposition(|buffer| (length..=length + length / 8).contains(&buffer.len()))?;
        Some(unused.remove(fitting))
    }
}

/// A buffer that returns to its pool when the last reference to its body is dropped.
struct Borrowed {
    buffer: Vec<u8>,
    pool: BufferPool,
}

impl AsRef<[u8]> for Borrowed {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Borrowed {
    fn drop(&mut self) {
        let mut unused = self.pool.unused();
        unused.push(std::mem::take(&mut self.buffer));
        let mut bytes: usize = unused.iter().map(Vec::len).sum();
        while bytes > MAX_UNUSED_BYTES {
            bytes -= unused.remove(0).len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_buffer_is_used_again_only_once_it_is_free_and_for_a_body_of_its_size() {
        let pool = BufferPool::default();
        let first = pool.fill(MIB, |buffer| buffer.fill(1));
        let reference = first.clone();
        drop(first);
        let _second = pool.fill(MIB, |buffer| buffer.fill(2));
        assert!(reference.iter().all(|byte| *byte == 1));
        drop(reference);
        assert_eq!(pool.fill(MIB / 2, |_| {})[0], 0);
        assert_eq!(pool.fill(MIB - 5, |_| {}), vec![1; MIB - 5]);
    }

    #[test]
    fn the_unused_buffers_are_bounded() {
        let pool = BufferPool::default();
        let bodies: Vec<Bytes> = (0..40).map(|_| pool.fill(MIB, |_| {})).collect();
        drop(bodies);
        assert_eq!(pool.unused().len(), MAX_UNUSED_BYTES / MIB);
    }
}
