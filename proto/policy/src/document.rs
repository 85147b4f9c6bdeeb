//! Validation of policy documents, shared by the YAML and gRPC paths.
use crate::{
    access, content, destination, directory, dkim, domain, expectation, flow, notices, protection, submitter, webhook,
};
use sealane_records::v1::{self, document::Kind};
use sealane_types::DomainName;

/// A policy document that has passed validation.
#[derive(Debug, Clone, PartialEq)]
pub struct Document(v1::Document);

/// A validation error: the field as it is spelt in YAML, and the reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {reason}")]
pub struct FieldError {
    /// Path of the field.
    pub field: String,
    /// What is wrong.
    pub reason: String,
}

pub(crate) fn err<T>(field: &str, reason: impl ToString) -> Result<T, FieldError> {
    Err(FieldError { field: field.to_owned(), reason: reason.to_string() })
}

/// Returns a document's unique key, "Kind/name".
pub fn document_key(d: &v1::Document) -> String {
    match &d.kind {
        Some(Kind::Domain(x)) => format!("Domain/{}", x.name),
        Some(Kind::Submitter(x)) => format!("Submitter/{}", x.name),
        Some(Kind::Destination(x)) => format!("Destination/{}", x.name),
        Some(Kind::Content(x)) => format!("Content/{}", x.name),
        Some(Kind::Protection(x)) => format!("Protection/{}", x.name),
        Some(Kind::UserKey(x)) => format!("UserKey/{}", x.name),
        Some(Kind::DkimKey(x)) => format!("DkimKey/{}", x.name),
        Some(Kind::Access(x)) => format!("Access/{}", x.name),
        Some(Kind::Flow(x)) => format!("Flow/{}", x.name),
        Some(Kind::Directory(x)) => format!("Directory/{}", x.name),
        Some(Kind::Webhook(x)) => format!("Webhook/{}", x.name),
        Some(Kind::Expectation(x)) => format!("Expectation/{}", x.name),
        Some(Kind::Notices(x)) => format!("Notices/{}", x.name),
        None => "unknown".to_owned(),
    }
}

impl Document {
    /// Validates a document and copies it.
    pub fn from_wire(d: &v1::Document) -> Result<Self, FieldError> {
        Self::check(d).map(|()| Self(d.clone()))
    }

    /// Validates a document without copying it.
    pub fn check(d: &v1::Document) -> Result<(), FieldError> {
        match &d.kind {
            None => {
                return err(
                    "kind",
                    "missing or unknown: Domain, Submitter, Destination, DkimKey, Content, Protection, UserKey, \
                     Access, Flow, Directory, Webhook, Expectation or Notices",
                );
            }
            Some(Kind::Domain(x)) => domain::check(x)?,
            Some(Kind::Submitter(x)) => submitter::check(x)?,
            Some(Kind::Destination(x)) => destination::check(x)?,
            Some(Kind::Content(x)) => content::check(x)?,
            Some(Kind::Protection(x)) => protection::check(x)?,
            Some(Kind::UserKey(x)) => protection::user_key::check(x)?,
            Some(Kind::DkimKey(x)) => dkim::check(x)?,
            Some(Kind::Access(x)) => access::check(x)?,
            Some(Kind::Flow(x)) => flow::check(x)?,
            Some(Kind::Directory(x)) => directory::check(x)?,
            Some(Kind::Webhook(x)) => webhook::check(x)?,
            Some(Kind::Expectation(x)) => expectation::check(x)?,
            Some(Kind::Notices(x)) => notices::check(x)?,
        }
        Ok(())
    }

    /// Returns the Protobuf message.
    pub fn wire(&self) -> &v1::Document {
        &self.0
    }
}

pub(crate) fn name_is_domain(field: &str, name: &str) -> Result<(), FieldError> {
    let parsed = DomainName::parse(name).or_else(|e| err(field, format!("{name:?}: {e}")))?;
    if parsed.as_str() != name {
        return err(field, format!("{name:?}: write it as {:?}", parsed.as_str()));
    }
    Ok(())
}
