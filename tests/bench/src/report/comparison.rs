//! The tables that compare Sealane with itself: one build with another, and few limited processes
//! with twice as many. They are valid Markdown.

use std::fmt;

use comfy_table::Table;
use serde::Serialize;

use super::{Figures, Report, Row};
use crate::cases::Tier;

/// The rates of one run, divided by those of another.
#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct Ratio {
    accepted: f64,
    delivered: f64,
}

impl Ratio {
    pub(super) fn of(run: &Figures, baseline: &Figures) -> Self {
        Self {
            accepted: run.accepted_per_second / baseline.accepted_per_second,
            delivered: run.delivered_per_second / baseline.delivered_per_second,
        }
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.2} / {:.2}", self.accepted, self.delivered)
    }
}

/// What each build gains over the case with fewer limited processes.
#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct ScaleOut {
    baseline: &'static str,
    sealane: Ratio,
    #[serde(skip_serializing_if = "Option::is_none")]
    against: Option<Ratio>,
}

impl ScaleOut {
    /// Returns `None` unless `baseline` limits the same tier as `row`, and has fewer processes.
    pub(super) fn of(row: &Row, baseline: &Row) -> Option<Self> {
        let tier = row.case.limited?;
        let is_smaller =
            baseline.case.limited == Some(tier) && baseline.case.processes(tier) < row.case.processes(tier);
        let others = row.against.as_ref().zip(baseline.against.as_ref());
        is_smaller.then(|| Self {
            baseline: baseline.case.name,
            sealane: Ratio::of(&row.sealane, &baseline.sealane),
            against: others.map(|(more, fewer)| Ratio::of(more, fewer)),
        })
    }
}

/// Writes each of the two tables that has rows.
pub(super) fn write(report: &Report, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let mut builds = Vec::new();
    let mut limited = Vec::new();
    for row in &report.rows {
        let name = format!("`{}`", row.case.name);
        let other_name = format!("{name}, other build");
        if let Some(other) = &row.against {
            builds.push(cells(&name, &row.sealane, row.against_ratio));
            builds.push(cells(&other_name, other, None));
        }
        if row.case.limited.is_some() {
            let gain = row.scale_out.map(|gains| gains.sealane);
            limited.push(cells_with_quotas(&name, &row.sealane, gain));
            if let Some(other) = &row.against {
                let gain = row.scale_out.and_then(|gains| gains.against);
                limited.push(cells_with_quotas(&other_name, other, gain));
            }
        }
    }
    write_table(f, &["ratio to the other build"], builds)?;
    write_table(f, &["ratio to half as many", "quota used, %"], limited)
}

fn write_table(f: &mut fmt::Formatter<'_>, last_headings: &[&str], rows: Vec<Vec<String>>) -> fmt::Result {
    if rows.is_empty() {
        return Ok(());
    }
    let mut headings =
        vec!["case", "accepted/s", "delivered/s", "control plane, CPU-ms", "relay nodes, CPU-ms", "messages a sync"];
    headings.extend_from_slice(last_headings);
    let mut table = Table::new();
    table.load_preset(comfy_table::presets::ASCII_MARKDOWN);
    table.set_header(headings);
    for row in rows {
        table.add_row(row);
    }
    writeln!(f, "{table}\n")
}

fn cells(name: &str, run: &Figures, ratio: Option<Ratio>) -> Vec<String> {
    let cpu = |tier: Tier| {
        let processes = run.cpu_per_1000.iter().filter(|(name, _)| tier.has(name));
        format!("{:.2}", processes.map(|(_, ms)| *ms).sum::<f64>())
    };
    vec![
        name.to_owned(),
        format!("{:.0}", run.accepted_per_second),
        format!("{:.0}", run.delivered_per_second),
        cpu(Tier::ControlPlane),
        cpu(Tier::Relays),
        format!("{:.1}", run.messages_per_sync),
        ratio.map(|ratio| ratio.to_string()).unwrap_or_default(),
    ]
}

fn cells_with_quotas(name: &str, run: &Figures, ratio: Option<Ratio>) -> Vec<String> {
    let percent = |share: &f64| format!("{:.0}", share * 100.0);
    let used: Vec<String> = run.quota_used.values().map(percent).collect();
    let mut row = cells(name, run, ratio);
    row.push(used.join(", "));
    row
}
