//! Who may call each gRPC method, and what a method does for a caller with limits. Each method
//! declares that in its option `access`, and the tests here check the rules that span all methods.
mod ability;

pub use ability::{Ability, check_action, may, may_call};

use sealane_runtime::grpc::AccessTable;

/// The rules that every node enforces.
pub const TABLE: AccessTable = AccessTable::DECLARED;

/// The path of a method whose request may carry a whole policy, and so gets a larger size limit.
/// `RESTORE_POLICY` is the other one; a service can have only one.
pub const APPLY_POLICY: &str = "/sealane.v1.Policy/Apply";
pub const RESTORE_POLICY: &str = "/sealane.v1.Backup/RestoreCluster";

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_runtime::identity::Role::{self, Admin, Backup, Control, Helpdesk, Operator, Relay, Viewer};

    const ROLES: &[(&str, &[Role])] = TABLE.roles;

    #[test]
    fn every_method_for_people_has_exactly_one_decision_about_limits() {
        for (path, roles) in ROLES {
            let decisions = TABLE.limits.iter().filter(|(method, _)| method == path);
            let is_for_people = roles.iter().any(|role| role.is_personal());
            assert_eq!(decisions.count(), usize::from(is_for_people), "{path}");
        }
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
    /// may do everything that a viewer may. `Monitoring` itself confines its changes to the timers' identities.
    #[test]
    fn a_viewer_only_looks() {
        const QUESTIONS: [&str; 7] = ["Cluster", "Find", "Get", "History", "List", "Show", "Summarize"];
        let looks = |method: &str| method == "OpenEvidence" || QUESTIONS.iter().any(|word| method.starts_with(word));
        for (path, roles) in ROLES {
            let method = path.rsplit('/').next().unwrap_or_default();
            if roles.contains(&Viewer) {
                assert!((looks(method) || path.contains(".Monitoring/")) && roles.contains(&Admin), "{path}");
            }
        }
    }

    /// `check_action` confines its changes to retries and releases.
    #[test]
    fn a_helpdesk_reaches_no_content_policy_backup_or_audit_trail_and_changes_only_the_queue() {
        let private = [".Policy/", ".Backup/", "/ReadMessage", "/ListAudit"];
        for (path, roles) in ROLES.iter().filter(|(_, roles)| roles.contains(&Helpdesk)) {
            assert!(!private.iter().any(|part| path.contains(part)), "{path}");
            let changes = ["/ChangeMessages", "/ChangeQueue", "/ChangeLink"].iter().any(|end| path.ends_with(end));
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
    fn a_backup_job_only_finds_the_nodes_exports_and_records_its_result() {
        let rules = ROLES.iter().filter(|(_, roles)| roles.contains(&Backup));
        let may: Vec<&str> = rules.map(|(path, _)| *path).collect();
        assert_eq!(
            may,
            [
                "/sealane.v1.Admin/ListNodes",
                "/sealane.v1.Backup/Export",
                "/sealane.v1.Monitoring/PutObservation",
                "/sealane.v1.Pki/ListRevokedNodes"
            ]
        );
    }

    /// The Kubernetes operator manages nodes and policy, and has no access to mail.
    #[test]
    fn an_operator_reaches_nodes_and_policy_and_no_mail() {
        let may: Vec<&str> =
            ROLES.iter().filter(|(_, roles)| roles.contains(&Operator)).map(|(path, _)| *path).collect();
        assert_eq!(
            may,
            [
                "/sealane.v1.Admin/ChangeNode",
                "/sealane.v1.Admin/ClusterStatus",
                "/sealane.v1.Admin/ListNodes",
                "/sealane.v1.Admin/WantCopies",
                "/sealane.v1.Pki/ListRevokedNodes",
                "/sealane.v1.Policy/Apply",
                "/sealane.v1.Policy/Get",
                "/sealane.v1.Policy/GetOwners",
                "/sealane.v1.Policy/SetOwners",
                "/sealane.v1.Policy/Watch",
            ]
        );
    }
}
