//! Takes a partner's certificate for encryption from signed mail, and checks it against its issuer's CRL.
//!
//! Anybody can add certificates to a signature without breaking it. So only the signer's own counts, or
//! the one that the signed attributes name, and either needs a path of its own to a trusted root.
use super::{DOMAIN_AUTHORITIES, certificate_fingerprint, is_for_encryption};
use crate::{
    ContentFormat, Signature, Signed, Trust, address, ber,
    certificate::{self, Certificate, signature},
    check::{check, smime_signature},
    cms::{self, Cms},
    mime::Entity,
    revocations::{Crl, Listing},
    smime::{Context, check_signer},
};
use rustls_pki_types::{CertificateRevocationListDer, pem::PemObject};
use sealane_mutants::mutant;
use std::sync::Arc;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The maximum size of a certificate with those of its issuers below the root, in bytes.
const MAX_CHAIN_BYTES: usize = 16 << 10;
/// The number of a certificate's distribution points that are tried.
const MAX_URLS: usize = 3;
const MAX_URL_BYTES: usize = 1024;
/// The tag of `uniformResourceIdentifier` in a `GeneralName`.
const URI: u8 = 0x86;

/// A certificate for encrypted mail to one address, with a valid path.
#[derive(Debug, Clone)]
pub struct CertifiedPartner {
    /// The certificate, followed by each one's issuer up to the trusted one.
    path: Vec<Certificate>,
}

/// Why a message teaches no certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NotLearnt {
    /// It has no signature.
    Unsigned,
    /// It has one. The text says what is wrong, and may quote the message.
    Because(String),
}

fn because(why: impl Into<String>) -> NotLearnt {
    NotLearnt::Because(why.into())
}

/// Returns the From address of a message, and the certificate to which answers are to be encrypted, if
/// that author has signed the whole body. `now` is in seconds since 1970.
pub fn learn(message: &[u8], trust: &Trust, now: u64) -> Result<(String, CertifiedPartner), NotLearnt> {
    let other = || without_whole_signature(message, trust, now);
    let (object, detached) = smime_signature(message).ok_or_else(other)?;
    let Ok(Cms::Signed(data)) = cms::parse(&object) else {
        return Err(other());
    };
    let author = address::sender(&Entity::parse(message)).map_err(because)?;
    let content = detached.xor(data.content.as_deref()).ok_or_else(other)?;
    let context = Context { trust, sender: Ok(&author), now };
    let mut fault = None;
    let signer = data.signers.iter().find(|signer| {
        let Signature { result, reason, .. } = check_signer(&data, signer, content, context);
        fault.get_or_insert_with(|| match signer.certificate(&data.certificates).and_then(issuer_of) {
            // Outlook on the web sends no intermediate CA.
            Some(issuer) if result == Signed::Neutral => {
                format!("{reason}: if you trust that CA, add {issuer} to encrypt.learn.rootsPem")
            }
            _ => reason,
        });
        result == Signed::Pass
    });
    let signer = signer.ok_or_else(|| because(fault.unwrap_or_else(|| "the signature has no signer".to_owned())))?;
    let certificate = match signer.encryption_certificate(&data.certificates) {
        _ if mutant!(LearnsAnyCertificate) => {
            let is_valid = |der: &&[u8]| CertifiedPartner::new(&author, der, &data.certificates, trust, now).is_some();
            data.certificates.iter().copied().find(is_valid)
        }
        Some(named) => named,
        None => signer.certificate(&data.certificates),
    };
    let certificate = certificate.ok_or_else(|| because("the certificate for encryption is not in the message"))?;
    let partner = CertifiedPartner::validate(&author, certificate, &data.certificates, trust, now).map_err(because)?;
    if !partner.path[0].extensions.distribution_points.is_empty() && partner.crl_source().is_none() {
        return Err(because("the certificate names no HTTP address for its CRL"));
    }
    if partner.chain().map(<[u8]>::len).sum::<usize>() > MAX_CHAIN_BYTES {
        return Err(because("the certificate and its intermediate CAs are larger than 16 KiB"));
    }
    Ok((author, partner))
}

/// Explains a message whose body is not one S/MIME signature that can be read.
fn without_whole_signature(message: &[u8], trust: &Trust, now: u64) -> NotLearnt {
    match check(message, trust, now).into_iter().find(|finding| finding.signed != Signed::None) {
        None => NotLearnt::Unsigned,
        Some(finding) if finding.kind != ContentFormat::Smime => because("only S/MIME certificates are learnt"),
        Some(finding) => because(finding.reason),
    }
}

fn issuer_of(certificate: &[u8]) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(format!("{:?}", parsed.issuer().to_string()))
}

