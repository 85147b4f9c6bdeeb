//! `sealane backup create`, `rotate` and `inspect`.
pub(crate) mod input_file;
mod rotation;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use crate::{
    Connection, Output,
    backup_keys::{self, PassphraseFile},
    backup_summary::{self, BackupSummary, Progress, size},
    leaders::{AttemptError, Nodes},
    show::{age, date, now_ms, print, table},
};
use anyhow::Context;
use bytes::Bytes;
use clap::Subcommand;
use data_encoding::HEXLOWER;
use input_file::InputFile;
use sealane_admin::NodeChannel;
use sealane_backup::{
    ACME_KEY, ACME_NAME, BackupCipher, Digest, PrivateKeys, RewindPoint, Table, Writer,
};
use sealane_backup_file::{Encryption, OutputFile};
use sealane_wire::v1::{self, backup_client::BackupClient, export_frame::Frame};
use serde_json::json;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// Timeout for each message of a group's export stream.
const FRAME_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of one gRPC message of the export stream, in bytes.
const MAX_FRAME_BYTES: usize = 16 << 20;

#[derive(Subcommand, Debug)]
pub(crate) enum BackupCommand {
    /// Back up the queue and the policy to a file, without stopping mail. Needs the role admin or
    /// backup, and is audited.
    ///
    /// The shards are copied one after another. Every message that was accepted before the command
    /// began is in the backup, unless it was delivered in the meantime. The file gets its final
    /// name only when it is complete. Without --encrypt, anybody who has it can read the messages
    /// and the passwords for next hops.
    ///
    /// The policy's private keys, such as DKIM keys, are included only if you give a passphrase.
    ///
    /// Example: sealane backup create --to /backups/$(date +%F).sealane --encrypt --passphrase-file
    /// /root/backup.passphrase
    Create {
        /// The file to write. It must not exist yet.
        #[arg(long, value_name = "FILE")]
        to: PathBuf,
        /// Encrypt private keys with the passphrase in the first line of this file. Without this
        /// option, private keys are omitted.
        #[arg(long, value_name = "FILE")]
        passphrase_file: Option<PathBuf>,
        /// Encrypt the whole file with that passphrase, in the age format. `backup inspect` and
        /// `restore` then need the passphrase too, and `age --decrypt` can open the file.
        #[arg(long, requires = "passphrase_file")]
        encrypt: bool,
    },
    /// Add an encrypted backup to a folder, and delete the oldest ones. For cron jobs and timers.
    ///
    /// The file is named NAME-TIME.sealane, with the time in UTC. Old backups are deleted only after
    /// the new one is complete, and only if they have the same NAME.
    ///
    /// Example: sealane backup rotate --dir /backups --keep 7 --passphrase-file
    /// /root/backup.passphrase
    Rotate(rotation::RotateArgs),
    /// Verify a backup file and summarize its contents. Works offline.
    ///
    /// Example: sealane backup inspect /backups/2026-11-24.sealane -o json
    Inspect {
        /// A file written by `backup create`.
        file: PathBuf,
        /// A file whose first line is the passphrase. A backup made with --encrypt needs it. With
        /// it, the command also checks that the private keys can be decrypted.
        #[arg(long, value_name = "FILE")]
        passphrase_file: Option<PathBuf>,
    },
}

pub(crate) async fn run(
    command: BackupCommand,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    match command {
        BackupCommand::Create {
            to,
            passphrase_file,
            encrypt,
        } => {
            let passphrase = passphrase_file.map(PassphraseFile::new);
            let seal = backup_keys::seal(passphrase.as_ref())?;
            let encryption = passphrase
                .as_ref()
                .filter(|_| encrypt)
                .map(PassphraseFile::encryption);
            create(connection, output, &to, seal, encryption.transpose()?).await
        }
        BackupCommand::Rotate(args) => rotation::run(args, connection, output).await,
        BackupCommand::Inspect {
            file,
            passphrase_file,
        } => {
            let passphrase = passphrase_file.map(PassphraseFile::new);
            inspect(output, &file, passphrase.as_ref())
        }
    }
}

