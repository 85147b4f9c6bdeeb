//! Damages real volumes at chosen places, and checks the backup and the report.
use super::*;
use bytes::Bytes;
use prost::Message;
use sealane_backup::{Archive, Catalog};
use sealane_store::{Applied, LogPosition, NodeIdentity, Store, StoredEntry, StoredPayload, WrappingKeys};
use sealane_types::{MessageId, ShardId};
use sealane_wire::v1::command::Op;
use std::{
    collections::BTreeMap,
    fs,
    io::Cursor,
    sync::{Arc, mpsc},
};
use tempfile::TempDir;

const SHARD: GroupId = GroupId(1);
const NOW_MS: u64 = 1_000_000;
const WAL: &str = "db/wal/00000000000000000000.log";
/// An offset within a WAL record that is in its change list.
const IN_CHANGE_LIST: usize = 10;

fn options() -> Options {
    Options { on_fatal: Arc::new(|_| ()), ..Options::default() }
}

fn id(n: u8) -> MessageId {
    MessageId::new(ShardId::new(SHARD.0).unwrap(), NOW_MS, [n; 9])
}

fn content(n: u8) -> String {
    format!("content of message {n}.")
}

/// A running node with one shard. Each entry that it logs ends a WAL record, which also holds the
/// results of the entries applied since the previous one.
struct Node {
    store: Store,
    dir: TempDir,
    /// For each group, the index of its last entry.
    last: [u64; 2],
}

impl Node {
    fn start() -> Self {
        Self::start_with(options())
    }

    fn start_with(options: Options) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), options).unwrap();
        store.begin_encryption().unwrap();
        let identity =
            NodeIdentity { cluster_id: "id".into(), cluster_name: "name".into(), node_id: 1, shards: 1, replicas: 1 };
        store.set_identity(&identity).unwrap();
        let mut node = Self { store, dir, last: [0; 2] };
        let init = v1::InitClusterOp {
            cluster_id: identity.cluster_id,
            cluster_name: identity.cluster_name,
            shards: 1,
            replicas: 1,
            first: Some(v1::NodeRecord::default()),
        };
        node.log(GroupId::META, Op::InitCluster(init), "");
        node
    }

    /// Applies the group's last entry, then logs and syncs a new one. Returns the offset of the WAL
    /// record that holds both.
    fn log(&mut self, group: GroupId, op: Op, body: &str) -> usize {
        self.apply_last(group);
        let offset = fs::read(self.dir.path().join(WAL)).unwrap().len();
        let command = v1::Command { now_ms: NOW_MS, settled: 0, op: Some(op) };
        let last = &mut self.last[group.0 as usize];
        *last += 1;
        let entry = StoredEntry {
            position: LogPosition { term: 1, node: 1, index: *last },
            payload: StoredPayload::Command {
                header: command.encode_to_vec().into(),
                body: Bytes::copy_from_slice(body.as_bytes()),
            },
        };
        let (tx, rx) = mpsc::channel();
        let synced = Box::new(move |result| tx.send(result).unwrap());
        self.store.group(group).append(vec![entry], synced).unwrap();
        rx.recv().unwrap().unwrap();
        offset
    }

    fn apply_last(&self, id: GroupId) {
        let group = self.store.group(id);
        let last = self.last[id.0 as usize];
        for entry in group.read_entries(last, last + 1, 0).unwrap() {
            let mut tables = group.transaction();
            if let StoredPayload::Command { header, body } = &entry.payload {
                sealane_state_machine::apply(&mut tables, id, last, header, body.len(), &mut Vec::new()).unwrap();
            }
            tables.set_applied(Applied { last: Some(entry.position), ..Applied::default() });
            tables.commit().unwrap();
        }
    }

    fn enqueue(&mut self, n: u8) -> usize {
        self.enqueue_with(n, None)
    }

    fn enqueue_with(&mut self, n: u8, key: Option<v1::IdempotencyKey>) -> usize {
        let body = content(n);
        let recipient = v1::Recipient { mailbox: format!("r{n}@b.example"), ..Default::default() };
        let op = v1::EnqueueOp {
            id: id(n).as_bytes().to_vec().into(),
            envelope: Some(v1::Envelope {
                reverse_path: "s@a.example".into(),
                recipients: vec![recipient],
                ..Default::default()
            }),
            size: body.len() as u64,
            crc32c: sealane_wire::BodyCheck::of(body.as_bytes()).crc32c,
            expires_at_ms: 2 * NOW_MS,
            idempotency_key: key.map(Box::new),
            ..Default::default()
        };
        self.log(SHARD, Op::Enqueue(op), &body)
    }

    fn withdraw(&mut self, n: u8) -> usize {
        let id = id(n).as_bytes().to_vec().into();
        self.log(SHARD, Op::Abort(v1::AbortOp { id }), "")
    }

    /// Ends the node with its last entries unapplied, and everything still in the WAL.
    fn kill(self) -> Volume {
        Volume(self.dir)
    }

    /// Ends the node with everything in RocksDB.
    fn stop(self) -> Volume {
        self.apply_last(SHARD);
        self.store.shutdown();
        Volume(self.dir)
    }
}

