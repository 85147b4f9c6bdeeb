//! Checks whether much of the recent mail of one submitter, or for one provider, has bounced.
use super::{Finding, advise, relay_health::printable, warn};
use sealane_admin_client::text::age;
use sealane_cluster_admin::{Cluster, MAX_MESSAGES_PER_PAGE, NODE_TIMEOUT};
use sealane_wire::{
    domain_of,
    v1::{self, MailState},
};
use std::{cmp::Reverse, collections::BTreeMap};

/// How far back the check looks, in grace periods. With the default, that is an hour.
const PERIOD: u64 = 6;
/// The number of bounced messages from which they may be a surge.
const MIN_BOUNCES: usize = 10;
/// They are one if fewer than this many messages were delivered for each.
const DELIVERIES_PER_BOUNCE: usize = 3;
/// Maximum number of a group's newest bounces that are compared with its deliveries, so that one page has those.
const MAX_SAMPLE: usize = 150;
/// Maximum number of groups that are examined.
const MAX_GROUPS: usize = 6;

/// What some bounced messages have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Group<'a> {
    Submitter(&'a str),
    /// The domain of the hosts that have refused them.
    Provider(&'a str),
}

/// A search that fails gives no finding, because other checks name the nodes that do not answer.
pub(super) async fn check(cluster: &Cluster, grace_ms: u64, now_ms: u64) -> Vec<Finding> {
    let since_ms = now_ms.saturating_sub(PERIOD * grace_ms);
    let filter = v1::MessageFilter { states: vec![MailState::Bounced.into()], since_ms, ..Default::default() };
    let bounced = search(cluster, filter).await.unwrap_or_default();
    let mut all = Vec::new();
    let groups = groups(&bounced);
    let omitted = groups.len().saturating_sub(MAX_GROUPS);
    for (group, messages) in groups.into_iter().take(MAX_GROUPS) {
        let (filter, sampled) = deliveries_of(group, &messages);
        if search(cluster, filter).await.is_some_and(|delivered| delivered.len() < DELIVERIES_PER_BOUNCE * sampled) {
            all.extend(finding(group, &messages, PERIOD * grace_ms));
        }
    }
    if omitted > 0 {
        let text = format!("not checked: {omitted} more submitters or providers with at least {MIN_BOUNCES} bounces");
        all.push(advise("bounce rate", text, "sealane message list --state bounced"));
    }
    all
}

/// Returns the newest page of the messages that match.
pub(super) async fn search(cluster: &Cluster, filter: v1::MessageFilter) -> Option<Vec<v1::MessageSummary>> {
    let request = v1::ListMessagesRequest { filter: Some(filter), limit: MAX_MESSAGES_PER_PAGE, ..Default::default() };
    Some(tokio::time::timeout(NODE_TIMEOUT, cluster.list_messages(&request)).await.ok()?.ok()?.messages)
}

/// Returns the groups among the `bounced` messages of clients, the largest first.
fn groups(bounced: &[v1::MessageSummary]) -> Vec<(Group<'_>, Vec<&v1::MessageSummary>)> {
    let mut all: BTreeMap<Group<'_>, Vec<&v1::MessageSummary>> = BTreeMap::new();
    let is_secret = |m: &v1::MessageSummary| m.reply.as_ref().is_some_and(|reply| reply.is_secret);
    for message in bounced.iter().filter(|m| !m.client.is_empty() && !is_secret(m)) {
        let submitter = Some(message.submitter.as_str()).filter(|name| !name.is_empty());
        let host = message.reply.as_ref().and_then(|reply| reply.remote.split(' ').next()).filter(|h| !h.is_empty());
        // Strangers choose the recipients of incoming mail, so its bounces for wrong addresses are no fault.
        let is_guess = submitter.is_none() && cause(message) == "unknown-recipient";
        let provider = host.filter(|_| !is_guess).map(provider_of);
        for group in submitter.map(Group::Submitter).into_iter().chain(provider.map(Group::Provider)) {
            all.entry(group).or_default().push(message);
        }
    }
    let mut all: Vec<_> = all.into_iter().filter(|(_, messages)| messages.len() >= MIN_BOUNCES).collect();
    all.sort_by_key(|(_, messages)| Reverse(messages.len()));
    all
}

/// Returns a host name without its first label, which differs among the hosts and the customers of a provider.
fn provider_of(host: &str) -> &str {
    let parent = host.split_once('.').map(|(_, parent)| parent);
    parent.filter(|parent| parent.contains('.') && !host.ends_with(|c: char| c.is_ascii_digit())).unwrap_or(host)
}

fn cause(message: &v1::MessageSummary) -> &str {
    message.reply.as_ref().map_or("", |reply| &reply.cause)
}

fn commonest<T: Ord>(values: impl Iterator<Item = T>) -> Option<(T, usize)> {
    let mut counts = BTreeMap::new();
    values.for_each(|value| *counts.entry(value).or_default() += 1);
    counts.into_iter().max_by_key(|(_, count)| *count)
}

/// Returns the search for the deliveries to compare a group's bounces with, and the number of those bounces. A search
/// knows no providers, so the commonest domain stands for one.
fn deliveries_of(group: Group<'_>, bounced: &[&v1::MessageSummary]) -> (v1::MessageFilter, usize) {
    let sample = &bounced[..bounced.len().min(MAX_SAMPLE)];
    let since_ms = sample.last().map_or(0, |oldest| oldest.at_ms);
    let filter = v1::MessageFilter { states: vec![MailState::Delivered.into()], since_ms, ..Default::default() };
    match group {
        Group::Submitter(name) => (v1::MessageFilter { submitter: name.to_owned(), ..filter }, sample.len()),
        Group::Provider(_) => {
            let domains = sample.iter().filter_map(|m| m.recipients.first()).map(|r| domain_of(&r.mailbox));
            let (domain, count) = commonest(domains).unwrap_or_default();
            (v1::MessageFilter { to: format!("*@{domain}"), ..filter }, count)
        }
    }
}

fn finding(group: Group<'_>, bounced: &[&v1::MessageSummary], period_ms: u64) -> Option<Finding> {
    let (whose, name) = match group {
        Group::Submitter(name) => ("of the submitter", printable(name)),
        Group::Provider(name) => ("for", printable(name)),
    };
    let (cause, _) = commonest(bounced.iter().map(|message| cause(message)))?;
    let latest = &bounced.first()?.id;
    let text = format!(
        "at least {} messages {whose} {name} have bounced in the last {}\nmostly for the cause {}; the latest is {latest}",
        bounced.len(),
        age(period_ms),
        printable(cause)
    );
    Some(warn("bounce rate", text, format!("read the reply: sealane message show {latest}")).about(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_bounces_of_a_submitter_or_from_the_hosts_of_a_provider_are_a_group() {
        let bounced = |submitter: &str, remote: String, cause: &str| v1::MessageSummary {
            client: "192.0.2.1".into(),
            submitter: submitter.into(),
            reply: Some(v1::Reply { remote, cause: cause.into(), ..Default::default() }),
            ..Default::default()
        };
        let mut all = Vec::new();
        for n in 0..MIN_BOUNCES {
            all.push(bounced(&format!("user{n}"), format!("d{n}.mx.big.example [192.0.2.9]:25"), "blocked"));
            all.push(bounced("app", format!("d{n}.example [192.0.2.9]:25"), "unknown-recipient"));
            all.push(bounced("", "box.own.example [192.0.2.9]:25".into(), "unknown-recipient"));
        }
        let found = Vec::from_iter(groups(&all).into_iter().map(|(group, _)| group));
        assert_eq!(found, [Group::Submitter("app"), Group::Provider("mx.big.example")]);
        assert!(groups(&all[3..]).is_empty());
    }
}
