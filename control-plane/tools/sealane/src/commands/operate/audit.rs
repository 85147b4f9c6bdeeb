//! `sealane audit`: the log of administrative actions.
use crate::{
    Connection, Output,
    connect::{report_gaps, with_missing_shards},
    output::{date, print, table},
};
use clap::Args;
use serde_json::json;

/// Maximum number of characters in the table's DETAIL column. JSON output is not truncated.
const MAX_DETAIL_CHARS: usize = 100;

#[derive(Args, Debug)]
pub(crate) struct AuditArgs {
    /// Show at most this many of the most recent records.
    #[arg(long, default_value_t = 100)]
    limit: usize,
}

pub(crate) async fn run(args: &AuditArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let trail = connection.cluster().await?.audit_trail(args.limit).await?;
    report_gaps(trail.gaps.as_ref());
    if trail.omitted > 0 {
        eprintln!("earlier records that are not listed: {}; --limit shows more", trail.omitted);
    }
    let all: Vec<_> = trail.records.into_iter().filter_map(|r| Some((r.group, r.entry?))).collect();
    let records = all.iter().map(|(group, e)| {
        json!({ "at": date(e.at_ms), "actor": e.actor, "action": e.action, "detail": e.detail, "group": group })
    });
    let value = json!({ "records": records.collect::<Vec<_>>(), "omitted": trail.omitted });
    let value = with_missing_shards(value, trail.gaps.as_ref());
    print(output, &value, || {
        let mut t = table(&["AT", "WHO", "WHAT", "DETAIL"]);
        for (_, e) in &all {
            let mut detail: String = e.detail.chars().take(MAX_DETAIL_CHARS).collect();
            if detail.len() < e.detail.len() {
                detail.push('…');
            }
            t.add_row([date(e.at_ms), e.actor.clone(), e.action.clone(), detail]);
        }
        t.to_string()
    });
    Ok(())
}
