//! What acceptance, delivery and letters share: leases, and the two ways in which acceptance waits
//! for delivery. The connections to the queue itself are in `sealane-client`.
pub(crate) mod callout;
pub mod lease;
pub(crate) mod signing;
