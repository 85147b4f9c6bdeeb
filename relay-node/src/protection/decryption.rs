//! Decrypts incoming mail with the keys to which its recipients are entitled.
use super::{ProtectionFailure, Protector};
use sealane_content::{ContentFormat, KeyId, NotDecrypted, certified_keys, recipient_keys};
use sealane_policy::{Entitlements, PolicySnapshot};
use sealane_types::DomainName;
use std::{
    collections::{BTreeSet, HashMap},
    sync::{Mutex, PoisonError},
};

/// The document of a user's key, and an address in its certificate.
type Owner = (DomainName, String);
type Owners = HashMap<KeyId, Vec<Owner>>;

/// The owners of all users' keys that decrypt, for one revision of the policy. It needs no private key.
#[derive(Debug, Default)]
pub(super) struct KeyOwners(Mutex<(u64, Option<Owners>)>);

fn owners(policy: &PolicySnapshot) -> Owners {
    let mut all = HashMap::<_, Vec<_>>::new();
    for (domain, rule) in policy.decrypting() {
        for user in &rule.document().smime_users {
            for (id, address) in certified_keys(user.certificate_pem.as_bytes()) {
                all.entry(id).or_default().push((domain.clone(), address));
            }
        }
    }
    all
}

impl Protector {
    /// Returns the owners of the users' keys that an encrypted message lists.
    pub(crate) fn listed_keys(&self, policy: &PolicySnapshot, ciphertext: &[u8]) -> Vec<Owner> {
        let ids = recipient_keys(ciphertext);
        let mut cache = self.owners.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cache.0 != policy.cache_key() {
            *cache = (policy.cache_key(), None);
        }
        let owners = cache.1.get_or_insert_with(|| owners(policy));
        let listed: BTreeSet<_> = ids.iter().filter_map(|id| owners.get(id)).flatten().collect();
        listed.into_iter().cloned().collect()
    }

    /// Returns how a message was encrypted and its decrypted form, or why it stays encrypted. Fails if the
    /// keys that could open it are missing from the policy.
    pub(crate) fn decrypt(
        &self,
        policy: &PolicySnapshot,
        entitlements: &Entitlements,
        ciphertext: &[u8],
    ) -> Result<Result<(ContentFormat, Vec<u8>), NotDecrypted>, ProtectionFailure> {
        let mut reason = NotDecrypted::NoKeyOrDamaged;
        let mut missing = None;
        let mut usable = Vec::new();
        for (domain, recipients) in entitlements.documents() {
            match policy.protections().of(domain) {
                Some(rule) if rule.lacks_private_keys() => missing = Some(domain),
                Some(rule) => usable.push((self.keys(policy, rule)?, recipients)),
                None => {}
            }
        }
        // This comes before any key is tried, so that the deferral tells the sender nothing.
        if let Some(domain) = missing {
            tracing::error!(
                %domain,
                "encrypted mail is deferred: apply the Protection document again with its private keys"
            );
            return Err(ProtectionFailure::temporary(format!(
                "Protection of {domain}: the keys that decrypt its mail are missing. \
                 Its policy document has to be applied again with them"
            )));
        }
        for (keys, recipients) in usable {
            match keys.decrypt(ciphertext, recipients) {
                Ok((kind, decrypted)) => {
                    let field = format!("Decrypted-By: {}; {}\r\n", self.hostname, kind.as_str());
                    return Ok(Ok((kind, [field.as_bytes(), &decrypted].concat())));
                }
                Err(NotDecrypted::NoKeyOrDamaged) => {}
                Err(specific) => reason = specific,
            }
        }
        Ok(Err(reason))
    }
}
