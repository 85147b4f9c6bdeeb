//! `queue`: waiting mail, and what an operator does to it.
mod change;
mod content;
mod list;
pub(crate) mod nodes;
mod show;
mod summary;

pub(crate) use list::find;

use crate::{Connection, Output};
use clap::{Args, Subcommand};
use sealane_wire::v1::{
    change_messages_request::Action, queued_recipient::Reason, read_message_request::Part,
};

#[derive(Subcommand, Debug)]
pub(crate) enum QueueCommand {
    /// How much waits for which destination, and why. Most mail first.
    Summary(summary::SummaryArgs),
    /// Waiting messages, oldest first, and why each of them waits.
    List(list::ListArgs),
    /// One message: envelope, why each recipient waits, last replies, entry record.
    Show {
        /// 26 characters, as in the Received header and in `queue list`.
        id: String,
    },
    /// The header of a message. Who reads it is audited.
    Headers(content::ContentArgs),
    /// The text of a message, that is what follows its header. Who reads it is audited.
    Body {
        #[command(flatten)]
        content: content::ContentArgs,
        /// With the header: the whole message, as it is stored.
        #[arg(long)]
        whole: bool,
    },
    /// Hold messages: they are not attempted until they are released. They still expire.
    Hold {
        #[command(flatten)]
        which: Which,
        /// Why: shown with the messages, and audited.
        #[arg(long)]
        reason: String,
        /// Also hold what comes later, until `queue release --destination`.
        #[arg(long, requires = "destination")]
        new: bool,
    },
    /// Let held messages go on: they are due at once.
    Release {
        #[command(flatten)]
        which: Which,
    },
    /// Try deferred messages now, not at their next retry.
    ///
    /// If their destination refused everybody a moment ago, its pause ends too: one message asks
    /// whether it takes mail again. Held messages stay held.
    Retry {
        #[command(flatten)]
        which: Which,
    },
    /// Return messages to their senders now, with a non-delivery report that says so.
    Return {
        #[command(flatten)]
        which: Which,
    },
    /// End messages without a report: neither senders nor recipients hear of it. It cannot be
    /// undone.
    Delete {
        #[command(flatten)]
        which: Which,
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
}

/// The messages that something is done to.
#[derive(Args, Debug)]
pub(crate) struct Which {
    /// As in `queue list`.
    #[arg(required_unless_present_any = ["destination", "all"])]
    ids: Vec<String>,
    /// Instead of ids: all mail for this domain. Recipients of the same messages in other domains
    /// are left alone.
    // An unset variable in a script must not mean everything.
    #[arg(long, conflicts_with = "ids", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    destination: Option<String>,
    /// Instead of ids: all that it concerns.
    #[arg(long, conflicts_with_all = ["ids", "destination"])]
    all: bool,
}

pub(crate) async fn run(
    command: QueueCommand,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    let change = |action, which| change::Change {
        action,
        which,
        reason: String::new(),
        new: false,
        ask: false,
    };
    let change = match command {
        QueueCommand::Summary(args) => return summary::run(&args, connection, output).await,
        QueueCommand::List(args) => return list::run(args, connection, output).await,
        QueueCommand::Show { id } => return show::run(connection, output, id).await,
        QueueCommand::Headers(args) => return content::run(args, Part::Header, connection).await,
        QueueCommand::Body { content, whole } => {
            let part = if whole { Part::Whole } else { Part::Text };
            return content::run(content, part, connection).await;
        }
        QueueCommand::Hold { which, reason, new } => change::Change {
            reason,
            new,
            ..change(Action::Hold, which)
        },
        QueueCommand::Release { which } => change(Action::Release, which),
        QueueCommand::Retry { which } => change(Action::Retry, which),
        QueueCommand::Return { which } => change(Action::Return, which),
        QueueCommand::Delete { which, yes } => change::Change {
            ask: !yes,
            ..change(Action::Delete, which)
        },
    };
    change.run(connection, output).await
}

/// The word for a reason in JSON and in `--reason`; empty for an older control plane.
fn word(reason: Reason) -> String {
    match reason {
        Reason::Unspecified => String::new(),
        known => known.as_str_name().to_ascii_lowercase(),
    }
}

/// A text for one cell of a table.
fn short(text: &str, most: usize) -> String {
    let mut out: String = text.chars().take(most).collect();
    if out.len() < text.len() {
        out.push('…');
    }
    out
}
