//! The queue commands that change messages: hold, release, retry, return, delete, extend and unprotect.
use super::{Selection, brakes};
use crate::{
    Connection, Output, UsageError,
    commands::receive_and_send::policy::apply::warn,
    connect::{call_error, report_gaps, with_missing_shards},
    output::print,
    prompt::{agrees, has_terminal},
};
use anyhow::{bail, ensure};
use sealane_admin_client::queue::{self, Interrupted};
use sealane_cluster_admin as admin;
use sealane_wire::v1::{self, change_messages_request::Action};
use serde_json::json;
use std::{
    collections::BTreeSet,
    io::{BufRead, IsTerminal, Write},
    time::Duration,
};

#[derive(Debug)]
pub(super) struct Change {
    pub(super) action: Action,
    pub(super) which: Selection,
    pub(super) reason: String,
    /// Whether the destination itself is held or released, instead of its queued messages.
    pub(super) new: bool,
    /// Whether to ask for confirmation.
    pub(super) confirm_first: bool,
    /// Whether only what a recovery has held is released.
    pub(super) recovered: bool,
    /// Whether only what a person has held is released.
    pub(super) manual: bool,
    /// Whether only held messages are selected.
    pub(super) only_held: bool,
    pub(super) extend_for: Duration,
    /// The earliest time of acceptance and the end of that period, in Unix milliseconds.
    pub(super) period: (Option<u64>, Option<u64>),
}

impl Change {
    pub(super) async fn run(self, connection: &Connection, output: Output) -> anyhow::Result<()> {
        let destination = self.which.destination.clone().unwrap_or_default();
        let destination = queue::destination(&destination);
        let all = self.which.ids.is_empty();
        if let (Some(since_ms), Some(until_ms)) = self.period {
            ensure!(since_ms < until_ms, UsageError("--until must be later than --since".to_owned()));
        }
        let cluster = connection.cluster().await?;
        let braked_login = match &self.which.brake {
            Some(name) => Some(brakes::login(&cluster, name).await?),
            None => None,
        };
        let change = admin::Change {
            braked_login,
            since_ms: self.period.0.unwrap_or(0),
            until_ms: self.period.1,
            action: self.action,
            reason: self.reason.clone(),
            destination: destination.clone(),
            submitter: self.which.submitter.clone().unwrap_or_default(),
            only_recovered: self.recovered,
            only_manual: self.manual,
            only_held: self.only_held,
            extend_for_ms: u64::try_from(self.extend_for.as_millis()).unwrap_or(u64::MAX),
        };
        let selection = if self.new {
            // A hold on the destination already covers its queued messages.
            admin::Selection::default()
        } else if all {
            cluster.select(&change).await?
        } else {
            admin::Selection::of_ids(&self.which.ids)?
        };
        report_gaps(Some(&selection.gaps));
        if self.action == Action::Release {
            self.point_out_rule_holds(selection.held_by_rules)?;
        } else if self.confirm_first {
            confirm(self.action, &selection)?;
        }
        // A destination's hold also keeps back the mail that these leave out.
        let is_narrowed = self.recovered || self.which.submitter.is_some();
        let mut held = Vec::new();
        if self.new || (all && !is_narrowed && self.action == Action::Release) {
            held = self.hold_destination(connection, &destination).await?;
        }
        let done = queue::apply(&cluster, &change, &selection).await;
        let done = done.map_err(interrupted)?;
        let value = json!({
            "changed": done.changed, "missing": done.missing, "delivering": done.delivering, "destinations": held,
            "notWithdrawn": done.not_withdrawn, "accepted": done.accepted, "opened": done.opened,
            "afterAttempt": done.after_attempt, "inAttempt": done.in_attempt, "braked": done.braked,
        });
        let value = with_missing_shards(value, Some(&selection.gaps));
        let leaves_brakes = all && self.action == Action::Release && brakes::is_any_on(&cluster).await;
        print(output, &value, || {
            let is_empty = done.changed.is_empty() && done.missing.is_empty() && held.is_empty();
            if leaves_brakes && is_empty {
                "Nothing was released.".to_owned()
            } else {
                self.format_result(&done, &held, &destination)
            }
        });
        warn(leaves_brakes.then_some("mail that a brake holds stays held: see sealane queue brakes"));
        if !all && self.action != Action::Extend {
            warn(done.missing.iter().map(|id| format!("{id} is not in the queue: see sealane message show {id}")));
        }
        connection.warn_of_unknown_submitter(&change.submitter).await;
        if self.action == Action::Hold && !destination.is_empty() && connection.is_limited() {
            eprintln!(
                "Mail for {destination} that arrives later is not held. \
                 Only an admin without limits can hold it, with --new."
            );
        }
        ensure!(all || done.braked.is_empty(), "a brake is ended only for its whole login, by queue release --brake");
        check_withdrawn(&done)
    }

