//! `sealane trace`: verifies a message's signed trace offline, and shows the evidence that the
//! cluster keeps for it.
mod check;

use crate::{
    Connection, Output,
    commands::operate::message,
    connect::report_unreached,
    output::{date, print},
};
use anyhow::{Context, bail};
use clap::Subcommand;
use sealane_cluster_admin::NODE_TIMEOUT;
use sealane_evidence::{Keys, checkpoint::Cosigned, proof};
use sealane_types::MessageId;
use sealane_wire::v1::{self, evidence_client::EvidenceClient};
use serde_json::json;
use std::collections::BTreeSet;

#[derive(Subcommand, Debug)]
pub(crate) enum TraceCommand {
    /// Show which servers a saved message passed through, and which hops are proven. Works offline.
    ///
    /// Exit status: 0 if all hops signed with the keys in KEYS are verified; 1 if one of them or
    /// the proof is invalid; 2 if there is no such hop; 3 if there are fewer cosignatures than
    /// --cosigned requires; 4 if only a part of the message is signed; 64 if a file cannot be read.
    ///
    /// Example: sealane trace verify letter.eml --keys KEYS
    Verify(check::VerifyArgs),
    /// Print this cluster's current and earlier public keys, with which others can verify its
    /// traces.
    Keys {
        #[command(subcommand)]
        command: Option<KeysCommand>,
    },
    /// Show the evidence recorded for a message: its submitter, TLS session and admitting rule, and
    /// each delivery attempt with the TLS that was required and verified.
    Show {
        /// The 26-character queue id from the Relay-Trace field (`id`), the Received field or the
        /// log.
        id: String,
    },
}

#[derive(Subcommand, Debug)]
pub(crate) enum KeysCommand {
    /// Make the relays sign with a new key. Existing traces still verify with the earlier keys.
    Rotate,
}

/// Runs the subcommand and returns the process's exit status.
pub(crate) async fn run(command: TraceCommand, connection: &Connection, output: Output) -> anyhow::Result<u8> {
    match command {
        TraceCommand::Verify(args) => Ok(check::run(&args, output)),
        TraceCommand::Keys { command: None } => keys(connection).await.map(|()| 0),
        TraceCommand::Keys { command: Some(KeysCommand::Rotate) } => rotate(connection, output).await.map(|()| 0),
        TraceCommand::Show { id } => show(connection, &id, output).await.map(|()| 0),
    }
}

async fn keys(connection: &Connection) -> anyhow::Result<()> {
    let cluster = connection.cluster().await?;
    let asked = cluster.ask_all(NODE_TIMEOUT, |channel| async move {
        let mut client = EvidenceClient::new(channel);
        client.list_trace_keys(v1::ListTraceKeysRequest {}).await
    });
    let asked = asked.await;
    report_unreached(&asked.unreached);
    if asked.replies.is_empty() {
        bail!("no control-plane node answered");
    }
    let keys: BTreeSet<String> = asked.replies.into_iter().flat_map(|a| [a.keys, a.cosigners].concat()).collect();
    if keys.is_empty() {
        bail!("there is no key yet: it is generated when the first relay starts");
    }
    // Ignore the output format, because this output is meant to be saved as a key file.
    keys.iter().for_each(|key| say!("{key}"));
    Ok(())
}

async fn rotate(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let made = connection.first(|channel| async move {
        let mut client = EvidenceClient::new(channel);
        client.rotate_trace_key(v1::RotateTraceKeyRequest {}).await
    });
    let made = made.await?;
    let value = json!({ "key": made.key, "before": made.before });
    print(output, &value, || {
        format!(
            "{}\n\nRelays sign with this key within a minute. \
             Give it to everybody who has the earlier ones: sealane trace keys prints all.",
            made.key
        )
    });
    Ok(())
}

/// Formats one line per cosigner, that is a node or witness that verified that the log is
/// append-only.
fn cosigners(cosigned: &[Cosigned]) -> String {
    let line = |c: &Cosigned| format!("cosigned by {} at {}", c.by, date(c.at.saturating_mul(1000)));
    match cosigned {
        [] => "cosigned by nobody whose key is known".to_owned(),
        some => some.iter().map(line).collect::<Vec<_>>().join("\n"),
    }
}

/// Fetches a message's evidence from all nodes, and returns the most recent answer, preferring one
/// with an inclusion proof.
async fn open(connection: &Connection, id: MessageId) -> anyhow::Result<v1::OpenEvidenceReply> {
    let cluster = connection.cluster().await?;
    let (best, unreached) = cluster.open_evidence(id, "").await?;
    report_unreached(&unreached);
    let best = Some(best).filter(|evidence| !evidence.delivery.is_empty());
    best.with_context(|| {
        format!("{id} is not known: it was never accepted, or its history has expired (history.keep, history.messages)")
    })
}

async fn show(connection: &Connection, id: &str, output: Output) -> anyhow::Result<()> {
    let id = id.trim().parse::<MessageId>();
    let id = id.context("ID: 26 characters, as in the Relay-Trace field")?;
    if connection.restricted_identity().is_some() {
        bail!(
            "a trace names all recipients and has hashes of the content, \
             so it needs the role admin or viewer without limits: use sealane message show or sealane message proof"
        );
    }
    let found = open(connection, id).await?;
    if found.record.is_empty() {
        bail!("{id} has no signed trace: its relay had no key, or the cluster wrote it itself");
    }
    let keys = [vec![found.key], found.cosigners].concat().join("\n");
    let keys = Keys::parse(&keys)?;
    let logged = found.proof.as_ref();
    let logged = logged.and_then(|p| Some((p, proof::check(&found.field, p, &keys)?)));
    let id = id.to_string();
    let history = message::find(connection, &id).await?.messages;
    let history = history.first();
    let history_json = history.map(message::to_json).unwrap_or_default();
    let value = json!({
        "record": found.record,
        "field": found.field,
        "recipients": history_json["recipients"],
        "notDelivered": history_json["notDelivered"],
        "log": logged.as_ref().map(|(p, shown)| proof::File::new(p, shown)),
    });
    print(output, &value, || {
        let log = match &logged {
            Some((_, shown)) => check::describe_log_position(shown),
            None => "no proof: it takes about 15 seconds to appear, and expires with trace.retention or the history"
                .to_owned(),
        };
        let way = history.map(message::deliveries).unwrap_or_default();
        format!("{}\n{log}\n\n{way}", found.record)
    });
    Ok(())
}
