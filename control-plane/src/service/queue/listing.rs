//! The `Admin.ListQueue` method, which fills one page of queued messages from this node's shards.
use super::{
    filter::Filter,
    messages::{DEFAULT_LIMIT, LIMITED_SCAN_MS, MAX_SCANNED, id, queue_too_long, queued},
};
use crate::{caller_view::CallerView, queue::dispatch::reasons::Explainer, raft::unreadable, service::admin::AdminRpc};
use prost::Message;
use sealane_runtime::clock::Clock;
use sealane_state_machine::{
    ReadTables, TableError,
    queries::{self, Page},
};
use sealane_types::MessageId;
use sealane_wire::v1;
use tonic::Status;

const MAX_LIMIT: u32 = 1000;
/// Number of messages read at a time without a filter.
const PAGE: usize = 200;
/// Number of messages above which a shard is searched through its delivery index.
const INDEX_THRESHOLD: u64 = 1000;
/// The cost of reading one message by id, in scanned messages. It decides whether the index's
/// candidates beat a scan.
const POINT_READ_COST: u64 = 16;
/// Time budget of one list request, in milliseconds. When it runs out, the reply carries a page
/// token for continuing.
const LIST_BUDGET_MS: u64 = 100;
/// Approximate maximum size of a list reply in bytes, so that it fits one gRPC message.
const MAX_REPLY_BYTES: usize = 2 << 20;

impl AdminRpc {
    /// Lists one page of queued messages, shard by shard. Within a shard they are in id order,
    /// which is the order of acceptance.
    pub(crate) fn list(&self, r: &v1::ListQueueRequest, view: &CallerView) -> Result<v1::ListQueueReply, Status> {
        let after = match r.page_token.as_str() {
            "" => None,
            token => Some(id("page_token", token)?),
        };
        let mut listing = Listing::new(r, view, self.groups.clock());
        for group in self.shards() {
            let asked = r.shards.is_empty() || r.shards.contains(&group.id().0);
            if !asked || !self.groups.holds(group.id()) {
                continue;
            }
            let tables = group.store().reader();
            let count = queries::count(&tables).map_err(unreadable)?;
            listing.count_shard(group.id().0, count);
            let after = match after {
                Some(id) if id.shard().group() > group.id() => continue,
                Some(id) if id.shard().group() == group.id() => Some(id),
                _ => None,
            };
            listing.scan_shard(&tables, &mut self.dispatch.explainer(&group), count, after)?;
        }
        Ok(listing.reply)
    }
}

/// A reply that is being filled, and its limits.
struct Listing<'a> {
    view: &'a CallerView,
    filter: Filter,
    /// Maximum number of messages in the reply.
    limit: usize,
    clock: &'a Clock,
    /// When the request began, on the steady clock.
    begin_ms: u64,
    reply: v1::ListQueueReply,
    /// The encoded size of the reply's messages.
    bytes: usize,
}

impl<'a> Listing<'a> {
    fn new(r: &v1::ListQueueRequest, view: &'a CallerView, clock: &'a Clock) -> Self {
        let limit = match r.limit {
            0 => DEFAULT_LIMIT,
            n => n.min(MAX_LIMIT),
        };
        let begin = clock.now();
        Self {
            view,
            filter: Filter::new(r, begin.wall_ms),
            limit: usize::try_from(limit).unwrap_or(PAGE),
            clock,
            begin_ms: begin.steady_ms,
            reply: v1::ListQueueReply::default(),
            bytes: 0,
        }
    }

    /// Notes that the reply covers a shard with `count` messages. A caller with limits does not learn that number.
    fn count_shard(&mut self, shard: u32, count: u64) {
        self.reply.shards.push(shard);
        if !self.view.scope.is_limited() {
            self.reply.total_waiting += count;
        }
    }

