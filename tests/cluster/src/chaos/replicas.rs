//! Checks that replicas at the same log position have the same state, by reading their databases.
//!
//! Column families and keys follow `control-plane/store/src/layout.rs`. A key begins with the
//! group's number, in four bytes.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use rocksdb::{DB, IteratorMode, Options};
use sha2::{Digest, Sha256};

use crate::cluster::Cluster;
use crate::volume::{self, DataKey, METAS, ROWS, Record, Rows};

/// The metadata keys of the applied position, and of the marker for a snapshot installation in
/// progress.
const APPLIED: u8 = 4;
const INSTALLING: u8 = 5;

/// The time for every node to sync what a majority has committed.
const SYNC_WAIT: Duration = Duration::from_secs(1);

/// Like [`compare_nodes`], for all nodes that have a simulated disk.
pub(super) async fn compare(cluster: &mut Cluster) -> Result<usize> {
    compare_nodes(cluster, cluster.disk_names()).await
}

/// Kills these control-plane nodes, which should be idle, and compares their states. Returns the
/// number of comparisons between two replicas at the same position.
///
/// # Errors
/// When two such replicas differ, or most groups have no two replicas at the same position.
pub async fn compare_nodes(cluster: &mut Cluster, names: Vec<String>) -> Result<usize> {
    // A node's last applied state reaches its volume only with its next sync, so apply a policy,
    // which makes every node sync. Then use SIGKILL: in a clean shutdown the nodes hand leadership
    // to each other, and each stops at a different entry.
    let policy = fs::read_to_string(cluster.layout.config("policy"))?;
    cluster.apply_policy(&policy).await?;
    tokio::time::sleep(SYNC_WAIT).await;
    for name in &names {
        cluster.signal(name, Signal::SIGKILL)?;
    }
    let mut databases = Vec::new();
    let mut keys = BTreeMap::new();
    for name in names {
        cluster.reap(&name)?;
        let volume = cluster.layout.data(&name);
        if volume.join("KEY").exists() {
            let key = DataKey::of(&volume, &cluster.layout.volume_key(&name))?;
            keys.insert(name.clone(), key);
        }
        databases.push((volume.join("db"), name));
    }
    tokio::task::spawn_blocking(move || compared(&databases, &keys)).await?
}

fn compared(databases: &[(PathBuf, String)], keys: &BTreeMap<String, DataKey>) -> Result<usize> {
    // For each group and position: the digest, and the first node found with it.
    let mut known = BTreeMap::new();
    let mut compared = 0;
    let mut groups = BTreeMap::new();
    for (database, node) in databases {
        let replicas = replicas(database, keys.get(node)).with_context(|| format!("what {node} holds"))?;
        for (group, replica) in replicas {
            groups.entry(group).or_insert(false);
            let digest: [u8; 32] = replica.rows.finalize().into();
            match known.entry((group, replica.applied)) {
                Entry::Vacant(new) => {
                    new.insert((digest, node));
                }
                Entry::Occupied(first) => {
                    let (there, other) = first.get();
                    ensure!(
                        *there == digest,
                        "INV-33: group {group}: {other} and {node} applied the same and hold different rows"
                    );
                    groups.insert(group, true);
                    compared += 1;
                }
            }
        }
    }
    let silent = groups.values().filter(|compared| !**compared).count();
    // Tolerate a few groups without a comparison, because one may have committed something just
    // before the kill.
    ensure!(
        2 * silent < groups.len(),
        "INV-33: in {silent} of {} groups no two replicas were at one position",
        groups.len()
    );
    Ok(compared)
}

/// One group on one volume.
struct Replica {
    /// Position and membership, as they are stored.
    applied: Vec<u8>,
    rows: Sha256,
}

/// Reads both column families of a closed database, with its WAL replayed. The rows are opened, and
/// under their real keys, so that they do not depend on the volume's keys or layout.
fn families(database: &Path, key: Option<&DataKey>) -> Result<BTreeMap<&'static str, Rows>> {
    let mut options = Options::default();
    // Use the product's setting. Otherwise RocksDB would try to record the change, which fails in
    // read-only mode.
    options.set_track_and_verify_wals_in_manifest(true);
    let db = DB::open_cf_for_read_only(&options, database, [METAS, ROWS], false)?;
    let mut families = BTreeMap::new();
    for name in [METAS, ROWS] {
        let rows = db.iterator_cf(db.cf_handle(name).context(name)?, IteratorMode::Start);
        let rows = rows.map(|row| row.map(|(key, value)| (key.into(), value.into())));
        families.insert(name, rows.collect::<Result<Rows, _>>()?);
    }
    volume::replay(database, &mut families)?;
    for (name, rows) in &mut families {
        for (stored_key, value) in std::mem::take(rows) {
            let row = Record::of(name, stored_key, &value).opened(key)?;
            rows.extend(match *name {
                ROWS => volume::state_row(row)?,
                _ => Some((row.key, row.payload)),
            });
        }
    }
    Ok(families)
}

