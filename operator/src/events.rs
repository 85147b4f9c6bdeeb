//! Publishes Kubernetes Events: one for every step, and one for each distinct refusal.
use k8s_openapi::api::core::v1::ObjectReference;
use kube::{
    Client, Resource,
    api::PatchParams,
    runtime::events::{Event, EventType, Recorder, Reporter},
};
use std::{
    collections::HashMap,
    hash::Hash,
    sync::{Mutex, PoisonError},
};

/// The operator's name as `reportingController`, and as the field manager of everything that it
/// applies.
pub(crate) const CONTROLLER: &str = "sealane-operator";
/// Maximum length of an Event's note, in bytes. The API server rejects notes much longer than this.
const MAX_NOTE_BYTES: usize = 1000;

/// Returns the parameters of a patch, other than an apply, with the operator as field manager.
pub(crate) fn as_operator() -> PatchParams {
    PatchParams { field_manager: Some(CONTROLLER.to_owned()), ..PatchParams::default() }
}

/// The key for suppressing repeated Events, which frequent passes would otherwise publish every few
/// seconds.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Subject {
    uid: String,
    reason: &'static str,
}

/// A publisher of Events. A failure to publish is logged, and does not abort the pass.
pub(crate) struct Events {
    client: Client,
    reporter: Reporter,
    last_notes: Mutex<HashMap<Subject, String>>,
}

impl std::fmt::Debug for Events {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Events")
    }
}

impl Events {
    /// Creates a publisher. `instance` identifies this process, as in the Lease.
    pub(crate) fn new(client: Client, instance: &str) -> Self {
        let reporter = Reporter { controller: CONTROLLER.to_owned(), instance: Some(instance.to_owned()) };
        Self { client, reporter, last_notes: Mutex::default() }
    }

    /// Publishes a Normal Event for a completed action. `action` is a verb, such as
    /// "IssueCertificates", and `reason` its result, such as "CertificatesIssued".
    pub(crate) async fn completed<K>(&self, on: &K, action: &str, reason: &'static str, note: String)
    where
        K: Resource<DynamicType = ()>,
    {
        let about = on.object_ref(&());
        tracing::info!(object = about.name, namespace = about.namespace, reason, "{note}");
        self.publish(about, EventType::Normal, action, reason, note).await;
    }

    /// Publishes a Warning Event for something that could not be done, unless the last one for this
    /// reason had the same note.
    pub(crate) async fn refused<K>(&self, on: &K, action: &str, reason: &'static str, note: String)
    where
        K: Resource<DynamicType = ()>,
    {
        let about = on.object_ref(&());
        if self.is_new(&about, reason, &note) {
            tracing::warn!(object = about.name, namespace = about.namespace, reason, "{note}");
            self.publish(about, EventType::Warning, action, reason, note).await;
        }
    }

    /// Publishes a Normal Event for an expected wait, unless the last one for this reason had the
    /// same note.
    pub(crate) async fn waits<K>(&self, on: &K, action: &str, reason: &'static str, note: String)
    where
        K: Resource<DynamicType = ()>,
    {
        let about = on.object_ref(&());
        if self.is_new(&about, reason, &note) {
            tracing::info!(object = about.name, namespace = about.namespace, reason, "{note}");
            self.publish(about, EventType::Normal, action, reason, note).await;
        }
    }

    fn is_new(&self, about: &ObjectReference, reason: &'static str, note: &str) -> bool {
        let mut last_notes = self.last_notes.lock().unwrap_or_else(PoisonError::into_inner);
        let last = last_notes.insert(subject(about, reason), note.to_owned());
        last.as_deref() != Some(note)
    }

    /// Records that a refusal has ended, so that its next occurrence is published again.
    pub(crate) fn clear_refusal<K>(&self, on: &K, reason: &'static str)
    where
        K: Resource<DynamicType = ()>,
    {
        let subject = subject(&on.object_ref(&()), reason);
        let mut last_notes = self.last_notes.lock().unwrap_or_else(PoisonError::into_inner);
        last_notes.remove(&subject);
    }

    /// Drops the suppression state of a deleted object. That of its `last` Event stays until the
    /// next object is forgotten, because each deleted child triggers another pass.
    pub(crate) fn forget<K>(&self, on: &K, last: &str)
    where
        K: Resource<DynamicType = ()>,
    {
        let uid = on.meta().uid.clone().unwrap_or_default();
        let mut last_notes = self.last_notes.lock().unwrap_or_else(PoisonError::into_inner);
        last_notes.retain(|s, _| (s.uid == uid) == (s.reason == last));
    }

    async fn publish(&self, about: ObjectReference, type_: EventType, action: &str, reason: &str, note: String) {
        let event = Event {
            type_,
            reason: reason.to_owned(),
            note: Some(truncated(note)),
            action: action.to_owned(),
            secondary: None,
        };
        // Use a new recorder each time. A shared one would merge a second pod's restart into the
        // first one's Event, and keep the first note.
        let recorder = Recorder::new(self.client.clone(), self.reporter.clone());
        if let Err(e) = recorder.publish(&event, &about).await {
            tracing::warn!(error = %e, reason, "an event was not published");
        }
    }
}

fn subject(about: &ObjectReference, reason: &'static str) -> Subject {
    Subject { uid: about.uid.clone().unwrap_or_default(), reason }
}

/// Truncates a note to `MAX_NOTE_BYTES` bytes, at a character boundary.
fn truncated(mut note: String) -> String {
    if note.len() > MAX_NOTE_BYTES {
        let mut end = MAX_NOTE_BYTES - 3;
        while !note.is_char_boundary(end) {
            end -= 1;
        }
        note.truncate(end);
        note.push('…');
    }
    note
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::fake_api::FakeApi;
    use k8s_openapi::api::core::v1::ConfigMap;
    use serde_json::json;

    #[test]
    fn a_long_note_is_cut_at_a_character() {
        assert_eq!(truncated("ä".repeat(500)), "ä".repeat(500));
        let cut = truncated("ä".repeat(600));
        assert!(cut.len() <= MAX_NOTE_BYTES && cut.ends_with('…'));
    }

    #[tokio::test]
    async fn a_refusal_is_published_once_until_it_changes_or_ends() {
        let api = FakeApi::new();
        let events = Events::new(api.client(), "test");
        let on: ConfigMap =
            serde_json::from_value(json!({"metadata": {"name": "mail", "namespace": "a", "uid": "1"}})).unwrap();
        let refuse = |note: &str| events.refused(&on, "Validate", "Invalid", note.to_owned());
        refuse("no hostname").await;
        refuse("no hostname").await;
        assert_eq!(api.writes().len(), 1);
        refuse("no certificate").await;
        assert_eq!(api.writes().len(), 1);
        refuse("no certificate").await;
        assert_eq!(api.writes().len(), 0);
        events.clear_refusal(&on, "Invalid");
        refuse("no certificate").await;
        assert_eq!(api.writes().len(), 1);
    }
}
