//! The number of records that a shard may keep.
use crate::v1;

impl v1::RetentionLimits {
    /// Returns the number of records to which a sweep cuts a shard, given whether its leader's
    /// volume is full.
    pub fn in_force(&self, is_volume_full: bool) -> u64 {
        if is_volume_full { self.shard_count_if_full } else { self.shard_count }
    }
}
