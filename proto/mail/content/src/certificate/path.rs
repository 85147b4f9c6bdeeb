//! Builds and validates a certification path (RFC 5280 section 6, RFC 8550 section 4).
//!
//! 1. Search depth first, by names alone, for a path from the signer to a trusted certificate.
//! 2. Verify its signatures from the trusted end, so that only certified keys are computed with.
//! 3. Check each certificate's validity, purpose and right to issue, then the name constraints,
//!    then the CRLs.
//!
//! The first path that passes wins. The search as a whole has a budget of steps, signatures and
//! name comparisons, because the sender chooses the intermediate certificates.
use super::{
    Certificate, KeyUsage,
    constraints::constrained_names,
    extensions::Defect,
    signature::{self, SignatureError},
};
use crate::{
    Trust,
    dates::day,
    oid,
    revocations::{self, Crl, Status},
};

/// Certificates in a path, with the signer's and the trusted one.
const MAX_PATH_LENGTH: usize = 10;
/// Candidate issuers that are tried for one signer.
const MAX_STEPS: usize = 500;
/// Certificate signatures that are verified for one signer.
const MAX_SIGNATURES: usize = 100;
/// Comparisons of a name with a name constraint, for one signer.
const MAX_COMPARISONS: usize = 250_000;
/// Bytes of untrusted certificates whose names and keys are compared in the search, for one signer.
const MAX_SEARCHED_BYTES: usize = 32 << 20;

/// What the certificates of a path must be meant for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Mail,
    TimeStamping,
}

/// Why a certificate is not accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Rejection {
    /// No path leads to a trusted certificate.
    Untrusted,
    /// A path exists but is not acceptable. The text gives the cause and the remedy.
    Refused(String),
}

fn refuse<T>(why: String) -> Result<T, Rejection> {
    Err(Rejection::Refused(why))
}

/// A path that has passed all checks.
pub(crate) struct ValidPath<'a> {
    /// The signer's certificate, followed by each one's issuer. The last one is trusted.
    pub(crate) certificates: Vec<&'a Certificate>,
    /// The CRL that covers the signer's certificate.
    pub(crate) list: Option<&'a Crl>,
}

/// Validates `signer` at `now`, in seconds since 1970.
pub(super) fn validate<'a>(
    signer: &'a Certificate,
    intermediates: &'a [Certificate],
    trust: &'a Trust,
    now: i64,
    purpose: Purpose,
) -> Result<ValidPath<'a>, Rejection> {
    let mut search = Search {
        issuers: Vec::new(),
        trust,
        now,
        purpose,
        path: vec![signer],
        steps: Budget(MAX_STEPS),
        signatures: Budget(MAX_SIGNATURES),
        comparisons: Budget(MAX_COMPARISONS),
        searched_bytes: Budget(MAX_SEARCHED_BYTES),
    };
    let is_trusted = |c: &Certificate| trust.roots.iter().any(|root| root.der == c.der);
    if is_trusted(signer) {
        search.check_validity_and_purpose(0)?;
        return search.finish();
    }
    for candidate in intermediates.iter().filter(|c| !is_trusted(c)) {
        if search.issuers.iter().all(|c| c.der != candidate.der) {
            search.issuers.push(candidate);
        }
    }
    search.extend(signer)
}

/// What is left of a limit.
struct Budget(usize);

impl Budget {
    fn spend(&mut self, amount: usize) -> Result<(), Rejection> {
        let Some(left) = self.0.checked_sub(amount) else {
            let why = "its certificates are too many or too large to check: \
                       sign with only the signer's certificate and those of its issuers";
            return refuse(why.to_owned());
        };
        self.0 = left;
        Ok(())
    }
}

struct Search<'a> {
    /// The untrusted certificates of the message, without duplicates.
    issuers: Vec<&'a Certificate>,
    trust: &'a Trust,
    now: i64,
    purpose: Purpose,
    /// The signer's certificate, followed by each one's issuer.
    path: Vec<&'a Certificate>,
    steps: Budget,
    signatures: Budget,
    comparisons: Budget,
    searched_bytes: Budget,
}

