//! Keys and certificates that the policy has for a domain.
use sealane_content::{
    DecryptionKey, Keyring, Kind, OpenpgpKey, ProtectError, Recipients, SigningKey, decrypt, sign,
    sign_openpgp,
};
use sealane_seven_bit::{Converter, Survey};
use sealane_wire::v1;
use std::{
    borrow::Cow,
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

/// Those of one domain, ready for use.
#[derive(Debug)]
pub(super) struct Keys {
    smime: Option<SigningKey>,
    openpgp: Option<OpenpgpKey>,
    decryption: Option<DecryptionKey>,
    pub(super) certificates: Recipients,
    pub(super) keyring: Keyring,
}

/// Those of all domains, read once for each policy.
#[derive(Debug, Default)]
pub(super) struct KeyBook(Mutex<(u64, BTreeMap<String, Arc<Keys>>)>);

impl KeyBook {
    pub(super) fn of(
        &self,
        revision: u64,
        rule: &v1::ProtectionDocument,
    ) -> Result<Arc<Keys>, ProtectError> {
        let mut book = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if book.0 != revision {
            *book = (revision, BTreeMap::new());
        }
        if let Some(keys) = book.1.get(&rule.name) {
            return Ok(keys.clone());
        }
        let keys = Arc::new(Keys::read(rule)?);
        book.1.insert(rule.name.clone(), keys.clone());
        Ok(keys)
    }
}

impl Keys {
    fn read(rule: &v1::ProtectionDocument) -> Result<Self, ProtectError> {
        let pem = rule.smime.as_ref();
        let pem = pem.map(|s| (s.certificate_pem.as_bytes(), s.key_pem.as_bytes()));
        let openpgp = rule.openpgp.as_ref();
        Ok(Self {
            smime: pem
                .map(|(certificate, key)| SigningKey::from_pem(certificate, key))
                .transpose()?,
            openpgp: openpgp
                .map(|openpgp| OpenpgpKey::read(openpgp.key.as_bytes()))
                .transpose()?,
            // A key of another kind only signs.
            decryption: pem
                .filter(|_| rule.decrypt)
                .and_then(|(certificate, key)| DecryptionKey::from_pem(certificate, key).ok()),
            certificates: Recipients::from_pem(rule.recipients_pem.as_bytes())?,
            keyring: if rule.recipient_keys.trim().is_empty() {
                Keyring::default()
            } else {
                Keyring::read(rule.recipient_keys.as_bytes())?
            },
        })
    }

    /// Why mail cannot be signed in this way at `now`.
    pub(super) fn check(&self, kind: Option<Kind>, now: u64) -> Result<(), ProtectError> {
        match (kind, &self.smime, &self.openpgp) {
            (Some(Kind::Smime), Some(key), _) => key.check_signing(now),
            (Some(Kind::Openpgp), _, Some(key)) => key.check_signing(now),
            _ => Ok(()),
        }
    }

    /// How mail is signed that is encrypted like this, or not.
    pub(super) fn signs(&self, encrypted: Option<Kind>) -> Option<Kind> {
        match (&self.smime, &self.openpgp) {
            (None, None) => None,
            (Some(_), None) => Some(Kind::Smime),
            (None, Some(_)) => Some(Kind::Openpgp),
            (Some(_), Some(_)) => encrypted.or(Some(Kind::Smime)),
        }
    }

    pub(super) fn sign(
        &self,
        kind: Option<Kind>,
        message: &[u8],
        now: u64,
    ) -> Result<Option<Vec<u8>>, ProtectError> {
        let signed = match (kind, &self.smime, &self.openpgp) {
            (Some(Kind::Smime), Some(key), _) => sign(&in_seven_bits(message), key, now),
            (Some(Kind::Openpgp), _, Some(key)) => sign_openpgp(&in_seven_bits(message), key, now),
            _ => return Ok(None),
        };
        signed.map(Some)
    }

    pub(super) fn open(&self, message: &[u8]) -> Option<(Kind, Vec<u8>)> {
        decrypt(message, self.decryption.as_ref(), self.openpgp.as_ref())
    }
}

/// Hosts on the way encode other content anew, which breaks signatures.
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
