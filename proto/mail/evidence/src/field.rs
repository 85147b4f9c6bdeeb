//! The `Relay-Trace` header field: a relay's signed record of how it received a message.
pub use crate::cover::{Coverage, Covered};

use crate::{Hash, PublicKey, SigningKey, hex, plain, record, sha256};
use data_encoding::{BASE64, HEXLOWER};
use sealane_records::v1;
use std::{borrow::Cow, sync::Arc};

/// The name of the header field.
pub const NAME: &str = "Relay-Trace";

/// Returns a text without its white space.
pub(crate) fn strip_white_space(text: &[u8]) -> String {
    let mut squeezed = String::from_utf8_lossy(text).into_owned();
    squeezed.retain(|c| !matches!(c, ' ' | '\t' | '\r' | '\n'));
    squeezed
}

/// Looks up a tag in a field value without white space.
pub fn tag<'v>(value: &'v str, name: &str) -> Option<&'v str> {
    let mut tags = value.split(';').filter_map(|tag| tag.split_once('='));
    tags.find(|(n, _)| *n == name).map(|(_, value)| value)
}

/// Signs a field that is written up to `s=`, and returns the value of that tag.
pub(crate) fn signature(key: &SigningKey, field: &str) -> String {
    BASE64.encode(&key.sign(signing_input(field).as_bytes()))
}

fn signing_input(field: &str) -> String {
    format!("relay-trace:{}", value(field))
}

/// Splits a field value without white space into the signing input and the Base64 signature. The
/// signing input is the field's name and everything up to and including `s=`.
pub(crate) fn signed(value: &str) -> Option<(Vec<u8>, &str)> {
    let at = value.rfind(";s=")? + 3;
    let (text, signature) = value.split_at_checked(at)?;
    Some((format!("relay-trace:{text}").into_bytes(), signature))
}

/// A writer and signer of one message's trace field.
#[derive(Debug, Clone)]
pub struct Seal {
    key: Arc<SigningKey>,
    entry: v1::EntryRecord,
    envelope: v1::Envelope,
    /// The fixed text of the field before and after the message id.
    parts: [String; 2],
}

impl Seal {
    /// Creates the writer. Only the reverse-path and recipient mailboxes of `envelope` are used.
    pub fn new(key: Arc<SigningKey>, entry: v1::EntryRecord, envelope: v1::Envelope) -> Self {
        let parts = parts(key.public(), &pseudonym(&key, &entry), &entry);
        Self { key, entry, envelope, parts }
    }

    /// Returns the maximum length of the field in bytes.
    pub fn room(&self, id: &str) -> usize {
        let covered = Covered {
            coverage: Coverage::First(u64::MAX),
            trace_fields: [0; 32],
            content: [0; 32],
            body: [0; 32],
            extra: Some([0; 32]),
        };
        let longest = BASE64.encode(&[0; 64]);
        unsigned(&self.parts, id, &[0; 32], &covered).len() + longest.len() + 2
    }

    /// Returns the signed and folded field with its line end, and the data to store for recreating
    /// it. The same `covered` always gives a field of the same length.
    pub fn write(&self, id: &str, covered: &Covered) -> (String, v1::RelayTrace) {
        let record = self.record_hash(id);
        let field = self.signed(id, &record, covered);
        (field, self.trace(&record, covered))
    }

    fn signed(&self, id: &str, record: &Hash, covered: &Covered) -> String {
        let text = unsigned(&self.parts, id, record, covered);
        format!("{text}{}\r\n", signature(&self.key, &text))
    }

    /// Returns the data to store for recreating the field, without signing anything.
    pub fn kept(&self, id: &str, covered: &Covered) -> v1::RelayTrace {
        self.trace(&self.record_hash(id), covered)
    }

    fn record_hash(&self, id: &str) -> Hash {
        sha256(record::text(&self.key, id, &self.entry, &self.envelope).as_bytes())
    }

    fn trace(&self, record: &Hash, covered: &Covered) -> v1::RelayTrace {
        let hashes = [*record, covered.trace_fields, covered.content, covered.body];
        v1::RelayTrace {
            key: self.key.public().number(),
            at_ms: self.entry.accepted_at_ms,
            hashes: hashes.concat().into(),
            covers: covered.covers(),
        }
    }

