//! The difference between two clocks that counts as a jump.

/// The largest difference that is not a jump, in milliseconds.
pub const MAX_STEP_MS: u64 = 3_600_000;

/// Returns whether two times differ by less than a jump.
pub fn agree(a_ms: u64, b_ms: u64) -> bool {
    a_ms.abs_diff(b_ms) <= MAX_STEP_MS
}
