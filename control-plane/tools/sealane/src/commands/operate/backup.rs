//! `sealane backup create`, `rotate`, `list` and `inspect`.
mod destination;
pub(crate) mod input_file;
pub(crate) mod keys;
pub(crate) mod listing;
mod rotation;
mod s3;
pub(crate) mod saved_machine;
pub(crate) mod summary;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::{
    Connection, Output,
    commands::operate::backup::{
        keys::PassphraseFile,
        summary::{BackupSummary, Damaged, Progress, size},
    },
    connect::leaders::{AttemptError, Nodes},
    output::{age, date, now_ms, print, table},
};
use anyhow::{Context, bail};
use bytes::Bytes;
use clap::Subcommand;
use data_encoding::HEXLOWER;
use destination::{Destination, Spool, Truncation};
use input_file::InputFile;
use prost::Message;
use s3::S3Url;
use sealane_backup::{ACME_KEY, ACME_NAME, Digest, PrivateKeys, RewindPoint, Table, Writer, group_at};
use sealane_cluster_admin::NodeChannel;
use sealane_runtime::shutdown;
use sealane_types::{MessageId, sanitize};
use sealane_wire::v1::{self, backup_client::BackupClient, export_frame::Frame, observation::About};
use serde_json::json;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// Timeout for each message of a group's export stream.
const FRAME_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of one gRPC message of the export stream, in bytes.
const MAX_FRAME_BYTES: usize = 16 << 20;
/// How often an interrupted export restarts the retry timeout of its group, or the whole upload.
const MAX_RESTARTS: u32 = 4;
/// Timeout for recording the result of a backup.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of the recorded cause of a failure, in bytes.
const MAX_FAILURE_BYTES: usize = 400;

#[derive(Subcommand, Debug)]
pub(crate) enum BackupCommand {
    /// Back up the queue and the policy to a file or to S3, without stopping mail. Needs the role
    /// admin or backup, and is audited.
    ///
    /// The shards are copied one after another. Every message that was accepted before the command
    /// began is in the backup, unless it was delivered in the meantime. The file gets its final
    /// name only when it is complete. Without --encrypt, anybody who has it can read the messages
    /// and the passwords for next hops.
    ///
    /// The policy's private keys, such as DKIM keys, are included only if you give a passphrase. With
    /// --encrypt, the backup also has the audit trail, history, events, daily accounts and evidence.
    ///
    /// For S3, set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION. Another provider than
    /// Amazon also needs AWS_ENDPOINT_URL, and a private CA needs AWS_CA_BUNDLE.
    ///
    /// Example: sealane backup create --out /backups/$(date +%F).sealane --encrypt --passphrase-file
    /// /root/backup.passphrase
    Create {
        /// The file to write, or s3://BUCKET/KEY. It must not exist yet.
        #[arg(long, alias = "to", value_name = "FILE")]
        out: PathBuf,
        /// Encrypt private keys with the passphrase in the first line of this file. Without this
        /// option, private keys are omitted.
        #[arg(long, value_name = "FILE")]
        passphrase_file: Option<PathBuf>,
        /// Encrypt the whole file with that passphrase, in the age format, and include all records.
        /// `backup inspect` and `restore` then need the passphrase too, and `age --decrypt` can open the file.
        #[arg(long, requires = "passphrase_file")]
        encrypt: bool,
        /// Also save /etc/sealane with the CA's key, and the files that it names, for `setup --restore`.
        #[arg(long, requires = "encrypt")]
        with_files: bool,
    },
    /// Add an encrypted backup to a folder or to S3, and delete the oldest ones. For cron jobs and
    /// timers.
    ///
    /// The file is named NAME-TIME.sealane, with the time in UTC. Old backups are deleted only after
    /// the new one is complete, and only if they have the same NAME. Those of another cluster, as from
    /// before a restore, stay for 30 days.
    ///
    /// Example: sealane backup rotate --dir /backups --keep 7 --passphrase-file
    /// /root/backup.passphrase
    Rotate(rotation::RotateArgs),
    /// List the files named *.sealane in a folder or in S3. Needs no cluster.
    ///
    /// They are sorted by name, so the newest backup of each series of `backup rotate` is its last.
    List {
        /// The folder of the backups, or s3://BUCKET/PREFIX.
        #[arg(long, value_name = "FOLDER")]
        dir: PathBuf,
    },
    /// Verify a backup file and summarize its contents. Needs no cluster.
    ///
    /// Example: sealane backup inspect /backups/2026-11-24.sealane -o json
    Inspect {
        /// A backup file, or s3://BUCKET/KEY.
        file: PathBuf,
        /// A file whose first line is the passphrase. A backup made with --encrypt needs it. With
        /// it, the command also checks that the private keys can be decrypted.
        #[arg(long, value_name = "FILE")]
        passphrase_file: Option<PathBuf>,
    },
}