/// Reads the replica of each group from a closed database.
fn replicas(database: &Path, key: Option<&DataKey>) -> Result<BTreeMap<u32, Replica>> {
    let mut families = families(database, key)?;
    let mut family = |name: &str| families.remove(name).unwrap_or_default();
    let mut replicas = BTreeMap::new();
    let mut installing = Vec::new();
    for (key, applied) in family(METAS) {
        let group = group(&key)?;
        match key.get(4) {
            Some(&APPLIED) => {
                let rows = Sha256::new();
                replicas.insert(group, Replica { applied, rows });
            }
            Some(&INSTALLING) => installing.push(group),
            _ => {}
        }
    }
    replicas.retain(|group, _| !installing.contains(group));
    for (key, value) in family(ROWS) {
        if let Some(replica) = replicas.get_mut(&group(&key)?) {
            for bytes in [&key, &value] {
                replica.rows.update(bytes.len().to_be_bytes());
                replica.rows.update(bytes);
            }
        }
    }
    Ok(replicas)
}

fn group(key: &[u8]) -> Result<u32> {
    let number = key.first_chunk().context("a key without a group")?;
    Ok(u32::from_be_bytes(*number))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn compared(databases: &[(PathBuf, String)]) -> Result<usize> {
        super::compared(databases, &BTreeMap::new())
    }

    fn options() -> Options {
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        options.set_track_and_verify_wals_in_manifest(true);
        options
    }

    /// Creates a database in which group 1 has one row and the applied position `applied`.
    fn database(folder: &Path, node: &str, applied: &str, row: &str) -> (PathBuf, String) {
        let at = folder.join(node);
        let db = DB::open_cf(&options(), &at, [METAS, ROWS, "body"]).unwrap();
        let put = |family: &str, field: u8, value: &str| {
            let family = db.cf_handle(family).unwrap();
            db.put_cf(family, [0, 0, 0, 1, field], value).unwrap();
        };
        put(METAS, APPLIED, applied);
        put(ROWS, 7, row);
        put("body", 7, node);
        fs::create_dir(at.join("wal")).unwrap();
        (at, node.to_owned())
    }

    #[test]
    fn changes_that_are_only_in_the_wal_are_compared() {
        let folder = tempfile::tempdir().unwrap();
        let one = database(folder.path(), "one", "at 7", "x");
        let logged = database(folder.path(), "logged", "at 7", "y");
        let mut record = b"crc.\0\0\0\x10\x01\x04\0\0\0\x05\0\0\0\x01\x07\0\0\0\x01x".to_vec();
        record.resize(4096, 0);
        fs::write(logged.0.join("wal/0.log"), record).unwrap();
        assert_eq!(compared(&[one, logged]).unwrap(), 1);
    }

    #[test]
    fn concealed_rows_are_compared_by_their_real_keys_and_the_keys_of_bodies_not_at_all() {
        let folder = tempfile::tempdir().unwrap();
        let old = database(folder.path(), "old", "at 7", "x");
        let erasable = |node: &str, stored: &[u8]| {
            let erasable = database(folder.path(), node, "at 7", "deleted");
            let db = DB::open_cf(&options(), &erasable.0, [METAS, ROWS, "body"]).unwrap();
            let rows = db.cf_handle(ROWS).unwrap();
            db.delete_cf(rows, [0, 0, 0, 1, 7]).unwrap();
            db.put_cf(rows, [0, 0, 0, 1, 254, 7, 99], stored).unwrap();
            db.put_cf(rows, [0, 0, 0, 1, 255, 1], node).unwrap();
            erasable
        };
        let same = erasable("same", b"\0\0\0\0x");
        assert_eq!(compared(&[old.clone(), same]).unwrap(), 1);
        let other_key = erasable("other key", b"\0\0\0\x01kx");
        assert!(compared(&[old, other_key]).is_err());
    }

    #[test]
    fn replicas_at_one_position_must_hold_the_same() {
        let folder = tempfile::tempdir().unwrap();
        let one = database(folder.path(), "one", "at 7", "x");
        let same = database(folder.path(), "same", "at 7", "x");
        let behind = database(folder.path(), "behind", "at 6", "y");
        let wrong = database(folder.path(), "wrong", "at 7", "y");
        let alone = compared(&[one.clone(), behind.clone()]).unwrap_err();
        assert!(alone.to_string().contains("no two replicas"), "{alone}");
        assert_eq!(compared(&[one.clone(), behind, same]).unwrap(), 1);
        let refused = compared(&[one, wrong]).unwrap_err().to_string();
        assert!(refused.contains("group 1: one and wrong"), "{refused}");
    }
}
