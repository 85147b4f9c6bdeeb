//! The row keys that name a person: by an address, a login, or the network address of a client.
//!
//! A store must not write such keys to its files, because it can neither encrypt nor erase what a
//! database sorts by. It conceals them, and restores their order when it scans.
use super::Table;

/// The parts of a personal key. Scans sort one bucket at a time, so buckets must be small enough for
/// that. The keys of a bucket are contiguous in key order. This division is part of the disk format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PersonalKey<'a> {
    /// The beginning of the key that names nobody, such as a day. It has a fixed length.
    pub public: &'a [u8],
    /// The beginning of the key that all keys of its bucket share. It includes `public`.
    pub bucket: &'a [u8],
}

impl Table {
    /// Returns the length of [`PersonalKey::public`] in bytes, or `None` if no key of this table names
    /// a person.
    pub const fn public_key_bytes(self) -> Option<usize> {
        match self {
            Self::Policy | Self::Account | Self::TlsRefusal | Self::Suppression | Self::Brake => Some(0),
            // The bucket.
            Self::LearntKey => Some(2),
            // The day.
            Self::ClosedDay => Some(4),
            // The type of row, and the revision.
            Self::PolicyHistory => Some(9),
            _ => None,
        }
    }

    /// Divides a key, or the bound of a scan. Returns `None` if this table has no personal keys.
    pub fn personal_key(self, key: &[u8]) -> Option<PersonalKey<'_>> {
        let public = key.get(..self.public_key_bytes()?).unwrap_or(key);
        let bucket = match self {
            // One submitter's list, or the counts of all lists.
            Self::Suppression => key.split_inclusive(|byte| *byte == 0).next(),
            _ => None,
        };
        let bucket = bucket.unwrap_or(public);
        Some(PersonalKey { public, bucket })
    }
}
