//! The state of webhooks beside their policy documents. Group 0 records when each was created, and
//! each shard how far its leaders have got with each.
//!
//! A leader's replica of group 0 may lag. Every command therefore names a policy revision, and has
//! no effect on the progress of a webhook that was created later.
use crate::{
    history::events,
    queries,
    records::{decode, get, prefix_end, put},
    step::{ApplyContext, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, document::Kind};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of webhooks. The leader of every shard reads its events once for each.
const MAX_WEBHOOKS: usize = 100;
/// The beginning of a Webhook's key in the policy, and of its name as a consumer of events.
const PREFIX: &str = "Webhook/";

/// A webhook of the current policy.
#[derive(Debug, Clone, PartialEq)]
pub struct Webhook {
    /// The document, with its secrets.
    pub document: v1::WebhookDocument,
    /// When it was created.
    pub origin: v1::WebhookOrigin,
}

// ---- group 0

fn documents(t: &impl ReadTables) -> Result<Vec<v1::WebhookDocument>, TableError> {
    let start = PREFIX.as_bytes();
    let end = prefix_end(PREFIX.as_bytes());
    let mut documents = Vec::new();
    for (_, row) in t.scan(Table::Policy, start, &end, usize::MAX)? {
        let document: v1::Document = decode(Table::Policy, row)?;
        if let Some(Kind::Webhook(webhook)) = document.kind {
            documents.push(webhook);
        }
    }
    Ok(documents)
}

/// Returns a policy revision, and the webhooks of that or a later revision, sorted by name.
pub fn configured(t: &impl ReadTables) -> Result<(u64, Vec<Webhook>), TableError> {
    let revision = queries::policy_revision(t)?;
    let mut all = Vec::new();
    for document in documents(t)? {
        // It has no origin if it was removed a moment ago.
        if let Some(origin) = get(t, Table::WebhookOrigin, document.name.as_bytes())? {
            all.push(Webhook { document, origin });
        }
    }
    Ok((revision, all))
}

/// Returns the names of the webhooks among keys of the form "Kind/name".
fn names<'a>(keys: impl IntoIterator<Item = &'a String>) -> BTreeSet<&'a str> {
    keys.into_iter().filter_map(|key| key.strip_prefix(PREFIX)).collect()
}

/// Returns the refusal of a policy change that would leave too many webhooks.
pub(crate) fn refuse_excess(
    t: &impl ReadTables,
    applied: &BTreeSet<String>,
    removed: &[String],
) -> Result<Option<Answer>, TableError> {
    let applied = names(applied);
    let removed = names(removed);
    if applied.is_empty() {
        return Ok(None);
    }
    let stored = documents(t)?;
    let stored = stored.iter().map(|document| document.name.as_str());
    let others = stored.filter(|name| !applied.contains(name) && !removed.contains(name));
    let is_excess = applied.len() + others.count() > MAX_WEBHOOKS;
    let why = format!("a policy has at most {MAX_WEBHOOKS} Webhook documents");
    Ok(is_excess.then(|| refused("documents", why)))
}

/// Records the origin of the webhooks among the `created` documents, and deletes that of the
/// `removed` ones.
pub(crate) fn record_origins(
    t: &mut impl WriteTables,
    origin: v1::WebhookOrigin,
    created: &[String],
    removed: &[String],
) {
    for name in names(created) {
        put(t, Table::WebhookOrigin, name.as_bytes(), &origin);
    }
    for name in names(removed) {
        t.delete(Table::WebhookOrigin, name.as_bytes());
    }
}

/// Records the origin of those webhooks among the restored `documents` whose origin the backup lacks.
/// They get all events that the shards hold.
pub(crate) fn restore_origins(t: &mut impl WriteTables, revision: u64, documents: &[String]) -> Result<(), TableError> {
    for name in names(documents) {
        if t.get(Table::WebhookOrigin, name.as_bytes())?.is_none() {
            let origin = v1::WebhookOrigin { revision, at_ms: 0 };
            put(t, Table::WebhookOrigin, name.as_bytes(), &origin);
        }
    }
    Ok(())
}

// ---- shards

/// Returns the progress of one webhook in a shard.
pub fn progress(t: &impl ReadTables, name: &str) -> Result<Option<v1::WebhookProgress>, TableError> {
    get(t, Table::WebhookProgress, name.as_bytes())
}