pub(crate) async fn run(command: BackupCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    match command {
        BackupCommand::Create { out, passphrase_file, encrypt, with_files } => {
            let passphrase = passphrase_file.map(PassphraseFile::new);
            let form = if encrypt { Form::Encrypted { with_files } } else { Form::Plain };
            let result = create(connection, output, &out, passphrase.as_ref(), form).await;
            record(connection, result.map(drop)).await
        }
        BackupCommand::Rotate(args) => record(connection, rotation::run(args, connection, output).await).await,
        BackupCommand::List { dir } => listing::run(&dir, output).await,
        BackupCommand::Inspect { file, passphrase_file } => {
            let passphrase = passphrase_file.map(PassphraseFile::new);
            inspect(output, &file, passphrase.as_ref())
        }
    }
}

/// Tells the cluster the `result` of a backup, for `doctor`, and returns it. Without that record, as in an older
/// cluster, the backup is still good.
async fn record(connection: &Connection, result: anyhow::Result<()>) -> anyhow::Result<()> {
    let (name, failure) = match &result {
        Ok(()) => (v1::Observation::BACKUP_SUCCESS, String::new()),
        Err(e) => (v1::Observation::BACKUP_FAILURE, sanitize(format!("{e:#}").as_bytes(), MAX_FAILURE_BYTES)),
    };
    let observation = v1::Observation::new(name, About::Backup(v1::BackupObservation { at_ms: 0, failure }));
    if let Ok(nodes) = connection.entries() {
        drop(tokio::time::timeout(RECORD_TIMEOUT, nodes.put_observation(observation, None)).await);
    }
    result
}

// ---- create

/// How a backup is stored. Only an encrypted one may have the machine's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Form {
    Plain,
    Encrypted { with_files: bool },
}

/// The state of a backup in progress.
struct BackupJob<'a> {
    destination: &'a mut Destination,
    /// Encodes into `spool`. It exists once the first group has supplied the header.
    writer: Option<Writer<Spool>>,
    /// The encoding of the current frame, on its way to `destination`.
    spool: Spool,
    /// The position after the last complete group, to which a failed export is rewound.
    mark: Option<RewindPoint>,
    header: v1::BackupHeader,
    progress: Progress,
    /// The serialized keys with which nodes encrypt private keys. Empty without a passphrase.
    seal: Bytes,
    /// Whether all records are asked for.
    all_records: bool,
    machine: Option<v1::SavedMachine>,
    /// Statistics of the group being copied.
    group: GroupStats,
}

/// Statistics of one copied Raft group.
#[derive(Debug, Default, Clone)]
struct GroupStats {
    position: v1::BackupGroup,
    records: u64,
    messages: u64,
    bytes: u64,
    /// The policy documents whose private keys were omitted.
    without_keys: Vec<String>,
    /// The messages to which the node gave no SHA-256, because their bodies are damaged.
    damaged: Vec<MessageId>,
}

/// An export broke off, and the destination cannot discard what it has of that group.
#[derive(Debug, thiserror::Error)]
#[error("the export was interrupted: {0}")]
struct Interrupted(String);

