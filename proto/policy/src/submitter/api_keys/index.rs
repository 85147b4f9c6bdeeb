//! Finds the API key that a request presents.
use crate::Submitters;
use aws_lc_rs::digest::{SHA256, digest};
use sealane_records::v1;
use std::{collections::HashMap, fmt, sync::Arc};

/// An API key that is in force.
pub struct ApiKey {
    pub id: String,
    pub secret: String,
    /// The name of the Submitter that has the key.
    pub submitter: String,
}

impl fmt::Debug for ApiKey {
    /// Omits the secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ApiKey").field("id", &self.id).field("submitter", &self.submitter).finish_non_exhaustive()
    }
}

/// The API keys of all submitters.
#[derive(Clone, Default)]
pub(crate) struct ApiKeyIndex {
    /// Whether any submitter has the field `apiKeys`, even an empty one.
    is_used: bool,
    by_id: HashMap<String, Arc<ApiKey>>,
    /// The keys by the SHA-256 of their secrets. The time that a look-up takes then depends on a
    /// hash, and tells nothing of how much of a guess was right.
    by_secret: HashMap<Vec<u8>, Arc<ApiKey>>,
}

impl fmt::Debug for ApiKeyIndex {
    /// Omits the hashes of the secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.by_id.values()).finish()
    }
}

impl ApiKeyIndex {
    /// Adds the keys of a submitter, except those whose secret was hidden or left out of a backup.
    pub(crate) fn add(&mut self, submitter: &v1::SubmitterDocument) {
        let Some(api_keys) = &submitter.api_keys else {
            return;
        };
        self.is_used = true;
        for key in api_keys.keys.iter().filter(|key| !key.secret.is_empty()) {
            let key =
                Arc::new(ApiKey { id: key.id.clone(), secret: key.secret.clone(), submitter: submitter.name.clone() });
            let hash = digest(&SHA256, key.secret.as_bytes());
            self.by_secret.insert(hash.as_ref().to_vec(), key.clone());
            self.by_id.insert(key.id.clone(), key);
        }
    }
}

impl Submitters {
    /// Whether any submitter has the field `apiKeys`, even an empty one. Only then do relays serve
    /// the HTTP API.
    pub fn has_api_keys(&self) -> bool {
        self.api_keys.is_used
    }

    /// Returns the API key with this id.
    pub fn api_key(&self, id: &str) -> Option<&Arc<ApiKey>> {
        self.api_keys.by_id.get(id)
    }

    /// Returns the API key with this secret.
    pub fn api_key_with_secret(&self, secret: &[u8]) -> Option<&Arc<ApiKey>> {
        let hash = digest(&SHA256, secret);
        self.api_keys.by_secret.get(hash.as_ref())
    }
}
