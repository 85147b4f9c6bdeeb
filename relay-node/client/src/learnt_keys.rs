//! Access to the certificates that relays have learnt from partners' signed mail.
use crate::{
    any_node::AnyNode,
    members::{Members, NodeChannel},
};
use sealane_wire::v1::{self, learnt_keys_client::LearntKeysClient as Calls};
use std::time::Duration;

/// Timeout for each node. Mail waits meanwhile.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// What has become of an offered certificate.
#[derive(Debug)]
pub enum Offer {
    /// The table has changed.
    Stored,
    /// The table has kept this entry for the address, if it has one.
    Kept(Option<v1::LearntKey>),
}

/// A client for the `LearntKeys` service. It tries each node once.
#[derive(Debug, Clone)]
pub struct LearntKeyClient {
    /// Remembers the leader of group 0.
    leader: AnyNode,
    others: AnyNode,
}

impl LearntKeyClient {
    /// Creates a client that connects on first use.
    pub fn new(members: Members) -> Self {
        Self { leader: AnyNode::new(members.clone()), others: AnyNode::new(members) }
    }

    /// Offers a certificate, or reports that it is revoked.
    ///
    /// # Cancel safety
    /// A dropped call may have taken effect.
    pub async fn learn(&self, key: &v1::LearntKey) -> anyhow::Result<Offer> {
        let call = |channel: NodeChannel| async move { Calls::new(channel).learn(key.clone()).await };
        let reply = self.leader.ask(CALL_TIMEOUT, &call).await?;
        Ok(if reply.changed > 0 { Offer::Stored } else { Offer::Kept(reply.kept) })
    }

    /// Returns the entries for the domains and addresses of `wanted`. While group 0 has no leader, any
    /// replica answers.
    pub async fn find(&self, wanted: &[v1::LearntKey]) -> anyhow::Result<Vec<v1::LearntKey>> {
        let mut found = Vec::new();
        for keys in wanted.chunks(v1::LearntKey::MAX_BATCH) {
            let call = |leader_only| {
                move |channel: NodeChannel| {
                    let request = v1::UseLearntKeysRequest { keys: keys.to_vec(), leader_only };
                    async move { Calls::new(channel).use_learnt_keys(request).await }
                }
            };
            let page = match self.leader.ask(CALL_TIMEOUT, &call(true)).await {
                Ok(page) => page,
                Err(_) => self.others.ask(CALL_TIMEOUT, &call(false)).await?,
            };
            found.extend(page.keys);
        }
        Ok(found)
    }
}
