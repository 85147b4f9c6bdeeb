//! Keys and certificates that the policy has for a domain.
use super::{
    Addressee,
    addressee::Learnt,
    finder::{self, DiscoveredKeys, Source},
};
use sealane_content::{
    ContentFormat, Format, Identities, Identity, Keyring, NotDecrypted, OpenpgpKey, ProtectError, RecipientKey,
    Recipients, SignerRule, SigningKey, Trust, certificate_fingerprint, try_decrypt,
};
use sealane_policy::{
    Entitlement, MailboxKeys, ProtectionRule,
    decision::{Formats, KeyState},
};
use sealane_seven_bit::{Converter, Survey};
use sealane_types::DomainName;
use sealane_wire::v1::{self, Omission};
use std::{
    borrow::Cow,
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

/// The parsed keys of one domain.
#[derive(Debug)]
pub(super) struct Keys {
    smime: Identities,
    openpgp: Option<OpenpgpKey>,
    certificates: Recipients,
    keyring: Keyring,
    looks_up: bool,
    /// The roots of the certificates that are learnt, with the CRLs of the policy.
    learning: Option<(Trust, v1::Learning)>,
}

/// The keys to which a message can be encrypted for one recipient.
#[derive(Debug, Default)]
pub(super) struct ChosenKeys {
    pub(super) certificate: Option<finder::Certificate>,
    pub(super) openpgp: Option<finder::Key>,
}

impl ChosenKeys {
    fn is_empty(&self) -> bool {
        self.certificate.is_none() && self.openpgp.is_none()
    }

    pub(super) fn fingerprints(&self) -> Vec<Vec<u8>> {
        let certificate = self.certificate.iter().map(|(der, _)| certificate_fingerprint(der));
        certificate.chain(self.openpgp.iter().map(|(key, _)| key.fingerprint().to_vec())).collect()
    }
}

/// The keys of the documents that protect one message, by their domains.
#[derive(Debug, Default)]
pub(super) struct MessageKeys(pub(super) BTreeMap<DomainName, Arc<Keys>>);

/// The keys that can sign the mail of one author.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Signers<'a> {
    smime: Option<&'a SigningKey>,
    /// The author's key for encryption, if it is another than `smime`.
    for_encryption: Option<&'a SigningKey>,
    openpgp: Option<&'a OpenpgpKey>,
}

/// The keys of all domains, parsed once for each revision of the policy.
#[derive(Debug, Default)]
pub(super) struct KeyCache(Mutex<(u64, BTreeMap<String, Arc<Keys>>)>);

impl KeyCache {
    pub(super) fn of(&self, revision: u64, rule: &ProtectionRule) -> Result<Arc<Keys>, ProtectError> {
        let name = &rule.document().name;
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cache.0 != revision {
            *cache = (revision, BTreeMap::new());
        }
        if let Some(keys) = cache.1.get(name) {
            return Ok(keys.clone());
        }
        let keys = Arc::new(Keys::read(rule)?);
        cache.1.insert(name.clone(), keys.clone());
        Ok(keys)
    }
}

impl MessageKeys {
    /// Returns the documents that may have a key of `recipient`, the best first.
    fn of<'a>(&'a self, recipient: &'a Addressee) -> impl Iterator<Item = &'a Keys> {
        recipient.owed.documents.iter().filter_map(|domain| Some(&**self.0.get(domain)?))
    }