    /// Says what a release does with the `count` messages that rules have held, and on a terminal asks first.
    fn point_out_rule_holds(&self, count: usize) -> anyhow::Result<()> {
        let messages = if count == 1 { "1 message".to_owned() } else { format!("{count} messages") };
        if count > 0 && self.manual {
            warn([format!("this leaves {messages} that rules or hooks have held: sealane queue list --reason held")]);
        } else if count > 0 {
            warn([format!(
                "this includes {messages} that rules or hooks have held. --manual releases only what a person has held"
            )]);
            let is_refused = self.confirm_first && has_terminal() && !agrees("Release those too?")?;
            ensure!(!is_refused, "nothing was released");
        }
        Ok(())
    }

    /// Sets or releases the hold on a destination, and returns the destinations that changed.
    /// Releasing with an empty `destination` releases all of them.
    async fn hold_destination(&self, connection: &Connection, destination: &str) -> anyhow::Result<Vec<String>> {
        let entries = connection.entries()?;
        if self.action == Action::Hold && self.reason.trim().is_empty() {
            bail!("--reason is empty: say why the mail is held");
        }
        let changed = if self.new {
            queue::hold_destination(&entries, destination, &self.reason).await
        } else {
            queue::release_destination(&entries, destination).await
        };
        changed.map_err(call_error)
    }

    /// Formats the result as text.
    fn format_result(&self, done: &v1::ChangeMessagesReply, held: &[String], destination: &str) -> String {
        let verb = queue::outcome_text(self.action);
        let each =
            |ids: &[String], what: &str| -> Vec<String> { ids.iter().map(|id| format!("{id}  {what}")).collect() };
        let mut lines = match (self.action, self.new) {
            (Action::Release, true) if held.is_empty() => vec![format!(
                "Nothing to do: {destination} is not held as a whole. `sealane queue summary` shows what is held."
            )],
            (Action::Release, _) => each(held, "is not held any more"),
            (_, true) => vec![format!(
                "All mail for {destination} is held, until: sealane queue release --destination {destination} --new"
            )],
            _ => Vec::new(),
        };
        let later = BTreeSet::from_iter(done.after_attempt.iter().chain(&done.in_attempt).chain(&done.braked));
        let now = done.changed.iter().filter(|id| !later.contains(id));
        lines.extend(now.map(|id| format!("{id}  {verb}")));
        let pending = format!("is being delivered, and will be {verb} unless that attempt succeeds");
        lines.extend(each(&done.after_attempt, &pending));
        lines.extend(each(&done.in_attempt, "deleted, but an attempt was in progress and may still deliver it"));
        let others = if self.action == Action::Release { ", and now by nothing else" } else { "" };
        lines.extend(each(&done.braked, &format!("stays held by the brake of its login{others}")));
        let missing = if self.action == Action::Extend {
            "not extended: it is a letter with a deadline of its own, or no longer waits"
        } else if destination.is_empty() {
            "not in the queue"
        } else {
            "has no pending recipient in that domain"
        };
        lines.extend(each(&done.missing, missing));
        let mut busy = done.delivering.clone();
        busy.retain(|id| !done.accepted.contains(id));
        lines.extend(each(&busy, "is being delivered: try again in a moment"));
        lines.extend(each(
            &done.accepted,
            "has been accepted, and cannot be withdrawn from those who did: `sealane message show` names them",
        ));
        lines.extend(each(&done.opened, "had already been opened on the pick-up page"));
        if !lines.is_empty() {
            return lines.join("\n");
        }
        let kind = match self.action {
            Action::Release if self.recovered => "recovered and held",
            Action::Release if self.manual => "manually held",
            Action::Release => "held",
            _ if self.only_held => "held",
            Action::Retry => "deferred",
            Action::Unprotect => "protected",
            _ => "waiting",
        };
        let from = self.which.submitter.iter().map(|name| format!(" of Submitter/{name}"));
        let to = Some(destination).filter(|name| !name.is_empty());
        let period = (self.period != (None, None)).then(|| " in that period".to_owned());
        let scope: String = from.chain(to.map(|name| format!(" for {name}"))).chain(period).collect();
        format!("Nothing to do: there is no {kind} mail{scope}. `sealane queue summary` shows what waits where.")
    }
}

