//! Checks a cluster and its DNS records, for `sealane doctor` and the web console.
//!
//! - [`diagnose`] runs all checks of the cluster. It consists of [`check_cluster`] and
//!   [`check_acme`], which also return what they have fetched, and of [`check_relay_health`].
//! - [`check_dns`] checks the records of the relays' hosts and of all domains.
//! - [`check_senders`] evaluates those records as a receiver of our mail would.
//! - [`compare_records`] sets each record that one domain needs beside what is published.
//! - [`TenantTest`] lets the relays try a tenant of Microsoft 365 or Google Workspace.
//! - [`notices`] decides who is told of which finding.
//!
//! A check does not fail: what it cannot find out is a [`Finding`] too. None needs a quorum, and
//! every wait has a timeout. The crate prints nothing, and does not examine the machine on which it
//! runs: `sealane` does that itself.
#![forbid(unsafe_code)]

mod acme;
mod backups;
mod bounce_surge;
mod brakes;
mod capacity;
mod certified;
mod clock_jumps;
mod cluster;
mod comparison;
mod dmarc;
mod dns;
mod finding;
mod held;
mod identities;
mod kept_volumes;
mod lapsed_keys;
mod links;
mod look_ups;
mod lost_bounces;
mod moved;
mod next_hops;
pub mod notices;
mod records;
mod relay_health;
mod renewals;
mod replicas;
mod revoked;
mod routes;
pub mod runbook;
mod senders;
mod stale_policy;
mod suppression;
mod tenant_test;
mod timestamps;
mod webhooks;
mod zones;

pub use acme::check as check_acme;
pub use cluster::{ClusterReport, check as check_cluster, lost_volume_key, no_cluster};
pub use comparison::{Comparison, Verdict, compare_records};
pub use dmarc::{check as check_dmarc, name_sources, own_addresses};
pub use dns::{check as check_dns, microsoft_host};
pub use finding::{Concern, Finding, Severity, advise, fail, local, messages_are, ok, under, warn};
pub use moved::moved_node;
pub use next_hops::socket_paths;
pub use relay_health::{check as check_relay_health, hook_failure};
pub use senders::check as check_senders;
pub use tenant_test::TenantTest;

use sealane_admin_client::acme::Usage;
use sealane_cluster_admin::Cluster;

/// Runs all checks of the cluster, for a caller that has no relay's configuration.
pub async fn diagnose(cluster: &Cluster) -> Vec<Finding> {
    let report = Box::pin(check_cluster(cluster)).await;
    let mut all = report.findings;
    if let Some(policy) = &report.policy {
        let (findings, _) = Box::pin(check_acme(cluster, policy, Usage::Unknown)).await;
        all.extend(findings);
    }
    all.extend(check_relay_health(&report.relays));
    all.extend(report.appendix);
    all
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_cluster_in_which_no_node_answers_is_a_failure() {
        // The task also shows that a web server can run the checks on any of its threads.
        let task = tokio::spawn(async { diagnose(&Cluster::default()).await });
        let findings = task.await.unwrap();
        assert_eq!(Severity::worst(&findings), Severity::Fail);
        let text = &findings[0].text;
        assert!(text.starts_with("no control-plane node answered"), "{text}");
    }
}
