//! Group 0 and its shards on one simulated clock, with the work that their leaders do for evidence.
use super::*;
use crate::{
    cluster_version::{CLUSTER_VERSION, for_version},
    evidence::{self, checkpoints},
};
use sealane_evidence::{SigningKey, checkpoint};

pub(super) const HOUR: u64 = 3_600_000;
pub(super) const DAY: u64 = 24 * HOUR;
pub(super) const ORIGIN: &str = "mail.example/trace";

pub(super) struct Groups {
    /// The tables of each group, by its number.
    pub(super) tables: Vec<MemoryTables>,
    pub(super) now: u64,
    /// The last log index. All groups draw from the same sequence.
    pub(super) index: u64,
    /// The lowest cluster version among the members, for which commands are reduced.
    pub(super) version: u32,
    /// A cosignature of each of three nodes. The state machine does not verify them.
    cosignatures: [v1::CosignOp; 3],
}

pub(super) fn bytes_of(id: MessageId) -> Bytes {
    Bytes::copy_from_slice(id.as_bytes())
}

/// Returns the hashes in a message's trace field.
pub(super) fn trace_hashes(id: MessageId) -> Vec<u8> {
    id.as_bytes().repeat(8)
}

impl Groups {
    pub(super) fn new(shards: usize) -> Self {
        let cosignatures = [1, 2, 3].map(|node| {
            let name = format!("mail.example/control-plane-{node}");
            let key = SigningKey::cosigner(&name, &[node; 32]).unwrap();
            v1::CosignOp { size: 0, signature: checkpoint::cosign("", &key, 1), node_key: key.public().line() }
        });
        Self {
            tables: vec![MemoryTables::default(); shards + 1],
            now: 20_000 * DAY,
            // Begin with as many digits as a busy group has, because they count in sizes.
            index: 100_000_000,
            version: CLUSTER_VERSION,
            cosignatures,
        }
    }

    pub(super) fn shards(&self) -> std::ops::Range<u32> {
        1..u32::try_from(self.tables.len()).unwrap()
    }

    pub(super) fn of(&self, group: u32) -> &MemoryTables {
        &self.tables[group as usize]
    }

    /// Commits a command with a body of `body_len` bytes. A refusal fails the test.
    pub(super) fn commit_with(&mut self, group: u32, op: Op, body_len: usize) -> Answer {
        self.index += 1;
        let command = v1::Command { now_ms: self.now, settled: 0, op: Some(op) };
        let mut header = command.encode_to_vec();
        if self.version < CLUSTER_VERSION {
            let reduced = for_version(self.version, &header).unwrap();
            header = reduced.unwrap_or(header);
        }
        let tables = &mut self.tables[group as usize];
        let id = GroupId(group);
        let reply = apply(tables, id, self.index, &header, body_len, &mut Vec::new());
        let answer = reply.unwrap().result.unwrap();
        assert!(!matches!(answer, Answer::Refused(_)), "{answer:?}");
        answer
    }

    pub(super) fn commit(&mut self, group: u32, op: Op) -> Answer {
        self.commit_with(group, op, 0)
    }

    /// Returns the id of a new message, and the command that enqueues it with a trace field.
    pub(super) fn new_message(&mut self, shard: u32) -> (MessageId, v1::EnqueueOp) {
        self.index += 1;
        let mut unique = [0; 9];
        unique[1..].copy_from_slice(&self.index.to_be_bytes());
        let shard = ShardId::new(shard).unwrap();
        let id = MessageId::new(shard, self.now, unique);
        let Op::Enqueue(mut op) = enqueue(0, 1, 5, 0) else { panic!() };
        op.id = bytes_of(id);
        op.expires_at_ms = self.now + 5 * DAY;
        op.entry = Some(v1::EntryRecord {
            peer: "192.0.2.1:4000".into(),
            message_id: format!("<{}@b.example>", self.index),
            relay_trace: Some(v1::RelayTrace { hashes: trace_hashes(id).into(), ..Default::default() }),
            ..Default::default()
        });
        (id, op)
    }

    pub(super) fn enqueue(&mut self, shard: u32) -> MessageId {
        let (id, op) = self.new_message(shard);
        self.commit_with(shard, Op::Enqueue(op), 5);
        id
    }

    /// Closes a batch in a shard, and hands it to group 0.
    pub(super) fn hand_over(&mut self, shard: u32) {
        self.commit(shard, Op::CloseTraceBatch(v1::CloseTraceBatchOp {}));
        let last = evidence::logged(self.of(0), shard).unwrap();
        if let Some(batch) = evidence::next_batch(self.of(shard), last).unwrap() {
            let op = evidence::log_command(self.of(shard), shard, batch).unwrap();
            self.commit(0, Op::LogTraceBatch(op));
        }
    }

    /// Does the work of one round: every shard hands over a batch, and three nodes sign a checkpoint.
    pub(super) fn log_traces(&mut self) {
        self.shards().for_each(|shard| self.hand_over(shard));
        let origin = ORIGIN.to_owned();
        self.commit(0, Op::PublishCheckpoint(v1::PublishCheckpointOp { origin }));
        let size = evidence::size(self.of(0)).unwrap();
        assert!(checkpoints::checkpoint(self.of(0), size).unwrap().is_some());
        for op in self.cosignatures.clone() {
            self.commit(0, Op::Cosign(v1::CosignOp { size, ..op }));
        }
    }

    /// Sweeps a shard until nothing is left to delete, and reports its deleted batches to group 0.
    pub(super) fn sweep(&mut self, shard: u32, mut op: v1::SweepOp) {
        op.last_logged_batch = Some(evidence::logged(self.of(0), shard).unwrap());
        let is_full = |answer| matches!(answer, Answer::Counted(c) if c.effective >= op.limit);
        while is_full(self.commit(shard, Op::Sweep(op))) {}
        let before = evidence::first_kept(self.of(shard)).unwrap();
        while evidence::forgotten_before(self.of(0), shard).unwrap() < before {
            let op = v1::ForgetTraceBatchesOp { shard, before };
            self.commit(0, Op::ForgetTraceBatches(op));
        }
    }

    /// Returns the size of a table's keys and values in all groups, in bytes.
    pub(super) fn bytes(&self, table: Table) -> u64 {
        let rows = self.tables.iter().flat_map(|t| t.scan(table, b"", b"", usize::MAX).unwrap());
        rows.map(|(key, value)| (key.len() + value.len()) as u64).sum()
    }
}
