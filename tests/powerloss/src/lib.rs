#![forbid(unsafe_code)]
//! A FUSE file system that loses unsynced data in a simulated power cut.
//!
//! ```text
//!  process ── write, rename, fsync ──▶ kernel (no cache) ──▶ fuse ──▶ Volume ──▶ backing folder
//!                                                                      ▲ │        (durable bytes)
//!  test ── cut, lie, eio, space, slow, flip ──▶ control socket ────────┘ └─ memory: what is not synced
//! ```
//!
//! Durability follows the guarantees of ext4 with `data=ordered`, and gives nothing beyond them:
//!
//! - **Content** of a file, its size, mode and owner: by fsync or fdatasync of it, or by a write
//!   with `O_SYNC` or `O_DSYNC`. Nothing is written back by itself: no timer, no flush at close or
//!   rename.
//! - **A name** (create, rename, link, unlink, mkdir): by fsync of the directory it is in, or by
//!   fsync of the file it names: the journal commits the file together with its own entry and
//!   those of its ancestors. A rename is atomic, even between two directories.
//!   Earlier changes of the same names go with it; other names of the directory do not.
//! - **After a failed fsync** what it covered is lost for good, though it can be read until the
//!   power is cut and though a later fsync succeeds: the page cache calls it clean (pitfall P4).
//! - **At the cut** everything else is lost, or survives in part ([`PowerCut`]): names as the
//!   journal had them at some moment, and content in sectors of 512 bytes.
//!
//! Every byte passes through this process: files are opened for direct I/O, and the kernel caches
//! no names or attributes. A handle opened before a power cut fails with EIO afterwards.
//!
//! Shared writable mmap (which RocksDB and Postfix do not need), hole punching and extended
//! attributes are not supported. Directory entries are kept only in memory, so the volume ends with
//! the process.
//!
//! The entry points are [`Volume`] (usable without FUSE), [`fuse::Mounted`] and [`control`].

mod content;
pub mod control;
mod faults;
pub mod fuse;
mod names;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod volume;

pub use faults::{PowerCut, Statistics};
pub use volume::{Attributes, FileKind, Ino, ROOT, Volume};
