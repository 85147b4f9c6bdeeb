//! The `Suppressions` gRPC service: the suppression lists, and the events that relays report.
use super::learnt_keys::LearntKeysRpc;
use crate::{
    letters::Letters,
    members::proposer::Proposer,
    policy_view::PolicyView,
    raft::{Groups, unreadable},
    suppression::{
        canonical, detail,
        listing::{Listing, is_in_scope},
        proof::{self, Unproven},
    },
};
use prost::Message;
use sealane_runtime::{blocking, grpc::Peer, identity::Role};
use sealane_state_machine::{
    ReadTables, TableError,
    history::{self, reported},
    policy::suppressions,
};
use sealane_types::{GroupId, MessageId, displayable};
use sealane_wire::{
    message_id,
    v1::{
        self, Suppression, command::Op, event::Kind, suppression::Reason, suppression_op::Change,
        suppressions_server::Suppressions,
    },
};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status};

/// Maximum size of an event that a relay causes, in bytes.
const MAX_EVENT_BYTES: usize = 64 << 10;
/// Maximum bytes of a submitter's name, as in the policy.
const MAX_SUBMITTER_BYTES: usize = 255;
/// How long a change waits for this node's replica, so that the caller's next listing shows it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);
const APPLY_POLL: Duration = Duration::from_millis(2);

type Reply<T> = Result<Response<T>, Status>;

/// The implementation of the `Suppressions` service.
#[derive(Debug)]
pub(crate) struct SuppressionsRpc {
    pub(crate) groups: Arc<Groups>,
    pub(crate) proposer: Proposer,
    pub(crate) policy: PolicyView,
}

fn parse_id(id: &[u8]) -> Result<MessageId, Status> {
    message_id("id", id).map_err(|e| Status::invalid_argument(e.to_string()))
}

fn check_count(count: usize) -> Result<(), Status> {
    if count > Suppression::MAX_BATCH {
        let why = format!("one call takes {} addresses", Suppression::MAX_BATCH);
        return Err(Status::invalid_argument(why));
    }
    Ok(())
}

/// Returns a note as the `detail` of an entry. One that would be cut is refused.
fn note(text: &str) -> Result<String, Status> {
    let bytes = displayable(text).len();
    let max = Suppression::MAX_DETAIL_BYTES;
    if bytes > max {
        let why = format!("the note has {bytes} bytes: shorten it to {max}");
        return Err(Status::invalid_argument(why));
    }
    Ok(detail(text))
}

/// Returns an entry for each address, with only its submitter and its canonical address.
fn keys(submitter: &str, addresses: &[String]) -> Result<Vec<Suppression>, Status> {
    check_count(addresses.len())?;
    let key = |text: &String| {
        let address = canonical(text).ok_or_else(|| {
            let text = detail(text);
            let why = format!("{text:?} is not a whole address, such as ann@example.org");
            Status::invalid_argument(why)
        })?;
        Ok(Suppression { submitter: submitter.to_owned(), address, ..Default::default() })
    };
    addresses.iter().map(key).collect()
}

/// Checks that the caller may change the submitter's list, and returns the actor for the audit trail.
/// A relay is none: it acts for a submitter, who could otherwise fill the trail, which is never swept.
fn actor(caller: &Peer, submitter: &str) -> Result<String, Status> {
    if !is_in_scope(caller.scope(), submitter) {
        let why = format!("your role is limited to {}", caller.scope());
        return Err(Status::permission_denied(why));
    }
    Ok(match caller.workload.role {
        Role::Relay => String::new(),
        _ => caller.workload.to_string(),
    })
}

/// Returns the entries of all lists for a canonical address.
fn entries_of(meta: &impl ReadTables, address: &str) -> Result<Vec<Suppression>, TableError> {
    let mut found = Vec::new();
    for submitter in suppressions::submitters(meta)? {
        found.extend(suppressions::entry(meta, &submitter, address)?);
    }
    Ok(found)
}

impl SuppressionsRpc {
    /// Checks that this node's replica of group 0 is recent enough to answer.
    fn check_replica(&self, leader_only: bool) -> Result<(), Status> {
        let meta = self.groups.meta();
        let may_answer = meta.leads().is_some()
            || (!leader_only && (self.groups.holds(GroupId::META) || meta.view().leader_contact));
        if !may_answer {
            return Err(Status::unavailable("this node does not lead group 0"));
        }
        Ok(())
    }

