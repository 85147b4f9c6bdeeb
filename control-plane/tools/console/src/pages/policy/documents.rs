//! The list of documents, and the page of one.
use super::{current, document_url, find, ownership::Ownership, redacted_yaml};
use crate::{
    page::{Query, StatusPage, Visit, matcher},
    ui::{Count, Paging, url},
};
use askama::Template;
use axum::response::Response;
use sealane_cluster_admin::access::Ability;
use sealane_policy::{document_key, stored_key};
use sealane_wire::v1;
use serde::Deserialize;
use std::collections::BTreeMap;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Search {
    pub(super) q: String,
    pub(super) kind: String,
    pub(super) page: Option<usize>,
}

#[derive(Template)]
#[template(path = "policy/documents.html")]
pub(super) struct DocumentsPage {
    subtitle: String,
    may_add: bool,
    is_managed: bool,
    has_owners: bool,
    words: String,
    kinds: Vec<Kind>,
    rows: Vec<Row>,
    paging: Paging,
}

struct Kind {
    name: String,
    label: String,
    is_selected: bool,
}

struct Row {
    href: String,
    name: String,
    kind: String,
    owner: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Named {
    key: String,
}

#[derive(Template)]
#[template(path = "policy/document.html")]
struct DocumentPage {
    key: String,
    yaml: String,
    lock: Option<String>,
    edit_href: Option<String>,
}

pub(super) async fn list(visit: Visit, Query(search): Query<Search>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeePolicy)?;
    let (policy, ownership) = tokio::try_join!(current(&visit), Ownership::fetch(&visit))?;
    let page = DocumentsPage::new(&policy, &ownership, search, visit.may(Ability::ChangePolicy));
    Ok(visit.page("Policy", &page))
}

pub(super) async fn show(visit: Visit, Query(named): Query<Named>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeePolicy)?;
    let (policy, ownership) = tokio::try_join!(current(&visit), Ownership::fetch(&visit))?;
    let key = stored_key(&named.key);
    let lock = ownership.lock(&key);
    let may_edit = lock.is_none() && visit.may(Ability::ChangePolicy);
    let page = DocumentPage {
        yaml: redacted_yaml(find(&policy, &key)?),
        edit_href: may_edit.then(|| url("/policy/edit", &[("key", key.as_str())])),
        lock,
        key,
    };
    Ok(visit.page(&page.key, &page))
}

impl DocumentsPage {
    pub(super) fn new(policy: &v1::PolicySet, ownership: &Ownership, search: Search, may_change: bool) -> Self {
        let mut keys: Vec<String> = policy.documents.iter().map(document_key).collect();
        keys.sort_unstable();
        let kinds = count_kinds(&keys, &search.kind);
        let is_match = matcher(&search.q);
        keys.retain(|key| (search.kind.is_empty() || split(key).0 == search.kind) && is_match(key));
        let filters = [("q", search.q.as_str()), ("kind", search.kind.as_str())];
        let paging = Paging::cut(&mut keys, search.page, "/policy", &filters);
        let rows = keys.iter().map(|key| Row {
            href: document_url(key),
            name: split(key).1.to_owned(),
            kind: split(key).0.to_owned(),
            owner: ownership.owner(key),
        });
        Self {
            subtitle: format!("The documents of revision {}, which is in force", policy.revision),
            may_add: may_change && !ownership.is_whole_policy,
            is_managed: ownership.is_whole_policy,
            has_owners: ownership.has_owners(),
            words: search.q,
            kinds,
            rows: rows.collect(),
            paging,
        }
    }
}

/// Returns the kind and the name in a document's key.
fn split(key: &str) -> (&str, &str) {
    key.split_once('/').unwrap_or(("", key))
}

fn count_kinds(keys: &[String], selected: &str) -> Vec<Kind> {
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for key in keys {
        *counts.entry(split(key).0).or_default() += 1;
    }
    let kinds = counts.into_iter().map(|(name, count)| Kind {
        name: name.to_owned(),
        label: format!("{name} ({})", Count(count)),
        is_selected: name == selected,
    });
    kinds.collect()
}
