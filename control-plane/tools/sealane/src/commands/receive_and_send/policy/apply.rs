//! `policy apply`.
use super::{
    current,
    files::{Files, origin},
    replay, wait,
};
use crate::{Connection, Output, connect::call_error, prompt};
use anyhow::ensure;
use clap::Args;
use sealane_admin_client::policy::{self, Draft, replay::Replay};
use sealane_policy::{describe_change, document_key, unknown_submitters};
use sealane_wire::v1;
use serde_json::{Value, json};
use std::{fmt::Display, io::Write};

#[derive(Args, Debug)]
#[command(group(clap::ArgGroup::new("change").args(["paths", "file", "remove"]).required(true).multiple(true)))]
pub(crate) struct ApplyArgs {
    #[command(flatten)]
    files: Files,
    /// Show what would change, and what that would have done to recent mail, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Refuse unless the policy is at this revision. 0 accepts any revision.
    #[arg(long, default_value_t = 0)]
    expected_revision: u64,
    /// Remove a document, as Kind/name; may be repeated.
    #[arg(long, value_parser = sealane_policy::parse_key)]
    remove: Vec<String>,
    /// Also remove the documents that these files once brought and now lack. Expectations, and documents that another file
    /// or the operator has brought since, stay.
    #[arg(long)]
    prune: bool,
    /// Do not ask before undoing what a command has changed since the file was last applied.
    #[arg(long)]
    yes: bool,
    /// Wait until all connected relays use the new policy. After a minute, fail and list those that
    /// do not.
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
}

/// Replaces the passwords of a draft with verifiers, and checks its size.
async fn documents(connection: &Connection, draft: Draft) -> anyhow::Result<Vec<v1::Document>> {
    let mut stored = Vec::new();
    if draft.has_passwords() {
        stored = current(connection).await?.documents;
        let replaced = policy::replaced_verifiers(&connection.entries()?).await;
        stored.extend(replaced.map_err(call_error)?);
    }
    Ok(draft.into_documents(&stored)?)
}

pub(crate) async fn send(
    connection: &Connection,
    request: v1::PolicyApplyRequest,
) -> anyhow::Result<v1::PolicyApplyReply> {
    let entries = connection.entries()?;
    policy::apply(&entries, request).await.map_err(call_error)
}

pub(super) async fn run(args: ApplyArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let (mut drafts, mut files) = (Vec::new(), Vec::new());
    for (name, text) in args.files.read()? {
        let draft = Draft::parse(&text, &name)?;
        files.extend(origin(&name, draft.documents()));
        drafts.push(draft);
    }
    let (mut warnings, documents) = match Draft::join(drafts)? {
        Some(draft) => (draft.warnings(), documents(connection, draft).await?),
        None => Default::default(),
    };
    // The file may be only a part of the policy.
    let may_be_answered = warnings.iter().any(|text| text.starts_with("Protection/"));
    if may_be_answered || !unknown_submitters(&documents, &[]).is_empty() {
        let mut stored = current(connection).await?.documents;
        warnings.extend(unknown_submitters(&documents, &stored));
        stored.retain(|document| !args.remove.contains(&document_key(document)));
        let answered = policy::answered_warnings(&documents, stored);
        warnings.retain(|text| !answered.contains(text));
    }
    let request = v1::PolicyApplyRequest {
        documents,
        expected_revision: args.expected_revision,
        dry_run: args.dry_run,
        remove: args.remove.clone(),
        files,
        folders: args.files.folders(),
        prune: args.prune,
        ..Default::default()
    };
    let asks = !args.dry_run && !args.yes && !request.files.is_empty() && prompt::has_terminal();
    if asks {
        let preview = send(connection, v1::PolicyApplyRequest { dry_run: true, ..request.clone() }).await?;
        warn(undone(&preview));
        ensure!(preview.undone.is_empty() || prompt::agrees("Apply it all the same?")?, "nothing was applied");
    }
    let has_files = !request.files.is_empty();
    let previewed = args.dry_run.then(|| request.clone());
    let reply = send(connection, request).await?;
    warn(warnings);
    warn(undone(&reply).filter(|_| !asks));
    warn(reply.left_over.iter().map(|key| left_over(key)));
    if args.prune && !(has_files && reply.knows_files) {
        let need = if has_files { "cluster version 19" } else { "a file, and not standard input" };
        warn([format!("nothing was pruned: that needs {need}")]);
    }
    let has_changes = [&reply.created, &reply.updated, &reply.removed].iter().any(|keys| !keys.is_empty());
    let replayed = match previewed.filter(|_| has_changes) {
        Some(request) => {
            replay::run(connection, &v1::PolicyApplyRequest { remove: reply.removed.clone(), ..request }).await
        }
        None => None,
    };
    let missing: Vec<String> = args.remove.into_iter().filter(|k| !reply.removed.contains(k)).collect();
    print_result(&reply, args.dry_run, &missing, replayed.as_ref(), output);
    if args.wait {
        wait::until_in_force(connection, reply.revision).await?;
    }
    Ok(())
}

/// Describes each document in which an apply undoes a later change.
fn undone(reply: &v1::PolicyApplyReply) -> impl Iterator<Item = String> {
    reply.undone.iter().map(|key| {
        let fields = reply.changes.iter().filter(|change| change.document == *key);
        let fields: String = fields.map(|change| format!("\n  {}", describe_change(change))).collect();
        format!(
            "{key} has been changed or removed since this file was last applied, and the file undoes that. \
             sealane policy history shows by whom{fields}"
        )
    })
}

fn left_over(key: &str) -> String {
    let option = if key.starts_with("Expectation/") { format!("--remove {key}") } else { "--prune".to_owned() };
    format!("{key} is no longer in its file, and stays in force. To remove it, add {option}")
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
    replayed: Option<&Replay>,
    output: Output,
) {
    warn(&reply.warnings);
    if output == Output::Json {
        let mut value = as_json(reply);
        value["warnings"] = json!(reply.warnings);
        value["dryRun"] = json!(dry_run);
        value["missing"] = json!(missing);
        if dry_run {
            value["replay"] = replayed.map_or(Value::Null, replay::as_json);
        }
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
    if let Some(replayed) = replayed.filter(|replayed| replayed.recipients > 0) {
        say!("{}", replay::text(replayed));
    }
    say!("revision {}", reply.revision);
}

/// Returns the changes of an apply as JSON.
pub(super) fn as_json(reply: &v1::PolicyApplyReply) -> Value {
    let change = |c: &v1::PolicyFieldChange| {
        json!({
            "document": c.document,
            "field": c.field,
            "old": c.old,
            "new": c.new,
            "items": c.items,
        })
    };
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
    reply.changes.iter().for_each(|c| say!("{}", describe_change(c)));
    if reply.more_updated > 0 {
        say!("and fields of {} more documents", reply.more_updated);
    }
}
