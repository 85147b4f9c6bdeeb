//! Reads PKCS #12 files (RFC 7292), in which CAs and mail programs hand out private keys.
//!
//! The `p12-keystore` crate verifies and decrypts them. It reads only DER, while NSS (Thunderbird
//! and Firefox) writes BER with indefinite lengths, so the outer layers are converted here first.
use super::{ProtectError, SigningKey};
use crate::{
    base64,
    ber::{self, Malformed, Reader, Value},
    oid, saved,
};
use data_encoding::BASE64;
use p12_keystore::{Certificate, Pkcs12Archive, Pkcs12Limits, error::Error as LibraryError};
use std::{borrow::Cow, fmt};
use zeroize::Zeroizing;

const MAX_FILE_BYTES: usize = 256 << 10;
const MAX_KEYS: usize = 16;
const MAX_CERTIFICATES: usize = 100;
/// Key derivation iterations for one pass over a file. NSS uses 600,000 for the MAC, for the
/// certificates and for each key. The library also limits a single derivation to 1,000,000.
const MAX_ITERATIONS: u64 = 5_000_000;

/// A private key from a PKCS #12 file, in the form that a Protection document takes.
pub struct ImportedKey {
    /// The key's certificate, followed by those of its issuers that the file has.
    pub certificates_pem: String,
    /// The key in PKCS #8, not encrypted.
    pub key_pem: Zeroizing<String>,
    /// The mail addresses in the key's certificate, in lower case.
    pub addresses: Vec<String>,
}

impl fmt::Debug for ImportedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("ImportedKey");
        out.field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

/// Why a PKCS #12 file cannot be imported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pkcs12Error {
    /// Another password may succeed. A file that was modified gives this error too.
    WrongPassword,
    /// No password will help.
    Unusable(ProtectError),
}

impl fmt::Display for Pkcs12Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WrongPassword => f.write_str(
                "the password is wrong, or the file is damaged: \
                 use the password that was set when the file was exported",
            ),
            Self::Unusable(why) => why.fmt(f),
        }
    }
}

impl std::error::Error for Pkcs12Error {}

impl From<Malformed> for Pkcs12Error {
    fn from(_: Malformed) -> Self {
        unusable("it is not a complete PKCS #12 file: export the key again, as .p12 or .pfx")
    }
}

fn unusable(why: &str) -> Pkcs12Error {
    Pkcs12Error::Unusable(ProtectError::new(why))
}

/// Returns the private keys of a file, which is binary or base64. There is at least one.
pub fn read_pkcs12(file: &[u8], password: &str) -> Result<Vec<ImportedKey>, Pkcs12Error> {
    if file.len() > MAX_FILE_BYTES {
        let kib = MAX_FILE_BYTES >> 10;
        let why = format!("it is larger than {kib} KiB: export one key with its certificates");
        return Err(unusable(&why));
    }
    let file = binary(file)?;
    let mut after_first = Reader(&file);
    if after_first.next().is_ok() && Pfx::parse(after_first.0).is_ok() {
        return Err(unusable("it has several PKCS #12 files in one: give each file separately"));
    }
    let archive = open(&Pfx::parse(&file)?, password)?;
    if archive.keys.is_empty() {
        return Err(unusable("it has no private key: export the certificate together with its key"));
    }
    if archive.keys.len() > MAX_KEYS || archive.certs.len() > MAX_CERTIFICATES {
        return Err(unusable(&format!(
            "it has more than {MAX_KEYS} keys or {MAX_CERTIFICATES} certificates: export fewer"
        )));
    }
    let certificates: Vec<&Certificate> = archive.certs.iter().map(|bag| &bag.cert).collect();
    archive.keys.iter().map(|bag| import(bag.key.as_der(), &certificates).map_err(Pkcs12Error::Unusable)).collect()
}