impl<'a> Search<'a> {
    /// Tries every issuer of `last`, the end of the path. Reports the first refusal if none passes.
    fn extend(&mut self, last: &Certificate) -> Result<ValidPath<'a>, Rejection> {
        // Each candidate is compared with every certificate of the path.
        let bytes: usize = self.issuers.iter().map(|issuer| issuer.der.len()).sum();
        self.searched_bytes.spend(bytes * self.path.len())?;
        let trusted = self.trust.roots.iter().map(|root| (root, true));
        let has_room = self.path.len() + 1 < MAX_PATH_LENGTH;
        let untrusted = self
            .issuers
            .iter()
            .map(|issuer| (*issuer, false))
            .filter(|(issuer, _)| has_room && !self.would_loop(issuer));
        let candidates = trusted.chain(untrusted);
        let candidates = candidates.filter(|(issuer, _)| issuer.subject == last.issuer);
        let mut rejection = Rejection::Untrusted;
        for (issuer, is_trusted) in candidates.collect::<Vec<_>>() {
            self.steps.spend(1)?;
            self.path.push(issuer);
            let result = if is_trusted { self.check_path() } else { self.extend(issuer) };
            self.path.pop();
            match result {
                Ok(path) => return Ok(path),
                Err(why) if rejection == Rejection::Untrusted => rejection = why,
                Err(_) => {}
            }
        }
        Err(rejection)
    }

    fn would_loop(&self, issuer: &Certificate) -> bool {
        self.path.iter().any(|c| c.subject == issuer.subject && c.public_key_info == issuer.public_key_info)
    }

    /// Checks a path that ends in a trusted certificate.
    fn check_path(&mut self) -> Result<ValidPath<'a>, Rejection> {
        let anchor = self.path.len() - 1;
        for at in (0..anchor).rev() {
            self.check_signature(at)?;
        }
        for at in 0..=anchor {
            self.check_form(at)?;
            if at > 0 {
                self.check_issuer(at)?;
                self.check_names(at)?;
            }
            self.check_validity_and_purpose(at)?;
        }
        // A root cannot revoke itself, but a trusted intermediate certificate can be revoked.
        let last = anchor - usize::from(self.path[anchor].is_self_issued());
        for at in 1..=last {
            self.check_revocation(at)?;
        }
        self.finish()
    }

    fn finish(&mut self) -> Result<ValidPath<'a>, Rejection> {
        let list = self.check_revocation(0)?;
        Ok(ValidPath { certificates: self.path.clone(), list })
    }

    /// Names the certificate at a position of the path in a reason.
    fn describe(&self, at: usize) -> String {
        match at {
            0 => "the signer's certificate".to_owned(),
            _ => format!("the certificate of the issuer {}", self.path[at].label()),
        }
    }

    fn is_anchor(&self, at: usize) -> bool {
        at + 1 == self.path.len()
    }

    fn check_signature(&mut self, at: usize) -> Result<(), Rejection> {
        self.signatures.spend(1)?;
        let issuer = self.path[at + 1];
        let cause = match signature::verify(&self.path[at].der, &issuer.public_key_info) {
            Ok(()) => return Ok(()),
            // Another issuer may have the name of a trusted one.
            Err(SignatureError::Invalid) => return Err(Rejection::Untrusted),
            Err(SignatureError::Algorithm(what)) => {
                format!("{what}: have it reissued with SHA-256")
            }
            Err(SignatureError::Key(what)) => {
                format!("{what}, which is not supported: get one from an issuer with {}", crate::keys::SUPPORTED_KEYS)
            }
        };
        let which = self.describe(at);
        // The signature was not verified, so anybody may have made this certificate.
        refuse(format!(
            "{which} claims a signature with {cause}, or confirm its fingerprint with its owner and trust it"
        ))
    }

    /// Checks the version and the extensions. The operator vouches for those of the anchor.
    fn check_form(&self, at: usize) -> Result<(), Rejection> {
        let certificate = self.path[at];
        let cause = match &certificate.extensions.defect {
            Some(Defect::Malformed) => {
                let which = self.describe(at);
                return refuse(format!("{which} has an extension that is damaged or repeated: have it reissued"));
            }
            _ if self.is_anchor(at) => return Ok(()),
            Some(Defect::UnknownCritical(id)) => format!(
                "has the critical extension {}, which is not supported: have it reissued without",
                oid::dotted(id)
            ),
            None if certificate.version != 3 => format!(
                "is of X.509 version {}, which cannot state what it is for: have it reissued as version 3",
                certificate.version
            ),
            None => return Ok(()),
        };
        let which = self.describe(at);
        refuse(format!("{which} {cause}, or trust that certificate itself"))
    }

    /// Checks that a certificate may issue those below it (RFC 5280 section 6.1.4, k to n).
    fn check_issuer(&self, at: usize) -> Result<(), Rejection> {
        let issuer = self.path[at];
        let extensions = &issuer.extensions;
        // Old roots lack basicConstraints. Like OpenSSL, accept those that are of version 1, or
        // whose keyUsage allows issuing.
        let is_old_root = self.is_anchor(at)
            && extensions.is_ca.is_none()
            && (extensions.key_usage.is_some() || issuer.version == 1 && issuer.is_self_issued());
        let below = self.path[1..at].iter().filter(|c| !c.is_self_issued()).count();
        let cause = if !issuer.is_ca() && !is_old_root {
            "is not that of a CA, as it lacks basicConstraints with CA:TRUE"
        } else if !issuer.allows(KeyUsage::KeyCertSign) {
            "may not issue certificates, as its keyUsage lacks keyCertSign"
        } else if extensions.max_path_length.is_some_and(|max| below > max) {
            "has more issuers below it than its path length allows"
        } else {
            return Ok(());
        };
        let which = self.describe(at);
        refuse(format!("{which} {cause}: the signer needs a certificate from another issuer"))
    }

    /// Applies the name constraints of an issuer to all certificates below it.
    fn check_names(&mut self, at: usize) -> Result<(), Rejection> {
        let issuer = self.path[at];
        let Some(constraints) = &issuer.extensions.name_constraints else {
            return Ok(());
        };
        for below in 0..at {
            // RFC 5280 section 6.1.3 (b) exempts the certificates of a key rollover.
            if below > 0 && self.path[below].is_self_issued() {
                continue;
            }
            let names = constrained_names(self.path[below]);
            let comparisons = names.len().saturating_mul(constraints.len());
            self.comparisons.spend(comparisons)?;
            if let Some(name) = names.iter().find(|name| !constraints.allow(name)) {
                return refuse(format!(
                    "the name constraints of the issuer {} do not permit {} in {}: \
                     get a certificate from an issuer for that name",
                    issuer.label(),
                    name.describe(),
                    self.describe(below)
                ));
            }
        }
        Ok(())
    }

    fn check_validity_and_purpose(&self, at: usize) -> Result<(), Rejection> {
        let certificate = self.path[at];
        // The bits for S/MIME and TLS clients, which OpenSSL takes as well; for a CA that for S/MIME.
        let netscape_mail = if at == 0 { 0xa0 } else { 0x02 };
        let netscape_type = certificate.extensions.netscape_type;
        let cause = if self.now > certificate.not_after {
            let end = day(certificate.not_after);
            format!("is expired since {end}: it has to be renewed")
        } else if self.now < certificate.not_before {
            let start = day(certificate.not_before);
            format!("is not valid yet: it begins on {start}")
        } else if self.purpose == Purpose::TimeStamping {
            if certificate.is_for(oid::TIME_STAMPING) {
                return Ok(());
            }
            "is not for time stamps: it lacks the purpose timeStamping".to_owned()
        } else if !certificate.is_for_mail() {
            "is not for mail: it lacks the purpose emailProtection".to_owned()
        } else if netscape_type.is_some_and(|bits| bits & netscape_mail == 0) {
            "is not for mail: its critical nsCertType lacks email".to_owned()
        } else {
            return Ok(());
        };
        refuse(format!("{} {cause}", self.describe(at)))
    }

    fn check_revocation(&self, at: usize) -> Result<Option<&'a Crl>, Rejection> {
        let above = &self.path[at + 1..];
        let cause = match revocations::status(&self.trust.revocations, self.path[at], above) {
            Status::NotRevoked(list) => return Ok(list),
            Status::Revoked => {
                let which = self.describe(at);
                return refuse(format!("{which} is revoked: the signer needs a new one"));
            }
            Status::BadList(SignatureError::Algorithm(what) | SignatureError::Key(what)) => {
                format!("is signed with {what}: get one that is signed with SHA-256")
            }
            Status::BadList(SignatureError::Invalid) => {
                "is not that of the signer's issuer, or its keyUsage lacks cRLSign: get the issuer's current list"
                    .to_owned()
            }
        };
        refuse(format!("the list of revoked certificates {cause}"))
    }
}
