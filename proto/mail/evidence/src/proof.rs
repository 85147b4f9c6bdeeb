//! Proofs that a trace field is in the log. A proof has two Merkle paths: from the field to the
//! root of its batch, and from the batch's log entry to a signed checkpoint.
use crate::{
    Hash, Hop, Keys,
    checkpoint::{Cosigned, Head, cosigned},
    hex, merkle, note,
};
use data_encoding::HEXLOWER;
use sealane_records::v1;
use serde::{Deserialize, Serialize};

/// The facts established by a verified inclusion proof.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InLog {
    /// The name of the log.
    pub origin: String,
    /// The zero-based index of the batch's entry in the log.
    pub entry: u64,
    /// The size of the log at the checkpoint.
    pub entries: u64,
    /// The trusted cosignatures on the checkpoint.
    pub cosigned: Vec<Cosigned>,
}

/// An inclusion proof in the JSON form that `sealane trace show` writes for third parties.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct File {
    /// The zero-based index of the batch's entry in the log.
    pub entry: u64,
    /// The size of the log. It is informational: verification uses the size in the checkpoint.
    #[serde(default)]
    pub entries: u64,
    shard: u32,
    batch: u64,
    /// The index of the record in its batch.
    record: u64,
    records: u64,
    /// The Merkle path from the record to the root of its batch, in hexadecimal.
    to_batch: Vec<String>,
    /// The Merkle path from the batch's entry to the root of the log, in hexadecimal.
    to_log: Vec<String>,
    /// The checkpoint, as a signed note.
    pub checkpoint: String,
}

impl File {
    /// Converts a proof to its file form. `shown` is the result of verifying it.
    pub fn new(p: &v1::TraceProof, shown: &InLog) -> Self {
        Self {
            entry: p.index,
            entries: shown.entries,
            shard: p.shard,
            batch: p.batch,
            record: p.record,
            records: p.records,
            to_batch: p.to_batch.iter().map(|hash| hex(hash)).collect(),
            to_log: p.to_log.iter().map(|hash| hex(hash)).collect(),
            checkpoint: p.checkpoint.clone(),
        }
    }

    /// Converts the file back to a proof. Returns `None` if a hash is not valid hexadecimal.
    pub fn proof(&self) -> Option<v1::TraceProof> {
        let bytes = |hashes: &[String]| {
            let hashes = hashes.iter().map(|h| HEXLOWER.decode(h.as_bytes()).ok());
            hashes.map(|h| h.map(Into::into)).collect::<Option<Vec<_>>>()
        };
        Some(v1::TraceProof {
            shard: self.shard,
            batch: self.batch,
            record: self.record,
            records: self.records,
            to_batch: bytes(&self.to_batch)?,
            index: self.entry,
            to_log: bytes(&self.to_log)?,
            checkpoint: self.checkpoint.clone(),
        })
    }
}

/// Formats the log entry for a batch of records.
pub fn entry(shard: u32, batch: u64, records: u64, root: &[u8]) -> String {
    let root = hex(root);
    format!("sealane-batch/v1\nshard: {shard}\nbatch: {batch}\nrecords: {records}\nroot: {root}\n")
}

/// Returns the leaf hash of a trace field in its batch. `tag_value` looks up a tag of the field by name.
fn leaf<'t>(tag_value: impl Fn(&str) -> Option<&'t str>) -> Option<Hash> {
    let hash = |name: &str| HEXLOWER.decode(tag_value(name)?.as_bytes()).ok();
    // A re-encoded message has new hashes, so its `leaf` tag names the leaf that was logged.
    if let Some(leaf) = hash("leaf") {
        return leaf.try_into().ok();
    }
    let hashes = ["rec", "th", "hh", "bh"].into_iter().map(hash);
    Some(merkle::leaf(&hashes.collect::<Option<Vec<_>>>()?.concat()))
}

