//! `sealane restore`, which loads a backup into a fresh cluster in these steps:
//!
//! 1. Verify the whole file.
//! 2. Record the start in group 0, and open every shard, which checks that it is empty.
//! 3. Restore the revocations and the suppression lists.
//! 4. If the backup has all records, restore those of each shard, and then those of group 0. Otherwise
//!    restore the holds on destinations.
//! 5. Restore the policy. From here on, the cluster also accepts new mail.
//! 6. Restore the messages of all shards concurrently, each shard in id order, and their idempotency keys.
//! 7. Record the end in group 0.
//!
//! Every step is idempotent, and each group records its progress, so running the command again
//! resumes an interrupted restore.
mod keys;
mod messages;
mod records;
mod report;
mod session;

use crate::{
    Connection, Output,
    commands::operate::backup::{
        input_file::InputFile,
        keys::{PassphraseFile, cipher_of_rows, restore_keys},
        listing,
        summary::{self, BackupSummary},
    },
    connect::leaders::{AttemptError, Nodes},
    output::print,
};
use anyhow::{Context, bail};
use bytes::Bytes;
use clap::Args;
use report::{Report, confirm};
use sealane_backup::{Archive, BackupCipher, Catalog, GroupTables, policy_owners, restore};
use sealane_cluster_admin::NodeChannel;
use sealane_wire::{
    gates,
    v1::{
        self, acme_client::AcmeClient, admin_client::AdminClient, backup_client::BackupClient,
        policy_client::PolicyClient, restore_cluster_op::Step, restore_record::State,
    },
};
use session::Session;
use std::{cell::Cell, path::PathBuf, sync::Arc};

const NOT_FRESH: &str =
    "not restored; only a fresh cluster is restored into: empty volumes, newly bootstrapped, no policy applied";

/// What a restore reports, as JSON and as text.
pub(crate) type Outcome = (serde_json::Value, String);

#[derive(Args, Debug, Default)]
pub(crate) struct RestoreArgs {
    /// A backup file, or s3://BUCKET/KEY. `backup create --help` names the AWS_* variables.
    #[arg(required_unless_present = "abandon")]
    pub(crate) file: Option<PathBuf>,
    /// Hold all restored mail with this reason, so that none is sent until `queue release --recovered`.
    #[arg(long, value_name = "REASON")]
    pub(crate) hold: Option<String>,
    /// A file whose first line is the backup's passphrase.
    #[arg(long, value_name = "FILE")]
    pub(crate) passphrase_file: Option<PathBuf>,
    /// Restore without the backup's encrypted private keys. Features that need them do not work
    /// until you apply the keys again. A backup made with --encrypt always needs its passphrase.
    #[arg(long, conflicts_with = "passphrase_file")]
    pub(crate) without_keys: bool,
    /// A new certificate that stays valid although the backup has a revocation of its identity. May be
    /// repeated.
    #[arg(long, value_name = "FILE")]
    pub(crate) except: Vec<PathBuf>,
    /// Give up an unfinished restore whose backup is lost. The mail that it has not restored stays
    /// missing, and the cluster can be backed up again. This cannot be undone.
    #[arg(long, conflicts_with = "file", requires = "yes")]
    pub(crate) abandon: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(crate) yes: bool,
}

/// The state shared by the concurrent restores of all shards.
struct RestoreJob {
    nodes: Nodes,
    file: InputFile,
    catalog: Arc<Catalog>,
    backup: Bytes,
    /// How the restore of each group begins, by the group's number.
    opens: Vec<v1::RestoreOpen>,
    /// What decrypts the secrets in the records. Without it they are left out.
    cipher: Option<BackupCipher>,
    /// Number of messages restored so far.
    done: Cell<u64>,
}

pub(crate) async fn run(args: RestoreArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    if args.abandon {
        return abandon(connection, output).await;
    }
    let (value, text) = Box::pin(restore(args, connection)).await?;
    print(output, &value, || text);
    Ok(())
}

