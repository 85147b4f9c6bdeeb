//! The rule that no two API keys share an id or a secret. Either one alone must identify the
//! submitter: a signature names only the id, and a bearer token is only the secret.
use super::{keys, submitter};
use crate::document::{FieldError, document_key, err};
use sealane_records::v1;
use std::collections::BTreeMap;

/// The keys of the documents that have been checked so far.
#[derive(Default)]
pub(crate) struct UniqueApiKeys {
    submitter_by_id: BTreeMap<String, String>,
    id_by_secret: BTreeMap<String, String>,
}

impl UniqueApiKeys {
    /// Adds the keys of a document, and refuses one whose id or secret is already taken.
    pub(crate) fn add(&mut self, document: &v1::Document) -> Result<(), FieldError> {
        let Some(submitter) = submitter(document) else {
            return Ok(());
        };
        for v1::ApiKey { id, secret } in keys(submitter) {
            let name = submitter.name.clone();
            if let Some(other) = self.submitter_by_id.insert(id.clone(), name) {
                let why = format!("{id} is already a key of Submitter/{other}");
                return err("apiKeys.id", why);
            }
            if !secret.is_empty()
                && let Some(other) = self.id_by_secret.insert(secret.clone(), id.clone())
            {
                let why = format!("{id} has the secret of {other}: each key needs its own");
                return err("apiKeys.secret", why);
            }
        }
        Ok(())
    }
}

/// Refuses the first document with an API key whose id or secret an earlier key has.
pub fn check_unique_api_keys(documents: impl IntoIterator<Item = v1::Document>) -> Result<(), FieldError> {
    let mut unique = UniqueApiKeys::default();
    documents.into_iter().try_for_each(|document| {
        unique.add(&document).map_err(|error| FieldError {
            field: format!("{}: {}", document_key(&document), error.field),
            reason: error.reason,
        })
    })
}
