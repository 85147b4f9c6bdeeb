//! What acceptance, delivery, letters and reports share: leases, the outbox for the relay's own mail, and the two ways
//! in which acceptance waits for delivery. The connections to the queue itself are in `sealane-client`.
pub(crate) mod callout;
pub mod lease;
pub(crate) mod outbox;
pub(crate) mod signing;
