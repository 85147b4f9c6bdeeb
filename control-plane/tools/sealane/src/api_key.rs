//! `sealane api-key`: the keys with which programs send through the HTTP API.
use crate::{
    Connection, Output,
    connect::call_error,
    policy::{current, until_in_force},
    show::{print, table},
};
use clap::{Args, Subcommand};
use sealane_admin_client::api_keys::{self, ApiKeyError, KeyChange, ListedKey};
use serde_json::json;

#[derive(Subcommand, Debug)]
pub(crate) enum ApiKeyCommand {
    /// Give a submitter a new key, and show its secret once.
    ///
    /// The submitter's other keys stay valid. To rotate a key, create a new one, give it to the
    /// program, and then revoke the old one.
    ///
    ///   sealane api-key create app
    #[command(verbatim_doc_comment)]
    Create {
        /// The name of a Submitter in the policy.
        submitter: String,
        #[command(flatten)]
        rollout: Rollout,
    },
    /// List the ids of the keys. Secrets are never shown again.
    List {
        /// Show only this submitter's keys.
        submitter: Option<String>,
    },
    /// Revoke a key. Mail that was sent with it stays in the queue.
    Revoke {
        /// The key's id from `api-key list`.
        id: String,
        #[command(flatten)]
        rollout: Rollout,
    },
}

#[derive(Args, Debug)]
pub(crate) struct Rollout {
    /// Wait until all connected relays know of the change. After a minute, fail and list those that
    /// do not.
    #[arg(long)]
    wait: bool,
}

impl Rollout {
    async fn finish(&self, connection: &Connection, change: &KeyChange) -> anyhow::Result<()> {
        if self.wait {
            until_in_force(connection, change.revision).await?;
        }
        Ok(())
    }
}

/// Converts an error so that an unreachable cluster keeps its exit code.
fn failure(error: ApiKeyError) -> anyhow::Error {
    match error {
        ApiKeyError::Call(error) => call_error(error),
        other => other.into(),
    }
}

pub(crate) async fn run(
    command: ApiKeyCommand,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    match command {
        ApiKeyCommand::Create { submitter, rollout } => {
            let cluster = connection.entries()?;
            let created = api_keys::create(&cluster, &submitter).await;
            let (key, change) = created.map_err(failure)?;
            let (id, secret, revision) = (key.id, key.secret, change.revision);
            let value =
                json!({ "submitter": submitter, "id": id, "secret": secret, "revision": revision });
            print(output, &value, || {
                format!(
                    "id      {id}\nsecret  {secret}\n\nThe secret is not shown again.\n\
                     If your policy file lists apiKeys for {submitter}, add {{ id: {id} }} there, or \
                     applying it revokes this key.\nrevision {revision}"
                )
            });
            rollout.finish(connection, &change).await
        }
        ApiKeyCommand::List { submitter } => {
            let policy = current(connection).await?;
            print_list(&api_keys::list(&policy, submitter.as_deref())?, output);
            Ok(())
        }
        ApiKeyCommand::Revoke { id, rollout } => {
            let cluster = connection.entries()?;
            let revoked = api_keys::revoke(&cluster, id.trim()).await;
            let change = revoked.map_err(failure)?;
            let (id, submitter, revision) = (id.trim(), &change.submitter, change.revision);
            let value = json!({ "submitter": submitter, "id": id, "revision": revision });
            print(output, &value, || {
                format!("{id} of Submitter/{submitter} revoked\nrevision {revision}")
            });
            rollout.finish(connection, &change).await
        }
    }
}

fn print_list(keys: &[ListedKey], output: Output) {
    let as_json = |key: &ListedKey| json!({ "submitter": key.submitter, "id": key.id });
    let value = json!({ "keys": keys.iter().map(as_json).collect::<Vec<_>>() });
    print(output, &value, || {
        let mut rows = table(&["SUBMITTER", "ID"]);
        for key in keys {
            rows.add_row([key.submitter.as_str(), key.id.as_str()]);
        }
        rows.to_string()
    });
}
