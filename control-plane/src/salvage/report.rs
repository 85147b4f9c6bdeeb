//! What a salvage tells the operator: what it saved, what is lost, and what may be out of date.
use sealane_state_machine::{InBackup, Table};
use sealane_store::{Finding, Salvage};
use sealane_types::{GroupId, MessageId};
use sealane_wire::v1;
use std::{
    fmt,
    path::{Path, PathBuf},
};

/// The part of a message that is damaged or missing.
#[derive(Debug, Clone, Copy)]
pub(super) enum Loss {
    Content,
    Recipients,
    Envelope,
}

/// The outcome of a salvage. Each line of its text begins with a keyword, so that it can be
/// filtered.
#[derive(Debug, Default)]
pub struct Report {
    file: PathBuf,
    encrypted: bool,
    shards: u32,
    replicas: u32,
    findings: Vec<Finding>,
    /// One line for each lost message.
    lost: Vec<String>,
    /// The number of messages in the backup.
    pub(super) messages: usize,
    /// The number of policy documents in the backup.
    pub(super) documents: usize,
    /// The number of messages that the shards had counted, but of which no record is left.
    pub(super) unnamed: u64,
    /// Tables of which a part cannot be read.
    pub(super) unreadable: Vec<(GroupId, Table)>,
    /// Tables of group 0 that are left out as a whole, because a part of them is of no use.
    pub(super) left_out: Vec<Table>,
    /// Groups of which the volume has no replica.
    pub(super) absent: Vec<GroupId>,
    /// Messages in the backup whose last delivery attempt has no recorded result.
    pub(super) in_delivery: Vec<MessageId>,
    /// Policy documents whose private keys were left out.
    pub(super) without_keys: Vec<String>,
}

impl Report {
    pub(super) fn new(file: &Path, salvage: &Salvage, encrypted: bool) -> Self {
        Self {
            file: file.to_owned(),
            encrypted,
            shards: salvage.cluster.shards,
            replicas: salvage.cluster.replicas,
            findings: salvage.findings.clone(),
            ..Self::default()
        }
    }

    /// Records a lost message. `envelope` names its sender and the recipients who may not have it.
    pub(super) fn lose(&mut self, id: MessageId, loss: Loss, envelope: Option<v1::Envelope>) {
        let addresses = envelope.map_or_else(String::new, |envelope| {
            let to = envelope.recipients.iter();
            let to: Vec<_> = to.map(|to| format!("<{}>", to.mailbox)).collect();
            format!(" from <{}> to {}", envelope.reverse_path, to.join(", "))
        });
        let part = match loss {
            Loss::Content => "its content",
            Loss::Recipients => "the state of its recipients",
            Loss::Envelope => "its envelope",
        };
        let line = format!("message {id}{addresses}: {part} is damaged or missing");
        self.lost.push(line);
    }

    /// Returns whether changes are lost whose nature is unknown.
    fn may_be_stale(&self) -> bool {
        let concerns_mail = |(_, table): &(GroupId, Table)| table.handling().backup == InBackup::Always;
        self.findings.iter().any(Finding::may_be_stale) || self.unreadable.iter().any(concerns_mail)
    }

    fn write_losses(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.lost {
            writeln!(f, "lost: {line}")?;
        }
        if self.unnamed > 0 {
            let count = self.unnamed;
            writeln!(f, "lost: queued messages of which no record is left: {count}")?;
        }
        for group in &self.absent {
            writeln!(f, "lost: all of group {group}, because this volume has no replica of it")?;
        }
        let none_known = self.lost.is_empty() && self.unnamed == 0 && self.absent.is_empty();
        if none_known && !self.may_be_stale() {
            writeln!(f, "complete: all queued mail on this volume is in the backup")?;
        }
        Ok(())
    }

    fn write_doubts(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.may_be_stale() {
            writeln!(
                f,
                "stale: the missing changes cannot be listed. Further messages may be lost, messages that were \
                 delivered, deleted or held may be queued again, and the policy may lack a change"
            )?;
        }
        if self.replicas > 1 {
            writeln!(
                f,
                "stale: this is one of {} replicas. It knows nothing of what the others did without it, and may \
                 hold messages that they never accepted",
                self.replicas
            )?;
        }
        for id in &self.in_delivery {
            writeln!(f, "stale: message {id} was being delivered, and may arrive twice")?;
        }
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.display();
        let (protection, option) =
            if self.encrypted { ("encrypted", " --passphrase-file FILE") } else { ("not encrypted", "") };
        writeln!(
            f,
            "saved: {} messages and {} policy documents in {file}, which is {protection}",
            self.messages, self.documents
        )?;
        for finding in &self.findings {
            writeln!(f, "damage: {finding}")?;
        }
        for (group, table) in &self.unreadable {
            writeln!(f, "damage: a part of table {table:?} of group {group} cannot be read")?;
        }
        for table in &self.left_out {
            writeln!(f, "damage: table {table:?} of group 0 is left out, because it needs rows that cannot be read")?;
        }
        self.write_losses(f)?;
        self.write_doubts(f)?;
        if !self.without_keys.is_empty() {
            let documents = self.without_keys.join(", ");
            writeln!(f, "omitted: the private keys of {documents}; --passphrase-file includes them")?;
        }
        if !self.encrypted {
            writeln!(
                f,
                "omitted: the history, the events, the daily accounts and the evidence; --passphrase-file includes them"
            )?;
        }
        writeln!(
            f,
            "next: bootstrap a new cluster with at least {} shards, then run: \
             sealane restore {file} --hold salvaged{option}",
            self.shards
        )
    }
}
