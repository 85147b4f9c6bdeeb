//! Idempotency keys, which let a client send a message again without causing a second one.
//!
//! | table | key | value |
//! |---|---|---|
//! | Idempotency | digest of the key | `IdempotencyRecord` |
//! | IdempotencyIndex | message id | digest of the key |
//! | IdempotencyIndex | empty | the message id at which the next sweep resumes |
//!
//! A restore into more shards copies a key to its new home. The index there has the message's id with
//! the number of that shard, so that it stays sorted by time.
//!
//! Relays send all submissions with one key to the same shard, so its log puts them in order. Each
//! has an id of its own, and its relay may repeat or abort it at any later point in the log. These
//! rules make every such order safe:
//!
//! 1. The entry that stores a message stores its key.
//! 2. An abort that removes the message frees the key, because nobody was told that it is accepted.
//! 3. A reply that names the message marks it as `kept`, so that no abort can follow that reply.
//! 4. A submission that finds its key in use is aborted. A delayed duplicate of its entry is
//!    therefore not enqueued when the key becomes free.
use crate::{
    queue::{
        body::drop_uploads,
        fates::{DEDUPE_WINDOW_MS, fate, set_fate},
    },
    records::{get, put},
    step::{ApplyContext, parse_id, refused},
    tables::{Table, TableError, WriteTables},
};
use sealane_mutants::mutant;
use sealane_records::v1::{self, command_reply::Result as Answer, dedupe_record::Fate};
use sealane_types::{DAY_MS, MessageId};

/// How long a key is kept after the creation of its message's id, in milliseconds. That is 24
/// hours, and the time that the message may have taken to arrive.
pub const RETENTION_MS: u64 = DAY_MS + DEDUPE_WINDOW_MS;

const DIGEST_BYTES: usize = 16;
const MAX_FINGERPRINT_BYTES: usize = 32;
const CURSOR: &[u8] = b"";

fn check(digest: &[u8], fingerprint: &[u8]) -> Result<(), Answer> {
    if digest.len() == DIGEST_BYTES && fingerprint.len() <= MAX_FINGERPRINT_BYTES {
        return Ok(());
    }
    let why = format!("needs a digest of {DIGEST_BYTES} bytes, and a fingerprint of at most {MAX_FINGERPRINT_BYTES}");
    Err(refused("idempotency_key", why))
}

/// Returns the reply to the enqueue of `id` if its key prevents it, or `None` if the key is free.
/// The caller has checked that `id` is neither queued nor known as finished.
pub(crate) fn intercept<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    key: &v1::IdempotencyKey,
) -> Result<Option<Answer>, TableError> {
    if let Err(refusal) = check(&key.digest, &key.fingerprint) {
        return Ok(Some(refusal));
    }
    let Some(record) = get::<v1::IdempotencyRecord>(s.tables, Table::Idempotency, &key.digest)? else {
        return Ok(None);
    };
    if mutant!(QueuesRepeatedKey) {
        return Ok(None);
    }
    drop_uploads(s, id)?;
    // The key outlives the fate of its own message, which must not be recorded as aborted.
    if record.id != id.as_bytes().as_slice() {
        set_fate(s, id, Fate::Aborted)?;
    }
    answer_from(s, record, key).map(Some)
}

/// Replies with the message that has a key, and enqueues nothing.
pub(crate) fn recall<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::RecallOp) -> Result<Answer, TableError> {
    let key = o.key.unwrap_or_default();
    if let Err(refusal) = check(&key.digest, &key.fingerprint) {
        return Ok(refusal);
    }
    match get(s.tables, Table::Idempotency, &key.digest)? {
        Some(record) => answer_from(s, record, &key),
        None => Ok(Answer::KeyUnused(v1::KeyUnused {})),
    }
}

/// Returns the reply for a key that is in use. If it names the message, that is marked as kept.
fn answer_from<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    record: v1::IdempotencyRecord,
    key: &v1::IdempotencyKey,
) -> Result<Answer, TableError> {
    if record.fingerprint != key.fingerprint {
        return Ok(Answer::KeyConflict(v1::KeyConflict {}));
    }
    if let Some(mut message) = get::<v1::MessageRecord>(s.tables, Table::Message, &record.id)?
        && !message.kept
        && !mutant!(LeavesNamedMessageAbortable)
    {
        message.kept = true;
        put(s.tables, Table::Message, &record.id, &message);
    }
    Ok(Answer::RepeatedId(record.id))
}

/// Records that the message `id` has a key that was free.
pub(crate) fn store<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    digest: &[u8],
    fingerprint: bytes::Bytes,
) -> Result<(), TableError> {
    let record = v1::IdempotencyRecord { id: bytes::Bytes::copy_from_slice(id.as_bytes()), fingerprint };
    put(s.tables, Table::Idempotency, digest, &record);
    index(s, id, digest)
}

