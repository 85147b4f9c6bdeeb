//! Puts the revocations of the local replica of group 0 in force on this node's connections.
use sealane_runtime::identity::Identity;
use sealane_state_machine::{TableError, cluster::revocations};
use sealane_store::GroupStore;

/// Reads the revocations from `meta`, and enforces them on all connections with `identity`.
pub(crate) fn enforce(meta: &GroupStore, identity: &Identity) -> Result<(), TableError> {
    let list = revocations::read(&meta.reader())?;
    identity.revocations().replace(list);
    Ok(())
}
