//! Reading the state: for services, the dispatcher and the relay's policy watch.
use crate::{
    cluster::{throttle, tls_refusals, tls_reports, warm_up},
    records::{RESTORE, clock, decode, get, prefix_end, recipient_count, recipients},
    tables::{ReadTables, Table, TableError},
};
use bytes::Bytes;
use sealane_records::v1::{self, recipient_record::State};
use sealane_types::{GroupId, MessageId};
use std::collections::BTreeMap;

mod policy_history;
pub(crate) use policy_history::{change_key, replaced_key};
pub use policy_history::{policy_before, policy_changes, policy_history};

/// Most nodes read at once.
const ALL: usize = 1_000_000;
/// Audit records of one answer, and their octets: one may name a thousand messages.
const AUDITED: usize = 100;
const AUDITED_OCTETS: usize = 1 << 20;

/// TLS reports of one answer, and their octets.
const REPORTED: usize = 10_000;
const REPORTED_OCTETS: usize = 3 << 20;

/// A message with its recipients, in envelope order.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredMessage {
    /// Its id.
    pub id: MessageId,
    /// Envelope, entry record, body references.
    pub record: v1::MessageRecord,
    /// One per recipient of the envelope.
    pub recipients: Vec<v1::RecipientRecord>,
}

/// A message that is not finished.
pub fn message(t: &impl ReadTables, id: MessageId) -> Result<Option<StoredMessage>, TableError> {
    let Some(record) = get::<v1::MessageRecord>(t, Table::Message, id.as_bytes())? else {
        return Ok(None);
    };
    with_recipients(t, id, record)
}

/// Tables may go on while they are read, and a message goes with its recipients: `None` if it is
/// finished by now.
fn with_recipients(
    t: &impl ReadTables,
    id: MessageId,
    record: v1::MessageRecord,
) -> Result<Option<StoredMessage>, TableError> {
    match recipients(t, id, recipient_count(&record)) {
        Ok(recipients) => Ok(Some(StoredMessage {
            id,
            record,
            recipients,
        })),
        Err(_) if t.get(Table::Message, id.as_bytes())?.is_none() => Ok(None),
        Err(e) => Err(e),
    }
}

/// Recipients of a message of whose delay the sender was told.
pub fn noticed(t: &impl ReadTables, id: MessageId) -> Result<Vec<u32>, TableError> {
    let record: Option<v1::NoticeRecord> = get(t, Table::Notice, id.as_bytes())?;
    Ok(record.unwrap_or_default().recipients)
}

/// Messages after `after`, oldest first, at most `limit`; only those with an open recipient in
/// `destination` if given.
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

/// A part of the messages, oldest first.
#[derive(Debug)]
pub struct Page {
    /// Those that may be wanted.
    pub messages: Vec<StoredMessage>,
    /// The last one that was looked at; `None`: there are no more.
    pub next: Option<MessageId>,
}

/// Of the `many` messages behind `after`, those whose stored record is wanted: most are not worth
/// decoding.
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

/// The same for the `many` of these ids, which are in order, that are behind `after`.
pub fn page_of(
    t: &impl ReadTables,
    ids: &[MessageId],
    after: Option<MessageId>,
    many: usize,
) -> Result<Page, TableError> {
    let ids = &ids[ids.partition_point(|id| Some(*id) <= after)..];
    let (now, later) = ids.split_at(many.min(ids.len()));
    let found = now.iter().filter_map(|id| message(t, *id).transpose());
    Ok(Page {
        messages: found.collect::<Result<_, _>>()?,
        next: now.last().copied().filter(|_| !later.is_empty()),
    })
}

/// The first key behind that message's.
fn behind(after: Option<MessageId>) -> Vec<u8> {
    after
        .map(|id| [id.as_bytes().as_slice(), &[0]].concat())
        .unwrap_or_default()
}

fn id_of(key: &[u8]) -> Result<MessageId, TableError> {
    MessageId::from_slice(key).map_err(|e| TableError {
        table: Table::Message,
        reason: e.to_string(),
    })
}