/// The cluster is too old to export all records.
#[derive(Debug, thiserror::Error)]
#[error("a node is older than cluster version 14, and cannot export all records")]
struct LacksRecords;

/// A complete backup.
struct Stored {
    header: v1::BackupHeader,
    groups: Vec<GroupStats>,
    digest: Digest,
    /// Size of the file or object, in bytes.
    bytes: u64,
}

impl<'a> BackupJob<'a> {
    fn new(
        destination: &'a mut Destination,
        seal: Bytes,
        all_records: bool,
        machine: Option<v1::SavedMachine>,
    ) -> Self {
        Self {
            destination,
            writer: None,
            spool: Spool::default(),
            mark: None,
            header: v1::BackupHeader::default(),
            progress: Progress::new(),
            seal,
            all_records,
            machine,
            group: GroupStats::default(),
        }
    }

    /// Copies all groups, and completes the destination.
    async fn run(mut self, nodes: &Nodes) -> anyhow::Result<Stored> {
        // The first group supplies the header, which gives the order of the others.
        let first = match self.copy_group(nodes, u32::from(self.all_records)).await {
            Err(error) if error.is::<LacksRecords>() => {
                eprintln!("warning: {LacksRecords}: this backup has only the queue and the policy");
                self.all_records = false;
                self.copy_group(nodes, 0).await?
            }
            first => first?,
        };
        let mut groups = vec![first];
        for position in 1..=self.header.shards {
            groups.push(self.copy_group(nodes, group_at(&self.header, position)).await?);
        }
        groups.sort_by_key(|group| group.position.group);
        let writer = self.writer.take().context("nothing was copied")?;
        let (trailer, digest) = writer.finish()?;
        self.destination.write(&trailer.take()).await?;
        Ok(Stored { bytes: self.destination.keep().await?, header: self.header, groups, digest })
    }

    /// Exports a group from its leader, and again after a transient error.
    async fn copy_group(&mut self, nodes: &Nodes, group: u32) -> anyhow::Result<GroupStats> {
        let mut rewinds = 0;
        let export = async |channel| {
            let exported = self.export_group(channel, group).await;
            let Err(AttemptError::Retry { why, .. }) = &exported else {
                return exported;
            };
            match self.rewind()? {
                Truncation::Impossible => Err(anyhow::Error::from(Interrupted(why.clone())).into()),
                // Copying and rewinding a large group can use up the retry timeout, so restart the
                // timeout. The limit keeps a group that always fails from looping for ever.
                Truncation::Done if rewinds < MAX_RESTARTS => {
                    rewinds += 1;
                    exported.map_err(AttemptError::progressed)
                }
                Truncation::Done | Truncation::NotNeeded => exported,
            }
        };
        nodes.at_leader(&format!("group {group}"), export).await
    }

    /// Makes one attempt to stream a group from a node to the destination.
    async fn export_group(&mut self, channel: NodeChannel, group: u32) -> Result<GroupStats, AttemptError> {
        let mut client = BackupClient::new(channel).max_decoding_message_size(MAX_FRAME_BYTES);
        let call = client.export(v1::ExportRequest { group, seal: self.seal.clone(), all_records: self.all_records });
        let timed_out = |_| AttemptError::retry("no answer");
        let mut frames = tokio::time::timeout(FRAME_TIMEOUT, call).await.map_err(timed_out)??.into_inner();
        loop {
            let next = tokio::time::timeout(FRAME_TIMEOUT, frames.message()).await.map_err(timed_out)??;
            match next.and_then(|f| f.frame) {
                Some(Frame::Elsewhere(e)) => return Err(AttemptError::redirect(e)),
                Some(Frame::Start(s)) => self.begin(group, s)?,
                Some(Frame::Records(batch)) => self.records(&batch)?,
                Some(Frame::End(end)) => {
                    let writer = self.writer.as_mut().ok_or_else(out_of_order)?;
                    writer.end_group(end.records, &end.sha256).map_err(|e| AttemptError::retry(e.to_string()))?;
                    self.mark = Some(writer.mark());
                    self.destination.write(&self.spool.take()).await?;
                    return Ok(std::mem::take(&mut self.group));
                }
                None => return Err(AttemptError::retry("the stream ended early")),
            }
            self.destination.write(&self.spool.take()).await?;
        }
    }

