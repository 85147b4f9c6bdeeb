//! `sealane queue`: inspects and manages queued mail.
mod brakes;
mod change;
mod content;
mod list;
mod show;
mod summary;

use crate::{Connection, Output};
use clap::{Args, Subcommand};
use sealane_admin_client::{message::period, queue::reason_name};
use sealane_runtime::config::ConfigSpan;
use sealane_wire::v1::{change_messages_request::Action, read_message_request::Part};
use std::time::Duration;

#[derive(Subcommand, Debug)]
pub(crate) enum QueueCommand {
    /// Show how much mail is queued for each destination, and why. Largest queues first.
    Summary(summary::SummaryArgs),
    /// List queued messages, oldest first, with the reason why each is waiting.
    List(list::ListArgs),
    /// List the logins whose mail is held because they have exceeded the limit of their brake.
    Brakes,
    /// Show one message: its envelope, each recipient's state and last reply, and its entry record.
    Show {
        /// The 26-character queue id from the Received field or `queue list`.
        id: String,
    },
    /// Print a message's header. The access is audited.
    Headers(content::ContentArgs),
    /// Print a message's body. The access is audited.
    Body {
        #[command(flatten)]
        content: content::ContentArgs,
        /// Print the whole stored message, including its header.
        #[arg(long)]
        whole: bool,
    },
    /// Hold messages: they are not attempted until they are released. They still expire: see `queue extend`.
    Hold {
        #[command(flatten)]
        which: Selection,
        /// The reason for the hold, which is shown with the messages and audited.
        #[arg(long)]
        reason: String,
        /// Also hold mail that arrives later, until `queue release --new`.
        #[arg(long, requires = "destination", conflicts_with_all = ["submitter", "brake"])]
        new: bool,
    },
    /// Release held messages. They become due at once. Only --brake ends a brake, and it lifts no other hold.
    #[command(mut_arg("ids", |ids| ids.required_unless_present("recovered")))]
    Release {
        #[command(flatten)]
        which: Selection,
        /// Release only what `restore --hold` or `force-new-cluster --hold` has held. Mail and
        /// destinations that were held before or since then stay held.
        #[arg(long, conflicts_with_all = ["ids", "all", "brake"])]
        recovered: bool,
        /// End only the hold that `hold --new` has put on the destination. Messages that are held
        /// individually, as by a rule or a filter, stay held.
        #[arg(long, requires = "destination", conflicts_with_all = ["ids", "all", "submitter", "recovered"])]
        new: bool,
        /// Release only what a person has held. What a rule, a hook or the cluster itself has held stays held.
        #[arg(long, conflicts_with_all = ["ids", "recovered", "new", "brake"])]
        manual: bool,
        /// Do not ask before releasing mail that rules have held.
        #[arg(long)]
        yes: bool,
    },
    /// Retry deferred messages now, without waiting for their next scheduled attempt.
    ///
    /// This also ends the pauses that hold these messages back, and relay nodes dial silent hosts
    /// again. One message probes whether the next hop accepts mail. Held messages stay held.
    Retry {
        #[command(flatten)]
        which: Selection,
    },
    /// Bounce messages now. The DSN tells the sender that an administrator returned the message.
    Return {
        #[command(flatten)]
        which: Selection,
    },
    /// Delete messages without notifying their senders or recipients. This cannot be undone.
    Delete {
        #[command(flatten)]
        which: Selection,
        /// Of the selected messages, delete only those that are held.
        #[arg(long, conflicts_with = "ids")]
        held: bool,
        /// Only those that arrived since then: 2h, yesterday, or "2026-03-01 14:30" in UTC.
        #[arg(long, value_name = "TIME", value_parser = period::since, conflicts_with = "ids")]
        since: Option<u64>,
        /// Only those that arrived before this time, or up to the end of this day.
        #[arg(long, value_name = "TIME", value_parser = period::until, conflicts_with = "ids")]
        until: Option<u64>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Keep messages queued beyond their lifetime, as when a mailbox server is down for days.
    ///
    /// This never shortens a lifetime, and leaves DELIVERBY deadlines, certified mail and pick-up alone.
    /// It is audited. For mail that arrives later, raise `retry.lifetime` in the policy.
    ///
    /// Example: sealane queue extend --destination example.org --for 10d
    Extend {
        #[command(flatten)]
        which: Selection,
        /// How long from now the messages stay queued at least, such as 36h or 10d. At most 90d.
        #[arg(long = "for", value_name = "TIME")]
        time: ConfigSpan,
    },
    /// Drop the encryption and the signature that messages were owed when they were accepted, and
    /// retry those that are not held.
    ///
    /// They then get only the protection that the present policy asks for. So they may leave in clear,
    /// or bounce if that policy requires encryption and has no key.
    /// This is audited, and cannot be undone.
    Unprotect {
        #[command(flatten)]
        which: Selection,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

/// The selection of messages that a command acts on.
#[derive(Args, Debug)]
pub(crate) struct Selection {
    /// Queue ids from `queue list`.
    #[arg(required_unless_present_any = ["destination", "submitter", "brake", "all"])]
    ids: Vec<String>,
    /// Select all mail for this domain instead of giving ids. Recipients of the same messages in
    /// other domains are not affected. `hold --new` and `release` also take the name of a provider.
    #[arg(long, conflicts_with = "ids", value_parser = destination_name)]
    destination: Option<String>,
    /// Select all mail of the Submitter with this name. With --destination, only that for the domain.
    #[arg(long, value_name = "NAME", conflicts_with = "ids", value_parser = submitter_name)]
    submitter: Option<String>,
    /// Select the mail that the brake of this login holds, as `queue brakes` names it.
    #[arg(long, value_name = "LOGIN", conflicts_with_all = ["ids", "destination", "submitter", "all"])]
    brake: Option<String>,
    /// Select all messages that the command applies to, instead of giving ids.
    #[arg(long, conflicts_with_all = ["ids", "destination", "submitter"])]
    all: bool,
}

/// Reads a destination. An empty one, as from an unset variable in a script, would select all mail.
fn destination_name(text: &str) -> Result<String, &'static str> {
    Some(sealane_admin_client::queue::destination(text.trim())).filter(|name| !name.is_empty()).ok_or("give a domain")
}

/// Reads the name of a Submitter, also as `policy get` shows it. An empty one would select all mail.
fn submitter_name(text: &str) -> Result<String, &'static str> {
    match text.strip_prefix("Submitter/").unwrap_or(text).trim() {
        "" => Err("give the name of a Submitter"),
        name => Ok(name.to_owned()),
    }
}

pub(crate) async fn run(command: QueueCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let change = |action, which| change::Change {
        action,
        which,
        reason: String::new(),
        new: false,
        confirm_first: false,
        recovered: false,
        manual: false,
        only_held: false,
        extend_for: Duration::ZERO,
        period: (None, None),
    };
    let change = match command {
        QueueCommand::Summary(args) => return summary::run(&args, connection, output).await,
        QueueCommand::List(args) => return list::run(args, connection, output).await,
        QueueCommand::Brakes => return brakes::list(connection, output).await,
        QueueCommand::Release { which: Selection { brake: Some(login), .. }, .. } => {
            return brakes::release(&login, connection, output).await;
        }
        QueueCommand::Show { id } => return show::run(connection, output, id).await,
        QueueCommand::Headers(args) => return content::run(args, Part::Header, connection).await,
        QueueCommand::Body { content, whole } => {
            let part = if whole { Part::Whole } else { Part::Text };
            return content::run(content, part, connection).await;
        }
        QueueCommand::Hold { which, reason, new } => change::Change { reason, new, ..change(Action::Hold, which) },
        QueueCommand::Release { which, recovered, new, manual, yes } => {
            change::Change { recovered, new, manual, confirm_first: !yes, ..change(Action::Release, which) }
        }
        QueueCommand::Extend { which, time } => change::Change { extend_for: time.0, ..change(Action::Extend, which) },
        QueueCommand::Retry { which } => change(Action::Retry, which),
        QueueCommand::Return { which } => change(Action::Return, which),
        QueueCommand::Delete { which, held, since, until, yes } => change::Change {
            only_held: held,
            period: (since, until),
            confirm_first: !yes,
            ..change(Action::Delete, which)
        },
        QueueCommand::Unprotect { which, yes } => {
            change::Change { confirm_first: !yes, ..change(Action::Unprotect, which) }
        }
    };
    change.run(connection, output).await
}

/// Truncates text to `max_chars` characters for a table cell, marking the cut with an ellipsis.
pub(crate) fn truncate(text: &str, max_chars: usize) -> String {
    let mut out: String = text.chars().take(max_chars).collect();
    if out.len() < text.len() {
        out.push('…');
    }
    out
}