/// Whether a recipient in that domain is not settled yet.
fn has_open(m: &StoredMessage, domain: &str) -> bool {
    let envelope = m.record.envelope.iter().flat_map(|e| &e.recipients);
    envelope.zip(&m.recipients).any(|(given, r)| {
        matches!(r.state(), State::Waiting | State::Leased | State::Held)
            && given.domain().eq_ignore_ascii_case(domain)
    })
}

/// Messages that are not finished.
pub fn count(t: &impl ReadTables) -> Result<u64, TableError> {
    Ok(clock(t)?.messages)
}

/// The oldest unfinished message by the time in its id. `floor` is where to begin: who knows that
/// there is nothing before it does not pass over what was deleted there.
pub fn oldest(
    t: &impl ReadTables,
    floor: Option<MessageId>,
) -> Result<Option<MessageId>, TableError> {
    let start = floor.as_ref().map_or(&[][..], |id| id.as_bytes());
    let first = t.scan(Table::Message, start, b"", 1)?;
    Ok(first
        .first()
        .and_then(|(key, _)| MessageId::from_slice(key).ok()))
}

/// Audit records behind the log index `after`, oldest first, each with its own; empty: there are no
/// more.
pub fn audit(t: &impl ReadTables, after: u64) -> Result<Vec<(u64, v1::AuditRecord)>, TableError> {
    let from = after.saturating_add(1).to_be_bytes();
    let (mut out, mut octets) = (Vec::new(), 0);
    for (key, value) in t.scan(Table::Audit, &from, b"", AUDITED)? {
        octets += value.len();
        if octets > AUDITED_OCTETS && !out.is_empty() {
            break;
        }
        let index = key.as_ref().try_into().map(u64::from_be_bytes);
        let index = index.map_err(|_| TableError {
            table: Table::Audit,
            reason: "a key is no log index".into(),
        })?;
        out.push((index, decode(Table::Audit, value)?));
    }
    Ok(out)
}

/// Destinations whose mail is held, and why.
pub fn holds(t: &impl ReadTables) -> Result<BTreeMap<String, v1::HoldRecord>, TableError> {
    let rows = t.scan(Table::Hold, b"", b"", ALL)?.into_iter();
    let rows = rows.map(|(key, v)| {
        let name = String::from_utf8_lossy(&key).into_owned();
        Ok((name, decode(Table::Hold, v)?))
    });
    rows.collect()
}

/// The current revision; 0 before the first policy.
pub fn policy_revision(t: &impl ReadTables) -> Result<u64, TableError> {
    let stored = t.get(Table::Policy, b"")?;
    Ok(stored
        .and_then(|b| b.as_ref().try_into().ok())
        .map_or(0, u64::from_be_bytes))
}

/// The whole policy: its revision, and each document, encoded, with its "Kind/name". Tables may go
/// on while they are read: documents may be newer than the revision, never older, so who compares
/// revisions reads again.
pub fn policy(t: &impl ReadTables) -> Result<(u64, Vec<(Bytes, Bytes)>), TableError> {
    let revision = policy_revision(t)?;
    let documents = t.scan(Table::Policy, &[1], b"", usize::MAX)?;
    Ok((revision, documents))
}

/// Every node that was ever given an id, oldest first.
pub fn nodes(t: &impl ReadTables) -> Result<Vec<v1::NodeRecord>, TableError> {
    let rows = t.scan(Table::Node, b"", b"", ALL)?;
    rows.into_iter()
        .map(|(_, v)| decode(Table::Node, v))
        .collect()
}

/// Where the replicas are to be, and the revision of the node registry.
pub fn placement(t: &impl ReadTables) -> Result<v1::PlacementRecord, TableError> {
    // Before there is a cluster there is its first group, on no node.
    let unfounded = || v1::PlacementRecord {
        revision: 0,
        groups: vec![v1::GroupPlacement::default()],
    };
    Ok(get(t, Table::Placement, b"")?.unwrap_or_else(unfounded))
}

