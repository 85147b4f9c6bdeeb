//! Certificate extensions (RFC 5280 section 4.2).
//!
//! x509-parser splits the list. The values are read here, because its accessors report some
//! damaged extensions as absent, and an absent restriction allows everything.
use super::{constraints::NameConstraints, name::GeneralName};
use crate::{
    ber::{self, Malformed, Reader, Value},
    oid,
};
use x509_parser::extensions::X509Extension;

/// The extensions of certificates and CRLs that are known here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Extension {
    SubjectKeyId,
    KeyUsage,
    SubjectAltName,
    IssuerAltName,
    BasicConstraints,
    CrlNumber,
    ReasonCode,
    InvalidityDate,
    DeltaCrlIndicator,
    IssuingDistributionPoint,
    NameConstraints,
    CrlDistributionPoints,
    CertificatePolicies,
    PolicyMappings,
    AuthorityKeyId,
    PolicyConstraints,
    ExtendedKeyUsage,
    InhibitAnyPolicy,
    NetscapeCertType,
    OcspNoCheck,
}

impl Extension {
    pub(crate) fn by_oid(id: &[u8]) -> Option<Self> {
        Some(match id {
            // 2.5.29, id-ce.
            [0x55, 0x1d, last] => match last {
                14 => Self::SubjectKeyId,
                15 => Self::KeyUsage,
                17 => Self::SubjectAltName,
                18 => Self::IssuerAltName,
                19 => Self::BasicConstraints,
                20 => Self::CrlNumber,
                21 => Self::ReasonCode,
                24 => Self::InvalidityDate,
                27 => Self::DeltaCrlIndicator,
                28 => Self::IssuingDistributionPoint,
                30 => Self::NameConstraints,
                31 => Self::CrlDistributionPoints,
                32 => Self::CertificatePolicies,
                33 => Self::PolicyMappings,
                35 => Self::AuthorityKeyId,
                36 => Self::PolicyConstraints,
                37 => Self::ExtendedKeyUsage,
                54 => Self::InhibitAnyPolicy,
                _ => return None,
            },
            oid::NETSCAPE_CERT_TYPE => Self::NetscapeCertType,
            oid::OCSP_NO_CHECK => Self::OcspNoCheck,
            _ => return None,
        })
    }
}

/// A bit of keyUsage (RFC 5280 section 4.2.1.3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyUsage {
    DigitalSignature,
    NonRepudiation,
    KeyEncipherment,
    DataEncipherment,
    KeyAgreement,
    KeyCertSign,
    CrlSign,
}

impl KeyUsage {
    /// Returns the bit's position in the first byte.
    pub(super) fn mask(self) -> u8 {
        0x80 >> self as u8
    }
}

/// Why the extensions make a certificate unacceptable in a path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Defect {
    /// An extension is damaged or appears twice.
    Malformed,
    /// The object identifier of a critical extension that is not understood.
    UnknownCritical(Vec<u8>),
}

/// What the extensions of one certificate say. `None` means that the extension is absent.
#[derive(Debug, Clone, Default)]
pub(crate) struct Extensions {
    pub(crate) key_id: Option<Vec<u8>>,
    /// The first byte of keyUsage.
    pub(crate) key_usage: Option<u8>,
    /// The object identifiers in extendedKeyUsage.
    pub(super) purposes: Option<Vec<Vec<u8>>>,
    pub(super) is_ca: Option<bool>,
    /// How many issuers may follow this one in a path.
    pub(super) max_path_length: Option<usize>,
    pub(super) alternative_names: Vec<GeneralName>,
    pub(super) name_constraints: Option<NameConstraints>,
    /// The names of the CRL distribution points, each in DER.
    pub(crate) distribution_points: Vec<Vec<u8>>,
    /// The first byte of nsCertType, if that obsolete extension is critical.
    pub(super) netscape_type: Option<u8>,
    pub(super) defect: Option<Defect>,
}

impl Extensions {
    pub(super) fn read(list: &[X509Extension<'_>]) -> Self {
        let mut all = Self::default();
        let mut seen = Vec::new();
        for extension in list {
            let id = extension.oid.as_bytes();
            let Some(known) = Extension::by_oid(id) else {
                if extension.critical && all.defect.is_none() {
                    all.defect = Some(Defect::UnknownCritical(id.to_vec()));
                }
                continue;
            };
            if seen.contains(&known) {
                all.defect = Some(Defect::Malformed);
                continue;
            }
            seen.push(known);
            if all.add(known, extension).is_err() {
                all.defect = Some(Defect::Malformed);
            }
        }
        all
    }

    fn add(&mut self, known: Extension, extension: &X509Extension<'_>) -> Result<(), Malformed> {
        let value = |tag| Reader(extension.value).expect(tag);
        match known {
            Extension::KeyUsage => self.key_usage = Some(first_bits(value(ber::BIT_STRING)?)),
            Extension::NetscapeCertType if extension.critical => {
                self.netscape_type = Some(first_bits(value(ber::BIT_STRING)?));
            }
            Extension::ExtendedKeyUsage => {
                let purposes = self.purposes.insert(Vec::new());
                for id in value(ber::SEQUENCE)?.items() {
                    purposes.push(id?.content.to_vec());
                }
            }
            Extension::BasicConstraints => {
                let mut fields = value(ber::SEQUENCE)?.inside();
                let is_ca = fields.optional(ber::BOOLEAN)?;
                self.is_ca = Some(is_ca.is_some_and(|flag| flag.is_true()));
                let length = fields.optional(ber::INTEGER)?;
                self.max_path_length = length.map(|n| n.unsigned()).transpose()?;
            }
            Extension::SubjectAltName => {
                for name in value(ber::SEQUENCE)?.items() {
                    self.alternative_names.push(GeneralName::parse(name?)?);
                }
            }
            Extension::NameConstraints => {
                self.name_constraints = Some(NameConstraints::parse(value(ber::SEQUENCE)?)?);
            }
            // These two only help to find a CRL, so damage in them is harmless.
            Extension::SubjectKeyId => {
                self.key_id = value(ber::OCTET_STRING).ok().map(|id| id.content.to_vec());
            }
            Extension::CrlDistributionPoints => {
                let points = value(ber::SEQUENCE).into_iter().flat_map(|v| v.items());
                let names = points.flatten().flat_map(full_names).flatten();
                self.distribution_points = names.collect();
            }
            // The others do not restrict a path. That includes the four about policies: no
            // particular policy is asked for, as in `openssl cms` without `-policy_check`.
            _ => {}
        }
        Ok(())
    }
}

/// Returns the first eight bits of a BIT STRING.
fn first_bits(bits: Value<'_>) -> u8 {
    bits.content.get(1).copied().unwrap_or(0)
}

/// Returns the names in a `DistributionPoint` or an `IssuingDistributionPoint`, each in DER (RFC
/// 5280 sections 4.2.1.13 and 5.2.5).
pub(crate) fn full_names(point: Value<'_>) -> Result<Vec<Vec<u8>>, Malformed> {
    let Some(name) = point.inside().optional(ber::context(0))? else {
        return Ok(Vec::new());
    };
    let names = name.inside().next()?.items();
    names.map(|name| Ok(name?.whole.to_vec())).collect()
}