fn index<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId, digest: &[u8]) -> Result<(), TableError> {
    s.tables.put(Table::IdempotencyIndex, id.as_bytes(), digest);
    // The sweep can have passed only an id that is old by the group's time, which happens after a
    // clock was ahead.
    if id.time_ms().saturating_add(RETENTION_MS) < s.latest
        && let Some(cursor) = s.tables.get(Table::IdempotencyIndex, CURSOR)?
        && cursor.as_ref() > id.as_bytes().as_slice()
    {
        s.tables.put(Table::IdempotencyIndex, CURSOR, id.as_bytes());
    }
    Ok(())
}

/// Whether the message `id` was accepted with a key that is still kept.
pub(crate) fn has_key<T: WriteTables>(s: &ApplyContext<'_, T>, id: MessageId) -> Result<bool, TableError> {
    let digest = s.tables.get(Table::IdempotencyIndex, id.as_bytes())?;
    Ok(digest.is_some())
}

/// Frees the key of a message that is aborted, if it has one.
pub(crate) fn free<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId) -> Result<(), TableError> {
    if let Some(digest) = s.tables.get(Table::IdempotencyIndex, id.as_bytes())? {
        s.tables.delete(Table::Idempotency, &digest);
        s.tables.delete(Table::IdempotencyIndex, id.as_bytes());
    }
    Ok(())
}

/// Restores a key from a backup, or returns the refusal of an invalid one. It is skipped if a
/// relay has meanwhile aborted its message in this cluster, or has used the key here.
pub(crate) fn restore<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    key: v1::RestoredKey,
) -> Result<Result<(), Answer>, TableError> {
    let record = key.record.unwrap_or_default();
    let checked = check(&key.digest, &record.fingerprint).and_then(|()| parse_id(s, &record.id));
    let id = match checked {
        Ok(id) => id,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let is_aborted = fate(s, id)?.is_some_and(|f| f.fate() == Fate::Aborted);
    if !is_aborted && s.tables.get(Table::Idempotency, &key.digest)?.is_none() {
        store(s, id, &key.digest, record.fingerprint)?;
    }
    Ok(Ok(()))
}

/// Like [`restore`], for the key of a message in another shard. The restore has marked that message as
/// `kept`, so no abort can free the key.
pub(crate) fn restore_moved<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    key: v1::RestoredKey,
) -> Result<Result<(), Answer>, TableError> {
    let record = key.record.unwrap_or_default();
    let local_id = || {
        let (_, rest) = record.id.split_first()?;
        MessageId::from_slice(&[&[u8::try_from(s.group.0).ok()?], rest].concat()).ok()
    };
    let Some(local_id) = local_id() else {
        return Ok(Err(refused("moved_keys.record.id", "is no message id")));
    };
    if let Err(refusal) = check(&key.digest, &record.fingerprint) {
        return Ok(Err(refusal));
    }
    if s.tables.get(Table::Idempotency, &key.digest)?.is_none() {
        put(s.tables, Table::Idempotency, &key.digest, &record);
        index(s, local_id, &key.digest)?;
    }
    Ok(Ok(()))
}

/// Returns whether relays may send a key to shard `to` of a cluster with `shards` shards, given that
/// they sent it to shard `from` of one with `shards_before`.
///
/// The home shard is 1 plus a hash modulo the number of shards. For a key that a client chose, that
/// hash is the beginning of the digest. A key by content has no fingerprint, and its hash is not
/// stored, so every shard counts that the old remainder allows.
pub fn may_be_home(key: &v1::RestoredKey, (from, shards_before): (u32, u32), (to, shards): (u32, u32)) -> bool {
    let is_chosen = key.record.as_ref().is_some_and(|r| !r.fingerprint.is_empty());
    if let Some(hash) = key.digest.first_chunk().filter(|_| is_chosen) {
        return u32::from_be_bytes(*hash).checked_rem(shards) == to.checked_sub(1);
    }
    let mut divisor = shards;
    let mut rest = shards_before;
    while rest > 0 {
        (divisor, rest) = (rest, divisor % rest);
    }
    from.abs_diff(to).is_multiple_of(divisor)
}

/// Deletes at most `limit` expired keys, oldest first, and returns their number. Each sweep resumes
/// where the last one ended, so that it skips the tombstones.
pub(crate) fn sweep<T: WriteTables>(s: &mut ApplyContext<'_, T>, limit: usize) -> Result<u32, TableError> {
    let before_ms = s.now.saturating_sub(RETENTION_MS);
    let cursor = s.tables.get(Table::IdempotencyIndex, CURSOR)?;
    // Every id sorts after a zero byte, and the cursor's own row before it.
    let start = cursor.as_deref().unwrap_or(&[0]);
    let mut deleted = 0;
    let mut last = None;
    for (key, digest) in s.tables.scan(Table::IdempotencyIndex, start, b"", limit)? {
        let id = MessageId::from_slice(&key)
            .map_err(|e| TableError { table: Table::IdempotencyIndex, reason: e.to_string() })?;
        if id.time_ms() >= before_ms {
            break;
        }
        s.tables.delete(Table::Idempotency, &digest);
        s.tables.delete(Table::IdempotencyIndex, &key);
        deleted += 1;
        last = Some(key);
    }
    if let Some(last) = last {
        s.tables.put(Table::IdempotencyIndex, CURSOR, &last);
    }
    Ok(deleted)
}
