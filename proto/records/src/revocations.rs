//! The rule that decides whether a certificate is revoked.
//!
//! A cluster has no register of the certificates that its CA has issued, so a revocation cannot
//! list them. It covers every certificate of an identity that was valid from before the revocation.
//! Dates alone do not suffice, for two reasons:
//!
//! - Issuers backdate certificates, by up to two days, so the owner's replacement looks as old as
//!   the stolen one. The replacement's key is therefore *accepted* explicitly. Later renewals need
//!   no such step, because their dates are after the revocation.
//! - A renewal may reuse the key, which the thief has too. The keys that are known to be *stolen*
//!   are therefore refused at any date.
use crate::v1;

impl v1::RevocationList {
    /// Returns the revocation of `identity`, which is written as "role/name".
    pub fn of(&self, identity: &str) -> Option<&v1::Revocation> {
        self.revocations.iter().find(|r| r.identity == identity)
    }

    /// Returns whether `certificate` is revoked.
    pub fn refuses(&self, certificate: &v1::CertificateFacts) -> bool {
        self.of(&certificate.identity).is_some_and(|revocation| {
            let is_old = certificate.not_before_ms <= revocation.at_ms;
            revocation.stolen_keys.contains(&certificate.key)
                || (is_old && !revocation.accepted_keys.contains(&certificate.key))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_certificates_and_stolen_keys_are_refused() {
        let list = v1::RevocationList {
            revision: 1,
            revocations: vec![v1::Revocation {
                identity: "admin/ann".into(),
                at_ms: 1000,
                stolen_keys: vec!["stolen".into()],
                accepted_keys: vec!["accepted".into()],
                ..Default::default()
            }],
        };
        for (case, identity, key, not_before_ms, is_refused) in [
            ("the stolen one", "admin/ann", "stolen", 500, true),
            ("one that nobody saw", "admin/ann", "other", 500, true),
            ("one of the same moment", "admin/ann", "other", 1000, true),
            ("a renewal of the key", "admin/ann", "stolen", 2000, true),
            ("the replacement", "admin/ann", "accepted", 500, false),
            ("a later renewal", "admin/ann", "other", 1001, false),
            ("another role", "viewer/ann", "other", 500, false),
            ("another name", "admin/anna", "other", 500, false),
        ] {
            let certificate = v1::CertificateFacts { identity: identity.into(), key: key.into(), not_before_ms };
            assert_eq!(list.refuses(&certificate), is_refused, "{case}");
        }
    }
}
