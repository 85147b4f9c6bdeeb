//! Delay DSNs, and the record of the recipients for which one has been sent.
use crate::{
    queue::{message::enqueue, results::check_dsn},
    records::{get, put, recipient_key},
    step::{ApplyContext, HandlerResult, parse_id, refused},
    tables::{Table, WriteTables},
};
use sealane_records::v1::{self, command_reply::Result as Answer, recipient_record::State};
use sealane_types::MessageId;

/// Minimum age of a message before a delay DSN may be sent, in milliseconds. Most messages end
/// sooner, so they have no notice record that would need deleting.
pub const MIN_DELAY_DSN_AGE_MS: u64 = 600_000;

/// Returns whether the message is old enough for a delay DSN. This uses the group's time, which
/// never runs backwards, so the result never reverts.
fn is_old<T>(s: &ApplyContext<'_, T>, m: &v1::MessageRecord) -> bool {
    s.latest >= m.enqueued_at_ms.saturating_add(MIN_DELAY_DSN_AGE_MS)
}

/// Enqueues a delay DSN and records the recipients that it covers. Does nothing unless all of them
/// are still unsettled and not covered by an earlier one, because the DSN's text names them all.
pub(crate) fn notice<T: WriteTables>(s: &mut ApplyContext<'_, T>, o: v1::NoticeOp) -> HandlerResult {
    let id = match parse_id(s, &o.id) {
        Ok(id) => id,
        Err(a) => return Ok((a, false)),
    };
    let counted = |effective| Answer::Counted(v1::Counted { effective, accepted: Vec::new() });
    let Some(m) = get::<v1::MessageRecord>(s.tables, Table::Message, id.as_bytes())? else {
        return Ok((counted(0), false));
    };
    let Some(report) = o.report.filter(|_| is_old(s, &m)) else {
        let reason = "needs a report, and a message that waited for ten minutes";
        return Ok((refused("notice", reason), false));
    };
    let mut notified: v1::NoticeRecord = get(s.tables, Table::Notice, id.as_bytes())?.unwrap_or_default();
    for n in &o.recipients {
        let key = recipient_key(id, *n);
        let r = get::<v1::RecipientRecord>(s.tables, Table::Recipient, &key)?;
        let waits = r.is_some_and(|r| matches!(r.state(), State::Waiting | State::Leased | State::Held));
        if !waits || notified.recipients.contains(n) {
            return Ok((counted(0), false));
        }
        notified.recipients.push(*n);
    }
    if o.recipients.is_empty() {
        return Ok((counted(0), false));
    }
    if let Err(a) = check_dsn(s, &report)? {
        return Ok((a, false));
    }
    put(s.tables, Table::Notice, id.as_bytes(), &notified);
    let keeps = enqueue(s, report)?.1;
    let effective = u32::try_from(o.recipients.len()).unwrap_or(u32::MAX);
    Ok((counted(effective), keeps))
}

/// Deletes the notice record of a message that leaves the queue.
pub(crate) fn forget<T: WriteTables>(s: &mut ApplyContext<'_, T>, id: MessageId, m: &v1::MessageRecord) {
    if is_old(s, m) {
        s.tables.delete(Table::Notice, id.as_bytes());
    }
}
