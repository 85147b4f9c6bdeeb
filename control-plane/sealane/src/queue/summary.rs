//! `queue summary`: how much mail is queued for each destination, and why.
use super::{
    nodes::{NODE_TIMEOUT, reachable, shards},
    reason_name, truncate,
};
use crate::{
    Connection, Output,
    connect::cause,
    show::{age, date, now_ms, print, table},
};
use anyhow::bail;
use clap::Args;
use futures_util::future::join_all;
use sealane_wire::v1::{self, admin_client::AdminClient};
use serde_json::json;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    io::IsTerminal,
    time::Duration,
};

/// The refresh interval of `--watch`.
const REFRESH: Duration = Duration::from_secs(2);
/// Maximum number of characters in the table's REASON column.
const MAX_REASON_CHARS: usize = 120;

#[derive(Args, Debug)]
pub(crate) struct SummaryArgs {
    /// Show at most this many destinations.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
    /// Refresh every two seconds, until Ctrl-C.
    #[arg(long)]
    watch: bool,
}

/// The merged counts of all shard leaders.
#[derive(Debug, Default)]
struct Summary {
    destinations: Vec<v1::DestinationSummary>,
    waiting: u64,
    /// A lower bound on the number of destinations with queued mail.
    total_destinations: u64,
    /// Shards for which no leader reported counts.
    missing: Vec<u32>,
}

/// Merges another node's counts for the same destination. The reason is taken from the side with
/// more mail.
fn add(all: &mut v1::DestinationSummary, other: v1::DestinationSummary) {
    let earliest = |a: u64, b: u64| if a == 0 || b == 0 { a.max(b) } else { a.min(b) };
    // A time of 0 means that mail is due now, so here it counts as the earliest.
    let next = match (all.waiting, other.waiting) {
        (0, _) => other.next_try_at_ms,
        (_, 0) => all.next_try_at_ms,
        _ => all.next_try_at_ms.min(other.next_try_at_ms),
    };
    let v1::DestinationSummary {
        waiting,
        oldest_at_ms,
        ..
    } = other;
    let oldest_at_ms = earliest(all.oldest_at_ms, oldest_at_ms);
    let sum = all.waiting + waiting;
    if waiting > all.waiting {
        *all = other;
    }
    all.waiting = sum;
    all.oldest_at_ms = oldest_at_ms;
    all.next_try_at_ms = next;
}

fn merge(replies: Vec<v1::SummarizeQueueReply>, shards: &BTreeSet<u32>, limit: usize) -> Summary {
    let mut all: BTreeMap<String, v1::DestinationSummary> = BTreeMap::new();
    let mut summary = Summary::default();
    let mut counted = BTreeSet::new();
    for reply in replies {
        summary.waiting += reply.waiting;
        summary.total_destinations = summary.total_destinations.max(reply.total_destinations);
        counted.extend(reply.shards);
        for d in reply.destinations {
            match all.get_mut(&d.destination) {
                Some(known) => add(known, d),
                None => drop(all.insert(d.destination.clone(), d)),
            }
        }
    }
    let known = all.values().filter(|d| d.waiting > 0).count() as u64;
    summary.total_destinations = summary.total_destinations.max(known);
    summary.missing = shards.difference(&counted).copied().collect();
    let mut all: Vec<v1::DestinationSummary> = all.into_values().collect();
    all.sort_by_key(|d| Reverse(d.waiting));
    let shown = all.into_iter().enumerate();
    let shown = shown.filter(|(n, d)| *n < limit || !d.hold.is_empty());
    summary.destinations = shown.map(|(_, d)| d).collect();
    summary
}

async fn fetch_summary(connection: &Connection, limit: u32) -> anyhow::Result<Summary> {
    let nodes = reachable(connection).await?;
    // Ask each node for more than `limit`: a destination may rank low on each node and still rank
    // high in total.
    let request = v1::SummarizeQueueRequest {
        limit: limit.saturating_mul(5).min(10_000),
    };
    let asked = nodes.iter().map(|node| async move {
        let mut client = AdminClient::new(node.channel.clone());
        let answer = client.summarize_queue(request);
        let why = match tokio::time::timeout(NODE_TIMEOUT, answer).await {
            Ok(Ok(reply)) => return Some(reply.into_inner()),
            Ok(Err(s)) => cause(&s),
            Err(_) => "no answer".to_owned(),
        };
        eprintln!("not counted by {}: {why}", node.address);
        None
    });
    let replies: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    if replies.is_empty() {
        bail!("no control-plane node returned a queue summary");
    }
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    Ok(merge(replies, &shards(&nodes), limit))
}

