//! The outcome of a delivery: the text that goes into the log when a recipient gets a final result.
//!
//! The format must never change, because all replicas hash these bytes into the same Merkle tree.
//! The text is not stored, but written again from the message's history when a proof needs it.
mod path;

pub use path::Path;

use crate::{
    Covered, Hash,
    checkpoint::Head,
    hex, merkle, plain, record, sha256,
    statement::{date, manifest},
};
use aws_lc_rs::digest::{Context, SHA256};
use sealane_records::v1::{self, recipient_record::State};
use sealane_types::MessageId;
use std::fmt;

/// The state of one recipient after a delivery attempt.
#[derive(Debug, Clone, Copy)]
pub struct Outcome<'a> {
    /// The recipient's index in the envelope.
    pub recipient: u32,
    /// Only delivered, failed and expired are final.
    pub state: State,
    /// The time of the last attempt, in milliseconds since 1970.
    pub at_ms: u64,
    /// The reply or the local error that ended that attempt.
    pub reply: Option<&'a v1::Reply>,
    /// The TLS session of that attempt.
    pub tls: Option<&'a v1::TlsFacts>,
}

/// Writes the outcomes of one message.
pub struct Writer<'a> {
    salt_key: &'a [u8],
    id: MessageId,
    recipients: &'a [v1::Recipient],
    /// The lines about the message, with which the text of every recipient begins.
    message: String,
    /// The leaf hash up to the end of `message`, so that those lines are hashed only once.
    hashed: Context,
}

impl fmt::Debug for Writer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Writer({})", self.id)
    }
}

fn line(text: &mut String, name: &str, value: &str) {
    if !value.is_empty() {
        for part in [name, ": ", &plain(value, &[]), "\n"] {
            text.push_str(part);
        }
    }
}

impl<'a> Writer<'a> {
    /// Creates the writer. Salts are derived from the secret `salt_key`, so that nobody can guess
    /// another recipient from a hash in a proof.
    pub fn new(salt_key: &'a [u8], id: MessageId, envelope: &'a v1::Envelope, entry: &v1::EntryRecord) -> Self {
        let mut message = "sealane-outcome/v1\n".to_owned();
        let mut add = |name: &str, value: &str| line(&mut message, name, value);
        add("id", &id.to_string());
        add("message-id", &entry.message_id);
        add("from", &format!("<{}>", envelope.reverse_path));
        for (name, value) in manifest(entry) {
            add(name, &value);
        }
        add("accepted", &date(entry.accepted_at_ms));
        if let Some(covered) = entry.relay_trace.as_ref().and_then(Covered::from_record) {
            add("c", &covered.coverage.to_string());
            add("hh", &hex(&covered.content));
            add("bh", &hex(&covered.body));
            add("xh", &covered.extra.map(|h| hex(&h)).unwrap_or_default());
        }
        let mut hashed = Context::new(&SHA256);
        // The prefix of a leaf (RFC 6962 section 2.1).
        hashed.update(&[0]);
        hashed.update(message.as_bytes());
        Self { salt_key, id, recipients: &envelope.recipients, message, hashed }
    }

    /// Returns the text of an outcome, or `None` if it is not final.
    pub fn text(&self, outcome: &Outcome<'_>) -> Option<String> {
        Some(self.message.clone() + &self.recipient_lines(outcome)?)
    }

    /// Returns the leaf hash of [`Self::text`].
    pub fn leaf(&self, outcome: &Outcome<'_>) -> Option<Hash> {
        let mut hashed = self.hashed.clone();
        hashed.update(self.recipient_lines(outcome)?.as_bytes());
        hashed.finish().as_ref().try_into().ok()
    }

    fn recipient_lines(&self, outcome: &Outcome<'_>) -> Option<String> {
        let state = match outcome.state {
            State::Delivered => "delivered",
            State::Failed => "failed",
            State::Expired => "expired",
            _ => return None,
        };
        let index = usize::try_from(outcome.recipient).ok()?;
        let mut text = String::new();
        let mut add = |name: &str, value: &str| line(&mut text, name, value);
        add("to", &self.recipients.get(index)?.mailbox);
        add("state", state);
        add("at", &date(outcome.at_ms));
        if let Some(reply) = outcome.reply {
            add("taken-by", &reply.remote);
            add("protection", reply.stated_protection());
            add("reply", &self.reply(reply));
            // No reply has a letter before cluster version 16.
            if let Some(letter) = reply.letter.as_ref().filter(|letter| !letter.is_open()) {
                add("letter-state", letter.state().name());
            }
        }
        if let Some(tls) = outcome.tls {
            add("over", &record::tls(Some(tls), " "));
            add("verification", &tls.verification);
            add("certificate-sha256", &hex(&tls.peer_certificate_sha256));
        }
        let number = outcome.recipient.to_be_bytes();
        let salt = [self.salt_key, &self.id.as_bytes()[..], &number[..]].concat();
        add("salt", &hex(&sha256(&salt)));
        Some(text)
    }

