//! The benchmark's results, and their output as text, Markdown and JSON.

mod comparison;
mod markdown;

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::Path;

use anyhow::Result;
use comfy_table::{CellAlignment, Table};
use serde::Serialize;

use crate::cases::Case;
use crate::cgroup;
use crate::connections;
use crate::erasure;
use crate::failover;
use crate::growth;
use crate::idle;
use crate::measure::{Syncs, Usage};
use crate::opendkim;
use crate::rsa;
use crate::times::Times;
use crate::waiting;

use comparison::{Ratio, ScaleOut};
pub(crate) use markdown::Markdown;

/// The replication factor of every cluster with enough nodes.
const REPLICAS: f64 = 3.0;

/// Latency percentiles, in milliseconds.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(crate) struct Latency {
    pub p50: f64,
    pub p90: f64,
    pub p99: f64,
    pub(crate) max: f64,
}

impl Latency {
    fn of(sorted: &[u64]) -> Self {
        let at = |q: f64| {
            let index = ((sorted.len() as f64 * q).ceil() as usize).saturating_sub(1);
            sorted.get(index).map_or(0.0, |us| *us as f64 / 1000.0)
        };
        Self { p50: at(0.5), p90: at(0.9), p99: at(0.99), max: at(1.0) }
    }
}

impl fmt::Display for Latency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} / {:.1} / {:.1} / {:.0}", self.p50, self.p90, self.p99, self.max)
    }
}

/// The results of one run of a case.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Figures {
    pub(crate) messages: usize,
    pub(crate) accepted_per_second: f64,
    pub(crate) delivered_per_second: f64,
    /// Final dot to 250, milliseconds.
    pub(crate) reply_ms: Latency,
    /// Final dot to the sink, milliseconds.
    pub(crate) sink_ms: Latency,
    pub(crate) duplicates: u64,
    /// CPU seconds per 1,000 messages, by process.
    pub cpu_per_1000: BTreeMap<String, f64>,
    /// The sum of `cpu_per_1000` over all processes.
    pub cpu_per_1000_total: f64,
    /// CPU seconds per 1,000 messages of the load generator and the sink, by thread name.
    pub own_cpu_per_1000: BTreeMap<String, f64>,
    pub(crate) syncs: BTreeMap<String, Syncs>,
    /// Messages per sync, of the node that synced most. With more nodes than replicas, only a node's
    /// even share of the messages counts.
    pub(crate) messages_per_sync: f64,
    /// The fraction of its CPU quota that each limited process used.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) quota_used: BTreeMap<String, f64>,
    /// Bytes written to disk per byte of message body, as the mean over the processes that store
    /// the queue.
    pub(crate) written_per_body_byte: f64,
    /// Peak resident memory in bytes, by process.
    pub(crate) peak_memory: BTreeMap<String, u64>,
    /// TLS sessions at the sink.
    pub(crate) sink_connections: u64,
    /// The limit that RSA sets, if Sealane signed the mail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rsa_limit: Option<rsa::Limit>,
}

impl Figures {
    pub(crate) fn new(
        case: &Case,
        times: &Times,
        processes: BTreeMap<String, Usage>,
        syncs: BTreeMap<String, Syncs>,
        own: BTreeMap<String, f64>,
        sink_connections: u64,
    ) -> Self {
        let n = case.messages as f64;
        let per_1000 = |s: f64| s * 1000.0 / n;
        let storage_nodes: Vec<u64> = processes
            .iter()
            .filter(|(name, _)| !name.starts_with("relay") && name.as_str() != opendkim::NAME)
            .map(|(_, u)| u.written)
            .collect();
        let body = (case.messages * case.size) as f64;
        let written = storage_nodes.iter().sum::<u64>() as f64 / storage_nodes.len().max(1) as f64;
        let max = syncs.values().map(|s| s.syncs).max().unwrap_or(0);
        let per_node = n * (REPLICAS / case.nodes as f64).min(1.0);
        let quota_seconds = cgroup::CORES * times.delivering().as_secs_f64();
        Self {
            messages: case.messages,
            accepted_per_second: times.accepted_count() as f64 / times.accepting().as_secs_f64(),
            delivered_per_second: times.delivered_count() as f64 / times.delivering().as_secs_f64(),
            reply_ms: Latency::of(&times.to_reply()),
            sink_ms: Latency::of(&times.to_sink()),
            duplicates: times.duplicates(),
            cpu_per_1000_total: per_1000(processes.values().map(|u| u.cpu_seconds).sum()),
            cpu_per_1000: processes.iter().map(|(k, u)| (k.clone(), per_1000(u.cpu_seconds))).collect(),
            own_cpu_per_1000: own.into_iter().map(|(k, s)| (k, per_1000(s))).collect(),
            messages_per_sync: if max == 0 { 0.0 } else { per_node / max as f64 },
            quota_used: processes
                .iter()
                .filter(|(name, _)| case.limited.is_some_and(|tier| tier.has(name)))
                .map(|(name, u)| (name.clone(), u.cpu_seconds / quota_seconds))
                .collect(),
            syncs,
            written_per_body_byte: written / body,
            peak_memory: processes.iter().map(|(k, u)| (k.clone(), u.peak_memory)).collect(),
            sink_connections,
            rsa_limit: None,
        }
    }

