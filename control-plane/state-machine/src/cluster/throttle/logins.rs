//! Login throttling: how long a login attempt waits before its password is checked. No account is
//! ever locked out; password guessing is only slowed down.
//!
//! - Per user name and network: after three failures, attempts are serialised, with a pause that
//!   grows to 16 s.
//! - Per network: after twenty failures with any names, attempts are serialised one second apart.
//! - Per user name: after twenty failures from anywhere, each attempt waits four seconds. These
//!   waits run in parallel, so that attackers cannot fill a queue in front of the real user.
//!
//! The last two rules do not apply to a user at a network from which that user has logged in
//! before.
use super::{Change, RecordKind, ThrottleRecords, Verdict};
use crate::tables::{ReadTables, TableError};
use sealane_records::v1::{LoginStep, ThrottleRecord, login_step::Step};
use sealane_types::{DAY_MS, MAX_LOGIN_WAIT_MS};

/// Time without a further failure after which failures are forgotten, in milliseconds.
const FAILURE_RETENTION_MS: u64 = 3_600_000;
/// How long a network stays known for a user after the last recorded successful login, in
/// milliseconds.
const KNOWN_NETWORK_MS: u64 = 8 * DAY_MS;
/// Number of failures before throttling begins for one name at one network. `FREE_OF_MANY` is the
/// same for a whole network, or for a name across all networks.
const FREE: u32 = 3;
const FREE_OF_MANY: u32 = 20;
const MAX_PAUSE_MS: u64 = 16_000;
const PAUSE_OF_NETWORK: u64 = 1_000;
const WAIT_OF_NAME: u64 = 4_000;

pub(super) fn judge<T: ReadTables>(memory: &ThrottleRecords<'_, T>, step: &LoginStep) -> Result<Verdict, TableError> {
    let pair = [&step.network[..], &step.name[..]].concat();
    match step.step() {
        Step::Begins => begins(memory, step, pair),
        Step::Failed => Ok((0, failed(memory, step, pair)?)),
        Step::Succeeded => Ok((0, succeeded(memory, pair)?)),
    }
}

/// Returns the milliseconds until the next attempt may proceed. A wait longer than any pause can
/// explain comes from a wrong clock, and is ignored.
fn left(record: &ThrottleRecord, now: u64) -> u64 {
    let left = record.next_ms.saturating_sub(now);
    if left > MAX_LOGIN_WAIT_MS + MAX_PAUSE_MS {
        return 0;
    }
    left
}

/// Queues this attempt, so that the next one may proceed `pause` milliseconds after it.
fn queue(kind: RecordKind, key: &[u8], mut record: ThrottleRecord, now: u64, pause: u64) -> Change {
    record.next_ms = now + left(&record, now) + pause;
    record.until_ms = record.until_ms.max(record.next_ms);
    (kind, key.to_vec(), Some(record))
}

fn begins<T: ReadTables>(
    memory: &ThrottleRecords<'_, T>,
    step: &LoginStep,
    pair: Vec<u8>,
) -> Result<Verdict, TableError> {
    let now = memory.now;
    let mut wait = 0;
    let mut changes = Vec::new();
    if let Some(own) = memory.get(RecordKind::Pair, &pair)? {
        wait = left(&own, now);
        if let Some(more) = own.failures.checked_sub(FREE) {
            let pause = MAX_PAUSE_MS.min(1_000 << more.min(10));
            changes.push(queue(RecordKind::Pair, &pair, own, now, pause));
        }
    }
    if memory.get(RecordKind::KnownPair, &pair)?.is_none() {
        let others = memory.get(RecordKind::Network, &step.network)?;
        if let Some(others) = others.filter(|r| r.failures >= FREE_OF_MANY) {
            wait = wait.max(left(&others, now));
            let pause = PAUSE_OF_NETWORK;
            changes.push(queue(RecordKind::Network, &step.network, others, now, pause));
        }
        let anywhere = memory.get(RecordKind::Name, &step.name)?;
        if anywhere.is_some_and(|r| r.failures >= FREE_OF_MANY) {
            wait = wait.max(WAIT_OF_NAME);
        }
    }
    if wait > MAX_LOGIN_WAIT_MS {
        // The wait is so long that the attempt is rejected, so it must not take a turn in the
        // queue.
        changes.clear();
    }
    Ok((wait, changes))
}

fn failed<T: ReadTables>(
    memory: &ThrottleRecords<'_, T>,
    step: &LoginStep,
    pair: Vec<u8>,
) -> Result<Vec<Change>, TableError> {
    let keys = [
        (RecordKind::Pair, pair),
        (RecordKind::Network, step.network.to_vec()),
        (RecordKind::Name, step.name.to_vec()),
    ];
    let one_more = |(kind, key): (RecordKind, Vec<u8>)| {
        let mut record = memory.get(kind, &key)?.unwrap_or_default();
        record.failures = record.failures.saturating_add(1);
        record.until_ms = memory.now.saturating_add(FAILURE_RETENTION_MS);
        Ok((kind, key, Some(record)))
    };
    keys.into_iter().map(one_more).collect()
}

fn succeeded<T: ReadTables>(memory: &ThrottleRecords<'_, T>, pair: Vec<u8>) -> Result<Vec<Change>, TableError> {
    let mut changes = Vec::new();
    if memory.get(RecordKind::Pair, &pair)?.is_some() {
        changes.push((RecordKind::Pair, pair.clone(), None));
    }
    let known = memory.get(RecordKind::KnownPair, &pair)?;
    let until_ms = memory.now.saturating_add(KNOWN_NETWORK_MS);
    if known.is_none_or(|r| r.until_ms + DAY_MS <= until_ms) {
        let record = ThrottleRecord { until_ms, ..Default::default() };
        changes.push((RecordKind::KnownPair, pair, Some(record)));
    }
    Ok(changes)
}