    fn find<'a, T>(&'a self, recipient: &'a Addressee, find: impl Fn(&'a Keys, &str) -> Option<T>) -> Option<T> {
        self.of(recipient).find_map(|keys| recipient.key_names().find_map(|name| find(keys, &name)))
    }

    /// Chooses the keys of `recipient` that are valid at `now`: those of the policy, or else a learnt
    /// one, or else those that its domain publishes. The error says why they are not known.
    pub(super) fn choose(
        &self,
        recipient: &Addressee,
        discovered: &DiscoveredKeys,
        now: u64,
    ) -> Result<ChosenKeys, String> {
        let given = ChosenKeys {
            certificate: self.certificate(recipient, now).map(|der| (der, Source::Policy)),
            openpgp: self.openpgp_key(recipient, now).map(|key| (key, Source::Policy)),
        };
        let (certificate, openpgp) = match &recipient.learnt {
            _ if !given.is_empty() => return Ok(given),
            Learnt::Usable(der) | Learnt::Unchecked(der, _) => (Some((der.clone(), Source::Learnt)), None),
            Learnt::Unreachable => return Err("the control plane does not answer".to_owned()),
            Learnt::Nothing | Learnt::Invalid => discovered.first_valid(&recipient.lookup_addresses(), now)?,
        };
        Ok(ChosenKeys { certificate, openpgp })
    }

    /// Returns what [`Self::choose`] finds, in the form that the decision takes.
    pub(super) fn state(&self, recipient: &Addressee, discovered: &DiscoveredKeys, now: u64) -> KeyState {
        match (self.choose(recipient, discovered, now), &recipient.learnt) {
            (Err(_), Learnt::Unreachable) => KeyState::Unreachable,
            (Err(why), _) => KeyState::Unanswered(why),
            (Ok(_), Learnt::Unchecked(_, why)) => KeyState::Unchecked(why.clone()),
            (Ok(chosen), _) if !chosen.is_empty() => {
                KeyState::Found(Formats { smime: chosen.certificate.is_some(), openpgp: chosen.openpgp.is_some() })
            }
            _ if self.has_expired_certificate(recipient, now) => KeyState::Missing(Omission::ExpiredCertificate),
            (_, Learnt::Invalid) => KeyState::Missing(Omission::InvalidKey),
            _ if self.lists(recipient) || discovered.lists(&recipient.lookup_addresses()) => {
                KeyState::Missing(Omission::InvalidKey)
            }
            _ => KeyState::Missing(Omission::NoRecipientKey),
        }
    }

    /// Returns the first document of `recipient` that learns certificates, with its roots and settings.
    pub(super) fn learning(&self, recipient: &Addressee) -> Option<(&DomainName, &Trust, &v1::Learning)> {
        recipient.owed.documents.iter().find_map(|domain| {
            let (domain, keys) = self.0.get_key_value(domain)?;
            keys.learning().map(|(trust, settings)| (domain, trust, settings))
        })
    }

    /// Returns the certificate of `recipient` that is valid at `now`.
    fn certificate(&self, recipient: &Addressee, now: u64) -> Option<Vec<u8>> {
        self.find(recipient, |keys, name| Some(keys.certificates.find(name, now)?.to_vec()))
    }

    /// Returns the OpenPGP key of `recipient` that is valid at `now`.
    fn openpgp_key(&self, recipient: &Addressee, now: u64) -> Option<RecipientKey> {
        self.find(recipient, |keys, name| keys.keyring.find(name, now))
    }

    /// Whether there is a certificate or key of `recipient` that is valid at `now`.
    pub(super) fn has_key_of(&self, recipient: &Addressee, now: u64) -> bool {
        self.certificate(recipient, now).is_some() || self.openpgp_key(recipient, now).is_some()
    }

    /// Whether there is a certificate or key of `recipient`, valid or not.
    pub(super) fn lists(&self, recipient: &Addressee) -> bool {
        let lists = |keys: &Keys, name: &str| keys.certificates.names(name) || keys.keyring.names(name);
        self.find(recipient, |keys, name| lists(keys, name).then_some(())).is_some()
    }

    /// Whether `recipient` is known to have had a key, if it has no valid one now.
    pub(super) fn has_had_key(&self, recipient: &Addressee) -> bool {
        (self.lists(recipient) && !recipient.is_lapse_accepted)
            || recipient.learnt == Learnt::Invalid
            || recipient.has_published
    }

    /// Whether a certificate of `recipient` has expired by `now`.
    fn has_expired_certificate(&self, recipient: &Addressee, now: u64) -> bool {
        let expired = |keys: &Keys, name: &str| keys.certificates.has_expired(name, now).then_some(());
        self.find(recipient, expired).is_some()
    }

    /// Whether a key of `recipient` may be looked up.
    pub(super) fn looks_up(&self, recipient: &Addressee) -> bool {
        self.of(recipient).next().is_some_and(|keys| keys.looks_up)
    }
}

impl Keys {
    fn read(compiled: &ProtectionRule) -> Result<Self, ProtectError> {
        let rule = compiled.document();
        let default = rule
            .smime
            .as_ref()
            .map(|smime| Identity::from_pem(smime.certificate_pem.as_bytes(), smime.key_pem.as_bytes()));
        let mut smime = Identities::new(&rule.name, default.transpose()?);
        for user in &rule.smime_users {
            smime.add_user(user.certificate_pem.as_bytes(), user.key_pem.as_bytes())?;
        }
        let openpgp = rule.openpgp.as_ref();
        let mut trust = Trust::new(SignerRule::Address);
        if !rule.revocations_pem.trim().is_empty() {
            trust = trust.with_revocations(rule.revocations_pem.as_bytes())?;
        }
        let mut certificates = Recipients::from_pem(rule.recipients_pem.as_bytes())?;
        certificates.revoke(&trust);
        let learning = match rule.learning.as_deref() {
            Some(settings) => Some((trust.with_roots(settings.roots_pem.as_bytes())?, settings.clone())),
            None => None,
        };
        Ok(Self {
            learning,
            smime,
            openpgp: openpgp.map(|openpgp| OpenpgpKey::read(openpgp.key.as_bytes())).transpose()?,
            certificates,
            keyring: if rule.recipient_keys.trim().is_empty() {
                Keyring::default()
            } else {
                Keyring::read(rule.recipient_keys.as_bytes())?
            },
            looks_up: compiled.looks_up(),
        })
    }

