//! Keeps the most recently deleted clusters in the controller's store. Only stored clusters get a
//! pass, and [`crate::cleanup::deleted`] needs some.
use super::ClusterMeta;
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::runtime::{
    reflector::{ObjectRef, Store},
    watcher::Event,
};
use std::collections::{HashMap, VecDeque};

const MAX_TOMBSTONES: usize = 256;

/// Rewrites the watch events on their way into the store.
#[derive(Default)]
pub(super) struct Tombstones {
    /// The deleted clusters in the store, oldest first.
    kept: VecDeque<ClusterMeta>,
    /// During a new list, the stored clusters that it has not named yet.
    unlisted: HashMap<ObjectRef<ClusterMeta>, ClusterMeta>,
}

impl Tombstones {
    /// Returns the events to apply to `store` in place of `event`.
    pub(super) fn rewrite(&mut self, event: Event<ClusterMeta>, store: &Store<ClusterMeta>) -> Vec<Event<ClusterMeta>> {
        let key = ObjectRef::<ClusterMeta>::from_obj;
        match &event {
            Event::Delete(cluster) => return self.keep(cluster.clone()),
            Event::Apply(cluster) => self.kept.retain(|old| key(old) != key(cluster)),
            Event::Init => {
                self.kept.clear();
                let stored = store.state().into_iter();
                self.unlisted = stored.map(|c| (key(&c), (*c).clone())).collect();
            }
            Event::InitApply(cluster) => drop(self.unlisted.remove(&key(cluster))),
            Event::InitDone => {
                let kept = std::mem::take(&mut self.unlisted).into_values().flat_map(|cluster| self.keep(cluster));
                return std::iter::once(event).chain(kept).collect();
            }
        }
        vec![event]
    }

    fn keep(&mut self, mut cluster: ClusterMeta) -> Vec<Event<ClusterMeta>> {
        cluster.metadata.deletion_timestamp = Some(Time(Timestamp::now()));
        self.kept.push_back(cluster.clone());
        let excess = self.kept.len().saturating_sub(MAX_TOMBSTONES);
        let evicted = self.kept.drain(..excess).map(Event::Delete);
        evicted.chain([Event::Apply(cluster)]).collect()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn deleted_clusters_stay_up_to_a_limit_and_never_evict_a_successor() {
        let (store, mut writer) = kube::runtime::reflector::store();
        let mut tombstones = Tombstones::default();
        let mut send = |event| {
            for event in tombstones.rewrite(event, &store) {
                writer.apply_watcher_event(&event);
            }
        };
        let cluster =
            |name: &str| -> ClusterMeta { serde_json::from_value(json!({ "metadata": { "name": name } })).unwrap() };
        let is_deleted = || {
            let stored = store.get(&ObjectRef::new("mail")).unwrap();
            stored.metadata.deletion_timestamp.is_some()
        };
        // The watch misses the deletion, and the next list lacks the cluster.
        send(Event::Apply(cluster("mail")));
        send(Event::Init);
        send(Event::InitDone);
        assert!(is_deleted());

        send(Event::Apply(cluster("mail")));
        for n in 0..2 * MAX_TOMBSTONES {
            send(Event::Delete(cluster(&n.to_string())));
        }
        assert_eq!(store.len(), MAX_TOMBSTONES + 1);
        assert!(!is_deleted());
    }
}
