//! Collects the time stamps and receipts for the proof page of a message.
use crate::service::letters::certified::proof;
use sealane_evidence::{outcome::Stamped, statement};
use sealane_proof::Receipt;
use sealane_state_machine::{
    ReadTables, TableError,
    evidence::outcomes::{self, OutcomeTime},
    letters::certified,
};
use sealane_types::MessageId;
use sealane_wire::v1::{self, CertifiedMail, certified_record::State};
use tonic::Status;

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

/// Refuses a statement about an alias if a member may have been forgotten. It would look complete.
pub(super) fn check_selection(m: &v1::MessageHistory, only: &str) -> Result<(), Status> {
    let may_lack_member = !only.is_empty() && m.forgotten_recipients() > 0;
    let Some(envelope) = m.envelope.as_ref().filter(|_| may_lack_member) else {
        return Ok(());
    };
    let is_meant = statement::select(envelope, only);
    let is_member = |r: &v1::Recipient| is_meant(r) && !r.mailbox.eq_ignore_ascii_case(only);
    if envelope.recipients.iter().any(is_member) {
        return Err(Status::invalid_argument(
            "recipient: a member of this alias may have been forgotten, so name one member, or none",
        ));
    }
    Ok(())
}

/// Returns the enclosures for the message with the history `m`. They have nothing that
/// the statement for `request` omits.
pub(super) fn enclosures(
    meta: &impl ReadTables,
    shard: &impl ReadTables,
    id: MessageId,
    m: &v1::MessageHistory,
    request: &v1::OpenEvidenceRequest,
) -> Result<Enclosures, TableError> {
    let mut found = Enclosures::default();
    let Some(envelope) = &m.envelope else {
        return Ok(found);
    };
    let recipients = (0_u32..).zip(&envelope.recipients).filter(|(_, r)| !r.is_forgotten());
    let is_meant = statement::select(envelope, &request.recipient);
    let meant = recipients.filter(|(_, r)| is_meant(r));
    for (n, recipient) in meant.take(MAX_RECIPIENTS) {
        let part = m.recipients.iter().find(|part| part.recipients.contains(&n));
        let logs_decryption = part.and_then(|part| part.reply.as_ref()).is_some_and(v1::Reply::logs_decryption);
        match outcomes::time(meta, shard, id, m, n)? {
            _ if logs_decryption && !request.decryption => {}
            OutcomeTime::Stamped(stamped) => found.outcomes.push(stamped),
            OutcomeTime::Pending => found.pending += 1,
            OutcomeTime::NotLogged => {}
        }
        if envelope.certified() == CertifiedMail::Request
            && let Some(record) = certified::find(meta, id, n)?
        {
            found.receipts.push(Receipt {
                recipient: recipient.mailbox.clone(),
                file: proof(meta, &record)?,
                is_accepted: record.state() == State::Released,
            });
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_alias_has_no_proof_once_a_recipient_is_forgotten() {
        let mut m = v1::MessageHistory::default();
        let member = v1::Recipient {
            mailbox: "bob@b.example".into(),
            orcpt: "rfc822;team@b.example".into(),
            ..Default::default()
        };
        for (added, is_complete) in [(member, true), (v1::Recipient::default(), false)] {
            m.envelope.get_or_insert_default().recipients.push(added);
            let found = ["team@b.example", "bob@b.example", ""].map(|only| check_selection(&m, only).is_ok());
            assert_eq!(found, [is_complete, true, true]);
        }
    }
}
