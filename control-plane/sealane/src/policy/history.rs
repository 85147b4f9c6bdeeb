//! `policy history`, `show`, `diff` and `rollback`.
use super::{
    apply::{as_json, print as print_changes, print_result},
    client, current,
};
use crate::{
    Connection, Output,
    show::{date, print, table},
};
use anyhow::{bail, ensure};
use clap::Args;
use sealane_policy::{MAX_POLICY, compare, hide_verifiers};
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

/// Summarizes a change, such as `created Domain/a.example, Domain/b.example; and 3 more`.
fn what(change: &v1::PolicyChange) -> String {
    let kinds = [
        ("created", &change.created),
        ("updated", &change.updated),
        ("removed", &change.removed),
    ];
    let named: usize = kinds.iter().map(|(_, keys)| keys.len()).sum();
    let some = kinds.iter().filter(|(_, keys)| !keys.is_empty());
    let mut parts: Vec<String> = some
        .map(|(kind, keys)| format!("{kind} {}", keys.join(", ")))
        .collect();
    let all = usize::try_from(change.documents).unwrap_or(usize::MAX);
    if all > named {
        parts.push(format!("and {} more", all - named));
    }
    let parts = parts.join("; ");
    match change.reason.as_str() {
        "" => parts,
        reason => format!("{reason}: {parts}"),
    }
}

pub(super) async fn list(
    connection: &Connection,
    limit: u32,
    output: Output,
) -> anyhow::Result<()> {
    ensure!(limit > 0, "--limit: 0 would show nothing");
    let request = v1::PolicyHistoryRequest { before: 0, limit };
    let reply = connection
        .first(|c| async move { client(c).history(request).await })
        .await?;
    let value = json!({ "oldest": reply.oldest, "changes": reply.changes.iter().map(|c| json!({
        "revision": c.revision, "at": date(c.at_ms), "actor": c.actor, "reason": c.reason,
        "created": c.created, "updated": c.updated, "removed": c.removed, "documents": c.documents,
    })).collect::<Vec<_>>() });
    print(output, &value, || {
        let mut t = table(&["REVISION", "AT", "WHO", "WHAT"]);
        for c in &reply.changes {
            t.add_row([
                c.revision.to_string(),
                date(c.at_ms),
                c.actor.clone(),
                what(c),
            ]);
        }
        format!("{t}\nrevisions from {} on can be shown", reply.oldest)
    });
    Ok(())
}

/// Fetches a revision of the policy, without the secrets that the caller's role may not see.
pub(super) async fn revision(
    connection: &Connection,
    revision: u64,
) -> anyhow::Result<v1::PolicySet> {
    let request = v1::PolicyRevisionRequest { revision };
    connection
        .first_with(MAX_POLICY, |c| async move {
            client(c).get_revision(request).await
        })
        .await
}

pub(super) async fn show(
    connection: &Connection,
    number: u64,
    requested_output: Option<Output>,
) -> anyhow::Result<()> {
    let mut set = revision(connection, number).await?;
    hide_verifiers(&mut set.documents);
    super::show(&set, requested_output);
    Ok(())
}

pub(super) async fn diff(
    connection: &Connection,
    old: u64,
    new: Option<u64>,
    output: Output,
) -> anyhow::Result<()> {
    let old = revision(connection, old).await?;
    let new = match new {
        Some(new) => revision(connection, new).await?,
        None => current(connection).await?,
    };
    let mut reply = v1::PolicyApplyReply {
        revision: new.revision,
        ..compare(&old.documents, &new.documents)
    };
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

pub(super) async fn rollback(
    args: &RollbackArgs,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    let send = |expected_revision, dry_run| {
        let request = v1::PolicyRollbackRequest {
            revision: args.revision,
            expected_revision,
            dry_run,
        };
        connection.first_with(MAX_POLICY, move |c| async move {
            client(c).rollback(request).await
        })
    };
    let mut reply = send(0, true).await?;
    if !args.dry_run {
        if !args.yes {
            print_changes(&reply, true);
            confirm(args.revision)?;
        }
        // Pass the previewed revision, so that the rollback fails if the policy has changed since.
        reply = send(reply.revision, false).await?;
    }
    print_result(&reply, args.dry_run, &[], output);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_summarized_in_one_line() {
        let mut change = v1::PolicyChange {
            created: vec!["Domain/a".into(), "Domain/b".into()],
            removed: vec!["Domain/c".into()],
            documents: 3,
            ..Default::default()
        };
        assert_eq!(
            what(&change),
            "created Domain/a, Domain/b; removed Domain/c"
        );
        change.documents = 9;
        change.reason = "back to revision 7".into();
        assert_eq!(
            what(&change),
            "back to revision 7: created Domain/a, Domain/b; removed Domain/c; and 6 more"
        );
    }
}