/// Where they are, as the leader of each group reported last.
pub fn group_reports(
    t: &impl ReadTables,
) -> Result<BTreeMap<GroupId, v1::GroupReport>, TableError> {
    let rows = t.scan(Table::Placement, &[0], b"", ALL)?;
    let rows = rows.into_iter().map(|(key, v)| {
        let group = key.as_ref().try_into().map_err(|_| TableError {
            table: Table::Placement,
            reason: "a group has 4 octets".into(),
        })?;
        Ok((
            GroupId(u32::from_be_bytes(group)),
            decode(Table::Placement, v)?,
        ))
    });
    rows.collect()
}

/// The cluster, once founded.
pub fn cluster(t: &impl ReadTables) -> Result<Option<v1::ClusterRecord>, TableError> {
    get(t, Table::Cluster, b"")
}

/// The restore that this group takes or took part in.
pub fn restore(t: &impl ReadTables) -> Result<Option<v1::RestoreRecord>, TableError> {
    get(t, Table::Cluster, RESTORE)
}

/// The MTA-STS policy that is kept for a domain, lower case.
pub fn sts_policy(
    t: &impl ReadTables,
    domain: &str,
) -> Result<Option<v1::StsPolicyRecord>, TableError> {
    if domain.is_empty() {
        return Ok(None);
    }
    get(t, Table::StsPolicy, domain.as_bytes())
}

/// How long a client has to wait, in milliseconds. `None`: only
/// [`Op::Throttle`](v1::command::Op::Throttle) can tell, because it has to be remembered.
pub fn throttled(
    t: &impl ReadTables,
    question: &v1::ThrottleQuestion,
    now_ms: u64,
) -> Result<Option<u64>, TableError> {
    throttle::answer(t, question, now_ms)
}

/// Whether a warming address had its messages of the day at a domain.
pub fn warm_up_is_full(
    t: &impl ReadTables,
    asked: &v1::CountWarmUpRequest,
) -> Result<bool, TableError> {
    warm_up::is_full(t, asked)
}

/// What left for a domain, lower case, from addresses that warm up, on the day of `now_ms`.
pub fn warm_ups(
    t: &impl ReadTables,
    domain: &str,
    now_ms: u64,
) -> Result<Vec<v1::WarmUpRecord>, TableError> {
    warm_up::of_domain(t, domain, now_ms)
}

/// Clients that were refused for want of TLS, the latest first.
pub fn tls_refusals(t: &impl ReadTables, now_ms: u64) -> Result<Vec<v1::TlsRefusal>, TableError> {
    tls_refusals::latest(t, now_ms)
}

/// Whether [`Op::TakeTlsReport`](v1::command::Op::TakeTlsReport) would find one, or something to
/// clean up.
pub fn tls_report_is_due(t: &impl ReadTables, now_ms: u64) -> Result<bool, TableError> {
    tls_reports::find(t, now_ms).map(|found| found != tls_reports::Found::Nothing)
}

/// Reports of others about a domain, oldest first; empty: about all domains, in the order of their
/// names.
pub fn received_tls_reports(
    t: &impl ReadTables,
    domain: &str,
) -> Result<Vec<v1::ReceivedTlsReport>, TableError> {
    let (start, end) = if domain.is_empty() {
        (Vec::new(), Vec::new())
    } else {
        let prefix = [domain.as_bytes(), &[0]].concat();
        let end = prefix_end(&prefix);
        (prefix, end)
    };
    let rows = t.scan(Table::TlsReceived, &start, &end, REPORTED)?;
    let (mut out, mut octets) = (Vec::new(), 0);
    for (_, value) in rows {
        octets += value.len();
        if octets > REPORTED_OCTETS {
            break;
        }
        out.push(decode(Table::TlsReceived, value)?);
    }
    Ok(out)
}
