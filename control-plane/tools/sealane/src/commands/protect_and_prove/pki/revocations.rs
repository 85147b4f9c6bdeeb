//! `sealane pki revoke`, and the commands that list and undo revocations.
use crate::{
    Connection, Output,
    output::{date, print, table},
};
use anyhow::Context;
use bytes::Bytes;
use clap::Subcommand;
use data_encoding::HEXLOWER;
use sealane_backup::{Archive, Table};
use sealane_runtime::identity::{Role, WorkloadId, certificates, peer_certificate};
use sealane_wire::v1::{self, pki_client::PkiClient};
use serde_json::{Value, json};
use std::{
    io::{Read, Seek},
    path::{Path, PathBuf},
};
use tonic::{Code, Response, Status, transport::Channel};

#[derive(Subcommand, Debug)]
pub(crate) enum RevocationCommand {
    /// Lock a stolen identity out of the whole cluster, and close its connections.
    ///
    /// All certificates that it has had so far are refused from now on. The owner can get a new one
    /// under the same name: see --except, and sealane pki reinstate.
    ///
    /// Examples:
    ///   sealane pki revoke alice --reason "laptop stolen"
    ///   sealane pki revoke relay/mail-relay --except new.crt
    #[command(verbatim_doc_comment)]
    Revoke {
        /// The name in the certificate, or ROLE/NAME.
        name: String,
        /// Why it is revoked, for the list and the audit trail.
        #[arg(long, default_value = "", hide_default_value = true)]
        reason: String,
        /// A new certificate of this identity, which stays valid; may be repeated.
        #[arg(long, value_name = "FILE")]
        except: Vec<PathBuf>,
        /// The stolen certificate, in case no node has seen it since it started; may be repeated.
        #[arg(long, value_name = "FILE")]
        stolen: Vec<PathBuf>,
        /// Revoke ROLE/NAME even if no node has seen it, or has seen it only with the certificates
        /// in --except.
        #[arg(long)]
        force: bool,
    },
    /// Accept a new certificate of a revoked identity. The old ones stay revoked.
    ///
    /// Example: sealane pki reinstate pki/alice.crt
    Reinstate {
        /// The new certificate, which must have a new key.
        file: PathBuf,
    },
    /// Remove a revocation. Every certificate of the identity is valid again, a stolen one too.
    Unrevoke {
        /// The name in the certificate, or ROLE/NAME.
        name: String,
    },
    /// List the revoked identities.
    Revocations,
}

pub(crate) async fn run(command: RevocationCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    match command {
        RevocationCommand::Revoke { name, reason, except, stolen, force } => {
            let read_all = |files: &[PathBuf]| files.iter().map(|f| read(f)).collect::<Result<_, _>>();
            let request = v1::RevokeRequest {
                name: short_name(&name),
                reason,
                stolen: read_all(&stolen)?,
                except: read_all(&except)?,
                force,
            };
            revoke(&request, connection, output).await
        }
        RevocationCommand::Reinstate { file } => reinstate(&file, connection, output).await,
        RevocationCommand::Unrevoke { name } => unrevoke(&name, connection, output).await,
        RevocationCommand::Revocations => list(connection, output).await,
    }
}

/// Shortens a `spiffe://` URI, as `sealane audit` shows it, to ROLE/NAME.
fn short_name(name: &str) -> String {
    let name = name.trim();
    let workload = name.parse::<WorkloadId>();
    workload.map_or_else(|_| name.to_owned(), |workload| workload.role_and_name())
}

fn read(file: &Path) -> anyhow::Result<v1::CertificateFacts> {
    let (_, _, facts) = peer_certificate(&certificates(file)?)
        .with_context(|| format!("{} is not an identity's certificate", file.display()))?;
    Ok(facts)
}

/// Makes a call to the first node that answers.
async fn call<T, F>(connection: &Connection, method: impl Fn(PkiClient<Channel>) -> F) -> anyhow::Result<T>
where
    F: Future<Output = Result<Response<T>, Status>>,
{
    let is_admin = connection.identity()?.workload().role == Role::Admin;
    let explained = |status: Status| match status.code() {
        // An administrator may call every method that the node knows.
        Code::PermissionDenied if is_admin => Status::failed_precondition(
            "the node that answered runs an older version, which does not know revocations: \
             upgrade all control-plane nodes first",
        ),
        _ => status,
    };
    let attempt = |channel| {
        let reply = method(PkiClient::new(channel));
        async { reply.await.map_err(explained) }
    };
    connection.first(attempt).await
}

