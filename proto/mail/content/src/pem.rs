//! Privacy-Enhanced Mail (RFC 1421), with current algorithms in addition to the original ones.
//!
//! RFC 1423 leaves room for other algorithms. These are supported: `SHA256`, `SHA384` and `SHA512`
//! with `RSA`, `ECDSA-P256` or `ED25519`, and `AES-256-GCM`. Certificates must chain to the
//! configured roots instead of the single root of RFC 1422.
use crate::{
    ContentFormat, Encrypted, Finding, Signature, Signed,
    armor::{self, PRIVACY_ENHANCED},
    base64, certificate,
    digest::Hash,
    keys::{Padding, PublicKey, Verification},
    legacy_rsa, oid,
    smime::{self, Context},
};

/// The maximum number of fields in one PEM message. Each recipient takes two.
const MAX_FIELDS: usize = 10_000;

/// A parsed PEM message. Its fields have no white space and keep their order, because a field
/// belongs to the originator or recipient before it.
pub(crate) struct Message {
    fields: Vec<(String, String)>,
    text: Vec<u8>,
}

/// Checks a text that begins and ends with the boundary lines of a PEM message.
pub(crate) fn check(text: &[u8], context: Context<'_>) -> Finding {
    let signed = |signature| Finding::signed(ContentFormat::Pem, signature);
    let Some(message) = read(text) else {
        return signed(Signature::new(Signed::Permerror, "the PEM message cannot be read"));
    };
    let kind = message.single_field("proc-type").unwrap_or_default().to_ascii_uppercase();
    // The SEC's EDGAR system wrote version 2001.
    let kind = kind.strip_prefix("4,").or(kind.strip_prefix("2001,"));
    match kind {
        Some("MIC-CLEAR") => signed(signature(&message, &message.text, context)),
        Some("MIC-ONLY") => signed(match base64::decode(&message.text) {
            Some(text) => signature(&message, &text, context),
            None => Signature::new(Signed::Permerror, "the text of the PEM message is not base64"),
        }),
        Some("ENCRYPTED") => {
            let info = message.single_field("dek-info").unwrap_or_default().to_ascii_uppercase();
            if info.starts_with("AES-256-GCM,") {
                Finding::encrypted(ContentFormat::Pem, Encrypted::Yes, "encrypted, and changes would be noticed")
            } else {
                let why = "encrypted with a cipher that is broken: AES-256-GCM is needed";
                Finding::encrypted(ContentFormat::Pem, Encrypted::Weak, why)
            }
        }
        Some("CRL" | "CRL-RETRIEVAL-REQUEST") => {
            signed(Signature::new(Signed::None, "it is about revoked certificates and protects nothing"))
        }
        _ => signed(Signature::new(Signed::Permerror, "Proc-Type is missing or unknown")),
    }
}

pub(crate) fn read(text: &[u8]) -> Option<Message> {
    let mut lines = armor::lines(text);
    armor::is_mark(lines.next()?, "BEGIN", PRIVACY_ENHANCED).then_some(())?;
    let mut fields: Vec<(String, String)> = Vec::new();
    loop {
        let line = lines.next()?;
        // A message about CRLs has no text, and no empty line after its fields.
        if armor::is_mark(line, "END", PRIVACY_ENHANCED) {
            let text = Vec::new();
            return lines.next().is_none().then_some(Message { fields, text });
        }
        let line = std::str::from_utf8(line).ok()?;
        let blanks = [' ', '\t'];
        let clean = |text: &str| text.replace(blanks, "");
        if line.trim().is_empty() {
            break;
        }
        if line.starts_with(blanks) {
            // The line continues the previous field (RFC 1421 section 4.6).
            fields.last_mut()?.1.push_str(&clean(line));
        } else if fields.len() == MAX_FIELDS {
            return None;
        } else {
            let (name, value) = line.split_once(':')?;
            fields.push((clean(name).to_ascii_lowercase(), clean(value)));
        }
    }
    let mut text = Vec::new();
    loop {
        let line = lines.next()?;
        if armor::is_mark(line, "END", PRIVACY_ENHANCED) {
            break;
        }
        // A line that begins with a hyphen is escaped with "- " (RFC 934).
        let line = match line.strip_prefix(b"- ") {
            Some(line) => line,
            None if line.starts_with(b"-") => return None,
            None => line,
        };
        text.extend_from_slice(line);
        text.extend_from_slice(b"\r\n");
    }
    lines.next().is_none().then_some(Message { fields, text })
}

