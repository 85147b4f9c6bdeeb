//! Says how far back the history, proofs and events reach, and how long each node's free space would
//! last if deliveries stopped.
//!
//! The findings are at most warnings, because mail flows meanwhile.
mod assessment;

use super::{Concern, Finding, advise, ok, runbook};
use assessment::{Assessment, Cut, Outlook, Reach, Volume, assess};
use sealane_admin_client::text::{age, size};
use sealane_cluster_admin::{Cluster, NODE_TIMEOUT};
use sealane_types::DAY_MS;
use sealane_wire::v1::{self, capacity_client::CapacityClient};

/// The longest time for which the life of free space is given as a number, in milliseconds.
const MAX_OUTLOOK_MS: u64 = 365 * DAY_MS;
/// The default of `history.keep`, in milliseconds.
const DEFAULT_KEEP_MS: u64 = 7 * DAY_MS;

/// The names of the settings that limit one kind of record.
#[derive(Clone, Copy)]
struct Settings {
    keep: &'static str,
    count: &'static str,
}

const HISTORY: Settings = Settings { keep: "history.keep", count: "history.messages" };
const EVENTS: Settings = Settings { keep: "events.keep", count: "events.count" };

pub(super) async fn check(cluster: &Cluster) -> Vec<Finding> {
    let asked = cluster.ask_all(NODE_TIMEOUT, |channel| async move {
        let mut client = CapacityClient::new(channel);
        client.get_capacity(v1::GetCapacityRequest {}).await
    });
    // A node that does not answer is too old to measure anything, or is reported elsewhere.
    evaluate(&asked.await.replies)
}

fn evaluate(replies: &[v1::NodeCapacity]) -> Vec<Finding> {
    let Some(assessment) = assess(replies) else {
        return Vec::new();
    };
    let mut all = records(&assessment);
    all.push(free_space(&assessment.volumes));
    all
}

fn records(assessment: &Assessment) -> Vec<Finding> {
    let measured = assessment.measured_shards;
    let shards = assessment.shards;
    if measured == 0 {
        return Vec::new();
    }
    let proofs = if assessment.proofs_follow_history {
        let mut finding = reach("proofs", &assessment.proofs, HISTORY);
        if assessment.proofs.shortfall.is_some() {
            let keep = age(assessment.proofs.keep_ms);
            finding.help = format!(
                "follow the advice for the history, or set trace.retention, which nothing shortens, to \
                 at least history.keep ({keep})"
            );
            // A site that has asked for more than the default relies on its proofs.
            if assessment.proofs.keep_ms > DEFAULT_KEEP_MS {
                finding = finding.with_concern(Concern::Fault).under(runbook::PROOFS);
            }
        }
        finding
    } else {
        let keep = "trace.retention";
        reach("proofs", &assessment.proofs, Settings { keep, ..HISTORY })
    };
    let mut all =
        vec![reach("history", &assessment.history, HISTORY), proofs, reach("events", &assessment.events, EVENTS)];
    if measured < shards as usize {
        for finding in &mut all {
            finding.text += &format!(" (only {measured} of {shards} shards were measured)");
        }
    }
    all
}

fn reach(subject: &str, reach: &Reach, settings: Settings) -> Finding {
    let found = match reach.age_ms {
        Some(age_ms) => format!("records go back {}", age(age_ms)),
        None => "there are no records".to_owned(),
    };
    let keep = format!("{} is {}", settings.keep, age(reach.keep_ms));
    let Some(shortfall) = &reach.shortfall else {
        return ok(subject, format!("{found}; {keep}"));
    };
    let mut cause = format!("{} ({})", settings.count, reach.count);
    let mut advice = Vec::new();
    if !shortfall.full_nodes.is_empty() {
        let nodes = shortfall.full_nodes.join(", ");
        cause = format!("the full volume of {nodes}");
        advice.push(format!("enlarge the volume of {nodes}"));
    }
    advice.extend(shortfall.needed_count.map(|count| {
        format!(
            "raise {} to {count} on every control-plane node, or lower {}. docs/growth.md gives the \
             space that this takes",
            settings.count, settings.keep
        )
    }));
    let text = match shortfall.cut {
        Cut::Now => format!("{found}, although {keep}: {cause} cuts them short"),
        Cut::Expected { age_ms, after_ms } => format!(
            "{found}; at today's rate {cause} will cut them to {}, although {keep}. That begins in about {}",
            age(age_ms),
            age(after_ms)
        ),
    };
    advise(subject, text, advice.join(", and "))
}

fn free_space(volumes: &[Volume]) -> Finding {
    let subject = "free space";
    let lines: Vec<String> = volumes.iter().map(describe).collect();
    let too_small: Vec<&str> = volumes
        .iter()
        .filter_map(|volume| match volume.outlook {
            // A failure names the volume too, but this finding must not read "ok".
            Outlook::Full | Outlook::Fills { is_too_small: true, .. } => Some(volume.node.as_str()),
            _ => None,
        })
        .collect();
    if too_small.is_empty() {
        return ok(subject, lines.join("\n"));
    }
    let help = format!(
        "enlarge the volume of {}, which would not hold the mail of one day: see docs/growth.md",
        too_small.join(", ")
    );
    advise(subject, lines.join("\n"), help)
}

fn describe(volume: &Volume) -> String {
    let node = &volume.node;
    let space = format!("{node}: {} above the reserve", size(volume.available_bytes));
    match volume.outlook {
        Outlook::Full => format!("{node}: none above the reserve"),
        Outlook::Idle => format!("{space}; it has stored no mail in the last day"),
        Outlook::Unknown => format!("{space}; the size of today's mail is not known"),
        Outlook::Fills { within_ms, bytes_per_day, .. } => {
            let time = match within_ms {
                ..=MAX_OUTLOOK_MS => age(within_ms),
                _ => "more than a year".to_owned(),
            };
            let rate = size(bytes_per_day);
            format!("{space} would last {time} without deliveries, at about {rate} a day")
        }
    }
}

#[cfg(test)]
mod tests;
