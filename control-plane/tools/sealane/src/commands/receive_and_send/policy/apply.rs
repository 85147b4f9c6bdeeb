//! `policy apply`.
use super::{current, expiring, wait};
use crate::{Connection, Output, connect::call_error};
use anyhow::Context;
use clap::Args;
use sealane_admin_client::policy::{self, Draft};
use sealane_policy::{describe_change, unknown_submitters};
use sealane_wire::v1;
use serde_json::{Value, json};
use std::{
    fmt::Display,
    io::{Read, Write},
};

#[derive(Args, Debug)]
pub(crate) struct ApplyArgs {
    /// The YAML file with the documents; - is standard input. Optional with --remove.
    #[arg(short, long, required_unless_present = "remove")]
    file: Option<String>,
    /// Show what would change, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Refuse unless the policy is at this revision. 0 accepts any revision.
    #[arg(long, default_value_t = 0)]
    expected_revision: u64,
    /// Remove a document, as Kind/name; may be repeated.
    #[arg(long, value_parser = sealane_policy::parse_key)]
    remove: Vec<String>,
    /// Wait until all connected relays use the new policy. After a minute, fail and list those that
    /// do not.
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
}

/// Reads a file, or standard input for "-".
pub(super) fn read(file: &str) -> anyhow::Result<Vec<u8>> {
    let mut text = Vec::new();
    if file == "-" {
        std::io::stdin().read_to_end(&mut text)?;
    } else {
        text = std::fs::read(file).with_context(|| file.to_owned())?;
    }
    Ok(text)
}

/// Parses a policy file, replaces its passwords with verifiers, and checks its size.
async fn documents(
    connection: &Connection,
    text: &[u8],
    file: &str,
) -> anyhow::Result<Vec<v1::Document>> {
    let draft = Draft::parse(text, file)?;
    let mut stored = Vec::new();
    if draft.has_passwords() {
        stored = current(connection).await?.documents;
        let replaced = policy::replaced_verifiers(&connection.entries()?).await;
        stored.extend(replaced.map_err(call_error)?);
    }
    Ok(draft.into_documents(&stored)?)
}

/// Returns the warnings about the documents of a file, which are valid but probably a mistake.
pub(super) fn warnings(documents: &[v1::Document]) -> Vec<String> {
    let mut all = sealane_policy::hints(documents);
    all.extend(expiring(documents));
    all.extend(documents.iter().flat_map(sealane_policy_check::warnings));
    all.extend(sealane_policy_check::copy_warnings(
        documents,
        crate::output::now_ms() / 1000,
    ));
    all
}

pub(crate) async fn send(
    connection: &Connection,
    request: v1::PolicyApplyRequest,
) -> anyhow::Result<v1::PolicyApplyReply> {
    let entries = connection.entries()?;
    policy::apply(&entries, request).await.map_err(call_error)
}

pub(super) async fn run(
    args: ApplyArgs,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    let documents = match &args.file {
        Some(file) => documents(connection, &read(file)?, file).await?,
        None => Vec::new(),
    };
    let mut warnings = warnings(&documents);
    // The file may be only a part of the policy.
    if !unknown_submitters(&documents, &[]).is_empty() {
        let stored = current(connection).await?.documents;
        warnings.extend(unknown_submitters(&documents, &stored));
    }
    let request = v1::PolicyApplyRequest {
        documents,
        expected_revision: args.expected_revision,
        dry_run: args.dry_run,
        remove: args.remove.clone(),
        ..Default::default()
    };
    let reply = send(connection, request).await?;
    warn(warnings);
    let missing = args.remove.into_iter();
    let missing: Vec<String> = missing.filter(|k| !reply.removed.contains(k)).collect();
    print_result(&reply, args.dry_run, &missing, output);
    if args.wait {
        wait::until_in_force(connection, reply.revision).await?;
    }
    Ok(())
}

/// Prints warnings about a change that the cluster has accepted. A closed standard error must
/// therefore not fail the command.
pub(crate) fn warn(warnings: impl IntoIterator<Item = impl Display>) {
    for warning in warnings {
        let _ = writeln!(std::io::stderr(), "sealane: {warning}");
    }
}

/// Prints the result of an apply. `missing` lists the documents that `--remove` named but that were
/// not removed.
pub(super) fn print_result(
    reply: &v1::PolicyApplyReply,
    dry_run: bool,
    missing: &[String],
    output: Output,
) {
    warn(&reply.warnings);
    if output == Output::Json {
        let mut value = as_json(reply);
        value["warnings"] = json!(reply.warnings);
        value["dryRun"] = json!(dry_run);
        value["missing"] = json!(missing);
        say!("{value}");
        return;
    }
    print(reply, dry_run);
    let named = [&reply.created, &reply.updated, &reply.unchanged];
    for key in missing {
        if named.iter().any(|keys| keys.contains(key)) {
            say!("{key} is in the file: not removed");
        } else {
            say!("{key} is not there: nothing to remove");
        }
    }
    say!("revision {}", reply.revision);
}

/// Returns the changes of an apply as JSON.
pub(super) fn as_json(reply: &v1::PolicyApplyReply) -> Value {
    let change = |c: &v1::PolicyFieldChange| json!({ "document": c.document, "field": c.field, "old": c.old, "new": c.new, "items": c.items });
    json!({
        "revision": reply.revision, "created": reply.created, "updated": reply.updated,
        "removed": reply.removed, "unchanged": reply.unchanged,
        "changes": reply.changes.iter().map(change).collect::<Vec<_>>(),
        "moreUpdated": reply.more_updated,
    })
}

/// Prints the changes of an apply as text.
pub(super) fn print(reply: &v1::PolicyApplyReply, dry_run: bool) {
    let verb = if dry_run { "would be " } else { "" };
    for (what, keys) in [
        ("created", &reply.created),
        ("updated", &reply.updated),
        ("removed", &reply.removed),
        ("unchanged", &reply.unchanged),
    ] {
        keys.iter().for_each(|k| say!("{k} {verb}{what}"));
    }
    reply
        .changes
        .iter()
        .for_each(|c| say!("{}", describe_change(c)));
    if reply.more_updated > 0 {
        say!("and fields of {} more documents", reply.more_updated);
    }
}
