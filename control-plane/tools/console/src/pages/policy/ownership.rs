//! Which documents only the Kubernetes operator may change.
use crate::page::Visit;
use sealane_admin_client::policy::owners;
use sealane_cluster_admin::CallError;
use sealane_wire::v1::{self, policy_owners::Scope};
use std::collections::BTreeMap;

pub(super) struct Ownership {
    /// The name of the RelayPolicy that owns each document, by key.
    owners: BTreeMap<String, String>,
    /// Whether documents that no RelayPolicy lists are refused too.
    pub(super) is_whole_policy: bool,
}

impl Ownership {
    pub(super) async fn fetch(visit: &Visit) -> Result<Self, CallError> {
        let record = Box::pin(owners(&visit.cluster)).await?;
        Ok(Self::new(&record))
    }

    pub(super) fn new(record: &v1::PolicyOwners) -> Self {
        let mut owners = BTreeMap::new();
        // The list outlives an operator that has stopped enforcing it.
        if record.scope() != Scope::Nothing {
            for owner in &record.owners {
                let keys = owner.documents.iter();
                owners.extend(keys.map(|key| (key.clone(), owner.name.clone())));
            }
        }
        Self { owners, is_whole_policy: record.scope() == Scope::WholePolicy }
    }

    pub(super) fn has_owners(&self) -> bool {
        !self.owners.is_empty()
    }

    pub(super) fn owner(&self, key: &str) -> Option<String> {
        self.owners.get(key).cloned()
    }

    /// Says why the control plane would refuse a change of the document, if it would.
    pub(super) fn lock(&self, key: &str) -> Option<String> {
        match self.owner(key) {
            Some(owner) => Some(format!("The RelayPolicy {owner} owns it. Change it there.")),
            None if self.is_whole_policy && !key.starts_with("DkimKey/") => {
                Some("The operator removes every document that no RelayPolicy lists.".to_owned())
            }
            None => None,
        }
    }
}
