//! `sealane audit`: the log of administrative actions.
use crate::{
    Connection, Output,
    show::{date, print, table},
};
use clap::Args;
use sealane_wire::v1::{self, admin_client::AdminClient};
use serde_json::json;

/// Maximum number of characters in the table's DETAIL column. JSON output is not truncated.
const MAX_DETAIL_CHARS: usize = 100;

#[derive(Args, Debug)]
pub(crate) struct AuditArgs {
    /// Show at most this many of the most recent records.
    #[arg(long, default_value_t = 100)]
    limit: usize,
}

/// Fetches the audit records of all Raft groups, sorted by time.
async fn records(connection: &Connection) -> anyhow::Result<Vec<(u32, v1::AuditEntry)>> {
    let mut all = Vec::new();
    for (channel, groups) in connection.replica_holders().await? {
        let mut client = AdminClient::new(channel);
        for group in groups {
            let mut after = 0;
            loop {
                let request = v1::ListAuditRequest { group, after };
                let page = client.list_audit(request).await?.into_inner().entries;
                let Some(last) = page.last() else { break };
                after = last.index;
                all.extend(page.into_iter().map(|entry| (group, entry)));
            }
        }
    }
    all.sort_by_key(|(group, entry)| (entry.at_ms, *group, entry.index));
    Ok(all)
}

pub(crate) async fn run(
    args: &AuditArgs,
    connection: &Connection,
    output: Output,
) -> anyhow::Result<()> {
    let mut all = records(connection).await?;
    let all = all.split_off(all.len().saturating_sub(args.limit));
    let records = all.iter().map(|(group, e)| {
        json!({ "at": date(e.at_ms), "actor": e.actor, "action": e.action, "detail": e.detail, "group": group })
    });
    let value = json!({ "records": records.collect::<Vec<_>>() });
    print(output, &value, || {
        let mut t = table(&["AT", "WHO", "WHAT", "DETAIL"]);
        for (_, e) in &all {
            let mut detail: String = e.detail.chars().take(MAX_DETAIL_CHARS).collect();
            if detail.len() < e.detail.len() {
                detail.push('…');
            }
            t.add_row([date(e.at_ms), e.actor.clone(), e.action.clone(), detail]);
        }
        t.to_string()
    });
    Ok(())
}