/// Fails if a certified message that was to be returned or deleted can still reach its recipient.
fn check_withdrawn(done: &v1::ChangeMessagesReply) -> anyhow::Result<()> {
    match done.not_withdrawn.as_slice() {
        [] => Ok(()),
        [id] => bail!("the certified message {id} was not withdrawn"),
        ids => bail!("{} certified messages were not withdrawn", ids.len()),
    }
}

/// Converts the error so that it decides the exit code, and says how far the change got.
fn interrupted(error: Interrupted) -> anyhow::Error {
    let cause = call_error(error.cause);
    match (error.changed, error.selected) {
        (0, _) => cause,
        (before, number) => {
            cause.context(format!("{before} of {number} messages were changed; run it again for the others"))
        }
    }
}

fn confirm(action: Action, selection: &admin::Selection) -> anyhow::Result<()> {
    let what = match (selection.ids().next(), selection.ids().count()) {
        (None, _) => return Ok(()),
        (Some(one), 1) => format!("message {one}"),
        (_, number) => format!("{number} messages"),
    };
    if !std::io::stdin().is_terminal() {
        bail!("cannot ask for confirmation without a terminal: add --yes");
    }
    let (question, undone) = match action {
        Action::Unprotect => {
            (format!("Let {what} leave unencrypted and unsigned, if the present policy allows that"), "changed")
        }
        _ => (format!("Delete {what}, and tell neither senders nor recipients"), "deleted"),
    };
    eprint!("{question}? [yes/no] ");
    std::io::stderr().flush()?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    if answer.trim() != "yes" {
        bail!("nothing was {undone}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(action: Action) -> Change {
        Change {
            action,
            which: Selection { ids: Vec::new(), destination: None, submitter: None, brake: None, all: true },
            reason: String::new(),
            new: false,
            confirm_first: false,
            recovered: false,
            manual: false,
            only_held: false,
            extend_for: Duration::ZERO,
            period: (None, None),
        }
    }

    #[test]
    fn only_a_certified_message_that_stays_is_an_error() {
        let mut done = v1::ChangeMessagesReply { delivering: vec!["A".into()], ..Default::default() };
        assert!(check_withdrawn(&done).is_ok());
        done.not_withdrawn = vec!["A".into()];
        done.accepted = vec!["A".into()];
        assert!(check_withdrawn(&done).is_err());
        let text = change(Action::Return).format_result(&done, &[], "");
        assert_eq!(
            text,
            "A  has been accepted, and cannot be withdrawn from those who did: `sealane message show` names them"
        );
    }

    #[test]
    fn a_domain_without_mail_is_named() {
        let done = v1::ChangeMessagesReply::default();
        let format_result = change(Action::Retry).format_result(&done, &[], "partnr.example");
        assert!(format_result.contains("no deferred mail for partnr.example"), "{format_result}");
    }
}