pub(super) async fn run(
    args: &SummaryArgs,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    if args.watch && !(std::io::stdout().is_terminal() && output == Output::Table) {
        bail!("--watch needs table output on a terminal");
    }
    loop {
        let summary = fetch_summary(connection, args.limit).await?;
        if args.watch {
            // Move the cursor to the top left and clear the screen.
            say!("\x1b[H\x1b[J{}", format_text(&summary));
            tokio::time::sleep(REFRESH).await;
            continue;
        }
        let destinations = summary.destinations.iter().map(|d| {
            json!({
                "destination": d.destination, "waiting": d.waiting, "oldestAt": date(d.oldest_at_ms),
                // Mail that is already due has no next try; `reason` says what blocks it.
                "nextTryAt": (d.next_try_at_ms > 0).then(|| date(d.next_try_at_ms)), "reason": d.reason, "reasonKind": reason_name(d.reason_kind()),
                "hold": d.hold,
            })
        });
        let value = json!({
            "waiting": summary.waiting, "shardsMissing": summary.missing,
            "destinations": destinations.collect::<Vec<_>>(),
        });
        print(output, &value, || format_text(&summary));
        return Ok(());
    }
}

fn format_text(s: &Summary) -> String {
    let mut t = table(&["DESTINATION", "WAITING", "OLDEST", "NEXT TRY", "REASON"]);
    let now = now_ms();
    for d in &s.destinations {
        let dash = || "-".to_owned();
        let (oldest, next) = match (d.oldest_at_ms, d.next_try_at_ms) {
            _ if d.waiting == 0 => (dash(), dash()),
            (0, _) => (dash(), "now".to_owned()),
            (at, 0) => (age(now.saturating_sub(at)), "now".to_owned()),
            (at, next) => (
                age(now.saturating_sub(at)),
                format!("in {}", age(next.saturating_sub(now))),
            ),
        };
        // Show no next try for held mail, or for due mail that something else blocks.
        let held = d.reason_kind() == v1::queued_recipient::Reason::Held;
        let next = if held || (d.next_try_at_ms == 0 && !d.reason.is_empty()) {
            dash()
        } else {
            next
        };
        t.add_row([
            d.destination.clone(),
            d.waiting.to_string(),
            oldest,
            next,
            truncate(&d.reason, MAX_REASON_CHARS),
        ]);
    }
    let mut lines = vec![format!("{} waiting", s.waiting)];
    if !s.destinations.is_empty() {
        lines.insert(0, t.to_string());
    }
    let shown = s.destinations.iter().filter(|d| d.waiting > 0).count() as u64;
    if shown < s.total_destinations {
        lines.push("There are more destinations: --limit shows them.".to_owned());
    }
    if !s.missing.is_empty() {
        let missing: Vec<String> = s.missing.iter().map(u32::to_string).collect();
        lines.push(format!(
            "Not counted: the mail of shard {}. It has no leader, or its leader has just begun.",
            missing.join(", ")
        ));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(shard: u32, name: &str, waiting: u64, next: u64) -> v1::SummarizeQueueReply {
        v1::SummarizeQueueReply {
            destinations: vec![v1::DestinationSummary {
                destination: name.to_owned(),
                waiting,
                oldest_at_ms: 10 * u64::from(shard),
                next_try_at_ms: next,
                reason: format!("as node {shard} says"),
                ..Default::default()
            }],
            shards: vec![shard],
            waiting,
            total_destinations: 1,
        }
    }

    #[test]
    fn counts_are_summed_and_the_largest_supplies_the_reason() {
        let replies = vec![
            reply(1, "b.example", 2, 70),
            reply(2, "a.example", 4, 60),
            reply(3, "b.example", 3, 50),
        ];
        let s = merge(replies, &BTreeSet::from([1, 2, 3, 4]), 9);
        assert_eq!((s.waiting, s.missing), (9, vec![4]));
        let [b, a] = &s.destinations[..] else {
            unreachable!("two destinations")
        };
        assert_eq!((b.waiting, a.waiting), (5, 4));
        assert_eq!((b.oldest_at_ms, b.next_try_at_ms), (10, 50));
        assert_eq!(b.reason, "as node 3 says");
    }
}
