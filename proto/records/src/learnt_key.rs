//! What relays and the control plane must agree on about learnt keys.
use crate::v1;

impl v1::LearntKey {
    /// The maximum number of entries in one request.
    pub const MAX_BATCH: usize = 100;
    /// The `domain` of an entry that has no certificate, and only records that its address has published a key.
    pub const PUBLISHED: &str = "(published)";
    /// Likewise, that the latest mail for its address has found none of the keys that it had.
    pub const LAPSED: &str = "(lapsed)";

    /// Whether the entry stands for a certificate, and not for a mere fact.
    pub fn is_certificate(&self) -> bool {
        ![Self::PUBLISHED, Self::LAPSED].contains(&self.domain.as_str())
    }
}
