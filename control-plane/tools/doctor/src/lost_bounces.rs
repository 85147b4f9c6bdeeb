//! Checks for bounces that could not be delivered. Their senders believe that the mail has arrived.
use super::{Finding, relay_health::printable, warn};
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT};
use sealane_runtime::world::now_ms;
use sealane_types::DAY_MS;
use sealane_wire::{Origin, v1};

/// How far back the check looks, in milliseconds.
const PERIOD_MS: u64 = DAY_MS;
/// Maximum number of messages that are examined.
const MAX_MESSAGES: u32 = 200;

/// A search that fails gives no finding, because other checks name the nodes that do not answer.
pub(super) async fn check(cluster: &Cluster) -> Option<Finding> {
    let request = v1::ListMessagesRequest {
        filter: Some(v1::MessageFilter {
            from: "<>".to_owned(),
            states: vec![v1::MailState::Bounced.into()],
            since_ms: now_ms().saturating_sub(PERIOD_MS),
            with_reception: true,
            ..Default::default()
        }),
        limit: MAX_MESSAGES,
        page_token: String::new(),
    };
    let page = tokio::time::timeout(NODE_TIMEOUT, cluster.list_messages(&request)).await.ok()?.ok()?;
    evaluate(&page.messages, !page.next_page_token.is_empty())
}

/// `messages` are the newest first.
fn evaluate(messages: &[v1::MessageSummary], has_more: bool) -> Option<Finding> {
    let mut lost = messages.iter().filter(|m| m.reception.as_ref().is_some_and(|r| r.origin() == Some(Origin::Dsn)));
    let latest = lost.next()?;
    let count = match (lost.count() + 1, has_more) {
        (1, false) => "1 bounce or other DSN was".to_owned(),
        (count, false) => format!("{count} bounces or other DSNs were"),
        (count, true) => format!("at least {count} bounces or other DSNs were"),
    };
    let to = latest.recipients.first().map_or("", |recipient| &recipient.mailbox);
    let reply = latest.reply.as_ref().map_or("", |reply| &reply.text);
    let text = format!(
        "{count} lost in the last 24 hours\nthe latest is {} to <{}>: {:?}",
        latest.id,
        printable(to),
        printable(reply)
    );
    let help = "if a smart host refuses them, give them a sender or a route by a Flow rule with ownMail. \
                To list them: sealane message list --from '<>' --state bounced";
    Some(warn("bounces", text, help))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_bounces_count_and_the_latest_is_named() {
        let message = |id: &str, listener: &str| v1::MessageSummary {
            id: id.into(),
            reception: Some(v1::Reception { listener: listener.into(), ..Default::default() }),
            ..Default::default()
        };
        let all = [message("A", "mx"), message("B", "dsn"), message("C", "dsn")];
        assert_eq!(evaluate(&all[..1], false), None);
        let text = evaluate(&all, false).map(|finding| finding.text).unwrap_or_default();
        assert!(text.starts_with("2 bounces") && text.contains("latest is B "), "{text}");
    }
}
