//! Signing of the evidence log's checkpoints. All nodes produce the same bytes, because they share
//! the same state.
use sealane_evidence::{SigningKey, checkpoint::Head, merkle::Tree, note};
use sealane_state::{ReadTables, TableError, evidence};
use sealane_wire::v1;

/// Number of the newest keys that sign a checkpoint. The previous key still signs after a rotation,
/// so that monitors have time to learn the new one.
const SIGNERS: usize = 2;

/// Returns all usable signing keys, newest first.
fn all(meta: &impl ReadTables) -> Result<Vec<SigningKey>, TableError> {
    let keys = evidence::keys(meta)?.into_iter().rev();
    let keys = keys.filter_map(|key| SigningKey::new(&key.name, &key.seed).ok());
    Ok(keys.collect())
}

/// Returns the active key, or `None` if no relay has requested one yet.
pub(crate) fn newest(meta: &impl ReadTables) -> Result<Option<SigningKey>, TableError> {
    Ok(all(meta)?.into_iter().next())
}

/// Returns the active or retired key with this id (name and key number).
pub(super) fn key_by_id(
    meta: &impl ReadTables,
    id: &str,
) -> Result<Option<SigningKey>, TableError> {
    let mut keys = all(meta)?.into_iter();
    Ok(keys.find(|key| key.public().id() == id))
}

/// Builds and signs a checkpoint for the first `size` entries of the log (C2SP tlog-checkpoint).
pub(super) fn checkpoint(
    meta: &impl ReadTables,
    size: u64,
    key: &SigningKey,
) -> Result<String, TableError> {
    let head = Head {
        origin: evidence::log_name(meta, key.public().name(), size)?,
        size,
        root: Tree::new(|level, n| evidence::node(meta, level, n)).root(size)?,
    };
    Ok(note::sign(&head.text(), key))
}

/// Returns a published checkpoint as a signed note, with the log's own signatures and all
/// co-signatures.
pub(super) fn published(
    meta: &impl ReadTables,
    head: &v1::CheckpointRecord,
) -> Result<String, TableError> {
    let mut signed = head.text.clone();
    signed.push('\n');
    // The key of an earlier incarnation signs only checkpoints of its own log.
    let keys = all(meta)?;
    let names = [
        head.text.lines().next(),
        keys.first().map(|key| key.public().name()),
    ];
    let may_sign = |key: &&SigningKey| names.contains(&Some(key.public().name()));
    for key in keys.iter().filter(may_sign).take(SIGNERS) {
        let note = note::sign(&head.text, key);
        signed.push_str(&note[head.text.len() + 1..]);
    }
    for line in &head.signatures {
        signed.push_str(line);
        signed.push('\n');
    }
    Ok(signed)
}
