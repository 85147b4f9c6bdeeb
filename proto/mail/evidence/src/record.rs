//! The full record of how a message was received: from whom, over which TLS, and by which rule. The
//! trace field contains only its hash.
use crate::{Hash, SigningKey, hex, plain};
use sealane_records::v1;

/// Returns the record's text, whose SHA-256 is the `rec` tag of the trace field. The second line is
/// a salt, so that the recipients cannot be guessed from the hash.
///
/// It has the envelope as the client gave it, because the field is signed before all Flow rules have
/// acted.
///
/// Once `message forget` has removed a recipient, the text no longer has that hash, and counts such
/// recipients instead of giving the salt. With the salt, `rec` would confirm a guess at their addresses.
pub fn text(key: &SigningKey, id: &str, e: &v1::EntryRecord, envelope: &v1::Envelope) -> String {
    with_salt(&salt(key, id), id, e, envelope)
}

/// Like [`text`], for a message from a backup, whose salt is stored.
pub fn restored(id: &str, e: &v1::EntryRecord, envelope: &v1::Envelope) -> String {
    let salt = e.backup.as_ref().map(|facts| &facts.record_salt[..]);
    with_salt(salt.unwrap_or_default(), id, e, envelope)
}

pub(crate) fn salt(key: &SigningKey, id: &str) -> Hash {
    key.pseudonym("record", id)
}

fn with_salt(salt: &[u8], id: &str, e: &v1::EntryRecord, envelope: &v1::Envelope) -> String {
    let mut text = String::with_capacity(1024);
    text += "sealane-record/v1\n";
    let mut line = |name: &str, value: &str| {
        for part in [name, ": ", &plain(value, &[]), "\n"] {
            text += part;
        }
    };
    match forgotten(envelope) {
        0 => line("salt", &hex(salt)),
        count => line("forgotten-recipients", &count.to_string()),
    }
    line("id", id);
    line("from", e.original_sender().unwrap_or(&envelope.reverse_path));
    for r in envelope.requested_recipients().filter(|r| !r.is_forgotten()) {
        line("to", &r.mailbox);
    }
    line("listener", &e.listener);
    line("peer", &e.peer);
    line("helo", &e.helo);
    line("tls", &tls(e.tls.as_ref(), " "));
    let facts = e.tls.as_ref();
    line("server-name", facts.map_or("", |t| &t.server_name));
    let certificate = facts.map(|t| hex(&t.peer_certificate_sha256));
    line("client-certificate", &certificate.unwrap_or_default());
    line("submitter", &e.submitter);
    line("rule", &e.rule);
    line("policy-revision", &e.policy_revision.to_string());
    line("relay", &e.relay);
    text
}

/// Returns the number of the record's recipients that `message forget` has removed.
pub(crate) fn forgotten(envelope: &v1::Envelope) -> usize {
    let requested = envelope.requested_recipients();
    requested.filter(|r| r.is_forgotten()).count()
}

/// Formats the TLS version, cipher suite and key exchange group, separated by `between`.
pub(crate) fn tls(facts: Option<&v1::TlsFacts>, between: &str) -> String {
    let words = facts.map(|t| [t.version.as_str(), &t.cipher, &t.group]);
    let words = words.iter().flatten().filter(|word| !word.is_empty());
    words.copied().collect::<Vec<_>>().join(between)
}
