//! Collects the time stamps and receipts for the proof page of a message.
use super::certified;
use sealane_evidence::outcome::Stamped;
use sealane_proof::Receipt;
use sealane_state::{
    ReadTables, TableError,
    evidence::{
        self,
        outcomes::{self, OutcomeTime},
    },
};
use sealane_types::MessageId;
use sealane_wire::v1::{self, CertifiedMail, certified_record::State};

/// The number of recipients for which a page has time stamps and receipts, which take several KiB
/// each. A certified message has no more, and any other recipient can have a page of its own.
const MAX_RECIPIENTS: usize = 20;

/// What a page has besides the statement.
#[derive(Debug, Default)]
pub(super) struct Enclosures {
    pub(super) outcomes: Vec<Stamped>,
    /// The number of outcomes that are logged, but have no time stamp yet.
    pub(super) pending: u32,
    pub(super) receipts: Vec<Receipt>,
}

/// Returns the enclosures for the message with the history `m`. If `only` is not empty, they concern
/// only that recipient.
pub(super) fn enclosures(
    meta: &impl ReadTables,
    shard: &impl ReadTables,
    id: MessageId,
    m: &v1::MessageHistory,
    only: &str,
) -> Result<Enclosures, TableError> {
    let mut found = Enclosures::default();
    let Some(envelope) = &m.envelope else {
        return Ok(found);
    };
    let recipients = (0_u32..)
        .zip(&envelope.recipients)
        .filter(|(_, r)| !r.is_forgotten());
    let meant = recipients.filter(|(_, r)| only.is_empty() || r.mailbox.eq_ignore_ascii_case(only));
    for (n, recipient) in meant.take(MAX_RECIPIENTS) {
        match outcomes::time(meta, shard, id, m, n)? {
            OutcomeTime::Stamped(stamped) => found.outcomes.push(stamped),
            OutcomeTime::Pending => found.pending += 1,
            OutcomeTime::NotLogged => {}
        }
        if envelope.certified() == CertifiedMail::Request
            && let Some(record) = evidence::certified::find(meta, id, n)?
        {
            found.receipts.push(Receipt {
                recipient: recipient.mailbox.clone(),
                file: certified::proof(meta, &record)?,
                is_accepted: record.state() == State::Released,
            });
        }
    }
    Ok(found)
}
