//! Keys and certificates that the policy has for a domain.
use sealane_content::{
    ContentFormat, Identities, Identity, Keyring, NotDecrypted, OpenpgpKey, ProtectError,
    Recipients, SigningKey, sign, sign_openpgp, try_decrypt,
};
use sealane_seven_bit::{Converter, Survey};
use sealane_wire::v1;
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
    pub(super) certificates: Recipients,
    pub(super) keyring: Keyring,
}

/// The keys that can sign the mail of one author.
#[derive(Debug, Clone, Copy)]
pub(super) struct Signers<'a> {
    smime: Option<&'a SigningKey>,
    openpgp: Option<&'a OpenpgpKey>,
}

/// The keys of all domains, parsed once for each revision of the policy.
#[derive(Debug, Default)]
pub(super) struct KeyCache(Mutex<(u64, BTreeMap<String, Arc<Keys>>)>);

impl KeyCache {
    pub(super) fn of(
        &self,
        revision: u64,
        rule: &v1::ProtectionDocument,
    ) -> Result<Arc<Keys>, ProtectError> {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cache.0 != revision {
            *cache = (revision, BTreeMap::new());
        }
        if let Some(keys) = cache.1.get(&rule.name) {
            return Ok(keys.clone());
        }
        let keys = Arc::new(Keys::read(rule)?);
        cache.1.insert(rule.name.clone(), keys.clone());
        Ok(keys)
    }
}

impl Keys {
    /// Whether the document has a certificate or key of `recipient` that is valid at `now`.
    pub(super) fn has_key_of(&self, recipient: &super::Addressee, now: u64) -> bool {
        recipient.key_names().any(|name| {
            self.certificates.find(&name, now).is_some() || self.keyring.find(&name, now).is_some()
        })
    }

    fn read(rule: &v1::ProtectionDocument) -> Result<Self, ProtectError> {
        let default = rule.smime.as_ref().map(|smime| {
            Identity::from_pem(smime.certificate_pem.as_bytes(), smime.key_pem.as_bytes())
        });
        let mut smime = Identities::new(&rule.name, default.transpose()?);
        for user in &rule.smime_users {
            smime.add_user(user.certificate_pem.as_bytes(), user.key_pem.as_bytes())?;
        }
        let openpgp = rule.openpgp.as_ref();
        Ok(Self {
            smime,
            openpgp: openpgp
                .map(|openpgp| OpenpgpKey::read(openpgp.key.as_bytes()))
                .transpose()?,
            certificates: Recipients::from_pem(rule.recipients_pem.as_bytes())?,
            keyring: if rule.recipient_keys.trim().is_empty() {
                Keyring::default()
            } else {
                Keyring::read(rule.recipient_keys.as_bytes())?
            },
        })
    }

    /// Returns the keys that can sign for an author. `author` has the canonical names of the From
    /// address, the most specific first.
    pub(super) fn signers(&self, author: &[String], now: u64) -> Result<Signers<'_>, ProtectError> {
        Ok(Signers {
            smime: self.smime.signer(author, now)?,
            openpgp: self.openpgp.as_ref(),
        })
    }

    /// Decrypts a message of which all `recipients` get the same copy. Each is given by its names.
    pub(super) fn decrypt(
        &self,
        message: &[u8],
        recipients: &[Vec<String>],
    ) -> Result<(ContentFormat, Vec<u8>), NotDecrypted> {
        let smime = self.smime.decrypt(message, recipients);
        let smime = smime.map(|decrypted| (ContentFormat::Smime, decrypted));
        smime.map_or_else(|| try_decrypt(message, None, self.openpgp.as_ref()), Ok)
    }
}

impl Signers<'_> {
    /// Fails if the key of this kind is not valid at `now`.
    pub(super) fn check(&self, kind: Option<ContentFormat>, now: u64) -> Result<(), ProtectError> {
        match (kind, self.smime, self.openpgp) {
            (Some(ContentFormat::Smime), Some(key), _) => key.check_signing(now),
            (Some(ContentFormat::Openpgp), _, Some(key)) => key.check_signing(now),
            _ => Ok(()),
        }
    }

    /// Returns the kind of signature for mail that is `encrypted` in this way, or not at all.
    pub(super) fn signs(&self, encrypted: Option<ContentFormat>) -> Option<ContentFormat> {
        match (self.smime, self.openpgp) {
            (None, None) => None,
            (Some(_), None) => Some(ContentFormat::Smime),
            (None, Some(_)) => Some(ContentFormat::Openpgp),
            (Some(_), Some(_)) => encrypted.or(Some(ContentFormat::Smime)),
        }
    }

    pub(super) fn sign(
        &self,
        kind: Option<ContentFormat>,
        message: &[u8],
        now: u64,
    ) -> Result<Option<Vec<u8>>, ProtectError> {
        let signed = match (kind, self.smime, self.openpgp) {
            (Some(ContentFormat::Smime), Some(key), _) => sign(&in_seven_bits(message), key, now),
            (Some(ContentFormat::Openpgp), _, Some(key)) => {
                sign_openpgp(&in_seven_bits(message), key, now)
            }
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
