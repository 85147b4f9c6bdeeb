//! Tests of the store's guarantees. Prefixes such as `p4_` refer to the storage rules in
//! ARCHITECTURE.md.
use crate::*;
use bytes::Bytes;
use sealane_state::{ReadTables, Table, WriteTables};
use sealane_types::GroupId;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, mpsc},
};

mod failures;
mod kept_bodies;
mod log;
mod snapshots;
mod space;
mod syncs;
mod volumes;

fn open(dir: &Path) -> Store {
    let options = Options {
        on_fatal: Arc::new(|_| ()),
        cache: 1 << 20,
        write_buffers: 16 << 20,
        ..Options::default()
    };
    Store::open(dir, options).unwrap()
}

fn open_again(dir: &Path) -> Result<Store, StoreError> {
    let options = Options {
        on_fatal: Arc::new(|_| ()),
        ..Options::default()
    };
    Store::open(dir, options)
}

fn identity() -> NodeIdentity {
    NodeIdentity {
        cluster_id: "c".into(),
        cluster_name: "n".into(),
        node_id: 1,
        shards: 2,
        replicas: 3,
    }
}

fn at(index: u64) -> LogPosition {
    LogPosition {
        term: 1,
        node: 1,
        index,
    }
}

fn entry(index: u64, body: &'static [u8]) -> StoredEntry {
    let payload = StoredPayload::Command {
        header: Bytes::from_static(b"header"),
        body: Bytes::from_static(body),
    };
    StoredEntry {
        position: at(index),
        payload,
    }
}

fn filled(dir: &Path) -> (Store, Applied) {
    let s = open(dir);
    let g = s.group(GroupId(1));
    append(
        &g,
        (1..=20)
            .map(|i| entry(i, b"a body of some length"))
            .collect(),
    );
    let applied = Applied {
        last: Some(at(15)),
        membership_at: Some(at(1)),
        membership: Bytes::from_static(b"m"),
    };
    let mut t = g.transaction();
    (0..50u8).for_each(|n| t.put(Table::Message, &[n], &[n; 9]));
    t.release_body(4);
    t.set_applied(applied.clone());
    t.commit().unwrap();
    (s, applied)
}

/// Appends and waits for the sync.
fn append(g: &GroupStore, entries: Vec<StoredEntry>) {
    let (tx, rx) = mpsc::channel();
    g.append(entries, Box::new(move |r| tx.send(r).unwrap()))
        .unwrap();
    rx.recv().unwrap().unwrap();
}

fn vote(g: &GroupStore, term: u64) {
    let (tx, rx) = mpsc::channel();
    g.save_vote(
        VoteRecord {
            term,
            node: 1,
            committed: true,
        },
        Box::new(move |r| tx.send(r).unwrap()),
    )
    .unwrap();
    rx.recv().unwrap().unwrap();
}

/// Clears the cache of recent entries, so that reads go to the database.
fn clear_entry_cache(g: &GroupStore) {
    *g.shared.recent.lock().unwrap() = Default::default();
}

/// Returns the content of every file below `dir`.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in std::fs::read_dir(dir).unwrap().map(|f| f.unwrap().path()) {
        if path.is_dir() {
            all.extend(contents(&path));
        } else if let Ok(bytes) = std::fs::read(&path) {
            all.insert(path, bytes);
        }
    }
    all
}

/// Returns the error with which `open` refuses a volume twice, without changing any of its files.
fn refused_unchanged(dir: &Path, open: impl Fn(&Path) -> Result<Store, StoreError>) -> StoreError {
    let before = contents(dir);
    let [first, second] = [(); 2].map(|()| open(dir).unwrap_err());
    assert_eq!(first.to_string(), second.to_string());
    let after = contents(dir);
    let all = before.keys().chain(after.keys());
    let changed: Vec<_> = all.filter(|f| before.get(*f) != after.get(*f)).collect();
    assert!(changed.is_empty(), "{first}: changed {changed:?}");
    first
}
