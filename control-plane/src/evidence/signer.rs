//! Signs what is committed. All nodes sign the same octets, because they have the same state.
use sealane_evidence::{SigningKey, checkpoint::Head, merkle::Tree, note};
use sealane_state::{ReadTables, TableError, evidence};
use sealane_wire::v1;

/// Keys that sign the head of the log: who watches it learns of a new key while the one before
/// still signs.
const SIGNERS: usize = 2;

/// All keys that can be used, the newest first.
fn all(meta: &impl ReadTables) -> Result<Vec<SigningKey>, TableError> {
    let keys = evidence::keys(meta)?.into_iter().rev();
    let keys = keys.filter_map(|key| SigningKey::new(&key.name, &key.seed).ok());
    Ok(keys.collect())
}

/// The key in force; `None`: no relay asked for one yet.
pub(super) fn newest(meta: &impl ReadTables) -> Result<Option<SigningKey>, TableError> {
    Ok(all(meta)?.into_iter().next())
}

/// The key with this name and number, which may be an earlier one.
pub(super) fn called(meta: &impl ReadTables, id: &str) -> Result<Option<SigningKey>, TableError> {
    let mut keys = all(meta)?.into_iter();
    Ok(keys.find(|key| key.public().id() == id))
}

/// How far the log is, as C2SP tlog-checkpoint has it.
pub(super) fn checkpoint(
    meta: &impl ReadTables,
    size: u64,
    key: &SigningKey,
) -> Result<String, TableError> {
    let head = Head {
        origin: key.public().name().to_owned(),
        size,
        root: Tree::new(|level, n| evidence::node(meta, level, n)).root(size)?,
    };
    Ok(note::sign(&head.text(), key))
}

/// A published head, with all its signatures.
pub(super) fn published(
    meta: &impl ReadTables,
    head: &v1::CheckpointRecord,
) -> Result<String, TableError> {
    let mut signed = head.text.clone();
    signed.push('\n');
    for key in all(meta)?.iter().take(SIGNERS) {
        let note = note::sign(&head.text, key);
        signed.push_str(&note[head.text.len() + 1..]);
    }
    for line in &head.signatures {
        signed.push_str(line);
        signed.push('\n');
    }
    Ok(signed)
}
