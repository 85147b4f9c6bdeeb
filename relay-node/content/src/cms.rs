//! CMS objects (RFC 5652, RFC 5083): what they are, and the parts of a signature.
use crate::{
    ber::{self, Malformed, Reader, Value},
    digest::Hash,
    keys::Padding,
    oid,
};
use std::borrow::Cow;

/// Signatures of one object; people have one or two.
const MOST_SIGNERS: usize = 8;
const MOST_CERTIFICATES: usize = 200;

#[derive(Debug)]
pub(crate) enum Cms<'a> {
    Signed(SignedData<'a>),
    Encrypted(Cipher),
    Compressed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cipher {
    /// Changes are noticed, too.
    Authenticated,
    /// AES without that (RFC 8551 section 2.7 still allows it).
    Plain,
    /// Anything older.
    Broken,
}

#[derive(Debug)]
pub(crate) struct SignedData<'a> {
    /// `None` if it stands beside the signature.
    pub(crate) content: Option<Cow<'a, [u8]>>,
    pub(crate) certificates: Vec<&'a [u8]>,
    pub(crate) signers: Vec<Signer<'a>>,
    content_type: &'a [u8],
}

#[derive(Debug)]
pub(crate) struct Signer<'a> {
    /// The certificate's issuer and number, or the identifier of its key.
    id: Value<'a>,
    pub(crate) digest: Option<Hash>,
    attributes: Option<Value<'a>>,
    algorithm: Value<'a>,
    pub(crate) signature: Cow<'a, [u8]>,
}

/// Decided by the identifier inside, never by what a header says of it.
pub(crate) fn parse(octets: &[u8]) -> Result<Cms<'_>, Malformed> {
    let mut info = Reader(octets).expect(ber::SEQUENCE)?.inside();
    let kind = info.expect(ber::OBJECT_ID)?.content;
    if kind == oid::COMPRESSED_DATA {
        return Ok(Cms::Compressed);
    }
    let content = info
        .expect(ber::context(0))?
        .inside()
        .expect(ber::SEQUENCE)?;
    match kind {
        oid::SIGNED_DATA => signed_data(content).map(Cms::Signed),
        oid::ENVELOPED_DATA => cipher(content, false).map(Cms::Encrypted),
        oid::AUTH_ENVELOPED_DATA => cipher(content, true).map(Cms::Encrypted),
        _ => Err(Malformed),
    }
}

