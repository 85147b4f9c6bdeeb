//! The audit trail, merged from all groups.
use crate::{
    CallError, Cluster, NODE_TIMEOUT,
    cluster::{MAX_RESPONSE_BYTES, unreached_node, within},
};
use sealane_wire::v1::{self, admin_client::AdminClient, audit_trail::Record};

impl Cluster {
    /// Returns the most recent `limit` audit records, oldest first.
    pub async fn audit_trail(&self, limit: usize) -> Result<v1::AuditTrail, CallError> {
        let survey = self.reach().await?;
        let holders = survey.holders();
        let gaps = survey.gaps(&[], holders.keys().copied());
        let mut records = Vec::new();
        let mut omitted = 0;
        for (group, node) in holders {
            let client = AdminClient::new(node.channel.clone());
            let mut client = client.max_decoding_message_size(MAX_RESPONSE_BYTES);
            let mut after = 0;
            loop {
                let call = client.list_audit(v1::ListAuditRequest { group, after });
                let page = within(NODE_TIMEOUT, call).await;
                let page = page.map_err(|status| unreached_node(&node.address, &status));
                let entries = page.map_err(|node| CallError::Unreachable(vec![node]))?.entries;
                let Some(last) = entries.last() else { break };
                after = last.index;
                records.extend(entries.into_iter().map(|entry| Record { group, entry: Some(entry) }));
                omitted += keep_latest(&mut records, limit);
            }
        }
        Ok(v1::AuditTrail { records, gaps: Some(gaps), omitted })
    }
}

/// Sorts the records by time, and drops all but the last `limit`. Returns how many it has dropped.
fn keep_latest(records: &mut Vec<Record>, limit: usize) -> u64 {
    records.sort_by_key(|r| r.entry.as_ref().map(|e| (e.at_ms, r.group, e.index)));
    records.drain(..records.len().saturating_sub(limit)).count() as u64
}