#[test]
fn revocations_and_held_destinations_are_saved() {
    let node = Node::start();
    let rows =
        [(sealane_state_machine::Table::Hold, &b"b.example"[..]), (sealane_state_machine::Table::Revocation, b"")];
    let group = node.store.group(GroupId::META);
    let mut tables = group.transaction();
    for (table, key) in rows {
        sealane_state_machine::WriteTables::put(&mut tables, table, key, b"value");
    }
    tables.commit().unwrap();
    drop(group);
    let volume = node.stop();

    let salvage = Salvage::open(volume.0.path(), options()).unwrap();
    let mut report = Report::new(Path::new("backup"), &salvage, false);
    let mut backup = Vec::new();
    write_backup(&salvage, None, &mut backup, &mut report).unwrap();
    let catalog = Catalog::read(&mut backup.as_slice(), |_| ()).unwrap();
    let mut archive = Archive::new(Cursor::new(backup), Arc::new(catalog));
    for (table, key) in rows {
        let mut saved = archive.scan(0, Some(table), b"").unwrap();
        assert_eq!(saved.next(&mut archive).unwrap().unwrap().key, key);
    }
}

#[test]
fn an_encrypted_salvage_has_the_records_and_its_books_do_not_wait_for_lost_mail() {
    let mut node = Node::start();
    let version = sealane_state_machine::cluster_version::CLUSTER_VERSION;
    let reach = Op::RecordClusterVersion(v1::RecordClusterVersionOp { version });
    node.log(SHARD, reach, "");
    (1..=3).for_each(|n| _ = node.enqueue(n));
    let volume = node.kill();
    volume.damage_content(2);
    let salvage = Salvage::open(volume.0.path(), options()).unwrap();
    let cipher = BackupCipher::new(b"horse", [7; 16]).unwrap();
    for (cipher, events) in [(None, 0), (Some(&cipher), 3)] {
        let mut report = Report::new(Path::new("backup"), &salvage, cipher.is_some());
        let mut backup = Vec::new();
        write_backup(&salvage, cipher, &mut backup, &mut report).unwrap();
        let catalog = Catalog::read(&mut backup.as_slice(), |_| ()).unwrap();
        assert_eq!(catalog.header.all_records, cipher.is_some());
        let mut archive = Archive::new(Cursor::new(backup), Arc::new(catalog));
        let shard = sealane_backup::GroupTables::new(&mut archive, SHARD.0);
        let page = sealane_state_machine::history::events::read(&shard, 0, 10).unwrap();
        assert_eq!(page.events.len(), events);
        let day = sealane_state_machine::history::daily_accounts::day(&shard, 0).unwrap();
        let account = day.accounts[0].account.unwrap();
        assert_eq!((account.accepted, account.waiting_after), (3, 2));
    }
}

struct Volume(TempDir);

