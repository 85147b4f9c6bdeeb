//! What each role gets of the policy. Documents leave the service only through this module, apart
//! from the verifiers that an administrator asks for.
use crate::policy_view::{PolicyRevision, PolicyView};
use sealane_policy::{hide_passwords, hide_private_keys};
use sealane_runtime::identity::{Role, WorkloadId};
use sealane_wire::{
    Secret, Secrets,
    v1::{self, document::Kind},
};
use std::{pin::Pin, slice};
use tokio_stream::{Stream, StreamExt, iter, wrappers::WatchStream};
use tonic::{Request, Status};

pub(super) type Sets = Pin<Box<dyn Stream<Item = Result<v1::PolicySet, Status>> + Send>>;

pub(super) fn role<T>(request: &Request<T>) -> Option<Role> {
    request.extensions().get::<WorkloadId>().map(|c| c.role)
}

/// Removes the secrets that `reader` may not read. Passwords are for those who may change them.
fn redact(document: &mut v1::Document, reader: Option<Role>) {
    match reader {
        Some(Role::Relay) => drop(document.hide(&[Secret::ControlPlaneKey])),
        Some(Role::Admin | Role::Operator) => hide_private_keys(document),
        _ => {
            hide_private_keys(document);
            hide_passwords(slice::from_mut(document));
        }
    }
}

/// Returns a policy as `reader` gets it.
pub(super) fn shown(mut policy: v1::PolicySet, reader: Option<Role>) -> v1::PolicySet {
    policy.documents.iter_mut().for_each(|d| redact(d, reader));
    policy
}

/// Returns a document as a watcher gets it, if it does.
fn watched(mut document: v1::Document, reader: Option<Role>, knows_webhooks: bool) -> Option<v1::Document> {
    redact(&mut document, reader);
    match document.kind {
        Some(Kind::Webhook(_)) if !knows_webhooks => None,
        Some(Kind::Expectation(_)) if reader == Some(Role::Relay) => None,
        _ => Some(document),
    }
}

/// Returns a stream of the current policy and each later revision, without revoked secrets.
///
/// A relay does not get a revision that is too new for its `relay_version`. It would ask a directory
/// without checking its pin, for example, even though it cannot queue the message afterwards.
pub(super) fn sets(
    view: &PolicyView,
    request: &v1::PolicyWatchRequest,
    reader: Option<Role>,
    relay_version: u32,
) -> Sets {
    let watcher = request.watcher.clone();
    let sets = WatchStream::new(view.subscribe()).filter(move |r| {
        let objection = r.needed.objection(relay_version);
        let objection = objection.filter(|_| reader == Some(Role::Relay));
        if let Some(why) = &objection {
            tracing::warn!(relay = watcher, why, "policy withheld from a relay node: upgrade it");
        }
        objection.is_none()
    });
    let knows_webhooks = request.webhooks;
    let documents = move |r: PolicyRevision| {
        r.documents().filter_map(move |mut document| {
            r.revoked_api_keys.withhold(&mut document);
            watched(document, reader, knows_webhooks)
        })
    };
    if request.pieces {
        let pieces = move |r: PolicyRevision| iter(sealane_policy::pieces(r.parsed.revision(), documents(r)).map(Ok));
        Box::pin(futures_util::StreamExt::flat_map(sets, pieces))
    } else {
        let whole =
            move |r: PolicyRevision| v1::PolicySet { revision: r.parsed.revision(), documents: documents(r).collect() };
        Box::pin(sets.map(move |r| Ok(whole(r))))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use prost::{Message, encoding::bytes::encode};
    use prost_types::{DescriptorProto, FileDescriptorSet, field_descriptor_proto::Type};
    use std::collections::BTreeSet;

    const MARKER: &str = "MARKER";

    /// Returns one encoded message of the type `name` for each text field in and below it, which has
    /// `text` in that field. Each comes with the name of the field.
    fn with_each_text(types: &[&DescriptorProto], name: &str, text: &str) -> Vec<(String, Vec<u8>)> {
        let Some(message) = types.iter().find(|m| m.name() == name) else {
            return Vec::new();
        };
        // Some types contain themselves, and are entered only where they first occur on a path.
        let types: Vec<_> = types.iter().copied().filter(|m| m.name() != name).collect();
        let mut all = Vec::new();
        for field in &message.field {
            let inner = field.type_name().trim_start_matches(".sealane.v1.");
            let contents = match field.r#type() {
                Type::String => vec![(format!("{name}.{}", field.name()), text.into())],
                _ => with_each_text(&types, inner, text),
            };
            for (leaf, content) in contents {
                let mut encoded = Vec::new();
                encode(field.number().try_into().unwrap(), &content, &mut encoded);
                all.push((leaf, encoded));
            }
        }
        all
    }

    /// Returns a document for each place at which a secret can stand, with `text` as that secret.
    fn with_each_secret(text: &str) -> Vec<(String, Secret, v1::Document)> {
        let set = FileDescriptorSet::decode(sealane_wire::DESCRIPTORS).unwrap();
        let types: Vec<_> = set.file.iter().flat_map(|f| &f.message_type).collect();
        let mut all = Vec::new();
        for (name, encoded) in with_each_text(&types, "Document", text) {
            let document = v1::Document::decode(&*encoded).unwrap();
            document.clone().visit_secrets(&mut |mut field| {
                if field.value().is_some_and(|value| value == text) {
                    all.push((name.clone(), field.kind, document.clone()));
                }
            });
        }
        all
    }

    fn has_marker(bytes: &[u8]) -> bool {
        String::from_utf8_lossy(bytes).contains(MARKER)
    }

    #[test]
    fn every_secret_field_reaches_only_its_readers_and_no_log_or_diff() {
        let marked = with_each_secret(MARKER);
        let others = with_each_secret("other");
        let names: BTreeSet<&String> = marked.iter().map(|(name, ..)| name).collect();
        assert!(names.len() >= 13, "a field is no longer secret: {names:?}");
        for ((name, kind, document), (.., other)) in marked.into_iter().zip(others) {
            let readers: &[Role] = match kind {
                Secret::Verifier | Secret::Password => &[Role::Relay, Role::Admin, Role::Operator],
                Secret::PrivateKey => &[Role::Relay],
                Secret::ControlPlaneKey => &[],
            };
            for reader in Role::ALL.map(Some).into_iter().chain([None]) {
                let policy = v1::PolicySet { revision: 1, documents: vec![document.clone()] };
                let got = shown(policy, reader).encode_to_vec();
                let watched = watched(document.clone(), reader, true).unwrap();
                let may = reader.is_some_and(|role| readers.contains(&role));
                let found = [got, watched.encode_to_vec()].map(|bytes| has_marker(&bytes));
                assert_eq!(found, [may; 2], "{name}: {reader:?}");
            }
            let diff = sealane_policy::compare(&[other], slice::from_ref(&document));
            let texts = format!("{document:?} {diff:?}");
            assert!(!texts.contains(MARKER), "{name}: {texts}");
            let backup = sealane_backup::without_private_keys(&document.encode_to_vec(), None);
            let is_left_out = backup.is_some_and(|bytes| !has_marker(&bytes));
            assert_eq!(is_left_out, Secret::KEYS.contains(&kind), "{name}");
        }
    }

    #[test]
    fn an_older_relay_gets_no_webhook() {
        let kind = Some(Kind::Webhook(v1::WebhookDocument::default()));
        assert_eq!(watched(v1::Document { kind }, Some(Role::Relay), false), None);
    }
}
