//! Runs the plan and the rewrite on real volumes whose log entries were never applied.
use super::*;
use crate::{members::bootstrap::check_volume, registry::Registry};
use bytes::Bytes;
use prost::Message;
use sealane_evidence::{SigningKey, checkpoint::cosign};
use sealane_state_machine::{
    evidence::{self, checkpoints},
    policy::suppressions,
    queries,
};
use sealane_store::{LogPosition, NodeIdentity, StoredEntry, StoredPayload};
use sealane_types::{GroupId, MessageId, ShardId};
use sealane_wire::v1::{self, command::Op, recipient_record::State};
use std::{fs, sync::mpsc};
use tempfile::TempDir;

const META: GroupId = GroupId::META;
const SHARD: GroupId = GroupId(1);
const MISSING_SHARD: u32 = 2;
const BODY: &[u8] = b"the content of a message";
const WAL: &str = "db/wal/00000000000000000000.log";

fn options() -> Options {
    Options { on_fatal: Arc::new(|_| ()), ..Options::default() }
}

fn id() -> MessageId {
    MessageId::new(ShardId::new(SHARD.0).unwrap(), 1000, [1; 9])
}

fn encode(op: Op) -> Vec<u8> {
    v1::Command { now_ms: 1000, op: Some(op), ..Default::default() }.encode_to_vec()
}

/// Appends and syncs an entry, and does not apply it.
fn append(store: &Store, group: GroupId, op: Op, body: &'static [u8]) {
    let group = store.group(group);
    let index = group.log_state().unwrap().last.map_or(1, |p| p.index + 1);
    let entry = StoredEntry {
        position: LogPosition { term: 1, node: 1, index },
        payload: StoredPayload::Command { header: encode(op).into(), body: Bytes::from_static(body) },
    };
    let (tx, rx) = mpsc::channel();
    let synced = Box::new(move |result| tx.send(result).unwrap());
    group.append(vec![entry], synced).unwrap();
    rx.recv().unwrap().unwrap();
}

/// The volume of the killed node `n1`, which has the peer `n2`, one message, and one of two shards.
struct Volume(TempDir);

impl Volume {
    /// `more` are further entries of group 0.
    fn with(more: Vec<Op>) -> Self {
        let volume = Self(tempfile::tempdir().unwrap());
        let store = volume.open();
        let identity =
            NodeIdentity { cluster_id: "c".into(), cluster_name: "mail".into(), node_id: 1, shards: 2, replicas: 3 };
        store.set_identity(&identity).unwrap();
        let enqueue = v1::EnqueueOp {
            id: id().as_bytes().to_vec().into(),
            envelope: Some(v1::Envelope {
                recipients: vec![v1::Recipient { mailbox: "r@b.example".into(), ..Default::default() }],
                ..Default::default()
            }),
            size: BODY.len() as u64,
            sha256: vec![0; 32].into(),
            expires_at_ms: 2000,
            ..Default::default()
        };
        append(&store, SHARD, Op::Enqueue(enqueue), BODY);
        let init = Op::InitCluster(v1::InitClusterOp {
            cluster_id: identity.cluster_id,
            cluster_name: identity.cluster_name,
            shards: identity.shards,
            replicas: identity.replicas,
            first: Some(v1::NodeRecord { id: 1, name: "n1".into(), ..Default::default() }),
        });
        let join = Op::AllocateNode(v1::AllocateNodeOp {
            name: "n2".into(),
            incarnation: vec![2; 16].into(),
            ..Default::default()
        });
        for op in [init, join].into_iter().chain(more) {
            append(&store, META, op, b"");
        }
        volume
    }

    fn open(&self) -> Store {
        Store::open(self.0.path(), options()).unwrap()
    }

    fn plan(&self) -> anyhow::Result<Plan> {
        Plan::read(self.0.path(), options(), "n1")
    }

    /// Rewrites the volume, and opens it again as after a crash.
    fn force(&self, hold: Option<&str>) -> Store {
        let request = Request {
            address: "moved:1".into(),
            hold: hold.map(str::to_owned),
            actor: "n1".into(),
            now_ms: 5,
            key_seed: [5; 32],
        };
        let plan = self.plan().unwrap();
        rewrite::rewrite(&self.open(), &plan, &request).unwrap();
        self.open()
    }

    fn change_wal(&self, change: impl FnOnce(&mut Vec<u8>)) {
        let file = self.0.path().join(WAL);
        let mut bytes = fs::read(&file).unwrap();
        change(&mut bytes);
        fs::write(file, bytes).unwrap();
    }
}

#[test]
fn the_report_names_the_mail_the_missing_shards_and_the_removed_nodes() {
    let report = Volume::with(Vec::new()).plan().unwrap().to_string();
    for line in [
        "kept: shard 1 with 1 queued messages, up to entry 1 of term 1",
        "lost: shard 2 has no replica here",
        "removed: node 2 (n2)",
    ] {
        assert!(report.contains(line), "{report}");
    }
}

#[test]
fn a_message_that_was_not_known_as_committed_is_kept_and_held_on_request() {
    for (hold, state) in [(None, State::Waiting), (Some("why"), State::Held)] {
        let volume = Volume::with(Vec::new());
        let store = volume.force(hold);
        let shard = store.group(SHARD);
        let message = queries::message(&shard.reader(), id()).unwrap().unwrap();
        assert_eq!(message.recipients[0].state(), state);
        assert_eq!(message.record.hold, hold.unwrap_or_default());
        assert_eq!(shard.read_body(1).unwrap().unwrap(), BODY);
    }
}

