//! Reads a delivered message with another parser, and compares it with its record and its proof (INV-15).
use super::{Address, Site};
use data_encoding::HEXLOWER;
use mail_parser::{Message, MessageParser, MimeHeaders};
use sealane_evidence::{sha256, statement::lines};
use sealane_runtime::pem;
use sealane_wire::v1;

fn parse(text: &str) -> Message<'_> {
    MessageParser::new().parse(text).unwrap()
}

fn subtype<'a>(message: &'a Message<'_>) -> &'a str {
    message.content_type().and_then(|own| own.subtype()).unwrap_or_default()
}

/// Returns the DNS names of the keys in the DKIM-Signature fields.
fn dkim_keys(message: &Message<'_>) -> Vec<String> {
    let fields = message.headers_raw().filter(|(name, _)| *name == "DKIM-Signature");
    let name = |(_, value): (&str, &str)| {
        let tag = |name| value.split(';').find_map(|tag| tag.trim().strip_prefix(name)).unwrap();
        format!("{}._domainkey.{}", tag("s="), tag("d="))
    };
    fields.map(name).collect()
}

fn der(certificate: &str) -> Vec<u8> {
    pem::certificates(certificate.as_bytes()).unwrap()[0].to_vec()
}

impl Site {
    /// `sent` is the message for `to`, and `read` what its key makes of that.
    pub(super) fn judge_record(&self, to: Address, (sent, read): (&str, &str), record: &v1::Handling, statement: &str) {
        let sent = parse(sent);
        let read = parse(read);
        let recipient = (subtype(&sent) == "pkcs7-mime").then(|| der(&self.identities[to].0.certificate));
        let signer = (subtype(&read) == "signed").then(|| der(&self.signer.certificate));
        if let Some(signer) = &signer {
            let signature = read.parts.last().unwrap().contents();
            assert!(signature.windows(signer.len()).any(|bytes| bytes == signer));
        }
        let line = |name| lines(statement).find(|(own, _)| *own == name).map_or("", |(_, value)| value);
        for (certificate, key, name, verb) in [
            (recipient, &record.encryption, "encryption", "encrypted"),
            (signer, &record.signature, "signature", "signed"),
        ] {
            let fingerprint = certificate.map(|der| HEXLOWER.encode(&sha256(&der)));
            assert_eq!(key.as_ref().map(v1::AppliedKey::fingerprint_text), fingerprint);
            let claim = format!("smime {verb}");
            assert_eq!(statement.contains(&claim), fingerprint.is_some(), "{statement}");
            match fingerprint {
                Some(hash) => {
                    assert!(line(name).starts_with(&claim) && line(name).ends_with(&hash))
                }
                None => {
                    assert!(line(name).is_empty() || line(name).starts_with(&format!("not {verb}")))
                }
            }
        }
        let keys = dkim_keys(&sent);
        assert_eq!(record.dkim_keys, keys);
        if keys.is_empty() {
            assert!(line("dkim").starts_with("not signed by the relay: "), "{statement}")
        } else {
            assert_eq!(line("dkim"), format!("signed with {}", keys.join(", ")))
        }
    }
}
