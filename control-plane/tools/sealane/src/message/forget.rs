//! `sealane message forget`: removes the records of one address.
use crate::{
    Connection, Output,
    connect::{call_error, missing_shards, report_gaps},
    show::print,
};
use anyhow::ensure;
use clap::Args;
use sealane_wire::v1;
use serde_json::json;

/// What the command cannot remove. docs/search.md has the whole list.
const WHAT_STAYS: &str = "The trace log keeps its hashes, which name nobody. Backups, log files, \
    pick-up links and the records of certified delivery are not changed.";

#[derive(Args, Debug)]
pub(crate) struct ForgetArgs {
    /// The whole address, in any letter case. Each alias and extension of it needs a run of its own.
    #[arg(long)]
    address: String,
    /// A note for the audit trail, such as a ticket number. It must not name the address.
    #[arg(long, default_value = "", hide_default_value = true)]
    reason: String,
    /// Only count the records.
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(
    args: ForgetArgs,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    let request = v1::ForgetAddressRequest {
        address: args.address,
        reason: args.reason,
        dry_run: args.dry_run,
    };
    let cluster = connection.cluster().await?;
    let done = cluster.forget_address(&request).await.map_err(call_error)?;
    report_gaps(done.gaps.as_ref());
    let missing = missing_shards(done.gaps.as_ref());
    let value = json!({
        "removed": done.removed, "queued": done.queued, "dryRun": request.dry_run,
        "events": done.events, "shardsMissing": missing,
    });
    print(output, &value, || {
        let mut lines = vec![if request.dry_run {
            format!("Records that would be removed: {}.", done.removed)
        } else {
            format!("Records removed: {}.", done.removed)
        }];
        lines.push(if request.dry_run {
            format!("Events that would be erased: {}.", done.events)
        } else {
            format!("Events erased: {}.", done.events)
        });
        if done.queued > 0 {
            lines.push(format!(
                "Queued messages with this address: {}. They stay. Run this again when they have left the queue.",
                done.queued
            ));
        }
        lines.push(WHAT_STAYS.to_owned());
        lines.join("\n")
    });
    ensure!(
        missing.is_empty(),
        "the missing shards may still have records: run this again when they have a leader"
    );
    Ok(())
}
