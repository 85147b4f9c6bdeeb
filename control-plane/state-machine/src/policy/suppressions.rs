//! The suppression lists: for each submitter, the addresses to which its mail is refused. Whoever
//! proposes a command has made its addresses canonical.
//!
//! | key | value |
//! |---|---|
//! | 0, 0 | `SuppressionCount` of all lists |
//! | 0, 1, submitter | `SuppressionCount` of its list, unless that is empty |
//! | 0, 2, shard (u32 BE) | the last `FeedPosition` that the shard has fed |
//! | submitter, 0, address | `Suppression` |
use crate::{
    records::{decode, get, prefix_end, put},
    step::{ApplyContext, audit, refused},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use sealane_records::v1::{
    self, Suppression, command_reply::Result as Answer, suppression::Reason, suppression_op::Change,
};

const TABLE: Table = Table::Suppression;
/// Maximum number of entries in one submitter's list. A full list takes no further address, because
/// evicting one would resume mail to somebody who has complained.
pub const MAX_ENTRIES_PER_LIST: u64 = 500_000;
/// Maximum number of entries in all lists together.
pub const MAX_ENTRIES: u64 = 5_000_000;
/// Maximum bytes of a submitter's name and an address together.
const MAX_KEY_BYTES: usize = 1024;

/// A key that lies before every entry, and behind all other rows.
pub const FIRST_ENTRY_KEY: &[u8] = &[1];
const TOTAL_KEY: &[u8] = &[0, 0];
const COUNTS: &[u8] = &[0, 1];
const POSITIONS: &[u8] = &[0, 2];

fn entry_key(submitter: &str, address: &str) -> Vec<u8> {
    [submitter.as_bytes(), &[0], address.as_bytes()].concat()
}

fn position_key(shard: u32) -> Vec<u8> {
    [POSITIONS, shard.to_be_bytes().as_slice()].concat()
}

/// Returns whether the row with this key is the position of a shard.
pub(crate) fn is_position_key(key: &[u8]) -> bool {
    key.starts_with(POSITIONS)
}

fn count_key(submitter: &str) -> Vec<u8> {
    [COUNTS, submitter.as_bytes()].concat()
}

/// Returns the submitter's entry for a canonical address.
pub fn entry(t: &impl ReadTables, submitter: &str, address: &str) -> Result<Option<Suppression>, TableError> {
    if !is_valid_key(submitter, address) {
        return Ok(None);
    }
    get(t, TABLE, &entry_key(submitter, address))
}

/// Returns the names of the submitters whose lists have entries, in order.
pub fn submitters(t: &impl ReadTables) -> Result<Vec<String>, TableError> {
    let rows = t.scan(TABLE, COUNTS, POSITIONS, usize::MAX)?;
    let names = rows.iter().filter_map(|(key, _)| key.strip_prefix(COUNTS));
    Ok(names.map(|n| String::from_utf8_lossy(n).into_owned()).collect())
}

/// Returns the sizes of the lists that have entries, and their limits.
pub fn usage(t: &impl ReadTables) -> Result<v1::SuppressionUsage, TableError> {
    let mut lists = Vec::new();
    for submitter in submitters(t)? {
        let entries = count(t, &count_key(&submitter))?;
        lists.push(v1::SuppressionListSize { submitter, entries });
    }
    Ok(v1::SuppressionUsage { lists, max_entries_per_list: MAX_ENTRIES_PER_LIST, max_entries: MAX_ENTRIES })
}

/// Returns up to `limit` entries of a submitter that [`submitters`] names, in the order of their
/// addresses, beginning behind `after`.
pub fn entries(
    t: &impl ReadTables,
    submitter: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<Suppression>, TableError> {
    let mut start = entry_key(submitter, after);
    start.push(0);
    let end = prefix_end(&entry_key(submitter, ""));
    let rows = t.scan(TABLE, &start, &end, limit)?;
    rows.into_iter().map(|(_, v)| decode(TABLE, v)).collect()
}

/// What becomes of an entry that the list has already.
#[derive(Debug, Clone, Copy)]
enum Existing {
    Replaced,
    /// It stays, unless a complaint can take the place of another reason.
    Kept,
}

/// Applies a change, and replies with the number of entries that it changed and dropped. The audit
/// record omits the addresses, because `message forget` cannot reach it.
pub(crate) fn apply<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::SuppressionOp) -> Result<Answer, TableError> {
    let mut done = v1::SuppressionsChanged::default();
    let (action, entries) = match &o.change {
        Some(Change::Add(list)) => ("suppression.add", &list.entries),
        Some(Change::Remove(list)) => ("suppression.remove", &list.entries),
        Some(Change::Restore(list)) => ("suppression.restore", &list.entries),
        Some(Change::Feed(fed)) => return feed(s, fed),
        None => return Ok(refused("suppression.change", "missing or unknown")),
    };
    if entries.len() > Suppression::MAX_BATCH {
        return Ok(refused("suppression.entries", "too many"));
    }
    for entry in entries {
        match o.change {
            Some(Change::Remove(_)) => remove(s.tables, entry, &mut done)?,
            Some(Change::Restore(_)) => add(s.tables, entry, Existing::Kept, &mut done)?,
            _ => add(s.tables, entry, Existing::Replaced, &mut done)?,
        }
    }
    if done.changed > 0 && !o.actor.is_empty() {
        let mut names: Vec<&str> = entries.iter().map(|e| e.submitter.as_str()).collect();
        names.dedup();
        let detail = match names.as_slice() {
            [name] => format!("Submitter/{name}, entries: {}", done.changed),
            _ => format!("entries: {}", done.changed),
        };
        audit(s, &o.actor, action, &detail);
    }
    Ok(Answer::Suppressions(done))
}

/// Adds the entries that lie behind the shard's last position. A new leader feeds some events again,
/// and must not bring back an entry that has been removed since.
fn feed<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: &v1::SuppressionFeed) -> Result<Answer, TableError> {
    if o.entries.len() > Suppression::MAX_BATCH {
        return Ok(refused("suppression.feed.entries", "too many"));
    }
    let key = position_key(o.shard);
    let mut last: v1::FeedPosition = get(s.tables, TABLE, &key)?.unwrap_or_default();
    let mut done = v1::SuppressionsChanged::default();
    for fed in &o.entries {
        if let (Some(at), Some(entry)) = (fed.position, &fed.entry)
            && (at.sequence, at.recipient) > (last.sequence, last.recipient)
        {
            add(s.tables, entry, Existing::Kept, &mut done)?;
            last = at;
        }
    }
    put(s.tables, TABLE, &key, &last);
    Ok(Answer::Suppressions(done))
}

