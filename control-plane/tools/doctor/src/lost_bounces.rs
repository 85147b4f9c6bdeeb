//! Checks for bounces that could not be delivered. Their senders believe that the mail has arrived.
use super::{Concern, Finding, bounce_surge::search, relay_health::printable, warn};
use sealane_cluster_admin::{Cluster, MAX_MESSAGES_PER_PAGE};
use sealane_policy::PolicySnapshot;
use sealane_types::DAY_MS;
use sealane_wire::{
    Origin,
    v1::{self, MailState},
};

/// How far back the check looks for lost bounces, in milliseconds.
const PERIOD_MS: u64 = DAY_MS;
const SUBJECT: &str = "bounces";

/// A search that fails gives no finding, because other checks name the nodes that do not answer.
pub(super) async fn check(cluster: &Cluster, policy: &PolicySnapshot, now_ms: u64) -> Vec<Finding> {
    let find = async |state: MailState, since_ms| {
        let from = "<>".to_owned();
        let filter = v1::MessageFilter {
            from,
            states: vec![state.into()],
            since_ms,
            with_reception: true,
            ..Default::default()
        };
        search(cluster, filter).await.unwrap_or_default()
    };
    let (failed, held) =
        tokio::join!(find(MailState::Bounced, now_ms.saturating_sub(PERIOD_MS)), find(MailState::Held, 0));
    lost(&failed, policy).into_iter().chain(kept(&held)).collect()
}

fn is_dsn(message: &&v1::MessageSummary) -> bool {
    message.reception.as_ref().is_some_and(|reception| reception.origin() == Some(Origin::Dsn))
}

fn describe_latest(latest: &v1::MessageSummary) -> String {
    let to = latest.recipients.first().map_or("", |recipient| &recipient.mailbox);
    let reply = latest.reply.as_ref().map_or("", |reply| &reply.text);
    format!("the latest is {} to <{}>: {:?}", latest.id, printable(to), printable(reply))
}

/// `messages` are the newest first.
fn lost(messages: &[v1::MessageSummary], policy: &PolicySnapshot) -> Option<Finding> {
    let lost: Vec<_> = messages.iter().filter(is_dsn).collect();
    let count = match lost.len() {
        count if messages.len() == MAX_MESSAGES_PER_PAGE as usize => {
            format!("at least {count} bounces or other DSNs were")
        }
        1 => "1 bounce or other DSN was".to_owned(),
        count => format!("{count} bounces or other DSNs were"),
    };
    let text = format!("{count} lost in the last 24 hours\n{}", describe_latest(lost.first()?));
    let help = "if a smart host refuses them, give them a sender or a route by a Flow rule with ownMail. \
                To list them: sealane message list --from '<>' --state bounced";
    // Spam has senders that do not exist, so bounces to strangers are lost every day.
    let is_ours = lost.iter().flat_map(|m| &m.recipients).any(|r| policy.is_in_served_domain(&r.mailbox));
    Some(warn(SUBJECT, text, help).with_concern(if is_ours { Concern::Fault } else { Concern::Advice }))
}

fn kept(messages: &[v1::MessageSummary]) -> Option<Finding> {
    // A bounce that an operator has held has no reply, or has a reason.
    let kept: Vec<_> = messages.iter().filter(is_dsn).filter(|m| m.reply.is_some() && m.reason.is_empty()).collect();
    let latest = kept.first()?;
    let count = if kept.len() == 1 { "1 bounce is".to_owned() } else { format!("{} bounces are", kept.len()) };
    let text =
        format!("{count} held, because a sender in a served domain cannot be reached\n{}", describe_latest(latest));
    let help = format!(
        "create that mailbox or an alias, and run sealane queue release {}. To list them: \
         sealane message list --from '<>' --state held",
        latest.id
    );
    Some(warn(SUBJECT, text, help).about("held"))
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
        let all = [message("A", "mx"), message("N", "notice"), message("B", "dsn"), message("C", "dsn")];
        let policy = PolicySnapshot::default();
        assert_eq!(lost(&all[..2], &policy), None);
        let (text, concern) = lost(&all, &policy).map(|finding| (finding.text, finding.concern)).unzip();
        assert!(text.is_some_and(|text| text.starts_with("2 bounces") && text.contains("latest is B ")));
        assert_eq!(concern, Some(Concern::Advice));
    }
}
