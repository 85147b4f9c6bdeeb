//! What a stored record looks like in a backup. An export and a salvage both ask this module.
//!
//! | record | in a backup |
//! |---|---|
//! | policy document, ACME record | its private keys are sealed, or left out |
//! | document of the policy history | its keys and passwords are sealed |
//! | trace key | only its public half |
//! | message, history, checkpoint, ended certified delivery | with the signatures that its proof needs |
//! | certified delivery | its key is sealed, unless the log has published it |
//! | pick-up link | its secret is sealed. Its code and its session are left out |
//! | mail with a pick-up code | without its content |
//!
//! A backup thus cannot sign as the cluster, and cannot answer an offer, even with its passphrase.
use crate::keys::{BackupCipher, sealed_or_omitted, without_acme_keys, without_private_keys};
use bytes::Bytes;
use prost::Message;
use sealane_evidence::{field, sha256};
use sealane_records::{
    Secret, Secrets, gates,
    v1::{self, certified_record::State},
};
use sealane_state_machine::{
    InBackup, ReadTables, Table, TableError,
    cluster::acme,
    evidence::{self, checkpoints, signer::TraceKeys},
    letters::{certified, pickup},
    queries,
};
use sealane_types::MessageId;
use std::{cell::RefCell, collections::BTreeSet};

/// The kinds of backup.
#[derive(Debug, Clone, Copy)]
pub enum Scope<'a> {
    /// The queue and the policy. Private keys are sealed if there is a cipher, and otherwise left out.
    Queue(Option<&'a BackupCipher>),
    /// All records. It is meant for a file that is encrypted as a whole.
    AllRecords(&'a BackupCipher),
}

impl<'a> Scope<'a> {
    /// Returns whether such a backup holds a table.
    pub fn holds(self, table: Table) -> bool {
        match table.handling().backup {
            InBackup::Always => true,
            InBackup::Encrypted => matches!(self, Self::AllRecords(_)),
            InBackup::Never => false,
        }
    }

    /// Returns what seals the private keys.
    pub fn cipher(self) -> Option<&'a BackupCipher> {
        match self {
            Self::Queue(cipher) => cipher,
            Self::AllRecords(cipher) => Some(cipher),
        }
    }

    /// Completes the header of such a backup.
    pub fn describe(self, header: v1::BackupHeader) -> v1::BackupHeader {
        let Self::AllRecords(cipher) = self else {
            return header;
        };
        v1::BackupHeader {
            all_records: true,
            sealed_probe: cipher.probe(),
            // An older program would drop the records, so it must refuse the file.
            cluster_version: header.cluster_version.max(gates::ALL_RECORDS),
            ..header
        }
    }
}

/// Returns whether a row that is restored as it is may have sealed secrets.
pub(crate) fn has_secrets(table: Table, key: &[u8]) -> bool {
    match table {
        Table::PolicyHistory => queries::is_replaced_key(key),
        Table::Pickup => pickup::is_record_key(key),
        _ => table == Table::Certified,
    }
}

/// A converter of the records of one group. It must get them in the order of a backup.
#[derive(Debug)]
pub struct Exporter<'a, M> {
    scope: Scope<'a>,
    meta: &'a M,
    /// Empty unless the backup holds all records.
    keys: TraceKeys,
    /// The log indexes of the bodies that have a pick-up code.
    codes: RefCell<BTreeSet<u64>>,
}

impl<'a, M: ReadTables> Exporter<'a, M> {
    /// Creates a converter. `meta` is group 0, whose keys sign what the backup will not be able to.
    pub fn new(scope: Scope<'a>, meta: &'a M) -> Result<Self, TableError> {
        let mut exporter = Self::unsigned(scope, meta);
        if let Scope::AllRecords(_) = scope {
            exporter.keys = TraceKeys::read(meta)?;
        }
        Ok(exporter)
    }

    /// Creates a converter that signs nothing, for a volume whose trace keys are damaged.
    pub fn unsigned(scope: Scope<'a>, meta: &'a M) -> Self {
        Self { scope, meta, keys: TraceKeys::default(), codes: RefCell::default() }
    }

