//! What a person may do, for a user interface that hides the rest. The nodes enforce the same
//! table, so an interface that offers too much gains nothing.
use super::TABLE;
use sealane_runtime::identity::Role;
use sealane_types::AccessScope;
use sealane_wire::v1::change_messages_request::Action;
use tonic::Status;

/// Something that a user interface offers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ability {
    /// See the nodes, shards and leaders.
    SeeCluster,
    SeeQueue,
    /// Search for messages, and see their history and their events.
    SeeMessage,
    /// Get the signed delivery statement of a message.
    SeeProof,
    /// Read the header or body of a queued message.
    ReadContent,
    /// Hold, release, retry, bounce or delete queued messages.
    Change(Action),
    /// Withdraw the pick-up link of one recipient, or mail its notice again.
    ChangeLink,
    /// Hold or release a destination, including the mail that arrives later.
    HoldDestination,
    SeeBrakes,
    /// End the brake of a login, which releases its mail.
    EndBrake,
    SeeFailingRoutes,
    /// See TLS summaries, refusals and reports.
    SeeTls,
    /// See the DMARC reports about the caller's domains.
    SeeDmarc,
    SeeAudit,
    /// See the policy and its history.
    SeePolicy,
    /// Apply a policy, or roll it back.
    ChangePolicy,
    /// See the webhooks and their backlogs.
    SeeWebhooks,
    /// Have the nodes post a test event to a webhook.
    TestWebhook,
    SeeSuppressions,
    /// Add addresses to a suppression list, or remove them.
    ChangeSuppressions,
}

impl Ability {
    /// Returns the methods that it needs.
    fn methods(self) -> &'static [&'static str] {
        match self {
            Self::SeeCluster => {
                &["/sealane.v1.Admin/ClusterStatus", "/sealane.v1.Admin/ListNodes", "/sealane.v1.Admin/ListPeers"]
            }
            Self::SeeQueue => {
                &["/sealane.v1.Admin/ListQueue", "/sealane.v1.Admin/SummarizeQueue", "/sealane.v1.Admin/ShowMessage"]
            }
            Self::SeeMessage => {
                &["/sealane.v1.History/Find", "/sealane.v1.Search/ListMessages", "/sealane.v1.EventLog/ListShardEvents"]
            }
            Self::SeeProof => &["/sealane.v1.Evidence/OpenEvidence"],
            Self::ReadContent => &["/sealane.v1.Admin/ReadMessage"],
            Self::Change(_) => &["/sealane.v1.Admin/ChangeMessages"],
            Self::ChangeLink => &["/sealane.v1.Admin/ChangeLink"],
            Self::HoldDestination => &["/sealane.v1.Admin/HoldDestination"],
            Self::SeeBrakes => &["/sealane.v1.Brakes/ListBrakes"],
            Self::EndBrake => &["/sealane.v1.Brakes/EndBrake"],
            Self::SeeFailingRoutes => &["/sealane.v1.Admin/ListFailingRoutes"],
            Self::SeeTls => &[
                "/sealane.v1.History/SummarizeTls",
                "/sealane.v1.Transport/ListTlsRefusals",
                "/sealane.v1.Transport/ListTlsReports",
            ],
            Self::SeeDmarc => &["/sealane.v1.Transport/ListDmarcReports"],
            Self::SeeAudit => &["/sealane.v1.Admin/ListAudit"],
            Self::SeePolicy => {
                &["/sealane.v1.Policy/Get", "/sealane.v1.Policy/History", "/sealane.v1.Policy/GetRevision"]
            }
            Self::ChangePolicy => &["/sealane.v1.Policy/Apply", "/sealane.v1.Policy/Rollback"],
            Self::SeeWebhooks => &["/sealane.v1.Webhooks/ListWebhooks"],
            Self::TestWebhook => &["/sealane.v1.Webhooks/TestWebhook"],
            Self::SeeSuppressions => &["/sealane.v1.Suppressions/ListSuppressions"],
            Self::ChangeSuppressions => {
                &["/sealane.v1.Suppressions/AddSuppressions", "/sealane.v1.Suppressions/RemoveSuppressions"]
            }
        }
    }
}

