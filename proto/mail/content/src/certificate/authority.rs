//! The certificate of a time-stamping authority (RFC 3161 section 2.3).
use super::{
    Certificate, MAX_CERTIFICATE_BYTES, MAX_INTERMEDIATES,
    path::{self, Purpose, Rejection},
};
use crate::{Trust, oid, printable};

/// The certificate that signed a time stamp, and the others that came with it.
#[derive(Debug, Clone)]
pub(crate) struct Authority {
    signer: Certificate,
    others: Vec<Certificate>,
}

impl Authority {
    /// Reads the certificates. Returns `None` unless time stamping is the only purpose of `signer`.
    pub(crate) fn new(signer: &[u8], others: &[&[u8]]) -> Option<Self> {
        let parse = |der: &[u8]| {
            let parsed = (der.len() <= MAX_CERTIFICATE_BYTES).then(|| Certificate::parse(der));
            parsed?.ok()
        };
        let signer = parse(signer)?;
        let purposes = signer.extensions.purposes.as_deref();
        if !matches!(purposes, Some([only]) if only[..] == *oid::TIME_STAMPING) {
            return None;
        }
        let others = others.iter().copied().take(MAX_INTERMEDIATES);
        let others = others.filter_map(parse).collect();
        Some(Self { signer, others })
    }

    /// Returns the name that the certificate gives the authority, such as "CN=Example TSA".
    pub(crate) fn name(&self) -> String {
        printable(&self.signer.label())
    }

    /// Validates the path to a trusted certificate as of `at`, in seconds since 1970. The error is
    /// the reason for people.
    pub(crate) fn validate(&self, trust: &Trust, at: u64) -> Result<(), String> {
        let at = i64::try_from(at).unwrap_or(i64::MAX);
        match path::validate(&self.signer, &self.others, trust, at, Purpose::TimeStamping) {
            Ok(_) => Ok(()),
            Err(Rejection::Refused(why)) => Err(printable(&why)),
            Err(Rejection::Untrusted) => Err("its certificate has no trusted issuer".to_owned()),
        }
    }
}