    fn begin(&mut self, group: u32, s: v1::ExportStart) -> Result<(), AttemptError> {
        let header = v1::BackupHeader { machine: self.machine.clone(), ..s.cluster.unwrap_or_default() };
        let position = s.group.unwrap_or_default();
        if position.group != group {
            return Err(AttemptError::retry(format!("group {} was sent", position.group)));
        }
        if header.all_records != self.all_records {
            return Err(anyhow::Error::from(LacksRecords).into());
        }
        if self.writer.is_none() {
            let writer = Writer::new(self.spool.clone(), &header).map_err(anyhow::Error::from)?;
            self.mark = Some(writer.mark());
            self.writer = Some(writer);
            self.header = header;
        } else if header.cluster_id != self.header.cluster_id {
            let what = anyhow::anyhow!("the nodes that answered belong to different clusters: check --control");
            return Err(what.into());
        }
        self.group = GroupStats { position, ..GroupStats::default() };
        let writer = self.writer.as_mut().ok_or_else(out_of_order)?;
        Ok(writer.group(&position).map_err(anyhow::Error::from)?)
    }

    fn records(&mut self, batch: &v1::SnapshotRecords) -> Result<(), AttemptError> {
        let writer = self.writer.as_mut().ok_or_else(out_of_order)?;
        let rows = batch.records.iter().map(|r| {
            let table = u8::try_from(r.table).unwrap_or(u8::MAX);
            (table, r.key.as_ref(), r.value.as_ref())
        });
        let crc = writer.records(rows).map_err(anyhow::Error::from)?;
        if crc != batch.crc32c {
            return Err(AttemptError::retry("bytes changed on their way"));
        }
        let group = &mut self.group;
        group.records += batch.records.len() as u64;
        for r in &batch.records {
            let is_omitted = || sealane_backup::keys(&r.value) == PrivateKeys::Omitted;
            if r.table == u32::from(Table::Policy as u8) && is_omitted() {
                let name = String::from_utf8_lossy(&r.key).into_owned();
                group.without_keys.push(name);
            }
            if r.table == u32::from(Table::Cluster as u8) && r.key == ACME_KEY && is_omitted() {
                group.without_keys.push(ACME_NAME.to_owned());
            }
            if r.table == u32::from(Table::Message as u8) {
                group.messages += 1;
                if v1::MessageRecord::decode(r.value.clone()).is_ok_and(|m| m.sha256.is_empty()) {
                    group.damaged.extend(MessageId::from_slice(&r.key));
                }
            }
            group.bytes += (r.key.len() + r.value.len()) as u64;
        }
        let line = || {
            let n = group.position.group;
            let all = self.header.shards;
            format!("copying: group {n} of {all}, {} of it", size(group.bytes))
        };
        self.progress.show(line);
        Ok(())
    }

    /// Discards what an interrupted export has written after the last complete group.
    fn rewind(&mut self) -> anyhow::Result<Truncation> {
        let (Some(writer), Some(mark)) = (&mut self.writer, &self.mark) else {
            return Ok(Truncation::NotNeeded);
        };
        writer.rewind(mark).take();
        Ok(self.destination.truncate(mark.offset())?)
    }
}

fn out_of_order() -> AttemptError {
    AttemptError::retry("frames out of order")
}

