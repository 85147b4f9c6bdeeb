//! Says whether recent mail would have tripped a brake that a change sets or alters.
use super::DAYS;
use crate::{
    Count,
    brakes::{Found, search},
    text::date,
};
use sealane_cluster_admin::Cluster;
use sealane_policy::brake_rate;
use sealane_types::{DAY_MS, sanitize};
use sealane_wire::{
    Tally,
    v1::{self, MailState, document::Kind},
};
use std::{collections::HashMap, time::Duration};
use tokio::time::Instant;

/// The time that the searches for all brakes may take.
const TIMEOUT: Duration = Duration::from_secs(6);
/// Maximum number of messages that are examined for one brake.
const MAX_MESSAGES: usize = 50_000;
/// Maximum number of logins that are named for one brake.
const MAX_NAMED: usize = 5;

fn limits(documents: &[v1::Document]) -> impl Iterator<Item = (&str, v1::BrakeLimit)> {
    documents.iter().filter_map(|document| match &document.kind {
        Some(Kind::Submitter(submitter)) => Some((&*submitter.name, submitter.brake?)),
        _ => None,
    })
}

/// Returns a sentence for each brake that differs between the two policies.
pub(super) async fn replay(
    cluster: &Cluster,
    before: &[v1::Document],
    after: &[v1::Document],
    now_ms: u64,
) -> Vec<String> {
    let old: HashMap<_, _> = limits(before).collect();
    let deadline = Instant::now() + TIMEOUT;
    let mut sentences = Vec::new();
    for (submitter, limit) in limits(after).filter(|(name, limit)| old.get(name) != Some(limit)) {
        let since_ms = now_ms.saturating_sub(DAYS * DAY_MS);
        let filter = v1::MessageFilter { submitter: submitter.to_owned(), since_ms, ..Default::default() };
        sentences.push(sentence(submitter, &limit, search(cluster, filter, MAX_MESSAGES, deadline).await));
    }
    sentences
}

fn sentence(submitter: &str, limit: &v1::BrakeLimit, Found { mut messages, is_complete }: Found) -> String {
    messages.retain(|message| message.submitter == submitter && message.state() != MailState::Refused);
    messages.sort_by_key(|message| message.at_ms);
    let mut tallies: HashMap<v1::SenderLogin, Tally> = HashMap::new();
    let mut trips = Vec::new();
    for message in &messages {
        let login = v1::SenderLogin::new(submitter, &message.user).unwrap_or_default();
        let tally = tallies.entry(login.clone()).or_default();
        if !tally.exceeds(limit) {
            tally.add(limit, message.recipient_count, message.at_ms);
            let name = sanitize(login.to_string().as_bytes(), 255);
            trips.extend(tally.exceeds(limit).then(|| format!("{name} at {}", date(message.at_ms))));
        }
    }
    let count = Count(messages.len() as u64);
    let examined = if is_complete {
        format!("{count} messages of the last {DAYS} days")
    } else {
        format!("newest {count} messages")
    };
    let outcome = match trips.len() {
        0 => "would not have tripped it".to_owned(),
        all @ 1..=MAX_NAMED => format!("would have tripped it for {}", trips[..all].join(", ")),
        all => format!("would have tripped it for {} and {} more", trips[..MAX_NAMED].join(", "), all - MAX_NAMED),
    };
    format!("Submitter/{submitter} has a brake at {}: its {examined} {outcome}", brake_rate(limit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_login_is_counted_alone_and_named_once() {
        let limit = v1::BrakeLimit { most: 3, per_ms: 60_000, max_held: 0 };
        let message = |(user, at_ms): (&str, u64)| v1::MessageSummary {
            submitter: "users".into(),
            user: user.into(),
            at_ms,
            recipient_count: 2,
            ..Default::default()
        };
        let messages = [("ann", 3000), ("bob", 61_000), ("Ann", 2000), ("bob", 1000), ("ann", 1000)].map(message);
        let text = sentence("users", &limit, Found { messages: messages.into(), is_complete: true });
        assert!(
            text.ends_with("5 messages of the last 7 days would have tripped it for users/ann at 1970-01-01T00:00:02Z"),
            "{text}"
        );
    }
}