impl Volume {
    fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let dirs = ["", "db", "db/wal"].map(|dir| fs::read_dir(self.0.path().join(dir)));
        let paths = dirs.into_iter().flatten().flatten().map(|entry| entry.unwrap().path());
        paths.map(|path| (path.clone(), fs::read(path).unwrap_or_default())).collect()
    }

    fn flip(&self, file: impl AsRef<Path>, offset: usize) {
        let path = self.0.path().join(file);
        let mut bytes = fs::read(&path).unwrap();
        bytes[offset] ^= 0x10;
        fs::write(path, bytes).unwrap();
    }

    fn damage_content(&self, n: u8) {
        let wal = fs::read(self.0.path().join(WAL)).unwrap();
        let body = content(n);
        let offset = wal.windows(body.len()).position(|at| at == body.as_bytes());
        self.flip(WAL, offset.unwrap());
    }

    /// Salvages the volume, and checks that this changes no file and yields a valid backup. Returns
    /// the numbers of the messages in it, and the report.
    fn salvage(&self) -> (Vec<u8>, String) {
        self.salvage_with(options())
    }

    fn salvage_with(&self, options: Options) -> (Vec<u8>, String) {
        let before = self.files();
        let salvage = Salvage::open(self.0.path(), options).unwrap();
        let mut report = Report::new(Path::new("backup"), &salvage, false);
        let mut backup = Vec::new();
        write_backup(&salvage, None, &mut backup, &mut report).unwrap();
        drop(salvage);
        assert!(self.files() == before, "the volume was changed");

        let catalog = Catalog::read(&mut backup.as_slice(), |_| ()).unwrap();
        let mut archive = Archive::new(Cursor::new(backup), Arc::new(catalog));
        let mut messages = archive.messages(SHARD.0).unwrap();
        let mut saved = Vec::new();
        while let Some(message) = messages.next(&mut archive).unwrap() {
            let n = message.id.as_bytes()[15];
            let body = archive.read_chunk(message.id, &message.parts()[0]).unwrap();
            assert_eq!(body, content(n));
            saved.push(n);
        }
        (saved, report.to_string())
    }
}

fn lines<'a>(report: &'a str, keyword: &str) -> Vec<&'a str> {
    report.lines().filter(|line| line.starts_with(keyword)).collect()
}

fn lost_content(n: u8) -> String {
    let id = id(n);
    format!("lost: message {id} from <s@a.example> to <r{n}@b.example>: its content is damaged or missing")
}

#[test]
fn a_message_that_exists_only_as_a_log_entry_is_saved() {
    let mut node = Node::start();
    node.enqueue(1);
    let (saved, report) = node.kill().salvage();
    assert_eq!(saved, [1]);
    assert_eq!(lines(&report, "complete:").len(), 1, "{report}");
    assert!(lines(&report, "damage:").is_empty(), "{report}");
}

#[test]
fn a_damaged_body_of_a_finished_message_costs_nothing() {
    let mut node = Node::start();
    node.enqueue(1);
    node.withdraw(1);
    node.enqueue(2);
    let volume = node.kill();
    volume.damage_content(1);
    let (saved, report) = volume.salvage();
    assert_eq!(saved, [2]);
    assert!(lines(&report, "damage:")[0].contains(WAL), "{report}");
    assert_eq!(lines(&report, "complete:").len(), 1, "{report}");
}

#[test]
fn a_damaged_body_costs_only_its_message_which_is_named() {
    let mut node = Node::start();
    (1..=3).for_each(|n| _ = node.enqueue(n));
    let volume = node.kill();
    volume.damage_content(2);
    let (saved, report) = volume.salvage();
    assert_eq!(saved, [1, 3]);
    assert_eq!(lines(&report, "lost:"), [lost_content(2)]);
    assert!(lines(&report, "stale:").is_empty(), "{report}");
    assert!(lines(&report, "complete:").is_empty(), "{report}");
}

#[test]
fn the_idempotency_key_of_a_lost_message_is_left_out() {
    let mut node = Node::start();
    for n in 1..=3 {
        let key = v1::IdempotencyKey { digest: vec![n; 16].into(), ..Default::default() };
        node.enqueue_with(n, Some(key));
    }
    let volume = node.kill();
    volume.damage_content(2);
    let salvage = Salvage::open(volume.0.path(), options()).unwrap();
    let mut report = Report::new(Path::new("backup"), &salvage, false);
    let mut backup = Vec::new();
    write_backup(&salvage, None, &mut backup, &mut report).unwrap();
    let catalog = Catalog::read(&mut backup.as_slice(), |_| ()).unwrap();
    let mut archive = Archive::new(Cursor::new(backup), Arc::new(catalog));
    let table = Some(sealane_state_machine::Table::Idempotency);
    let mut rows = archive.scan(SHARD.0, table, b"").unwrap();
    let mut keys = Vec::new();
    while let Some(row) = rows.next(&mut archive).unwrap() {
        keys.push(row.key[0]);
    }
    assert_eq!(keys, [1, 3]);
}