#[test]
fn each_incarnation_has_one_node_and_empty_logs_beyond_all_earlier_indexes() {
    let volume = Volume::with(Vec::new());
    for (id, index) in [("c~2.5", 1_000_000_000_000), ("c~3.5", 2_000_000_000_000)] {
        let store = volume.force(None);
        assert_eq!(store.identity().unwrap().unwrap().cluster_id, id);
        let registry = Registry::read(&store.group(META)).unwrap();
        assert!(registry.refused(2));
        assert_eq!(registry.addresses(), ["moved:1"]);
        assert_eq!(registry.needed_replicas(), Some(1));
        assert_eq!(registry.wanted_replicas(), 3);
        for group in (0..=2).map(GroupId) {
            let log = store.group(group).log_state().unwrap();
            assert_eq!((log.purged.unwrap().index, log.last), (index, None));
        }
    }
}

#[test]
fn after_an_interruption_the_node_refuses_to_start_until_the_command_has_run_again() {
    let volume = Volume::with(Vec::new());
    volume.open().begin_succession().unwrap();
    let refusal = check_volume(&volume.open(), "n1", 1).unwrap_err();
    assert!(refusal.to_string().contains("run it again"), "{refusal}");

    let store = volume.force(None);
    check_volume(&store, "n1", 1).unwrap();
    assert_eq!(queries::count(&store.group(SHARD).reader()).unwrap(), 1);
    let trail = queries::audit(&store.group(META).reader(), 0).unwrap();
    let actions: Vec<_> = trail.iter().map(|(_, r)| r.action.as_str()).collect();
    assert_eq!(actions, ["init", "join", "cluster.force-new"]);
    assert_eq!(trail[2].1.detail, "node 1 continues c as c~2.5, removed nodes [2], lost shards [2]");
}

#[test]
fn a_damaged_or_superseded_volume_is_refused_but_a_torn_tail_is_not() {
    let refuses = |expected: &str, spoil: fn(&Volume)| {
        let volume = Volume::with(Vec::new());
        spoil(&volume);
        let refusal = volume.plan().unwrap_err().to_string();
        assert!(refusal.contains(expected), "{refusal}");
    };
    refuses("damaged", |v| fs::write(v.0.path().join("DAMAGED"), "").unwrap());
    refuses("SUPERSEDED", |v| v.open().mark_superseded("c~2.1").unwrap());
    refuses("damaged", |v| v.change_wal(|bytes| damage_body(bytes)));
    // A start would not notice this, because it reads no body from RocksDB.
    refuses("damaged", |v| {
        v.open().shutdown();
        for file in fs::read_dir(v.0.path().join("db")).unwrap().flatten() {
            if let Ok(mut bytes) = fs::read(file.path()) {
                damage_body(&mut bytes);
                fs::write(file.path(), bytes).unwrap();
            }
        }
    });

    let volume = Volume::with(Vec::new());
    volume.change_wal(|bytes| bytes.extend([7; 100]));
    assert_eq!(queries::count(&volume.force(None).group(SHARD).reader()).unwrap(), 1);
}

fn damage_body(file: &mut [u8]) {
    if let Some(at) = file.windows(BODY.len()).position(|bytes| bytes == BODY) {
        file[at] ^= 1;
    }
}

fn batch(batch: u64) -> Op {
    Op::LogTraceBatch(v1::LogTraceBatchOp {
        shard: MISSING_SHARD,
        batch,
        root: vec![1; 32].into(),
        records: 1,
        ..Default::default()
    })
}

#[test]
fn the_old_trace_log_ends_at_its_last_cosigned_checkpoint() {
    const OLD: &str = "mail/trace";
    let key = Op::MakeTraceKey(v1::MakeTraceKeyOp { name: OLD.into(), seed: vec![1; 32].into(), ..Default::default() });
    let publish = || Op::PublishCheckpoint(v1::PublishCheckpointOp { origin: OLD.into() });
    let cosigned = Op::Cosign(v1::CosignOp {
        size: 1,
        signature: cosign("", &SigningKey::cosigner("n2", &[2; 32]).unwrap(), 1),
        ..Default::default()
    });
    let volume = Volume::with(vec![key, batch(1), publish(), cosigned, batch(2), publish()]);
    let store = volume.force(None);
    let meta = store.group(META).reader();
    for (size, name) in [(1, OLD), (2, "mail/trace/2.5")] {
        let checkpoint = checkpoints::checkpoint(&meta, size).unwrap().unwrap();
        assert_eq!(checkpoint.text.lines().next(), Some(name));
        assert_eq!(evidence::log_name(&meta, OLD, size).unwrap(), name);
    }
}

#[test]
fn group_0_does_not_skip_the_next_bounces_and_batches_of_a_shard_that_is_behind() {
    let bounce = |sequence, address: &str| {
        let fed = v1::FedSuppression {
            position: Some(v1::FeedPosition { sequence, recipient: 0 }),
            entry: Some(v1::Suppression { submitter: "app".into(), address: address.into(), ..Default::default() }),
        };
        let feed = v1::SuppressionFeed { shard: MISSING_SHARD, entries: vec![fed] };
        Op::Suppression(v1::SuppressionOp {
            change: Some(v1::suppression_op::Change::Feed(feed)),
            ..Default::default()
        })
    };
    let volume = Volume::with(vec![bounce(50, "a@b.example"), batch(50)]);
    let store = volume.force(None);
    let mut meta = store.group(META).transaction();
    assert_eq!(evidence::logged(&meta, MISSING_SHARD).unwrap(), 0);
    let next = encode(bounce(1, "b@b.example"));
    sealane_state_machine::apply(&mut meta, META, u64::MAX, &next, 0, &mut Vec::new()).unwrap();
    assert_eq!(suppressions::entries(&meta, "app", "", 9).unwrap().len(), 2);
}
