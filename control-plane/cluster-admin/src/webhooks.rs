//! The state of the webhooks, added up over all shards.
use crate::{CallError, Cluster, cluster::MAX_RESPONSE_BYTES};
use sealane_wire::v1::{self, webhooks_client::WebhooksClient};
use std::collections::BTreeMap;

impl Cluster {
    /// Returns every webhook with its state. Each shard is counted once, from its most recent
    /// replica, so this needs no leader and no quorum.
    pub async fn list_webhooks(&self) -> Result<v1::WebhookOverview, CallError> {
        let mut survey = self.reach().await?;
        let replies = survey.ask_again(|channel| {
            let client = WebhooksClient::new(channel);
            let mut client = client.max_decoding_message_size(MAX_RESPONSE_BYTES);
            async move { client.list_webhooks(v1::ListWebhooksRequest {}).await }
        });
        let (webhooks, shards) = merge(&replies.await?);
        Ok(v1::WebhookOverview { webhooks, gaps: Some(survey.gaps(&[], shards)) })
    }
}

/// Returns the webhooks of the most recent policy, and the shards that their states cover.
fn merge(replies: &[v1::ListWebhooksReply]) -> (Vec<v1::WebhookStatus>, Vec<u32>) {
    let mut shards = BTreeMap::new();
    for replica in replies.iter().flat_map(|reply| &reply.shards) {
        let best = shards.entry(replica.shard).or_insert(replica);
        if replica.applied_index > best.applied_index {
            *best = replica;
        }
    }
    let newest = replies.iter().max_by_key(|reply| reply.policy_revision);
    let mut webhooks = Vec::new();
    for webhook in newest.into_iter().flat_map(|reply| &reply.webhooks) {
        let mut sum = v1::WebhookState {
            name: webhook.name.clone(),
            totals: Some(v1::WebhookTotals::default()),
            ..Default::default()
        };
        let states = shards.values().flat_map(|shard| &shard.states);
        for state in states.filter(|state| state.name == webhook.name) {
            add(&mut sum, state);
        }
        webhooks.push(v1::WebhookStatus { webhook: Some(webhook.clone()), state: Some(sum) });
    }
    (webhooks, shards.into_keys().collect())
}

fn add(sum: &mut v1::WebhookState, shard: &v1::WebhookState) {
    sum.backlog += shard.backlog;
    sum.oldest_age_ms = sum.oldest_age_ms.max(shard.oldest_age_ms);
    let (Some(sum), Some(shard)) = (&mut sum.totals, &shard.totals) else {
        return;
    };
    sum.delivered += shard.delivered;
    sum.given_up += shard.given_up;
    sum.overtaken += shard.overtaken;
    sum.last_delivery_ms = sum.last_delivery_ms.max(shard.last_delivery_ms);
    sum.last_loss_ms = sum.last_loss_ms.max(shard.last_loss_ms);
    if shard.last_failure_ms > sum.last_failure_ms {
        sum.last_failure_ms = shard.last_failure_ms;
        sum.last_failure.clone_from(&shard.last_failure);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// Returns a replica in which every number of the webhook "app" is `n`.
    fn replica(shard: u32, applied_index: u64, n: u64) -> v1::ShardWebhooks {
        let state = v1::WebhookState {
            name: "app".into(),
            backlog: n,
            oldest_age_ms: n,
            totals: Some(v1::WebhookTotals {
                delivered: n,
                last_failure_ms: n,
                last_failure: format!("failure {n}"),
                ..Default::default()
            }),
        };
        v1::ShardWebhooks { shard, applied_index, states: vec![state] }
    }

    #[test]
    fn each_shard_counts_once_and_the_newest_policy_names_the_webhooks() {
        let node = |policy_revision, names: &[&str], shards| {
            let document = |name: &&str| v1::WebhookDocument { name: (*name).to_owned(), ..Default::default() };
            v1::ListWebhooksReply { policy_revision, webhooks: names.iter().map(document).collect(), shards }
        };
        let (webhooks, shards) = merge(&[
            node(4, &["app", "new"], vec![replica(1, 9, 20), replica(2, 3, 100)]),
            node(3, &["app"], vec![replica(1, 8, 10), replica(2, 4, 3)]),
        ]);
        assert_eq!(shards, [1, 2]);
        let states: Vec<_> = webhooks.into_iter().map(|w| w.state.unwrap()).collect();
        assert_eq!((states[0].backlog, states[0].oldest_age_ms), (23, 20));
        let totals = states[0].totals.as_ref().unwrap();
        assert_eq!((totals.delivered, &*totals.last_failure), (23, "failure 20"));
        assert_eq!((&*states[1].name, states[1].backlog), ("new", 0));
    }
}
