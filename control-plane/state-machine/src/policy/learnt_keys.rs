//! The certificates that relays have learnt from partners' signed mail: one for each address and Protection
//! document. Whoever proposes a command has validated the certificate, and made its address canonical.
//!
//! | key | value |
//! |---|---|
//! | bucket (u16 BE), address, 0, domain | `LearntKey` |
//!
//! The bucket is twelve bits of a hash of the address, and has a fixed number of rows. That bounds the table, and
//! the work of finding a row to evict, without a counter or an index.
use crate::{
    records::{decode, get, prefix_end, put},
    step::{ApplyContext, audit, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use prost::Message;
use sealane_evidence::sha256;
use sealane_records::v1::{self, LearntKey, command_reply::Result as Answer, learnt_key::State, learnt_key_op::Change};
use sealane_types::DAY_MS;
use std::cmp::Reverse;

const TABLE: Table = Table::LearntKey;
pub const BUCKETS: u16 = 4096;
const ROWS_PER_BUCKET: usize = 64;
const MAX_ROW_BYTES: usize = 20 << 10;
/// How long after its last use an entry is safe from eviction.
const IN_USE_MS: u64 = 400 * DAY_MS;
/// How often a use is recorded.
const USE_INTERVAL_MS: u64 = 30 * DAY_MS;

pub(crate) fn bucket(address: &str) -> [u8; 2] {
    let [high, low, ..] = sha256(address.as_bytes());
    (u16::from_be_bytes([high, low]) % BUCKETS).to_be_bytes()
}

fn address_key(address: &str) -> Vec<u8> {
    [&bucket(address), address.as_bytes(), &[0]].concat()
}

fn row_key(entry: &LearntKey) -> Vec<u8> {
    [&address_key(&entry.address), entry.domain.as_bytes()].concat()
}

fn rows(t: &impl ReadTables, start: &[u8], end: &[u8]) -> Result<Vec<LearntKey>, TableError> {
    let rows = t.scan(TABLE, start, end, usize::MAX)?;
    rows.into_iter().map(|(_, value)| decode(TABLE, value)).collect()
}

/// Returns the stored entry with the domain and the address of `wanted`.
pub fn entry(t: &impl ReadTables, wanted: &LearntKey) -> Result<Option<LearntKey>, TableError> {
    get(t, TABLE, &row_key(wanted))
}

/// Returns the entries of all domains for an address.
pub fn of_address(t: &impl ReadTables, address: &str) -> Result<Vec<LearntKey>, TableError> {
    let start = address_key(address);
    rows(t, &start, &prefix_end(&start))
}

/// Returns the entries in one of the [`BUCKETS`].
pub fn of_bucket(t: &impl ReadTables, bucket: u16) -> Result<Vec<LearntKey>, TableError> {
    rows(t, &bucket.to_be_bytes(), &bucket.saturating_add(1).to_be_bytes())
}

/// Whether a use of `entry` at `now_ms` is to be recorded.
pub fn is_use_due(entry: &LearntKey, now_ms: u64) -> bool {
    entry.used_at_ms == 0 || now_ms >= entry.used_at_ms.saturating_add(USE_INTERVAL_MS)
}

/// What learning a certificate changes.
#[derive(Debug)]
pub struct Learning {
    row: LearntKey,
    evicted: Option<LearntKey>,
}

/// Returns what `new` would change at `now_ms`, if anything. Anybody can replay a signed message, so only a
/// strictly newer certificate replaces the stored one, also if that is revoked or blocked.
pub fn learning(t: &impl ReadTables, new: &LearntKey, now_ms: u64) -> Result<Option<Learning>, TableError> {
    let is_name = |text: &str| !text.is_empty() && !text.contains('\0');
    if !is_name(&new.address) || !is_name(&new.domain) || new.encoded_len() > MAX_ROW_BYTES {
        return Ok(None);
    }
    let learnt = |used_at_ms| LearntKey { learnt_at_ms: now_ms, used_at_ms, ..new.clone() };
    let (row, evicted) = match (entry(t, new)?, new.state()) {
        (Some(old), State::Revoked) if old.fingerprint == new.fingerprint && old.state() == State::Usable => {
            (ended(old, State::Revoked), None)
        }
        (Some(old), State::Usable) if (new.not_before_ms, new.not_after_ms) > (old.not_before_ms, old.not_after_ms) => {
            (learnt(old.used_at_ms), None)
        }
        (None, State::Usable) => {
            let others = of_bucket(t, u16::from_be_bytes(bucket(&new.address)))?;
            match victim(&others, now_ms) {
                _ if others.len() < ROWS_PER_BUCKET => (learnt(0), None),
                Some(victim) => (learnt(0), Some(victim.clone())),
                None => return Ok(None),
            }
        }
        _ => return Ok(None),
    };
    Ok(Some(Learning { row, evicted }))
}

fn ended(entry: LearntKey, state: State) -> LearntKey {
    LearntKey { state: state.into(), chain: Vec::new(), ..entry }
}

/// Chooses the entry that leaves a full bucket. It is neither in use nor blocked. One that has expired goes first,
/// and then the oldest of the partner that has the most, so that a flood of signers evicts its own.
fn victim(bucket: &[LearntKey], now_ms: u64) -> Option<&LearntKey> {
    fn partner(entry: &LearntKey) -> &str {
        entry.address.rsplit('@').next().unwrap_or_default()
    }
    let is_in_use = |entry: &LearntKey| entry.used_at_ms > 0 && now_ms < entry.used_at_ms.saturating_add(IN_USE_MS);
    let spare = || bucket.iter().filter(|entry| !is_in_use(entry) && entry.state() != State::Blocked);
    spare().min_by_key(|entry| {
        let share = spare().filter(|other| partner(other) == partner(entry)).count();
        (entry.not_after_ms >= now_ms, Reverse(share), entry.learnt_at_ms)
    })
}

/// Applies a change, and replies with the number of entries that it has changed. The audit record omits the
/// address, because `message forget` cannot reach it.
pub(crate) fn apply<T: WriteTables>(s: &mut ApplyContext<'_, T>, op: v1::LearntKeyOp) -> Result<Answer, TableError> {
    let mut changed = 0;
    let mut action = None;
    let mut redact = |t: &mut T, row: &LearntKey| {
        t.redact(TABLE, &row_key(row), &row.encode_to_vec());
        changed += 1;
    };
    match op.change {
        Some(Change::Learn(new)) => {
            if let Some(Learning { row, evicted }) = learning(s.tables, &new, s.now)? {
                evicted.inspect(|old| s.tables.delete(TABLE, &row_key(old)));
                redact(s.tables, &row);
            }
        }
        Some(Change::MarkUsed(used)) => {
            for wanted in used.keys.iter().take(LearntKey::MAX_BATCH) {
                if let Some(row) = entry(s.tables, wanted)?.filter(|row| is_use_due(row, s.now)) {
                    put(s.tables, TABLE, &row_key(&row), &LearntKey { used_at_ms: s.now.max(1), ..row });
                    changed += 1;
                }
            }
        }
        Some(Change::Block(block)) => {
            action = Some("keys.block");
            let lapse =
                LearntKey { domain: LearntKey::LAPSED.into(), address: block.address.clone(), ..Default::default() };
            if block.has_lapsed
                && let Some(Learning { row, evicted }) = learning(s.tables, &lapse, s.now)?
            {
                evicted.inspect(|old| s.tables.delete(TABLE, &row_key(old)));
                put(s.tables, TABLE, &row_key(&row), &row);
            }
            let is_named = |row: &LearntKey| block.fingerprint.is_empty() || block.fingerprint == row.fingerprint;
            for row in of_address(s.tables, &block.address)? {
                if row.state() != State::Blocked && is_named(&row) {
                    redact(s.tables, &ended(row, State::Blocked));
                }
            }
        }
        Some(Change::Forget(LearntKey { address, .. })) => {
            action = Some("keys.forget");
            for row in of_address(s.tables, &address)? {
                s.tables.delete(TABLE, &row_key(&row));
                changed += 1;
            }
        }
        None => return Ok(refused("learnt_key.change", "missing or unknown")),
    }
    if let Some(action) = action.filter(|_| changed > 0) {
        audit(s, &op.actor, action, &format!("learnt certificates: {changed}"));
    }
    Ok(Answer::Counted(v1::Counted { effective: changed, ..Default::default() }))
}
