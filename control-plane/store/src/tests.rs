//! Tests of the store's guarantees. Prefixes such as `p4_` refer to the storage rules in
//! ARCHITECTURE.md.
use crate::*;
use bytes::Bytes;
use sealane_state_machine::{ReadTables, Table, WriteTables};
use sealane_types::GroupId;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, mpsc},
};

mod encryption;
mod erasable;
mod erasure;
mod failures;
mod format_1;
mod in_the_erasable_layout;
mod kept_bodies;
mod log;
mod opening;
mod personal_keys;
mod snapshots;
mod space;
mod syncs;
mod volumes;
mod with_a_key;

use opening::{filled, open, open_again, open_with};

/// The key with which [`opening`] opens volumes. [`with_a_key`] shadows it.
const KEY: Option<&str> = None;
/// Whether [`opening`] begins the erasable layout. [`in_the_erasable_layout`] shadows it.
const ERASABLE: bool = false;

fn identity() -> NodeIdentity {
    NodeIdentity { cluster_id: "c".into(), cluster_name: "n".into(), node_id: 1, shards: 2, replicas: 3 }
}

fn at(index: u64) -> LogPosition {
    LogPosition { term: 1, node: 1, index }
}

fn entry(index: u64, body: &'static [u8]) -> StoredEntry {
    let payload = StoredPayload::Command { header: Bytes::from_static(b"header"), body: Bytes::from_static(body) };
    StoredEntry { position: at(index), payload }
}

/// Appends and waits for the sync.
fn append(g: &GroupStore, entries: Vec<StoredEntry>) {
    let (tx, rx) = mpsc::channel();
    g.append(entries, Box::new(move |r| tx.send(r).unwrap())).unwrap();
    rx.recv().unwrap().unwrap();
}

fn vote(g: &GroupStore, term: u64) {
    let (tx, rx) = mpsc::channel();
    g.save_vote(VoteRecord { term, node: 1, committed: true }, Box::new(move |r| tx.send(r).unwrap())).unwrap();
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

/// Returns whether any file below `dir` contains `text`.
fn holds(dir: &Path, text: &[u8]) -> bool {
    let has = |file: &Vec<u8>| file.windows(text.len()).any(|window| window == text);
    contents(dir).values().any(has)
}

/// Returns `length` bytes that compression leaves as they are, and that differ for each `seed`.
fn noise(seed: &str, length: usize) -> Bytes {
    use sha2::{Digest, Sha256};
    let blocks = (0..).flat_map(|block| Sha256::digest(format!("{seed} {block}")));
    blocks.take(length).collect()
}

fn command(index: u64, header: Bytes, body: Bytes) -> StoredEntry {
    StoredEntry { position: at(index), payload: StoredPayload::Command { header, body } }
}

/// Changes a record as it is stored, that is, below the encryption.
fn overwrite_stored(s: &Store, family: &'static str, key: &[u8], change: impl Fn(&mut Vec<u8>)) {
    let sealed = s.core.sealed.as_ref();
    let engine = sealed.map_or(s.core.erasable.inner(), |sealed| sealed.inner());
    let mut record = engine.get(family, key).unwrap().unwrap();
    change(&mut record);
    let mut batch = engine.batch();
    batch.put(family, key, &record);
    let _written = batch.write(engine::WhenStalled::Wait).unwrap();
}