    /// Returns the highest peak memory of any process, with its unit.
    fn largest_memory(&self) -> String {
        let bytes = self.peak_memory.values().max().copied().unwrap_or(0);
        format!("{} MiB", bytes >> 20)
    }

    /// Returns a one-line summary for the progress output.
    pub(crate) fn line(&self) -> String {
        format!(
            "{:.0} accepted/s, {:.0} delivered/s, 250 after {} ms (p50/p90/p99/max), {:.2} CPU-ms per message, \
             {:.1} messages per sync, {:.2} bytes written per body byte",
            self.accepted_per_second,
            self.delivered_per_second,
            self.reply_ms,
            self.cpu_per_1000_total,
            self.messages_per_sync,
            self.written_per_body_byte
        )
    }
}

/// Returns the run with the median number of delivered messages per second.
pub(crate) fn median(mut runs: Vec<Figures>) -> Option<Figures> {
    runs.sort_by(|a, b| a.delivered_per_second.total_cmp(&b.delivered_per_second));
    let middle = runs.len().checked_sub(1)? / 2;
    runs.into_iter().nth(middle)
}

#[derive(Debug, Serialize)]
struct Row {
    case: Case,
    sealane: Figures,
    #[serde(skip_serializing_if = "Option::is_none")]
    peer: Option<Figures>,
    #[serde(skip_serializing_if = "Option::is_none")]
    accepted_ratio: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    delivered_ratio: Option<f64>,
    /// The figures of the build that `--against` names.
    #[serde(skip_serializing_if = "Option::is_none")]
    against: Option<Figures>,
    #[serde(skip_serializing_if = "Option::is_none")]
    against_ratio: Option<Ratio>,
    #[serde(skip_serializing_if = "Option::is_none")]
    scale_out: Option<ScaleOut>,
}

impl Row {
    /// Returns the ratios to the peer as accepted / delivered, or nothing if there was no peer.
    fn ratios(&self) -> String {
        match (self.accepted_ratio, self.delivered_ratio) {
            (Some(a), Some(d)) => format!("{a:.2} / {d:.2}"),
            _ => String::new(),
        }
    }
}

/// The results of all cases of one invocation.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    /// Whether this was a smoke run, whose figures are meaningless.
    smoke: bool,
    cores: usize,
    /// Whether the volumes were encrypted. Those of the case `erasure` always are.
    encryption: bool,
    rows: Vec<Row>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failover: Option<failover::Figures>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) growth: Option<growth::Figures>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) connections: Option<connections::Figures>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) idle: Option<idle::Figures>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) idle_against: Option<idle::Figures>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) waiting: Option<waiting::Figures>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) erasure: Option<erasure::Figures>,
}

impl Report {
    pub(crate) fn new(smoke: bool) -> Self {
        Self {
            smoke,
            cores: std::thread::available_parallelism().map_or(0, Into::into),
            encryption: sealane_tests::cluster::encryption_wanted(),
            rows: Vec::new(),
            failover: None,
            growth: None,
            connections: None,
            idle: None,
            idle_against: None,
            waiting: None,
            erasure: None,
        }
    }

    pub(crate) fn add(&mut self, case: &Case, sealane: Figures, peer: Option<Figures>, against: Option<Figures>) {
        let ratio = |of: fn(&Figures) -> f64| peer.as_ref().map(|p| of(&sealane) / of(p));
        let mut row = Row {
            case: case.clone(),
            accepted_ratio: ratio(|f| f.accepted_per_second),
            delivered_ratio: ratio(|f| f.delivered_per_second),
            against_ratio: against.as_ref().map(|other| Ratio::of(&sealane, other)),
            scale_out: None,
            sealane,
            peer,
            against,
        };
        row.scale_out = self.rows.last().and_then(|last| ScaleOut::of(&row, last));
        self.rows.push(row);
    }