fn signed_data(value: Value<'_>) -> Result<SignedData<'_>, Malformed> {
    let mut parts = value.inside();
    parts.expect(ber::INTEGER)?;
    parts.expect(ber::SET)?;
    let mut encapsulated = parts.expect(ber::SEQUENCE)?.inside();
    let content_type = encapsulated.expect(ber::OBJECT_ID)?.content;
    let content = encapsulated
        .optional(ber::context(0))?
        .map(|explicit| explicit.inside().next()?.octets())
        .transpose()?;
    let mut certificates = Vec::new();
    if let Some(set) = parts.optional(ber::context(0))? {
        let mut set = set.inside();
        while !set.is_empty() && certificates.len() < MOST_CERTIFICATES {
            let one = set.next()?;
            // Others are attribute certificates and the like.
            if one.tag == ber::SEQUENCE {
                certificates.push(one.whole);
            }
        }
    }
    parts.optional(ber::context(1))?;
    let mut set = parts.expect(ber::SET)?.inside();
    let mut signers = Vec::new();
    while !set.is_empty() {
        if signers.len() == MOST_SIGNERS {
            return Err(Malformed);
        }
        signers.push(signer(set.expect(ber::SEQUENCE)?)?);
    }
    Ok(SignedData {
        content,
        certificates,
        signers,
        content_type,
    })
}

fn signer(value: Value<'_>) -> Result<Signer<'_>, Malformed> {
    let mut parts = value.inside();
    parts.expect(ber::INTEGER)?;
    let id = parts.next()?;
    let digest = parts
        .expect(ber::SEQUENCE)?
        .inside()
        .expect(ber::OBJECT_ID)?;
    let attributes = parts.optional(ber::context(0))?;
    let algorithm = parts.expect(ber::SEQUENCE)?;
    let signature = parts.next()?.octets()?;
    Ok(Signer {
        id,
        digest: Hash::by_oid(digest.content),
        attributes,
        algorithm,
        signature,
    })
}

fn cipher(value: Value<'_>, authenticated: bool) -> Result<Cipher, Malformed> {
    let mut parts = value.inside();
    parts.expect(ber::INTEGER)?;
    parts.optional(ber::context(0))?;
    if parts.expect(ber::SET)?.inside().is_empty() {
        // Nobody could read it.
        return Err(Malformed);
    }
    let mut content = parts.expect(ber::SEQUENCE)?.inside();
    content.expect(ber::OBJECT_ID)?;
    let algorithm = content
        .expect(ber::SEQUENCE)?
        .inside()
        .expect(ber::OBJECT_ID)?
        .content;
    let known = algorithm.starts_with(oid::AES) || algorithm == oid::CHACHA20_POLY1305;
    Ok(match (known, authenticated) {
        (false, _) => Cipher::Broken,
        (true, true) => Cipher::Authenticated,
        (true, false) => Cipher::Plain,
    })
}

impl Signer<'_> {
    /// The certificate that this signer names, among those that came with the signature.
    pub(crate) fn certificate<'c>(&self, certificates: &[&'c [u8]]) -> Option<&'c [u8]> {
        certificates
            .iter()
            .copied()
            .find(|c| Self::names(&self.id, c).unwrap_or(false))
    }

    /// Whether `named` means this certificate, by its issuer and number or by its key.
    pub(crate) fn names(named: &Value<'_>, certificate: &[u8]) -> Result<bool, Malformed> {
        let mut body = Reader(certificate)
            .expect(ber::SEQUENCE)?
            .inside()
            .expect(ber::SEQUENCE)?
            .inside();
        body.optional(ber::context(0))?;
        let serial = body.expect(ber::INTEGER)?;
        body.expect(ber::SEQUENCE)?;
        let issuer = body.expect(ber::SEQUENCE)?;
        if named.tag == ber::SEQUENCE {
            let mut id = named.inside();
            let same_issuer = id.expect(ber::SEQUENCE)?.whole == issuer.whole;
            return Ok(same_issuer && id.expect(ber::INTEGER)?.content == serial.content);
        }
        // Validity, subject and key; then the extensions, where subjectKeyIdentifier (2.5.29.14)
        // is.
        for _ in 0..3 {
            body.expect(ber::SEQUENCE)?;
        }
        let Some(extensions) = body.optional(ber::context(3))? else {
            return Ok(false);
        };
        let mut extensions = extensions.inside().expect(ber::SEQUENCE)?.inside();
        while !extensions.is_empty() {
            let mut extension = extensions.expect(ber::SEQUENCE)?.inside();
            if extension.expect(ber::OBJECT_ID)?.content != b"\x55\x1d\x0e" {
                continue;
            }
            extension.optional(0x01)?;
            let value = extension
                .expect(ber::OCTET_STRING)?
                .inside()
                .expect(ber::OCTET_STRING)?;
            return Ok(value.content == named.content);
        }
        Ok(false)
    }

    /// How its key was used; RSA without a padding in its name has that of PKCS #1. `None`: PSS
    /// with a salt that is not as long as the digest, which RFC 4056 section 3 asks for.
    pub(crate) fn padding(&self, hash: Hash) -> Result<Option<Padding>, Malformed> {
        let mut algorithm = self.algorithm.inside();
        if algorithm.expect(ber::OBJECT_ID)?.content != oid::RSA_PSS {
            return Ok(Some(Padding::Pkcs1));
        }
        let mut parameters = algorithm.expect(ber::SEQUENCE)?.inside();
        parameters.optional(ber::context(0))?;
        parameters.optional(ber::context(1))?;
        let salt = match parameters.optional(ber::context(2))? {
            Some(explicit) => explicit.inside().expect(ber::INTEGER)?.content,
            None => &[20],
        };
        let wanted = hash.algorithm().map_err(|_| Malformed)?.output_len();
        let is_wanted = matches!(salt, [octets] if usize::from(*octets) == wanted);
        Ok(is_wanted.then_some(Padding::Pss))
    }
}

/// What the octets are that a signature was made over.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Covered<'a> {
    Octets(Cow<'a, [u8]>),
    /// The content has another digest than the signer saw.
    Changed,
}

/// The signed attributes, if they belong to `content`; without them the content itself (RFC 5652
/// section 5.4).
pub(crate) fn covered<'c>(
    data: &SignedData<'_>,
    signer: &Signer<'_>,
    hash: Hash,
    content: &'c [u8],
) -> Result<Covered<'c>, Malformed> {
    let Some(attributes) = &signer.attributes else {
        // A content that is a set of attributes: somebody took them for a message of their signer.
        if content.first() == Some(&ber::SET) {
            return Err(Malformed);
        }
        return Ok(Covered::Octets(Cow::Borrowed(content)));
    };
    let (mut kind, mut digest) = (None, None);
    let mut all = attributes.inside();
    while !all.is_empty() {
        let mut attribute = all.expect(ber::SEQUENCE)?.inside();
        let id = attribute.expect(ber::OBJECT_ID)?.content;
        let place = match id {
            oid::CONTENT_TYPE => &mut kind,
            oid::MESSAGE_DIGEST => &mut digest,
            _ => continue,
        };
        let mut values = attribute.expect(ber::SET)?.inside();
        // Each has one value and stands there once (RFC 5652 section 11).
        if place.replace(values.next()?.content).is_some() || !values.is_empty() {
            return Err(Malformed);
        }
    }
    if kind != Some(data.content_type) {
        return Err(Malformed);
    }
    let algorithm = hash.algorithm().map_err(|_| Malformed)?;
    if digest != Some(aws_lc_rs::digest::digest(algorithm, content).as_ref()) {
        return Ok(Covered::Changed);
    }
    attributes
        .retagged(ber::SET)
        .map(|der| Covered::Octets(Cow::Owned(der)))
}
