//! The queue commands that change messages: hold, release, retry, return and delete.
use super::{
    Selection,
    list::{MAX_PAGE_SIZE, find},
};
use crate::{Connection, Output, connect::first_of, show::print, states::RecipientState};
use anyhow::{Context, bail};
use sealane_types::MessageId;
use sealane_wire::{
    domain_of,
    v1::{
        self, admin_client::AdminClient, change_messages_request::Action, queued_recipient::Reason,
    },
};
use serde_json::json;
use std::{
    collections::BTreeMap,
    io::{BufRead, IsTerminal, Write},
};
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
        let ids: Vec<(String, bool)> = if self.new {
            // Holding the destination already covers its queued messages.
            Vec::new()
        } else if all {
            let filter = v1::ListQueueRequest {
                destination: destination.clone(),
                ..Default::default()
            };
            let wanted = |m: &v1::QueuedMessage| applies_to(self.action, m);
            let found = find(connection, filter, usize::MAX, wanted).await?;
            let found = found.messages.into_iter();
            found
                .map(|m| (m.id.clone(), has_pending_in_other_domain(&m, &destination)))
                .collect()
        } else {
            self.which
                .ids
                .iter()
                .map(|id| (id.clone(), false))
                .collect()
        };
        if self.confirm_first && !ids.is_empty() {
            confirm(&ids)?;
        }
        let done = self.change(connection, ids, &destination).await?;
        let value = json!({
            "changed": done.changed, "missing": done.missing, "delivering": done.delivering, "destinations": held,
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

    async fn change(
        &self,
        connection: &Connection,
        ids: Vec<(String, bool)>,
        destination: &str,
    ) -> anyhow::Result<v1::ChangeMessagesReply> {
        let mut done = v1::ChangeMessagesReply::default();
        let nodes = connection.all_nodes().await?;
        let number = ids.len();
        // If a message also has recipients in other domains, only some of its recipients change.
        // Group such messages by shard, because a resulting DSN is written by the shard's leader.
        let mut requests: BTreeMap<Option<u32>, Vec<String>> = BTreeMap::new();
        for (id, in_part) in ids {
            let shard = id.parse::<MessageId>().ok().map(|id| id.shard().get());
            requests
                .entry(shard.filter(|_| in_part))
                .or_default()
                .push(id);
        }
        let requests = requests
            .iter()
            .flat_map(|(part, ids)| ids.chunks(MAX_PAGE_SIZE).map(|ids| (part.is_some(), ids)));
        for (in_part, ids) in requests {
            // Omit the destination where the whole message changes, because older control planes
            // support only that.
            let part = if in_part { destination } else { "" };
            let request = v1::ChangeMessagesRequest {
                ids: ids.to_vec(),
                action: self.action.into(),
                reason: self.reason.clone(),
                destination: part.to_owned(),
            };
            let reply = first_of(nodes.clone(), |c| {
                let request = request.clone();
                async move { AdminClient::new(c).change_messages(request).await }
            });
            let reply = match (reply.await, done.changed.len()) {
                (reply, 0) => reply?,
                (reply, before) => reply.with_context(|| {
                    format!(
                        "{before} of {number} messages were changed; run it again for the others"
                    )
                })?,
            };
            done.changed.extend(reply.changed);
            done.missing.extend(reply.missing);
            done.delivering.extend(reply.delivering);
        }
        Ok(done)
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

/// Whether an action would change anything about a message.
fn applies_to(action: Action, m: &v1::QueuedMessage) -> bool {
    let is = |state| m.recipients.iter().any(|r| RecipientState::of(r) == state);
    match action {
        Action::Release => is(RecipientState::Held),
        Action::Retry => {
            let paused = |r: &v1::QueuedRecipient| r.reason_kind() == Reason::Paused;
            is(RecipientState::Deferred) || m.recipients.iter().any(paused)
        }
        _ => true,
    }
}

/// Whether the message has a pending recipient in a domain other than `destination`.
fn has_pending_in_other_domain(m: &v1::QueuedMessage, destination: &str) -> bool {
    !destination.is_empty()
        && m.recipients
            .iter()
            .any(|r| RecipientState::of(r).is_pending() && domain_of(&r.mailbox) != destination)
}

fn confirm(ids: &[(String, bool)]) -> anyhow::Result<()> {
    if !std::io::stdin().is_terminal() {
        bail!("cannot ask for confirmation without a terminal: add --yes");
    }
    let what = match ids {
        [(one, _)] => format!("message {one}"),
        all => format!("{} messages", all.len()),
    };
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

    #[test]
    fn only_pending_recipients_in_other_domains_make_a_change_partial() {
        let recipient = |mailbox: &str, state: &str| v1::QueuedRecipient {
            mailbox: mailbox.into(),
            state: state.into(),
            ..Default::default()
        };
        let mut m = v1::QueuedMessage {
            recipients: vec![
                recipient("a@A.example", "due"),
                recipient("b@b.example", "failed"),
            ],
            ..Default::default()
        };
        assert!(!has_pending_in_other_domain(&m, "a.example"));
        m.recipients.push(recipient("c@b.example", "held"));
        assert!(has_pending_in_other_domain(&m, "a.example"));
        assert!(!has_pending_in_other_domain(&m, ""));
    }

    #[test]
    fn a_retry_applies_to_mail_for_a_paused_destination() {
        let message = |reason: Reason| v1::QueuedMessage {
            recipients: vec![v1::QueuedRecipient {
                state: "due".into(),
                reason_kind: reason.into(),
                ..Default::default()
            }],
            ..Default::default()
        };
        assert!(applies_to(Action::Retry, &message(Reason::Paused)));
        assert!(!applies_to(Action::Retry, &message(Reason::Rate)));
    }
}