impl CertifiedPartner {
    /// Validates the `certificate` of `address` at `now`. Its `issuers` may be in any order.
    pub fn new(address: &str, certificate: &[u8], issuers: &[&[u8]], trust: &Trust, now: u64) -> Option<Self> {
        Self::validate(address, certificate, issuers, trust, now).ok()
    }

    fn validate(
        address: &str,
        certificate: &[u8],
        issuers: &[&[u8]],
        trust: &Trust,
        now: u64,
    ) -> Result<Self, &'static str> {
        let local_part = address.rsplit_once('@').ok_or("the From address has no domain")?.0;
        if local_part == "*" || DOMAIN_AUTHORITIES.iter().any(|name| name.eq_ignore_ascii_case(local_part)) {
            return Err("the address stands for a whole domain");
        }
        let path = certificate::valid_path(certificate, issuers, trust, now).unwrap_or_default();
        let own = path.first().ok_or("the certificate for encryption has no valid path to encrypt.learn.rootsPem")?;
        if !own.addresses.iter().any(|known| address::is_same(known, address)) {
            return Err("the certificate for encryption lacks the From address");
        }
        if !is_for_encryption(own) {
            return Err("the certificate does not allow encryption, and the signature names no other");
        }
        Ok(Self { path })
    }

    /// Returns the certificate in DER.
    pub fn certificate(&self) -> &[u8] {
        &self.path[0].der
    }

    /// Returns the certificate and those of its issuers below the trusted one, in DER.
    pub fn chain(&self) -> impl Iterator<Item = &[u8]> {
        let length = (self.path.len() - 1).max(1);
        self.path.iter().take(length).map(|one| &one.der[..])
    }

    /// Returns `notBefore` and `notAfter`, in seconds since 1970.
    pub fn validity(&self) -> (i64, i64) {
        (self.path[0].not_before, self.path[0].not_after)
    }

    /// Returns where its issuer publishes a CRL, unless the certificate names no HTTP address for one.
    pub fn crl_source(&self) -> Option<CrlSource> {
        let urls = self.path[0]
            .extensions
            .distribution_points
            .iter()
            .filter_map(|name| str::from_utf8(ber::Reader(name).expect(URI).ok()?.content).ok());
        let is_http = |url: &&str| {
            let scheme = url.split_once("://").map_or("", |(scheme, _)| scheme);
            url.len() <= MAX_URL_BYTES && ["http", "https"].iter().any(|known| known.eq_ignore_ascii_case(scheme))
        };
        let urls: Vec<_> = urls.filter(is_http).take(MAX_URLS).map(str::to_owned).collect();
        let issuer = self.path.get(1).filter(|_| !urls.is_empty())?;
        Some(CrlSource { urls, issuer: issuer.clone() })
    }
}

/// The addresses of one CRL, and the certificate that has to have signed it.
#[derive(Debug, Clone)]
pub struct CrlSource {
    /// The URLs, in the order in which to try them.
    pub urls: Vec<String>,
    issuer: Certificate,
}

/// A CRL whose signature has been verified. Clones share it.
#[derive(Debug, Clone)]
pub struct FetchedCrl(Arc<Crl>);

impl CrlSource {
    /// Returns what tells this source from all others.
    pub fn id(&self) -> Vec<u8> {
        certificate_fingerprint(&[&self.issuer.public_key_info, self.urls.join(" ").as_bytes()].concat())
    }

    /// Reads a downloaded file in DER or PEM. Its entries are parsed only once its signature holds.
    pub fn read(&self, file: &[u8]) -> Result<FetchedCrl, String> {
        let pem =
            (file.first() != Some(&ber::SEQUENCE)).then(|| CertificateRevocationListDer::from_pem_slice(file).ok());
        let der = pem.as_ref().and_then(Option::as_deref).unwrap_or(file);
        let unsigned = |_| "it is no CRL that the certificate's issuer has signed".to_owned();
        signature::verify(der, &self.issuer.public_key_info).map_err(unsigned)?;
        let list = Crl::parse(der)?;
        list.verify(&self.issuer).map_err(unsigned)?;
        Ok(FetchedCrl(Arc::new(list)))
    }
}

impl FetchedCrl {
    /// Returns `thisUpdate`, in seconds since 1970.
    pub fn issued_at(&self) -> i64 {
        self.0.this_update
    }

    /// Returns `nextUpdate`, in seconds since 1970.
    pub fn expires_at(&self) -> i64 {
        self.0.next_update
    }

    /// Returns the size of the list in DER, in bytes.
    pub fn size(&self) -> usize {
        self.0.der.len()
    }

    /// Looks the partner's certificate up. Returns `None` if the list is about other certificates.
    pub fn lists(&self, partner: &CertifiedPartner) -> Option<Listing> {
        self.0.lists(&partner.path[0])
    }
}
