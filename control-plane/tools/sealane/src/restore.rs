//! `sealane restore`, which loads a backup into a fresh cluster in these steps:
//!
//! 1. Verify the whole file.
//! 2. Record the start in group 0, and open every shard, which checks that it is empty.
//! 3. Restore the revocations, the holds on destinations, the suppression lists and then the policy,
//!    into group 0. From here on, the cluster also accepts new mail.
//! 4. Restore the messages of all shards concurrently, each shard in id order.
//! 5. Record the end in group 0.
//!
//! Every step is idempotent, and each shard records its progress, so running the command again
//! resumes an interrupted restore.
use crate::{
    Connection, Output,
    backup::input_file::InputFile,
    backup_keys::{self, PassphraseFile},
    backup_summary::{self, BackupSummary, Progress, size},
    leaders::{AttemptError, Nodes},
    show::{date, print},
};
use anyhow::{Context, bail};
use bytes::Bytes;
use clap::Args;
use data_encoding::HEXLOWER;
use futures_util::{StreamExt, stream::FuturesUnordered};
use sealane_admin::NodeChannel;
use sealane_backup::{Archive, Catalog, Message, Table};
use sealane_types::MessageId;
use sealane_wire::v1::{
    self, acme_client::AcmeClient, admin_client::AdminClient, backup_client::BackupClient,
    dedupe_record::Fate, policy_client::PolicyClient, restore_cluster_op::Step,
    restore_frame::Frame, restore_record::State, restore_reply::Frame as Reply,
};
use serde_json::json;
use std::{
    cell::Cell,
    io::{BufRead, IsTerminal, Write},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// Timeout for each reply from a shard's leader.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of unacknowledged frames per shard.
const MAX_UNACKNOWLEDGED_FRAMES: usize = 8;
/// Maximum number of finished message ids, or of idempotency keys, per frame.
const MAX_FINISHED_IDS_PER_FRAME: usize = 5_000;
/// Age in milliseconds beyond which a finished id is not restored, because no relay will retry it
/// (see sealane-state).
const DEDUPE_WINDOW_MS: u64 = 2 * 3_600_000;

#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    /// A file written by `backup create`.
    file: PathBuf,
    /// Hold all restored mail with this reason, so that none is sent until it is released.
    #[arg(long, value_name = "REASON")]
    hold: Option<String>,
    /// A file whose first line is the backup's passphrase.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Restore without the backup's encrypted private keys. Features that need them do not work
    /// until you apply the keys again. A backup made with --encrypt always needs its passphrase.
    #[arg(long, conflicts_with = "passphrase_file")]
    without_keys: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

/// The state shared by the concurrent restores of all shards.
struct RestoreJob {
    nodes: Nodes,
    file: InputFile,
    catalog: Arc<Catalog>,
    backup: Bytes,
    open: v1::RestoreOpen,
    /// Number of messages restored so far.
    done: Cell<u64>,
}

pub(crate) async fn run(
    args: RestoreArgs,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    let hold = args.hold.unwrap_or_default();
    let passphrase = args.passphrase_file.map(PassphraseFile::new);
    let mut summary = backup_summary::read(InputFile::open(&args.file, passphrase.as_ref())?)?;
    let missing = backup_keys::restore_keys(&mut summary, passphrase.as_ref(), args.without_keys)?;
    let header = &summary.catalog.header;
    let status = connection
        .first(|c| async move {
            AdminClient::new(c)
                .cluster_status(v1::ClusterStatusRequest {})
                .await
        })
        .await?;
    let shards = status.groups.iter().map(|g| g.group).max().unwrap_or(0);
    check(header, &status, shards)?;
    if summary.acme.is_some() {
        // A node that does not know ACME would drop the key from the request, and report success.
        let state = connection.first(|c| async move {
            let request = v1::GetAcmeStateRequest {};
            AcmeClient::new(c).get_state(request).await
        });
        state.await.context(
            "not restored: the backup has an ACME key, which needs cluster version 6, and the node did not answer an ACME call; upgrade it if it is older",
        )?;
    }
    if summary.revoked_api_keys.is_some() {
        // An older node would drop the record in the same way, and the keys would work again.
        let list = connection.first(|c| async move {
            let request = v1::ListRevokedApiKeysRequest {};
            PolicyClient::new(c).list_revoked_api_keys(request).await
        });
        list.await.context(
            "not restored: the backup has revoked API keys, which need cluster version 9, and the node did not answer a call about them; upgrade it if it is older",
        )?;
    }
    if !args.yes {
        confirm(&summary, &status, &hold)?;
    }
    let backup = Bytes::copy_from_slice(&summary.catalog.digest);
    let step = |step: Step| v1::RestoreClusterRequest {
        step: step.into(),
        backup: backup.clone(),
        ..Default::default()
    };
    let begin = v1::RestoreClusterRequest {
        source_cluster: header.cluster_id.clone(),
        hold,
        ..step(Step::Begin)
    };
    let begun = cluster_step(connection, begin).await?;
    if begun.state() == State::Restored {
        print_result(output, &summary, &missing, &status, &begun, true);
        return Ok(());
    }
    let job = RestoreJob {
        nodes: Nodes::find(connection).await?,
        file: summary.file.clone(),
        catalog: summary.catalog.clone(),
        backup: backup.clone(),
        open: v1::RestoreOpen {
            source_cluster: header.cluster_id.clone(),
            hold: begun.hold.clone(),
        },
        done: Cell::new(0),
    };
    for shard in 1..=shards {
        job.open(shard).await?;
    }
    crate::pki::revocations::restore(connection, &summary.revocations).await?;
    restore_holds(connection, &summary.holds).await?;
    let archive = Archive::new(summary.file.clone(), summary.catalog.clone());
    Box::pin(crate::suppression::restore(connection, archive)).await?;
    let policy = v1::RestoreClusterRequest {
        documents: summary.policy.documents.clone(),
        policy_revision: summary.policy.revision,
        acme: summary.acme.clone(),
        revoked_api_keys: summary.revoked_api_keys.clone(),
        ..step(Step::Policy)
    };
    cluster_step(connection, policy).await?;
    job.restore_shards(shards, summary.messages()).await?;
    let end = v1::RestoreClusterRequest {
        messages: summary.messages(),
        ..step(Step::End)
    };
    let ended = cluster_step(connection, end).await?;
    print_result(output, &summary, &missing, &status, &ended, false);
    Ok(())
}

fn check(
    header: &v1::BackupHeader,
    status: &v1::ClusterStatusReply,
    shards: u32,
) -> anyhow::Result<()> {
    if status.cluster_id == header.cluster_id {
        bail!(
            "cluster {} is the one that the backup was made of: restore into a fresh one (empty volumes, newly bootstrapped)",
            header.cluster_id
        );
    }
    if shards < header.shards {
        bail!(
            "the backup has {} shards, this cluster has {shards}: message ids carry their shard. Bootstrap a cluster with \
             cluster.shards: {} or more",
            header.shards,
            header.shards
        );
    }
    Ok(())
}

fn confirm(
    summary: &BackupSummary,
    status: &v1::ClusterStatusReply,
    hold: &str,
) -> anyhow::Result<()> {
    let header = &summary.catalog.header;
    let then = if hold.is_empty() {
        "mail that is due is sent at once"
    } else {
        "everything is held"
    };
    eprintln!(
        "Backup of cluster {} ({}), made {}: {} messages, {}, policy revision {}.\nInto cluster {} ({}); {then}.",
        header.cluster_id,
        header.cluster_name,
        date(header.created_at_ms),
        summary.messages(),
        size(summary.bytes()),
        summary.policy.revision,
        status.cluster_id,
        status.cluster_name,
    );
    if !std::io::stdin().is_terminal() {
        bail!("cannot ask for confirmation without a terminal: add --yes");
    }
    eprint!("Restore it? [yes/no] ");
    std::io::stderr().flush()?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    if answer.trim() != "yes" {
        bail!("not restored");
    }
    Ok(())
}

async fn restore_holds(
    connection: &Connection,
    holds: &[v1::HoldDestinationRequest],
) -> anyhow::Result<()> {
    for hold in holds {
        let held = connection
            .first(|c| async move { AdminClient::new(c).hold_destination(hold.clone()).await });
        let refused = || format!("not restored, because {} cannot be held", hold.destination);
        held.await.with_context(refused)?;
    }
    Ok(())
}

async fn cluster_step(
    connection: &Connection,
    request: v1::RestoreClusterRequest,
) -> anyhow::Result<v1::RestoreRecord> {
    let reply = connection
        .first_with(sealane_policy::size(&request.documents), |c| {
            let request = request.clone();
            async move { BackupClient::new(c).restore_cluster(request).await }
        })
        .await
        .context("not restored; only a fresh cluster is restored into: empty volumes, newly bootstrapped, no policy applied")?;
    Ok(reply.record.unwrap_or_default())
}

fn print_result(
    output: Output,
    summary: &BackupSummary,
    missing: &[String],
    status: &v1::ClusterStatusReply,
    record: &v1::RestoreRecord,
    before: bool,
) {
    let name = HEXLOWER.encode(&summary.catalog.digest);
    let value = json!({
        "backup": name, "sourceClusterId": record.source_cluster, "clusterId": status.cluster_id,
        "messages": record.messages, "policyRevision": summary.policy.revision, "hold": record.hold,
        "endedAt": date(record.ended_at_ms), "restoredBefore": before,
        "withoutKeys": missing,
    });
    print(output, &value, || {
        let what = if before {
            format!(
                "nothing to do: it was restored {}",
                date(record.ended_at_ms)
            )
        } else {
            "restored".to_owned()
        };
        let held = if record.hold.is_empty() {
            String::new()
        } else {
            format!(
                "\nheld ({}): sealane queue release lets messages go",
                record.hold
            )
        };
        format!(
            "{what}: {} messages, policy revision {}, into cluster {}\nbackup {name}{held}{}",
            record.messages,
            summary.policy.revision,
            status.cluster_id,
            backup_keys::advice(missing)
        )
    });
}

// ---- Restoring one shard

/// A restore stream to the leader of one shard.
struct Session {
    frames: mpsc::Sender<v1::RestoreFrame>,
    replies: Streaming<v1::RestoreReply>,
    /// Number of frames that were sent but not yet acknowledged.
    unacknowledged: usize,
    /// The shard's restore progress, as last reported.
    record: v1::RestoreRecord,
}

impl Session {
    /// Waits for the next reply, and updates `record` if the reply has one.
    async fn reply(&mut self) -> Result<(), AttemptError> {
        let next = tokio::time::timeout(RESPONSE_TIMEOUT, self.replies.message()).await;
        match next
            .map_err(|_| AttemptError::retry("no answer"))??
            .and_then(|r| r.frame)
        {
            Some(Reply::Record(record)) => self.record = record,
            Some(Reply::Chunk(_)) => {}
            Some(Reply::Elsewhere(e)) => return Err(AttemptError::redirect(e)),
            None => return Err(AttemptError::retry("the stream ended early")),
        }
        self.unacknowledged = self.unacknowledged.saturating_sub(1);
        Ok(())
    }

    async fn send(&mut self, frame: Frame) -> Result<(), AttemptError> {
        while self.unacknowledged >= MAX_UNACKNOWLEDGED_FRAMES {
            self.reply().await?;
        }
        let frame = v1::RestoreFrame { frame: Some(frame) };
        if self.frames.send(frame).await.is_err() {
            // The stream has closed. Drain the replies to get the error that explains why.
            loop {
                self.reply().await?;
            }
        }
        self.unacknowledged += 1;
        Ok(())
    }

    async fn wait_for_acknowledgements(&mut self) -> Result<(), AttemptError> {
        while self.unacknowledged > 0 {
            self.reply().await?;
        }
        Ok(())
    }
}

impl RestoreJob {
    async fn session(&self, channel: NodeChannel, shard: u32) -> Result<Session, AttemptError> {
        let (frames, rx) = mpsc::channel(1);
        let hello = Frame::Hello(v1::RestoreHello {
            shard,
            backup: self.backup.clone(),
            open: Some(self.open.clone()),
        });
        let first = v1::RestoreFrame { frame: Some(hello) };
        frames.try_send(first).map_err(anyhow::Error::from)?;
        let mut client = BackupClient::new(channel);
        let call = client.restore_shard(ReceiverStream::new(rx));
        let replies = tokio::time::timeout(RESPONSE_TIMEOUT, call)
            .await
            .map_err(|_| AttemptError::retry("no answer"))??
            .into_inner();
        let mut session = Session {
            frames,
            replies,
            unacknowledged: 1,
            record: v1::RestoreRecord::default(),
        };
        session.reply().await?;
        Ok(session)
    }

    /// Checks that the shard is fresh, and claims it for this restore.
    async fn open(&self, shard: u32) -> anyhow::Result<()> {
        let at = format!("shard {shard}");
        let open = async |channel| self.session(channel, shard).await.map(drop);
        self.nodes.at_leader(&at, open).await
    }

    /// Restores the messages of all shards concurrently, showing progress.
    async fn restore_shards(&self, shards: u32, messages: u64) -> anyhow::Result<()> {
        let mut progress = Progress::new();
        let mut ticks = tokio::time::interval(Duration::from_millis(200));
        let mut parts: FuturesUnordered<_> = (1..=shards).map(|shard| self.shard(shard)).collect();
        loop {
            tokio::select! {
                part = parts.next() => match part {
                    Some(done) => done?,
                    None => return Ok(()),
                },
                _ = ticks.tick() => {
                    progress.show(|| format!("restoring: {} of {messages} messages", self.done.get()));
                }
            }
        }
    }

    async fn shard(&self, shard: u32) -> anyhow::Result<()> {
        // How many of this shard's messages are already included in `done`.
        let mut counted = 0;
        let at = format!("shard {shard}");
        let attempt = async |channel| {
            let mut session = self.session(channel, shard).await?;
            let before = session.record.last.clone();
            let ended = self.send(&mut session, shard).await;
            self.done
                .set(self.done.get() - counted + session.record.messages);
            counted = session.record.messages;
            ended.map_err(|stop| {
                if session.record.last == before {
                    stop
                } else {
                    stop.progressed()
                }
            })
        };
        self.nodes.at_leader(&at, attempt).await
    }

    /// Sends the shard's remaining messages, starting after the last one that it already has.
    async fn send(&self, session: &mut Session, shard: u32) -> Result<(), AttemptError> {
        if session.record.state() == State::Restored {
            return Ok(());
        }
        let mut after = Bytes::new();
        if shard <= self.catalog.header.shards {
            let mut archive = Archive::new(self.file.clone(), self.catalog.clone());
            let last = session.record.last.clone();
            if last.is_empty() {
                send_dedupe_records(session, &mut archive, shard).await?;
            }
            let mut messages = archive.messages(shard).map_err(anyhow::Error::from)?;
            while let Some(m) = messages.next(&mut archive).map_err(anyhow::Error::from)? {
                let id = Bytes::copy_from_slice(m.id.as_bytes());
                if id > last {
                    message(session, &mut archive, m, after).await?;
                }
                after = id;
            }
            send_idempotency_keys(session, &mut archive, shard).await?;
        }
        session
            .send(Frame::Close(v1::RestoreClose { after }))
            .await?;
        session.wait_for_acknowledgements().await
    }
}

/// Restores the deduplication records of recently finished messages, so that a repeated enqueue
/// gets its original answer.
async fn send_dedupe_records(
    session: &mut Session,
    archive: &mut Archive<InputFile>,
    shard: u32,
) -> Result<(), AttemptError> {
    let oldest = crate::show::now_ms().saturating_sub(DEDUPE_WINDOW_MS);
    let mut rows = archive
        .scan(shard, Some(Table::Dedupe), b"")
        .map_err(anyhow::Error::from)?;
    let mut batch = v1::RestoredFates::default();
    while let Some(row) = rows.next(archive).map_err(anyhow::Error::from)? {
        let id = MessageId::from_slice(&row.key).map_err(anyhow::Error::from)?;
        if id.time_ms() < oldest {
            continue;
        }
        let fate: v1::DedupeRecord = row.decode().map_err(anyhow::Error::from)?;
        let list = match fate.fate() {
            Fate::Aborted => &mut batch.aborted,
            _ => &mut batch.finished,
        };
        list.push(Bytes::copy_from_slice(&row.key));
        if batch.aborted.len() + batch.finished.len() >= MAX_FINISHED_IDS_PER_FRAME {
            session
                .send(Frame::Fates(std::mem::take(&mut batch)))
                .await?;
        }
    }
    if batch != v1::RestoredFates::default() {
        session.send(Frame::Fates(batch)).await?;
    }
    Ok(())
}

/// Restores the idempotency keys, so that a client's retry gets its original answer. This follows
/// the messages, because a key confirms that its message is durable.
async fn send_idempotency_keys(
    session: &mut Session,
    archive: &mut Archive<InputFile>,
    shard: u32,
) -> Result<(), AttemptError> {
    let mut rows = archive
        .scan(shard, Some(Table::Idempotency), b"")
        .map_err(anyhow::Error::from)?;
    let mut batch = v1::RestoredFates::default();
    while let Some(row) = rows.next(archive).map_err(anyhow::Error::from)? {
        let record: v1::IdempotencyRecord = row.decode().map_err(anyhow::Error::from)?;
        batch.keys.push(v1::RestoredKey {
            digest: row.key,
            record: Some(record),
        });
        if batch.keys.len() >= MAX_FINISHED_IDS_PER_FRAME {
            session
                .send(Frame::Fates(std::mem::take(&mut batch)))
                .await?;
        }
    }
    if !batch.keys.is_empty() {
        session.send(Frame::Fates(batch)).await?;
    }
    Ok(())
}

/// Sends one message. A single-chunk body travels in the same frame, and a larger one goes ahead in
/// its original chunks.
async fn message(
    session: &mut Session,
    archive: &mut Archive<InputFile>,
    m: Message,
    after: Bytes,
) -> Result<(), AttemptError> {
    let parts = m.parts();
    let id = Bytes::copy_from_slice(m.id.as_bytes());
    let mut read_chunk = |part| archive.read_chunk(m.id, part).map_err(anyhow::Error::from);
    let (mut chunks, mut body) = (0, Bytes::new());
    if let [only] = parts.as_slice() {
        body = read_chunk(only)?;
    } else {
        for (part, seq) in parts.iter().zip(0..) {
            chunks = seq + 1;
            let chunk = v1::RestoreChunk {
                id: id.clone(),
                seq,
                data: read_chunk(part)?,
            };
            session.send(Frame::Chunk(chunk)).await?;
        }
    }
    let message = v1::RestoredMessage {
        id,
        after,
        record: Some(v1::MessageRecord {
            body: Vec::new(),
            ..m.record
        }),
        recipients: m.recipients,
        chunks,
    };
    let frame = v1::RestoreMessage {
        message: Some(message),
        body,
    };
    session.send(Frame::Message(frame)).await
}