#[test]
fn a_message_whose_rows_were_in_a_lost_record_is_rebuilt_from_its_log_entry() {
    let mut node = Node::start();
    let records = [1, 2, 3, 4].map(|n| node.enqueue(n));
    let volume = node.kill();
    volume.flip(WAL, records[1] + IN_CHANGE_LIST);
    let (saved, report) = volume.salvage();
    assert_eq!(saved, [1, 3, 4]);
    assert_eq!(lines(&report, "lost:"), [lost_content(2)]);
    assert!(report.contains("1 lacks its log entries 2 to 2"), "{report}");
    assert_eq!(lines(&report, "stale:").len(), 1, "{report}");
}

#[test]
fn an_encrypted_volume_is_salvaged_with_its_key_and_no_other() {
    let with_key = |digit: &str| Options {
        keys: Some(WrappingKeys::parse(format!("{digit}123456789abcdef").repeat(4).as_bytes()).unwrap()),
        ..options()
    };
    let mut node = Node::start_with(with_key("0"));
    let records = [1, 2, 3].map(|n| node.enqueue(n));
    let volume = node.kill();
    volume.flip(WAL, records[1] + IN_CHANGE_LIST);
    assert_eq!(volume.salvage_with(with_key("0")).0, [1, 3]);
    for (options, expected) in [(options(), "no key is"), (with_key("1"), "another key")] {
        let why = Salvage::open(volume.0.path(), options).unwrap_err();
        assert!(why.to_string().contains(expected), "{why}");
    }
}

#[test]
fn a_message_whose_removal_was_in_a_lost_record_is_not_queued_again() {
    let mut node = Node::start();
    node.enqueue(1);
    node.withdraw(1);
    let removal = node.withdraw(9);
    node.enqueue(2);
    let volume = node.kill();
    volume.flip(WAL, removal + IN_CHANGE_LIST);
    assert_eq!(volume.salvage().0, [2]);
}

#[test]
fn messages_of_which_no_record_is_left_are_counted() {
    let mut node = Node::start();
    let records = [1, 2, 3, 4, 5].map(|n| node.enqueue(n));
    let volume = node.kill();
    volume.flip(WAL, records[1] + IN_CHANGE_LIST);
    volume.flip(WAL, records[2] + IN_CHANGE_LIST);
    let (saved, report) = volume.salvage();
    assert_eq!(saved, [1, 4, 5]);
    let unnamed = "lost: queued messages of which no record is left: 1";
    assert_eq!(lines(&report, "lost:"), [&lost_content(3), unnamed]);
}

#[test]
fn a_wal_that_ends_before_the_high_water_mark_is_not_called_complete() {
    let mut node = Node::start();
    let records = [1, 2, 3].map(|n| node.enqueue(n));
    let volume = node.kill();
    let wal = File::options().write(true).open(volume.0.path().join(WAL));
    wal.unwrap().set_len(records[1] as u64).unwrap();
    let (saved, report) = volume.salvage();
    assert_eq!(saved, [1]);
    assert!(report.contains("1 lacks its log entries 2 to 3"), "{report}");
    assert!(lines(&report, "complete:").is_empty(), "{report}");
}

#[test]
fn the_damage_marker_and_a_missing_high_water_mark_do_not_stop_a_salvage() {
    let mut node = Node::start();
    node.enqueue(1);
    let volume = node.stop();
    fs::write(volume.0.path().join("DAMAGED"), "a sync failed").unwrap();
    fs::remove_file(volume.0.path().join("high-water")).unwrap();
    let (saved, report) = volume.salvage();
    assert_eq!(saved, [1]);
    assert!(report.contains("a sync failed"), "{report}");
    assert!(report.contains("high-water is missing"), "{report}");
}

#[test]
fn a_damaged_table_file_costs_some_messages_and_is_never_called_complete() {
    const MESSAGES: u8 = 250;
    let mut node = Node::start();
    (0..MESSAGES).for_each(|n| _ = node.enqueue(n));
    let volume = node.stop();
    let mut partial = 0;
    for (file, bytes) in volume.files() {
        // The smaller files hold the records without which RocksDB's state is unknown.
        if file.extension().is_none_or(|extension| extension != "sst") || bytes.len() < 4096 {
            continue;
        }
        let offset = bytes.len() / 8;
        volume.flip(&file, offset);
        let (saved, report) = volume.salvage();
        let whole = saved.len() == usize::from(MESSAGES);
        assert!(whole || lines(&report, "complete:").is_empty(), "{report}");
        partial += usize::from(!whole && !saved.is_empty());
        volume.flip(&file, offset);
    }
    assert!(partial > 0, "no damage was survived in part");
}
