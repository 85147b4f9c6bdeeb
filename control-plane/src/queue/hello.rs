//! The hello frame that a node sends on the streams of relays.
use crate::raft::Groups;
use sealane_state_machine::queries;
use sealane_types::ClusterIncarnation;
use sealane_wire::v1::{self, restore_record::State};

/// Builds the frame that a relay receives when a stream opens, and again when the node registry
/// changes or a clock jump is noticed or settled.
pub(super) fn hello(groups: &Groups) -> v1::ServerHello {
    let registry = groups.registry();
    v1::ServerHello {
        node_id: groups.node_id(),
        cluster_id: groups.cluster_id().to_owned(),
        shards: groups.shards(),
        control_addresses: registry.addresses(),
        registry_revision: registry.revision,
        // Relays put this time into message ids, by which idempotency keys expire.
        now_ms: groups.clock().latest_ms(),
        takes_last_chunks: true,
        takes_idempotency_keys: true,
        keeps_subjects: false,
        recovered_at_ms: recovered_at_ms(groups),
        shortage: registry.shortage().filter(|_| registry.is_short()).unwrap_or_default(),
    }
}

fn recovered_at_ms(groups: &Groups) -> u64 {
    let restore = queries::restore(&groups.meta().store().reader()).ok().flatten();
    let restore = restore.filter(|restore| restore.state() == State::Restored);
    let began_ms = ClusterIncarnation::of(groups.cluster_id()).began_ms();
    began_ms.max(restore.map_or(0, |restore| restore.ended_at_ms))
}
