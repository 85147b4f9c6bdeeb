//! The gRPC authorization table, which lists the roles that may call each method, and what a method
//! does for a caller with limits. A method that is missing from it is refused, and a test fails with
//! its name.
mod ability;
mod limits;

pub use ability::{Ability, check_action, may, may_call};

use sealane_runtime::{
    grpc::AccessTable,
    identity::Role::{self, Admin, Backup, Control, Helpdesk, Operator, Relay, Viewer},
};

/// The rules that every node enforces.
pub const TABLE: AccessTable = AccessTable {
    roles: ROLES,
    limits: limits::LIMITS,
};

/// The path of a method whose request may carry a whole policy, and so gets a larger size limit.
/// `RESTORE_POLICY` is the other one; a service can have only one.
pub const APPLY_POLICY: &str = "/sealane.v1.Policy/Apply";
pub const RESTORE_POLICY: &str = "/sealane.v1.Backup/RestoreCluster";

/// gRPC method path and the roles that may call it. The role `console` has no row: it takes the role
/// of the person for whom it calls.
const ROLES: &[(&str, &[Role])] = &[
    ("/sealane.v1.Queue/Submit", &[Relay]),
    ("/sealane.v1.Queue/Deliver", &[Relay]),
    ("/sealane.v1.Queue/FetchBody", &[Relay]),
    ("/sealane.v1.Queue/DealShares", &[Relay, Control]),
    ("/sealane.v1.Policy/Watch", &[Relay, Operator]),
    ("/sealane.v1.Policy/Get", &[Admin, Viewer, Operator]),
    (APPLY_POLICY, &[Admin, Operator]),
    ("/sealane.v1.Policy/GetOwners", &[Admin, Viewer, Operator]),
    ("/sealane.v1.Policy/SetOwners", &[Operator]),
    ("/sealane.v1.Policy/Confirm", &[Relay]),
    ("/sealane.v1.Policy/History", &[Admin, Viewer]),
    ("/sealane.v1.Policy/GetRevision", &[Admin, Viewer]),
    ("/sealane.v1.Policy/Rollback", &[Admin]),
    (
        "/sealane.v1.Admin/ClusterStatus",
        &[Admin, Viewer, Helpdesk, Operator],
    ),
    (
        "/sealane.v1.Admin/ListNodes",
        &[Admin, Viewer, Helpdesk, Operator, Backup],
    ),
    ("/sealane.v1.Admin/ListPeers", &[Admin, Viewer, Helpdesk]),
    (
        "/sealane.v1.Admin/ListFailingRoutes",
        &[Admin, Viewer, Helpdesk],
    ),
    ("/sealane.v1.Admin/ListQueue", &[Admin, Viewer, Helpdesk]),
    ("/sealane.v1.Admin/ShowMessage", &[Admin, Viewer, Helpdesk]),
    ("/sealane.v1.Admin/ChangeMessages", &[Admin, Helpdesk]),
    (
        "/sealane.v1.Admin/SummarizeQueue",
        &[Admin, Viewer, Helpdesk],
    ),
    ("/sealane.v1.Admin/HoldDestination", &[Admin]),
    ("/sealane.v1.Admin/ReadMessage", &[Admin]),
    ("/sealane.v1.Admin/ListAudit", &[Admin, Viewer]),
    ("/sealane.v1.Admin/ChangeNode", &[Admin, Operator]),
    (
        "/sealane.v1.ClusterAdmin/GetCaller",
        &[Admin, Viewer, Helpdesk],
    ),
    (
        "/sealane.v1.ClusterAdmin/GetStatus",
        &[Admin, Viewer, Helpdesk],
    ),
    (
        "/sealane.v1.ClusterAdmin/ListNodes",
        &[Admin, Viewer, Helpdesk],
    ),
    (
        "/sealane.v1.ClusterAdmin/ListQueue",
        &[Admin, Viewer, Helpdesk],
    ),
    (
        "/sealane.v1.ClusterAdmin/SummarizeQueue",
        &[Admin, Viewer, Helpdesk],
    ),
    (
        "/sealane.v1.ClusterAdmin/ShowMessage",
        &[Admin, Viewer, Helpdesk],
    ),
    ("/sealane.v1.ClusterAdmin/ReadMessage", &[Admin]),
    ("/sealane.v1.ClusterAdmin/ChangeQueue", &[Admin, Helpdesk]),
    (
        "/sealane.v1.ClusterAdmin/FindMessage",
        &[Admin, Viewer, Helpdesk],
    ),
    (
        "/sealane.v1.ClusterAdmin/OpenEvidence",
        &[Admin, Viewer, Helpdesk],
    ),
    (
        "/sealane.v1.ClusterAdmin/ListFailingRoutes",
        &[Admin, Viewer, Helpdesk],
    ),
    ("/sealane.v1.ClusterAdmin/SummarizeTls", &[Admin, Viewer]),
    (
        "/sealane.v1.ClusterAdmin/SummarizeTraffic",
        &[Admin, Viewer],
    ),
    ("/sealane.v1.ClusterAdmin/ListAudit", &[Admin, Viewer]),
    ("/sealane.v1.History/GetTraffic", &[Admin, Viewer]),
    ("/sealane.v1.Books/GetStatement", &[Admin, Viewer]),
    ("/sealane.v1.Books/ReadDay", &[Control]),
    ("/sealane.v1.Books/GetUsage", &[Relay]),
    ("/sealane.v1.History/Find", &[Admin, Viewer, Helpdesk]),
    ("/sealane.v1.History/SummarizeTls", &[Admin, Viewer]),
    ("/sealane.v1.Transport/CountTlsSessions", &[Relay]),
    ("/sealane.v1.Transport/TakeTlsReport", &[Relay]),
    ("/sealane.v1.Transport/FinishTlsReport", &[Relay]),
    ("/sealane.v1.Transport/AddTlsReport", &[Relay]),
    ("/sealane.v1.Transport/ListTlsReports", &[Admin, Viewer]),
    ("/sealane.v1.Transport/NoteTlsRefusals", &[Relay]),
    ("/sealane.v1.Transport/ListTlsRefusals", &[Admin, Viewer]),
    ("/sealane.v1.Transport/CountWarmUp", &[Relay]),
    ("/sealane.v1.Transport/ListWarmUps", &[Admin, Viewer]),
    ("/sealane.v1.Throttle/Ask", &[Relay]),
    (
        "/sealane.v1.Search/ListMessages",
        &[Admin, Viewer, Helpdesk],
    ),
    (
        "/sealane.v1.EventLog/ListShardEvents",
        &[Admin, Viewer, Helpdesk],
    ),
    (
        "/sealane.v1.ClusterAdmin/ListEvents",
        &[Admin, Viewer, Helpdesk],
    ),
    (
        "/sealane.v1.ClusterAdmin/ListRecentEvents",
        &[Admin, Viewer, Helpdesk],
    ),
    ("/sealane.v1.Search/ForgetAddress", &[Admin]),
    ("/sealane.v1.Search/RecordRefusals", &[Relay]),
    (
        "/sealane.v1.ClusterAdmin/ListMessages",
        &[Admin, Viewer, Helpdesk],
    ),
    ("/sealane.v1.ClusterAdmin/ForgetAddress", &[Admin]),
    ("/sealane.v1.Admin/WantCopies", &[Admin, Operator]),
    ("/sealane.v1.Clock/GetClock", &[Admin, Viewer]),
    ("/sealane.v1.Clock/ConfirmTime", &[Admin]),
    ("/sealane.v1.Encryption/GetEncryption", &[Admin]),
    ("/sealane.v1.Encryption/RotateEncryption", &[Admin]),
    ("/sealane.v1.Evidence/SigningKey", &[Relay]),
    (
        "/sealane.v1.Evidence/ListTraceKeys",
        &[Admin, Viewer, Helpdesk],
    ),
    ("/sealane.v1.Evidence/RotateTraceKey", &[Admin]),
    (
        "/sealane.v1.Evidence/OpenEvidence",
        &[Admin, Viewer, Helpdesk],
    ),
    ("/sealane.v1.Evidence/GetTimestampStatus", &[Admin, Viewer]),
    ("/sealane.v1.Certified/Offer", &[Relay]),
    ("/sealane.v1.Certified/Follow", &[Relay]),
    ("/sealane.v1.Certified/Answer", &[Relay]),
    ("/sealane.v1.Certified/ListCertified", &[Admin, Viewer]),
    ("/sealane.v1.Certified/GetCertified", &[Admin, Viewer]),
    ("/sealane.v1.Pickup/Advance", &[Relay]),
    ("/sealane.v1.Pickup/ReadContent", &[Relay]),
    (
        "/sealane.v1.Suppressions/ListSuppressions",
        &[Admin, Viewer, Helpdesk, Relay],
    ),
    (
        "/sealane.v1.Suppressions/GetSuppressionUsage",
        &[Admin, Viewer],
    ),
    ("/sealane.v1.Suppressions/AddSuppressions", &[Admin, Relay]),
    (
        "/sealane.v1.Suppressions/RemoveSuppressions",
        &[Admin, Relay],
    ),
    ("/sealane.v1.Suppressions/ForgetSuppressions", &[Admin]),
    ("/sealane.v1.Suppressions/RestoreSuppressions", &[Admin]),
    ("/sealane.v1.Suppressions/GetSuppression", &[Relay]),
    ("/sealane.v1.Suppressions/RecordSuppressed", &[Relay]),
    ("/sealane.v1.Suppressions/RecordFeedback", &[Relay]),
    ("/sealane.v1.Backup/Export", &[Admin, Backup]),
    (RESTORE_POLICY, &[Admin]),
    ("/sealane.v1.Backup/RestoreShard", &[Admin]),
    (
        "/sealane.v1.Transport/GetStsPolicy",
        &[Relay, Admin, Viewer],
    ),
    ("/sealane.v1.Transport/PutStsPolicy", &[Relay]),
    ("/sealane.v1.Webhooks/ListWebhooks", &[Admin, Viewer]),
    ("/sealane.v1.Webhooks/TestWebhook", &[Admin]),
    ("/sealane.v1.ClusterAdmin/ListWebhooks", &[Admin, Viewer]),
    ("/sealane.v1.Acme/Sync", &[Relay]),
    ("/sealane.v1.Acme/PublishChallenges", &[Relay]),
    ("/sealane.v1.Acme/FinishOrder", &[Relay]),
    ("/sealane.v1.Acme/GetState", &[Admin, Viewer]),
    ("/sealane.v1.Acme/Renew", &[Admin]),
    ("/sealane.v1.Pki/Revoke", &[Admin]),
    ("/sealane.v1.Pki/Reinstate", &[Admin]),
    ("/sealane.v1.Pki/Unrevoke", &[Admin]),
    ("/sealane.v1.Pki/RestoreRevocations", &[Admin]),
    ("/sealane.v1.Pki/ListRevocations", &[Admin, Viewer]),
    ("/sealane.v1.Pki/ListRevokedNodes", &[Relay]),
    ("/sealane.v1.Pki/ListCertificates", &[Control]),
    ("/sealane.v1.Cluster/Join", &[Control]),
    ("/sealane.v1.Cluster/Identify", &[Control]),
    ("/sealane.v1.Cluster/Forward", &[Control]),
    ("/sealane.v1.Raft/Append", &[Control]),
    ("/sealane.v1.Raft/Vote", &[Control]),
    ("/sealane.v1.Raft/PreVote", &[Control]),
    ("/sealane.v1.Raft/Snapshot", &[Control]),
    ("/sealane.v1.Raft/TransferLeader", &[Control]),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rpc_has_a_rule() {
        let missing = sealane_runtime::grpc::uncovered(sealane_wire::DESCRIPTORS, TABLE);
        assert!(missing.is_empty(), "methods without a rule: {missing:?}");
    }

    #[test]
    fn relays_reach_neither_raft_nor_admin() {
        for (path, roles) in ROLES {
            let private = [".Raft/", "Admin/", ".Cluster/", ".Backup/", ".History/"];
            let long = *path == APPLY_POLICY;
            if long || private.iter().any(|service| path.contains(service)) {
                assert!(!roles.contains(&Relay), "{path}");
            }
        }
    }

    /// An older node ignores the caller that a forwarding node names. It must then refuse the call,
    /// and not run it with the rights of that node.
    #[test]
    fn a_node_may_call_nothing_that_it_forwards() {
        use sealane_runtime::grpc::FORWARDED_ROLES;
        for (path, roles) in ROLES.iter().filter(|(_, roles)| roles.contains(&Control)) {
            assert!(!FORWARDED_ROLES.iter().any(|r| roles.contains(r)), "{path}");
        }
    }

    /// A viewer can only query: it changes nothing and reads no message content. An administrator
    /// may do everything that a viewer may.
    #[test]
    fn a_viewer_only_looks() {
        const QUESTIONS: [&str; 7] = [
            "Cluster",
            "Find",
            "Get",
            "History",
            "List",
            "Show",
            "Summarize",
        ];
        let looks = |method: &str| {
            method == "OpenEvidence" || QUESTIONS.iter().any(|word| method.starts_with(word))
        };
        for (path, roles) in ROLES {
            let method = path.rsplit('/').next().unwrap_or_default();
            if roles.contains(&Viewer) {
                assert!(looks(method) && roles.contains(&Admin), "{path}");
            }
        }
    }

    /// `check_action` confines its changes to retries and releases.
    #[test]
    fn a_helpdesk_reaches_no_content_policy_backup_or_audit_trail_and_changes_only_the_queue() {
        let private = [".Policy/", ".Backup/", "/ReadMessage", "/ListAudit"];
        for (path, roles) in ROLES.iter().filter(|(_, roles)| roles.contains(&Helpdesk)) {
            assert!(!private.iter().any(|part| path.contains(part)), "{path}");
            let changes = path.ends_with("/ChangeMessages") || path.ends_with("/ChangeQueue");
            assert!(changes || roles.contains(&Viewer), "{path}");
        }
    }

    #[test]
    fn a_console_may_call_nothing_in_its_own_name() {
        for (path, roles) in ROLES {
            assert!(!roles.contains(&Role::Console), "{path}");
        }
    }

    #[test]
    fn a_backup_job_only_finds_the_nodes_and_exports() {
        let rules = ROLES.iter().filter(|(_, roles)| roles.contains(&Backup));
        let may: Vec<&str> = rules.map(|(path, _)| *path).collect();
        assert_eq!(
            may,
            ["/sealane.v1.Admin/ListNodes", "/sealane.v1.Backup/Export"]
        );
    }

    /// The Kubernetes operator manages nodes and policy, and has no access to mail.
    #[test]
    fn an_operator_reaches_nodes_and_policy_and_no_mail() {
        let may: Vec<&str> = ROLES
            .iter()
            .filter(|(_, roles)| roles.contains(&Operator))
            .map(|(path, _)| *path)
            .collect();
        assert_eq!(
            may,
            [
                "/sealane.v1.Policy/Watch",
                "/sealane.v1.Policy/Get",
                "/sealane.v1.Policy/Apply",
                "/sealane.v1.Policy/GetOwners",
                "/sealane.v1.Policy/SetOwners",
                "/sealane.v1.Admin/ClusterStatus",
                "/sealane.v1.Admin/ListNodes",
                "/sealane.v1.Admin/ChangeNode",
                "/sealane.v1.Admin/WantCopies",
            ]
        );
    }
}