fn to_json(revocation: &v1::Revocation) -> Value {
    let hex = |keys: &[Bytes]| keys.iter().map(|k| HEXLOWER.encode(k)).collect::<Vec<_>>();
    json!({
        "identity": revocation.identity, "revokedAt": date(revocation.at_ms),
        "actor": revocation.actor, "reason": revocation.reason,
        "stolenKeys": hex(&revocation.stolen_keys), "acceptedKeys": hex(&revocation.accepted_keys),
    })
}

async fn revoke(request: &v1::RevokeRequest, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let reply = call(connection, |mut c| async move { c.revoke(request.clone()).await });
    let revocation = reply.await?.revocation.unwrap_or_default();
    connection.note_revocation(&revocation.identity, Some(&revocation));
    print(output, &to_json(&revocation), || {
        let identity = &revocation.identity;
        if !request.except.is_empty() {
            return format!("{identity} is revoked, except for the new certificate");
        }
        let advice = if identity.starts_with("control/") {
            "\nCommands no longer use that node. Replace it with: sealane node replace NAME"
        } else {
            ""
        };
        format!(
            "{identity} is revoked. To let its owner back in, issue a new certificate and run: \
             sealane pki reinstate FILE{advice}"
        )
    });
    Ok(())
}

async fn reinstate(file: &Path, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let request = &v1::ReinstateRequest { certificate: Some(read(file)?) };
    let reply = call(connection, |mut c| async move { c.reinstate(request.clone()).await });
    let revocation = reply.await?.revocation.unwrap_or_default();
    connection.note_revocation(&revocation.identity, Some(&revocation));
    print(output, &to_json(&revocation), || {
        let identity = &revocation.identity;
        let file = file.display();
        format!("{identity} is accepted with {file}; its old certificates stay revoked")
    });
    Ok(())
}

async fn unrevoke(name: &str, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let reply = call(connection, |mut c| async move {
        let name = short_name(name);
        c.unrevoke(v1::UnrevokeRequest { name }).await
    });
    let identity = reply.await?.identity;
    connection.note_revocation(&identity, None);
    print(output, &json!({ "identity": identity }), || {
        format!("{identity} is no longer revoked: all its certificates are valid again")
    });
    Ok(())
}

async fn list(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let reply = call(connection, |mut c| async move { c.list_revocations(v1::ListRevocationsRequest {}).await });
    let all = reply.await?.revocations;
    let value = json!({ "revocations": all.iter().map(to_json).collect::<Vec<_>>() });
    print(output, &value, || {
        if all.is_empty() {
            return "no identity is revoked".to_owned();
        }
        let mut t = table(&["IDENTITY", "REVOKED", "BY", "REINSTATED", "REASON"]);
        for r in &all {
            let is_reinstated = !r.accepted_keys.is_empty();
            let reinstated = if is_reinstated { "yes" } else { "no" };
            let at = date(r.at_ms);
            let by = short_name(&r.actor);
            t.add_row([&r.identity, &at, &by, reinstated, &r.reason]);
        }
        t.to_string()
    });
    Ok(())
}

/// Returns the revocations in a backup.
pub(crate) fn in_backup<F: Read + Seek>(archive: &mut Archive<F>) -> anyhow::Result<Vec<v1::Revocation>> {
    let mut rows = archive.scan(0, Some(Table::Revocation), b"")?;
    let Some(row) = rows.next(archive)? else {
        return Ok(Vec::new());
    };
    let list: v1::RevocationList = row.decode().context("revocations")?;
    Ok(list.revocations)
}

/// Makes the revocations of a backup accept the certificates in `files`, which they may otherwise
/// refuse by date. A stolen key stays refused.
pub(crate) fn except(revocations: &mut [v1::Revocation], files: &[PathBuf]) -> anyhow::Result<()> {
    for file in files {
        let new = read(file).context("--except")?;
        for revocation in revocations.iter_mut().filter(|r| r.identity == new.identity) {
            anyhow::ensure!(
                !revocation.stolen_keys.contains(&new.key),
                "--except: the key of {} counts as stolen: issue {} a certificate with a new key",
                file.display(),
                new.identity
            );
            revocation.accepted_keys.push(new.key.clone());
        }
    }
    Ok(())
}

/// Adds the revocations of a backup to the cluster.
pub(crate) async fn restore(connection: &Connection, revocations: &[v1::Revocation]) -> anyhow::Result<()> {
    if revocations.is_empty() {
        return Ok(());
    }
    let reply = call(connection, |mut c| async move {
        let revocations = revocations.to_vec();
        let request = v1::RestoreRevocationsRequest { revocations };
        c.restore_revocations(request).await
    });
    let refused = "not restored, because the backup's revocations cannot be applied (restore --except accepts a new \
                   certificate of a revoked identity)";
    reply.await.map(drop).context(refused)
}
