//! Read-only queries on the state, for the gRPC services, the dispatcher and the relays' policy
//! watch.
use crate::{
    cluster::{observations, reports, throttle, tls_refusals, warm_up},
    records::{RESTORE, clock, decode, get, prefix_end, recipient_count, recipients},
    tables::{ReadTables, Table, TableError},
};
use bytes::Bytes;
use sealane_records::v1::{self, recipient_record::State};
use sealane_types::{GroupId, MessageId};
use std::collections::BTreeMap;

pub(crate) mod capacity;
mod policy_history;
pub use capacity::capacity;
pub(crate) use policy_history::{change_key, replaced_key};
pub use policy_history::{is_replaced_key, policy_before, policy_changes, policy_history, replaced_submitters};

/// Row limit for queries that read a whole table.
const ALL: usize = 1_000_000;
/// Maximum number of audit records in one reply. Their total size in bytes is limited too, because
/// one record may list a thousand messages.
const MAX_AUDIT_RECORDS: usize = 100;
const MAX_AUDIT_BYTES: usize = 1 << 20;

/// Maximum number of received TLS reports in one reply. `MAX_TLS_REPORT_BYTES` limits their total
/// size in bytes.
const MAX_TLS_REPORTS: usize = 10_000;
const MAX_TLS_REPORT_BYTES: usize = 3 << 20;

/// A message with its recipients, in envelope order.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredMessage {
    /// The message id.
    pub id: MessageId,
    /// Envelope, entry record, body references.
    pub record: v1::MessageRecord,
    /// The delivery state of each recipient of the envelope.
    pub recipients: Vec<v1::RecipientRecord>,
}

/// Returns a message that is still in the queue.
pub fn message(t: &impl ReadTables, id: MessageId) -> Result<Option<StoredMessage>, TableError> {
    let Some(record) = get::<v1::MessageRecord>(t, Table::Message, id.as_bytes())? else {
        return Ok(None);
    };
    with_recipients(t, id, record)
}

/// Reads the recipients of a message. The tables can change during a read, so this returns `None`
/// if the message has left the queue since its record was read.
fn with_recipients(
    t: &impl ReadTables,
    id: MessageId,
    record: v1::MessageRecord,
) -> Result<Option<StoredMessage>, TableError> {
    match recipients(t, id, recipient_count(&record)) {
        Ok(recipients) => Ok(Some(StoredMessage { id, record, recipients })),
        Err(_) if t.get(Table::Message, id.as_bytes())?.is_none() => Ok(None),
        Err(e) => Err(e),
    }
}

/// Returns the numbers of the recipients for which the sender has already been sent a delay DSN.
pub fn delay_notified(t: &impl ReadTables, id: MessageId) -> Result<Vec<u32>, TableError> {
    let record: Option<v1::NoticeRecord> = get(t, Table::Notice, id.as_bytes())?;
    Ok(record.unwrap_or_default().recipients)
}

/// Returns up to `limit` messages after `after`, oldest first. With a `destination`, returns only
/// those that have an unsettled recipient in that domain.
pub fn list(
    t: &impl ReadTables,
    after: Option<MessageId>,
    limit: usize,
    destination: Option<&str>,
) -> Result<Vec<StoredMessage>, TableError> {
    let mut out = Vec::new();
    let mut start = behind(after);
    while out.len() < limit {
        let want = limit - out.len();
        let page = t.scan(Table::Message, &start, b"", want)?;
        let last = page.len() < want;
        for (key, value) in page {
            start = [key.as_ref(), &[0]].concat();
            let found = with_recipients(t, id_of(&key)?, decode(Table::Message, value)?)?;
            out.extend(found.filter(|m| destination.is_none_or(|d| has_open(m, d))));
        }
        if last {
            break;
        }
    }
    Ok(out)
}

/// One page of queued messages, oldest first.
#[derive(Debug)]
pub struct Page {
    /// The messages that passed the caller's pre-filter.
    pub messages: Vec<StoredMessage>,
    /// The last message examined, which is the cursor for the next page. `None` if this is the last
    /// page.
    pub next: Option<MessageId>,
}

/// Examines the next `many` messages after `after`, and returns those whose encoded record `wants`
/// accepts. This avoids decoding the majority that do not match.
pub fn page(
    t: &impl ReadTables,
    after: Option<MessageId>,
    many: usize,
    wants: impl Fn(&[u8]) -> bool,
) -> Result<Page, TableError> {
    let start = behind(after);
    let rows = t.scan(Table::Message, &start, b"", many)?;
    let last = rows.last().filter(|_| rows.len() == many);
    let next = last.map(|(key, _)| id_of(key)).transpose()?;
    let mut messages = Vec::new();
    for (key, value) in rows {
        if wants(&value) {
            let found = with_recipients(t, id_of(&key)?, decode(Table::Message, value)?)?;
            messages.extend(found);
        }
    }
    Ok(Page { messages, next })
}

