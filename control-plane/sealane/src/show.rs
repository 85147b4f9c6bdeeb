//! `sealane cluster status`, and output formatting for all commands.
use crate::{
    Connection, Output,
    connect::{Unreachable, causes},
};
use comfy_table::{Table, presets::NOTHING};
use sealane_wire::v1;
use serde_json::{Value, json};
use std::{io::Write as _, time::Duration};

/// Timeout for one node's status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn table(header: &[&str]) -> Table {
    let mut t = Table::new();
    t.load_preset(NOTHING).set_header(header);
    t
}

pub(crate) fn age(ms: u64) -> String {
    match ms / 1000 {
        s @ 0..=119 => format!("{s}s"),
        s @ 120..=7199 => format!("{}m", s / 60),
        s @ 7200..=172_799 => format!("{}h", s / 3600),
        s => format!("{}d", s / 86_400),
    }
}

pub(crate) fn date(ms: u64) -> String {
    let at = i64::try_from(ms)
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    at.map(|t| t.to_string()).unwrap_or_default()
}

pub(crate) fn now_ms() -> u64 {
    u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0)
}

/// Writes a line for `say!`. If the reader has closed the pipe, as `head` does, exits successfully.
pub(crate) fn write_line(line: std::fmt::Arguments<'_>) {
    let mut out = std::io::stdout().lock();
    if let Err(e) = writeln!(out, "{line}").and_then(|()| out.flush()) {
        let pipe_closed = e.kind() == std::io::ErrorKind::BrokenPipe;
        if !pipe_closed {
            eprintln!("sealane: standard output: {e}");
        }
        std::process::exit(i32::from(!pipe_closed));
    }
}

pub(crate) fn print(output: Output, json: &Value, table: impl FnOnce() -> String) {
    match output {
        Output::Table => {
            // Trim the padding of the last column, which would wrap on a narrow terminal.
            let text = table();
            let lines: Vec<&str> = text.lines().map(str::trim_end).collect();
            say!("{}", lines.join("\n"));
        }
        Output::Json => say!("{json}"),
    }
}

/// Formats a next hop's reply, or a local error, which has no SMTP code.
pub(crate) fn last_reply(reply: &v1::Reply) -> String {
    let code = match reply.code {
        0 => String::new(),
        code => code.to_string(),
    };
    let words = [code.as_str(), &reply.enhanced, &reply.text];
    let parts: Vec<&str> = words.into_iter().filter(|w| !w.is_empty()).collect();
    parts.join(" ")
}

/// Whether a group's voters are exactly those that the placement assigns to it.
pub(crate) fn placed(g: &v1::GroupStatus) -> bool {
    g.voters.len() == g.wanted.len() && g.wanted.iter().all(|n| g.voters.contains(n))
}

/// The cluster's status, merged from all reachable nodes.
#[derive(Debug)]
pub(crate) struct ClusterView {
    /// The reply of the first node that answered.
    pub(crate) head: v1::ClusterStatusReply,
    /// The most authoritative status of each Raft group.
    pub(crate) groups: Vec<v1::GroupStatus>,
    /// The unreachable nodes, each with its error.
    pub(crate) causes: Vec<String>,
    /// Each node's address, and how far its clock is from this machine's, in milliseconds. Older
    /// nodes do not report their time, and are left out.
    pub(crate) clock_skews: Vec<(String, u64)>,
    /// The nodes that refuse new mail because their volume is full.
    pub(crate) full: Vec<String>,
}

/// Queries every node.
pub(crate) async fn gather(connection: &Connection) -> anyhow::Result<ClusterView> {
    let survey = connection.cluster().await?.survey(STATUS_TIMEOUT).await;
    let causes = causes(&survey.unreached);
    let Some(head) = survey.status() else {
        return Err(Unreachable(causes.join("\n")).into());
    };
    Ok(ClusterView {
        groups: head.groups.clone(),
        head,
        causes,
        clock_skews: survey.clock_skews(),
        full: survey.full(),
    })
}

pub(crate) async fn cluster_status(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let ClusterView {
        head,
        groups,
        causes,
        ..
    } = gather(connection).await?;
    for c in &causes {
        eprintln!("not reached: {}", c.trim_start());
    }
    let has_totals = !connection.is_limited();
    let value = json!({
        "clusterId": head.cluster_id, "clusterName": head.cluster_name, "policyRevision": head.policy_revision,
        "replicas": head.replicas, "wantedReplicas": head.wanted_replicas, "shortage": head.shortage,
        "groups": groups.iter().map(|g| json!({
            "group": g.group, "leader": g.leader, "term": g.term, "lastLogIndex": g.last_log_index,
            "appliedIndex": g.applied_index, "purgedIndex": g.purged_index, "voters": g.voters, "learners": g.learners,
            "waiting": has_totals.then_some(g.waiting), "oldestAgeMs": has_totals.then_some(g.oldest_age_ms), "quorum": g.quorum,
            "wanted": g.wanted, "placed": placed(g),
        })).collect::<Vec<_>>(),
    });
    print(output, &value, || {
        let mut t = table(&[
            "GROUP", "LEADER", "TERM", "QUORUM", "VOTERS", "WANTED", "LEARNERS", "LOG", "APPLIED",
            "WAITING", "OLDEST",
        ]);
        for g in &groups {
            let name = if g.group == 0 {
                "meta".to_owned()
            } else {
                format!("shard {}", g.group)
            };
            let list = |l: &[u64]| l.iter().map(u64::to_string).collect::<Vec<_>>().join(",");
            t.add_row([
                name,
                if g.leader == 0 {
                    "none".into()
                } else {
                    g.leader.to_string()
                },
                g.term.to_string(),
                if g.quorum { "yes".into() } else { "NO".into() },
                list(&g.voters),
                if placed(g) {
                    "as is".into()
                } else {
                    list(&g.wanted)
                },
                list(&g.learners),
                g.last_log_index.to_string(),
                g.applied_index.to_string(),
                if has_totals {
                    g.waiting.to_string()
                } else {
                    "-".into()
                },
                if g.waiting == 0 {
                    "-".into()
                } else {
                    age(g.oldest_age_ms)
                },
            ]);
        }
        let replicas = match head.shortage.as_str() {
            "" if head.replicas == 1 => "1 copy".to_owned(),
            "" => format!("{} copies", head.replicas),
            shortage => shortage.to_owned(),
        };
        format!(
            "cluster {} · {replicas} · policy revision {}\n{t}",
            head.cluster_id, head.policy_revision
        )
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_error_is_shown_without_an_smtp_code() {
        let mut reply = v1::Reply {
            enhanced: "4.4.1".into(),
            text: "connection refused".into(),
            ..Default::default()
        };
        assert_eq!(last_reply(&reply), "4.4.1 connection refused");
        reply.code = 451;
        assert_eq!(last_reply(&reply), "451 4.4.1 connection refused");
    }
}
