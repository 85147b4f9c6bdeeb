//! `sealane api-key`: the keys with which programs send through the HTTP API.
use crate::{
    Connection, Output,
    commands::receive_and_send::policy::{apply::warn, current, until_in_force},
    connect::call_error,
    output::{date, print, table},
};
use clap::{Args, Subcommand};
use sealane_admin_client::api_keys::{self, ApiKeyError, ListedKey};
use sealane_wire::v1;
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
        /// List the keys that `api-key revoke` has revoked, instead of those in the policy.
        #[arg(long)]
        revoked: bool,
    },
    /// Revoke a key. Mail that was sent with it stays in the queue.
    ///
    /// The key's secret stays out of force, even if a rollback or an old file lists it again.
    Revoke {
        /// The key's id from `api-key list`.
        id: String,
        #[command(flatten)]
        rollout: Rollout,
    },
    /// Undo `api-key revoke`. The key works again once the policy lists it.
    Unrevoke {
        /// The key's id from `api-key list --revoked`.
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
    async fn finish(&self, connection: &Connection, revision: u64) -> anyhow::Result<()> {
        if self.wait {
            until_in_force(connection, revision).await?;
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

pub(crate) async fn run(command: ApiKeyCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    match command {
        ApiKeyCommand::Create { submitter, rollout } => {
            let cluster = connection.entries()?;
            let created = api_keys::create(&cluster, &submitter).await;
            let (key, change) = created.map_err(failure)?;
            let id = key.id;
            let secret = key.secret;
            let revision = change.revision;
            let value = json!({ "submitter": submitter, "id": id, "secret": secret, "revision": revision });
            print(output, &value, || {
                format!(
                    "id      {id}\nsecret  {secret}\n\nThe secret is not shown again.\n\
                     If your policy file lists apiKeys for {submitter}, add {{ id: {id} }} there, or \
                     applying it removes this key.\nrevision {revision}"
                )
            });
            rollout.finish(connection, revision).await
        }
        ApiKeyCommand::List { submitter, revoked } => {
            let record = api_keys::revoked(&connection.entries()?).await;
            let mut record = record.map_err(call_error)?;
            if revoked {
                let is_wanted = |name: &String| submitter.as_ref().is_none_or(|s| s == name);
                record.keys.retain(|key| is_wanted(&key.submitter));
                print_revoked(&record.keys, output);
            } else {
                let keys = api_keys::list(&current(connection).await?, submitter.as_deref())?;
                print_list(&keys, &record.out_of_force, output);
            }
            Ok(())
        }
        ApiKeyCommand::Unrevoke { id, rollout } => {
            let id = id.trim();
            let undone = api_keys::unrevoke(&connection.entries()?, id).await;
            let revision = undone.map_err(failure)?;
            print(output, &json!({ "id": id, "revision": revision }), || {
                format!("{id} is no longer revoked, and works if the policy lists it\nrevision {revision}")
            });
            rollout.finish(connection, revision).await
        }
        ApiKeyCommand::Revoke { id, rollout } => {
            let cluster = connection.entries()?;
            let revoked = api_keys::revoke(&cluster, id.trim()).await;
            let change = revoked.map_err(failure)?;
            let id = id.trim();
            let submitter = &change.submitter;
            let revision = change.revision;
            let value = json!({ "submitter": submitter, "id": id, "revision": revision });
            print(output, &value, || format!("{id} of Submitter/{submitter} revoked\nrevision {revision}"));
            warn(change.warning);
            rollout.finish(connection, revision).await
        }
    }
}

fn print_list(keys: &[ListedKey], out_of_force: &[String], output: Output) {
    let is_revoked = |key: &ListedKey| out_of_force.contains(&key.id);
    let as_json = |key: &ListedKey| json!({ "submitter": key.submitter, "id": key.id, "revoked": is_revoked(key) });
    let value = json!({ "keys": keys.iter().map(as_json).collect::<Vec<_>>() });
    print(output, &value, || {
        let mut rows = table(&["SUBMITTER", "ID"]);
        for key in keys {
            let note = if is_revoked(key) { " (revoked)" } else { "" };
            rows.add_row([key.submitter.clone(), format!("{}{note}", key.id)]);
        }
        rows.to_string()
    });
}

fn print_revoked(keys: &[v1::RevokedApiKey], output: Output) {
    let as_json =
        |key: &v1::RevokedApiKey| json!({ "submitter": key.submitter, "id": key.id, "revokedAt": date(key.at_ms) });
    let value = json!({ "keys": keys.iter().map(as_json).collect::<Vec<_>>() });
    print(output, &value, || {
        let mut rows = table(&["SUBMITTER", "ID", "REVOKED"]);
        for key in keys {
            rows.add_row([key.submitter.clone(), key.id.clone(), date(key.at_ms)]);
        }
        rows.to_string()
    });
}
