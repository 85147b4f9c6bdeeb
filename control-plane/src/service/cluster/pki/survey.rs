//! Asks all nodes which certificates they present and have seen. The cluster has no other knowledge
//! of what its CA has issued.
use crate::members::proposer::Proposer;
use futures_util::future::join_all;
use sealane_runtime::{blocking, grpc};
use sealane_state_machine::{cluster::revocations::KEY_BYTES, cluster_version};
use sealane_wire::{
    gates,
    v1::{self, pki_client::PkiClient},
};
use std::{collections::BTreeMap, time::Duration};
use tonic::{Code, Status};

/// Timeout for asking the nodes, which are all asked in parallel.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// The answers of the nodes that could be reached.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The certificate that each node presents, by node id.
    pub(super) nodes: BTreeMap<u64, v1::CertificateFacts>,
    /// The certificates that the nodes present or have seen, oldest first. Some appear repeatedly.
    pub(super) seen: Vec<v1::CertificateFacts>,
}

impl Survey {
    /// Asks all nodes. Fails unless a majority of group 0 answers, so that a client turns from a
    /// node that is cut off or revoked to the next one.
    pub(super) async fn take(proposer: &Proposer) -> Result<Self, Status> {
        let groups = &proposer.groups;
        let registry = groups.registry();
        let others = registry.nodes.values().filter(|n| n.id != groups.node_id() && !registry.refused(n.id));
        let asked = others.map(|node| async move { (node, ask(proposer, node).await) });
        let mut survey = Self::default();
        survey.add(own_reply(proposer));
        for (node, reply) in join_all(asked).await {
            match reply {
                Ok(reply) if reply.node_id == node.id => survey.add(reply),
                // An older node has no rule for the method. Once the version is recorded there is
                // none, and a stolen node must not prevent its revocation by posing as one.
                Err(e) if e.code() == Code::PermissionDenied && !is_upgraded(proposer) => {
                    return Err(Status::failed_precondition(format!(
                        "node {} ({}) runs an older version, which does not know revocations: upgrade it first",
                        node.id, node.name
                    )));
                }
                Ok(_) => tracing::debug!(node = node.id, "another node answers at this address"),
                Err(e) => tracing::debug!(node = node.id, error = %e, "no list of certificates"),
            }
        }
        let voters = groups.meta().view().voters;
        let answered = voters.iter().filter(|n| survey.nodes.contains_key(n));
        if answered.count() <= voters.len() / 2 {
            return Err(Status::unavailable(
                "this node does not reach a majority of group 0: the others are down, or it is cut off or revoked",
            ));
        }
        survey.seen.sort_by_key(|seen| seen.not_before_ms);
        Ok(survey)
    }

    fn add(&mut self, reply: v1::ListCertificatesReply) {
        let all = reply.seen.into_iter().chain(reply.own.clone());
        self.seen.extend(all.filter(|c| c.key.len() == KEY_BYTES));
        self.nodes.extend(reply.own.map(|own| (reply.node_id, own)));
    }
}

/// Returns this node's answer to a survey.
pub(super) fn own_reply(proposer: &Proposer) -> v1::ListCertificatesReply {
    v1::ListCertificatesReply {
        node_id: proposer.groups.node_id(),
        own: Some(proposer.identity.certificate()),
        seen: proposer.identity.revocations().seen(),
    }
}

async fn ask(proposer: &Proposer, node: &v1::NodeRecord) -> Result<v1::ListCertificatesReply, Status> {
    let channel = grpc::channel(&node.address, &proposer.identity);
    let mut client = PkiClient::new(channel.map_err(|e| Status::unavailable(e.to_string()))?);
    let call = client.list_certificates(v1::ListCertificatesRequest {});
    let reply = tokio::time::timeout(NODE_TIMEOUT, call).await;
    let reply = reply.map_err(|_| Status::unavailable("no answer"))?;
    Ok(reply?.into_inner())
}

fn is_upgraded(proposer: &Proposer) -> bool {
    let meta = proposer.groups.meta();
    let reached = blocking::in_place(|| cluster_version::reached(&meta.store().reader()));
    reached.is_ok_and(|version| version >= gates::REVOCATIONS)
}