/// Makes a backup, prints the result, and returns the backup's header.
async fn create(
    connection: &Connection,
    output: Output,
    to: &Path,
    passphrase: Option<&PassphraseFile>,
    form: Form,
) -> anyhow::Result<v1::BackupHeader> {
    let seal = keys::seal(passphrase)?;
    let encryption = passphrase.filter(|_| form != Form::Plain).map(PassphraseFile::encryption).transpose()?;
    let is_upload = S3Url::object(to)?.is_some();
    let nodes = Nodes::find(connection).await?;
    let with_files = form == Form::Encrypted { with_files: true };
    let machine = with_files.then(|| saved_machine::collect(nodes.member_addresses())).transpose()?;
    let seal: Bytes = seal.map(|seal| seal.to_bytes().into()).unwrap_or_default();
    // The parts of an upload are invisible and cost money, so a signal has to abort it.
    let stop = is_upload.then(shutdown::token).unwrap_or_default();
    let stopped = || anyhow::anyhow!("stopped by a signal");
    let mut restarts = 0;
    loop {
        let created = Box::pin(Destination::create(to, encryption.clone()));
        let created = stop.run_until_cancelled(created).await;
        let mut destination = created.ok_or_else(stopped)??;
        let job =
            Box::pin(BackupJob::new(&mut destination, seal.clone(), encryption.is_some(), machine.clone()).run(&nodes));
        let error = match stop.run_until_cancelled(job).await {
            Some(Ok(stored)) => {
                print_result(output, to, encryption.is_some(), &stored);
                return Ok(stored.header);
            }
            Some(Err(error)) => error,
            None => stopped(),
        };
        destination.discard().await;
        if !error.is::<Interrupted>() || restarts == MAX_RESTARTS {
            return Err(error);
        }
        restarts += 1;
        eprintln!("beginning the upload again: {error:#}");
    }
}

fn print_result(output: Output, to: &Path, encrypted: bool, stored: &Stored) {
    let header = &stored.header;
    let groups = &stored.groups;
    let digest = stored.digest;
    let bytes = stored.bytes;
    let messages: u64 = groups.iter().map(|g| g.messages).sum();
    let without: Vec<&str> = groups.iter().flat_map(|g| g.without_keys.iter().map(String::as_str)).collect();
    let damaged = Damaged::of(groups.iter().map(|g| &g.damaged));
    damaged.warn();
    let value = json!({
        "file": to.display().to_string(), "octets": bytes, "sha256": HEXLOWER.encode(&digest),
        "clusterId": header.cluster_id, "createdAt": date(header.created_at_ms), "messages": messages,
        "withoutKeys": without, "encrypted": encrypted, "allRecords": header.all_records, "damaged": damaged.0,
        "groups": groups.iter().map(|g| json!({
            "group": g.position.group, "term": g.position.term, "index": g.position.index,
            "records": g.records, "messages": g.messages,
        })).collect::<Vec<_>>(),
    });
    print(output, &value, || {
        let keys = if without.is_empty() {
            String::new()
        } else {
            format!("\nwithout the private keys of {}: --passphrase-file FILE puts them in, sealed", without.join(", "))
        };
        format!(
            "{}: {messages} messages in {} shards, {}\nbackup {}{keys}\n{}",
            to.display(),
            header.shards,
            size(bytes),
            HEXLOWER.encode(&digest),
            encryption_note(encrypted)
        )
    });
}

fn encryption_note(encrypted: bool) -> &'static str {
    if encrypted {
        "the whole file is encrypted: it cannot be read without its passphrase"
    } else {
        "messages and passwords are not encrypted: backup create --encrypt encrypts the whole file"
    }
}

// ---- inspect

