//! Searches of a shard that the real state machine fills.
mod callers;
mod events;
mod filters;
mod pages;

use crate::{Query, ShardIndex, view::Everything};
use prost::Message;
use sealane_records::v1::{self, MailState, MessageFilter, Outcome, command::Op};
use sealane_state_machine::{MemoryTables, apply};
use sealane_types::{AccessScope, MessageId, ShardId};

fn shard_id() -> ShardId {
    ShardId::new(1).unwrap()
}

/// Returns the id of record number `n`, which is also its time.
fn id(n: u64) -> MessageId {
    MessageId::new(shard_id(), n, [7; 9])
}

fn envelope(from: &str, to: &[&str]) -> v1::Envelope {
    let recipient = |mailbox: &&str| v1::Recipient { mailbox: (*mailbox).to_owned(), ..Default::default() };
    v1::Envelope { reverse_path: from.to_owned(), recipients: to.iter().map(recipient).collect(), ..Default::default() }
}

/// The tables of a shard, and an index that is told of every change.
struct Shard {
    tables: MemoryTables,
    index: ShardIndex,
    log_index: u64,
}

impl Shard {
    fn new() -> Self {
        Self::with_memory(usize::MAX)
    }

    fn with_memory(max_bytes: usize) -> Self {
        let tables = MemoryTables::default();
        Self { index: ShardIndex::new(&tables, shard_id(), max_bytes).unwrap(), tables, log_index: 0 }
    }

    fn commit(&mut self, op: Op) {
        self.log_index += 1;
        let command = v1::Command { now_ms: 1_000_000 + self.log_index, settled: 0, op: Some(op) };
        let header = command.encode_to_vec();
        let mut effects = Vec::new();
        let group = shard_id().group();
        let index = self.log_index;
        apply(&mut self.tables, group, index, &header, 0, &mut effects).unwrap();
        self.index.note(&effects);
    }

    /// Enqueues message `n`, and records these outcomes of a first attempt for its first recipients.
    fn accept(&mut self, n: u64, envelope: v1::Envelope, entry: v1::EntryRecord, outcomes: &[Outcome]) {
        self.commit(Op::Enqueue(v1::EnqueueOp {
            id: id(n).as_bytes().to_vec().into(),
            envelope: Some(envelope),
            entry: Some(entry),
            expires_at_ms: 9_000_000,
            holder: "relay-1".into(),
            lease_until_ms: 9_000_000,
            ..Default::default()
        }));
        let result = |(recipient, outcome): (u32, &Outcome)| v1::RecipientResult {
            recipient,
            outcome: (*outcome).into(),
            ..Default::default()
        };
        self.commit(Op::Results(v1::ResultsOp {
            id: id(n).as_bytes().to_vec().into(),
            epoch: self.log_index,
            results: (0..).zip(outcomes).map(result).collect(),
            dsn: None,
        }));
    }

    fn refuse(&mut self, n: u64, envelope: v1::Envelope, entry: v1::EntryRecord) {
        let refusal = v1::RefusalRecord {
            id: id(n).as_bytes().to_vec().into(),
            envelope: Some(envelope),
            entry: Some(entry),
            reply: Some(v1::Reply { code: 550, text: "No".into(), ..Default::default() }),
            reason: "access".into(),
        };
        self.commit(Op::RecordRefusals(v1::RecordRefusalsOp {
            refusals: vec![refusal],
            dropped: 0,
            max_records: 1000,
        }));
    }

    fn search(&mut self, filter: &MessageFilter) -> Vec<v1::MessageSummary> {
        let tables = &self.tables;
        let query = query(filter);
        let page = self.index.search(tables, &query, &Everything, None, usize::MAX, &|| true);
        page.unwrap().messages
    }

    /// Returns the numbers of the records that match.
    fn find(&mut self, filter: &MessageFilter) -> Vec<u64> {
        numbers(&self.search(filter))
    }
}

fn query(filter: &MessageFilter) -> Query {
    Query::new(filter, &AccessScope::UNLIMITED).unwrap()
}

fn numbers(found: &[v1::MessageSummary]) -> Vec<u64> {
    found.iter().map(|summary| summary.at_ms).collect()
}

/// Builds a filter from pairs of a field's name and its value.
fn filter(conditions: &[(&str, &str)]) -> MessageFilter {
    let mut filter = MessageFilter::default();
    for &(field, value) in conditions {
        match field {
            "from" => filter.from = value.into(),
            "to" => filter.to = value.into(),
            "subject" => filter.subject = value.into(),
            "submitter" => filter.submitter = value.into(),
            "client" => filter.client = value.into(),
            "state" => filter.states = MailState::named(value).into_iter().map(i32::from).collect(),
            "since" => filter.since_ms = value.parse().unwrap(),
            "until" => filter.until_ms = value.parse().unwrap(),
            _ => filter.text = value.into(),
        }
    }
    filter
}
