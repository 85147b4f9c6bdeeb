//! Reports which control-plane nodes are unreachable, and since when.
use crate::{
    Connection,
    show::{age, date},
};
pub(crate) use sealane_admin::{PeerReports, Reachability};
use sealane_wire::v1;

/// Asks all nodes about their peers. There are no reports if no node answers.
pub(crate) async fn gather(connection: &Connection) -> PeerReports {
    let cluster = connection.cluster().await.unwrap_or_default();
    cluster.peer_reports().await
}

/// Describes an unreachable node in a sentence.
pub(crate) fn describe(node: &v1::NodeInfo, since_ms: Option<u64>, now_ms: u64) -> String {
    let v1::NodeInfo { name, address, .. } = node;
    match since_ms {
        Some(at) => {
            let (date, age) = (date(at), age(now_ms.saturating_sub(at)));
            format!("{name} ({address}) has been unreachable since {date} ({age})")
        }
        None => format!("{name} ({address}) is unreachable; no other node reports since when"),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn node(id: u64) -> v1::NodeInfo {
        v1::NodeInfo {
            kind: v1::node_info::Kind::ControlPlane.into(),
            node_id: id,
            name: format!("n{id}"),
            address: format!("a{id}:1"),
            state: "active".into(),
            ..Default::default()
        }
    }

    /// Builds a reply from the id, last answer and first miss of each peer.
    pub(crate) fn reply(by: u64, peers: &[(u64, u64, u64)]) -> v1::ListPeersReply {
        let peer = |&(node_id, last_answer_ms, first_miss_ms)| v1::PeerStatus {
            node_id,
            last_answer_ms,
            first_miss_ms,
            unreachable: false,
        };
        v1::ListPeersReply {
            answered_by: by,
            peers: peers.iter().map(peer).collect(),
        }
    }
}