/// Finds the certificate by the key itself, because the attributes that link them are optional.
fn import(key: &[u8], all: &[&Certificate]) -> Result<ImportedKey, ProtectError> {
    let signing = SigningKey::from_der(all.iter().map(|c| c.as_der().to_vec()).collect(), key)?;
    let mut chain: Vec<&Certificate> = Vec::new();
    let mut next = all.iter().find(|c| c.as_der() == signing.certificate());
    while let Some(last) = next {
        chain.push(last);
        let mut unused = all.iter().filter(|c| !chain.contains(c));
        next = unused.find(|c| c.subject() == last.issuer() && last.issuer() != last.subject());
    }
    Ok(ImportedKey {
        certificates_pem: chain.iter().map(|c| certificate_pem(c.as_der())).collect(),
        key_pem: Zeroizing::new(pem("PRIVATE KEY", key)),
        addresses: signing.own.addresses,
    })
}

pub(super) fn certificate_pem(der: &[u8]) -> String {
    pem("CERTIFICATE", der)
}

/// Encodes as in RFC 7468 section 2.
fn pem(label: &str, der: &[u8]) -> String {
    // The string never grows, so no copy of a key is left in freed memory.
    let mut out = String::with_capacity(2 * (der.len() + label.len()) + 64);
    out.extend(["-----BEGIN ", label, "-----\n"]);
    for line in der.chunks(48) {
        BASE64.encode_append(line, &mut out);
        out.push('\n');
    }
    out.extend(["-----END ", label, "-----\n"]);
    out
}

/// Decodes a file that is base64, with or without BEGIN and END lines.
fn binary(file: &[u8]) -> Result<Zeroizing<Vec<u8>>, Pkcs12Error> {
    if file.starts_with(&[ber::SEQUENCE]) {
        return Ok(Zeroizing::new(file.to_vec()));
    }
    let text = saved::text(file);
    let text = String::from_utf8_lossy(&text);
    if text.contains("PRIVATE KEY-----") {
        return Err(unusable("it is PEM, not PKCS #12: copy the certificate and the key into sign.smime as they are"));
    }
    let after_begin = text.split_once("-----BEGIN ");
    let after_begin = after_begin.and_then(|(_, rest)| rest.split_once("-----"));
    let body = after_begin.map_or(&*text, |(_, rest)| rest);
    let body = body.split_once("-----END ").map_or(body, |(body, _)| body);
    let decoded = base64::decode(body.as_bytes()).ok_or(Malformed)?;
    Ok(Zeroizing::new(decoded))
}

fn open(pfx: &Pfx, password: &str) -> Result<Pkcs12Archive, Pkcs12Error> {
    let limits = Pkcs12Limits::default().max_kdf_cost(MAX_ITERATIONS).allow_scrypt(false);
    let decode = |safes: &[u8], mac_data: &[u8]| {
        Pkcs12Archive::from_pkcs12_with_limits(&pfx_der(safes, mac_data), password, &limits)
    };
    let der_safes = Zeroizing::new(definite_safes(&pfx.safes)?);
    let archive = match decode(&pfx.safes, &pfx.mac_data) {
        // The MAC covers the safes as they were written. The library verifies it first and then
        // fails on their BER, so the converted safes need no MAC.
        Err(LibraryError::DerError(_)) if der_safes != pfx.safes => decode(&der_safes, &[]),
        other => other,
    };
    archive.map_err(|error| match error {
        LibraryError::MacError(_) => Pkcs12Error::WrongPassword,
        // Without a MAC, a wrong password only shows as a plaintext that makes no sense.
        LibraryError::UnpadError
        | LibraryError::Pkcs5Error(_)
        | LibraryError::DerError(_)
        | LibraryError::InvalidPrivateKey
            if pfx.mac_data.is_empty() =>
        {
            Pkcs12Error::WrongPassword
        }
        LibraryError::InvalidParameters => unusable(
            "its password takes too many iterations, or scrypt: \
             export it again with at most 600,000 iterations",
        ),
        _ => unusable(
            "its encryption or content is not supported: convert it with \
             `openssl pkcs12 -legacy -nodes -in FILE`, and copy that PEM into sign.smime",
        ),
    })
}

