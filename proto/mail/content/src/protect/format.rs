//! The choices among the ways to write signed and encrypted mail.
use crate::{ber, oid};

/// How mail is written for one recipient. The default is what every mail program reads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Format {
    /// AuthEnvelopedData with AES-256-GCM (RFC 5083, RFC 5084), in place of AES-256-CBC.
    pub aes_gcm: bool,
    /// RSAES-OAEP with SHA-256 (RFC 3560), in place of PKCS #1 v1.5.
    pub rsa_oaep: bool,
    /// RSASSA-PSS with SHA-256 (RFC 4056), in place of PKCS #1 v1.5.
    pub rsa_pss: bool,
    /// The subject moves into the content (RFC 9788). Only the first layer that is written may have
    /// this, and only if the message is then encrypted.
    pub hides_subject: bool,
}

pub(super) fn object_id(id: &[u8]) -> Vec<u8> {
    ber::encode(ber::OBJECT_ID, id)
}

pub(super) fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    ber::encode(ber::SEQUENCE, &parts.concat())
}

/// Returns the `AlgorithmIdentifier` of OAEP or PSS with SHA-256, also in MGF1 (RFC 4055 sections 3.1
/// and 4.1). `more` has the further parameters.
pub(super) fn with_sha256(algorithm: &[u8], more: &[u8]) -> Vec<u8> {
    let sha256 = sequence(&[&object_id(oid::SHA256), ber::NULL]);
    let mask = sequence(&[&object_id(oid::MGF1), &sha256]);
    let parameters = sequence(&[&ber::encode(ber::context(0), &sha256), &ber::encode(ber::context(1), &mask), more]);
    sequence(&[&object_id(algorithm), &parameters])
}
