//! The report in the form that docs/performance.md has.

use std::fmt;

use super::{Report, Row};

const HEADER: &str = "\
| case | accepted/s | delivered/s | p50 / p90 / p99, ms | CPU-ms a message | written | peak memory of a node | Postfix | ratio |
|---|---|---|---|---|---|---|---|---|";

/// A report as a Markdown table, followed by the figures that have no column.
pub(crate) struct Markdown<'a>(pub(crate) &'a Report);

impl fmt::Display for Markdown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let report = self.0;
        if !report.rows.is_empty() {
            writeln!(f, "{HEADER}")?;
            for row in &report.rows {
                writeln!(f, "| {} |", cells(row).join(" | "))?;
            }
            writeln!(f)?;
        }
        report.write_notes(f)
    }
}

fn cells(row: &Row) -> [String; 9] {
    let name = row.case.name;
    let figures = &row.sealane;
    let differences = row.case.differences().join(", ");
    let reply = figures.reply_ms;
    let latencies = [reply.p50, reply.p90, reply.p99].map(milliseconds);
    let peer = row.peer.as_ref().map(|peer| {
        let rates = [peer.accepted_per_second, peer.delivered_per_second];
        rates.map(grouped).join(" / ")
    });
    [
        if differences.is_empty() { format!("`{name}`") } else { format!("`{name}`: {differences}") },
        grouped(figures.accepted_per_second),
        grouped(figures.delivered_per_second),
        latencies.join(" / "),
        format!("{:.2}", figures.cpu_per_1000_total),
        format!("{:.2}", figures.written_per_body_byte),
        figures.largest_memory(),
        peer.unwrap_or_default(),
        row.ratios(),
    ]
}

/// Formats a latency, with a decimal only if it is short.
fn milliseconds(value: f64) -> String {
    if value < 10.0 { format!("{value:.1}") } else { grouped(value) }
}

/// Rounds a positive number, and separates its thousands with commas.
fn grouped(value: f64) -> String {
    let mut text = format!("{value:.0}");
    for at in (1..text.len().saturating_sub(2)).rev().step_by(3) {
        text.insert(at, ',');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_are_separated() {
        assert_eq!(
            [7.0, 999.4, 999.6, 123_456.0, 1_234_567.0].map(grouped),
            ["7", "999", "1,000", "123,456", "1,234,567"]
        );
    }
}
