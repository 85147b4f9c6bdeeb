//! Turns the text of a policy file into documents that can be sent to the cluster.
use super::password;
use sealane_policy::{FieldError, Password, PolicyError, document_key};
use sealane_runtime::blocking;
use sealane_wire::v1;
use std::collections::{BTreeMap, BTreeSet};

/// A parsed policy file whose passwords have not been hashed yet.
#[derive(Debug)]
pub struct Draft {
    file: String,
    documents: Vec<v1::Document>,
    passwords: Vec<Password>,
    /// The warnings that only the text gives rise to.
    text_hints: Vec<String>,
}

/// Why a file that parses cannot be sent.
#[derive(Debug, thiserror::Error)]
pub enum DraftError {
    /// A password could not be hashed.
    #[error("{0}")]
    Password(String),
    /// A document, or all of them together, exceed the size limit.
    #[error("{file}: {limit}")]
    TooLarge { file: String, limit: FieldError },
    #[error("{key} is in {first} and in {second}: keep it in one file")]
    Duplicate { key: String, first: String, second: String },
}

/// The stored documents that an edited text replaces. Those that the text lacks are removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    WholePolicy,
    /// The document with this key, such as "Domain/a.example".
    Document(String),
    /// The text only adds or updates documents.
    Nothing,
}

impl Draft {
    /// Parses YAML documents. `file` names the text in errors.
    pub fn parse(text: &[u8], file: &str) -> Result<Self, PolicyError> {
        let (documents, passwords) = sealane_policy::parse_with_passwords(text, file)?;
        Ok(Self { file: file.to_owned(), documents, passwords, text_hints: sealane_policy::text_hints(text) })
    }

    /// Joins the drafts of several files. Returns `None` if there is none.
    pub fn join(drafts: Vec<Self>) -> Result<Option<Self>, DraftError> {
        let mut files = BTreeMap::new();
        for draft in &drafts {
            for key in draft.documents.iter().map(document_key) {
                if let Some(first) = files.insert(key.clone(), &draft.file) {
                    return Err(DraftError::Duplicate { key, first: first.clone(), second: draft.file.clone() });
                }
            }
        }
        Ok(drafts.into_iter().reduce(|mut all, draft| {
            "the files".clone_into(&mut all.file);
            all.documents.extend(draft.documents);
            all.passwords.extend(draft.passwords);
            all.text_hints.extend(draft.text_hints);
            all
        }))
    }

    /// Returns the documents, with placeholders for the verifiers of their passwords.
    pub fn documents(&self) -> &[v1::Document] {
        &self.documents
    }

    /// Returns what is valid but probably a mistake.
    pub fn warnings(&self) -> Vec<String> {
        [self.text_hints.clone(), super::warnings(&self.documents)].concat()
    }

    /// Whether [`Self::into_documents`] has any use for the stored documents.
    pub fn has_passwords(&self) -> bool {
        !self.passwords.is_empty()
    }

    /// Returns the number of passwords that [`Self::into_documents`] has to hash.
    pub fn password_count(&self) -> usize {
        self.passwords.len()
    }

    /// Replaces the passwords with verifiers, and checks the size. A password that matches a `stored`
    /// verifier of its submitter keeps that verifier. This blocks for about 50 ms per password and CPU.
    pub fn into_documents(self, stored: &[v1::Document]) -> Result<Vec<v1::Document>, DraftError> {
        let Self { file, mut documents, passwords, .. } = self;
        if !passwords.is_empty() {
            let verifiers = blocking::in_place(|| password::verifiers(&passwords, stored));
            sealane_policy::set_verifiers(&mut documents, verifiers.map_err(DraftError::Password)?);
        }
        sealane_policy::check_size([], &documents, &[]).map_err(|limit| DraftError::TooLarge { file, limit })?;
        Ok(documents)
    }

    /// Returns the request that replaces `scope` with this text. The cluster refuses it unless the
    /// policy is still at the revision of `base`.
    pub fn into_request(self, base: &v1::PolicySet, scope: &Scope) -> Result<v1::PolicyApplyRequest, DraftError> {
        let documents = self.into_documents(&base.documents)?;
        let named: BTreeSet<String> = documents.iter().map(document_key).collect();
        let mut remove: Vec<String> = match scope {
            Scope::WholePolicy => base.documents.iter().map(document_key).collect(),
            Scope::Document(key) => vec![key.clone()],
            Scope::Nothing => Vec::new(),
        };
        remove.retain(|key| !named.contains(key));
        Ok(v1::PolicyApplyRequest { documents, remove, expected_revision: base.revision, ..Default::default() })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn domains(names: &[&str]) -> Draft {
        let document = |name: &&str| format!("kind: Domain\nname: {name}.example\n");
        let documents: Vec<String> = names.iter().map(document).collect();
        Draft::parse(documents.join("---\n").as_bytes(), "t").unwrap()
    }

    #[test]
    fn only_documents_in_the_scope_that_the_text_lacks_are_removed() {
        let base = v1::PolicySet { revision: 7, documents: domains(&["a", "b", "c"]).into_documents(&[]).unwrap() };
        let one = |key: &str| Scope::Document(key.to_owned());
        for (scope, removed) in [
            (Scope::WholePolicy, "Domain/b.example Domain/c.example"),
            (one("Domain/a.example"), ""),
            (one("Domain/b.example"), "Domain/b.example"),
            (Scope::Nothing, ""),
        ] {
            let request = domains(&["a", "d"]).into_request(&base, &scope).unwrap();
            assert_eq!(request.remove.join(" "), removed, "{scope:?}");
            assert_eq!(request.expected_revision, 7);
        }
    }
}