    async fn change(
        &self,
        change: fn(v1::SuppressionEntries) -> Change,
        entries: Vec<Suppression>,
        actor: String,
    ) -> Result<v1::SuppressionsChanged, Status> {
        let change = Some(change(v1::SuppressionEntries { entries }));
        let op = Op::Suppression(v1::SuppressionOp { change, actor });
        let committed = Box::pin(self.proposer.propose(GroupId::META, op)).await?;
        let index = committed.index;
        let done = committed.answer()?;
        let deadline = Instant::now() + APPLY_TIMEOUT;
        while self.groups.meta().view().applied < index && Instant::now() < deadline {
            sleep(APPLY_POLL).await;
        }
        Ok(done)
    }

    async fn record(&self, id: MessageId, event: v1::Event) -> Reply<v1::EventRecorded> {
        if event.encoded_len() > MAX_EVENT_BYTES {
            return Err(Status::invalid_argument("the event is too large"));
        }
        let op = Op::RecordEvent(v1::RecordEventOp { event: Some(event) });
        let counted: v1::Counted = Box::pin(self.proposer.ask(id.shard().group(), op)).await?;
        let is_new = counted.effective > 0;
        Ok(Response::new(v1::EventRecorded { is_new }))
    }

    /// Returns the event that a report calls for, unless it proves nothing or is a repetition. This
    /// function blocks.
    fn judge(&self, id: MessageId, report: &v1::Feedback) -> Result<Option<v1::Event>, Status> {
        // The id may be that of another cluster, which has more shards.
        let Some(shard) = self.groups.group(id.shard().group()) else {
            return Ok(None);
        };
        if shard.leads().is_none() {
            return Err(Status::unavailable("this node does not lead the shard"));
        }
        let tables = shard.store().reader();
        let Some(message) = history::message(&tables, id).map_err(unreadable)? else {
            return Ok(None);
        };
        match proof::event(report, &message, &self.policy.current().parsed) {
            Ok(event) => {
                let now_ms = self.groups.clock().wall_ms();
                let is_new = reported::is_new(&tables, event.kind(), id, now_ms);
                Ok(is_new.map_err(unreadable)?.then_some(event))
            }
            Err(Unproven::TooEarly) => Err(Status::unavailable("the delivery has no result yet")),
            Err(Unproven::Ignored(reason)) => {
                tracing::info!(message_id = %id, reason, "a report about a message does not count");
                Ok(None)
            }
        }
    }
}

#[tonic::async_trait]
impl Suppressions for SuppressionsRpc {
    async fn list_suppressions(&self, request: Request<v1::ListSuppressionsRequest>) -> Reply<v1::SuppressionPage> {
        let caller = Peer::of(request.extensions())?;
        self.check_replica(request.get_ref().leader_only)?;
        let listing = Listing::new(request.into_inner());
        let listing = listing.map_err(|e| Status::invalid_argument(e.to_string()))?;
        self.groups.meta().read(|meta| listing.page(meta, caller.scope())).map(Response::new)
    }

    async fn get_suppression_usage(&self, _: Request<v1::GetSuppressionUsageRequest>) -> Reply<v1::SuppressionUsage> {
        let meta = self.groups.meta();
        if meta.view().applied == 0 {
            return Err(Status::unavailable("this node has no replica of group 0"));
        }
        meta.read(suppressions::usage).map(Response::new)
    }

    async fn add_suppressions(&self, request: Request<v1::AddSuppressionsRequest>) -> Reply<v1::SuppressionsChanged> {
        let caller = Peer::of(request.extensions())?;
        let r = request.into_inner();
        let actor = actor(&caller, &r.submitter)?;
        if !self.policy.current().parsed.submitters().suppresses(&r.submitter) {
            let name = detail(&r.submitter);
            let why = format!("there is no Submitter {name:?} with suppress: true");
            return Err(Status::invalid_argument(why));
        }
        if r.reason() == Reason::Unspecified {
            return Err(Status::invalid_argument("reason: missing or unknown"));
        }
        let at_ms = self.groups.clock().wall_ms();
        let note = note(&r.detail)?;
        let mut entries = keys(&r.submitter, &r.addresses)?;
        for entry in &mut entries {
            entry.reason = r.reason;
            entry.at_ms = at_ms;
            entry.detail.clone_from(&note);
        }
        let done = self.change(Change::Add, entries, actor).await?;
        if done.dropped > 0 {
            return Err(Status::invalid_argument(format!(
                "the suppression list is full, and {} of the addresses were not added: remove old entries first",
                done.dropped
            )));
        }
        Ok(Response::new(done))
    }

