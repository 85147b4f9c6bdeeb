//! Keeps this relay within the limits that the whole cluster shares: connection slots, rate tokens,
//! source addresses and their warm-up.
pub(super) mod addresses;
pub(super) mod quota_task;
pub(super) mod slots;
pub(super) mod warm_up;
