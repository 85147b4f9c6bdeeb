//! Checks that the suppression lists have room. A full one takes no further bounce or complaint.
use super::{Finding, warn};
use sealane_cluster_admin::Cluster;
use sealane_wire::v1::{self, document::Kind};

/// The part of a limit from which a list is reported, in per cent.
const WARN_PERCENT: u64 = 90;
const SUBJECT: &str = "suppression";

pub(super) async fn check(cluster: &Cluster, policy: &v1::PolicySet) -> Vec<Finding> {
    // Without such a submitter, the nodes may be too old for the call.
    let suppresses = |d: &v1::Document| matches!(&d.kind, Some(Kind::Submitter(s)) if s.suppress);
    if !policy.documents.iter().any(suppresses) {
        return Vec::new();
    }
    match cluster.suppression_usage().await {
        Ok(usage) => evaluate(&usage),
        Err(e) => {
            let text = format!("the sizes of the lists are unknown: {e}");
            vec![warn(SUBJECT, text, "try again: sealane doctor")]
        }
    }
}

fn evaluate(usage: &v1::SuppressionUsage) -> Vec<Finding> {
    let mut found = Vec::new();
    for list in &usage.lists {
        let what = format!("the list of {} has", list.submitter);
        found.extend(nearly_full(&what, list.entries, usage.max_entries_per_list));
    }
    let total = usage.lists.iter().map(|list| list.entries).sum();
    found.extend(nearly_full("all lists have", total, usage.max_entries));
    found
}

fn nearly_full(what: &str, entries: u64, max: u64) -> Option<Finding> {
    let help = "at the limit, further bounces and complaints are not listed. \
                Remove old entries: sealane suppression remove";
    let is_near = entries.saturating_mul(100) >= max.saturating_mul(WARN_PERCENT);
    is_near.then(|| warn(SUBJECT, format!("{what} {entries} of {max} entries"), help))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(shop: u64, bank: u64) -> Vec<String> {
        let list = |submitter: &str, entries| v1::SuppressionListSize { submitter: submitter.to_owned(), entries };
        let found = evaluate(&v1::SuppressionUsage {
            lists: vec![list("bank", bank), list("shop", shop)],
            max_entries_per_list: 100,
            max_entries: 150,
        });
        found.into_iter().map(|finding| finding.text).collect()
    }

    #[test]
    fn a_list_and_the_sum_of_all_are_reported_before_they_are_full() {
        assert!(texts(89, 1).is_empty());
        assert_eq!(texts(90, 1), ["the list of shop has 90 of 100 entries"]);
        assert_eq!(texts(70, 70), ["all lists have 140 of 150 entries"]);
    }
}
