//! Identifies submitters by the ServiceAccount in a token of the Kubernetes cluster.
use super::certificates::one;
use sealane_records::v1::{self, document::Kind};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// Maximum lengths of the name of a namespace and of a ServiceAccount.
const MAX_NAMESPACE_BYTES: usize = 63;
const MAX_NAME_BYTES: usize = 253;

/// A ServiceAccount, which is displayed as `NAMESPACE/NAME`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceAccount {
    namespace: String,
    name: String,
}

impl ServiceAccount {
    /// Reads the subject of a token, which is `system:serviceaccount:NAMESPACE:NAME`.
    pub fn of_subject(subject: &str) -> Option<Self> {
        let (namespace, name) = subject.strip_prefix("system:serviceaccount:")?.split_once(':')?;
        (is_namespace(namespace) && is_name(name))
            .then(|| Self { namespace: namespace.to_owned(), name: name.to_owned() })
    }
}

impl fmt::Display for ServiceAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

fn is_label(text: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
    !text.is_empty() && text.bytes().all(is_allowed) && !text.starts_with('-') && !text.ends_with('-')
}

fn is_namespace(text: &str) -> bool {
    text.len() <= MAX_NAMESPACE_BYTES && is_label(text)
}

fn is_name(text: &str) -> bool {
    text.len() <= MAX_NAME_BYTES && text.split('.').all(is_label)
}

fn namespace_of(entry: &str) -> &str {
    entry.split_once('/').map_or(entry, |(namespace, _)| namespace)
}

/// Checks an entry of `serviceAccounts`.
pub(super) fn check(entry: &str) -> Result<(), String> {
    if is_namespace(namespace_of(entry)) && entry.split_once('/').is_none_or(|(_, name)| is_name(name)) {
        return Ok(());
    }
    Err(format!("{entry:?}: write a namespace such as shop, or one of its ServiceAccounts such as shop/web"))
}

/// Returns the namespaces from which the Submitters among `documents` take mail.
pub fn sending_namespaces(documents: &[v1::Document]) -> BTreeSet<&str> {
    let entries = documents.iter().flat_map(|document| match &document.kind {
        Some(Kind::Submitter(submitter)) => &submitter.service_accounts[..],
        _ => &[],
    });
    entries.map(|entry| namespace_of(entry)).collect()
}

/// The names of the submitters, by each entry of their `serviceAccounts`.
#[derive(Debug, Clone, Default)]
pub(super) struct Grants(BTreeMap<String, BTreeSet<String>>);

impl Grants {
    pub(super) fn add(&mut self, submitter: &v1::SubmitterDocument) {
        for entry in &submitter.service_accounts {
            self.0.entry(entry.clone()).or_default().insert(submitter.name.clone());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the submitter of `account`. Unless one is `wanted`, one that names the account itself goes before one
    /// that names its namespace.
    pub(super) fn find(&self, account: &ServiceAccount, wanted: &str) -> Option<&str> {
        let entries = [&account.to_string(), &account.namespace].map(|entry| self.0.get(entry));
        let levels = entries.into_iter().flatten().take(if wanted.is_empty() { 1 } else { 2 });
        one(levels.flatten().map(String::as_str).collect(), wanted)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::{PolicySnapshot, parse_with_passwords};

    #[test]
    fn only_a_whole_name_matches_and_an_account_goes_before_its_namespace() {
        let grants = [("all", "shop"), ("billing", "shop/billing"), ("a", "twins"), ("b", "twins")];
        let document =
            |(name, entry)| format!("kind: Submitter\nname: {name}\nserviceAccounts: {entry}\nsenders: '*'\n");
        let documents = parse_with_passwords(grants.map(document).join("---\n"), "f").unwrap().0;
        assert_eq!(sending_namespaces(&documents), BTreeSet::from(["shop", "twins"]));
        let policy = PolicySnapshot::new(1, documents).unwrap();
        for (subject, wanted, expected) in [
            ("shop:web", "", Some("all")),
            ("shop:billing", "", Some("billing")),
            ("shop:billing", "all", Some("all")),
            ("shop:billing-2", "billing", None),
            ("shop-2:web", "", None),
            ("shop-2:billing", "all", None),
            ("other:shop", "", None),
            ("shop/billing:x", "", None),
            ("Shop:web", "", None),
            ("twins:web", "", None),
            ("twins:web", "b", Some("b")),
        ] {
            let subject = format!("system:serviceaccount:{subject}");
            let account = ServiceAccount::of_subject(&subject);
            let found = account.and_then(|account| policy.submitters().with_service_account(&account, wanted));
            assert_eq!(found, expected, "{subject} {wanted}");
            assert_eq!(policy.submitters().with_token(&subject, wanted), None);
        }
    }

    #[test]
    fn an_entry_is_a_namespace_or_one_of_its_accounts() {
        for good in ["shop", "2nd-shop", "shop/web.v2"] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for bad in ["", "*", "shop-*", "shop/", "shop/*", "/web", "Shop", "shop:web", "shop.web", "a/b/c"] {
            assert!(check(bad).is_err(), "{bad}");
        }
    }
}
