//! Parses CMS objects (RFC 5652, RFC 5083) as far as their type, cipher and signatures.
use crate::{
    ber::{self, Malformed, Reader, Value},
    digest::Hash,
    keys::{Padding, Pss},
    oid,
};
use std::borrow::Cow;

/// The maximum number of signatures in one object. Real messages have one or two.
const MAX_SIGNERS: usize = 8;
const MAX_CERTIFICATES: usize = 200;

#[derive(Debug)]
pub(crate) enum Cms<'a> {
    Signed(SignedData<'a>),
    Encrypted(Cipher),
    Compressed,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cipher {
    /// An AEAD cipher, which also detects changes.
    Authenticated,
    /// AES without authentication, which RFC 8551 section 2.7 still allows.
    Plain,
    /// Any other cipher.
    Broken,
}

#[derive(Debug)]
pub(crate) struct SignedData<'a> {
    /// `None` if the signature is detached.
    pub(crate) content: Option<Cow<'a, [u8]>>,
    pub(crate) certificates: Vec<&'a [u8]>,
    pub(crate) signers: Vec<Signer<'a>>,
    pub(crate) content_type: &'a [u8],
}

#[derive(Debug)]
pub(crate) struct Signer<'a> {
    /// The certificate's issuer and serial number, or its subject key identifier.
    id: Value<'a>,
    /// The object identifier of the digest algorithm.
    pub(crate) digest: &'a [u8],
    attributes: Option<Value<'a>>,
    algorithm: Value<'a>,
    pub(crate) signature: Cow<'a, [u8]>,
}

/// Reads a `ContentInfo`. Its content type decides what it is, never a MIME header.
pub(crate) fn parse(bytes: &[u8]) -> Result<Cms<'_>, Malformed> {
    let mut info = Reader(bytes).expect(ber::SEQUENCE)?.inside();
    let kind = info.expect(ber::OBJECT_ID)?.content;
    if kind == oid::COMPRESSED_DATA {
        return Ok(Cms::Compressed);
    }
    let content = info.expect(ber::context(0))?.inside().expect(ber::SEQUENCE)?;
    match kind {
        oid::SIGNED_DATA => signed_data(content).map(Cms::Signed),
        oid::ENVELOPED_DATA => cipher(content, false).map(Cms::Encrypted),
        oid::AUTH_ENVELOPED_DATA => cipher(content, true).map(Cms::Encrypted),
        _ => Err(Malformed),
    }
}

/// Returns the content inside a signed CMS object, without checking the signature.
pub fn signed_content(object: &[u8]) -> Option<Vec<u8>> {
    match parse(object).ok()? {
        Cms::Signed(signed) => signed.content.map(Cow::into_owned),
        Cms::Encrypted(_) | Cms::Compressed => None,
    }
}