    async fn remove_suppressions(
        &self,
        request: Request<v1::RemoveSuppressionsRequest>,
    ) -> Reply<v1::SuppressionsChanged> {
        let caller = Peer::of(request.extensions())?;
        let r = request.into_inner();
        let actor = actor(&caller, &r.submitter)?;
        if r.submitter.is_empty() || r.submitter.len() > MAX_SUBMITTER_BYTES {
            return Err(Status::invalid_argument("submitter: give its name"));
        }
        let entries = keys(&r.submitter, &r.addresses)?;
        let done = self.change(Change::Remove, entries, actor).await?;
        Ok(Response::new(done))
    }

    async fn forget_suppressions(&self, request: Request<v1::ForgetAddressRequest>) -> Reply<v1::SuppressionsChanged> {
        let actor = Peer::of(request.extensions())?.workload.to_string();
        let r = request.into_inner();
        let address = canonical(&r.address);
        let address = address.ok_or_else(|| Status::invalid_argument("address: not a whole one"))?;
        self.check_replica(true)?;
        let found = self.groups.meta().read(|meta| entries_of(meta, &address))?;
        let keys = LearntKeysRpc { proposer: self.proposer.clone() };
        let mut total = v1::SuppressionsChanged { changed: keys.forget(&r, actor.clone()).await?, dropped: 0 };
        for batch in found.chunks(Suppression::MAX_BATCH) {
            total.changed += if r.dry_run {
                u32::try_from(batch.len()).unwrap_or_default()
            } else {
                let removing = self.change(Change::Remove, batch.to_vec(), actor.clone());
                removing.await?.changed
            };
        }
        Ok(Response::new(total))
    }

    async fn restore_suppressions(&self, request: Request<v1::SuppressionEntries>) -> Reply<v1::SuppressionsChanged> {
        let actor = Peer::of(request.extensions())?.workload.to_string();
        let entries = request.into_inner().entries;
        check_count(entries.len())?;
        let done = self.change(Change::Restore, entries, actor).await?;
        Ok(Response::new(done))
    }

    async fn get_suppression(&self, request: Request<v1::GetSuppressionRequest>) -> Reply<v1::GetSuppressionReply> {
        let r = request.into_inner();
        self.check_replica(r.leader_only)?;
        let tables = self.groups.meta().store().reader();
        // These are point look-ups, which take less time than leaving the async thread would.
        for key in keys(&r.submitter, &r.addresses)? {
            let entry = suppressions::entry(&tables, &key.submitter, &key.address);
            let entry = entry.map_err(unreadable)?;
            if entry.is_some() {
                return Ok(Response::new(v1::GetSuppressionReply { entry }));
            }
        }
        Ok(Response::new(v1::GetSuppressionReply::default()))
    }

    async fn record_suppressed(&self, request: Request<v1::Event>) -> Reply<v1::EventRecorded> {
        let event = request.into_inner();
        if event.kind() != Kind::Suppressed {
            return Err(Status::invalid_argument("kind: only SUPPRESSED"));
        }
        let id = parse_id(&event.id)?;
        // The relay finds the leader more cheaply than a forwarded proposal does.
        let shard = self.groups.group(id.shard().group());
        if shard.and_then(|shard| shard.leads()).is_none() {
            return Err(Status::unavailable("this node does not lead the shard"));
        }
        self.record(id, event).await
    }

    async fn record_feedback(&self, request: Request<v1::Feedback>) -> Reply<v1::EventRecorded> {
        let report = request.into_inner();
        let id = parse_id(&report.id)?;
        match blocking::in_place(|| self.judge(id, &report))? {
            Some(event) => self.record(id, event).await,
            None => {
                Box::pin(Letters::of(&self.proposer, id).note_bounced_notice(&report)).await?;
                Ok(Response::new(v1::EventRecorded::default()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_kept_whole_or_refused() {
        let longest = "\u{fc}".repeat(Suppression::MAX_DETAIL_BYTES / 2);
        assert!(note(&longest).is_ok_and(|kept| kept == longest));
        assert!(note(&format!("{longest}x")).is_err_and(|e| e.message().contains("251 bytes")));
    }
}