    fn reply(&self, reply: &v1::Reply) -> String {
        // One reply may answer for several recipients and name any of them. Unlike a statement, this
        // text cannot be shortened later for a proof about only one.
        let may_name_another = self.recipients.len() > 1 && reply.text.contains('@');
        let code = (reply.code > 0).then(|| reply.code.to_string());
        let text = if may_name_another { "" } else { &*reply.text };
        let mut words = vec![code.as_deref().unwrap_or_default(), &*reply.enhanced, text];
        words.retain(|word| !word.is_empty());
        words.join(" ")
    }
}

/// An outcome with all that shows when it existed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stamped {
    /// The text of the outcome.
    pub text: String,
    /// The text of the [`Path`] from the outcome to the root in `checkpoint`.
    pub path: String,
    /// The text of a checkpoint, without signatures.
    pub checkpoint: String,
    /// The RFC 3161 time-stamp token over `checkpoint`, in DER.
    pub token: Vec<u8>,
}

impl Stamped {
    /// Whether the checkpoint covers the text. The token is not examined.
    pub fn is_in_checkpoint(&self) -> bool {
        let root = path::follow(merkle::leaf(self.text.as_bytes()), &self.path);
        Head::parse(&self.checkpoint).is_some_and(|head| Some(head.root) == root)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn envelope(mailboxes: &[&str]) -> v1::Envelope {
        let recipients =
            mailboxes.iter().map(|mailbox| v1::Recipient { mailbox: (*mailbox).to_owned(), ..Default::default() });
        v1::Envelope { reverse_path: "ann@a.example".into(), recipients: recipients.collect(), ..Default::default() }
    }

    fn text(envelope: &v1::Envelope, state: State) -> Option<String> {
        let entry = v1::EntryRecord {
            message_id: "1@a.example".into(),
            accepted_at_ms: 1_700_000_000_000,
            relay_trace: Some(v1::RelayTrace {
                hashes: [[0_u8; 32], [1; 32], [2; 32], [3; 32]].concat().into(),
                covers: format!("all;xh={}", "04".repeat(32)),
                ..Default::default()
            }),
            manifest: Some(Box::new(v1::Manifest {
                subject: "Notice\nstate: forged".into(),
                attachments: vec![v1::ManifestAttachment {
                    name: "a b.pdf".into(),
                    size: 7,
                    sha256: vec![5; 2].into(),
                }],
                incomplete: false,
            })),
            ..Default::default()
        };
        let reply = v1::Reply {
            code: 250,
            enhanced: "2.0.0".into(),
            text: "for eve@e.example".into(),
            remote: "mx.b.example".into(),
            protection: "smime signed".into(),
            ..Default::default()
        };
        let tls = v1::TlsFacts {
            version: "TLSv1.3".into(),
            group: "X25519".into(),
            verification: "webpki".into(),
            peer_certificate_sha256: vec![6; 2].into(),
            ..Default::default()
        };
        let outcome = Outcome { recipient: 0, state, at_ms: 1_700_000_001_250, reply: Some(&reply), tls: Some(&tls) };
        let id = MessageId::from_slice(&[1; 16]).unwrap();
        let writer = Writer::new(&[7; 32], id, envelope, &entry);
        let text = writer.text(&outcome);
        let leaf = text.as_ref().map(|text| merkle::leaf(text.as_bytes()));
        assert_eq!(writer.leaf(&outcome), leaf);
        text
    }

    #[test]
    fn the_text_of_an_outcome_never_changes() {
        let [hh, bh, xh] = ["02", "03", "04"].map(|byte| byte.repeat(32));
        let expected = format!(
            "sealane-outcome/v1\nid: 040g2081040g2081040g208104\nmessage-id: 1@a.example\n\
             from: <ann@a.example>\nsubject: Notice?state: forged\nattachment: 0505 7 a b.pdf\n\
             attachments: complete\naccepted: 2023-11-14T22:13:20Z\nc: all\nhh: {hh}\nbh: {bh}\n\
             xh: {xh}\nto: bob@b.example\nstate: delivered\nat: 2023-11-14T22:13:21.25Z\n\
             taken-by: mx.b.example\nprotection: smime signed\nreply: 250 2.0.0 for eve@e.example\n\
             over: TLSv1.3 X25519\nverification: webpki\ncertificate-sha256: 0606\n\
             salt: 766c10c2965377235e35e43859256207c6d56cf000f3f350da27bcaaa0e94150\n"
        );
        let one = envelope(&["bob@b.example"]);
        assert_eq!(text(&one, State::Delivered), Some(expected));
        assert_eq!(text(&one, State::Waiting), None);
    }

    #[test]
    fn an_outcome_names_no_other_recipient() {
        let two = envelope(&["bob@b.example", "eve@e.example"]);
        let text = text(&two, State::Delivered).unwrap();
        assert!(text.contains("\nreply: 250 2.0.0\n") && !text.contains("eve@"));
    }
}
