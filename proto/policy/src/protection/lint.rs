//! Warnings about Protection documents that other documents have to complete.
use super::lacking;
use crate::{Action, PolicySnapshot};
use sealane_records::v1;
use sealane_types::DomainName;

/// Returns the warnings about one Protection document.
pub(crate) fn hints(document: &v1::ProtectionDocument, policy: &PolicySnapshot) -> Vec<String> {
    let Ok(domain) = DomainName::parse(&document.name) else {
        return Vec::new();
    };
    let mut actions = policy.all_flow_rules().flat_map(|rule| rule.actions());
    let is_asked = actions.any(|action| matches!(action, Action::Encrypt(_)));
    let whole = policy.protections().of(&domain).map_or(document, |rule| rule.document());
    let mut out = Vec::from_iter(lacking(whole, is_asked).err().map(|why| why.to_string()));
    if document.aes_gcm.iter().any(|pattern| pattern == "*") {
        out.push(
            "algorithms.aesGcm: Thunderbird cannot read such mail: name only the partners whose programs can"
                .to_owned(),
        );
    }
    // A file without any Domain is only a part of the policy.
    if policy.domains().home().is_some() && !policy.domains().serves(&domain) {
        if document.answers.is_some() {
            out.push(format!("pickup.answers: there is no Domain {domain}, so no author has a mailbox for answers"));
        }
        if document.learning.is_some() {
            out.push(format!("encrypt.learn: there is no Domain {domain}, so no signed mail arrives to learn from"));
        }
    }
    out
}
