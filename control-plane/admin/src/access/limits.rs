//! What each method does for a caller whose role is limited to domains or submitters.
use sealane_runtime::grpc::Limited::{self, Denied, Filtered, Unaffected};

/// The decision for every method that a person may call. A method without one is denied.
pub(super) const LIMITS: &[(&str, Limited)] = &[
    // The cluster and its nodes. The status leaves out the size and age of the queue.
    ("/sealane.v1.Admin/ClusterStatus", Filtered),
    ("/sealane.v1.Admin/ListNodes", Unaffected),
    ("/sealane.v1.Admin/ListPeers", Unaffected),
    ("/sealane.v1.Admin/ChangeNode", Denied),
    ("/sealane.v1.Admin/WantCopies", Denied),
    ("/sealane.v1.ClusterAdmin/GetCaller", Unaffected),
    ("/sealane.v1.ClusterAdmin/GetStatus", Filtered),
    ("/sealane.v1.ClusterAdmin/ListNodes", Unaffected),
    // Mail. `ClusterAdmin` merges what the nodes have filtered.
    ("/sealane.v1.Admin/ListQueue", Filtered),
    ("/sealane.v1.Admin/SummarizeQueue", Filtered),
    ("/sealane.v1.Admin/ShowMessage", Filtered),
    ("/sealane.v1.Admin/ReadMessage", Filtered),
    ("/sealane.v1.Admin/ChangeMessages", Filtered),
    ("/sealane.v1.History/Find", Filtered),
    ("/sealane.v1.Evidence/OpenEvidence", Filtered),
    ("/sealane.v1.ClusterAdmin/ListQueue", Filtered),
    ("/sealane.v1.ClusterAdmin/SummarizeQueue", Filtered),
    ("/sealane.v1.ClusterAdmin/ShowMessage", Filtered),
    ("/sealane.v1.ClusterAdmin/ReadMessage", Filtered),
    ("/sealane.v1.ClusterAdmin/ChangeQueue", Filtered),
    ("/sealane.v1.ClusterAdmin/FindMessage", Filtered),
    ("/sealane.v1.ClusterAdmin/OpenEvidence", Filtered),
    ("/sealane.v1.Evidence/ListTraceKeys", Unaffected),
    ("/sealane.v1.Search/ListMessages", Filtered),
    ("/sealane.v1.ClusterAdmin/ListMessages", Filtered),
    ("/sealane.v1.EventLog/ListShardEvents", Filtered),
    ("/sealane.v1.ClusterAdmin/ListEvents", Filtered),
    ("/sealane.v1.ClusterAdmin/ListRecentEvents", Filtered),
    // A statement has the accounts of the caller's submitters. Domains have no accounts.
    ("/sealane.v1.Books/GetStatement", Filtered),
    // A record is deleted whole, also for the other teams whose recipients it names.
    ("/sealane.v1.Search/ForgetAddress", Denied),
    ("/sealane.v1.ClusterAdmin/ForgetAddress", Denied),
    // A suppression list belongs to one submitter.
    ("/sealane.v1.Suppressions/ListSuppressions", Filtered),
    ("/sealane.v1.Suppressions/AddSuppressions", Filtered),
    ("/sealane.v1.Suppressions/RemoveSuppressions", Filtered),
    ("/sealane.v1.Suppressions/GetSuppressionUsage", Denied),
    ("/sealane.v1.Suppressions/ForgetSuppressions", Denied),
    ("/sealane.v1.Suppressions/RestoreSuppressions", Denied),
    // A destination, a route and a TLS partner carry the mail of every team.
    ("/sealane.v1.Admin/HoldDestination", Denied),
    ("/sealane.v1.Admin/ListFailingRoutes", Denied),
    ("/sealane.v1.ClusterAdmin/ListFailingRoutes", Denied),
    ("/sealane.v1.History/SummarizeTls", Denied),
    ("/sealane.v1.ClusterAdmin/SummarizeTls", Denied),
    ("/sealane.v1.History/GetTraffic", Denied),
    ("/sealane.v1.ClusterAdmin/SummarizeTraffic", Denied),
    ("/sealane.v1.Transport/ListTlsReports", Denied),
    ("/sealane.v1.Transport/ListTlsRefusals", Denied),
    ("/sealane.v1.Transport/ListWarmUps", Denied),
    ("/sealane.v1.Transport/GetStsPolicy", Denied),
    // These records are free text or signed text, which cannot be cut down to one team.
    ("/sealane.v1.Admin/ListAudit", Denied),
    ("/sealane.v1.ClusterAdmin/ListAudit", Denied),
    ("/sealane.v1.Certified/ListCertified", Denied),
    ("/sealane.v1.Certified/GetCertified", Denied),
    // Any policy document can redirect, copy or refuse the mail of another team.
    ("/sealane.v1.Policy/Get", Denied),
    ("/sealane.v1.Policy/Apply", Denied),
    ("/sealane.v1.Policy/GetOwners", Denied),
    ("/sealane.v1.Policy/History", Denied),
    ("/sealane.v1.Policy/GetRevision", Denied),
    ("/sealane.v1.Policy/Rollback", Denied),
    // A webhook is a policy document, and may report the mail of every team.
    ("/sealane.v1.Webhooks/ListWebhooks", Denied),
    ("/sealane.v1.Webhooks/TestWebhook", Denied),
    ("/sealane.v1.ClusterAdmin/ListWebhooks", Denied),
    // Backups, keys and identities.
    ("/sealane.v1.Backup/Export", Denied),
    ("/sealane.v1.Backup/RestoreCluster", Denied),
    ("/sealane.v1.Backup/RestoreShard", Denied),
    ("/sealane.v1.Clock/GetClock", Denied),
    ("/sealane.v1.Clock/ConfirmTime", Denied),
    ("/sealane.v1.Encryption/GetEncryption", Denied),
    ("/sealane.v1.Encryption/RotateEncryption", Denied),
    ("/sealane.v1.Evidence/RotateTraceKey", Denied),
    ("/sealane.v1.Evidence/GetTimestampStatus", Denied),
    ("/sealane.v1.Acme/GetState", Denied),
    ("/sealane.v1.Acme/Renew", Denied),
    ("/sealane.v1.Pki/Revoke", Denied),
    ("/sealane.v1.Pki/Reinstate", Denied),
    ("/sealane.v1.Pki/Unrevoke", Denied),
    ("/sealane.v1.Pki/RestoreRevocations", Denied),
    ("/sealane.v1.Pki/ListRevocations", Denied),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::ROLES;

    #[test]
    fn every_method_for_people_has_exactly_one_decision_about_limits() {
        for (path, roles) in ROLES {
            let decisions = LIMITS.iter().filter(|(method, _)| method == path).count();
            let is_for_people = roles.iter().any(|role| role.is_personal());
            assert_eq!(decisions, usize::from(is_for_people), "{path}");
        }
        for (path, _) in LIMITS {
            assert!(ROLES.iter().any(|(method, _)| method == path), "{path}");
        }
    }
}