/// Restores the backup that `args` names.
pub(crate) async fn restore(args: RestoreArgs, connection: &Connection) -> anyhow::Result<Outcome> {
    let path = args.file.context("name a backup")?;
    let hold = args.hold.unwrap_or_default();
    let passphrase = args.passphrase_file.map(PassphraseFile::new);
    let mut summary = match InputFile::open(&path, passphrase.as_ref()) {
        Ok(file) => summary::read(file)?,
        Err(error) => return Err(listing::with_suggestions(error, &path).await),
    };
    crate::commands::protect_and_prove::pki::revocations::except(&mut summary.revocations, &args.except)?;
    let missing = restore_keys(&mut summary, passphrase.as_ref(), args.without_keys)?;
    let cipher = cipher_of_rows(&summary, passphrase.as_ref(), args.without_keys)?;
    let header = &summary.catalog.header;
    let status = connection
        .first(|c| async move { AdminClient::new(c).cluster_status(v1::ClusterStatusRequest {}).await })
        .await?;
    let shards = status.groups.iter().map(|g| g.group).max().unwrap_or(0);
    check(header, &status, shards)?;
    check_versions(connection, &summary).await?;
    summary.damaged().warn();
    if !args.yes {
        confirm(&summary, &status, &hold)?;
    }
    let backup = Bytes::copy_from_slice(&summary.catalog.digest);
    let step =
        |step: Step| v1::RestoreClusterRequest { step: step.into(), backup: backup.clone(), ..Default::default() };
    let opens = opens(&summary, shards, &hold)?;
    let first = opens.first().cloned().unwrap_or_default();
    let mut archive = Archive::new(summary.file.clone(), summary.catalog.clone());
    let meta = GroupTables::new(&mut archive, 0);
    let begin = v1::RestoreClusterRequest {
        source_cluster: first.source_cluster,
        hold,
        backup_at_ms: first.backup_at_ms,
        source: first.source,
        caveats: Some(restore::caveats(&meta, &header.clock_jumps)?),
        policy_owners: policy_owners::stored(&meta)?.owners,
        ..step(if header.all_records { Step::BeginWithRecords } else { Step::Begin })
    };
    let begun = match cluster_step(connection, begin).await {
        Ok(begun) => begun,
        Err(error) if header.all_records && is_older(connection, gates::ALL_RECORDS).await => {
            let why = "not restored: this backup has all records, and needs nodes of cluster version 14";
            return Err(error.context(why));
        }
        Err(error) => return Err(error.context(NOT_FRESH)),
    };
    let report = Report {
        summary: &summary,
        missing: &missing,
        lacks_secrets: summary.has_sealed_rows && cipher.is_none(),
        cluster_id: &status.cluster_id,
        backup_at_ms: opens.iter().map(|open| open.backup_at_ms).min().unwrap_or_default(),
    };
    if begun.state() == State::Restored {
        return Ok(report.outcome(&begun, true));
    }
    let job = RestoreJob {
        nodes: Nodes::find(connection).await?,
        file: summary.file.clone(),
        catalog: summary.catalog.clone(),
        backup: backup.clone(),
        opens: opens.into_iter().map(|open| v1::RestoreOpen { hold: begun.hold.clone(), ..open }).collect(),
        cipher,
        done: Cell::new(0),
    };
    Box::pin(job.restore(connection, &summary, &begun, shards)).await?;
    let end = v1::RestoreClusterRequest { messages: summary.messages(), ..step(Step::End) };
    let ended = cluster_step(connection, end).await.context(NOT_FRESH)?;
    Ok(report.outcome(&ended, false))
}

/// Returns whether a node lacks this cluster version.
async fn is_older(connection: &Connection, version: u32) -> bool {
    let nodes = connection.members().await.unwrap_or_default();
    nodes.iter().any(|node| node.cluster_version < version)
}

async fn abandon(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let request = v1::RestoreClusterRequest { step: Step::Abandon.into(), ..Default::default() };
    let record = cluster_step(connection, request).await;
    report::abandoned(output, &record.context("not abandoned")?);
    Ok(())
}

/// Returns how the restore of each group begins, in a cluster with `shards` shards.
fn opens(summary: &BackupSummary, shards: u32, hold: &str) -> anyhow::Result<Vec<v1::RestoreOpen>> {
    let header = &summary.catalog.header;
    let revision = summary.policy.revision;
    let mut archive = Archive::new(summary.file.clone(), summary.catalog.clone());
    let open = |backup_at_ms, source| v1::RestoreOpen {
        source_cluster: header.cluster_id.clone(),
        hold: hold.to_owned(),
        backup_at_ms,
        source: header.all_records.then_some(source),
    };
    let mut opens = Vec::new();
    for group in &summary.catalog.groups {
        let tables = GroupTables::new(&mut archive, group.position.group);
        let at_ms = restore::backup_at_ms(&tables, header.created_at_ms)?;
        opens.push(open(at_ms, restore::source_of(&tables, group.position.index, revision)?));
    }
    let added = v1::RestoreSource { is_added: true, ..Default::default() };
    opens.extend((header.shards..shards).map(|_| open(header.created_at_ms, added.clone())));
    Ok(opens)
}

impl RestoreJob {
    fn archive(&self) -> Archive<InputFile> {
        Archive::new(self.file.clone(), self.catalog.clone())
    }

    async fn session(&self, channel: NodeChannel, shard: u32) -> Result<Session, AttemptError> {
        let hello =
            v1::RestoreHello { shard, backup: self.backup.clone(), open: self.opens.get(shard as usize).cloned() };
        Box::pin(Session::open(channel, hello)).await
    }

    /// Checks that the shard is fresh, and claims it for this restore.
    async fn open(&self, shard: u32) -> anyhow::Result<()> {
        let at = format!("shard {shard}");
        let open = async |channel| self.session(channel, shard).await.map(drop);
        self.nodes.at_leader(&at, open).await
    }

