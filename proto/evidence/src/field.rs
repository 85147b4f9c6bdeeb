//! The `Relay-Trace` header field: a relay's signed record of how it received a message.
pub use crate::cover::{Coverage, Covered};

use crate::{Hash, SigningKey, hex, plain, record, sha256};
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
    BASE64.encode(&key.sign(format!("relay-trace:{}", value(field)).as_bytes()))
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
        let parts = parts(&key, &entry);
        Self {
            key,
            entry,
            envelope,
            parts,
        }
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
        self.unsigned(id, &[0; 32], &covered).len() + longest.len() + 2
    }

    /// Returns the signed and folded field with its line end, and the data to store for recreating
    /// it. The same `covered` always gives a field of the same length.
    pub fn write(&self, id: &str, covered: &Covered) -> (String, v1::RelayTrace) {
        let record = self.record_hash(id);
        let text = self.unsigned(id, &record, covered);
        let field = format!("{text}{}\r\n", signature(&self.key, &text));
        (field, self.trace(&record, covered))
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

    fn unsigned(&self, id: &str, record: &Hash, c: &Covered) -> String {
        let [before, behind] = &self.parts;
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

/// Returns the fixed text of the field before and after the message id.
fn parts(key: &SigningKey, e: &v1::EntryRecord) -> [String; 2] {
    let who = if e.submitter.is_empty() {
        "-".to_owned()
    } else {
        let hash = key.pseudonym("submitter", &e.submitter);
        hex(hash.get(..8).unwrap_or_default())
    };
    // Show only the kind of a rule other than Domain, because its name could identify the
    // submitter.
    let rule = match e.rule.split_once('/') {
        Some((kind, _)) if kind != "Domain" => kind,
        _ => &e.rule,
    };
    let before = format!(
        "{NAME}: v=1; k={}; t={};\r\n\tid=",
        key.public().id(),
        e.accepted_at_ms / 1000
    );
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
pub fn again(
    key: Arc<SigningKey>,
    id: &str,
    entry: &v1::EntryRecord,
    envelope: &v1::Envelope,
) -> Option<String> {
    let kept = entry.relay_trace.as_ref()?;
    let covered = Covered::from_record(kept)?;
    let entry = v1::EntryRecord {
        accepted_at_ms: kept.at_ms,
        ..entry.clone()
    };
    let seal = Seal::new(key, entry, envelope.clone());
    Some(value(&seal.field(id, &covered)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_recreated_from_its_stored_record() {
        let key = Arc::new(SigningKey::new("a", &[1; 32]).unwrap());
        let entry = v1::EntryRecord {
            accepted_at_ms: 5000,
            submitter: "ann".into(),
            ..Default::default()
        };
        let seal = Seal::new(key.clone(), entry.clone(), v1::Envelope::default());
        let covered = Covered::new(b"From: a\r\nBcc: b\r\n\r\nx", false);
        let (field, kept) = seal.write("0abc", &covered);
        // The message was accepted some time after its field was written.
        let entry = v1::EntryRecord {
            accepted_at_ms: 9000,
            relay_trace: Some(kept),
            ..entry
        };
        let found = again(key, "0abc", &entry, &v1::Envelope::default());
        assert_eq!(found, Some(value(&field)));
    }
}