    /// Lists the messages that follow `after` in a shard with `count` messages, until the shard or the reply ends.
    fn scan_shard(
        &mut self,
        tables: &impl ReadTables,
        why: &mut Explainer<'_>,
        count: u64,
        mut after: Option<MessageId>,
    ) -> Result<(), Status> {
        let candidates = self.candidates(why, count);
        let mut scanned = PAGE;
        // Once the page is full, the remaining shards are only counted, and the next request
        // lists them.
        while !self.has_ended() {
            let page = match &candidates {
                Some(ids) => queries::page_of(tables, ids, after, PAGE),
                None => self.scan_page(tables, after, scanned),
            };
            let Some(last) = self.add_matches(page.map_err(unreadable)?, why) else {
                break;
            };
            self.end_at_limits(last)?;
            after = Some(last);
            scanned = (scanned * 2).min(MAX_SCANNED);
        }
        Ok(())
    }

    /// Returns the ids that may match according to the delivery index, if reading them beats a scan.
    fn candidates(&self, why: &Explainer<'_>, count: u64) -> Option<Vec<MessageId>> {
        // Use the delivery index only for a long queue, because it lags slightly behind the state.
        if count <= INDEX_THRESHOLD || self.has_ended() || self.filter.takes_all() {
            return None;
        }
        self.filter.candidates(why).filter(|ids| ids.len() as u64 <= count / POINT_READ_COST)
    }

    /// Examines the `scanned` messages that follow `after`. If every message matches, it reads no more than
    /// the reply can take.
    fn scan_page(
        &self,
        tables: &impl ReadTables,
        after: Option<MessageId>,
        scanned: usize,
    ) -> Result<Page, TableError> {
        let room = self.limit.saturating_sub(self.reply.messages.len());
        let many = if self.filter.takes_all() && !self.view.scope.is_limited() { room.min(PAGE) } else { scanned };
        queries::page(tables, after, many, |record| self.filter.may_want(record) && self.view.may_show(record))
    }

    /// Adds the matching messages of `page` until the reply is full. Returns the id after which the scan
    /// continues, or `None` if the shard has no further match.
    fn add_matches(&mut self, page: Page, why: &mut Explainer<'_>) -> Option<MessageId> {
        for m in page.messages.into_iter().filter_map(|m| self.view.queued(m)) {
            if self.is_too_young(m.id) {
                break;
            }
            let shown = self.filter.wants(&m).then(|| queued(&m, why, self.view));
            if let Some(found) = shown.filter(|shown| self.filter.takes(&m, shown)) {
                self.bytes += found.encoded_len();
                self.reply.messages.push(found);
            }
            if self.is_full() {
                return Some(m.id);
            }
        }
        // Ids sort by time, so stop once the scan reaches messages that are too young.
        page.next.filter(|id| !self.is_too_young(*id))
    }

    /// Ends the reply with a page token if it is full or its time is spent. The scan has reached `last`.
    fn end_at_limits(&mut self, last: MessageId) -> Result<(), Status> {
        let spent_ms = self.clock.steady_ms() - self.begin_ms;
        if self.is_full() || spent_ms >= LIST_BUDGET_MS {
            // The last message that was scanned may be another team's, so the token of a
            // limited caller is the last that was listed. Without one, the scan goes on.
            self.reply.next_page_token = match self.reply.messages.last() {
                _ if !self.view.scope.is_limited() => last.to_string(),
                Some(listed) => listed.id.clone(),
                None if spent_ms >= LIMITED_SCAN_MS => return Err(queue_too_long()),
                None => String::new(),
            };
        }
        Ok(())
    }

    fn is_too_young(&self, id: MessageId) -> bool {
        self.filter.until_ms.is_some_and(|until| id.time_ms() > until)
    }

    fn is_full(&self) -> bool {
        self.reply.messages.len() >= self.limit || self.bytes >= MAX_REPLY_BYTES
    }

    fn has_ended(&self) -> bool {
        !self.reply.next_page_token.is_empty()
    }
}