fn signed_data(value: Value<'_>) -> Result<SignedData<'_>, Malformed> {
    let mut parts = value.inside();
    parts.expect(ber::INTEGER)?;
    parts.expect(ber::SET)?;
    let mut encapsulated = parts.expect(ber::SEQUENCE)?.inside();
    let content_type = encapsulated.expect(ber::OBJECT_ID)?.content;
    let content =
        encapsulated.optional(ber::context(0))?.map(|explicit| explicit.inside().next()?.octet_string()).transpose()?;
    let mut certificates = Vec::new();
    if let Some(set) = parts.optional(ber::context(0))? {
        let mut set = set.inside();
        while !set.is_empty() && certificates.len() < MAX_CERTIFICATES {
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
        if signers.len() == MAX_SIGNERS {
            return Err(Malformed);
        }
        signers.push(signer(set.expect(ber::SEQUENCE)?)?);
    }
    Ok(SignedData { content, certificates, signers, content_type })
}

fn signer(value: Value<'_>) -> Result<Signer<'_>, Malformed> {
    let mut parts = value.inside();
    parts.expect(ber::INTEGER)?;
    let id = parts.next()?;
    let digest = parts.expect(ber::SEQUENCE)?.inside().expect(ber::OBJECT_ID)?;
    let attributes = parts.optional(ber::context(0))?;
    let algorithm = parts.expect(ber::SEQUENCE)?;
    let signature = parts.next()?.octet_string()?;
    Ok(Signer { id, digest: digest.content, attributes, algorithm, signature })
}

fn cipher(value: Value<'_>, authenticated: bool) -> Result<Cipher, Malformed> {
    let mut parts = value.inside();
    parts.expect(ber::INTEGER)?;
    parts.optional(ber::context(0))?;
    if parts.expect(ber::SET)?.inside().is_empty() {
        // An object without recipients cannot be decrypted by anybody.
        return Err(Malformed);
    }
    let mut content = parts.expect(ber::SEQUENCE)?.inside();
    content.expect(ber::OBJECT_ID)?;
    let algorithm = content.expect(ber::SEQUENCE)?.inside().expect(ber::OBJECT_ID)?.content;
    let known = algorithm.starts_with(oid::AES) || algorithm == oid::CHACHA20_POLY1305;
    Ok(match (known, authenticated) {
        (false, _) => Cipher::Broken,
        (true, true) => Cipher::Authenticated,
        (true, false) => Cipher::Plain,
    })
}

impl Signer<'_> {
    /// Returns the certificate that this signer names, among those that came with the signature.
    pub(crate) fn certificate<'c>(&self, certificates: &[&'c [u8]]) -> Option<&'c [u8]> {
        certificates.iter().copied().find(|c| Self::names(&self.id, c).unwrap_or(false))
    }

    /// Returns the certificate that the signature names for encryption (RFC 8551 section 2.5.3), among
    /// those that came with it. The outer `None` means that it names none.
    pub(crate) fn encryption_certificate<'c>(&self, certificates: &[&'c [u8]]) -> Option<Option<&'c [u8]>> {
        let value = |wanted: &[u8]| {
            self.attributes.as_ref()?.items().find_map(|attribute| {
                let mut attribute = attribute.ok()?.inside();
                (attribute.expect(ber::OBJECT_ID).ok()?.content == wanted).then_some(())?;
                attribute.expect(ber::SET).ok()?.inside().next().ok()
            })
        };
        let mut named =
            value(oid::ENCRYPTION_KEY_PREFERENCE).or_else(|| value(oid::MICROSOFT_ENCRYPTION_CERTIFICATE))?;
        if named.tag == ber::context(0) {
            named.tag = ber::SEQUENCE;
        } else if named.tag == ber::context(1) {
            // A `RecipientKeyIdentifier` begins with the subject key identifier.
            named = named.inside().next().unwrap_or(named);
        }
        Some(certificates.iter().copied().find(|c| Self::names(&named, c).unwrap_or(false)))
    }

    /// Whether `named` identifies this certificate, by issuer and serial number or by key identifier.
    pub(crate) fn names(named: &Value<'_>, certificate: &[u8]) -> Result<bool, Malformed> {
        let mut body = Reader(certificate).expect(ber::SEQUENCE)?.inside().expect(ber::SEQUENCE)?.inside();
        body.optional(ber::context(0))?;
        let serial = body.expect(ber::INTEGER)?;
        body.expect(ber::SEQUENCE)?;
        let issuer = body.expect(ber::SEQUENCE)?;
        if named.tag == ber::SEQUENCE {
            let mut id = named.inside();
            let same_issuer = id.expect(ber::SEQUENCE)?.whole == issuer.whole;
            return Ok(same_issuer && id.expect(ber::INTEGER)?.content == serial.content);
        }
        // Skip the validity, subject and key to reach the extensions, which hold
        // subjectKeyIdentifier (2.5.29.14).
        for _ in 0..3 {
            body.expect(ber::SEQUENCE)?;
        }
        // The unique identifiers of issuer and subject.
        body.optional(0x81)?;
        body.optional(0x82)?;
        let Some(extensions) = body.optional(ber::context(3))? else {
            return Ok(false);
        };
        let mut extensions = extensions.inside().expect(ber::SEQUENCE)?.inside();
        while !extensions.is_empty() {
            let mut extension = extensions.expect(ber::SEQUENCE)?.inside();
            if extension.expect(ber::OBJECT_ID)?.content != b"\x55\x1d\x0e" {
                continue;
            }
            extension.optional(ber::BOOLEAN)?;
            let value = extension.expect(ber::OCTET_STRING)?.inside().expect(ber::OCTET_STRING)?;
            return Ok(value.content == named.content);
        }
        Ok(false)
    }

    /// Returns the RSA padding, which is PKCS #1 v1.5 unless the algorithm is PSS. The inner error
    /// describes a parameter that is not supported.
    pub(crate) fn padding(&self) -> Result<Result<Padding, String>, Malformed> {
        let mut algorithm = self.algorithm.inside();
        if algorithm.expect(ber::OBJECT_ID)?.content != oid::RSA_PSS {
            return Ok(Ok(Padding::Pkcs1));
        }
        let (digest, parameters) = Pss::parse(algorithm.expect(ber::SEQUENCE)?)?;
        if digest != self.digest {
            return Err(Malformed);
        }
        Ok(parameters.map(Padding::Pss))
    }
}

/// The input of a signature.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Covered<'a> {
    Bytes(Cow<'a, [u8]>),
    /// The content's digest differs from the one in the signed attributes.
    Changed,
}

/// Whether `content` has the form of signed attributes.
fn is_set_of_attributes(content: &[u8]) -> bool {
    let mut all = Reader(content);
    let first = all.expect(ber::SET).map(|set| set.inside());
    let first = first.and_then(|mut set| set.expect(ber::SEQUENCE));
    first.is_ok_and(|first| first.inside().expect(ber::OBJECT_ID).is_ok()) && all.is_empty()
}

/// Returns the signed attributes if they match `content`, or the content itself if there are none
/// (RFC 5652 section 5.4).
pub(crate) fn covered<'c>(
    data: &SignedData<'_>,
    signer: &Signer<'_>,
    hash: Hash,
    content: &'c [u8],
) -> Result<Covered<'c>, Malformed> {
    let Some(attributes) = &signer.attributes else {
        // Anybody could strip the attributes from a signature and present them as the content.
        if is_set_of_attributes(content) {
            return Err(Malformed);
        }
        return Ok(Covered::Bytes(Cow::Borrowed(content)));
    };
    let mut kind = None;
    let mut digest = None;
    let mut all = attributes.inside();
    while !all.is_empty() {
        let mut attribute = all.expect(ber::SEQUENCE)?.inside();
        let id = attribute.expect(ber::OBJECT_ID)?.content;
        let slot = match id {
            oid::CONTENT_TYPE => &mut kind,
            oid::MESSAGE_DIGEST => &mut digest,
            _ => continue,
        };
        let mut values = attribute.expect(ber::SET)?.inside();
        // Each of the two appears once and has one value (RFC 5652 section 11).
        if slot.replace(values.next()?.content).is_some() || !values.is_empty() {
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
    attributes.retagged(ber::SET).map(|der| Covered::Bytes(Cow::Owned(der)))
}