    /// Returns the kind of backup.
    pub fn scope(&self) -> Scope<'a> {
        self.scope
    }

    /// Returns the value that a backup has for a stored one. `table` is `None` for a body. A record with
    /// secrets that cannot be decoded becomes empty. `read_body` returns the body of a log entry.
    pub fn convert(
        &self,
        table: Option<Table>,
        key: &[u8],
        value: Bytes,
        read_body: &dyn Fn(u64) -> Option<Bytes>,
    ) -> Bytes {
        let cipher = self.scope.cipher();
        let converted = match table {
            None => self.is_code(key).then(Vec::new),
            Some(Table::Policy) if !key.is_empty() => without_private_keys(&value, cipher),
            Some(Table::Cluster) if key == acme::KEY => without_acme_keys(&value, cipher),
            Some(Table::Message) => self.message(key, &value, read_body),
            Some(Table::History) => self.history(key, &value),
            Some(Table::TraceKey) => Some(public_half(&value).unwrap_or_default()),
            Some(Table::Checkpoint) if checkpoints::is_record_key(key) => self.checkpoint(&value),
            Some(table) if has_secrets(table, key) => {
                let sealed = match table {
                    Table::PolicyHistory => self.replaced_document(&value),
                    Table::Pickup => self.link(&value),
                    _ => self.delivery(&value),
                };
                Some(sealed.unwrap_or_default())
            }
            Some(_) => None,
        };
        converted.map_or(value, Bytes::from)
    }

    fn is_code(&self, body_key: &[u8]) -> bool {
        let index = body_key.try_into().map(u64::from_be_bytes);
        index.is_ok_and(|index| self.codes.borrow().contains(&index))
    }

    /// Adds the SHA-256 of the body, unless that is damaged.
    fn message(&self, key: &[u8], value: &Bytes, read_body: &dyn Fn(u64) -> Option<Bytes>) -> Option<Vec<u8>> {
        let mut m = v1::MessageRecord::decode(value.clone()).ok()?;
        if m.has_pickup_code() {
            let parts = m.body.drain(..).map(|part| part.log_index);
            self.codes.borrow_mut().extend(parts);
            m.sha256 = Bytes::copy_from_slice(&sha256(b""));
            m.crc32c = None;
            return Some(m.encode_to_vec());
        }
        if m.sha256.is_empty() {
            let parts = m.body.iter().filter(|part| part.length > 0);
            let pieces = parts.map(|part| read_body(part.log_index).ok_or(()));
            let digest = m.body_check().digest_of(pieces);
            m.sha256 = digest.ok().flatten().unwrap_or_default();
        }
        if let (Some(entry), Some(envelope)) = (&mut m.entry, &m.envelope) {
            // Without a key the trace stays as it is.
            let _ = self.sign_trace(key, entry, envelope);
        }
        Some(m.encode_to_vec())
    }

    fn history(&self, key: &[u8], value: &Bytes) -> Option<Vec<u8>> {
        // The other rows of the table are steps.
        MessageId::from_slice(key).ok()?;
        let mut m = v1::MessageHistory::decode(value.clone()).ok()?;
        self.sign_trace(key, m.entry.as_mut()?, m.envelope.as_ref()?)?;
        Some(m.encode_to_vec())
    }

    /// Returns `None` if there is no key to sign with. A message from an earlier backup keeps what it has.
    fn sign_trace(&self, id: &[u8], entry: &mut v1::EntryRecord, envelope: &v1::Envelope) -> Option<()> {
        let key = self.keys.numbered(entry.relay_trace.as_ref()?.key)?;
        let id = MessageId::from_slice(id).ok()?.to_string();
        field::back_up(self.keys.private(key)?, &id, entry, envelope);
        Some(())
    }

    fn checkpoint(&self, value: &Bytes) -> Option<Vec<u8>> {
        let head = v1::CheckpointRecord::decode(value.clone()).ok();
        let mut head = head.filter(|head| head.log_signature.is_empty())?;
        let signature = self.keys.signatures(&head.text).next()?;
        head.log_signature = signature;
        Some(head.encode_to_vec())
    }

    /// Encodes `public`, followed by the sealed `whole` if that has more.
    fn sealed<R: Message + PartialEq>(&self, public: &R, whole: &R) -> Vec<u8> {
        let mut value = public.encode_to_vec();
        if public != whole {
            value.extend(sealed_or_omitted(&whole.encode_to_vec(), self.scope.cipher()));
        }
        value
    }

    fn replaced_document(&self, value: &Bytes) -> Option<Vec<u8>> {
        let whole = v1::Document::decode(value.clone()).ok()?;
        let mut public = whole.clone();
        // Without the passphrase, it then looks as it does once its secrets have been erased.
        public.visit_secrets(&mut |mut field| {
            if Secret::UNHASHED.contains(&field.kind)
                && let Some(secret) = field.value()
            {
                secret.clear();
            }
        });
        Some(self.sealed(&public, &whole))
    }

    fn link(&self, value: &Bytes) -> Option<Vec<u8>> {
        let whole = v1::PickupRecord {
            code: String::new(),
            session: Bytes::new(),
            session_until_ms: 0,
            // Repeating the last request would be granted without a code.
            last_request: 0,
            ..v1::PickupRecord::decode(value.clone()).ok()?
        };
        let mut public = whole.clone();
        public.registration.as_mut()?.secret.clear();
        Some(self.sealed(&public, &whole))
    }

    fn delivery(&self, value: &Bytes) -> Option<Vec<u8>> {
        let mut whole = v1::CertifiedRecord::decode(value.clone()).ok()?;
        if !certified::is_open(&whole) {
            // A salvage may lack a part of the log. The proof then cannot be written.
            let signed = self.keys.checkpoint_of(self.meta, &whole);
            whole.checkpoint = signed.ok().flatten().unwrap_or_default();
        }
        let mut public = whole.clone();
        if whole.state() != State::Released {
            public.key.clear();
        }
        Some(self.sealed(&public, &whole))
    }
}

fn public_half(value: &Bytes) -> Option<Vec<u8>> {
    let key = v1::TraceKeyRecord::decode(value.clone()).ok()?;
    let public = v1::TraceKeyRecord { public_key: evidence::public_key(&key)?.line(), seed: Bytes::new(), ..key };
    Some(public.encode_to_vec())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
