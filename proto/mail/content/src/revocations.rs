//! Certificate revocation lists (CRLs, RFC 5280 section 5).
use crate::{
    ber::{self, Malformed, Reader},
    certificate::{
        Certificate, Extension, KeyUsage, Name, full_names,
        signature::{self, SignatureError},
    },
    dates, oid,
    trust::TrustError,
};
use rustls_pki_types::{CertificateRevocationListDer, pem::PemObject};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use x509_parser::{
    extensions::X509Extension,
    prelude::FromDer,
    revocation_list::CertificateRevocationList,
    x509::{ReasonCode, X509Version},
};

const DAMAGED: &str = "it is damaged: get it from its issuer again";

/// What a CRL says of a certificate that it covers (RFC 5280 section 5.3.1).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Listing {
    /// It is not on the list.
    Good,
    /// It is suspended, and a later list may lift that.
    OnHold,
    /// It is revoked for good.
    Revoked,
}

/// One CRL. Clones share the large fields.
#[derive(Debug, Clone)]
pub(crate) struct Crl {
    pub(crate) der: Arc<[u8]>,
    pub(crate) issuer: Name,
    /// Identifies the issuer's key, of which a CA has several during a rollover.
    key_id: Option<Vec<u8>>,
    scope: Scope,
    serials: Arc<BTreeMap<Vec<u8>, Listing>>,
    /// Seconds since 1970.
    pub(crate) this_update: i64,
    /// Seconds since 1970.
    pub(crate) next_update: i64,
}

/// Which of its issuer's certificates a CRL is about (RFC 5280 section 5.2.5).
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Scope {
    /// The names of its distribution point, each in DER.
    names: Vec<Vec<u8>>,
    only_users: bool,
    only_issuers: bool,
    /// The reasons for revocation to which it is limited, in DER.
    only_reasons: Option<Vec<u8>>,
}

/// What the CRLs say about a certificate.
pub(crate) enum Status<'a> {
    /// With the list that covers the certificate, if there is one.
    NotRevoked(Option<&'a Crl>),
    Revoked,
    /// A list in the issuer's name does not verify.
    BadList(SignatureError),
}

/// Reads CRLs from PEM, the latest first. A list is dropped if a later one has the same issuer, key
/// and scope.
pub(crate) fn read(pem: &[u8]) -> Result<Vec<Crl>, TrustError> {
    let mut lists = Vec::new();
    for (number, der) in (1..).zip(CertificateRevocationListDer::pem_slice_iter(pem)) {
        let der = der.map_err(|_| DAMAGED.to_owned());
        lists.push(
            der.and_then(|der| Crl::parse(&der)).map_err(|why| {
                TrustError::new(format!("list {number} of revoked certificates cannot be read: {why}"))
            })?,
        );
    }
    if lists.is_empty() {
        let why = "has no list of revoked certificates: it needs a block that begins with -----BEGIN X509 CRL-----";
        return Err(TrustError::new(why));
    }
    lists.sort_by_key(|list| Reverse(list.this_update));
    let mut seen = BTreeSet::new();
    lists.retain(|l| seen.insert((l.issuer.clone(), l.key_id.clone(), l.scope.clone())));
    Ok(lists)
}

/// Looks a certificate up. `above` is the validated path above it, its issuer first. That is empty
/// for a certificate that is trusted itself: its lists are then believed like the certificate,
/// because the operator gave both.
pub(crate) fn status<'a>(lists: &'a [Crl], certificate: &Certificate, above: &[&Certificate]) -> Status<'a> {
    let mut covering = None;
    let mut of_other_key = None;
    for list in lists.iter().filter(|l| l.issuer == certificate.issuer) {
        let is_listed = list.serials.contains_key(&certificate.serial);
        if !is_listed && !list.scope.covers(certificate) {
            continue;
        }
        let key_id = above.first().and_then(|issuer| issuer.extensions.key_id.as_ref());
        let names_other_key = list.key_id.as_ref().zip(key_id);
        let names_other_key = names_other_key.is_some_and(|(named, own)| named != own);
        // After a key rollover, the issuer is in the path with both keys, and either may sign.
        let issuers = above.iter().take_while(|c| c.subject == list.issuer);
        let verified = issuers.map(|issuer| list.verify(issuer)).reduce(Result::or);
        match verified.unwrap_or(Ok(())) {
            Ok(()) if is_listed => return Status::Revoked,
            Ok(()) => covering = covering.or(Some(list)),
            Err(why) if names_other_key && !is_listed => of_other_key = Some(why),
            Err(why) => return Status::BadList(why),
        }
    }
    match (covering, of_other_key) {
        (None, Some(why)) => Status::BadList(why),
        _ => Status::NotRevoked(covering),
    }
}

