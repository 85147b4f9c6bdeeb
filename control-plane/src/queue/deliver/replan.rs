//! Completes the plan of a message, when a relay reports what directories have put behind the
//! recipients that the cluster added.
use super::ResultRecorder;
use crate::raft::Group;
use bytes::Bytes;
use sealane_policy::Members;
use sealane_runtime::blocking;
use sealane_state_machine::{envelope_digest, queries};
use sealane_types::{Mailbox, MessageId};
use sealane_wire::v1::{
    self, Outcome, command::Op, command_reply::Result as Answer, recipient_record::State, reply::Origin,
};

impl ResultRecorder {
    /// Commits the mailboxes in `report`, and takes their recipients out of it. A recipient whose
    /// mailboxes do not fit stays, as a failure. Returns whether the plan has changed, or `None` if the
    /// relay must report again.
    pub(super) async fn replan(&self, group: &Group, id: MessageId, report: &mut v1::Report) -> Option<bool> {
        let Some(message) = queries::message(&group.store().reader(), id).ok()? else {
            return Some(false);
        };
        let mut envelope = message.record.envelope?;
        let replaces = Bytes::copy_from_slice(&envelope_digest(&envelope));
        let submitter = message.record.entry.unwrap_or_default().submitter;
        let policy = self.policy.current().parsed;
        let epoch = report.epoch;
        let mut recipients = Vec::new();
        let resolve = |r: &mut v1::RecipientReport| {
            if r.mailboxes.is_empty() {
                return true;
            }
            // A relay repeats a report whose acknowledgement it has missed.
            let stored = message.recipients.get(r.recipient as usize);
            if !stored.is_some_and(|s| s.state() == State::Leased && s.epoch == epoch) {
                return false;
            }
            let mailboxes = r.mailboxes.iter().flat_map(|text| Mailbox::parse(text));
            let members = Members { mailboxes: mailboxes.collect(), paths: std::mem::take(&mut r.paths) };
            match policy.resolve(&mut envelope, &submitter, r.recipient, members) {
                Ok(()) => recipients.push(r.recipient),
                Err(why) => {
                    r.set_outcome(Outcome::Failed);
                    r.reply = Some(v1::Reply {
                        enhanced: "5.2.4".to_owned(),
                        text: why.to_string(),
                        origin: Origin::Relay.into(),
                        ..Default::default()
                    });
                }
            }
            r.outcome() == Outcome::Failed
        };
        blocking::in_place(|| report.recipients.retain_mut(resolve));
        if recipients.is_empty() {
            return Some(false);
        }
        envelope.plan.iter_mut().for_each(|plan| plan.limit_paths());
        let op =
            Op::Replan(v1::ReplanOp { id: report.id.clone(), epoch, recipients, replaces, envelope: Some(envelope) });
        let committed = group.propose(op, Bytes::new()).await;
        match committed.map(|committed| committed.reply.result) {
            Ok(Some(Answer::Counted(counted))) => Some(counted.effective > 0),
            other => {
                tracing::debug!(message_id = %id, outcome = ?other, "plan not completed");
                None
            }
        }
    }
}
