//! The fields of a certificate that path validation and the choice of a recipient need.
use super::{
    Name,
    extensions::{Extensions, KeyUsage},
};
use crate::{ber::Malformed, oid};
use x509_parser::{certificate::X509Certificate, prelude::FromDer, x509::X509Version};

/// Characters of a name in a reason, which also has to hold the cause and the remedy.
const MAX_LABEL_CHARS: usize = 64;

/// An X.509 certificate of any version.
#[derive(Debug, Clone)]
pub(crate) struct Certificate {
    pub(crate) der: Vec<u8>,
    /// 1, 2 or 3.
    pub(super) version: u32,
    pub(crate) serial: Vec<u8>,
    pub(crate) issuer: Name,
    pub(crate) subject: Name,
    /// The owner's mail addresses.
    pub(crate) addresses: Vec<String>,
    /// The start of the validity period, in seconds since 1970.
    pub(crate) not_before: i64,
    /// The end of the validity period, in seconds since 1970.
    pub(crate) not_after: i64,
    /// `SubjectPublicKeyInfo` in DER.
    pub(crate) public_key_info: Vec<u8>,
    pub(crate) extensions: Extensions,
}

impl Certificate {
    pub(crate) fn parse(der: &[u8]) -> Result<Self, Malformed> {
        let (_, parsed) = X509Certificate::from_der(der).map_err(|_| Malformed)?;
        let X509Version(version) = parsed.version();
        Ok(Self {
            der: der.to_vec(),
            version: version.saturating_add(1),
            serial: parsed.raw_serial().to_vec(),
            issuer: Name::parse(parsed.issuer().as_raw())?,
            subject: Name::parse(parsed.subject().as_raw())?,
            addresses: super::names(&parsed),
            not_before: parsed.validity().not_before.timestamp(),
            not_after: parsed.validity().not_after.timestamp(),
            public_key_info: parsed.public_key().raw.to_vec(),
            extensions: Extensions::read(parsed.extensions()),
        })
    }

    /// Returns the first address, or else the subject.
    pub(crate) fn owner(&self) -> String {
        let address = self.addresses.first().cloned();
        address.unwrap_or_else(|| self.subject_text())
    }

    /// Returns the common name or else the organisation, to name an issuer in a reason.
    ///
    /// This runs for every rejected path, so it must not print the whole subject: x509-parser takes
    /// quadratic time for the object identifier of an unknown attribute.
    pub(crate) fn label(&self) -> String {
        let parsed = X509Certificate::from_der(&self.der).ok();
        let label = parsed.as_ref().and_then(|(_, certificate)| {
            let subject = certificate.subject();
            let common = subject.iter_common_name().map(|name| ("CN", name));
            let mut names = common.chain(subject.iter_organization().map(|name| ("O", name)));
            names.find_map(|(kind, name)| Some(format!("{kind}={}", name.as_str().ok()?)))
        });
        let label = label.as_deref().unwrap_or("without a name");
        label.chars().take(MAX_LABEL_CHARS).collect()
    }

    /// The text is not kept, because it is expensive and few certificates are ever named.
    fn subject_text(&self) -> String {
        let parsed = X509Certificate::from_der(&self.der);
        parsed.map_or_else(|_| String::new(), |(_, c)| c.subject().to_string())
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether basicConstraints has `CA:TRUE`.
    pub(crate) fn is_ca(&self) -> bool {
        self.extensions.is_ca == Some(true)
    }

    /// Whether the key may be used in this way. Without keyUsage, every use is allowed.
    pub(crate) fn allows(&self, usage: KeyUsage) -> bool {
        let bits = self.extensions.key_usage;
        bits.is_none_or(|bits| bits & usage.mask() != 0)
    }

    /// Whether extendedKeyUsage is absent, or includes mail (RFC 8550 section 4.4.4).
    pub(crate) fn is_for_mail(&self) -> bool {
        self.is_for(oid::EMAIL_PROTECTION)
    }

    /// Whether extendedKeyUsage is absent, or includes `purpose`.
    pub(super) fn is_for(&self, purpose: &[u8]) -> bool {
        let allows = |id: &Vec<u8>| id[..] == *purpose || id[..] == *oid::ANY_PURPOSE;
        let purposes = self.extensions.purposes.as_ref();
        purposes.is_none_or(|purposes| purposes.iter().any(allows))
    }
}