fn inspect(output: Output, file: &Path, passphrase: Option<&PassphraseFile>) -> anyhow::Result<()> {
    let mut found = summary::read(InputFile::open(file, passphrase)?)?;
    if passphrase.is_some() {
        keys::restore_keys(&mut found, passphrase, false)?;
        keys::cipher_of_rows(&found, passphrase, false)?;
    }
    if let Some(damaged) = found.damaged().description() {
        bail!("{} is whole and can be restored, but {damaged}", file.display());
    }
    let c = &found.catalog;
    let value = json!({
        "file": file.display().to_string(), "octets": found.file.size(), "sha256": HEXLOWER.encode(&c.digest),
        "clusterId": c.header.cluster_id, "clusterName": c.header.cluster_name, "shards": c.header.shards,
        "replicas": c.header.replicas, "createdAt": date(c.header.created_at_ms), "software": c.header.software,
        "messages": found.messages(), "bodyOctets": found.bytes(),
        "policyRevision": found.policy.revision, "documents": found.documents,
        "sealedKeys": found.sealed.iter().map(|(name, _)| name).collect::<Vec<_>>(),
        "withoutKeys": found.left_out, "encrypted": found.file.is_encrypted(), "allRecords": c.header.all_records,
        "files": c.header.machine.iter().flat_map(|machine| &machine.files).map(|f| &f.path).collect::<Vec<_>>(),
        "heldDestinations": found.holds.iter().map(|h| &h.destination).collect::<Vec<_>>(),
        "revokedIdentities": found.revocations.iter().map(|r| &r.identity).collect::<Vec<_>>(),
        "nodes": found.nodes.iter().map(|n| json!({ "id": n.id, "name": n.name, "address": n.address }))
            .collect::<Vec<_>>(),
        "groups": found.shards.iter().map(|s| json!({
            "shard": s.position.group, "term": s.position.term, "index": s.position.index,
            "messages": s.messages, "held": s.held, "openRecipients": s.open_recipients,
            "leasedRecipients": s.leased_recipients, "bodyOctets": s.bytes,
            "oldestAt": if s.oldest_ms == 0 { String::new() } else { date(s.oldest_ms) },
        })).collect::<Vec<_>>(),
    });
    print(output, &value, || format_text(file, &found));
    Ok(())
}

fn format_text(file: &Path, found: &BackupSummary) -> String {
    let header = &found.catalog.header;
    let mut shards = table(&["SHARD", "INDEX", "MESSAGES", "HELD", "RECIPIENTS", "BODIES", "OLDEST"]);
    for s in &found.shards {
        let oldest = if s.oldest_ms == 0 { "-".to_owned() } else { age(now_ms().saturating_sub(s.oldest_ms)) };
        shards.add_row([
            s.position.group.to_string(),
            s.position.index.to_string(),
            s.messages.to_string(),
            s.held.to_string(),
            s.open_recipients.to_string(),
            size(s.bytes),
            oldest,
        ]);
    }
    let mut notes = String::new();
    if header.all_records {
        notes.push_str("\nwith all records: audit trail, history, events, daily accounts and evidence");
    }
    if let Some(machine) = &header.machine {
        notes.push_str(&format!(
            "\nwith {} files of its machine: sealane setup --restore needs nothing else",
            machine.files.len()
        ));
    }
    if !found.sealed.is_empty() || found.has_sealed_rows {
        notes.push_str("\nprivate keys are sealed: restore it with its passphrase");
    }
    if !found.left_out.is_empty() {
        let names = found.left_out.join(", ");
        notes.push_str(&format!("\nwithout the private keys of {names}"));
    }
    if !found.holds.is_empty() {
        let held: Vec<&str> = found.holds.iter().map(|h| &*h.destination).collect();
        notes.push_str(&format!("\nheld destinations: {}", held.join(", ")));
    }
    if !found.revocations.is_empty() {
        let revoked: Vec<&str> = found.revocations.iter().map(|r| &*r.identity).collect();
        notes.push_str(&format!("\nrevoked identities: {}", revoked.join(", ")));
    }
    let nodes: Vec<&str> = found.nodes.iter().map(|n| n.name.as_str()).collect();
    format!(
        "{}: whole and undamaged, {}\nbackup {}\ncluster {} ({}), {} shards, {} copies, made {} with {}\n\
         nodes at that time: {}\npolicy revision {}: {}\n\n{shards}\n{} messages, {}{notes}\n{}",
        file.display(),
        size(found.file.size()),
        HEXLOWER.encode(&found.catalog.digest),
        header.cluster_id,
        header.cluster_name,
        header.shards,
        header.replicas,
        date(header.created_at_ms),
        header.software,
        nodes.join(", "),
        found.policy.revision,
        found.documents.join(", "),
        found.messages(),
        size(found.bytes()),
        encryption_note(found.file.is_encrypted()),
    )
}