/// Makes the shard's events after number `sequence` count as not fed.
pub(crate) fn rewind(t: &mut impl WriteTables, shard: u32, sequence: u64) -> Result<(), TableError> {
    let key = position_key(shard);
    if get::<v1::FeedPosition>(t, TABLE, &key)?.is_some_and(|fed| fed.sequence > sequence) {
        let position = v1::FeedPosition { sequence, recipient: u32::MAX };
        put(t, TABLE, &key, &position);
    }
    Ok(())
}

fn is_valid_key(submitter: &str, address: &str) -> bool {
    let is_name = |text: &str| !text.is_empty() && !text.contains('\0');
    is_name(submitter) && is_name(address) && submitter.len() + address.len() <= MAX_KEY_BYTES
}

fn add(
    t: &mut impl WriteTables,
    new: &Suppression,
    existing: Existing,
    done: &mut v1::SuppressionsChanged,
) -> Result<(), TableError> {
    let is_valid = is_valid_key(&new.submitter, &new.address)
        && new.detail.len() <= Suppression::MAX_DETAIL_BYTES
        && matches!(new.message.len(), 0 | 16);
    if !is_valid {
        done.dropped += 1;
        return Ok(());
    }
    match (entry(t, &new.submitter, &new.address)?, existing) {
        (Some(_), Existing::Replaced) => {}
        (Some(old), Existing::Kept) => {
            if new.reason() != Reason::Complaint || old.reason() == Reason::Complaint {
                return Ok(());
            }
        }
        (None, _) => {
            let key = count_key(&new.submitter);
            let own = count(t, &key)?;
            let total = count(t, TOTAL_KEY)?;
            if own >= MAX_ENTRIES_PER_LIST || total >= MAX_ENTRIES {
                done.dropped += 1;
                return Ok(());
            }
            set_count(t, &key, own + 1);
            set_count(t, TOTAL_KEY, total + 1);
        }
    }
    put(t, TABLE, &entry_key(&new.submitter, &new.address), new);
    done.changed += 1;
    Ok(())
}

fn remove(t: &mut impl WriteTables, old: &Suppression, done: &mut v1::SuppressionsChanged) -> Result<(), TableError> {
    if entry(t, &old.submitter, &old.address)?.is_none() {
        return Ok(());
    }
    t.delete(TABLE, &entry_key(&old.submitter, &old.address));
    for key in [count_key(&old.submitter), TOTAL_KEY.to_vec()] {
        let entries = count(t, &key)?.saturating_sub(1);
        set_count(t, &key, entries);
    }
    done.changed += 1;
    Ok(())
}

fn count(t: &impl ReadTables, key: &[u8]) -> Result<u64, TableError> {
    let record: Option<v1::SuppressionCount> = get(t, TABLE, key)?;
    Ok(record.map_or(0, |count| count.entries))
}

fn set_count(t: &mut impl WriteTables, key: &[u8], entries: u64) {
    if entries == 0 {
        t.delete(TABLE, key);
    } else {
        put(t, TABLE, key, &v1::SuppressionCount { entries });
    }
}