/// Verifies the inclusion proof of a trace field, given its value without white space. Returns
/// `None` if the proof is invalid.
pub fn check(field: &str, p: &v1::TraceProof, keys: &Keys) -> Option<InLog> {
    let tag_value = |name: &str| crate::field::tag(field, name);
    root_from_path(leaf(tag_value)?, p, keys)
}

/// Like [`check`], for a hop whose trace field has already been parsed and verified.
pub fn check_hop(hop: &Hop, p: &v1::TraceProof, keys: &Keys) -> Option<InLog> {
    let tag_value = |name: &str| hop.tags.get(name).map(String::as_str);
    root_from_path(leaf(tag_value)?, p, keys)
}

fn root_from_path(leaf: Hash, p: &v1::TraceProof, keys: &Keys) -> Option<InLog> {
    let batch = merkle::root_from_path(leaf, p.record, p.records, &hashes(&p.to_batch)?)?;
    let (text, _) = note::open(&p.checkpoint, keys)?;
    let head = Head::parse(text)?;
    let leaf = merkle::leaf(entry(p.shard, p.batch, p.records, &batch).as_bytes());
    let top = merkle::root_from_path(leaf, p.index, head.size, &hashes(&p.to_log)?)?;
    let shown =
        InLog { origin: head.origin, entry: p.index, entries: head.size, cosigned: cosigned(&p.checkpoint, keys)? };
    (top == head.root).then_some(shown)
}

fn hashes<T: AsRef<[u8]>>(bytes: &[T]) -> Option<Vec<Hash>> {
    let hashes = bytes.iter().map(|hash| hash.as_ref().try_into().ok());
    hashes.collect()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{SigningKey, checkpoint::cosign, merkle::Batch};
    use data_encoding::BASE64;

    #[test]
    fn an_inclusion_proof_is_valid_only_for_its_field() {
        let key = SigningKey::new("mail.example/trace", &[3; 32]).unwrap();
        let node = SigningKey::cosigner("mail.example/1", &[4; 32]).unwrap();
        let field = |n: u8| {
            let hash = hex(&[n; 32]);
            format!("v=1;rec={hash};c=all;th={hash};hh={hash};bh={hash};s=")
        };
        let leaves = [1, 2, 3].map(|n| merkle::leaf(&[n; 128]));
        let batch = Batch::new(leaves.to_vec());
        let logged = entry(1, 9, 3, &batch.root());
        let log = Batch::new(vec![[0; 32], merkle::leaf(logged.as_bytes())]);
        let bytes = |path: Vec<Hash>| path.iter().map(|h| h.to_vec().into()).collect();
        let text = format!("mail.example/trace\n2\n{}\n", BASE64.encode(&log.root()));
        let proof = v1::TraceProof {
            shard: 1,
            batch: 9,
            record: 1,
            records: 3,
            to_batch: bytes(batch.inclusion(1).unwrap()),
            index: 1,
            to_log: bytes(log.inclusion(1).unwrap()),
            checkpoint: format!("{}{}\n", note::sign(&text, &key), cosign(&text, &node, 77)),
        };
        let lines = [key.public().line(), node.public().line()].join("\n");
        let keys = Keys::parse(&lines).unwrap();
        let shown = check(&field(2), &proof, &keys).unwrap();
        assert_eq!((shown.entry, shown.entries), (1, 2));
        let cosigned = shown.cosigned.iter().map(|c| (c.by.clone(), c.at));
        assert_eq!(cosigned.collect::<Vec<_>>(), [(node.public().id(), 77)]);
        assert_eq!(check(&field(1), &proof, &keys), None);
        let re_encoded = format!("leaf={};{}", hex(&leaves[1]), field(7));
        assert_eq!(check(&re_encoded, &proof, &keys), Some(shown.clone()));
        let written = serde_json::to_string(&File::new(&proof, &shown)).unwrap();
        let read: File = serde_json::from_str(&written).unwrap();
        assert_eq!(read.proof(), Some(proof.clone()));
        let other = v1::TraceProof { batch: 8, ..proof };
        assert_eq!(check(&field(2), &other, &keys), None);
    }
}
