//! The full record of how a message was received: from whom, over which TLS, and by which rule. The
//! trace field contains only its hash.
use crate::{SigningKey, hex, plain};
use sealane_records::v1;

/// Returns the record's text, whose SHA-256 is the `rec` tag of the trace field. The second line is
/// a salt, so that the recipients cannot be guessed from the hash.
///
/// It has the envelope as the client gave it, because the field is signed before all Flow rules have
/// acted.
pub fn text(key: &SigningKey, id: &str, e: &v1::EntryRecord, envelope: &v1::Envelope) -> String {
    let mut text = String::with_capacity(1024);
    text += "sealane-record/v1\n";
    let mut line = |name: &str, value: &str| {
        for part in [name, ": ", &plain(value, &[]), "\n"] {
            text += part;
        }
    };
    line("salt", &hex(&key.pseudonym("record", id)));
    line("id", id);
    line(
        "from",
        e.original_sender().unwrap_or(&envelope.reverse_path),
    );
    for r in envelope.requested_recipients() {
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

/// Formats the TLS version, cipher suite and key exchange group, separated by `between`.
pub(crate) fn tls(facts: Option<&v1::TlsFacts>, between: &str) -> String {
    let words = facts.map(|t| [t.version.as_str(), &t.cipher, &t.group]);
    let words = words.iter().flatten().filter(|word| !word.is_empty());
    words.copied().collect::<Vec<_>>().join(between)
}