// ---- create

/// The state of a backup in progress.
struct BackupJob {
    /// The output file. It moves into `writer` once the first group has supplied the header.
    file: Option<OutputFile>,
    writer: Option<Writer<OutputFile>>,
    /// The position after the last complete group, to which a failed export is rewound.
    mark: Option<RewindPoint>,
    header: v1::BackupHeader,
    progress: Progress,
    /// The serialized keys with which nodes encrypt private keys. Empty without a passphrase.
    seal: Bytes,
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
}

impl BackupJob {
    /// Makes one attempt to stream a group from a node into the file.
    async fn export_group(
        &mut self,
        channel: NodeChannel,
        group: u32,
    ) -> Result<GroupStats, AttemptError> {
        let mut client = BackupClient::new(channel).max_decoding_message_size(MAX_FRAME_BYTES);
        let call = client.export(v1::ExportRequest {
            group,
            seal: self.seal.clone(),
        });
        let timed_out = |_| AttemptError::retry("no answer");
        let mut frames = tokio::time::timeout(FRAME_TIMEOUT, call)
            .await
            .map_err(timed_out)??
            .into_inner();
        loop {
            let next = tokio::time::timeout(FRAME_TIMEOUT, frames.message())
                .await
                .map_err(timed_out)??;
            match next.and_then(|f| f.frame) {
                Some(Frame::Elsewhere(e)) => return Err(AttemptError::redirect(e)),
                Some(Frame::Start(s)) => self.begin(group, s)?,
                Some(Frame::Records(batch)) => self.records(&batch)?,
                Some(Frame::End(end)) => {
                    let writer = self.writer.as_mut().ok_or_else(out_of_order)?;
                    writer
                        .end_group(end.records, &end.sha256)
                        .map_err(|e| AttemptError::retry(e.to_string()))?;
                    self.mark = Some(writer.mark());
                    return Ok(std::mem::take(&mut self.group));
                }
                None => return Err(AttemptError::retry("the stream ended early")),
            }
        }
    }

    fn begin(&mut self, group: u32, s: v1::ExportStart) -> Result<(), AttemptError> {
        let header = s.cluster.unwrap_or_default();
        let position = s.group.unwrap_or_default();
        if position.group != group {
            return Err(AttemptError::retry(format!(
                "group {} was sent",
                position.group
            )));
        }
        if let Some(file) = self.file.take() {
            let writer = Writer::new(file, &header).map_err(anyhow::Error::from)?;
            self.mark = Some(writer.mark());
            self.writer = Some(writer);
            self.header = header;
        } else if header.cluster_id != self.header.cluster_id {
            let what = anyhow::anyhow!(
                "the nodes that answered belong to different clusters: check --control"
            );
            return Err(what.into());
        }
        self.group = GroupStats {
            position,
            ..GroupStats::default()
        };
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
            group.messages += u64::from(r.table == u32::from(Table::Message as u8));
            group.bytes += (r.key.len() + r.value.len()) as u64;
        }
        let line = || {
            let (n, all) = (group.position.group, self.header.shards);
            format!("copying: group {n} of {all}, {} of it", size(group.bytes))
        };
        self.progress.show(line);
        Ok(())
    }

    /// Truncates the file after the last complete group, discarding what an interrupted export
    /// wrote. Returns whether there was anything to discard.
    fn rewind_file(&mut self) -> anyhow::Result<bool> {
        let (Some(writer), Some(mark)) = (&mut self.writer, &self.mark) else {
            return Ok(false);
        };
        let file = writer.rewind(mark);
        let interrupted = file.written() > mark.offset();
        if interrupted {
            file.truncate(mark.offset())?;
        }
        Ok(interrupted)
    }
}

fn out_of_order() -> AttemptError {
    AttemptError::retry("frames out of order")
}

