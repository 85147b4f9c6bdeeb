//! `sealane suppression`: the addresses to which a submitter's mail is refused.
use crate::{
    Connection, Output, UsageError,
    connect::call_error,
    input,
    show::{date, print, table},
};
use anyhow::{Context, ensure};
use clap::{Args, Subcommand, ValueEnum};
use sealane_admin::Cluster;
use sealane_admin_client::suppression;
use sealane_backup::{Archive, Table};
use sealane_types::{Mailbox, MessageId};
use sealane_wire::v1::{self, suppression::Reason, suppressions_client::SuppressionsClient};
use serde_json::{Value, json};
use std::{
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
        /// The reason that the submitter is given.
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
    /// A file with one address on each line, or - for standard input.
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
    fn read(&self) -> anyhow::Result<Vec<String>> {
        let mut all = Vec::new();
        for text in &self.addresses {
            all.push(address(text).map_err(UsageError)?);
        }
        if let Some(path) = &self.file {
            let text = String::from_utf8(input::read(path, MAX_FILE_BYTES)?);
            let text = text.with_context(|| format!("{}: save it as UTF-8", path.display()))?;
            all.extend(lines(&text).with_context(|| path.display().to_string())?);
        }
        Ok(all)
    }
}

fn address(text: &str) -> Result<String, String> {
    let text = text.trim();
    let inner = text.strip_prefix('<').and_then(|t| t.strip_suffix('>'));
    match Mailbox::parse(inner.unwrap_or(text)) {
        Ok(mailbox) if mailbox.domain().is_some() => Ok(mailbox.as_given().to_owned()),
        _ => Err(format!(
            "{text:?} is not a whole address, such as ann@example.org"
        )),
    }
}

/// Returns the addresses in a file, which may have a byte order mark and empty lines.
fn lines(text: &str) -> anyhow::Result<Vec<String>> {
    let numbered = (1_u64..).zip(text.trim_start_matches('\u{feff}').lines());
    let filled = numbered.filter(|(_, line)| !line.trim().is_empty());
    let parsed =
        filled.map(|(n, line)| address(line).map_err(|e| anyhow::anyhow!("line {n}: {e}")));
    parsed.collect()
}

pub(crate) async fn run(
    command: SuppressionCommand,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    match command {
        SuppressionCommand::List(args) => list(args, &connection.entries()?, output).await?,
        SuppressionCommand::Add {
            entries,
            reason,
            note,
        } => {
            let (addresses, cluster) = (entries.read()?, connection.entries()?);
            let (name, reason) = (&entries.submitter, reason.to_wire());
            let added = suppression::add(&cluster, name, &addresses, reason, &note).await;
            let added = added.map_err(call_error)?;
            print(output, &json!({ "added": added }), || {
                format!("Addresses added to the list of {name}: {added}.")
            });
        }
        SuppressionCommand::Remove(entries) => {
            let (addresses, cluster) = (entries.read()?, connection.entries()?);
            let name = &entries.submitter;
            let removed = suppression::remove(&cluster, name, &addresses).await;
            let (removed, given) = (removed.map_err(call_error)?, addresses.len());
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
    let limit = if args.limit == 0 {
        usize::MAX
    } else {
        args.limit
    };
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
pub(crate) async fn restore<F: Read + Seek>(
    connection: &Connection,
    mut archive: Archive<F>,
) -> anyhow::Result<()> {
    let refused = "not restored, because the backup's suppression lists cannot be applied";
    let mut rows = archive.scan(
        0,
        Some(Table::Suppression),
        sealane_backup::FIRST_SUPPRESSION_KEY,
    )?;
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
            async move {
                SuppressionsClient::new(channel)
                    .restore_suppressions(batch)
                    .await
            }
        });
        let dropped = done.await.context(refused)?.dropped;
        ensure!(dropped == 0, "{refused}: a list is full");
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_file_from_windows_is_read_and_a_bad_line_is_named() {
        let read = lines("\u{feff}Ann@b.example\r\n\r\n <bob@b.example.> \r\n").unwrap();
        assert_eq!(read, ["Ann@b.example", "bob@b.example"]);
        let error = lines("ann@b.example\n\nemail\n").unwrap_err().to_string();
        assert!(error.starts_with("line 3: \"email\" is not"), "{error}");
    }
}
