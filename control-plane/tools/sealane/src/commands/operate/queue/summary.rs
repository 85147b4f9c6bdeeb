//! `queue summary`: how much mail is queued for each destination, and why.
use super::{reason_name, truncate};
use crate::{
    Connection, Output,
    connect::{missing_shards, report_unreached, with_missing_shards},
    output::{age, date, now_ms, print, table},
};
use anyhow::bail;
use clap::Args;
use sealane_admin_client::queue::NextAttempt;
use sealane_wire::v1;
use serde_json::json;
use std::{io::IsTerminal, time::Duration};

/// The refresh interval of `--watch`.
const REFRESH: Duration = Duration::from_secs(2);
/// Maximum number of characters in the table's REASON column.
const MAX_REASON_CHARS: usize = 120;

#[derive(Args, Debug)]
pub(crate) struct SummaryArgs {
    /// Show at most this many destinations.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
    /// Count only the mail of the Submitter with this name. That reads the whole queue.
    #[arg(long, value_name = "NAME", value_parser = super::submitter_name)]
    submitter: Option<String>,
    /// Refresh every two seconds, until Ctrl-C.
    #[arg(long)]
    watch: bool,
}

pub(super) async fn run(args: &SummaryArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    if args.watch && !(std::io::stdout().is_terminal() && output == Output::Table) {
        bail!("--watch needs table output on a terminal");
    }
    let submitter = args.submitter.as_deref().unwrap_or_default();
    connection.warn_of_unknown_submitter(submitter).await;
    loop {
        let cluster = connection.cluster().await?;
        let summary = cluster.summarize_queue_of(submitter, args.limit).await?;
        report_unreached(summary.gaps.as_ref().map_or(&[], |gaps| &gaps.unreached));
        if args.watch {
            // Move the cursor to the top left and clear the screen.
            say!("\x1b[H\x1b[J{}", format_text(&summary));
            tokio::time::sleep(REFRESH).await;
            continue;
        }
        let destinations = summary.destinations.iter().map(|d| {
            json!({
                "destination": d.destination, "waiting": d.waiting,
                // A held destination is listed even if it has no mail.
                "oldestAt": (d.oldest_at_ms > 0).then(|| date(d.oldest_at_ms)),
                // Mail that is already due has no next try; `reason` says what blocks it.
                "nextTryAt": (d.next_try_at_ms > 0).then(|| date(d.next_try_at_ms)),
                "reason": d.reason,
                "reasonKind": reason_name(d.reason_kind()),
                "hold": d.hold, "provider": d.provider, "cause": d.cause,
            })
        });
        let value = json!({
            "waiting": summary.waiting,
            "destinations": destinations.collect::<Vec<_>>(),
            "totalDestinations": summary.total_destinations,
        });
        let value = with_missing_shards(value, summary.gaps.as_ref());
        print(output, &value, || format_text(&summary));
        return Ok(());
    }
}

fn format_text(s: &v1::QueueSummary) -> String {
    let mut t = table(&["DESTINATION", "WAITING", "OLDEST", "NEXT TRY", "CAUSE", "REASON"]);
    let now = now_ms();
    for d in &s.destinations {
        let dash = || "-".to_owned();
        let oldest = match d.oldest_at_ms {
            at if at > 0 && d.waiting > 0 => age(now.saturating_sub(at)),
            _ => dash(),
        };
        let next = match NextAttempt::of(d) {
            NextAttempt::Unscheduled => dash(),
            NextAttempt::Now => "now".to_owned(),
            NextAttempt::At(next) => format!("in {}", age(next.saturating_sub(now))),
        };
        let destination = match d.provider.as_str() {
            "" => d.destination.clone(),
            provider if provider == d.destination => format!("{provider} (provider)"),
            provider => format!("{} (at {provider})", d.destination),
        };
        t.add_row([
            destination,
            d.waiting.to_string(),
            oldest,
            next,
            if d.cause.is_empty() { dash() } else { d.cause.clone() },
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
    let missing = missing_shards(s.gaps.as_ref());
    if !missing.is_empty() {
        let missing: Vec<String> = missing.iter().map(u32::to_string).collect();
        lines.push(format!(
            "Not counted: the mail of shard {}. It has no leader, or its leader has just begun.",
            missing.join(", ")
        ));
    }
    lines.join("\n")
}