/// Returns the progress of all webhooks in a shard, by their names.
pub fn all_progress(t: &impl ReadTables) -> Result<BTreeMap<String, v1::WebhookProgress>, TableError> {
    let mut all = BTreeMap::new();
    for (name, row) in t.scan(Table::WebhookProgress, b"", b"", usize::MAX)? {
        let name = String::from_utf8_lossy(&name).into_owned();
        all.insert(name, decode(Table::WebhookProgress, row)?);
    }
    Ok(all)
}

/// Returns the state of a webhook in a shard at `now_ms`, or `None` if no leader has begun it.
pub fn state(t: &impl ReadTables, webhook: &Webhook, now_ms: u64) -> Result<Option<v1::WebhookState>, TableError> {
    let name = &webhook.document.name;
    let stored = progress(t, name)?;
    let Some(progress) = stored.filter(|p| p.revision == webhook.origin.revision) else {
        return Ok(None);
    };
    let range = events::range(t)?.unwrap_or_default();
    let unread = range.last.saturating_sub(progress.position.max(range.expired));
    let oldest = events::read(t, finished_through(&progress), 1)?.events.pop();
    Ok(Some(v1::WebhookState {
        name: name.clone(),
        backlog: unread + progress.unfinished.len() as u64,
        oldest_age_ms: oldest.map_or(0, |event| now_ms.saturating_sub(event.at_ms)),
        totals: progress.totals,
    }))
}

/// Returns the last sequence number up to which the webhook needs no event any more.
fn finished_through(progress: &v1::WebhookProgress) -> u64 {
    let first = progress.unfinished.first();
    first.map_or(progress.position, |first| first.saturating_sub(1))
}

/// Stores the progress of a webhook, and keeps the events that it still needs from expiring.
pub(crate) fn record_progress<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: v1::RecordWebhookProgressOp,
) -> Result<Answer, TableError> {
    let Some(new) = o.progress else {
        return Ok(refused("record_webhook_progress.progress", "missing"));
    };
    match progress(s.tables, &o.name)? {
        Some(old) if old.revision > new.revision => return Ok(superseded()),
        // A consumer never moves backwards, and the new webhook may begin before the old one ended.
        Some(old) if old.revision < new.revision => drop(move_consumer(s, &o.name, None)?),
        _ => {}
    }
    let answer = move_consumer(s, &o.name, Some(finished_through(&new)))?;
    if !matches!(answer, Answer::Refused(_)) {
        put(s.tables, Table::WebhookProgress, o.name.as_bytes(), &new);
    }
    Ok(answer)
}

/// Deletes the progress of a webhook that has left the policy, and lets its events expire.
pub(crate) fn remove_progress<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    o: &v1::RemoveWebhookProgressOp,
) -> Result<Answer, TableError> {
    if progress(s.tables, &o.name)?.is_some_and(|p| p.revision > o.policy_revision) {
        return Ok(superseded());
    }
    s.tables.delete(Table::WebhookProgress, o.name.as_bytes());
    move_consumer(s, &o.name, None)
}

fn superseded() -> Answer {
    refused("name", "belongs to a webhook of a later policy revision")
}

/// Moves the webhook's position as a consumer of events, or removes it.
fn move_consumer<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    name: &str,
    position: Option<u64>,
) -> Result<Answer, TableError> {
    let op = v1::MoveEventConsumerOp {
        name: format!("{PREFIX}{name}"),
        position: position.unwrap_or_default(),
        remove: position.is_none(),
    };
    events::move_consumer(s, &op)
}

/// Deletes a shard's progress with the webhooks that were created after policy revision `known`, the
/// last that a lone survivor or a backup has. It would stop an earlier webhook of the same name for good.
pub fn forget_unknown_progress(t: &mut impl WriteTables, known: u64) -> Result<(), TableError> {
    for (name, row) in t.scan(Table::WebhookProgress, b"", b"", usize::MAX)? {
        if decode::<v1::WebhookProgress>(Table::WebhookProgress, row)?.revision > known {
            t.delete(Table::WebhookProgress, &name);
            t.delete(Table::EventConsumer, &[PREFIX.as_bytes(), &name].concat());
        }
    }
    Ok(())
}
