//! Converts stored documents back to YAML.
use super::{Yaml, names::unicode_domain_comments};
use crate::{
    access::YamlAccess,
    content::YamlContent,
    destination::YamlDestination,
    directory::YamlDirectory,
    dkim::YamlDkimKey,
    domain::YamlDomain,
    expectation::YamlExpectation,
    flow::YamlFlow,
    notices::YamlNotices,
    protection::{YamlProtection, user_key::YamlUserKey},
    submitter::YamlSubmitter,
    webhook::YamlWebhook,
};
use sealane_records::v1::{self, document::Kind};
use sealane_types::{DAY_MS, HOUR_MS};
use serde::Serialize;

/// Formats milliseconds in the largest unit that divides them, such as "5m".
pub(crate) fn ms(n: u64) -> String {
    for (unit, size) in [("d", DAY_MS), ("h", HOUR_MS), ("m", 60_000), ("s", 1000)] {
        if n.is_multiple_of(size) {
            return format!("{}{unit}", n / size);
        }
    }
    format!("{n}ms")
}

/// Returns the documents in their serialisable YAML form, without passwords.
pub fn readable(documents: &[v1::Document]) -> Vec<impl Serialize> {
    documents
        .iter()
        .filter_map(|d| {
            Some(match d.kind.as_ref()? {
                Kind::Domain(x) => Yaml::Domain(YamlDomain::readable(x)),
                Kind::Submitter(x) => Yaml::Submitter(YamlSubmitter::readable(x)),
                Kind::Destination(x) => Yaml::Destination(YamlDestination::readable(x)),
                Kind::Content(x) => Yaml::Content(YamlContent::readable(x)),
                Kind::Protection(x) => Yaml::Protection(Box::new(YamlProtection::readable(x))),
                Kind::UserKey(x) => Yaml::UserKey(YamlUserKey::readable(x)),
                Kind::DkimKey(x) => Yaml::DkimKey(YamlDkimKey::readable(x)),
                Kind::Access(x) => Yaml::Access(YamlAccess::readable(x)),
                Kind::Flow(x) => Yaml::Flow(YamlFlow::readable(x)),
                Kind::Directory(x) => Yaml::Directory(Box::new(YamlDirectory::readable(x))),
                Kind::Webhook(x) => Yaml::Webhook(YamlWebhook::readable(x)),
                Kind::Expectation(x) => Yaml::Expectation(YamlExpectation::readable(x)),
                Kind::Notices(x) => Yaml::Notices(YamlNotices::readable(x)),
            })
        })
        .collect()
}

/// The documents as YAML that [`parse_yaml`](super::parse_yaml) reads back to the same, but for
/// passwords. Comments show domains in their own script.
pub fn to_yaml(documents: &[v1::Document]) -> String {
    let parts: Vec<String> = readable(documents)
        .iter()
        .filter_map(|d| serde_saphyr::to_string(d).ok())
        .map(|yaml| unicode_domain_comments(&yaml) + &yaml)
        .collect();
    parts.join("---\n")
}