/// Like [`page`], but reads the next `many` messages after `after` from the sorted list `ids`.
pub fn page_of(
    t: &impl ReadTables,
    ids: &[MessageId],
    after: Option<MessageId>,
    many: usize,
) -> Result<Page, TableError> {
    let ids = &ids[ids.partition_point(|id| Some(*id) <= after)..];
    let (now, later) = ids.split_at(many.min(ids.len()));
    let found = now.iter().filter_map(|id| message(t, *id).transpose());
    Ok(Page { messages: found.collect::<Result<_, _>>()?, next: now.last().copied().filter(|_| !later.is_empty()) })
}

/// Returns the smallest key after that of the message `after`, or the empty key for `None`.
fn behind(after: Option<MessageId>) -> Vec<u8> {
    after.map(|id| [id.as_bytes().as_slice(), &[0]].concat()).unwrap_or_default()
}

fn id_of(key: &[u8]) -> Result<MessageId, TableError> {
    MessageId::from_slice(key).map_err(|e| TableError { table: Table::Message, reason: e.to_string() })
}

/// Returns whether the message has an unsettled recipient in `domain`.
fn has_open(m: &StoredMessage, domain: &str) -> bool {
    let envelope = m.record.envelope.iter().flat_map(|e| &e.recipients);
    envelope.zip(&m.recipients).any(|(given, r)| {
        matches!(r.state(), State::Waiting | State::Leased | State::Held) && given.domain().eq_ignore_ascii_case(domain)
    })
}

/// Returns the number of messages in the queue.
pub fn count(t: &impl ReadTables) -> Result<u64, TableError> {
    Ok(clock(t)?.messages)
}

/// Returns the oldest queued message, by the time in its id. A caller that knows that no message
/// precedes `floor` passes it, so that the scan skips the tombstones before it.
pub fn oldest(t: &impl ReadTables, floor: Option<MessageId>) -> Result<Option<MessageId>, TableError> {
    let start = floor.as_ref().map_or(&[][..], |id| id.as_bytes());
    let first = t.scan(Table::Message, start, b"", 1)?;
    Ok(first.first().and_then(|(key, _)| MessageId::from_slice(key).ok()))
}

/// Returns the next audit records after log index `after`, oldest first, each with its log index.
/// An empty result means that there are no more.
pub fn audit(t: &impl ReadTables, after: u64) -> Result<Vec<(u64, v1::AuditRecord)>, TableError> {
    let from = after.saturating_add(1).to_be_bytes();
    let mut out = Vec::new();
    let mut bytes = 0;
    for (key, value) in t.scan(Table::Audit, &from, b"", MAX_AUDIT_RECORDS)? {
        bytes += value.len();
        if bytes > MAX_AUDIT_BYTES && !out.is_empty() {
            break;
        }
        let index = key.as_ref().try_into().map(u64::from_be_bytes);
        let index = index.map_err(|_| TableError { table: Table::Audit, reason: "a key is no log index".into() })?;
        out.push((index, decode(Table::Audit, value)?));
    }
    Ok(out)
}

/// Returns whether all mail for this lower-case domain is held.
pub fn is_held(t: &impl ReadTables, domain: &str) -> Result<bool, TableError> {
    Ok(t.get(Table::Hold, domain.as_bytes())?.is_some())
}

/// Returns the held destination domains with their hold records.
pub fn holds(t: &impl ReadTables) -> Result<BTreeMap<String, v1::HoldRecord>, TableError> {
    let rows = t.scan(Table::Hold, b"", b"", ALL)?.into_iter().map(|(key, v)| {
        let name = String::from_utf8_lossy(&key).into_owned();
        Ok((name, decode(Table::Hold, v)?))
    });
    rows.collect()
}

/// Returns the current policy revision, or 0 if no policy was ever applied.
pub fn policy_revision(t: &impl ReadTables) -> Result<u64, TableError> {
    let stored = t.get(Table::Policy, b"")?;
    Ok(stored.and_then(|b| b.as_ref().try_into().ok()).map_or(0, u64::from_be_bytes))
}

/// Returns the policy's revision, and each encoded document with its "Kind/name" key. The tables
/// can change during the read, so the documents may be newer than the revision, but never older. A
/// caller that watches the revision therefore reads again.
pub fn policy(t: &impl ReadTables) -> Result<(u64, Vec<(Bytes, Bytes)>), TableError> {
    let revision = policy_revision(t)?;
    let documents = t.scan(Table::Policy, &[1], b"", usize::MAX)?;
    Ok((revision, documents))
}

/// Returns every node that was ever given an id, oldest first.
pub fn nodes(t: &impl ReadTables) -> Result<Vec<v1::NodeRecord>, TableError> {
    let rows = t.scan(Table::Node, b"", b"", ALL)?;
    rows.into_iter().map(|(_, v)| decode(Table::Node, v)).collect()
}

