//! Continuing the daily accounts of a backup.
use super::{DailyAccounts, accounts::add_waiting, days};
use crate::{
    records::put,
    step::ApplyContext,
    tables::{Table, TableError, WriteTables},
};
use sealane_records::v1::{self, BookAccount};
use sealane_types::day_of;
use std::collections::BTreeMap;

/// Replaces the accounts of a shard that has never had mail by the `open` ones of a backup, whose rows
/// follow.
pub(crate) fn adopt<T: WriteTables>(s: &mut ApplyContext<'_, T>, open: v1::OpenBooks) -> Result<(), TableError> {
    // Without mail there are no accounts, but there is a row for each day that has passed.
    for (key, _) in s.tables.scan(Table::ClosedDay, &[0], b"", usize::MAX)? {
        s.tables.delete(Table::ClosedDay, &key);
    }
    s.accounts = Some(DailyAccounts::new(open));
    Ok(())
}

/// Gives a shard that the backup's cluster did not have empty accounts for all earlier days. The
/// statements of those days would otherwise be refused for its sake.
pub(crate) fn backdate(t: &mut impl WriteTables) -> Result<(), TableError> {
    let kept = v1::KeptDays { opened_at_ms: 0, first_day: 0, ..days::kept(t)? };
    put(t, Table::ClosedDay, b"", &kept);
    Ok(())
}

/// Records that the daily accounts lack whatever happened in `period`.
pub(crate) fn note_unknown(t: &mut impl WriteTables, period: v1::UnknownPeriod) -> Result<(), TableError> {
    let mut kept = days::kept(t)?;
    let first_day = kept.first_day;
    kept.unknown.retain(|earlier| day_of(earlier.until_ms) >= first_day);
    kept.unknown.push(period);
    put(t, Table::ClosedDay, b"", &kept);
    Ok(())
}

/// The waiting mail of each holder, counted from the messages that a salvage has saved.
///
/// The stored accounts also count the lost messages, which would stay waiting for ever. With these
/// counts, the loss shows once, as a day that does not balance.
#[derive(Debug, Default)]
pub struct Waiting(BTreeMap<Vec<u8>, BookAccount>);

impl Waiting {
    /// Counts a message.
    pub fn add(&mut self, m: &v1::MessageRecord) {
        add_waiting(self.0.entry(m.account_key().to_vec()).or_default(), m);
    }

    /// Replaces what the open account of `holder` says about waiting mail.
    pub fn correct(&self, holder: &[u8], account: &mut BookAccount) {
        let counted = self.0.get(holder).copied().unwrap_or_default();
        account.waiting_after = counted.waiting_after;
        account.waiting_messages = counted.waiting_messages;
        account.waiting_bytes = counted.waiting_bytes;
    }
}