impl Crl {
    pub(crate) fn parse(der: &[u8]) -> Result<Self, String> {
        let (_, parsed) = CertificateRevocationList::from_der(der).map_err(|_| DAMAGED)?;
        if parsed.version() != Some(X509Version::V2) {
            let why = "it is of version 1, and RFC 5280 asks for version 2: \
                       have it issued with a CRL number (`crlnumber` in the configuration of `openssl ca`)";
            return Err(why.to_owned());
        }
        let mut key_id = None;
        let mut scope = Scope::default();
        for extension in parsed.extensions() {
            match identify_extension(extension)? {
                Some(Extension::AuthorityKeyId) => key_id = authority_key_id(extension.value),
                Some(Extension::IssuingDistributionPoint) => scope = Scope::parse(extension.value)?,
                Some(Extension::DeltaCrlIndicator) => {
                    let why = "it is a delta CRL, which has only the latest changes: give the complete list";
                    return Err(why.to_owned());
                }
                _ => {}
            }
        }
        let mut serials = BTreeMap::new();
        for entry in parsed.iter_revoked_certificates() {
            for extension in entry.extensions() {
                identify_extension(extension)?;
            }
            let listing = match entry.reason_code() {
                // Only a delta CRL may have this reason, with which a hold ends. OpenSSL honours it in any.
                Some((_, ReasonCode::RemoveFromCRL)) => continue,
                Some((_, ReasonCode::CertificateHold)) => Listing::OnHold,
                _ => Listing::Revoked,
            };
            let known = serials.entry(entry.raw_serial().to_vec()).or_insert(listing);
            if listing == Listing::Revoked {
                *known = listing;
            }
        }
        Ok(Self {
            der: der.into(),
            issuer: Name::parse(parsed.issuer().as_raw()).map_err(|_| DAMAGED)?,
            key_id,
            scope,
            serials: Arc::new(serials),
            this_update: parsed.last_update().timestamp(),
            next_update: parsed.next_update().map_or(i64::MAX, |at| at.timestamp()),
        })
    }

    pub(crate) fn verify(&self, issuer: &Certificate) -> Result<(), SignatureError> {
        // The operator vouches for a root, whatever its keyUsage is.
        if !issuer.allows(KeyUsage::CrlSign) && !issuer.is_self_issued() {
            return Err(SignatureError::Invalid);
        }
        signature::verify(&self.der, &issuer.public_key_info)
    }

    /// Looks up a certificate of its issuer. Returns `None` if the list is about others.
    pub(crate) fn lists(&self, certificate: &Certificate) -> Option<Listing> {
        let listed = self.serials.get(&certificate.serial).copied();
        listed.or(self.scope.covers(certificate).then_some(Listing::Good)).filter(|_| self.issuer == certificate.issuer)
    }

    /// Describes the list by its date, and says if it is expired at `now` (seconds since 1970).
    pub(crate) fn describe(&self, now: u64) -> String {
        let made = format!("list of {}", dates::day(self.this_update));
        if self.next_update < i64::try_from(now).unwrap_or(i64::MAX) {
            format!("{made}, which expired on {}", dates::day(self.next_update))
        } else {
            made
        }
    }
}

/// Identifies an extension. An unknown one is an error if it is critical (RFC 5280 section 5.2).
fn identify_extension(extension: &X509Extension<'_>) -> Result<Option<Extension>, String> {
    let id = extension.oid.as_bytes();
    match Extension::by_oid(id) {
        None if extension.critical => Err(format!(
            "it has the critical extension {}, which is not supported: ask its issuer for a list without",
            oid::dotted(id)
        )),
        known => Ok(known),
    }
}

fn authority_key_id(value: &[u8]) -> Option<Vec<u8>> {
    let mut fields = Reader(value).expect(ber::SEQUENCE).ok()?.inside();
    Some(fields.expect(0x80).ok()?.content.to_vec())
}

impl Scope {
    fn parse(value: &[u8]) -> Result<Self, &'static str> {
        let damaged = |_: Malformed| DAMAGED;
        let point = Reader(value).expect(ber::SEQUENCE).map_err(damaged)?;
        let mut scope = Self { names: full_names(point).map_err(damaged)?, ..Self::default() };
        for field in point.items() {
            let field = field.map_err(damaged)?;
            match field.tag {
                0x81 => scope.only_users = field.is_true(),
                0x82 => scope.only_issuers = field.is_true(),
                0x83 => scope.only_reasons = Some(field.content.to_vec()),
                0x84 | 0x85 if field.is_true() => {
                    return Err("it is an indirect CRL, or one of attribute certificates: \
                                give the list that the issuer signs for its own certificates");
                }
                _ => {}
            }
        }
        Ok(scope)
    }

    /// Whether a certificate that is not on the list is known not to be revoked.
    fn covers(&self, certificate: &Certificate) -> bool {
        let points = &certificate.extensions.distribution_points;
        let is_its_point =
            self.names.is_empty() || points.is_empty() || self.names.iter().any(|name| points.contains(name));
        let is_left_out = if certificate.is_ca() { self.only_users } else { self.only_issuers };
        is_its_point && !is_left_out && self.only_reasons.is_none()
    }
}