/// Returns the desired placement of replicas, with the revision of the node registry.
pub fn placement(t: &impl ReadTables) -> Result<v1::PlacementRecord, TableError> {
    // Before bootstrap, the placement consists of group 0 with no nodes.
    let before_bootstrap = || v1::PlacementRecord { revision: 0, groups: vec![v1::GroupPlacement::default()] };
    Ok(get(t, Table::Placement, b"")?.unwrap_or_else(before_bootstrap))
}

/// Returns the actual membership of each group, as its leader last reported it.
pub fn group_reports(t: &impl ReadTables) -> Result<BTreeMap<GroupId, v1::GroupReport>, TableError> {
    let rows = t.scan(Table::Placement, &[0], b"", ALL)?;
    let rows = rows.into_iter().map(|(key, v)| {
        let group = key
            .as_ref()
            .try_into()
            .map_err(|_| TableError { table: Table::Placement, reason: "a group has 4 bytes".into() })?;
        Ok((GroupId(u32::from_be_bytes(group)), decode(Table::Placement, v)?))
    });
    rows.collect()
}

/// Returns the cluster record, or `None` before bootstrap.
pub fn cluster(t: &impl ReadTables) -> Result<Option<v1::ClusterRecord>, TableError> {
    get(t, Table::Cluster, b"")
}

/// Returns this group's record of a running or completed restore from backup.
pub fn restore(t: &impl ReadTables) -> Result<Option<v1::RestoreRecord>, TableError> {
    get(t, Table::Cluster, RESTORE)
}

/// Returns the cached MTA-STS policy of `domain`, which must be in lower case.
pub fn sts_policy(t: &impl ReadTables, domain: &str) -> Result<Option<v1::StsPolicyRecord>, TableError> {
    if domain.is_empty() {
        return Ok(None);
    }
    get(t, Table::StsPolicy, domain.as_bytes())
}

/// Returns how long a client must wait, in milliseconds. `None` means that answering changes state,
/// so the question must be proposed as [`Op::Throttle`](v1::command::Op::Throttle).
pub fn throttled(t: &impl ReadTables, question: &v1::ThrottleQuestion, now_ms: u64) -> Result<Option<u64>, TableError> {
    throttle::answer(t, question, now_ms)
}

/// Returns whether a warming source address has reached its daily limit for a destination domain.
pub fn warm_up_is_full(t: &impl ReadTables, asked: &v1::CountWarmUpRequest) -> Result<bool, TableError> {
    warm_up::is_full(t, asked)
}

/// Returns the message counts of the warming source addresses for `domain` (in lower case) on the
/// day of `now_ms`.
pub fn warm_ups(t: &impl ReadTables, domain: &str, now_ms: u64) -> Result<Vec<v1::WarmUpRecord>, TableError> {
    warm_up::of_domain(t, domain, now_ms)
}

/// Returns the clients that were refused for lack of usable TLS, most recent first.
pub fn tls_refusals(t: &impl ReadTables, now_ms: u64) -> Result<v1::ListTlsRefusalsReply, TableError> {
    tls_refusals::latest(t, now_ms)
}

/// Returns all observations, including those that no longer apply.
pub fn observations(t: &impl ReadTables) -> Result<Vec<v1::Observation>, TableError> {
    observations::all(t)
}

/// Returns whether [`Op::TakeReport`](v1::command::Op::TakeReport) would find a report to
/// send or rows to clean up.
pub fn report_is_due(t: &impl ReadTables, kind: v1::ReportKind, now_ms: u64) -> Result<bool, TableError> {
    reports::find(t, kind, now_ms).map(|found| found != reports::DueWork::Nothing)
}

pub use reports::dmarc::received::page as received_dmarc_reports;

/// Returns the TLS reports received about `domain`, oldest first. An empty `domain` selects all
/// domains, sorted by name.
pub fn received_tls_reports(t: &impl ReadTables, domain: &str) -> Result<v1::ListTlsReportsReply, TableError> {
    let (start, end) = if domain.is_empty() {
        (Vec::new(), Vec::new())
    } else {
        let prefix = [domain.as_bytes(), &[0]].concat();
        let end = prefix_end(&prefix);
        (prefix, end)
    };
    let rows = t.scan(Table::TlsReceived, &start, &end, MAX_TLS_REPORTS + 1)?;
    let mut reply = v1::ListTlsReportsReply::default();
    let mut bytes = 0;
    for (_, value) in rows {
        bytes += value.len();
        if bytes > MAX_TLS_REPORT_BYTES || reply.reports.len() == MAX_TLS_REPORTS {
            reply.more = true;
            break;
        }
        reply.reports.push(decode(Table::TlsReceived, value)?);
    }
    Ok(reply)
}
