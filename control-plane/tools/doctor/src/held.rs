//! Checks for mail that the cluster itself has put on hold.
use super::{Finding, warn};
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT};
use sealane_wire::{
    RELAY_DEATH_HOLD,
    v1::{self, queued_recipient::Reason},
};

/// Maximum number of held messages that are listed individually for one cause.
const MAX_LISTED_MESSAGES: usize = 20;
const SUBJECT: &str = "held mail";
const LIST: &str = "sealane queue list --reason held";

/// Why the cluster holds mail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HoldCause {
    /// Relay nodes died while delivering the message.
    RelayDeaths,
    /// A copy cannot be delivered.
    Copy,
    /// A hook or a rule has refused the decrypted content.
    Quarantine,
}

impl HoldCause {
    fn filter(self) -> v1::ListQueueRequest {
        v1::ListQueueRequest {
            reason: Reason::Held.into(),
            hold: match self {
                Self::RelayDeaths => RELAY_DEATH_HOLD.to_owned(),
                Self::Copy | Self::Quarantine => String::new(),
            },
            held_copies: self == Self::Copy,
            quarantined: self == Self::Quarantine,
            ..Default::default()
        }
    }

    /// Returns a recipient of the message that is held for this cause.
    fn recipient(self, message: &v1::QueuedMessage) -> Option<&v1::QueuedRecipient> {
        let wanted = match self {
            Self::RelayDeaths => v1::queued_recipient::HoldCause::RelayDeaths,
            Self::Copy => v1::queued_recipient::HoldCause::Copy,
            Self::Quarantine => v1::queued_recipient::HoldCause::Quarantine,
        };
        message.recipients.iter().find(|r| r.known_hold_cause() == wanted)
    }

    fn finding(self, message: &v1::QueuedMessage) -> Option<Finding> {
        let id = &message.id;
        let from = &message.reverse_path;
        let v1::QueuedRecipient { mailbox, reason, .. } = self.recipient(message)?;
        let (text, advice) = match self {
            Self::RelayDeaths => {
                (format!("{id} from <{from}> is {reason}"), "it may crash relay nodes: read their logs")
            }
            Self::Copy => (format!("{id} to <{mailbox}> is {reason}"), "correct the cause before the message expires"),
            Self::Quarantine => (
                format!("{id} from <{from}> to <{mailbox}> is {reason}"),
                "its sender is not told, and it is dropped when it expires or by `sealane queue delete`",
            ),
        };
        let effect = match self {
            Self::Quarantine => "overrule all hooks and rules, and deliver it",
            Self::RelayDeaths | Self::Copy => "send it again",
        };
        let help = format!("{advice}. To {effect}: sealane queue release {id}");
        Some(warn(SUBJECT, text, help))
    }
}

/// Returns a warning for each of the oldest messages that the cluster holds, and what the search did
/// not reach.
pub(super) async fn check(cluster: &Cluster) -> (Vec<Finding>, Option<v1::Gaps>) {
    let searched = tokio::try_join!(
        search(cluster, HoldCause::RelayDeaths),
        search(cluster, HoldCause::Copy),
        search(cluster, HoldCause::Quarantine)
    );
    match searched {
        Ok(((deaths, gaps), (copies, _), (quarantined, _))) => {
            let all = deaths.into_iter().chain(copies).chain(quarantined);
            (all.collect(), gaps)
        }
        Err(why) => (vec![warn(SUBJECT, format!("not checked: {why}"), LIST)], None),
    }
}

async fn search(cluster: &Cluster, cause: HoldCause) -> Result<(Vec<Finding>, Option<v1::Gaps>), String> {
    // Filter here as well, because older nodes ignore the conditions on the hold.
    let filter = cause.filter();
    let is_held = |m: &_| cause.recipient(m).is_some();
    let search = cluster.find_queued(&filter, MAX_LISTED_MESSAGES + 1, is_held);
    // Allow twice the per-node timeout, because the search may spend one on an unresponsive node.
    match tokio::time::timeout(2 * NODE_TIMEOUT, search).await {
        Ok(Ok(reply)) => Ok((evaluate(cause, &reply.messages), reply.gaps)),
        Ok(Err(e)) => Err(e.to_string()),
        Err(_) => Err("no answer".to_owned()),
    }
}

fn evaluate(cause: HoldCause, messages: &[v1::QueuedMessage]) -> Vec<Finding> {
    let mut held = messages.iter().filter_map(|m| cause.finding(m));
    let mut findings: Vec<Finding> = held.by_ref().take(MAX_LISTED_MESSAGES).collect();
    if held.next().is_some() {
        findings.push(warn(SUBJECT, "more are held for this reason", LIST));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEATHS: &str = "held because 2 relay nodes died while delivering it (last: r2)";

    fn message(id: &str, reason: &str) -> v1::QueuedMessage {
        v1::QueuedMessage {
            id: id.into(),
            reverse_path: "ann@a.example".into(),
            recipients: vec![v1::QueuedRecipient { reason: reason.into(), ..Default::default() }],
            ..Default::default()
        }
    }

    #[test]
    fn a_message_is_named_only_if_relay_deaths_hold_it() {
        let findings = evaluate(HoldCause::RelayDeaths, &[message("A", "held by an operator"), message("B", DEATHS)]);
        assert_eq!(findings.len(), 1);
        assert_eq!(findings[0].text, format!("B from <ann@a.example> is {DEATHS}"));
        assert!(findings[0].help.ends_with("sealane queue release B"));
    }

    #[test]
    fn a_long_list_ends_with_the_command_that_shows_all() {
        let many = vec![message("A", DEATHS); MAX_LISTED_MESSAGES + 5];
        assert_eq!(evaluate(HoldCause::RelayDeaths, &many[..MAX_LISTED_MESSAGES]).len(), MAX_LISTED_MESSAGES);
        let findings = evaluate(HoldCause::RelayDeaths, &many);
        assert_eq!(findings.len(), MAX_LISTED_MESSAGES + 1);
        assert_eq!(findings[MAX_LISTED_MESSAGES].help, LIST);
    }
}
