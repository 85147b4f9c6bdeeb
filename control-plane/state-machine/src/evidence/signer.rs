//! Signing of the evidence log's checkpoints. All nodes produce the same bytes, because they share
//! the same state.
use super::{keys, log, log_name, public_key};
use crate::tables::{ReadTables, TableError};
use sealane_evidence::{Keys, PublicKey, SigningKey, certified::Offer, checkpoint::Head, merkle::Tree, note};
use sealane_records::v1;

/// Number of the log's own signatures on a checkpoint. The previous key still signs after a rotation,
/// so that monitors have time to learn the new one.
const SIGNERS: usize = 2;

/// The trace keys of a cluster, newest first.
#[derive(Debug, Default)]
pub struct TraceKeys {
    private: Vec<SigningKey>,
    /// These include the keys from a backup, which cannot sign.
    public: Vec<PublicKey>,
}

/// Returns the active key, or `None` if no relay has requested one yet.
pub fn newest(meta: &impl ReadTables) -> Result<Option<SigningKey>, TableError> {
    Ok(TraceKeys::read(meta)?.private.into_iter().next())
}

/// Builds and signs a checkpoint for the first `size` entries of the log (C2SP tlog-checkpoint).
pub fn checkpoint(meta: &impl ReadTables, size: u64, key: &SigningKey) -> Result<String, TableError> {
    let head = Head {
        origin: log_name(meta, key.public().name(), size)?,
        size,
        root: Tree::new(|level, n| log::node(meta, level, n)).root(size)?,
    };
    Ok(note::sign(&head.text(), key))
}

/// Returns a published checkpoint as a signed note, with the log's own signatures and all
/// co-signatures.
pub fn published(meta: &impl ReadTables, head: &v1::CheckpointRecord) -> Result<String, TableError> {
    let keys = TraceKeys::read(meta)?;
    let kept = Some(head.log_signature.clone()).filter(|line| !line.is_empty());
    let own = keys.signatures(&head.text).take(SIGNERS - kept.iter().len());
    let lines = own.chain(kept).chain(head.signatures.iter().cloned());
    Ok(lines.fold(format!("{}\n", head.text), |note, line| note + &line + "\n"))
}

/// Returns the size of the smallest tree that has all entries of a delivery. Its proof uses that tree,
/// so that it never changes.
pub fn proven_size(delivery: &v1::CertifiedRecord) -> u64 {
    delivery.entries.iter().max().map_or(0, |last| last + 1)
}

impl TraceKeys {
    /// Reads the keys from group 0.
    pub fn read(meta: &impl ReadTables) -> Result<Self, TableError> {
        let records = keys(meta)?;
        let private = |key: &v1::TraceKeyRecord| SigningKey::new(&key.name, &key.seed).ok();
        Ok(Self {
            private: records.iter().rev().filter_map(private).collect(),
            public: records.iter().rev().filter_map(public_key).collect(),
        })
    }

    /// Returns the key with this key number.
    pub fn numbered(&self, number: u32) -> Option<&PublicKey> {
        self.public.iter().find(|key| key.number() == number)
    }

    /// Returns the key with this id.
    pub fn named(&self, id: &str) -> Option<&PublicKey> {
        self.public.iter().find(|key| key.id() == id)
    }

    /// Returns the private half of a key, unless the key came from a backup.
    pub fn private(&self, key: &PublicKey) -> Option<&SigningKey> {
        self.private.iter().find(|own| own.public() == key)
    }

    /// Returns the key that has signed a note.
    pub fn signer_of(&self, signed: &str) -> Option<&PublicKey> {
        let has_signed = |key: &&PublicKey| note::open(signed, &Keys::from((*key).clone())).is_some();
        self.public.iter().find(has_signed)
    }

    /// Returns the signature lines of all keys that may sign the text of a checkpoint, newest first.
    /// The key of an earlier incarnation signs only checkpoints of its own log.
    pub fn signatures<'a>(&'a self, text: &'a str) -> impl Iterator<Item = String> + 'a {
        let newest = self.private.first().map(|key| key.public().name());
        let names = [text.lines().next(), newest];
        self.private
            .iter()
            .filter(move |key| names.contains(&Some(key.public().name())))
            .map(|key| note::signature_line(text, key))
    }

    /// Returns the signed checkpoint for the proof of a delivery, or `None` if the key of its offer
    /// is not known. That key signs it, unless it came from a backup and the delivery ended later.
    pub fn checkpoint_of(
        &self,
        meta: &impl ReadTables,
        delivery: &v1::CertifiedRecord,
    ) -> Result<Option<String>, TableError> {
        let offer = Offer::of_note(&delivery.offer);
        let Some(offered_by) = offer.and_then(|offer| self.named(&offer.log)) else {
            return Ok(None);
        };
        if !delivery.checkpoint.is_empty() {
            return Ok(Some(delivery.checkpoint.clone()));
        }
        let size = proven_size(delivery);
        // The log's first key is used, so that a rotation does not change the proof.
        let name = log_name(meta, offered_by.name(), size)?;
        let first = self.private.iter().rfind(|key| key.public().name() == name);
        let key = self.private(offered_by).or(first).or(self.private.first());
        key.map(|key| checkpoint(meta, size, key)).transpose()
    }
}
