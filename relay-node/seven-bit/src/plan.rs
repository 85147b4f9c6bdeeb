//! The result of the survey, which tells the converter what to do with each part.
use crate::survey::{MAX_GROWTH, MAX_PARTS};

/// Why a message cannot be converted to 7 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ConversionError {
    /// The message has a DKIM signature (RFC 6376) or ARC fields (RFC 8617).
    #[error("a DKIM or ARC signature would break")]
    Dkim,
    /// A change within multipart/signed (RFC 1847).
    #[error("the signature of a part would break")]
    Signed,
    /// A change within multipart/encrypted (RFC 1847).
    #[error("an encrypted part would change")]
    Encrypted,
    /// A change within application/pkcs7-mime (RFC 8551).
    #[error("an S/MIME part would change")]
    Smime,
    /// A change of a text with OpenPGP or PEM armour in it.
    #[error("a text with OpenPGP or PEM armour would change")]
    Armour,
    /// The message has so many MIME parts that it is presumably malicious.
    #[error("it has more than {MAX_PARTS} parts")]
    Parts,
    /// The conversion would inflate the message more than any but a malicious header can.
    #[error("it would grow to more than {MAX_GROWTH} times its size")]
    Growth,
}

/// How to write content in lines of 7 bits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    pub(crate) size: u64,
    /// One entry per header, in order. `None` if the message needs no conversion.
    pub(crate) parts: Option<Vec<Part>>,
}

impl Plan {
    /// Returns an upper bound on the converted size in bytes, to be declared with SIZE (RFC 1870
    /// section 6).
    pub fn size(&self) -> u64 {
        self.size
    }
}

/// The conversion of one header and its body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) body: Body,
    pub(crate) kind: ContentType,
}

impl Part {
    pub(crate) const KEEP: Self = Self { body: Body::Keep, kind: ContentType::Keep };
    pub(crate) const PARTS: Self = Self { body: Body::Parts, kind: ContentType::Keep };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Body {
    /// Copy the body unchanged.
    Keep,
    /// The body consists of nested parts, which have their own plan entries.
    Parts,
    /// Encode the body as quoted-printable.
    Quoted,
    /// Encode the body as base64.
    Base64,
    /// The body is declared as quoted-printable, but has invalid bytes or long lines to repair.
    RepairQuoted,
    /// The body is base64 for its first `until` bytes, followed by appended plain text. Re-encode
    /// both.
    RepairBase64 { until: u64 },
}

impl Body {
    /// The encoding that the converter writes.
    pub(crate) fn encoding(self) -> Option<&'static str> {
        match self {
            Self::Keep | Self::Parts => None,
            Self::Quoted | Self::RepairQuoted => Some("quoted-printable"),
            Self::Base64 | Self::RepairBase64 { .. } => Some("base64"),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ContentType {
    Keep,
    /// Add a Content-Type with this charset, because there is none and the default of US-ASCII
    /// would be wrong.
    Add(Charset),
    /// Relabel a multipart in which no part can be found as text/plain (RFC 2045 section 5.2).
    Replace(Charset),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Charset {
    Ascii,
    Utf8,
    /// 8-bit text in an unknown charset (RFC 1428 section 3).
    Unknown,
}

impl Charset {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ascii => "us-ascii",
            Self::Utf8 => "utf-8",
            Self::Unknown => "unknown-8bit",
        }
    }
}