/// Whether a caller with this role and scope has `ability`, for the mail in that scope.
pub fn may(role: Role, scope: &AccessScope, ability: Ability) -> bool {
    let is_action_allowed = match ability {
        Ability::Change(action) => check_action(role, scope, action).is_ok(),
        // A list belongs to a submitter, so limits that name only domains reach none.
        Ability::SeeSuppressions | Ability::ChangeSuppressions => {
            !scope.is_limited() || scope.submitters().next().is_some()
        }
        Ability::SeeDmarc => !scope.is_limited() || scope.domains().next().is_some(),
        _ => true,
    };
    let mut methods = ability.methods().iter();
    is_action_allowed && methods.all(|path| may_call(role, scope, path))
}

/// Whether a caller with this role and scope may call the method at `path`, such as
/// `/sealane.v1.Admin/ListQueue`.
pub fn may_call(role: Role, scope: &AccessScope, path: &str) -> bool {
    TABLE.check(path, role, scope).is_ok()
}

/// Refuses an action on queued messages to a caller that may call the method, but not with it.
pub fn check_action(role: Role, scope: &AccessScope, action: Action) -> Result<(), Status> {
    // It overrules a past policy, so it takes the right to change the policy.
    if action == Action::Unprotect && (role != Role::Admin || scope.is_limited()) {
        return Err(Status::permission_denied(
            "only an admin without limits may drop the protection that mail is owed",
        ));
    }
    if role == Role::Helpdesk && !matches!(action, Action::Retry | Action::Release) {
        return Err(Status::permission_denied(
            "role helpdesk may only retry and release mail: to hold, bounce, delete or extend it, \
             use an identity with the role admin",
        ));
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use Ability::{
        Change, ChangePolicy, ChangeSuppressions, HoldDestination, ReadContent, SeeAudit, SeeCluster, SeeFailingRoutes,
        SeeMessage, SeePolicy, SeeProof, SeeQueue, SeeSuppressions, SeeTls, SeeWebhooks, TestWebhook,
    };

    /// Each ability, and who has it: admin, viewer and helpdesk, in capitals if only without limits.
    const EXPECTED: [(Ability, &str); 21] = [
        (SeeCluster, "avh"),
        (SeeQueue, "avh"),
        (SeeMessage, "avh"),
        (SeeProof, "avh"),
        (ReadContent, "a"),
        (Change(Action::Retry), "ah"),
        (Change(Action::Release), "ah"),
        (Change(Action::Hold), "a"),
        (Change(Action::Return), "a"),
        (Change(Action::Delete), "a"),
        (Ability::ChangeLink, "ah"),
        (HoldDestination, "A"),
        (SeeFailingRoutes, "AVH"),
        (SeeTls, "AV"),
        (SeeAudit, "AV"),
        (SeePolicy, "AV"),
        (ChangePolicy, "A"),
        (SeeWebhooks, "AV"),
        (TestWebhook, "A"),
        (SeeSuppressions, "avh"),
        (ChangeSuppressions, "a"),
    ];

    #[test]
    fn limits_without_a_submitter_reach_no_suppression_list() {
        let team = AccessScope::new(["shop.example"], [""; 0]).unwrap();
        assert!(may(Role::Admin, &team, SeeMessage));
        assert!(!may(Role::Admin, &team, SeeSuppressions));
        assert!(!may(Role::Admin, &team, ChangeSuppressions));
    }

    #[test]
    fn each_role_has_the_abilities_that_the_manual_lists() {
        let all = AccessScope::UNLIMITED;
        let team = AccessScope::new([""; 0], ["app"]).unwrap();
        let roles = [(Role::Admin, 'a'), (Role::Viewer, 'v'), (Role::Helpdesk, 'h'), (Role::Console, 'c')];
        for (ability, who) in EXPECTED {
            for (role, letter) in roles {
                let found = (may(role, &all, ability), may(role, &team, ability));
                let expected = (who.to_lowercase().contains(letter), who.contains(letter));
                assert_eq!(found, expected, "{role:?} {ability:?}");
            }
        }
    }
}