    /// Takes the steps between the beginning, to which group 0 replied with `begun`, and the end.
    async fn restore(
        &self,
        connection: &Connection,
        summary: &BackupSummary,
        begun: &v1::RestoreRecord,
        shards: u32,
    ) -> anyhow::Result<()> {
        for shard in 1..=shards {
            self.open(shard).await?;
        }
        crate::commands::protect_and_prove::pki::revocations::restore(connection, &summary.revocations).await?;
        Box::pin(crate::commands::receive_and_send::suppression::restore(connection, self.archive())).await?;
        let mut policy = v1::RestoreClusterRequest {
            step: Step::Policy.into(),
            backup: self.backup.clone(),
            documents: summary.policy.documents.clone(),
            policy_revision: summary.policy.revision,
            acme: summary.acme.clone(),
            revoked_api_keys: summary.revoked_api_keys.clone(),
            ..Default::default()
        };
        if self.catalog.header.all_records {
            for shard in 1..=shards {
                Box::pin(self.restore_shard_rows(shard)).await?;
            }
            Box::pin(self.restore_cluster_rows(connection, begun, &mut policy)).await?;
        } else {
            restore_holds(connection, &summary.holds).await?;
        }
        cluster_step(connection, policy).await.context(NOT_FRESH)?;
        Box::pin(self.restore_shards(shards, summary.messages())).await?;
        Box::pin(self.move_keys(shards)).await
    }
}

fn check(header: &v1::BackupHeader, status: &v1::ClusterStatusReply, shards: u32) -> anyhow::Result<()> {
    if status.cluster_id == header.cluster_id {
        bail!(
            "cluster {} is the one that the backup was made of: restore into a fresh one (empty \
             volumes, newly bootstrapped)",
            header.cluster_id
        );
    }
    if status.policy_revision != 0 && status.restore_state() == State::Unspecified {
        bail!(
            "{NOT_FRESH}: the cluster is in use: its policy is at revision {}. If `sealane setup` has just made it, \
             stop both services, empty dataDir, remove /etc/sealane/control-plane.yaml, and run: \
             sealane setup --hostname NAME --restore FILE",
            status.policy_revision
        );
    }
    if shards < header.shards {
        bail!(
            "the backup has {} shards, this cluster has {shards}: message ids carry their shard. \
             Bootstrap a cluster with cluster.shards: {} or more",
            header.shards,
            header.shards
        );
    }
    Ok(())
}

/// Fails if the nodes are too old for the ACME record, the revoked API keys or the damaged messages of the backup.
async fn check_versions(connection: &Connection, summary: &BackupSummary) -> anyhow::Result<()> {
    if let Some(damaged) = summary.damaged().description()
        && is_older(connection, gates::BODY_CHECKSUM).await
    {
        bail!("not restored, because only cluster version 18 verifies what it delivers: {damaged}");
    }
    if summary.acme.is_some() {
        // A node that does not know ACME would drop the key from the request, and report success.
        let state = connection.first(|c| async move {
            let request = v1::GetAcmeStateRequest {};
            AcmeClient::new(c).get_state(request).await
        });
        state.await.context(
            "not restored: the backup has an ACME key, which needs cluster version 6, \
             and the node did not answer an ACME call; upgrade it if it is older",
        )?;
    }
    if summary.revoked_api_keys.is_some() {
        // An older node would drop the record in the same way, and the keys would work again.
        let list = connection.first(|c| async move {
            let request = v1::ListRevokedApiKeysRequest {};
            PolicyClient::new(c).list_revoked_api_keys(request).await
        });
        list.await.context(
            "not restored: the backup has revoked API keys, which need cluster version 9, \
             and the node did not answer a call about them; upgrade it if it is older",
        )?;
    }
    Ok(())
}

async fn restore_holds(connection: &Connection, holds: &[v1::HoldDestinationRequest]) -> anyhow::Result<()> {
    for hold in holds {
        let held = connection.first(|c| async move { AdminClient::new(c).hold_destination(hold.clone()).await });
        let refused = || format!("not restored, because {} cannot be held", hold.destination);
        held.await.with_context(refused)?;
    }
    Ok(())
}

async fn cluster_step(
    connection: &Connection,
    request: v1::RestoreClusterRequest,
) -> anyhow::Result<v1::RestoreRecord> {
    let rows = request.rows.iter().flat_map(|batch| &batch.rows);
    let bytes = sealane_policy::size(&request.documents) + rows.map(|row| row.value.len()).sum::<usize>();
    let reply = Box::pin(connection.first_with(bytes, |c| {
        let request = request.clone();
        async move { BackupClient::new(c).restore_cluster(request).await }
    }));
    let reply = reply.await?;
    Ok(reply.record.unwrap_or_default())
}
