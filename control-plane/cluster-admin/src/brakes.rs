//! Lists and ends the brakes of logins.
use crate::{CallError, Cluster, NODE_TIMEOUT};
use sealane_wire::v1::{self, brakes_client::BrakesClient};
use std::collections::HashMap;

impl Cluster {
    /// Returns the brakes that are on, sorted by login, and the shards in which their held mail has been counted.
    pub async fn brakes(&self) -> Result<v1::BrakeList, CallError> {
        let ask = |channel| async { BrakesClient::new(channel).list_brakes(v1::ListBrakesRequest {}).await };
        let mut replies = self.ask_all(NODE_TIMEOUT, ask).await.replies;
        if replies.is_empty() {
            // This has the reason.
            replies.push(self.ask_first(ask).await?);
        }
        Ok(merged(replies))
    }

    /// Whether the cluster is known to have no shard but these.
    pub async fn has_all_shards(&self, shards: &[u32]) -> bool {
        self.reach().await.is_ok_and(|survey| survey.gaps(&[], shards.iter().copied()).missing_shards.is_empty())
    }

    /// Ends a brake, which releases its mail. Returns whether it was on.
    pub async fn end_brake(&self, login: &v1::SenderLogin) -> Result<bool, CallError> {
        let ask = |channel| async { BrakesClient::new(channel).end_brake(login.clone()).await };
        Ok(self.ask_first(ask).await?.has_ended)
    }
}

/// Takes the records of the replica that is furthest ahead. A brake that it lacks counts if it holds mail.
fn merged(mut replies: Vec<v1::BrakeList>) -> v1::BrakeList {
    replies.sort_by_key(|reply| std::cmp::Reverse(reply.applied_index));
    let shards = replies.iter().flat_map(|reply| reply.shards.clone()).collect();
    let mut by_login: HashMap<v1::SenderLogin, v1::BrakeStatus> = HashMap::new();
    for (position, reply) in replies.into_iter().enumerate() {
        for status in reply.brakes.into_iter().filter(|status| position == 0 || status.held > 0) {
            let login = status.brake.as_ref().and_then(|brake| brake.login.clone()).unwrap_or_default();
            let held = status.held;
            by_login.entry(login).or_insert(v1::BrakeStatus { held: 0, ..status }).held += held;
        }
    }
    let mut all = Vec::from_iter(by_login);
    all.sort_by_cached_key(|(login, _)| login.to_string());
    v1::BrakeList { brakes: all.into_iter().map(|(_, status)| status).collect(), shards, applied_index: 0 }
}
