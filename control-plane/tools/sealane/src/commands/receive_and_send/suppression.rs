//! `sealane suppression`: the addresses to which a submitter's mail is refused.
mod file;

use crate::{
    Connection, Output, UsageError,
    connect::call_error,
    input,
    output::{date, print, table},
};
use anyhow::{Context, ensure};
use clap::{Args, Subcommand, ValueEnum};
use sealane_admin_client::suppression;
use sealane_backup::{Archive, Table};
use sealane_cluster_admin::Cluster;
use sealane_types::{Mailbox, MessageId};
use sealane_wire::v1::{self, suppression::Reason, suppressions_client::SuppressionsClient};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    io::{Read, Seek},
    path::PathBuf,
};

/// Maximum size of a file of addresses, in bytes.
const MAX_FILE_BYTES: usize = 64 << 20;

#[derive(Subcommand, Debug)]
pub(crate) enum SuppressionCommand {
    /// List suppressed addresses, with the reason and the date.
    List(ListArgs),
    /// Refuse a submitter's mail to these addresses. The submitter needs `suppress: true`.
    Add {
        #[command(flatten)]
        entries: Entries,
        /// The reason that the submitter is given, unless a row of the file has its own.
        #[arg(long, value_enum, default_value = "manual")]
        reason: ReasonName,
        /// A note that `list` shows, such as a ticket number.
        #[arg(long, default_value = "", hide_default_value = true)]
        note: String,
    },
    /// Accept a submitter's mail to these addresses again.
    Remove(Entries),
}

#[derive(Args, Debug)]
pub(crate) struct ListArgs {
    /// Only the list of this submitter.
    submitter: Option<String>,
    /// Only this whole address, in any letter case.
    #[arg(long)]
    address: Option<String>,
    /// Only the entries with this reason.
    #[arg(long, value_enum)]
    reason: Option<ReasonName>,
    /// The maximum number of entries. 0 lists all.
    #[arg(long, default_value_t = 1000)]
    limit: usize,
}

#[derive(Args, Debug)]
pub(crate) struct Entries {
    /// The name of the submitter.
    submitter: String,
    /// The addresses, in any letter case.
    #[arg(required_unless_present = "file", value_name = "ADDRESS")]
    addresses: Vec<String>,
    /// A list or CSV file with one address on each line, or - for standard input.
    #[arg(short, long)]
    file: Option<PathBuf>,
}

#[derive(ValueEnum, Debug, Clone, Copy)]
pub(crate) enum ReasonName {
    Bounce,
    Complaint,
    Manual,
}

impl ReasonName {
    fn to_wire(self) -> Reason {
        match self {
            Self::Bounce => Reason::Bounce,
            Self::Complaint => Reason::Complaint,
            Self::Manual => Reason::Manual,
        }
    }
}

impl Entries {
    /// Returns the addresses of the command line and of the file. All are checked before the first is
    /// sent, so that a mistake changes nothing.
    fn read(&self) -> anyhow::Result<Vec<file::Entry>> {
        let mut all = Vec::new();
        for text in &self.addresses {
            let address = mailbox(text).map_err(UsageError)?;
            all.push((address.as_given().to_owned(), None));
        }
        if let Some(path) = &self.file {
            let entries = file::parse(&input::read(path, MAX_FILE_BYTES)?);
            all.extend(entries.with_context(|| path.display().to_string())?);
        }
        Ok(all)
    }
}

fn mailbox(text: &str) -> Result<Mailbox, String> {
    let text = text.trim();
    let inner = text.strip_prefix('<').and_then(|t| t.strip_suffix('>'));
    match Mailbox::parse(inner.unwrap_or(text)) {
        Ok(mailbox) if mailbox.domain().is_some() => Ok(mailbox),
        _ => Err(format!("{text:?} is not a whole address, such as ann@example.org")),
    }
}

