//! A parsed, shared copy of the replicated policy, for this node's services and dispatcher.
pub(crate) mod expiry;
mod relay_version;
mod watchers;

pub(crate) use relay_version::NeededVersion;

use bytes::Bytes;
use prost::Message;
use sealane_policy::{PolicySnapshot, RevokedApiKeys};
use sealane_runtime::blocking;
use sealane_state_machine::{policy::revoked_api_keys, queries};
use sealane_store::GroupStore;
use sealane_wire::v1;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::watch;
use watchers::Watchers;

/// One revision of the policy. Clones share the data, because a policy may have tens of thousands
/// of documents.
#[derive(Clone)]
pub(crate) struct PolicyRevision {
    pub(crate) parsed: Arc<PolicySnapshot>,
    pub(crate) revoked_api_keys: Arc<RevokedApiKeys>,
    /// What a relay must understand in order to act on this revision.
    pub(crate) needed: Arc<NeededVersion>,
    /// The "Kind/name" key and the encoding of each document, sorted by key. Decoded documents would
    /// take several times the memory.
    stored: Arc<Vec<(Bytes, Bytes)>>,
}

impl std::fmt::Debug for PolicyRevision {
    /// Omits the documents, because they may contain passwords.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PolicyRevision").field("revision", &self.parsed.revision()).finish_non_exhaustive()
    }
}

impl PolicyRevision {
    /// Iterates over the documents, decoding one at a time.
    pub(crate) fn documents(&self) -> impl Iterator<Item = v1::Document> + Send + use<> {
        let stored = self.stored.clone();
        // Decoding cannot fail, because every document was decoded when the revision was loaded.
        let document = move |n: usize| v1::Document::decode(stored.get(n)?.1.clone()).ok();
        (0..self.stored.len()).filter_map(document)
    }

    /// Returns the document with this "Kind/name" key.
    pub(crate) fn document(&self, key: &str) -> Option<v1::Document> {
        let by_key = |(stored, _): &(Bytes, Bytes)| stored.as_ref().cmp(key.as_bytes());
        let (_, document) = self.stored.get(self.stored.binary_search_by(by_key).ok()?)?;
        v1::Document::decode(document.clone()).ok()
    }

    /// Returns the whole revision as one Protobuf message.
    pub(crate) fn wire(&self) -> v1::PolicySet {
        v1::PolicySet { revision: self.parsed.revision(), documents: self.documents().collect() }
    }

    /// Iterates over the "Kind/name" key and the encoded size in bytes of each document.
    pub(crate) fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        self.stored.iter().filter_map(|(key, document)| {
            let key = std::str::from_utf8(key).ok()?;
            Some((key, document.len()))
        })
    }
}

/// A view of the current policy, which follows the metadata group's state.
#[derive(Debug, Clone)]
pub(crate) struct PolicyView {
    tx: Arc<watch::Sender<PolicyRevision>>,
    store: GroupStore,
    /// Lock that serialises reloads, so that an older revision never replaces a newer one.
    reading: Arc<Mutex<()>>,
    /// The relays that watch the policy on this node.
    pub(crate) watchers: Watchers,
}

impl PolicyView {
    pub(crate) fn new(store: GroupStore) -> anyhow::Result<Self> {
        let first = read(&store)?;
        Ok(Self {
            tx: Arc::new(watch::Sender::new(first)),
            store,
            reading: Arc::default(),
            watchers: Watchers::default(),
        })
    }

    /// Reloads the policy in the background if its revision has changed. Called after the metadata
    /// group has applied entries.
    pub(crate) fn refresh(&self) {
        let view = self.clone();
        tokio::spawn(async move {
            let _ended = blocking::run(move || view.read_again()).await;
        });
    }

    /// Loads the stored policy if it is newer, and returns when that is done.
    pub(crate) fn read_again(&self) {
        let _turn = self.reading.lock().unwrap_or_else(PoisonError::into_inner);
        let known = self.tx.borrow().parsed.revision();
        if queries::policy_revision(&self.store.reader()).is_ok_and(|now| now == known) {
            return;
        }
        match read(&self.store) {
            Ok(new) => drop(self.tx.send_replace(new)),
            Err(e) => {
                tracing::error!(error = %format!("{e:#}"), "stored policy unreadable: the previous one stays in force")
            }
        }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<PolicyRevision> {
        self.tx.subscribe()
    }

    pub(crate) fn current(&self) -> PolicyRevision {
        self.tx.borrow().clone()
    }

    /// Returns why nothing from a relay may be stored yet, if the cluster has no policy. A relay that
    /// sends mail or refusals then follows the policy of a lost cluster, and a shard that has stored
    /// them no longer accepts a restore.
    pub(crate) fn absence(&self) -> Option<&'static str> {
        (self.tx.borrow().parsed.revision() == 0).then_some("the cluster has no policy yet")
    }

