//! What relays and the control plane must agree on about learnt keys.
use crate::v1;

impl v1::LearntKey {
    /// The maximum number of entries in one request.
    pub const MAX_BATCH: usize = 100;
    /// The `domain` of an entry that has no certificate, and only records that its address has published a key.
    pub const PUBLISHED: &str = "(published)";
}
