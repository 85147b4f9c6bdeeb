//! The daily accounts of a shard: for each UTC day and each submitter, what became of its recipients.
//!
//! ```text
//!  handlers ──► ClockRecord.books ◄──another holder──► Table::Account ──day ends──► Table::ClosedDay
//!               the last account                       the open day                 400 days
//! ```
//!
//! Every account must balance:
//!
//! ```text
//!  waiting before + accepted = delivered + bounced + deleted + waiting after
//! ```
//!
//! The two sides have different sources. A handler counts a `Flow` where it decides an outcome.
//! What is waiting follows `open_recipients` of the stored message records, where these are written
//! and deleted. A recipient that left the queue without an outcome, or had two, upsets the balance.
//!
//! The account that was changed last is a field of the clock record, which the store keeps in
//! memory. An entry thus reads and writes a row only if its mail has another holder than the mail
//! before it, and its cost does not depend on the number of accounts.
mod accounts;
mod days;
mod reader;
pub(crate) mod restore;

pub(crate) use accounts::{Flow, count, count_results, enter_queue, grow_in_queue, leave_queue, shrink_in_queue};
pub use reader::{day, open_day, waiting};
pub use restore::Waiting;

use crate::{
    cluster_version::reached,
    step::ApplyContext,
    tables::{TableError, WriteTables},
};
use bytes::Bytes;
use sealane_records::{gates, v1};
use sealane_types::{GroupId, day_of};

/// The length of a day, in milliseconds.
/// The number of closed days that a shard keeps. It is a count and not an age, so that a clock that
/// jumps ahead deletes no more than one of them.
pub(crate) const KEPT_DAYS: u32 = 400;

/// A shard's daily accounts while an entry is applied.
#[derive(Debug)]
pub(crate) struct DailyAccounts {
    open: v1::OpenBooks,
}

impl DailyAccounts {
    pub(crate) fn new(open: v1::OpenBooks) -> Self {
        Self { open }
    }

    /// Returns the daily accounts as the clock record holds them.
    pub(crate) fn into_record(self) -> v1::OpenBooks {
        self.open
    }
}

/// Opens a shard's daily accounts if it has reached the cluster version for them. Sweeps count the messages
/// that are in its queue by then, because one entry could not read a long queue.
pub(crate) fn enable<T: WriteTables>(s: &mut ApplyContext<'_, T>) -> Result<(), TableError> {
    if s.accounts.is_some() || s.group == GroupId::META || reached(s.tables)? < gates::DAILY_ACCOUNTS {
        return Ok(());
    }
    let open = v1::OpenBooks {
        opened_index: s.index,
        day: day_of(s.now),
        recount_from: (s.clock.messages > 0).then(Bytes::new),
        ..Default::default()
    };
    days::begin(s.tables, s.now);
    s.accounts = Some(DailyAccounts::new(open));
    Ok(())
}

/// Closes the open day if the entry belongs to a later one. The first day stays open until the mail
/// that was waiting before it has been counted, and that of a backup until its accounts are restored.
pub(crate) fn follow_time<T: WriteTables>(s: &mut ApplyContext<'_, T>) -> Result<(), TableError> {
    if s.clock.awaits_rows {
        return Ok(());
    }
    let today = day_of(s.now);
    match &mut s.accounts {
        Some(accounts) if today > accounts.open.day && accounts.open.recount_from.is_none() => {
            days::close(s.tables, accounts, today)
        }
        _ => Ok(()),
    }
}

/// Does the daily accounts' part of a sweep, and returns the number of messages that it has read for them,
/// which is at most `limit`.
pub(crate) fn sweep<T: WriteTables>(s: &mut ApplyContext<'_, T>, limit: usize) -> Result<u32, TableError> {
    let Some(accounts) = &mut s.accounts else {
        return Ok(0);
    };
    days::return_from_future(s.tables, accounts, day_of(s.now))?;
    accounts::recount(s.tables, accounts, limit)
}
