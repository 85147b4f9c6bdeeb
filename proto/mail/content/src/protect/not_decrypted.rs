//! Why a message stays encrypted.
use std::fmt;

/// The reason why a message was not decrypted. It is displayed as a sentence for the log.
///
/// No reason depends on whether a padding, a session key or an authentication tag was valid: every
/// such failure is [`NotDecrypted::NoKeyOrDamaged`] (RFC 3218 section 2.3, RFC 9580 section 13.5).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotDecrypted {
    /// The body is neither encrypted S/MIME nor PGP/MIME. That is so for all ordinary mail.
    NotMimeEncrypted,
    /// None of the keys fits, or the message is damaged or beyond a limit.
    NoKeyOrDamaged,
    /// The S/MIME content cipher is not AES in CBC or GCM mode. The value is its name.
    SmimeCipher(&'static str),
    /// A recipient's entry has RSA-OAEP with digests that aws-lc-rs lacks.
    OaepDigests,
    /// The OpenPGP data packet has no integrity protection.
    NoIntegrityProtection,
    /// The unencrypted header of the OpenPGP data packet has parameters that are not supported.
    OpenpgpParameters,
    /// SMTP cannot carry the content without breaking its OpenPGP signature. This is found only
    /// after the whole message was decrypted and authenticated.
    SignatureWouldBreak,
}

impl fmt::Display for NotDecrypted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotMimeEncrypted => "the body is neither encrypted S/MIME nor PGP/MIME",
            Self::NoKeyOrDamaged => {
                "the message is not encrypted for a key that may decrypt it, or it is damaged or beyond a limit"
            }
            Self::SmimeCipher(name) => {
                return write!(f, "the content is encrypted with {name}: the sender has to use AES-CBC or AES-GCM");
            }
            Self::OaepDigests => {
                "a recipient's key is used with RSA-OAEP digests that are not supported: the sender has to use SHA-1, \
                 SHA-256, SHA-384 or SHA-512, and the same one in MGF1"
            }
            Self::NoIntegrityProtection => {
                "the OpenPGP message has no integrity protection: the sender needs a current program"
            }
            Self::OpenpgpParameters => {
                "the OpenPGP message has a version, cipher, mode or chunk size that is not supported: \
                 the sender has to use AES, in a current program"
            }
            Self::SignatureWouldBreak => {
                "converting the content for SMTP would break its OpenPGP signature: \
                 the sender has to sign 7-bit text with CRLF line ends, or with gpg --textmode"
            }
        })
    }
}

impl std::error::Error for NotDecrypted {}