/// The outermost structure of a file (RFC 7292 section 4).
struct Pfx {
    /// The encoded `AuthenticatedSafe`, exactly as the MAC covers it.
    safes: Zeroizing<Vec<u8>>,
    /// The encoded `MacData`, or nothing if the file has none.
    mac_data: Vec<u8>,
}

impl Pfx {
    fn parse(file: &[u8]) -> Result<Self, Malformed> {
        let mut fields = Reader(file).expect(ber::SEQUENCE)?.inside();
        let version = fields.expect(ber::INTEGER)?.content;
        let (content_type, content) = content_info(fields.expect(ber::SEQUENCE)?)?;
        if version != [3] || content_type != oid::DATA {
            return Err(Malformed);
        }
        let mac_data = fields.optional(ber::SEQUENCE)?;
        Ok(Self {
            safes: Zeroizing::new(content.octet_string().map(Cow::into_owned)?),
            mac_data: mac_data.map_or_else(Vec::new, |mac| sequence(&[mac.content])),
        })
    }
}

fn pfx_der(safes: &[u8], mac_data: &[u8]) -> Vec<u8> {
    let content = content_info_der(oid::DATA, &ber::encode(ber::OCTET_STRING, safes));
    sequence(&[&ber::encode(ber::INTEGER, &[3]), &content, mac_data])
}

/// Returns an `AuthenticatedSafe` with definite lengths, and with each string in one piece.
fn definite_safes(safes: &[u8]) -> Result<Vec<u8>, Malformed> {
    let mut safes = Reader(safes).expect(ber::SEQUENCE)?.inside();
    let mut out = Vec::new();
    while !safes.is_empty() {
        let (content_type, content) = content_info(safes.expect(ber::SEQUENCE)?)?;
        let content = if content_type == oid::DATA {
            ber::encode(ber::OCTET_STRING, &content.octet_string()?)
        } else {
            definite_encrypted_data(content)?
        };
        out.extend(content_info_der(content_type, &content));
    }
    Ok(sequence(&[&out]))
}

/// Converts an `EncryptedData` (RFC 5652 section 8).
fn definite_encrypted_data(data: Value<'_>) -> Result<Vec<u8>, Malformed> {
    /// `[0] IMPLICIT OCTET STRING` in one piece.
    const ENCRYPTED_CONTENT: u8 = 0x80;
    let mut fields = data.inside();
    let version = fields.expect(ber::INTEGER)?.whole;
    let mut info = fields.expect(ber::SEQUENCE)?.inside();
    let content_type = info.expect(ber::OBJECT_ID)?.whole;
    let algorithm = sequence(&[info.expect(ber::SEQUENCE)?.content]);
    let content = ber::encode(ENCRYPTED_CONTENT, &info.next()?.octet_string()?);
    let info = sequence(&[content_type, &algorithm, &content]);
    Ok(sequence(&[version, &info]))
}

/// Returns the type and the content of a `ContentInfo` (RFC 5652 section 3).
fn content_info(value: Value<'_>) -> Result<(&[u8], Value<'_>), Malformed> {
    let mut fields = value.inside();
    let content_type = fields.expect(ber::OBJECT_ID)?.content;
    let content = fields.expect(ber::context(0))?.inside().next()?;
    Ok((content_type, content))
}

fn content_info_der(content_type: &[u8], content: &[u8]) -> Vec<u8> {
    let content_type = ber::encode(ber::OBJECT_ID, content_type);
    sequence(&[&content_type, &ber::encode(ber::context(0), content)])
}

fn sequence(fields: &[&[u8]]) -> Vec<u8> {
    ber::encode(ber::SEQUENCE, &fields.concat())
}
