//! `sealane cluster`.
mod confirm_time;
mod status;

use super::node;
use crate::{Connection, Output};
use clap::Subcommand;

#[derive(Subcommand, Debug)]
pub(crate) enum ClusterCommand {
    /// Show the Raft groups with their leaders, voters and queued mail.
    Status,
    /// Raise the replication factor, as soon as there are enough nodes. Mail keeps flowing.
    Copies {
        /// The number of replicas: 3, 5 or 7. It cannot be lowered again.
        copies: u32,
    },
    /// Confirm that the nodes' clocks are right, after a jump or a long downtime.
    ///
    /// Until then, or for 30 minutes by default, the nodes go by their old time. Their clocks must be
    /// within an hour of this machine's.
    ConfirmTime,
}

pub(crate) async fn run(command: ClusterCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    match command {
        ClusterCommand::Status => status::run(connection, output).await,
        ClusterCommand::Copies { copies } => node::set_replication_factor(connection, output, copies).await,
        ClusterCommand::ConfirmTime => confirm_time::run(connection, output).await,
    }
}
