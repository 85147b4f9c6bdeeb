//! `sealane message forget`: removes the records of one address.
use crate::{
    Connection, Output,
    commands::receive_and_send::policy::apply::warn,
    connect::{call_error, missing_shards, report_gaps, with_missing_shards},
    output::print,
};
use anyhow::ensure;
use clap::Args;
use sealane_wire::v1;
use serde_json::json;

/// What the command cannot remove. docs/search.md has the whole list.
const WHAT_STAYS: &str = "The trace log keeps its hashes, which name nobody. Backups and log files \
    are not changed.";
/// What a cluster with an older node does differently.
const NEEDS_UPGRADE: &str = "A control-plane node runs an older version, so records go whole, also \
    for their other recipients. The address may remain in pick-up links, in the records of \
    certified delivery, in `tls refused` and in texts about other people's mail. Run this again \
    when all nodes are upgraded.";
/// What follows if the cluster no longer knows that the address has had a key.
const ENDS_ENCRYPTION: &str = "forgetting this address also removes any learnt certificate or block of one, and any \
    record that it has had a key. Mail to it may then leave unencrypted, even under neverDowngrade, unless the \
    policy requires encryption";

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

pub(super) async fn run(args: ForgetArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let request = v1::ForgetAddressRequest { address: args.address, reason: args.reason, dry_run: args.dry_run };
    let cluster = connection.cluster().await?;
    let has_no_key = cluster.learnt_keys(&request.address).await.is_ok_and(|keys| keys.is_empty());
    let done = cluster.forget_address(&request).await.map_err(call_error)?;
    report_gaps(done.gaps.as_ref());
    let missing = missing_shards(done.gaps.as_ref());
    let details = done.details.unwrap_or_default();
    let value = json!({
        "removed": done.removed, "queued": done.queued, "dryRun": request.dry_run,
        "events": done.events,
        "keptForOthers": details.shared, "mentions": details.mentions,
        "letters": details.letters, "openLetters": details.open_letters,
        "tlsClients": details.tls_clients, "needsUpgrade": details.needs_upgrade,
    });
    let value = with_missing_shards(value, done.gaps.as_ref());
    print(output, &value, || text(&done, request.dry_run));
    warn((!has_no_key).then_some(ENDS_ENCRYPTION));
    ensure!(missing.is_empty(), "the missing shards may still have records: run this again when they have a leader");
    Ok(())
}

fn text(done: &v1::ForgottenRecords, is_dry_run: bool) -> String {
    let details = done.details.unwrap_or_default();
    let would = if is_dry_run { "that would be " } else { "" };
    let mut lines = vec![format!("Records {would}removed: {}.", done.removed)];
    if details.shared > 0 {
        let shared = details.shared;
        lines.push(format!("Of these, messages whose other recipients keep their part and their proofs: {shared}."));
    }
    lines.push(format!("Events {would}erased: {}.", done.events));
    for (what, count) in [
        ("Certified records and pick-up links", details.letters),
        ("Senders in `tls refused`", details.tls_clients),
        ("Mentions in other people's mail", details.mentions),
    ] {
        lines.extend((count > 0).then(|| format!("{what} {would}removed: {count}.")));
    }
    if done.queued > 0 {
        lines.push(format!(
            "Queued messages with this address: {}. They stay. Run this again when they have left the queue.",
            done.queued
        ));
    }
    if details.open_letters > 0 {
        lines.push(format!(
            "Certified records and pick-up links that are still in use: {}. They stay. \
             Run this again when their messages have left the queue.",
            details.open_letters
        ));
    }
    lines.extend(details.needs_upgrade.then(|| NEEDS_UPGRADE.to_owned()));
    lines.push(WHAT_STAYS.to_owned());
    lines.join("\n")
}