pub(crate) async fn run(command: SuppressionCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    match command {
        SuppressionCommand::List(args) => list(args, &connection.entries()?, output).await?,
        SuppressionCommand::Add { entries, reason, note } => {
            let mut by_reason: BTreeMap<Reason, Vec<String>> = BTreeMap::new();
            for (address, own) in entries.read()? {
                let reason = own.unwrap_or(reason.to_wire());
                by_reason.entry(reason).or_default().push(address);
            }
            let cluster = connection.entries()?;
            let name = &entries.submitter;
            let mut added = 0_u64;
            for (reason, addresses) in by_reason {
                let written = suppression::add(&cluster, name, &addresses, reason, &note).await;
                added += written.map_err(call_error)?;
            }
            print(output, &json!({ "added": added }), || format!("Addresses added to the list of {name}: {added}."));
        }
        SuppressionCommand::Remove(entries) => {
            let read = entries.read()?;
            let cluster = connection.entries()?;
            let addresses: Vec<String> = read.into_iter().map(|(address, _)| address).collect();
            let name = &entries.submitter;
            let removed = suppression::remove(&cluster, name, &addresses).await;
            let removed = removed.map_err(call_error)?;
            let given = addresses.len();
            print(output, &json!({ "removed": removed }), || {
                format!("Addresses removed from the list of {name}: {removed} of {given}.")
            });
        }
    }
    Ok(())
}

async fn list(args: ListArgs, cluster: &Cluster, output: Output) -> anyhow::Result<()> {
    let mut request = v1::ListSuppressionsRequest {
        submitter: args.submitter.unwrap_or_default(),
        address: args.address.unwrap_or_default(),
        reasons: Vec::from_iter(args.reason.map(|reason| i32::from(reason.to_wire()))),
        limit: 1000,
        ..Default::default()
    };
    let limit = if args.limit == 0 { usize::MAX } else { args.limit };
    let mut entries = Vec::new();
    loop {
        let page = suppression::page(cluster, &request).await;
        let page = page.map_err(call_error)?;
        entries.extend(page.entries);
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() || entries.len() > limit {
            break;
        }
    }
    let more = entries.len() > limit;
    entries.truncate(limit);
    let all: Vec<Value> = entries.iter().map(as_json).collect();
    let value = json!({ "suppressions": all, "more": more });
    print(output, &value, || listed(&entries, more));
    Ok(())
}

fn as_json(entry: &v1::Suppression) -> Value {
    let message = MessageId::from_slice(&entry.message).ok();
    json!({
        "submitter": entry.submitter, "address": entry.address, "reason": entry.reason().name(),
        "since": date(entry.at_ms), "detail": entry.detail, "message": message.map(|id| id.to_string()),
    })
}

fn listed(entries: &[v1::Suppression], more: bool) -> String {
    if entries.is_empty() {
        return "No suppressed address was found.".to_owned();
    }
    let mut t = table(&["SUBMITTER", "ADDRESS", "SINCE", "REASON", "DETAIL"]);
    for entry in entries {
        t.add_row([
            entry.submitter.clone(),
            entry.address.clone(),
            date(entry.at_ms / 1000 * 1000),
            entry.reason().name().to_owned(),
            entry.detail.clone(),
        ]);
    }
    if more {
        return format!("{t}\nThere are more: --limit 0 lists all.");
    }
    t.to_string()
}

/// Adds the entries of a backup to the cluster.
pub(crate) async fn restore<F: Read + Seek>(connection: &Connection, mut archive: Archive<F>) -> anyhow::Result<()> {
    let refused = "not restored, because the backup's suppression lists cannot be applied";
    let mut rows = archive.scan(0, Some(Table::Suppression), sealane_backup::FIRST_SUPPRESSION_KEY)?;
    let mut is_last = false;
    while !is_last {
        let mut batch = v1::SuppressionEntries::default();
        while !is_last && batch.entries.len() < v1::Suppression::MAX_BATCH {
            match rows.next(&mut archive)? {
                Some(row) => batch.entries.push(row.decode().context(refused)?),
                None => is_last = true,
            }
        }
        if batch.entries.is_empty() {
            break;
        }
        let done = connection.first(|channel| {
            let batch = batch.clone();
            async move { SuppressionsClient::new(channel).restore_suppressions(batch).await }
        });
        let dropped = done.await.context(refused)?.dropped;
        ensure!(dropped == 0, "{refused}: a list is full");
    }
    Ok(())
}
