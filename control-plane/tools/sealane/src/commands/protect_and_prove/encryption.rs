//! `sealane encryption`: the encryption of each control-plane node's volume.
use crate::{
    Connection, Output,
    connect::cause,
    output::{print, table},
};
use anyhow::bail;
use clap::Subcommand;
use futures_util::future::join_all;
use sealane_cluster_admin::NodeChannel;
use sealane_runtime::grpc::is_unknown_method;
use sealane_wire::v1::{self, encryption_client::EncryptionClient, volume_encryption::State};
use serde_json::{Value, json};
use std::time::Duration;

const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
/// A node may run its key command twice, for up to a minute each.
const ROTATE_TIMEOUT: Duration = Duration::from_secs(140);

#[derive(Subcommand, Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EncryptionCommand {
    /// Show for each control-plane node whether its volume is encrypted, and with which key.
    Status,
    /// Make every control-plane node wrap its data key with the first key of its key file or key
    /// command. Mail keeps flowing.
    ///
    /// Put the new key on the first line, and keep the old one below it until this has succeeded.
    Rotate,
}

/// A node's reply, or why there is none.
type Reply = Result<v1::VolumeEncryption, String>;

async fn ask(command: EncryptionCommand, channel: NodeChannel) -> Reply {
    use tokio::time::timeout;
    let mut client = EncryptionClient::new(channel);
    let reply = match command {
        EncryptionCommand::Status => {
            let call = client.get_encryption(v1::GetEncryptionRequest {});
            timeout(STATUS_TIMEOUT, call).await
        }
        EncryptionCommand::Rotate => {
            let call = client.rotate_encryption(v1::RotateEncryptionRequest {});
            timeout(ROTATE_TIMEOUT, call).await
        }
    };
    match reply {
        Ok(Ok(reply)) => Ok(reply.into_inner()),
        Ok(Err(s)) if is_unknown_method(&s) => Err("its version cannot encrypt: upgrade it".to_owned()),
        Ok(Err(s)) => Err(cause(&s)),
        Err(_) => Err("no answer".to_owned()),
    }
}

fn state(reply: &Reply) -> &'static str {
    match reply.as_ref().map(v1::VolumeEncryption::state) {
        Ok(State::Off) => "off",
        Ok(State::Encrypting) => "encrypting",
        Ok(State::Encrypted) => "encrypted",
        Err(_) => "unknown",
    }
}

/// Returns the fingerprint that a rotation has replaced, if the key did change.
fn replaced(volume: &v1::VolumeEncryption) -> Option<&str> {
    let previous = volume.previous_fingerprint.as_str();
    (!previous.is_empty() && previous != volume.fingerprint).then_some(previous)
}

fn node_json(node: &v1::NodeInfo, reply: &Reply) -> Value {
    let volume = reply.as_ref().ok();
    json!({
        "name": node.name, "address": node.address, "state": state(reply),
        "fingerprint": volume.map(|v| &v.fingerprint).filter(|f| !f.is_empty()),
        "replaced": volume.and_then(replaced), "error": reply.as_ref().err(),
    })
}

fn note(command: EncryptionCommand, reply: &Reply) -> String {
    match (reply, command) {
        (Err(why), _) => why.clone(),
        (Ok(_), EncryptionCommand::Status) => String::new(),
        (Ok(volume), EncryptionCommand::Rotate) => match replaced(volume) {
            Some(previous) => format!("replaces {previous}"),
            None if volume.state() == State::Off => "no key is configured".to_owned(),
            None => "unchanged: this is the first of its keys".to_owned(),
        },
    }
}

pub(crate) async fn run(command: EncryptionCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let nodes = connection.members().await?;
    let mut calls = Vec::new();
    for node in &nodes {
        calls.push(ask(command, connection.member(node)?));
    }
    let replies = join_all(calls).await;
    let all = || nodes.iter().zip(&replies);
    let value: Vec<Value> = all().map(|(node, reply)| node_json(node, reply)).collect();
    print(output, &json!({ "nodes": value }), || {
        let mut t = table(&["NODE", "STATE", "KEY", "NOTE"]);
        for (node, reply) in all() {
            let key = reply.as_ref().map_or("", |volume| &volume.fingerprint);
            t.add_row([&node.name, state(reply), key, &note(command, reply)]);
        }
        t.to_string()
    });
    let failed = all().filter_map(|(n, r)| Some(format!("  {}: {}", n.name, r.as_ref().err()?)));
    let failed = failed.collect::<Vec<_>>().join("\n");
    match command {
        EncryptionCommand::Status if !failed.is_empty() => {
            bail!("the state of these nodes is not known:\n{failed}")
        }
        EncryptionCommand::Rotate if !failed.is_empty() => {
            bail!("these nodes may still need the old key; keep it, and run this again:\n{failed}")
        }
        EncryptionCommand::Rotate if replies.iter().all(|reply| state(reply) == "off") => {
            bail!("no node is encrypted: set encryption.keyFile or encryption.keyCommand first")
        }
        _ => Ok(()),
    }
}
