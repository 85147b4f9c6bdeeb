//! Checks for messages that are held because relay nodes died while delivering them.
use super::{Finding, warn};
use sealane_admin::{Cluster, NODE_TIMEOUT};
use sealane_wire::{
    RELAY_DEATH_HOLD,
    v1::{self, queued_recipient::Reason},
};

/// Maximum number of held messages that are listed individually.
const MAX_LISTED_MESSAGES: usize = 20;
const SUBJECT: &str = "held mail";
const LIST: &str = "sealane queue list --reason held";

/// Returns a warning for each of the oldest messages that are held because of relay deaths, and
/// what the search did not reach.
pub(super) async fn check(cluster: &Cluster) -> (Vec<Finding>, Option<v1::Gaps>) {
    let filter = v1::ListQueueRequest {
        reason: Reason::Held.into(),
        hold: RELAY_DEATH_HOLD.to_owned(),
        ..Default::default()
    };
    // Filter here as well, because older nodes ignore the `hold` filter.
    let search = cluster.find_queued(&filter, MAX_LISTED_MESSAGES + 1, is_held_for_deaths);
    // Allow twice the per-node timeout, because the search may spend one on an unresponsive node.
    let why = match tokio::time::timeout(2 * NODE_TIMEOUT, search).await {
        Ok(Ok(reply)) => return (evaluate(&reply.messages), reply.gaps),
        Ok(Err(e)) => e.to_string(),
        Err(_) => "no answer".to_owned(),
    };
    let finding = warn(SUBJECT, format!("not checked: {why}"), LIST);
    (vec![finding], None)
}

fn is_held_for_deaths(message: &v1::QueuedMessage) -> bool {
    reason(message).is_some()
}

/// Why the message is held, if that is because of relay deaths.
fn reason(message: &v1::QueuedMessage) -> Option<&str> {
    let mut reasons = message.recipients.iter().map(|r| r.reason.as_str());
    reasons.find(|reason| reason.contains(RELAY_DEATH_HOLD))
}

fn evaluate(messages: &[v1::QueuedMessage]) -> Vec<Finding> {
    let mut held = messages.iter().filter_map(|m| Some((m, reason(m)?)));
    let named = held.by_ref().take(MAX_LISTED_MESSAGES).map(|(message, reason)| {
        let (id, from) = (&message.id, &message.reverse_path);
        let help = format!(
            "it may crash relay nodes: read their logs. To send it again: sealane queue release {id}"
        );
        warn(SUBJECT, format!("{id} from <{from}> is {reason}"), help)
    });
    let mut findings: Vec<Finding> = named.collect();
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
            recipients: vec![v1::QueuedRecipient {
                reason: reason.into(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    #[test]
    fn a_message_is_named_only_if_relay_deaths_hold_it() {
        let findings = evaluate(&[message("A", "held by an operator"), message("B", DEATHS)]);
        assert_eq!(findings.len(), 1);
        assert_eq!(
            findings[0].text,
            format!("B from <ann@a.example> is {DEATHS}")
        );
        assert!(findings[0].help.ends_with("sealane queue release B"));
    }

    #[test]
    fn a_long_list_ends_with_the_command_that_shows_all() {
        let many = vec![message("A", DEATHS); MAX_LISTED_MESSAGES + 5];
        assert_eq!(
            evaluate(&many[..MAX_LISTED_MESSAGES]).len(),
            MAX_LISTED_MESSAGES
        );
        let findings = evaluate(&many);
        assert_eq!(findings.len(), MAX_LISTED_MESSAGES + 1);
        assert_eq!(findings[MAX_LISTED_MESSAGES].help, LIST);
    }
}