impl Message {
    pub(crate) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        let found = self.fields.iter().filter(move |(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Returns the value of a field that occurs exactly once.
    pub(crate) fn single_field(&self, name: &str) -> Option<&str> {
        let mut all = self.all(name);
        let first = all.next();
        first.filter(|_| all.next().is_none())
    }
}

fn signature(message: &Message, text: &[u8], context: Context<'_>) -> Signature {
    let parts: Vec<&str> = message.single_field("mic-info").unwrap_or_default().splitn(3, ',').collect();
    let [digest, algorithm, value] = parts[..] else {
        return Signature::new(Signed::Permerror, "there is not exactly one MIC-Info field with three parts");
    };
    let Some(value) = base64::decode(value.as_bytes()) else {
        return Signature::new(Signed::Permerror, "the signature in MIC-Info is not base64");
    };
    let decoded = |field: &str| base64::decode(message.single_field(field)?.as_bytes());
    let certificate = decoded("originator-certificate");
    let key = match (&certificate, decoded("originator-key-asymmetric")) {
        (Some(certificate), _) => smime::public_key(certificate),
        (None, Some(key)) => PublicKey::from_spki(&key),
        (None, None) => {
            let why = "the signer's certificate is missing: it belongs into Originator-Certificate";
            return Signature::new(Signed::Neutral, why);
        }
    };
    let Ok(key) = key else {
        return Signature::new(Signed::Permerror, "the signer's key cannot be read");
    };
    let broken = || Signature::new(Signed::Fail, "the content was changed, or the signature is forged");
    let hash = match digest.to_ascii_uppercase().as_str() {
        "SHA256" => Hash::Sha256,
        "SHA384" => Hash::Sha384,
        "SHA512" => Hash::Sha512,
        name @ ("RSA-MD5" | "RSA-MD2") => {
            let id = if name == "RSA-MD5" { oid::MD5 } else { oid::MD2 };
            return match legacy_rsa::verify(&key, id, text, &value) {
                Some(false) => broken(),
                Some(true) => Signature::new(
                    Signed::Policy,
                    format!("the signature holds, but {name} can be forged: SHA256 is needed"),
                ),
                None => Signature::new(Signed::Policy, format!("{name} can be forged: SHA256 is needed")),
            };
        }
        _ => {
            return Signature::new(Signed::Neutral, format!("the digest {digest} in MIC-Info is not known"));
        }
    };
    let is_named = match &key {
        PublicKey::Rsa(_) => algorithm.eq_ignore_ascii_case("RSA"),
        PublicKey::Ec(..) => algorithm.to_ascii_uppercase().starts_with("ECDSA-P"),
        PublicKey::Ed25519(_) => algorithm.eq_ignore_ascii_case("ED25519"),
        PublicKey::Other => false,
    };
    if !is_named {
        return Signature::new(Signed::Permerror, format!("the signer's key is not one for {algorithm}"));
    }
    match key.verify(hash, Padding::Pkcs1, text, &value) {
        Verification::Invalid => broken(),
        Verification::Refused(why) => Signature::new(Signed::Policy, format!("the signature is not accepted: {why}")),
        Verification::Valid => {
            let Some(certificate) = &certificate else {
                return Signature::new(Signed::Neutral, "the signature holds, but no certificate says whose it is");
            };
            let issuers: Vec<Vec<u8>> =
                message.all("issuer-certificate").filter_map(|text| base64::decode(text.as_bytes())).collect();
            let issuers: Vec<&[u8]> = issuers.iter().map(Vec::as_slice).collect();
            let Context { trust, sender, now } = context;
            certificate::evaluate(certificate, &issuers, trust, sender, now)
        }
    }
}
