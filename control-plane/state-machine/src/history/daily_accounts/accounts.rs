//! The changes to the accounts of the open day.
use super::DailyAccounts;
use crate::{
    records::{decode, get, put},
    step::ApplyContext,
    tables::{Table, TableError, WriteTables},
};
use bytes::Bytes;
use sealane_records::v1::{self, BookAccount, recipient_record::State};
use sealane_types::MessageId;

/// A way in which recipients enter or leave the queue.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Flow {
    Accepted,
    /// Accepted from a backup.
    Restored,
    Delivered,
    Bounced,
    Deleted,
    /// Deleted by the relay, whose client got no positive reply.
    Withdrawn,
}

impl DailyAccounts {
    /// Returns the account of a message's holder, which is then the one in the clock record.
    fn account(&mut self, t: &mut impl WriteTables, m: &v1::MessageRecord) -> Result<&mut BookAccount, TableError> {
        let holder = m.account_key();
        if self.open.holder != *holder {
            self.put_back(t);
            self.open.account = get(t, Table::Account, holder)?;
            self.open.holder = Bytes::copy_from_slice(holder);
        }
        Ok(self.open.account.get_or_insert_default())
    }

    /// Moves the account in the clock record to its row.
    pub(super) fn put_back(&mut self, t: &mut impl WriteTables) {
        let holder = std::mem::take(&mut self.open.holder);
        if let Some(account) = self.open.account.take() {
            put(t, Table::Account, &holder, &account);
        }
    }

    /// Whether the message is older than the daily accounts, and the recount has yet to reach it. It is then
    /// not part of `waiting_after`.
    fn awaits_recount(&self, id: MessageId, m: &v1::MessageRecord) -> bool {
        let from = self.open.recount_from.as_deref();
        m.log_index < self.open.opened_index && from.is_some_and(|from| from <= id.as_bytes().as_slice())
    }
}

fn add(counter: &mut u64, amount: u64) {
    *counter = counter.saturating_add(amount);
}

fn subtract(counter: &mut u64, amount: u64) {
    *counter = counter.saturating_sub(amount);
}

pub(super) fn add_waiting(account: &mut BookAccount, m: &v1::MessageRecord) {
    add(&mut account.waiting_after, m.open_recipients.into());
    add(&mut account.waiting_messages, 1);
    add(&mut account.waiting_bytes, m.size);
}

/// Counts `recipients` of a message under `flow`.
pub(crate) fn count<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    m: &v1::MessageRecord,
    flow: Flow,
    recipients: usize,
) -> Result<(), TableError> {
    let Some(accounts) = &mut s.accounts else {
        return Ok(());
    };
    let a = accounts.account(s.tables, m)?;
    let (counter, part) = match flow {
        Flow::Accepted => (&mut a.accepted, None),
        Flow::Restored => (&mut a.accepted, Some(&mut a.restored)),
        Flow::Delivered => (&mut a.delivered, None),
        Flow::Bounced => (&mut a.bounced, None),
        Flow::Deleted => (&mut a.deleted, None),
        Flow::Withdrawn => (&mut a.deleted, Some(&mut a.withdrawn)),
    };
    add(counter, recipients as u64);
    if let Some(part) = part {
        add(part, recipients as u64);
    }
    Ok(())
}

/// Counts the final results among the recipients whose results have just been recorded.
pub(crate) fn count_results<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    m: &v1::MessageRecord,
    recorded: &[(u32, v1::RecipientRecord)],
) -> Result<(), TableError> {
    for (_, recipient) in recorded {
        match recipient.state() {
            State::Delivered => count(s, m, Flow::Delivered, 1)?,
            State::Failed | State::Expired => count(s, m, Flow::Bounced, 1)?,
            State::Waiting | State::Leased | State::Held | State::Unspecified => {}
        }
    }
    Ok(())
}

/// Counts the open recipients of a new message record as waiting.
pub(crate) fn enter_queue<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    m: &v1::MessageRecord,
) -> Result<(), TableError> {
    if let Some(accounts) = &mut s.accounts {
        add_waiting(accounts.account(s.tables, m)?, m);
    }
    Ok(())
}

/// Counts further `recipients` of a queued message as accepted and waiting. No message that can get
/// them is older than the daily accounts, so none awaits the recount.
pub(crate) fn grow_in_queue<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    m: &v1::MessageRecord,
    recipients: u32,
) -> Result<(), TableError> {
    if let Some(accounts) = &mut s.accounts {
        add(&mut accounts.account(s.tables, m)?.waiting_after, recipients.into());
    }
    count(s, m, Flow::Accepted, recipients as usize)
}

/// Notes that `m` takes the place of a record that had `open_before` open recipients.
pub(crate) fn shrink_in_queue<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::MessageRecord,
    open_before: u32,
) -> Result<(), TableError> {
    let gone = u64::from(open_before.saturating_sub(m.open_recipients));
    let Some(accounts) = s.accounts.as_mut().filter(|_| gone > 0) else {
        return Ok(());
    };
    if accounts.awaits_recount(id, m) {
        // They were waiting when the daily accounts began, and the recount will not find them.
        add(&mut accounts.account(s.tables, m)?.waiting_before, gone);
    } else {
        subtract(&mut accounts.account(s.tables, m)?.waiting_after, gone);
    }
    Ok(())
}

/// Notes that the record `m` is deleted, with the open recipients that it still has.
pub(crate) fn leave_queue<T: WriteTables>(
    s: &mut ApplyContext<'_, T>,
    id: MessageId,
    m: &v1::MessageRecord,
) -> Result<(), TableError> {
    let Some(accounts) = &mut s.accounts else {
        return Ok(());
    };
    let awaits_recount = accounts.awaits_recount(id, m);
    let account = accounts.account(s.tables, m)?;
    if awaits_recount {
        add(&mut account.waiting_before, m.open_recipients.into());
    } else {
        subtract(&mut account.waiting_after, m.open_recipients.into());
        subtract(&mut account.waiting_messages, 1);
        subtract(&mut account.waiting_bytes, m.size);
    }
    Ok(())
}

/// Reads the next `limit` messages of the queue, and counts those that are older than the daily accounts as
/// waiting before the first day. Returns how many it has read.
pub(super) fn recount(t: &mut impl WriteTables, accounts: &mut DailyAccounts, limit: usize) -> Result<u32, TableError> {
    let Some(from) = accounts.open.recount_from.as_ref().filter(|_| limit > 0) else {
        return Ok(0);
    };
    let rows = t.scan(Table::Message, from, b"", limit)?;
    let read = rows.len();
    let last = rows.last().filter(|_| read == limit);
    accounts.open.recount_from = last.map(|(key, _)| [key.as_ref(), &[0]].concat().into());
    for (_, value) in rows {
        let m: v1::MessageRecord = decode(Table::Message, value)?;
        if m.log_index < accounts.open.opened_index {
            let account = accounts.account(t, &m)?;
            add(&mut account.waiting_before, m.open_recipients.into());
            add_waiting(account, &m);
        }
    }
    Ok(u32::try_from(read).unwrap_or(u32::MAX))
}
