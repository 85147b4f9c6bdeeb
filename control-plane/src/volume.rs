//! Maintenance of this node's volume: watching free space ([`disk`]), purging the logs
//! ([`compaction`]), finding latent damage ([`scrub`]), erasing deleted data ([`erasure`]) and
//! removed secrets ([`policy_secrets`]), and converting existing data ([`conversion`]).
//!
//! It may import `raft` and no other folder of this crate.
pub(crate) mod compaction;
pub(crate) mod conversion;
pub(crate) mod disk;
pub(crate) mod erasure;
pub(crate) mod policy_secrets;
pub(crate) mod scrub;
