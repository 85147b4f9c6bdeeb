//! What the replicas remember of messages: their history, their evidence, and the TLS with which
//! they were delivered.
use crate::{
    Answers, CallError, Cluster, NODE_TIMEOUT,
    cluster::{MAX_RESPONSE_BYTES, unreached_node, within},
    queue::parse_id,
};
use sealane_types::MessageId;
use sealane_wire::v1::{self, evidence_client::EvidenceClient, history_client::HistoryClient};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tonic::Status;

/// Timeout for one node's TLS summary. It is long, because the node may scan many messages.
const SCAN_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of a reply with a proof page, in bytes. The page has the statement twice more, as
/// tables and as a file.
const MAX_PAGE_RESPONSE_BYTES: usize = 4 * MAX_RESPONSE_BYTES;

impl Cluster {
    /// Looks up messages by queue id or Message-ID, or a refusal by its id. Asks all nodes, because a
    /// replica may lag.
    pub async fn find_message(&self, request: &v1::MessageHistoryRequest) -> Result<v1::FoundMessages, CallError> {
        let shard = match (request.id.as_str(), request.message_id.as_str()) {
            ("", "") => {
                let status = Status::invalid_argument("id: give it, or message_id");
                return Err(CallError::Refused(status));
            }
            ("", _) => None,
            (id, _) => Some(parse_id("id", id)?.shard().get()),
        };
        let mut survey = self.reach().await?;
        let replies = survey.ask_again(|channel| {
            let request = request.clone();
            let client = HistoryClient::new(channel);
            let mut client = client.max_decoding_message_size(MAX_RESPONSE_BYTES);
            async move { client.find(request).await }
        });
        let mut newest = BTreeMap::new();
        let mut searched = BTreeSet::new();
        let mut more = false;
        let mut refusal = None;
        for reply in replies.await? {
            refusal = refusal.or(reply.refusal);
            more |= reply.more;
            searched.extend(reply.shards);
            for message in reply.messages {
                keep_newest(&mut newest, message);
            }
        }
        if searched.is_empty() {
            return Err(CallError::Unreachable(survey.unreached));
        }
        let mut messages: Vec<v1::MessageHistory> = newest.into_values().collect();
        messages.sort_by_key(received_ms);
        Ok(v1::FoundMessages { messages, more, refusal, gaps: Some(survey.gaps(shard.as_slice(), searched)) })
    }

    /// Returns the most recent evidence for a message, preferring an answer with an inclusion
    /// proof, and the nodes that were not reached. `delivery` is empty if the message is not known.
    /// A non-empty `recipient` restricts the delivery statement to that recipient.
    pub async fn open_evidence(
        &self,
        id: MessageId,
        recipient: &str,
    ) -> Result<(v1::OpenEvidenceReply, Vec<v1::UnreachedNode>), CallError> {
        let request =
            v1::OpenEvidenceRequest { id: id.to_string(), recipient: recipient.to_owned(), ..Default::default() };
        self.open_evidence_with(&request).await
    }

    /// Like [`Self::open_evidence`], for a request that may ask for the proof page. Of equally recent
    /// answers it prefers one with a page, and then the one with the most time stamps.
    pub async fn open_evidence_with(
        &self,
        request: &v1::OpenEvidenceRequest,
    ) -> Result<(v1::OpenEvidenceReply, Vec<v1::UnreachedNode>), CallError> {
        let max_bytes = if request.page { MAX_PAGE_RESPONSE_BYTES } else { MAX_RESPONSE_BYTES };
        let answers = self.ask_all(NODE_TIMEOUT, |channel| {
            let request = request.clone();
            let client = EvidenceClient::new(channel);
            let mut client = client.max_decoding_message_size(max_bytes);
            async move { client.open_evidence(request).await }
        });
        let Answers { replies, unreached } = answers.await;
        let held = replies.into_iter().filter(|reply| reply.held);
        let rank = |r: &v1::OpenEvidenceReply| {
            let extras = (!r.page.is_empty(), r.timestamps, r.proof.is_some());
            (!r.delivery.is_empty(), r.ended_at_ms, extras)
        };
        match held.max_by_key(rank) {
            Some(best) => Ok((best, unreached)),
            None => Err(CallError::Unreachable(unreached)),
        }
    }

    /// Counts past deliveries by domain, host and result of certificate verification. Each shard is
    /// counted on exactly one node.
    pub async fn summarize_tls(&self, request: &v1::TlsHistoryRequest) -> Result<v1::TlsSummary, CallError> {
        let survey = self.reach().await?;
        let mut by_node = BTreeMap::new();
        for (shard, node) in survey.shard_holders(&request.shards) {
            let asked = by_node.entry(node.address.clone());
            asked.or_insert((node.channel.clone(), Vec::new())).1.push(shard);
        }
        let mut counts = BTreeMap::new();
        let mut searched = Vec::new();
        let mut more = false;
        for (address, (channel, shards)) in by_node {
            let client = HistoryClient::new(channel);
            let mut client = client.max_decoding_message_size(MAX_RESPONSE_BYTES);
            let since_ms = request.since_ms;
            let call = client.summarize_tls(v1::TlsHistoryRequest { since_ms, shards });
            let reply = within(SCAN_TIMEOUT, call).await;
            let reply = reply.map_err(|s| CallError::Unreachable(vec![unreached_node(&address, &s)]))?;
            more |= reply.more;
            searched.extend(reply.shards);
            for d in reply.delivered {
                let key = (d.destination, d.host, d.verification, d.tls_row);
                *counts.entry(key).or_default() += d.messages;
            }
        }
        let row = |((destination, host, verification, tls_row), messages)| v1::DeliveredTls {
            destination,
            host,
            verification,
            tls_row,
            messages,
        };
        Ok(v1::TlsSummary {
            delivered: counts.into_iter().map(row).collect(),
            more,
            gaps: Some(survey.gaps(&request.shards, searched)),
        })
    }
}

/// Keeps the most recent of the nodes' histories of a message: a finished one, or else the one with
/// the most attempts.
fn keep_newest(best: &mut BTreeMap<Vec<u8>, v1::MessageHistory>, m: v1::MessageHistory) {
    let rank = |m: &v1::MessageHistory| {
        let attempts = m.recipients.iter().map(|p| u64::from(p.attempts) * p.recipients.len() as u64);
        (m.ended_at_ms, attempts.sum::<u64>(), m.steps.len())
    };
    match best.get(&*m.id) {
        Some(known) if rank(known) >= rank(&m) => {}
        _ => drop(best.insert(m.id.to_vec(), m)),
    }
}

/// Returns when a message was accepted or, for one that the cluster wrote itself, queued.
pub fn received_ms(m: &v1::MessageHistory) -> u64 {
    let entry = m.entry.as_ref().map(|e| e.accepted_at_ms);
    entry.filter(|ms| *ms > 0).unwrap_or(m.enqueued_at_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finished_history_wins_over_that_of_a_lagging_node() {
        let history = |ended_at_ms| v1::MessageHistory { ended_at_ms, ..Default::default() };
        for order in [[history(0), history(9)], [history(9), history(0)]] {
            let mut best = BTreeMap::new();
            order.into_iter().for_each(|m| keep_newest(&mut best, m));
            assert_eq!(best.into_values().collect::<Vec<_>>(), [history(9)]);
        }
    }
}
