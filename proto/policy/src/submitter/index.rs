//! The Submitter documents of a policy, indexed by all that can identify a client.
use super::{
    api_keys::ApiKeyIndex,
    certificates::{Credentials, PresentedCertificate},
    listeners::SubmitterListeners,
    quota::Quota,
    scram::{ScramVerifier, Secret},
    senders::{Senders, covers_domain},
    service_accounts::{Grants, ServiceAccount},
    tenant::Tenants,
    trusted_networks::TrustedNetworks,
};
use sealane_records::v1;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The submitters of one policy revision.
#[derive(Debug, Clone, Default)]
pub struct Submitters {
    pub(crate) documents: BTreeMap<String, v1::SubmitterDocument>,
    /// The allowed sender addresses, by submitter name.
    senders: BTreeMap<String, Senders>,
    listeners: SubmitterListeners,
    /// The names of the submitters with `suppress: true`.
    pub(super) suppressing: BTreeSet<String>,
    /// The names of the submitters with `priority: bulk`.
    pub(super) bulk: BTreeSet<String>,
    trusted_networks: TrustedNetworks,
    credentials: Credentials,
    service_accounts: Grants,
    pub(super) tenants: Tenants,
    pub(super) api_keys: ApiKeyIndex,
    /// Whether every password, and at least one, has a SCRAM verifier.
    scram: bool,
    /// The key for fake SCRAM verifiers. All relays derive the same one from the policy.
    secret: Secret,
}

/// Whether SCRAM can verify every password of a submitter, for which it announces a single salt.
fn supports_scram(s: &v1::SubmitterDocument) -> bool {
    let parameters = |text: &str| text.parse().ok().map(|v: ScramVerifier| (v.salt, v.iterations));
    !s.scram_verifier.is_empty()
        && (s.previous_password_verifier.is_empty()
            || parameters(&s.previous_scram_verifier) == parameters(&s.scram_verifier))
}

impl Submitters {
    pub(crate) fn new(documents: BTreeMap<String, v1::SubmitterDocument>) -> Self {
        let mut out = Self::default();
        // Iterate in name order, so that all relays agree on who owns a network that two submitters
        // list.
        for submitter in documents.values() {
            let name = &submitter.name;
            out.senders.insert(name.clone(), Senders::new(submitter));
            out.listeners.add(submitter);
            if submitter.suppress {
                out.suppressing.insert(name.clone());
            }
            if submitter.bulk {
                out.bulk.insert(name.clone());
            }
            out.credentials.add(submitter);
            out.service_accounts.add(submitter);
            out.api_keys.add(submitter);
            out.tenants.add(submitter);
            for network in &submitter.networks {
                out.trusted_networks.add(network, name);
            }
        }
        let mut passwords = documents.values().filter(|s| !s.password_verifier.is_empty());
        out.scram = passwords.clone().next().is_some()
            && passwords.all(supports_scram)
            && documents.values().all(|s| s.directory.is_empty());
        // Use the smallest verifier hash, because it rarely changes between revisions. Changing
        // fake salts would reveal which users do not exist.
        let verifiers = documents.values().map(|s| s.scram_verifier.as_str());
        let hashes = verifiers.filter(|v| !v.is_empty()).map(Secret::of);
        out.secret = hashes.min().unwrap_or_default();
        Self { documents, ..out }
    }

    /// Whether the submitter has `skipSuppressed: true`.
    pub fn skips_suppressed(&self, submitter: &str) -> bool {
        self.documents.get(submitter).is_some_and(|s| s.skip_suppressed)
    }

    pub(crate) fn any(&self) -> bool {
        !self.documents.is_empty()
    }

    pub(crate) fn listeners(&self) -> &SubmitterListeners {
        &self.listeners
    }

    /// Returns the argon2id verifier of each password of a submitter, the current one first.
    pub fn verifiers(&self, name: &str) -> impl Iterator<Item = &str> {
        let all =
            self.documents.get(name).into_iter().flat_map(|s| [&s.password_verifier, &s.previous_password_verifier]);
        all.map(String::as_str).filter(|verifier| !verifier.is_empty())
    }

