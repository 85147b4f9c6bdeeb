//! What the record of revoked API keys means for the documents of a policy. A key is recognised by
//! its secret, whatever its id and its submitter are now.
use super::{keys, submitter};
use crate::document::{FieldError, err};
use aws_lc_rs::digest::{SHA256, digest};
use sealane_records::v1::{self, document::Kind};
use std::collections::HashSet;

/// The revoked API keys.
#[derive(Debug, Default)]
pub struct RevokedApiKeys {
    /// Oldest first.
    keys: Vec<v1::RevokedApiKey>,
    fingerprints: HashSet<Vec<u8>>,
}

fn fingerprint(key: &v1::ApiKey) -> Vec<u8> {
    digest(&SHA256, key.secret.as_bytes()).as_ref().to_vec()
}

/// Iterates over the keys in `documents`, each with the name of its submitter.
fn listed(documents: impl IntoIterator<Item = v1::Document>) -> impl Iterator<Item = (String, v1::ApiKey)> {
    documents.into_iter().flat_map(|document| {
        let named = |s: &v1::SubmitterDocument| {
            let pair = |key: &v1::ApiKey| (s.name.clone(), key.clone());
            keys(s).iter().map(pair).collect::<Vec<_>>()
        };
        submitter(&document).map(named).unwrap_or_default()
    })
}

fn keys_mut(document: &mut v1::Document) -> Option<&mut Vec<v1::ApiKey>> {
    match &mut document.kind {
        Some(Kind::Submitter(submitter)) => Some(&mut submitter.api_keys.as_mut()?.keys),
        _ => None,
    }
}

impl RevokedApiKeys {
    pub fn new(record: v1::RevokedApiKeys) -> Self {
        let fingerprints = record.keys.iter().map(|key| key.fingerprint.to_vec());
        Self { fingerprints: fingerprints.collect(), keys: record.keys }
    }

    fn contains(&self, key: &v1::ApiKey) -> bool {
        !self.keys.is_empty() && self.fingerprints.contains(&fingerprint(key))
    }

    /// Empties the revoked secrets of a document. No relay accepts a key without a secret.
    pub fn withhold(&self, document: &mut v1::Document) {
        let keys = keys_mut(document).into_iter().flatten();
        keys.filter(|key| self.contains(key)).for_each(|key| key.secret.clear());
    }

    /// Removes the revoked keys whose secrets were erased from a document of the history, so that they
    /// do not prevent a rollback.
    pub fn remove_erased(&self, document: &mut v1::Document) {
        let is_revoked = |id: &String| self.keys.iter().any(|key| key.id == *id);
        if let Some(keys) = keys_mut(document) {
            keys.retain(|key| !(key.secret.is_empty() && is_revoked(&key.id)));
        }
    }

    /// Returns a warning for each revoked key in `documents`.
    pub fn warnings(&self, documents: &[v1::Document]) -> Vec<String> {
        let mut all = Vec::new();
        for s in documents.iter().filter_map(submitter) {
            for v1::ApiKey { id, .. } in keys(s).iter().filter(|key| self.contains(key)) {
                all.push(format!(
                    "Submitter/{}: apiKeys: the secret of {id} was revoked, and stays out of force. \
                     Remove the key, or undo that with `sealane api-key unrevoke {id}`",
                    s.name
                ));
            }
        }
        all
    }

    /// Returns the record without its fingerprints, and the revoked keys that `policy` lists.
    pub fn list(&self, policy: impl IntoIterator<Item = v1::Document>) -> v1::ListRevokedApiKeysReply {
        let mut keys = self.keys.clone();
        keys.iter_mut().for_each(|key| key.fingerprint.clear());
        let out_of_force = listed(policy).filter(|(_, key)| self.contains(key));
        v1::ListRevokedApiKeysReply { keys, out_of_force: out_of_force.map(|(_, key)| key.id).collect() }
    }

    /// Returns the change that revokes the key `id` of `policy`, or `None` if a restore has left its
    /// secret out. No error quotes the id, because a secret may have been given in its place.
    pub fn revoke(
        id: &str,
        policy: impl IntoIterator<Item = v1::Document>,
    ) -> Result<Option<v1::ApiKeyRevocation>, FieldError> {
        let Some((submitter, key)) = listed(policy).find(|(_, key)| key.id == id) else {
            return err("revoke_api_key", "no API key has this id");
        };
        let revoke =
            Some(v1::RevokedApiKey { fingerprint: fingerprint(&key).into(), id: id.to_owned(), submitter, at_ms: 0 });
        let unrevoke = Vec::new();
        Ok((!key.secret.is_empty()).then_some(v1::ApiKeyRevocation { revoke, unrevoke }))
    }

    /// Returns the change that undoes the revocation of the key that has the id `id` in `policy`, or
    /// else of the last one that had it. Returns `None` if there is no such key.
    pub fn unrevoke(&self, id: &str, policy: impl IntoIterator<Item = v1::Document>) -> Option<v1::ApiKeyRevocation> {
        let found = match listed(policy).find(|(_, key)| key.id == id && self.contains(key)) {
            Some((_, key)) => fingerprint(&key).into(),
            None => self.keys.iter().rfind(|key| key.id == id)?.fingerprint.clone(),
        };
        Some(v1::ApiKeyRevocation { revoke: None, unrevoke: vec![found] })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn policy(name: &str, id: &str, secret: char) -> Vec<v1::Document> {
        let secret = secret.to_string().repeat(40);
        let key = format!("{{ id: {id}, secret: {secret} }}");
        let yaml = format!("kind: Submitter\nname: {name}\nsenders: ['*']\napiKeys: [{key}]\n");
        crate::parse_with_passwords(yaml, "t").unwrap().0
    }

    fn record() -> RevokedApiKeys {
        let change = RevokedApiKeys::revoke("old", policy("web", "old", 'a')).unwrap();
        let keys = change.unwrap().revoke.into_iter().collect();
        RevokedApiKeys::new(v1::RevokedApiKeys { keys })
    }

    #[test]
    fn a_revoked_secret_is_out_of_force_under_any_name_and_its_id_is_free() {
        for (name, id, secret, is_revoked) in
            [("web", "old", 'a', true), ("app", "new", 'a', true), ("web", "old", 'b', false)]
        {
            let record = record();
            let mut policy = policy(name, id, secret);
            assert_eq!(record.warnings(&policy).len(), usize::from(is_revoked));
            let list = record.list(policy.clone());
            assert_eq!(list.out_of_force == [id], is_revoked);
            assert!(list.keys[0].fingerprint.is_empty());
            let undo = record.unrevoke(id, policy.clone()).unwrap();
            assert_eq!(undo.unrevoke, [record.keys[0].fingerprint.clone()]);
            record.withhold(&mut policy[0]);
            let policy = crate::PolicySnapshot::new(1, policy).unwrap();
            assert_eq!(policy.submitters().api_key(id).is_none(), is_revoked);
        }
    }

    #[test]
    fn only_a_revoked_key_is_left_out_of_a_rollback_for_lack_of_its_secret() {
        for (id, left) in [("old", 0), ("other", 1)] {
            let mut erased = policy("web", id, 'a');
            crate::hide_private_keys(&mut erased[0]);
            assert_eq!(RevokedApiKeys::revoke(id, erased.clone()), Ok(None));
            record().remove_erased(&mut erased[0]);
            assert_eq!(listed(erased).count(), left);
        }
    }
}
