//! The certificates, CRLs and keys against which signatures are checked.
use crate::{
    certificate,
    openpgp::{self, Certificate},
    revocations::{self, Crl},
    saved::{self, text},
};
use rustls_pki_types::{CertificateDer, pem::PemObject};
use std::fmt;

/// The rule by which a signer must match the sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SignerRule {
    /// The signer must have the address in From (RFC 8550 section 3).
    #[default]
    Address,
    /// The signer may have any address in the sender's domain, as a gateway that signs for all
    /// users does (RFC 3183).
    Domain,
}

impl SignerRule {
    /// Whether a signature by `signer` counts for mail from `sender`.
    pub(crate) fn accepts(self, signer: &str, sender: &str) -> bool {
        use crate::address::{domain, is_same};
        match self {
            SignerRule::Address => is_same(signer, sender),
            SignerRule::Domain => !domain(signer).is_empty() && is_same(domain(signer), domain(sender)),
        }
    }
}

/// The trusted certificates and keys. Nothing is looked up elsewhere.
#[derive(Debug, Clone, Default)]
pub struct Trust {
    pub(crate) roots: Vec<certificate::Certificate>,
    pub(crate) revocations: Vec<Crl>,
    pub(crate) keys: Vec<Certificate>,
    pub(crate) signer: SignerRule,
}

/// The reason why a certificate, CRL or key cannot be loaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustError(String);

impl fmt::Display for TrustError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for TrustError {}

impl TrustError {
    pub(crate) fn new(why: impl Into<String>) -> Self {
        Self(why.into())
    }
}

impl Trust {
    /// Creates a trust store without certificates or keys, with which no signature passes.
    pub fn new(signer: SignerRule) -> Self {
        Self { signer, ..Self::default() }
    }

    /// Trusts issuers of S/MIME and PEM certificates, or single certificates, in PEM.
    pub fn with_roots(mut self, pem: &[u8]) -> Result<Self, TrustError> {
        let pem = saved::pem(pem);
        if saved::has_der(&pem) {
            let why = "has binary data: convert a certificate in DER with `openssl x509 -inform DER -in FILE`";
            return Err(TrustError::new(why));
        }
        let before = self.roots.len();
        for (number, der) in (1..).zip(CertificateDer::pem_slice_iter(&pem)) {
            let damaged = format!("certificate {number} cannot be read: it is damaged, so export it again");
            let der = der.map_err(|_| TrustError(format!("not a file of certificates: {damaged}")))?;
            let root = certificate::Certificate::parse(&der).map_err(|_| TrustError(damaged))?;
            self.roots.push(root);
        }
        if self.roots.len() == before {
            let why = "has no certificate: it needs a block that begins with -----BEGIN CERTIFICATE-----";
            return Err(TrustError(why.to_owned()));
        }
        Ok(self)
    }

    /// Loads the CRLs in a PEM file. The signature of a CRL is verified when it is used.
    pub fn with_revocations(mut self, pem: &[u8]) -> Result<Self, TrustError> {
        let pem = saved::pem(pem);
        if saved::has_der(&pem) {
            let why = "has binary data: convert a CRL in DER with `openssl crl -inform DER -in FILE`";
            return Err(TrustError::new(why));
        }
        self.revocations = revocations::read(&pem)?;
        Ok(self)
    }

    /// Trusts OpenPGP keys, as `gpg --export` writes them, with `--armor` or without.
    pub fn with_keys(mut self, keys: &[u8]) -> Result<Self, TrustError> {
        openpgp::add_keys(&mut self.keys, &text(keys), openpgp::Origin::Operator).map_err(TrustError::new)?;
        Ok(self)
    }
}
