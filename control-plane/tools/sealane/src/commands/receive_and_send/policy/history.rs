//! `policy history`, `show`, `diff` and `rollback`.
use super::apply::{as_json, print as print_changes, print_result};
use crate::{
    Connection, Output,
    connect::call_error,
    output::{date, print, table},
};
use anyhow::{bail, ensure};
use clap::Args;
use sealane_admin_client::policy::history;
use sealane_policy::hide_verifiers;
use sealane_wire::v1;
use serde_json::json;
use std::io::{BufRead, IsTerminal, Write};

#[derive(Args, Debug)]
pub(crate) struct RollbackArgs {
    /// A revision number from `policy history`.
    revision: u64,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Show what would change, without changing anything.
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn list(connection: &Connection, limit: u32, output: Output) -> anyhow::Result<()> {
    ensure!(limit > 0, "--limit: 0 would show nothing");
    let entries = connection.entries()?;
    let reply = history::list(&entries, 0, limit).await;
    let reply = reply.map_err(call_error)?;
    let value = json!({ "oldest": reply.oldest, "changes": reply.changes.iter().map(|c| json!({
        "revision": c.revision, "at": date(c.at_ms), "actor": c.actor, "reason": c.reason,
        "created": c.created, "updated": c.updated, "removed": c.removed, "documents": c.documents,
    })).collect::<Vec<_>>() });
    print(output, &value, || {
        let mut t = table(&["REVISION", "AT", "WHO", "WHAT"]);
        for c in &reply.changes {
            t.add_row([c.revision.to_string(), date(c.at_ms), c.actor.clone(), history::summarize(c)]);
        }
        format!("{t}\nrevisions from {} on can be shown", reply.oldest)
    });
    Ok(())
}

/// Fetches a revision of the policy, without the secrets that the caller's role may not see.
pub(super) async fn revision(connection: &Connection, revision: u64) -> anyhow::Result<v1::PolicySet> {
    let entries = connection.entries()?;
    let set = history::revision(&entries, revision).await;
    set.map_err(call_error)
}

pub(super) async fn show(connection: &Connection, number: u64, requested_output: Option<Output>) -> anyhow::Result<()> {
    let mut set = revision(connection, number).await?;
    hide_verifiers(&mut set.documents);
    super::show(&set, requested_output);
    Ok(())
}

pub(super) async fn diff(connection: &Connection, old: u64, new: Option<u64>, output: Output) -> anyhow::Result<()> {
    let entries = connection.entries()?;
    let diff = history::diff(&entries, old, new).await;
    let history::Diff { old, new, changes: mut reply } = diff.map_err(call_error)?;
    if output == Output::Json {
        let mut value = as_json(&reply);
        value["from"] = json!(old.revision);
        say!("{value}");
        return Ok(());
    }
    reply.unchanged.clear();
    print_changes(&reply, false);
    say!("from revision {} to {}", old.revision, new.revision);
    Ok(())
}

pub(super) async fn rollback(args: &RollbackArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let send = |expected_revision, dry_run| async move {
        let request = v1::PolicyRollbackRequest { revision: args.revision, expected_revision, dry_run };
        let entries = connection.entries()?;
        let reply = history::rollback(&entries, request).await;
        reply.map_err(call_error)
    };
    let mut reply = send(0, true).await?;
    if !args.dry_run {
        if !args.yes {
            print_changes(&reply, true);
            super::apply::warn(&reply.warnings);
            confirm(args.revision)?;
        }
        // Pass the previewed revision, so that the rollback fails if the policy has changed since.
        reply = send(reply.revision, false).await?;
    }
    print_result(&reply, args.dry_run, &[], None, output);
    Ok(())
}

fn confirm(revision: u64) -> anyhow::Result<()> {
    if !std::io::stdin().is_terminal() {
        bail!("cannot ask for confirmation without a terminal: add --yes");
    }
    eprint!("Back to revision {revision}? [yes/no] ");
    std::io::stderr().flush()?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    ensure!(answer.trim() == "yes", "nothing is changed");
    Ok(())
}
