//! The `EventLog` gRPC service, which reads the events of one shard.
use crate::{caller_view::CallerView, raft::Groups, service::CONFIRM_TIMEOUT};
use sealane_runtime::blocking;
use sealane_search::{EventQuery, EventScan, ScanError};
use sealane_types::GroupId;
use sealane_wire::v1::{self, event_log_server::EventLog};
use std::sync::Arc;
use tokio::time::timeout;
use tonic::{Request, Response, Status};

/// Maximum number of events in a reply.
const MAX_LIMIT: u32 = 1000;

/// The implementation of the `EventLog` service.
#[derive(Debug, Clone)]
pub(crate) struct EventLogRpc {
    pub(crate) groups: Arc<Groups>,
}

#[tonic::async_trait]
impl EventLog for EventLogRpc {
    async fn list_shard_events(
        &self,
        request: Request<v1::ListShardEventsRequest>,
    ) -> Result<Response<v1::ShardEvents>, Status> {
        let view = CallerView::of(&request)?;
        let r = request.into_inner();
        let shard = r.shard;
        let position = r.position;
        let newest_first = r.newest_first;
        let limit = r.limit.min(MAX_LIMIT) as usize;
        let query = EventQuery::new(&r.filter.unwrap_or_default());
        let query = query.map_err(|e| Status::invalid_argument(e.to_string()))?;
        let Some(group) = self.groups.group(GroupId(shard)).filter(|_| shard > 0) else {
            let why = format!("shard: there is no shard {shard}");
            return Err(Status::invalid_argument(why));
        };
        let not_leading = || Status::unavailable(format!("it does not lead shard {shard}"));
        if !self.groups.holds(group.id()) {
            let why = format!("it does not hold shard {shard}");
            return Err(Status::unavailable(why));
        }
        // Every replica has only committed events, but one that is cut off would keep a stream
        // waiting for ever.
        if !newest_first && group.leads().is_none() {
            return Err(not_leading());
        }
        let tables = group.store().reader();
        let scan = move || {
            let scan = EventScan::new(&query, |event| view.event(event), limit);
            if newest_first { scan.newest_first(&tables, position) } else { scan.oldest_first(&tables, position) }
        };
        let scanned = blocking::run(scan).await;
        let error = match scanned.map_err(|e| Status::internal(e.to_string()))? {
            Ok(events) => return Ok(Response::new(events)),
            Err(error) => error,
        };
        if matches!(error, ScanError::Ahead) {
            // A leader that has just been deposed lacks events that the caller may have seen.
            let confirmed = timeout(CONFIRM_TIMEOUT, group.confirm_leading()).await;
            let range = blocking::in_place(|| sealane_state_machine::history::events::range(&group.store().reader()));
            let has_caught_up = matches!(range, Ok(Some(range)) if Some(range.last) >= position);
            if has_caught_up || !matches!(confirmed, Ok(Ok(()))) {
                return Err(not_leading());
            }
        }
        Err(status(shard, &error))
    }
}

fn status(shard: u32, error: &ScanError) -> Status {
    let text = format!("shard {shard}: {error}");
    match error {
        ScanError::NoLog => Status::failed_precondition(text),
        ScanError::Expired(_) | ScanError::Ahead => Status::out_of_range(format!(
            "{text}. Without a cursor, the stream begins with the oldest event that is kept"
        )),
        ScanError::Unreadable(_) => Status::internal(text),
    }
}