async fn create(
    connection: &Connection,
    output: Output,
    to: &Path,
    seal: Option<BackupCipher>,
    encryption: Option<Encryption>,
) -> anyhow::Result<()> {
    let nodes = Nodes::find(connection).await?;
    let encrypted = encryption.is_some();
    let file = OutputFile::create(to, encryption)?;
    let mut job = BackupJob {
        file: Some(file),
        writer: None,
        mark: None,
        header: v1::BackupHeader::default(),
        progress: Progress::new(),
        seal: seal.map(|seal| seal.to_bytes().into()).unwrap_or_default(),
        group: GroupStats::default(),
    };
    let mut groups = Vec::new();
    let mut next = 0;
    while next == 0 || next <= job.header.shards {
        let what = format!("group {next}");
        let mut timeout_restarted = false;
        let export = async |channel| {
            let rewound = job.rewind_file()?;
            let exported = job.export_group(channel, next).await;
            // Rewinding a large encrypted file can use up the retry timeout, so restart the
            // timeout. Doing so only once keeps a group that always fails from looping for ever.
            if rewound && !timeout_restarted {
                timeout_restarted = true;
                return exported.map_err(AttemptError::progressed);
            }
            exported
        };
        groups.push(nodes.at_leader(&what, export).await?);
        next += 1;
    }
    let header = job.header.clone();
    let writer = job.writer.take().context("nothing was copied")?;
    drop(job);
    let (file, digest) = writer.finish()?;
    let bytes = file.keep()?;
    print_result(output, to, bytes, encrypted, digest, &header, &groups);
    Ok(())
}

fn print_result(
    output: Output,
    to: &Path,
    bytes: u64,
    encrypted: bool,
    digest: Digest,
    header: &v1::BackupHeader,
    groups: &[GroupStats],
) {
    let messages: u64 = groups.iter().map(|g| g.messages).sum();
    let without: Vec<&str> = groups
        .iter()
        .flat_map(|g| g.without_keys.iter().map(String::as_str))
        .collect();
    let value = json!({
        "file": to.display().to_string(), "octets": bytes, "sha256": HEXLOWER.encode(&digest),
        "clusterId": header.cluster_id, "createdAt": date(header.created_at_ms), "messages": messages,
        "withoutKeys": without, "encrypted": encrypted,
        "groups": groups.iter().map(|g| json!({
            "group": g.position.group, "term": g.position.term, "index": g.position.index,
            "records": g.records, "messages": g.messages,
        })).collect::<Vec<_>>(),
    });
    print(output, &value, || {
        let keys = if without.is_empty() {
            String::new()
        } else {
            format!(
                "\nwithout the private keys of {}: --passphrase-file FILE puts them in, sealed",
                without.join(", ")
            )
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
    let mut found = backup_summary::read(InputFile::open(file, passphrase)?)?;
    if passphrase.is_some() {
        backup_keys::restore_keys(&mut found, passphrase, false)?;
    }
    let c = &found.catalog;
    let value = json!({
        "file": file.display().to_string(), "octets": found.file.size(), "sha256": HEXLOWER.encode(&c.digest),
        "clusterId": c.header.cluster_id, "clusterName": c.header.cluster_name, "shards": c.header.shards,
        "replicas": c.header.replicas, "createdAt": date(c.header.created_at_ms), "software": c.header.software,
        "messages": found.messages(), "bodyOctets": found.bytes(),
        "policyRevision": found.policy.revision, "documents": found.documents,
        "sealedKeys": found.sealed.iter().map(|(name, _)| name).collect::<Vec<_>>(),
        "withoutKeys": found.left_out, "encrypted": found.file.is_encrypted(),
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
    let mut shards = table(&[
        "SHARD",
        "INDEX",
        "MESSAGES",
        "HELD",
        "RECIPIENTS",
        "BODIES",
        "OLDEST",
    ]);
    for s in &found.shards {
        let oldest = if s.oldest_ms == 0 {
            "-".to_owned()
        } else {
            age(now_ms().saturating_sub(s.oldest_ms))
        };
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
    if !found.sealed.is_empty() {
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
