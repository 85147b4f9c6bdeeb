//! Reading the daily accounts. Entries may be applied meanwhile. Each account is one record and so is
//! consistent in itself, but the open accounts of two holders may be from different moments.
use super::days;
use crate::{
    records::{clock, decode, get},
    tables::{ReadTables, Table, TableError},
};
use bytes::Bytes;
use sealane_records::v1::{self, BookAccount, shard_day::State};
use sealane_types::day_of;
use std::collections::BTreeMap;

type Accounts = Vec<(Bytes, BookAccount)>;

fn open_books(t: &impl ReadTables) -> Result<Option<v1::OpenBooks>, TableError> {
    Ok(clock(t)?.books)
}

/// Returns the day under which a shard counts mail now, or `None` if it keeps no daily accounts yet.
pub fn open_day(t: &impl ReadTables) -> Result<Option<u32>, TableError> {
    Ok(open_books(t)?.map(|open| open.day))
}

/// Returns the open account of a submitter, of which the caller wants the waiting mail.
pub fn waiting(t: &impl ReadTables, submitter: &str) -> Result<BookAccount, TableError> {
    let account = match open_books(t)? {
        Some(open) if open.holder == *submitter.as_bytes() => open.account,
        _ => get(t, Table::Account, submitter.as_bytes())?,
    };
    Ok(account.unwrap_or_default())
}

/// Returns a shard's accounts for `day`, in the order of their holders. The caller fills in the
/// shard's number.
pub fn day(t: &impl ReadTables, day: u32) -> Result<v1::ShardDay, TableError> {
    loop {
        let Some(open) = open_books(t)? else {
            return Ok(v1::ShardDay { state: State::NotBegun.into(), ..Default::default() });
        };
        let kept = days::kept(t)?;
        let (state, accounts) = if clock(t)?.awaits_rows {
            (State::Restoring, Vec::new())
        } else if day < kept.first_day {
            (State::NotKept, Vec::new())
        } else if open.recount_from.is_some() {
            (State::Recounting, Vec::new())
        } else {
            kept_day(t, &open, day)?
        };
        // If a day was closed meanwhile, some of the rows belong to the next one.
        if open_day(t)? != Some(open.day) {
            continue;
        }
        let held = |(holder, account): (Bytes, BookAccount)| v1::HeldAccount { holder, account: Some(account) };
        let overlaps = |p: &v1::UnknownPeriod| (day_of(p.from_ms)..=day_of(p.until_ms)).contains(&day);
        return Ok(v1::ShardDay {
            shard: 0,
            unknown: kept.unknown.into_iter().filter(overlaps).collect(),
            state: state.into(),
            accounts: accounts.into_iter().map(held).collect(),
            first_day: kept.first_day,
            opened_at_ms: kept.opened_at_ms,
        });
    }
}

fn kept_day(t: &impl ReadTables, open: &v1::OpenBooks, day: u32) -> Result<(State, Accounts), TableError> {
    let next_closed = days::next_closed(t, day)?;
    if next_closed == Some(day) {
        return Ok((State::Closed, days::accounts(t, day)?));
    }
    if day == open.day {
        return Ok((State::Open, open_accounts(t, open)?));
    }
    // The shard has applied no entry on that day, so the same mail was waiting throughout.
    let (state, nearest) = match next_closed.filter(|next| *next < open.day) {
        Some(next) => (State::Closed, days::accounts(t, next)?),
        None if day < open.day => (State::Closed, open_accounts(t, open)?),
        None => (State::Open, open_accounts(t, open)?),
    };
    let idle = nearest.into_iter().filter_map(|(holder, account)| {
        let waiting = match state {
            State::Open => account.waiting_after,
            _ => account.waiting_before,
        };
        let idle = BookAccount { waiting_before: waiting, waiting_after: waiting, ..Default::default() };
        (waiting > 0).then_some((holder, idle))
    });
    Ok((state, idle.collect()))
}

fn open_accounts(t: &impl ReadTables, open: &v1::OpenBooks) -> Result<Accounts, TableError> {
    let mut accounts: BTreeMap<Bytes, BookAccount> = BTreeMap::new();
    for (holder, value) in t.scan(Table::Account, b"", b"", usize::MAX)? {
        accounts.insert(holder, decode(Table::Account, value)?);
    }
    accounts.extend(open.account.map(|account| (open.holder.clone(), account)));
    Ok(accounts.into_iter().collect())
}