    /// Returns the SCRAM-SHA-256 verifier of a submitter's previous password, if it has one.
    pub fn previous_scram_verifier(&self, name: &str) -> Option<ScramVerifier> {
        self.documents.get(name)?.previous_scram_verifier.parse().ok()
    }

    /// Returns a submitter's SCRAM-SHA-256 verifier. Any other name gets a fake one that matches no
    /// password and is the same on all relays, so that clients cannot discover which names exist.
    pub fn scram_verifier(&self, name: &str) -> ScramVerifier {
        let submitter = self.documents.get(name);
        let own = submitter.and_then(|s| s.scram_verifier.parse().ok());
        own.unwrap_or_else(|| ScramVerifier::for_unknown_user(name, &self.secret))
    }

    /// Whether to offer SCRAM, which requires a SCRAM verifier for every password. Clients prefer
    /// SCRAM, and do not fall back when it fails. A directory can verify only the password itself.
    pub fn offers_scram(&self) -> bool {
        self.scram
    }

    /// Whether any submitter can log in with a client certificate.
    pub fn offers_external(&self) -> bool {
        self.credentials.has_certificates()
    }

    /// Returns the limit of the brake that each login of this submitter has.
    pub fn brake(&self, submitter: &str) -> Option<v1::BrakeLimit> {
        self.documents.get(submitter)?.brake
    }

    /// Whether any submitter can log in with a token.
    pub fn offers_tokens(&self) -> bool {
        self.credentials.has_tokens() || !self.service_accounts.is_empty()
    }

    /// Returns the submitter that a certificate identifies. `wanted` is the name that the client
    /// requests. If it is empty, the certificate must belong to exactly one submitter.
    pub fn with_certificate(&self, shown: &PresentedCertificate, wanted: &str) -> Option<&str> {
        self.credentials.shown(shown, wanted)
    }

    /// Like [`Self::with_certificate`], for the subject of a token.
    pub fn with_token(&self, subject: &str, wanted: &str) -> Option<&str> {
        self.credentials.token(subject, wanted)
    }

    /// Like [`Self::with_certificate`], for the ServiceAccount in a token of the Kubernetes cluster.
    pub fn with_service_account(&self, account: &ServiceAccount, wanted: &str) -> Option<&str> {
        self.service_accounts.find(account, wanted)
    }

    /// Whether the certificate belongs to any submitter.
    pub fn knows_certificate(&self, shown: &PresentedCertificate) -> bool {
        self.credentials.knows(shown)
    }

    /// Whether the submitter can log in at all.
    pub fn can_log_in(&self, name: &str) -> bool {
        let s = self.documents.get(name);
        s.is_some_and(|s| {
            !(s.password_verifier.is_empty()
                && s.certificates.is_empty()
                && s.token_subjects.is_empty()
                && s.service_accounts.is_empty()
                && s.api_keys.as_ref().is_none_or(|all| all.keys.is_empty()))
        })
    }

    /// Returns the submitter's name as the policy spells it, trying `name` with SASLprep too.
    pub fn called<'a>(&'a self, name: &str) -> Option<&'a str> {
        let found = self.documents.get_key_value(name);
        let found = found.or_else(|| self.documents.get_key_value(&crate::prepared(name)));
        found.map(|(name, _)| name.as_str())
    }

    /// Returns the submitter whose trusted network contains `address`. The longest prefix wins.
    pub fn at(&self, address: IpAddr) -> Option<&str> {
        self.trusted_networks.find(address)
    }

    /// Returns the limits on a submitter's waiting mail, if it has any.
    pub fn quota(&self, submitter: &str) -> Option<Quota> {
        let stored = self.documents.get(submitter)?.quota.as_ref();
        stored.map(Quota::new)
    }

    /// The addresses that a submitter may send as.
    pub(crate) fn senders(&self, name: &str) -> Option<&Senders> {
        self.senders.get(name)
    }

    /// Whether the submitter may use some reverse-path of this domain.
    pub fn may_send_from(&self, name: &str, domain: &str) -> bool {
        let submitter = self.documents.get(name);
        // Without `senders`, each author was checked against the directory on arrival.
        submitter.is_some_and(|s| s.senders.is_empty() || s.senders.iter().any(|sender| covers_domain(sender, domain)))
    }
}