    /// Returns the keys that can sign for an author. `author` has the canonical names of the From
    /// address, the most specific first.
    pub(super) fn signers(&self, author: &[String], now: u64) -> Result<Signers<'_>, ProtectError> {
        let smime = self.smime.signer(author, now)?;
        let is_other = |key: &&SigningKey| smime.is_some_and(|signing| !std::ptr::eq(*key, signing));
        Ok(Signers {
            smime,
            for_encryption: self.smime.for_encryption(author, now).filter(is_other),
            openpgp: self.openpgp.as_ref(),
        })
    }

    pub(super) fn learning(&self) -> Option<(&Trust, &v1::Learning)> {
        self.learning.as_ref().map(|(trust, settings)| (trust, settings))
    }

    /// Returns the keys that decrypt for a mailbox of this domain that has these `names`.
    pub(super) fn of_mailbox(&self, names: &[String], now: u64) -> MailboxKeys {
        let openpgp = self.openpgp.iter().filter(|key| key.can_decrypt()).flat_map(|key| key.signing_fingerprint(now));
        MailboxKeys {
            of_user: self.smime.decrypting_for_user(names).map(certificate_fingerprint).collect(),
            of_domain: self.smime.decrypting_for_domain().map(certificate_fingerprint).chain(openpgp).collect(),
        }
    }

    /// Decrypts a message of which all `recipients` get the same copy.
    pub(super) fn decrypt(
        &self,
        message: &[u8],
        recipients: &[Entitlement],
    ) -> Result<(ContentFormat, Vec<u8>), NotDecrypted> {
        let has_domain_keys = recipients.iter().all(|own| own.has_domain_keys);
        let addresses: Vec<_> = recipients.iter().map(|own| own.addresses.clone()).collect();
        let smime = has_domain_keys.then(|| self.smime.decrypt_for_domain(message));
        match smime.flatten().or_else(|| self.smime.decrypt_for_users(message, &addresses)) {
            Some(decrypted) => Ok((ContentFormat::Smime, decrypted)),
            None => try_decrypt(message, None, self.openpgp.as_ref().filter(|_| has_domain_keys)),
        }
    }
}

impl Signers<'_> {
    /// Returns the record of the key of this kind. Fails if it is not valid at `now`.
    pub(super) fn applied(
        &self,
        kind: Option<ContentFormat>,
        now: u64,
    ) -> Result<Option<v1::AppliedKey>, ProtectError> {
        let fingerprint = match (kind, self.smime, self.openpgp) {
            (Some(ContentFormat::Smime), Some(key), _) => key.check_signing(now).map(|()| key.fingerprint())?,
            (Some(ContentFormat::Openpgp), _, Some(key)) => key.signing_fingerprint(now)?,
            _ => return Ok(None),
        };
        Ok(kind.map(|kind| v1::AppliedKey {
            format: kind.as_str().to_owned(),
            fingerprint: fingerprint.into(),
            source: String::new(),
        }))
    }

    pub(super) fn formats(&self) -> Formats {
        Formats { smime: self.smime.is_some(), openpgp: self.openpgp.is_some() }
    }

    pub(super) fn sign(
        &self,
        kind: Option<ContentFormat>,
        format: Format,
        message: &[u8],
        now: u64,
    ) -> Result<Option<Vec<u8>>, ProtectError> {
        let signed = match (kind, self.smime, self.openpgp) {
            (Some(ContentFormat::Smime), Some(key), _) => {
                format.sign(&in_seven_bits(message), key, self.for_encryption, now)
            }
            (Some(ContentFormat::Openpgp), _, Some(key)) => format.sign_openpgp(&in_seven_bits(message), key, now),
            _ => return Ok(None),
        };
        signed.map(Some)
    }
}

/// Converts a message to 7 bits. Otherwise a later hop might do so, and break the signature.
fn in_seven_bits(message: &[u8]) -> Cow<'_, [u8]> {
    let mut survey = Survey::without_dkim();
    survey.push(message);
    let Ok(plan) = survey.finish() else {
        return Cow::Borrowed(message);
    };
    let mut converter = Converter::new(plan);
    let mut out = Vec::with_capacity(message.len());
    converter.push(message, &mut out);
    converter.finish(&mut out);
    Cow::Owned(out)
}
