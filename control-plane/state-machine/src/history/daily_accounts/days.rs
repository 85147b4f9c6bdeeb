//! Closing a day, and deleting the oldest.
//!
//! The keys of [`Table::ClosedDay`]:
//!
//! | key | value |
//! |---|---|
//! | empty | `KeptDays` |
//! | day (u32 BE) | empty: the day is closed |
//! | day, holder | `BookAccount` |
//!
//! A closed day is never opened again, whatever the clocks do. A day on which the shard applied no
//! entry has no rows.
use super::{DailyAccounts, KEPT_DAYS};
use crate::{
    records::{decode, get, prefix_end, put},
    tables::{ReadTables, Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_records::v1::{self, BookAccount};
use sealane_types::day_of;

const TABLE: Table = Table::ClosedDay;

pub(super) fn kept(t: &impl ReadTables) -> Result<v1::KeptDays, TableError> {
    Ok(get(t, TABLE, b"")?.unwrap_or_default())
}

/// Records when the daily accounts began.
pub(super) fn begin(t: &mut impl WriteTables, now_ms: u64) {
    let kept = v1::KeptDays { opened_at_ms: now_ms, first_day: day_of(now_ms), ..Default::default() };
    put(t, TABLE, b"", &kept);
}

fn is_closed(t: &impl ReadTables, day: u32) -> Result<bool, TableError> {
    Ok(t.get(TABLE, &day.to_be_bytes())?.is_some())
}

/// Returns the first closed day that is not before `day`.
pub(super) fn next_closed(t: &impl ReadTables, day: u32) -> Result<Option<u32>, TableError> {
    let rows = t.scan(TABLE, &day.to_be_bytes(), b"", 1)?;
    let day = rows.first().and_then(|(key, _)| key.first_chunk::<4>());
    Ok(day.map(|day| u32::from_be_bytes(*day)))
}

fn rows(t: &impl ReadTables, day: u32) -> Result<Vec<(Bytes, Bytes)>, TableError> {
    let prefix = day.to_be_bytes();
    t.scan(TABLE, &prefix, &prefix_end(&prefix), usize::MAX)
}

/// Returns the accounts of a closed day, by holder.
pub(super) fn accounts(t: &impl ReadTables, day: u32) -> Result<Vec<(Bytes, BookAccount)>, TableError> {
    let of_holders = rows(t, day)?.into_iter().filter(|(key, _)| key.len() > 4);
    let account = |(key, value): (Bytes, Bytes)| Ok((key.slice(4..), decode(TABLE, value)?));
    of_holders.map(account).collect()
}

/// Returns an account as the next day begins with it, or `None` if nothing is waiting.
fn carried_over(account: &BookAccount) -> Option<BookAccount> {
    (account.waiting_after > 0).then_some(BookAccount {
        waiting_before: account.waiting_after,
        waiting_after: account.waiting_after,
        waiting_messages: account.waiting_messages,
        waiting_bytes: account.waiting_bytes,
        ..Default::default()
    })
}

/// Closes the open day, and opens `today`. This reads and writes every account that has had mail
/// on that day.
pub(super) fn close(t: &mut impl WriteTables, accounts: &mut DailyAccounts, today: u32) -> Result<(), TableError> {
    accounts.put_back(t);
    let prefix = accounts.open.day.to_be_bytes();
    t.put(TABLE, &prefix, b"");
    for (holder, value) in t.scan(Table::Account, b"", b"", usize::MAX)? {
        t.put(TABLE, &[&prefix[..], &holder[..]].concat(), &value);
        let account: BookAccount = decode(Table::Account, value)?;
        match carried_over(&account) {
            Some(next) => put(t, Table::Account, &holder, &next),
            None => t.delete(Table::Account, &holder),
        }
    }
    accounts.open.day = today;
    // A clock that was ahead may have closed this day already.
    while accounts.open.day < u32::MAX && is_closed(t, accounts.open.day)? {
        accounts.open.day += 1;
    }
    let mut kept = kept(t)?;
    if kept.closed_days < KEPT_DAYS {
        kept.closed_days += 1;
    } else if let Some(oldest) = next_closed(t, 0)? {
        for (key, _) in rows(t, oldest)? {
            t.delete(TABLE, &key);
        }
        kept.first_day = oldest.saturating_add(1);
    }
    put(t, TABLE, b"", &kept);
    Ok(())
}

/// Gives the open day today's date after a clock that was days ahead has been corrected, or
/// tomorrow's if the jump has closed today. A clock that is behind finds both days closed, or
/// before the first one, and changes nothing.
pub(super) fn return_from_future(
    t: &impl ReadTables,
    accounts: &mut DailyAccounts,
    today: u32,
) -> Result<(), TableError> {
    let tomorrow = today.saturating_add(1);
    if tomorrow >= accounts.open.day || today < kept(t)?.first_day {
        return Ok(());
    }
    for day in [today, tomorrow] {
        if !is_closed(t, day)? {
            accounts.open.day = day;
            break;
        }
    }
    Ok(())
}
