//! Encryption at rest. Values are sealed below the state machine and the Raft log, so replicas need
//! not share a key, and neither replication nor determinism is affected.
//!
//! ```text
//!  wrapping key ─ wraps ─► data key ─ HKDF, key id ─► subkey ─ AES-256-GCM, counter ─► value
//!  (configured)            (file KEY)                 (memory)
//! ```
//!
//! Row keys are not encrypted, because scans need their order. [`crate::erasable`] conceals those
//! that name a person, and seals bodies with keys of their own, which are values like any other.
mod cipher;
mod engine;
pub(crate) mod key_file;
mod keyring;
mod staging;

pub(crate) use engine::SealedEngine;
pub use keyring::EncryptionStatus;
pub(crate) use keyring::Keyring;
pub use sealane_volume_key::{KeyTextError, WrappingKeys};
pub(crate) use staging::StagingCipher;

/// The bytes of a 256-bit key, which are overwritten on drop.
pub(crate) type Secret = zeroize::Zeroizing<[u8; 32]>;

pub(crate) fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).expect("AWS-LC aborts if the system has no randomness");
    bytes
}
