//! Refuses documents that a connected relay would misread.
use super::PolicyRpc;
use crate::policy_view::NeededVersion;
use prost::Message;
use sealane_policy::document_key;
use sealane_wire::{v1, versions::CLUSTER_VERSION};
use std::collections::HashSet;
use tonic::Status;

impl PolicyRpc {
    /// Checks those of `documents` that differ from the `old` ones. Every relay has a stream to every
    /// node, so this node knows them all.
    pub(super) fn check_relays(&self, documents: &[v1::Document], old: &[v1::Document]) -> Result<(), Status> {
        let relays =
            self.dispatch.relays().into_iter().map(|relay| (self.dispatch.relay_version(&relay.name), relay.name));
        let Some((version, name)) = relays.min().filter(|(v, _)| *v < CLUSTER_VERSION) else {
            return Ok(());
        };
        let old: HashSet<Vec<u8>> = old.iter().map(Message::encode_to_vec).collect();
        let encoded = documents.iter().map(|d| (document_key(d).into_bytes(), d.encode_to_vec()));
        let needed = NeededVersion::of(encoded.filter(|(_, new)| !old.contains(new)));
        match needed.objection(version) {
            None => Ok(()),
            Some(why) => Err(Status::failed_precondition(format!(
                "the relay node {name} would misread this change: {why}. Upgrade it or stop it first"
            ))),
        }
    }
}
