//! Reads the certificates and keys of Protection documents, for explanations. It needs no private key, because only
//! relays get those.
use sealane_content::{
    CertifiedPartner, DOMAIN_AUTHORITIES, Keyring, Recipients, SignerRule, SigningCertificate, Trust,
    certificate_fingerprint, is_automatic_reply, is_invitation,
};
use sealane_policy::{
    KeyLookup, MailboxKeys, RecipientKeys,
    decision::{Content, Formats},
};
use sealane_records::v1::{LearntKey, ProtectionDocument, SmimeKey, learnt_key::State};
use std::{cell::RefCell, collections::HashMap, rc::Rc};

/// The entries of learnt certificates, by their canonical addresses. Of any other address, nothing is known.
pub type LearntKeys = HashMap<String, Vec<LearntKey>>;

/// The keys of one policy at one instant. Each document is parsed when it is first needed.
#[derive(Debug)]
pub struct PolicyKeys {
    now: u64,
    parsed: RefCell<HashMap<String, Rc<Parsed>>>,
    learnt: LearntKeys,
}

#[derive(Debug)]
struct Parsed {
    certificates: Recipients,
    keyring: Keyring,
    /// The roots of the certificates that are learnt, with the CRLs of the policy.
    learning: Option<Trust>,
    default: Option<SigningCertificate>,
    /// The certificates of users, by each of their addresses.
    users: HashMap<String, Vec<Rc<SigningCertificate>>>,
}

impl PolicyKeys {
    /// Judges validity at `now`, in seconds since 1970.
    pub fn at(now: u64) -> Self {
        Self { now, parsed: RefCell::default(), learnt: LearntKeys::new() }
    }

    /// Adds what is known of learnt certificates.
    pub fn with_learnt(self, learnt: LearntKeys) -> Self {
        Self { learnt, ..self }
    }

    /// Whether a relay would use the certificate in a learnt `entry` of `document`.
    fn accepts_learnt(&self, document: &ProtectionDocument, entry: &LearntKey) -> bool {
        let chain: Vec<&[u8]> = entry.chain.iter().map(|der| &der[..]).collect();
        let parsed = self.of(document);
        let validate = |(trust, (own, issuers)): (_, (&&[u8], _))| {
            CertifiedPartner::new(&entry.address, own, issuers, trust, self.now)
        };
        parsed.learning.as_ref().zip(chain.split_first()).and_then(validate).is_some()
    }

    fn of(&self, document: &ProtectionDocument) -> Rc<Parsed> {
        let mut all = self.parsed.borrow_mut();
        all.entry(document.name.clone()).or_insert_with(|| Rc::new(Parsed::new(document))).clone()
    }
}

impl Parsed {
    fn new(document: &ProtectionDocument) -> Self {
        let certificate = |key: &SmimeKey| SigningCertificate::from_pem(key.certificate_pem.as_bytes()).ok();
        let mut users: HashMap<_, Vec<_>> = HashMap::new();
        for own in document.smime_users.iter().filter_map(certificate).map(Rc::new) {
            for address in &own.addresses {
                users.entry(address.clone()).or_default().push(own.clone());
            }
        }
        let mut certificates = Recipients::from_pem(document.recipients_pem.as_bytes()).unwrap_or_default();
        let lists = Trust::new(SignerRule::Address).with_revocations(document.revocations_pem.as_bytes());
        let lists = lists.unwrap_or_else(|_| Trust::new(SignerRule::Address));
        certificates.revoke(&lists);
        Self {
            certificates,
            learning: document.learning.as_ref().and_then(|own| lists.with_roots(own.roots_pem.as_bytes()).ok()),
            keyring: Keyring::read(document.recipient_keys.as_bytes()).unwrap_or_default(),
            default: document.smime.as_ref().and_then(certificate),
            users,
        }
    }
}

fn authorities(document: &ProtectionDocument) -> [String; 2] {
    DOMAIN_AUTHORITIES.map(|local_part| format!("{local_part}@{}", document.name))
}

impl KeyLookup for PolicyKeys {
    fn recipient(&self, document: &ProtectionDocument, names: &[String]) -> RecipientKeys {
        let Parsed { certificates, keyring, .. } = &*self.of(document);
        let smime = names.iter().find_map(|name| certificates.find(name, self.now));
        let openpgp = names.iter().find_map(|name| keyring.find(name, self.now));
        RecipientKeys {
            is_listed: names.iter().any(|name| certificates.names(name) || keyring.names(name)),
            has_valid_smime: smime.is_some(),
            has_valid_openpgp: openpgp.is_some(),
            chosen: smime
                .map(certificate_fingerprint)
                .into_iter()
                .chain(openpgp.map(|key| key.fingerprint().to_vec()))
                .collect(),
        }
    }

    fn decrypting(&self, document: &ProtectionDocument, names: &[String]) -> MailboxKeys {
        let parsed = self.of(document);
        let of = |names: &[String]| {
            let own = names.iter().filter_map(|name| parsed.users.get(name)).flatten();
            own.filter(|own| own.is_for_encryption).map(|own| own.fingerprint.clone()).collect::<Vec<_>>()
        };
        let mut of_domain = of(&authorities(document));
        of_domain.extend(parsed.default.iter().filter(|own| own.is_for_encryption).map(|own| own.fingerprint.clone()));
        // Only relays can read the OpenPGP key, so its fingerprint is not known.
        of_domain.extend(document.openpgp.iter().map(|_| Vec::new()));
        MailboxKeys { of_user: of(names), of_domain }
    }

    fn has_learnt(&self, document: &ProtectionDocument, address: &str) -> Option<bool> {
        let mut own = self.learnt.get(address)?.iter().filter(|entry| entry.domain == document.name);
        Some(own.any(|entry| self.accepts_learnt(document, entry)))
    }

    fn has_had_key(&self, domain: &str, address: &str) -> bool {
        let mut entries = self.learnt.get(address).into_iter().flatten();
        entries.any(|entry| entry.domain == domain && entry.state() != State::Blocked)
    }

    fn is_lapse_accepted(&self, address: &str) -> bool {
        let mut entries = self.learnt.get(address).into_iter().flatten();
        entries.any(|entry| entry.domain == LearntKey::LAPSED && entry.state() == State::Blocked)
    }

    /// Chooses as [`sealane_content::Identities::signer`] does.
    fn signing(&self, document: &ProtectionDocument, names: &[String]) -> (Formats, Option<String>) {
        let parsed = self.of(document);
        let best = |names: &[String]| {
            names.iter().find_map(|name| {
                let own = parsed.users.get(name)?.iter().filter(|own| own.is_for_signing);
                own.map(Rc::as_ref).max_by_key(|own| own.check_signing(self.now).is_ok())
            })
        };
        let smime = best(names).or(parsed.default.as_ref()).or_else(|| best(&authorities(document)));
        let fault = smime.and_then(|own| own.check_signing(self.now).err()).map(|why| why.to_string());
        (Formats { smime: smime.is_some(), openpgp: document.openpgp.is_some() }, fault)
    }

    fn content(&self, header: &str) -> Content {
        let header = header.as_bytes();
        Content {
            is_invitation: is_invitation(header),
            is_automatic_reply: is_automatic_reply(header),
            ..Content::default()
        }
    }
}