    /// Writes the report to `path` as JSON, and beside it as Markdown.
    pub(crate) fn write(&self, path: &Path) -> Result<()> {
        if let Some(folder) = path.parent() {
            fs::create_dir_all(folder)?;
        }
        fs::write(path, serde_json::to_string_pretty(self)?)?;
        fs::write(path.with_extension("md"), Markdown(self).to_string())?;
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = Table::new();
        table.load_preset(comfy_table::presets::ASCII_MARKDOWN);
        table.set_header([
            "case",
            "accepted/s",
            "delivered/s",
            "dot→250 ms p50/p90/p99/max",
            "dot→sink ms p50/p90/p99/max",
            "CPU-ms/message",
            "messages/sync",
            "written/body byte",
            "peak memory",
            "peer",
            "ratio",
        ]);
        for row in &self.rows {
            let s = &row.sealane;
            let peer = row
                .peer
                .as_ref()
                .map_or_else(String::new, |p| format!("{:.0} / {:.0}", p.accepted_per_second, p.delivered_per_second));
            table.add_row([
                row.case.name.to_owned(),
                format!("{:.0}", s.accepted_per_second),
                format!("{:.0}", s.delivered_per_second),
                s.reply_ms.to_string(),
                s.sink_ms.to_string(),
                format!("{:.2}", s.cpu_per_1000_total),
                format!("{:.1}", s.messages_per_sync),
                format!("{:.2}", s.written_per_body_byte),
                s.largest_memory(),
                peer,
                row.ratios(),
            ]);
        }
        for column in table.column_iter_mut().skip(1) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        if !self.rows.is_empty() {
            writeln!(f, "{table}\n")?;
        }
        self.write_notes(f)
    }
}

impl Report {
    /// Writes the results that have no column in the main table.
    fn write_notes(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        comparison::write(self, f)?;
        if !self.encryption {
            writeln!(f, "(unencrypted volumes, unlike those of a new cluster)")?;
        }
        if self.smoke {
            writeln!(f, "(smoke run: these figures measure nothing)")?;
        }
        for row in &self.rows {
            if let Some(limit) = row.sealane.rsa_limit {
                writeln!(
                    f,
                    "{} cores make {:.0} RSA-2048 signatures a second; `{}` delivers {:.0} % of that",
                    self.cores,
                    limit.signatures_per_second,
                    row.case.name,
                    limit.share * 100.0
                )?;
            }
        }
        for (what, idle) in [("idle", &self.idle), ("the other build, idle", &self.idle_against)] {
            let Some(idle) = idle else { continue };
            let percent = |(name, cores): (&String, &f64)| format!("{name} {:.2}", cores * 100.0);
            let processes: Vec<String> = idle.cores.iter().map(percent).collect();
            writeln!(f, "{what} for {} s, in % of a core: {}", idle.seconds, processes.join(", "))?;
        }
        if let Some(failover) = &self.failover {
            writeln!(
                f,
                "leader killed {} times: longest gap in acceptance {:.0} ms (each: {:.0?})",
                failover.gaps_ms.len(),
                failover.longest_ms(),
                failover.gaps_ms
            )?;
        }
        if let Some(g) = &self.growth {
            writeln!(
                f,
                "3 → 5 → 3 nodes in {:.0} s: {:.0} accepted/s meanwhile, {} of {} delivered, {} lost, {} duplicates",
                g.seconds, g.accepted_per_second, g.delivered, g.accepted, g.lost, g.duplicates
            )?;
        }
        if let Some(c) = &self.connections {
            writeln!(
                f,
                "{} idle connections: {} MiB in the relay; 250 after p99 {:.1} ms beside {} slow ones, \
                 {:.1} ms alone",
                c.idle,
                c.memory >> 20,
                c.p99_ms_beside,
                c.slow,
                c.p99_ms_alone
            )?;
        }
        if let Some(w) = &self.waiting {
            let storage_nodes = w.memory.iter().filter(|(name, _)| !name.starts_with("relay"));
            let slowest = w.answers.values().copied().fold(0.0, f64::max);
            let memory = storage_nodes.map(|(_, m)| *m).max().unwrap_or(0) >> 20;
            writeln!(
                f,
                "{} messages waiting: {:.2} of the acceptance and {:.2} of the delivery rate of an empty queue, 250 \
                 after p99 {:.1} ms ({:.1} with an empty queue); medians of {} runs each, in turn; `sealane queue` \
                 answers in {:.0} ms at most; {:.2} processors taken while idle; {memory} MiB at most in a \
                 control-plane node; all killed: first 250 after {:.1} s, all ready after {:.1} s",
                w.waiting,
                w.accepted_ratio,
                w.delivered_ratio,
                waiting::median(&w.crowded, |f| f.reply_ms.p99),
                waiting::median(&w.empty, |f| f.reply_ms.p99),
                w.empty.len(),
                slowest * 1000.0,
                w.idle_processors,
                w.restart_to_first_250,
                w.restart_to_ready
            )?;
            let slowest = w.searches.values().copied().fold(0.0, f64::max);
            writeln!(
                f,
                "with {} delivered messages too, `sealane message list` answers in {:.0} ms at most",
                w.ended,
                slowest * 1000.0
            )?;
            let p = &w.policy_changes;
            writeln!(
                f,
                "a dry run of the policy takes {:.1} s. With {} documents, \
                 {} cases raise an apply of all from {:.2} to {:.2} s, and of one from {:.2} to {:.2} s",
                p.dry_run, p.documents, p.cases, p.whole_file[0], p.whole_file[1], p.one_document[0], p.one_document[1]
            )?;
        }
        if let Some(erasure) = &self.erasure {
            write!(f, "{erasure}")?;
        }
        Ok(())
    }
}
