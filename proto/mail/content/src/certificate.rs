//! Decides who owns a certificate and whether it may sign mail (RFC 8550, RFC 5280).
mod authority;
mod constraints;
mod extensions;
mod name;
mod parsed;
mod path;
pub(crate) mod signature;

pub(crate) use authority::Authority;
pub(crate) use extensions::{Extension, KeyUsage, full_names};
pub(crate) use name::Name;
pub(crate) use parsed::Certificate;

use crate::{Signature, Signed, Trust, ber, oid};
use path::{Purpose, Rejection};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName};

/// Certificates of a message that are considered as issuers. Chains have about five.
const MAX_INTERMEDIATES: usize = 50;
/// Bytes of a certificate in a message; usual ones have about 2 KiB. x509-parser takes many times
/// that in memory, and quadratic time to print an object identifier.
const MAX_CERTIFICATE_BYTES: usize = 32 << 10;

/// Judges the certificate of a signature that verifies. `others` are the certificates that came
/// with it, `sender` is the address in From, and `now` is in seconds since 1970.
pub(crate) fn evaluate(
    certificate: &[u8],
    others: &[&[u8]],
    trust: &Trust,
    sender: Result<&str, &'static str>,
    now: u64,
) -> Signature {
    if certificate.len() > MAX_CERTIFICATE_BYTES {
        let why = "the signer's certificate is larger than 32 KiB";
        return Signature::new(Signed::Permerror, why);
    }
    let Ok(signer) = Certificate::parse(certificate) else {
        return Signature::new(Signed::Permerror, "the signer's certificate cannot be read");
    };
    let answer = |result, why: &str| Signature::new(result, why).by(signer.owner());
    if trust.roots.is_empty() {
        let why = "no issuer is trusted: its certificate proves nothing";
        return answer(Signed::Neutral, why);
    }
    let others = intermediates(others);
    let time = i64::try_from(now).unwrap_or(i64::MAX);
    let revocations = match path::validate(&signer, &others, trust, time, Purpose::Mail) {
        Ok(path) => path.list.map(|list| list.describe(now)),
        Err(Rejection::Refused(why)) => return answer(Signed::Policy, &why),
        Err(Rejection::Untrusted) => {
            let why = "its certificate has no trusted issuer";
            return answer(Signed::Neutral, why);
        }
    };
    if !signer.allows(KeyUsage::DigitalSignature) && !signer.allows(KeyUsage::NonRepudiation) {
        let why = "the signer's certificate is not for signatures: its keyUsage lacks digitalSignature";
        return answer(Signed::Policy, why);
    }
    let sender = match sender {
        Ok(sender) => sender,
        Err(why) => return answer(Signed::Policy, &format!("the signature holds, but {why}")),
    };
    let mut addresses = signer.addresses.iter();
    match addresses.find(|address| trust.signer.accepts(address, sender)) {
        Some(address) => {
            Signature { revocations, ..Signature::new(Signed::Pass, "the signature holds").by(address.clone()) }
        }
        None => answer(Signed::Policy, &format!("the signer is not {sender}, the author of the message")),
    }
}

fn intermediates(others: &[&[u8]]) -> Vec<Certificate> {
    let others = others.iter().filter(|der| der.len() <= MAX_CERTIFICATE_BYTES).take(MAX_INTERMEDIATES);
    others.flat_map(|der| Certificate::parse(der)).collect()
}

/// Returns a path for mail from `certificate` to a trusted one, through `others`, that is valid at `now`.
pub(crate) fn valid_path(certificate: &[u8], others: &[&[u8]], trust: &Trust, now: u64) -> Option<Vec<Certificate>> {
    let certificate = Some(certificate).filter(|der| der.len() <= MAX_CERTIFICATE_BYTES)?;
    let certificate = Certificate::parse(certificate).ok()?;
    let others = intermediates(others);
    let time = i64::try_from(now).unwrap_or(i64::MAX);
    let path = path::validate(&certificate, &others, trust, time, Purpose::Mail).ok()?;
    Some(path.certificates.into_iter().cloned().collect())
}

/// Returns the owner's mail addresses: first those in subjectAltName, then those in the subject
/// (RFC 8550 section 3).
pub(crate) fn names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let alternatives = certificate.subject_alternative_name().ok().flatten();
    let alternatives = || alternatives.iter().flat_map(|a| &a.value.general_names);
    let ascii = alternatives().filter_map(|name| match name {
        GeneralName::RFC822Name(address) => Some((*address).to_owned()),
        _ => None,
    });
    let utf8 = alternatives().filter_map(|name| match name {
        GeneralName::OtherName(id, value) if id.as_bytes() == oid::SMTP_UTF8_MAILBOX => utf8_mailbox(value),
        _ => None,
    });
    let in_subject = certificate.subject().iter_email();
    let in_subject = in_subject.filter_map(|a| a.as_str().ok().map(str::to_owned));
    ascii.chain(utf8).chain(in_subject).collect()
}

/// Reads `[0] UTF8String`, with or without the tag around it.
fn utf8_mailbox(value: &[u8]) -> Option<String> {
    let mut value = ber::Reader(value).next().ok()?;
    if value.tag == ber::context(0) {
        value = value.inside().next().ok()?;
    }
    let text = (value.tag == ber::UTF8_STRING).then_some(value.content)?;
    String::from_utf8(text.to_vec()).ok()
}
