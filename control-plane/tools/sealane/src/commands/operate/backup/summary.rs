//! Verifies a backup file, including every message's body, and summarizes its contents.
pub(crate) use sealane_admin_client::text::size;

use crate::commands::operate::backup::input_file::InputFile;
use anyhow::Context;
use bytes::Bytes;
use sealane_backup::{ACME_KEY, ACME_NAME, Archive, Catalog, PrivateKeys, REVOKED_API_KEYS_KEY, Table};
use sealane_types::MessageId;
use sealane_wire::v1::{self, recipient_record::State};
use std::{
    io::{BufReader, IsTerminal, Write},
    sync::Arc,
    time::{Duration, Instant},
};

/// The minimum interval between updates of the progress line.
const REFRESH: Duration = Duration::from_millis(200);
/// Maximum number of damaged messages that a text names.
const MAX_NAMED_MESSAGES: usize = 10;

/// A progress line on standard error that is updated in place. It is shown only on a terminal.
#[derive(Debug)]
pub(crate) struct Progress {
    on: bool,
    next: Instant,
}

impl Progress {
    pub(crate) fn new() -> Self {
        Self { on: std::io::stderr().is_terminal(), next: Instant::now() }
    }

    pub(crate) fn show(&mut self, line: impl FnOnce() -> String) {
        if self.on && Instant::now() >= self.next {
            self.next = Instant::now() + REFRESH;
            eprint!("\r\x1b[K{}", line());
            let _ = std::io::stderr().flush();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.on {
            eprint!("\r\x1b[K");
        }
    }
}

/// Statistics of one shard in a backup.
#[derive(Debug, Default)]
pub(crate) struct Shard {
    pub(crate) position: v1::BackupGroup,
    pub(crate) messages: u64,
    pub(crate) held: u64,
    pub(crate) open_recipients: u64,
    pub(crate) leased_recipients: u64,
    /// Total size of the message bodies, in bytes.
    pub(crate) bytes: u64,
    /// When the oldest message was created, in milliseconds since the Unix epoch. 0 if there is
    /// none.
    pub(crate) oldest_ms: u64,
    /// The messages whose bodies were already damaged in the queue.
    pub(crate) damaged: Vec<MessageId>,
}

/// The summary of a verified backup.
pub(crate) struct BackupSummary {
    pub(crate) file: InputFile,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) shards: Vec<Shard>,
    pub(crate) policy: v1::PolicySet,
    /// The keys of the policy documents, as "Kind/name".
    pub(crate) documents: Vec<String>,
    /// The documents whose private keys are encrypted, each with its ciphertext.
    pub(crate) sealed: Vec<(String, Bytes)>,
    /// The documents whose private keys are not in the backup.
    pub(crate) left_out: Vec<String>,
    /// The relays' ACME certificate and its keys, once they are decrypted. Until then they are in
    /// `sealed` or `left_out`, like a document.
    pub(crate) acme: Option<v1::AcmeRecord>,
    /// Whether records besides the policy have sealed secrets.
    pub(crate) has_sealed_rows: bool,
    pub(crate) nodes: Vec<v1::NodeRecord>,
    pub(crate) revocations: Vec<v1::Revocation>,
    pub(crate) revoked_api_keys: Option<v1::RevokedApiKeys>,
    /// The destinations for which all mail is held, each with the reason.
    pub(crate) holds: Vec<v1::HoldDestinationRequest>,
}

impl BackupSummary {
    pub(crate) fn messages(&self) -> u64 {
        self.shards.iter().map(|s| s.messages).sum()
    }
    pub(crate) fn bytes(&self) -> u64 {
        self.shards.iter().map(|s| s.bytes).sum()
    }
    pub(crate) fn damaged(&self) -> Damaged {
        Damaged::of(self.shards.iter().map(|s| &s.damaged))
    }
}

/// The ids of the messages whose bodies are not what was accepted, although the file is whole.
pub(crate) struct Damaged(pub(crate) Vec<String>);

impl Damaged {
    pub(crate) fn of<'a>(shards: impl Iterator<Item = &'a Vec<MessageId>>) -> Self {
        Self(shards.flatten().map(MessageId::to_string).collect())
    }

    /// Returns a sentence that names them, if there are any.
    pub(crate) fn description(&self) -> Option<String> {
        let named = self.0.chunks(MAX_NAMED_MESSAGES).next()?;
        let more = match self.0.len() - named.len() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        Some(format!("the content of these messages was damaged in the queue: {}{more}", named.join(", ")))
    }

    pub(crate) fn warn(&self) {
        if let Some(description) = self.description() {
            eprintln!(
                "warning: {description}. They are not delivered. To tell their senders, run: sealane queue return ID"
            );
        }
    }
}

