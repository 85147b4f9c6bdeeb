//! What the state of a webhook means, and test events. [`Cluster::list_webhooks`] fetches the state.
use crate::text::{age, date};
use sealane_cluster_admin::{Answers, Cluster};
use sealane_types::DAY_MS;
use sealane_wire::v1::{self, webhooks_client::WebhooksClient};
use std::{fmt, time::Duration};

/// Timeout for a node's test, which itself waits 15 seconds for the endpoint.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The age of the backlog at which a webhook counts as behind, in milliseconds.
const MAX_LAG_MS: u64 = 5 * 60_000;
/// How long lost events count as a problem, in milliseconds.
const LOSS_MEMORY_MS: u64 = 7 * DAY_MS;

/// Something about a webhook that needs attention.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Problem {
    /// Events wait, and the most recent attempt failed, or one failed since the oldest began to wait.
    Failing { backlog: u64, oldest_age_ms: u64, failure: String },
    /// Events have waited for long although no attempt has failed.
    Behind { backlog: u64, oldest_age_ms: u64 },
    /// Events were lost lately. The numbers count from the webhook's creation.
    Lost { given_up: u64, overtaken: u64, last_ms: u64 },
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let waiting = |events: &u64, ms: &u64| format!("{events} waiting for up to {}", age(*ms));
        match self {
            Self::Failing { backlog, oldest_age_ms, failure } => {
                write!(f, "failing: {failure}; {}", waiting(backlog, oldest_age_ms))
            }
            Self::Behind { backlog, oldest_age_ms } => write!(f, "behind: {}", waiting(backlog, oldest_age_ms)),
            Self::Lost { given_up, overtaken, last_ms } => write!(
                f,
                "lost events, last at {}: {given_up} given up after three days, {overtaken} expired from the log",
                date(last_ms / 1000 * 1000)
            ),
        }
    }
}

/// Returns the problems of a webhook at `now_ms`. A healthy one has none.
pub fn problems(state: &v1::WebhookState, now_ms: u64) -> Vec<Problem> {
    let totals = state.totals.clone().unwrap_or_default();
    let backlog = state.backlog;
    let oldest_age_ms = state.oldest_age_ms;
    let is_behind = oldest_age_ms >= MAX_LAG_MS;
    let has_failed_meanwhile = now_ms.saturating_sub(totals.last_failure_ms) <= oldest_age_ms;
    let has_just_failed = backlog > 0 && totals.last_failure_ms > totals.last_delivery_ms;
    let mut all = Vec::new();
    if has_just_failed || (is_behind && has_failed_meanwhile) {
        all.push(Problem::Failing { backlog, oldest_age_ms, failure: totals.last_failure });
    } else if is_behind {
        all.push(Problem::Behind { backlog, oldest_age_ms });
    }
    if totals.last_loss_ms > 0 && now_ms.saturating_sub(totals.last_loss_ms) < LOSS_MEMORY_MS {
        all.push(Problem::Lost {
            given_up: totals.given_up,
            overtaken: totals.overtaken,
            last_ms: totals.last_loss_ms,
        });
    }
    all
}

/// Has every node post a test event, because any of them may come to lead a shard. The replies are
/// sorted by node.
pub async fn test(cluster: &Cluster, name: &str) -> Answers<v1::TestWebhookReply> {
    let asked = cluster.ask_all(TEST_TIMEOUT, |channel| {
        let name = name.to_owned();
        async move {
            let mut client = WebhooksClient::new(channel);
            client.test_webhook(v1::TestWebhookRequest { name }).await
        }
    });
    let mut answers = asked.await;
    // A node answers twice if it is known under two addresses.
    answers.replies.sort_by(|a, b| a.node.cmp(&b.node));
    answers.replies.dedup();
    answers
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;
    const NOW: u64 = 1000 * HOUR;

    fn describe(backlog: u64, oldest_age_ms: u64, totals: v1::WebhookTotals) -> String {
        let state = v1::WebhookState { name: "app".into(), backlog, oldest_age_ms, totals: Some(totals) };
        let all = problems(&state, NOW);
        all.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_dead_a_selective_and_a_slow_endpoint_are_told_from_a_healthy_one() {
        let failing = "failing: HTTP status 500; 7 waiting for up to";
        for (oldest_age_ms, failed_ago_ms, expected) in [
            (2_000, 10, format!("{failing} 2s")),
            (2_000, 1_000, String::new()),
            (3 * HOUR, 1_000, format!("{failing} 3h")),
            (3 * HOUR, 4 * HOUR, "behind: 7 waiting for up to 3h".into()),
        ] {
            let totals = v1::WebhookTotals {
                last_delivery_ms: NOW - 100,
                last_failure_ms: NOW - failed_ago_ms,
                last_failure: "HTTP status 500".into(),
                ..Default::default()
            };
            assert_eq!(describe(7, oldest_age_ms, totals), expected);
        }
    }

    #[test]
    fn lost_events_are_a_problem_for_a_week() {
        let lost = |hours_ago: u64| {
            let totals = v1::WebhookTotals {
                given_up: 2,
                overtaken: 5,
                last_loss_ms: NOW - hours_ago * HOUR,
                ..Default::default()
            };
            describe(0, 0, totals)
        };
        assert!(lost(167).ends_with("2 given up after three days, 5 expired from the log"));
        assert_eq!(lost(168), "");
    }
}
