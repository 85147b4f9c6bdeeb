//! The expiry of mail that a brake holds. Its login gets one bounce a day, which sums the others up.
use super::ResultRecorder;
use crate::raft::Group;
use bytes::Bytes;
use sealane_runtime::blocking;
use sealane_state_machine::queries::{self, StoredMessage};
use sealane_types::{GroupId, Notify, day_of};
use sealane_wire::v1::{self, brake_op::Change, command::Op};
use tonic::Status;

/// What the record of each recipient says.
const EXPIRED: &str = "held because the sender has exceeded its limit of recipients, and nobody has released it";
/// The number of messages that are read at a time.
const PAGE: usize = 512;

impl ResultRecorder {
    /// Gives the `results` of an expiry their reason. Unless their bounce is today's summary, it changes the copy of
    /// `message` so that they cause none. Fails if group 0 cannot decide that.
    pub(super) async fn expire_braked(
        &self,
        group: &Group,
        login: v1::SenderLogin,
        message: &mut StoredMessage,
        results: &mut [v1::RecipientResult],
    ) -> Result<(), Status> {
        let id = Bytes::copy_from_slice(message.id.as_bytes());
        let today = day_of(self.groups.clock().wall_ms());
        let brakes = self.dispatch.brakes();
        let is_taken = brakes.of(&login).is_some_and(|brake| brake.summary_day >= today && brake.summary_id != id);
        let op = Op::Brake(Box::new(v1::BrakeOp { login: Some(login.clone()), change: Some(Change::Summarize(id)) }));
        let is_summary = !is_taken
            && self.dsn(group, message, 0, results).is_some()
            && self.proposer.ask::<v1::Counted>(GroupId::META, op).await?.effective > 0;
        let mut text = EXPIRED.to_owned();
        if is_summary {
            let count = blocking::in_place(|| self.count_braked(&login))?;
            text += &format!(
                ". This bounce stands for all held messages of {login} that expire today. At least {count} are held. \
                 Your mail administrator can release them"
            );
        } else {
            let recipients = message.record.envelope.iter_mut().flat_map(|envelope| &mut envelope.recipients);
            recipients.for_each(|recipient| recipient.notify = Notify::NEVER.bits());
        }
        for result in results {
            let letter = result.reply.take().and_then(|reply| reply.letter);
            result.reply =
                Some(v1::Reply { enhanced: "4.3.0".into(), text: text.clone(), letter, ..Default::default() });
        }
        Ok(())
    }

    /// Counts the queued messages of a login in the shards of which this node has a replica.
    fn count_braked(&self, login: &v1::SenderLogin) -> Result<usize, Status> {
        let is_of_login = |m: &&StoredMessage| m.record.entry.iter().any(|entry| entry.login().as_ref() == Some(login));
        let mut count = 0;
        for shard in self.groups.iter().filter(|group| group.id() != GroupId::META && self.groups.holds(group.id())) {
            let mut page = shard.read(|tables| queries::list(tables, None, PAGE, None))?;
            while let Some(last) = page.last().map(|m| m.id) {
                count += page.iter().filter(is_of_login).count();
                page = shard.read(|tables| queries::list(tables, Some(last), PAGE, None))?;
            }
        }
        Ok(count)
    }
}