    /// Returns the change that rolls `current` back to `revision`: the documents to apply, and the
    /// "Kind/name" keys to remove. Returns `None` if the history no longer reaches that revision.
    pub(crate) fn rollback_to(
        &self,
        current: &PolicyRevision,
        revision: u64,
    ) -> anyhow::Result<Option<(Vec<v1::Document>, Vec<String>)>> {
        let now = current.parsed.revision();
        let Some(changed) = queries::policy_before(&self.store.reader(), revision, now)? else {
            return Ok(None);
        };
        let mut documents = Vec::new();
        let mut remove = Vec::new();
        for (key, document) in changed {
            if document.is_empty() {
                remove.push(key);
            } else {
                documents.push(v1::Document::decode(document)?);
            }
        }
        Ok(Some((documents, remove)))
    }

    /// Returns the Submitter documents in the history; see [`queries::replaced_submitters`].
    pub(crate) fn replaced_submitters(&self) -> anyhow::Result<Vec<(u64, v1::SubmitterDocument)>> {
        Ok(queries::replaced_submitters(&self.store.reader())?)
    }

    /// Returns up to `limit` changes before revision `before`, newest first, and the oldest
    /// revision that can still be restored.
    pub(crate) fn changes(&self, before: u64, limit: u64) -> anyhow::Result<v1::PolicyHistoryReply> {
        let reader = self.store.reader();
        let now = self.current().parsed.revision();
        let history = queries::policy_history(&reader)?;
        Ok(v1::PolicyHistoryReply {
            changes: queries::policy_changes(&reader, before, limit)?,
            oldest: history.map_or(now, |h| h.oldest),
        })
    }
}

fn read(store: &GroupStore) -> anyhow::Result<PolicyRevision> {
    let (revision, stored) = queries::policy(&store.reader())?;
    let mut decoded = Ok(());
    let documents = stored.iter().map_while(|(_, document)| {
        let document = v1::Document::decode(document.clone());
        document.map_err(|e| decoded = Err(e)).ok()
    });
    let parsed = PolicySnapshot::new(revision, documents)?;
    decoded?;
    let revoked = revoked_api_keys::stored(&store.reader())?;
    Ok(PolicyRevision {
        parsed: Arc::new(parsed),
        revoked_api_keys: Arc::new(RevokedApiKeys::new(revoked)),
        needed: Arc::new(NeededVersion::of(stored.iter().cloned())),
        stored: Arc::new(stored),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_state_machine::{Table, WriteTables};
    use sealane_store::{Options, Store};
    use sealane_types::{DomainName, GroupId};

    fn serve(store: &GroupStore, revision: u64, domain: &str) {
        let document = v1::Document {
            kind: Some(v1::document::Kind::Domain(v1::DomainDocument {
                name: domain.to_owned(),
                ..Default::default()
            })),
        };
        let mut all = store.transaction();
        let key = sealane_policy::document_key(&document);
        all.put(Table::Policy, key.as_bytes(), &document.encode_to_vec());
        all.put(Table::Policy, b"", &revision.to_be_bytes());
        all.commit().unwrap();
    }

    #[test]
    fn readers_share_one_revision_until_the_policy_changes() {
        let folder = tempfile::tempdir().unwrap();
        let volume = Store::open(folder.path(), Options::default()).unwrap();
        let store = volume.group(GroupId::META);
        serve(&store, 1, "a.example");
        let view = PolicyView::new(store.clone()).unwrap();
        let first = view.current();
        let is_first =
            |now: &PolicyRevision| Arc::ptr_eq(&first.stored, &now.stored) && Arc::ptr_eq(&first.parsed, &now.parsed);
        assert!(is_first(&view.current()));
        assert!(is_first(&view.subscribe().borrow()));
        view.read_again();
        assert!(is_first(&view.current()), "something else had changed");

        serve(&store, 2, "b.example");
        view.read_again();
        let second = view.current();
        let b = DomainName::parse("b.example").unwrap();
        assert!(second.parsed.domains().serves(&b) && !first.parsed.domains().serves(&b));
        let set = second.wire();
        assert_eq!((set.revision, set.documents.len()), (2, 2));
        let sizes: Vec<_> = second.sizes().collect();
        let keys = ["Domain/a.example", "Domain/b.example"];
        assert_eq!(sizes, keys.map(|key| (key, 13)));
    }
}