/// Verifies a backup in two passes: first its checksums, then the consistency of its messages and
/// policy.
pub(crate) fn read(file: InputFile) -> anyhow::Result<BackupSummary> {
    let whole = file.size();
    let mut progress = Progress::new();
    let mut input = BufReader::with_capacity(1 << 20, file.clone());
    let catalog = Catalog::read(&mut input, |at| {
        progress.show(|| format!("verifying: {} of {}", size(at), size(whole)));
    });
    let refused = || {
        let path = file.path().display();
        format!("{path} is refused; take another backup, or another copy of this one")
    };
    let catalog = Arc::new(catalog.with_context(refused)?);
    let mut archive = Archive::new(file.clone(), catalog.clone());
    let mut shards = Vec::new();
    for n in 1..=catalog.header.shards {
        let found = shard(&mut archive, n, &mut progress).with_context(refused)?;
        shards.push(found);
    }
    let nodes = nodes(&mut archive).with_context(refused)?;
    let mut summary = BackupSummary {
        file: file.clone(),
        catalog,
        shards,
        policy: v1::PolicySet::default(),
        documents: Vec::new(),
        sealed: Vec::new(),
        left_out: Vec::new(),
        acme: None,
        has_sealed_rows: archive.has_sealed_rows().with_context(refused)?,
        nodes,
        revocations: crate::commands::protect_and_prove::pki::revocations::in_backup(&mut archive)
            .with_context(refused)?,
        revoked_api_keys: revoked_api_keys(&mut archive).with_context(refused)?,
        holds: holds(&mut archive).with_context(refused)?,
    };
    acme(&mut archive, &mut summary).with_context(refused)?;
    policy(&mut archive, &mut summary).with_context(refused)?;
    Ok(summary)
}

fn shard(archive: &mut Archive<InputFile>, n: u32, progress: &mut Progress) -> anyhow::Result<Shard> {
    let group = usize::try_from(n).ok().and_then(|n| archive.catalog().groups.get(n));
    let mut out = Shard { position: group.map(|g| g.position).unwrap_or_default(), ..Shard::default() };
    let mut messages = archive.messages(n)?;
    while let Some(m) = messages.next(archive)? {
        let check = m.record.body_check();
        let mut hasher = check.hasher();
        for part in m.parts() {
            let chunk = archive.read_chunk(m.id, &part)?;
            hasher.update(&chunk);
            out.bytes += chunk.len() as u64;
        }
        if !check.matches(&hasher.finish()) {
            out.damaged.push(m.id);
        }
        let count = |state: State| m.recipients.iter().filter(|r| r.state() == state).count() as u64;
        out.leased_recipients += count(State::Leased);
        out.open_recipients += count(State::Leased) + count(State::Waiting) + count(State::Held);
        out.held += u64::from(!m.record.hold.is_empty());
        if out.messages == 0 {
            out.oldest_ms = m.id.time_ms();
        }
        out.messages += 1;
        progress.show(|| format!("checking messages: shard {n}, {} so far", out.messages));
    }
    Ok(out)
}

fn policy(archive: &mut Archive<InputFile>, summary: &mut BackupSummary) -> anyhow::Result<()> {
    let mut rows = archive.scan(0, Some(Table::Policy), b"")?;
    while let Some(row) = rows.next(archive)? {
        if row.key.is_empty() {
            let revision = row.value.as_ref().try_into().context("policy revision")?;
            summary.policy.revision = u64::from_be_bytes(revision);
        } else {
            let name = String::from_utf8_lossy(&row.key).into_owned();
            match sealane_backup::keys(&row.value) {
                PrivateKeys::Complete => {}
                PrivateKeys::Omitted => summary.left_out.push(name.clone()),
                PrivateKeys::Sealed(bytes) => summary.sealed.push((name.clone(), bytes)),
            }
            summary.documents.push(name);
            let document = row.decode().context("policy document")?;
            summary.policy.documents.push(document);
        }
    }
    Ok(())
}

fn acme(archive: &mut Archive<InputFile>, summary: &mut BackupSummary) -> anyhow::Result<()> {
    let mut rows = archive.scan(0, Some(Table::Cluster), ACME_KEY)?;
    let row = rows.next(archive)?.filter(|row| row.key == ACME_KEY);
    match row.map(|row| sealane_backup::keys(&row.value)) {
        None | Some(PrivateKeys::Complete) => {}
        Some(PrivateKeys::Omitted) => summary.left_out.push(ACME_NAME.to_owned()),
        Some(PrivateKeys::Sealed(bytes)) => summary.sealed.push((ACME_NAME.to_owned(), bytes)),
    }
    Ok(())
}

fn revoked_api_keys(archive: &mut Archive<InputFile>) -> anyhow::Result<Option<v1::RevokedApiKeys>> {
    let mut rows = archive.scan(0, Some(Table::Cluster), REVOKED_API_KEYS_KEY)?;
    let row = rows.next(archive)?;
    let row = row.filter(|row| row.key == REVOKED_API_KEYS_KEY);
    let record = row.map(|row| row.decode().context("revoked API keys"));
    record.transpose()
}

fn nodes(archive: &mut Archive<InputFile>) -> anyhow::Result<Vec<v1::NodeRecord>> {
    let mut out = Vec::new();
    let mut rows = archive.scan(0, Some(Table::Node), b"")?;
    while let Some(row) = rows.next(archive)? {
        out.push(row.decode().context("node")?);
    }
    Ok(out)
}

fn holds(archive: &mut Archive<InputFile>) -> anyhow::Result<Vec<v1::HoldDestinationRequest>> {
    let mut out = Vec::new();
    let mut rows = archive.scan(0, Some(Table::Hold), b"")?;
    while let Some(row) = rows.next(archive)? {
        let hold: v1::HoldRecord = row.decode().context("held destination")?;
        out.push(v1::HoldDestinationRequest {
            destination: String::from_utf8_lossy(&row.key).into_owned(),
            reason: hold.reason,
        });
    }
    Ok(out)
}
