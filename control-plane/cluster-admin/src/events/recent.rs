//! Pages of the most recent events, newest first. A page token has the form of a cursor, so it stays
//! valid while events are added, and when leaders change.
use super::{
    merge::Order,
    shard_reader::{MAX_EVENTS, ShardReader},
};
use crate::{CallError, Cluster};
use sealane_wire::v1;
use std::time::Duration;
use tokio::time::Instant;

const DEFAULT_LIMIT: u32 = 100;
/// The time after which a page is returned short, because few events match its filter.
const SEARCH_TIME: Duration = Duration::from_secs(3);

impl Cluster {
    /// Returns the page of events that follows the request's page token, newest first. It needs no
    /// quorum.
    pub async fn list_recent_events(
        &self,
        request: &v1::ListRecentEventsRequest,
    ) -> Result<v1::RecentEvents, CallError> {
        let limit = match request.limit {
            0 => DEFAULT_LIMIT,
            limit => limit.min(MAX_EVENTS),
        };
        let filter = request.filter.clone();
        let token = &request.page_token;
        let reader = ShardReader::open(self, Order::NewestFirst, filter, "page_token", token);
        let mut reader = reader.await?;
        let deadline = Instant::now() + SEARCH_TIME;
        let mut events = Vec::new();
        let mut gaps = v1::Gaps { missing_shards: Vec::new(), unreached: reader.unreached() };
        loop {
            for failure in reader.fetch(limit).await? {
                reader.merge.set_aside(failure.shard);
                gaps.missing_shards.push(failure.shard);
                if !gaps.unreached.contains(&failure.node) {
                    gaps.unreached.push(failure.node);
                }
            }
            let is_full = reader.take(&mut events, limit);
            if is_full || reader.merge.is_drained() || Instant::now() >= deadline {
                break;
            }
        }
        if events.is_empty() && gaps.missing_shards.len() == reader.merge.positions().count() {
            return Err(CallError::Unreachable(gaps.unreached));
        }
        gaps.missing_shards.sort_unstable();
        let is_last = reader.merge.is_drained();
        Ok(v1::RecentEvents {
            events,
            next_page_token: if is_last { String::new() } else { reader.cursor() },
            gaps: Some(gaps),
        })
    }
}
