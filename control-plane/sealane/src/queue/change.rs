//! The queue commands that change messages: hold, release, retry, return and delete.
use super::Selection;
use crate::{
    Connection, Output,
    connect::{call_error, report_gaps},
    show::print,
};
use anyhow::{Context, bail};
use sealane_admin::{self as admin, Cluster};
use sealane_wire::v1::{self, admin_client::AdminClient, change_messages_request::Action};
use serde_json::json;
use std::io::{BufRead, IsTerminal, Write};
use tonic::{Code, Response};

#[derive(Debug)]
pub(super) struct Change {
    pub(super) action: Action,
    pub(super) which: Selection,
    pub(super) reason: String,
    /// Whether mail that arrives later is held too.
    pub(super) new: bool,
    /// Whether to ask for confirmation.
    pub(super) confirm_first: bool,
}

impl Change {
    pub(super) async fn run(self, connection: &Connection, output: Output) -> anyhow::Result<()> {
        let destination = self.which.destination.clone().unwrap_or_default();
        let destination = destination.trim_end_matches('.').to_ascii_lowercase();
        let all = self.which.all || !destination.is_empty();
        let mut held = Vec::new();
        if self.new || (all && self.action == Action::Release) {
            held = self.hold_destination(connection, &destination).await?;
        }
        let cluster = connection.cluster().await?;
        let change = admin::Change {
            action: self.action,
            reason: self.reason.clone(),
            destination: destination.clone(),
        };
        let selection = if self.new {
            // Holding the destination already covers its queued messages.
            admin::Selection::default()
        } else if all {
            cluster.select(&change).await?
        } else {
            admin::Selection::of_ids(&self.which.ids)?
        };
        report_gaps(Some(&selection.gaps));
        if self.confirm_first {
            confirm(&selection)?;
        }
        let done = apply(&cluster, &change, &selection).await?;
        let value = json!({
            "changed": done.changed, "missing": done.missing, "delivering": done.delivering, "destinations": held,
            "shardsMissing": selection.gaps.missing_shards,
        });
        print(output, &value, || {
            self.format_result(&done, &held, &destination)
        });
        Ok(())
    }

    /// Sets or releases the hold on a destination, and returns the destinations that changed.
    /// Releasing with an empty `destination` releases all of them.
    async fn hold_destination(
        &self,
        connection: &Connection,
        destination: &str,
    ) -> anyhow::Result<Vec<String>> {
        let releases = self.action == Action::Release;
        let request = v1::HoldDestinationRequest {
            destination: destination.to_owned(),
            reason: self.reason.clone(),
        };
        let reply = connection.first(|c| {
            let request = request.clone();
            async move {
                match AdminClient::new(c).hold_destination(request).await {
                    // An older control plane cannot hold destinations, so there is nothing to
                    // release.
                    Err(s)
                        if releases
                            && matches!(s.code(), Code::Unimplemented | Code::PermissionDenied) =>
                    {
                        Ok(Response::new(v1::HoldDestinationReply::default()))
                    }
                    answer => answer,
                }
            }
        });
        Ok(reply.await?.changed)
    }

    /// Formats the result as text.
    fn format_result(
        &self,
        done: &v1::ChangeMessagesReply,
        held: &[String],
        destination: &str,
    ) -> String {
        let verb = match self.action {
            Action::Hold => "held",
            Action::Release => "released",
            Action::Retry => "due now",
            Action::Delete => "deleted",
            Action::Return | Action::Unspecified => "returned",
        };
        let each = |ids: &[String], what: &str| -> Vec<String> {
            ids.iter().map(|id| format!("{id}  {what}")).collect()
        };
        let mut lines = match (self.action, self.new) {
            (Action::Release, _) => each(held, "is not held any more"),
            _ if self.new => vec![format!(
                "All mail for {destination} is held, until: sealane queue release --destination {destination}"
            )],
            _ => Vec::new(),
        };
        lines.extend(each(&done.changed, verb));
        let missing = if destination.is_empty() {
            "not in the queue"
        } else {
            "has no pending recipient in that domain"
        };
        lines.extend(each(&done.missing, missing));
        lines.extend(each(
            &done.delivering,
            "is being delivered: try again in a moment",
        ));
        if !lines.is_empty() {
            return lines.join("\n");
        }
        let kind = match self.action {
            Action::Release => "held",
            Action::Retry => "deferred",
            _ => "waiting",
        };
        let scope = match destination {
            "" => String::new(),
            name => format!(" for {name}"),
        };
        format!(
            "Nothing to do: there is no {kind} mail{scope}. `sealane queue summary` shows what waits where."
        )
    }
}

async fn apply(
    cluster: &Cluster,
    change: &admin::Change,
    selection: &admin::Selection,
) -> anyhow::Result<v1::ChangeMessagesReply> {
    let mut done = v1::ChangeMessagesReply::default();
    for batch in selection.batches() {
        let reply = cluster.change(change, &batch).await.map_err(call_error);
        let reply = match done.changed.len() {
            0 => reply?,
            before => reply.with_context(|| {
                let number = selection.ids().count();
                format!("{before} of {number} messages were changed; run it again for the others")
            })?,
        };
        done.changed.extend(reply.changed);
        done.missing.extend(reply.missing);
        done.delivering.extend(reply.delivering);
    }
    Ok(done)
}

fn confirm(selection: &admin::Selection) -> anyhow::Result<()> {
    let what = match (selection.ids().next(), selection.ids().count()) {
        (None, _) => return Ok(()),
        (Some(one), 1) => format!("message {one}"),
        (_, number) => format!("{number} messages"),
    };
    if !std::io::stdin().is_terminal() {
        bail!("cannot ask for confirmation without a terminal: add --yes");
    }
    eprint!("Delete {what}, and tell neither senders nor recipients? [yes/no] ");
    std::io::stderr().flush()?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    if answer.trim() != "yes" {
        bail!("nothing was deleted");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(action: Action) -> Change {
        Change {
            action,
            which: Selection {
                ids: Vec::new(),
                destination: None,
                all: true,
            },
            reason: String::new(),
            new: false,
            confirm_first: false,
        }
    }

    #[test]
    fn a_domain_without_mail_is_named() {
        let done = v1::ChangeMessagesReply::default();
        let format_result = change(Action::Retry).format_result(&done, &[], "partnr.example");
        assert!(
            format_result.contains("no deferred mail for partnr.example"),
            "{format_result}"
        );
    }
}