    /// Like [`Self::write`], but returns only the field.
    pub fn field(&self, id: &str, covered: &Covered) -> String {
        self.write(id, covered).0
    }
}

/// Returns a field up to `s=`, given its fixed text before and after the message id.
fn unsigned([before, behind]: &[String; 2], id: &str, record: &Hash, c: &Covered) -> String {
    let hashes = 5 * (64 + 8);
    let mut text = String::with_capacity(before.len() + id.len() + behind.len() + hashes + 32);
    text += before;
    text += &word(id);
    text += behind;
    HEXLOWER.encode_append(record, &mut text);
    text += ";\r\n\t";
    c.write_tags(&mut text);
    text += "s=";
    text
}

/// Makes `text` safe as a tag value. Spaces, separators and non-ASCII characters become `?`, the
/// latter because they would require SMTPUTF8. An empty value becomes `-`.
fn word(text: &str) -> Cow<'_, str> {
    match plain(text, &[' ', ';', '=']) {
        word if word.is_empty() => "-".into(),
        word if word.is_ascii() => word,
        word => word.replace(|c: char| !c.is_ascii(), "?").into(),
    }
}

/// Returns the value of the tag `who`.
fn pseudonym(key: &SigningKey, e: &v1::EntryRecord) -> String {
    if e.submitter.is_empty() {
        return "-".to_owned();
    }
    let hash = key.pseudonym("submitter", &e.submitter);
    hex(hash.get(..8).unwrap_or_default())
}

/// Returns the fixed text of the field before and after the message id.
fn parts(key: &PublicKey, who: &str, e: &v1::EntryRecord) -> [String; 2] {
    // Show only the kind of a rule other than Domain, because its name could identify the
    // submitter.
    let rule = match e.rule.split_once('/') {
        Some((kind, _)) if kind != "Domain" => kind,
        _ => &e.rule,
    };
    let before = format!("{NAME}: v=1; k={}; t={};\r\n\tid=", key.id(), e.accepted_at_ms / 1000);
    let behind = format!(
        "; in={}; tls={};\r\n\twho={who}; rule={}@{};\r\n\trec=",
        word(&e.listener),
        word(&record::tls(e.tls.as_ref(), "/")),
        word(rule),
        e.policy_revision
    );
    [before, behind]
}

/// Returns the value of a field, with all white space removed.
fn value(field: &str) -> String {
    let (_, value) = field.split_once(':').unwrap_or_default();
    strip_white_space(value.as_bytes())
}

/// Recreates the value of a message's trace field, without white space, from its stored record.
/// `key` must be the key that signed the original.
pub fn again(key: Arc<SigningKey>, id: &str, entry: &v1::EntryRecord, envelope: &v1::Envelope) -> Option<String> {
    let kept = entry.relay_trace.as_ref()?;
    let covered = Covered::from_record(kept)?;
    let entry = v1::EntryRecord { accepted_at_ms: kept.at_ms, ..entry.clone() };
    let seal = Seal::new(key, entry, envelope.clone());
    // A record that has lost a recipient no longer has the hash that was signed.
    let record = match record::forgotten(envelope) {
        0 => seal.record_hash(id),
        _ => *kept.hashes.first_chunk()?,
    };
    Some(value(&seal.signed(id, &record, &covered)))
}

/// Recreates a field up to `s=` from the stored hashes.
fn unsigned_again(key: &PublicKey, who: &str, id: &str, entry: &v1::EntryRecord) -> Option<String> {
    let kept = entry.relay_trace.as_ref()?;
    let entry = v1::EntryRecord { accepted_at_ms: kept.at_ms, ..entry.clone() };
    let record = kept.hashes.first_chunk()?;
    let covered = Covered::from_record(kept)?;
    Some(unsigned(&parts(key, who, &entry), id, record, &covered))
}

