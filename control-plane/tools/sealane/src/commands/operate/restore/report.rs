//! What `sealane restore` tells the operator, before and afterwards.
use crate::{
    Output,
    commands::operate::backup::{
        keys,
        summary::{BackupSummary, size},
    },
    output::{date, print},
};
use anyhow::bail;
use data_encoding::HEXLOWER;
use sealane_wire::v1;
use serde_json::json;
use std::io::{BufRead, IsTerminal, Write};

/// Describes the restore, and asks whether to go ahead.
pub(super) fn confirm(summary: &BackupSummary, status: &v1::ClusterStatusReply, hold: &str) -> anyhow::Result<()> {
    let header = &summary.catalog.header;
    let then = if hold.is_empty() { "mail that is due is sent at once" } else { "everything is held" };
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

/// Prints the result of `restore --abandon`.
pub(super) fn abandoned(output: Output, record: &v1::RestoreRecord) {
    let name = HEXLOWER.encode(&record.backup);
    let at = date(record.ended_at_ms);
    let value = json!({ "backup": name, "abandonedAt": at });
    print(output, &value, || format!("abandoned {at}: the mail that was not restored stays missing\nbackup {name}"));
}

/// What a restore has to report, apart from the cluster's own record of it.
pub(super) struct Report<'a> {
    pub(super) summary: &'a BackupSummary,
    /// The documents that lack their private keys.
    pub(super) missing: &'a [String],
    /// Whether the secrets in the records were left out.
    pub(super) lacks_secrets: bool,
    pub(super) cluster_id: &'a str,
    /// The time up to which the backup has every change, in Unix milliseconds.
    pub(super) backup_at_ms: u64,
}

impl Report<'_> {
    /// Returns the result. `before` says that an earlier run has done the restore.
    pub(super) fn outcome(&self, record: &v1::RestoreRecord, before: bool) -> super::Outcome {
        let name = HEXLOWER.encode(&self.summary.catalog.digest);
        let revision = self.summary.policy.revision;
        let trace_log = record.rows.as_ref().map(|rows| &rows.trace_log);
        let repeat = format!(
            "what happened after {} is unknown: repeat every later revocation of a certificate or an API key, \
             every withdrawal of a message, and every sealane message forget",
            date(self.backup_at_ms)
        );
        let value = json!({
            "backup": name, "sourceClusterId": record.source_cluster, "clusterId": self.cluster_id,
            "messages": record.messages, "policyRevision": revision, "hold": record.hold,
            "endedAt": date(record.ended_at_ms), "restoredBefore": before,
            "withoutKeys": self.missing, "allRecords": trace_log.is_some(), "traceLog": trace_log,
            "unknownFrom": date(self.backup_at_ms), "warning": repeat, "damaged": self.summary.damaged().0,
        });
        let what = if before {
            format!("nothing to do: it was restored {}", date(record.ended_at_ms))
        } else {
            "restored".to_owned()
        };
        let mut text = format!(
            "{what}: {} messages, policy revision {revision}, into cluster {}\nbackup {name}",
            record.messages, self.cluster_id,
        );
        if !record.hold.is_empty() {
            text += &format!("\nheld ({}): review the queue, then run sealane queue release --recovered", record.hold);
        }
        if let Some(log) = trace_log {
            text += &format!(
                "\nwith all records; the trace log continues as {log}: \
                 give its key from sealane trace keys to your verifiers and witnesses"
            );
        }
        if self.lacks_secrets {
            text += "\nwithout the secrets of the records: open certified offers have ended, \
                     pick-up links are sent anew, and the policy history has no keys";
        }
        (value, format!("{text}{}\n{repeat}", keys::advice(self.missing)))
    }
}
