//! Checks for mail that the cluster itself has put on hold, and for other held mail that is about to expire.
use super::{Concern, Finding, advise, relay_health::printable, warn};
use sealane_admin_client::text::date;
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT};
use sealane_runtime::world::now_ms;
use sealane_wire::{
    RELAY_DEATH_HOLD, is_hold_ending,
    v1::{self, queued_recipient::Reason},
};

/// Maximum number of held messages that are listed individually for one cause.
const MAX_LISTED_MESSAGES: usize = 20;
/// The number of the oldest held messages whose expiry is examined.
const MAX_EXAMINED_MESSAGES: usize = 1000;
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
        Some(warn(SUBJECT, text, help).about(id).with_concern(self.concern()))
    }

    fn concern(self) -> Concern {
        if self == Self::Quarantine { Concern::Confidential } else { Concern::Fault }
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
        Err(why) => (vec![advise(SUBJECT, format!("not checked: {why}"), LIST)], None),
    }
}

async fn search(cluster: &Cluster, cause: HoldCause) -> Result<(Vec<Finding>, Option<v1::Gaps>), String> {
    // Filter here as well, because older nodes ignore the conditions on the hold.
    let filter = cause.filter();
    let is_held = |m: &_| cause.recipient(m).is_some();
    let page = find(cluster, &filter, MAX_LISTED_MESSAGES + 1, is_held).await?;
    Ok((evaluate(cause, &page.messages), page.gaps))
}

async fn find(
    cluster: &Cluster,
    filter: &v1::ListQueueRequest,
    limit: usize,
    is_wanted: impl Fn(&v1::QueuedMessage) -> bool + Sync,
) -> Result<v1::QueuePage, String> {
    // Allow twice the per-node timeout, because the search may spend one on an unresponsive node.
    match tokio::time::timeout(2 * NODE_TIMEOUT, cluster.find_queued(filter, limit, is_wanted)).await {
        Ok(found) => found.map_err(|e| e.to_string()),
        Err(_) => Err("no answer".to_owned()),
    }
}

/// Returns a warning if mail that a rule, a filter or an operator has held is about to expire. A search that fails
/// gives none, because [`check`] reports that.
pub(super) async fn check_expiry(cluster: &Cluster) -> Option<Finding> {
    let filter = v1::ListQueueRequest { reason: Reason::Held.into(), ..Default::default() };
    let page = find(cluster, &filter, MAX_EXAMINED_MESSAGES, |_| true).await.ok()?;
    expiring(&page.messages, now_ms())
}

fn expiring(messages: &[v1::QueuedMessage], now_ms: u64) -> Option<Finding> {
    let is_held = |r: &&v1::QueuedRecipient| {
        r.reason_kind() == Reason::Held && r.known_hold_cause() == v1::queued_recipient::HoldCause::None
    };
    let due = messages.iter().filter_map(|message| {
        let first = message.recipients.iter().filter(is_held).min_by_key(|r| r.expires_at_ms)?;
        is_hold_ending(message.accepted_at_ms, first.expires_at_ms, now_ms).then_some((message, first))
    });
    let due: Vec<_> = due.collect();
    let (message, first) = due.iter().min_by_key(|(_, first)| first.expires_at_ms)?;
    let count = match due.len() {
        1 => "1 message is".to_owned(),
        count if messages.len() < MAX_EXAMINED_MESSAGES => format!("{count} messages are"),
        count => format!("at least {count} messages are"),
    };
    let at = date(first.expires_at_ms);
    let text = format!("{count} about to expire\nthe first is {} at {at}: {:?}", message.id, printable(&first.reason));
    Some(warn(SUBJECT, text, format!("release or delete each of them. To list them: {LIST}")).about("expiring"))
}

fn evaluate(cause: HoldCause, messages: &[v1::QueuedMessage]) -> Vec<Finding> {
    let mut held = messages.iter().filter_map(|m| cause.finding(m));
    let mut findings: Vec<Finding> = held.by_ref().take(MAX_LISTED_MESSAGES).collect();
    if held.next().is_some() {
        findings.push(advise(SUBJECT, "more are held for this reason", LIST));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_types::DAY_MS;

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
    fn held_mail_is_a_finding_in_its_last_three_days_but_not_in_the_first_half_of_its_life() {
        let held = |id, reason, lifetime_days: u64| {
            let mut held = message(id, reason);
            held.recipients[0].set_reason_kind(Reason::Held);
            held.recipients[0].expires_at_ms = lifetime_days * DAY_MS;
            held
        };
        let all = [held("A", "held by Flow/f: r", 30), held("B", "held by an operator", 2), held("C", DEATHS, 1)];
        let text = |now_ms| expiring(&all, now_ms).map(|finding| finding.text).unwrap_or_default();
        assert_eq!(text(DAY_MS - 1), "");
        let first = "about to expire\nthe first is B at 1970-01-03T00:00:00Z: \"held by an operator\"";
        assert_eq!(text(27 * DAY_MS - 1), format!("1 message is {first}"));
        assert_eq!(text(27 * DAY_MS), format!("2 messages are {first}"));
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
