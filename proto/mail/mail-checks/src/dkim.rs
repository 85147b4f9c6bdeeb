//! Selects the DKIM signatures to verify, and describes their results.
use crate::finding::Finding;
use data_encoding::BASE64;
use mail_auth::{
    AuthenticatedMessage, DkimResult, DnsError, Error,
    common::{
        crypto::{Algorithm, CryptoError},
        verify::VerifySignature,
    },
    dkim::{DkimError, Signature},
};

/// Maximum number of signatures that are verified, counted from the top of the header.
pub(crate) const MAX_SIGNATURES: usize = 10;
/// Maximum number of field names in a signature's `h=` tag.
const MAX_NAMES: usize = 256;
/// Maximum total length of the names in `h=`, in bytes.
const MAX_NAMES_BYTES: usize = 8 << 10;
/// The reason that is given for a signature beyond these limits.
pub(crate) const TOO_MANY_NAMES: &str = "the signature names more than 256 fields, or 8 KiB of names";
/// Length of a signature made with a 1024-bit RSA key, in bytes.
const MIN_RSA_SIGNATURE_BYTES: usize = 128;

/// The result for one signature (RFC 8601 section 2.7.1), ordered from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SignatureResult {
    Pass,
    TempError,
    Fail,
    Policy,
    PermError,
    Neutral,
    None,
}

impl SignatureResult {
    /// The keyword in Authentication-Results.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::TempError => "temperror",
            Self::Fail => "fail",
            Self::Policy => "policy",
            Self::PermError => "permerror",
            Self::Neutral => "neutral",
            Self::None => "none",
        }
    }
}

/// The result for one signature, with its entry for Authentication-Results.
pub(crate) struct SignatureFinding {
    pub(crate) result: SignatureResult,
    pub(crate) finding: Finding,
}

impl SignatureFinding {
    pub(crate) fn new(result: SignatureResult, reason: impl ToString) -> Self {
        let finding = Finding::new("dkim", result.as_str(), reason);
        Self { result, finding }
    }

    /// Describes a signature that mail-auth has checked.
    pub(crate) fn of(signature: &Signature, result: &DkimResult) -> Self {
        let (result, reason) = classify(result);
        Self::new(result, reason).with_properties(signature)
    }

    fn with_properties(self, signature: &Signature) -> Self {
        let start = signature.b.get(..6).unwrap_or_default();
        let finding = self
            .finding
            .with("header.d", &signature.d)
            .with("header.s", &signature.s)
            .with("header.a", signature.a.name())
            .with("header.b", BASE64.encode(start));
        Self { finding, ..self }
    }
}

/// Whether a signature uses SHA-1 or an RSA key below 1024 bits, which RFC 8301 section 3 forbids.
/// An RSA signature has the same length as its key.
pub(crate) fn is_weak(signature: &impl VerifySignature) -> bool {
    match signature.algorithm() {
        Algorithm::RsaSha1 => true,
        Algorithm::RsaSha256 => signature.signature().len() < MIN_RSA_SIGNATURE_BYTES,
        Algorithm::Ed25519Sha256 => false,
    }
}

/// Whether an `h=` tag is too long to verify. mail-auth compares each name with every other one,
/// and with every field of the header.
pub(crate) fn has_too_many_names(names: &[String]) -> bool {
    names.len() > MAX_NAMES || names.iter().map(String::len).sum::<usize>() > MAX_NAMES_BYTES
}

/// Returns one copy of the message per signature, so that a slow DNS server delays only its own
/// signature. Results for unacceptable or malformed signatures are added to `ignored`.
pub(crate) fn per_signature<'x>(
    message: &AuthenticatedMessage<'x>,
    ignored: &mut Vec<SignatureFinding>,
) -> Vec<AuthenticatedMessage<'x>> {
    let mut per_signature = Vec::new();
    for header in message.dkim_headers.iter().take(MAX_SIGNATURES) {
        let signature = &header.header;
        let why = if is_weak(signature) {
            "SHA-1 and keys below 1024 bits are not accepted"
        } else if has_too_many_names(&signature.h) {
            TOO_MANY_NAMES
        } else {
            let mut one = AuthenticatedMessage {
                headers: message.headers.clone(),
                from: message.from.clone(),
                raw_message: message.raw_message,
                body_offset: message.body_offset,
                body_hashes: message.body_hashes.clone(),
                dkim_headers: vec![header.clone()],
                ..AuthenticatedMessage::default()
            };
            // Disable failure reports (RFC 6651) and authorized third-party signatures (RFC 6541),
            // which we do not support.
            for header in &mut one.dkim_headers {
                header.header.r = false;
                header.header.atps = None;
            }
            per_signature.push(one);
            continue;
        };
        ignored.push(SignatureFinding::new(SignatureResult::Policy, why).with_properties(signature));
    }
    let malformed = message.errors.iter().filter_map(|e| match &e.header {
        e @ Error::Dkim(_) => Some(SignatureFinding::new(SignatureResult::Neutral, e)),
        _ => None,
    });
    ignored.extend(malformed.take(MAX_SIGNATURES));
    per_signature
}

/// Maps mail-auth's result to ours, and gives a reason.
pub(crate) fn classify(result: &DkimResult) -> (SignatureResult, String) {
    use SignatureResult::{Fail, Neutral, Pass, PermError, TempError};
    match result {
        DkimResult::Pass => (Pass, String::new()),
        DkimResult::None => (SignatureResult::None, String::new()),
        DkimResult::TempError(_) => (TempError, "DNS does not answer".to_owned()),
        DkimResult::Neutral(e) | DkimResult::Fail(e) | DkimResult::PermError(e) => match e {
            Error::Dkim(DkimError::FailedBodyHashMatch) => (Fail, "the body was changed".to_owned()),
            Error::Crypto(CryptoError::FailedVerification) => (Fail, "the signature does not match".to_owned()),
            Error::Dkim(DkimError::SignatureExpired | DkimError::FailedAuidMatch) => (Fail, e.to_string()),
            Error::Dns(DnsError::RecordNotFound(_)) => (PermError, "there is no such key".to_owned()),
            Error::Dns(_) | Error::Crypto(_) => (PermError, e.to_string()),
            _ => (Neutral, e.to_string()),
        },
    }
}
