//! The two steps of removing entries: the confirmation, and the change.
use super::{PATH, counted_addresses, listing::PAGE_SIZE};
use crate::{
    page::{Form, StatusPage, Visit},
    pages::messages::labels::with_unicode,
    ui::Tone,
};
use askama::Template;
use axum::response::Response;
use sealane_admin_client::{suppression, unreached};
use sealane_cluster_admin::access::Ability;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the value that names an entry in a form. It is JSON, because a quoted local part may
/// contain any separator.
pub(super) fn entry_key(submitter: &str, address: &str) -> String {
    serde_json::json!([submitter, address]).to_string()
}

/// The entries that a form selects.
pub(super) struct Removal {
    /// The addresses of each submitter.
    pub(super) lists: BTreeMap<String, Vec<String>>,
    /// The page to return to.
    pub(super) back: String,
}

impl Removal {
    pub(super) fn parse(form: &Form) -> Result<Self, StatusPage> {
        let keys = form.all("entry");
        let parse = |key: &String| serde_json::from_str::<(String, String)>(key).ok();
        let entries: Option<BTreeSet<(String, String)>> = keys.iter().map(parse).collect();
        let Some(entries) = entries.filter(|all| all.len() <= PAGE_SIZE as usize) else {
            let detail = format!("entry: select up to {PAGE_SIZE} entries of the list");
            return Err(StatusPage::bad_request(detail));
        };
        let mut lists: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (submitter, address) in entries {
            lists.entry(submitter).or_default().push(address);
        }
        let back = form.get("back");
        let is_valid = back.starts_with(PATH) && back.bytes().all(|byte| byte.is_ascii_graphic());
        Ok(Self { lists, back: (if is_valid { back } else { PATH }).to_owned() })
    }

    fn count(&self) -> u64 {
        self.lists.values().map(|list| list.len() as u64).sum()
    }

    /// Accounts for every selected entry, of which `removed` were in their lists.
    pub(super) fn report(&self, removed: u64) -> (Tone, String) {
        let text = format!("{} removed.", counted_addresses(removed));
        match self.count().saturating_sub(removed) {
            0 => (Tone::Good, text),
            rest => {
                let rest = counted_addresses(rest);
                (Tone::Warning, format!("{text} {rest} no longer listed."))
            }
        }
    }
}

#[derive(Template)]
#[template(path = "suppressions/confirm.html")]
pub(super) struct Confirmation {
    /// Such as "Remove 2 addresses".
    command: String,
    question: String,
    entries: Vec<Entry>,
    back: String,
    /// The CSRF token.
    token: String,
}

struct Entry {
    key: String,
    submitter: String,
    address: String,
}

impl Confirmation {
    pub(super) fn new(removal: Removal, token: &str) -> Self {
        let mut entries = Vec::new();
        for (submitter, addresses) in &removal.lists {
            entries.extend(addresses.iter().map(|address| Entry {
                key: entry_key(submitter, address),
                submitter: submitter.clone(),
                address: with_unicode(address),
            }));
        }
        let command = format!("Remove {}", counted_addresses(removal.count()));
        Self { question: format!("{command}?"), command, entries, back: removal.back, token: token.to_owned() }
    }
}

pub(super) async fn confirm(visit: Visit, form: Form) -> Result<Response, StatusPage> {
    visit.require(Ability::ChangeSuppressions)?;
    let removal = Removal::parse(&form)?;
    if removal.lists.is_empty() {
        let text = "Select the addresses that you want to remove.";
        return Ok(visit.redirect(&removal.back, Tone::Info, text));
    }
    let page = Confirmation::new(removal, visit.csrf());
    Ok(visit.page(&page.question, &page))
}

/// Removes the confirmed entries, and says on the next page what has happened.
pub(super) async fn apply(visit: Visit, form: Form) -> Result<Response, StatusPage> {
    visit.require(Ability::ChangeSuppressions)?;
    let removal = Removal::parse(&form)?;
    let mut removed: u64 = 0;
    for (submitter, addresses) in &removal.lists {
        match Box::pin(suppression::remove(&visit.cluster, submitter, addresses)).await {
            Ok(count) => removed += count,
            Err(error) if removed == 0 => return Err(error.into()),
            Err(error) => {
                let done = counted_addresses(removed);
                let cause = unreached::describe(&error);
                let text = format!("At least {done} removed, and then the action failed: {cause}");
                return Ok(visit.redirect(&removal.back, Tone::Bad, text));
            }
        }
    }
    let (tone, text) = removal.report(removed);
    Ok(visit.redirect(&removal.back, tone, text))
}