/// Adds to `entry` what its record and its field need of the private `key` that signed them, so that
/// [`restored`] and [`record::restored`] can write them without it. These values are of no use for any
/// other message.
pub fn back_up(key: &SigningKey, id: &str, entry: &mut v1::EntryRecord, envelope: &v1::Envelope) {
    let who = pseudonym(key, entry);
    let Some(text) = unsigned_again(key.public(), &who, id, entry) else {
        return;
    };
    let facts = entry.backup.get_or_insert_default();
    facts.trace_signature = key.sign(signing_input(&text).as_bytes()).to_vec().into();
    facts.submitter_pseudonym = who;
    if record::forgotten(envelope) == 0 {
        facts.record_salt = record::salt(key, id).to_vec().into();
    }
}

/// Like [`again`], for a message from a backup. `key` is the public half of the key that signed.
pub fn restored(key: &PublicKey, id: &str, entry: &v1::EntryRecord) -> Option<String> {
    let facts = entry.backup.as_ref()?;
    let text = unsigned_again(key, &facts.submitter_pseudonym, id, entry)?;
    let is_valid = key.verify(signing_input(&text).as_bytes(), &facts.trace_signature);
    is_valid.then(|| value(&text) + &BASE64.encode(&facts.trace_signature))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_recreated_from_its_stored_record() {
        let key = Arc::new(SigningKey::new("a", &[1; 32]).unwrap());
        let entry = v1::EntryRecord { accepted_at_ms: 5000, submitter: "ann".into(), ..Default::default() };
        let seal = Seal::new(key.clone(), entry.clone(), v1::Envelope::default());
        let covered = Covered::new(b"From: a\r\nBcc: b\r\n\r\nx", false);
        let (field, kept) = seal.write("0abc", &covered);
        // The message was accepted some time after its field was written.
        let entry = v1::EntryRecord { accepted_at_ms: 9000, relay_trace: Some(kept), ..entry };
        let found = again(key, "0abc", &entry, &v1::Envelope::default());
        assert_eq!(found, Some(value(&field)));
    }

    #[test]
    fn a_backup_recreates_the_field_and_the_record_without_the_private_key() {
        let key = Arc::new(SigningKey::new("a", &[1; 32]).unwrap());
        let envelope = v1::Envelope::default();
        let mut entry = v1::EntryRecord { accepted_at_ms: 5000, submitter: "ann".into(), ..Default::default() };
        let seal = Seal::new(key.clone(), entry.clone(), envelope.clone());
        let (field, kept) = seal.write("0abc", &Covered::new(b"From: a\r\n\r\nx", false));
        entry.relay_trace = Some(kept);
        entry.accepted_at_ms = 9000;
        assert_eq!(restored(key.public(), "0abc", &entry), None);
        back_up(&key, "0abc", &mut entry, &envelope);
        assert_eq!(restored(key.public(), "0abc", &entry), Some(value(&field)));
        let text = record::text(&key, "0abc", &entry, &envelope);
        assert_eq!(record::restored("0abc", &entry, &envelope), text);
        assert_eq!(restored(key.public(), "0abd", &entry), None, "another message");
    }

    #[test]
    fn a_field_outlives_a_forgotten_recipient_whom_the_record_cannot_confirm() {
        let key = Arc::new(SigningKey::new("a", &[1; 32]).unwrap());
        let recipients = ["ann@a.example", "bob@b.example"]
            .map(|mailbox| v1::Recipient { mailbox: mailbox.into(), ..Default::default() });
        let mut envelope = v1::Envelope { recipients: recipients.into(), ..Default::default() };
        let mut entry = v1::EntryRecord::default();
        let seal = Seal::new(key.clone(), entry.clone(), envelope.clone());
        let (field, kept) = seal.write("0abc", &Covered::new(b"From: a\r\n\r\nx", false));
        entry.relay_trace = Some(kept);
        envelope.recipients[0] = v1::Recipient::default();
        let text = record::text(&key, "0abc", &entry, &envelope);
        let start = "sealane-record/v1\nforgotten-recipients: 1\nid: 0abc\nfrom: \nto: bob@b.example\nl";
        assert!(text.starts_with(start), "{text}");
        assert_eq!(again(key, "0abc", &entry, &envelope), Some(value(&field)));
    }
}
