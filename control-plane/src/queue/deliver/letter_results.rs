//! Tells group 0 of the results that concern a letter, before the shard records them.
use super::ResultRecorder;
use crate::letters::{self, LetterMap, Letters};
use bytes::Bytes;
use sealane_state_machine::queries::StoredMessage;
use sealane_types::MessageId;
use sealane_wire::v1::{
    self, Letter, LetterMailKind, LetterStep, LetterStepKind as Kind, Outcome, recipient_record::State,
};
use tonic::{Code, Status};

/// How long attempts leave a withdrawn message to the administrator's command, in milliseconds. That
/// command may be about to delete it without a DSN.
const WITHDRAWAL_GRACE_MS: u64 = 10_000;
/// The status with which a relay defers a letter that waits for its recipient.
const WAITING: &str = "4.7.0";

impl ResultRecorder {
    /// Records what `results` mean for letters, and puts a copy of each letter into the result of its
    /// recipient. After an error they must not be committed. `epoch` is 0 for the leader's own results.
    pub(super) async fn tell_letters(
        &self,
        m: &StoredMessage,
        epoch: u64,
        results: &mut [v1::RecipientResult],
    ) -> Result<(), Status> {
        if let Some(mail) = m.record.envelope.as_ref().and_then(|e| e.letter.as_deref()) {
            return Box::pin(self.tell_of_mail(mail, mail_steps(m, mail, epoch, results))).await;
        }
        let own: Vec<_> = results.iter_mut().filter(|r| is_current(m, epoch, r) && is_letter(m, r)).collect();
        if own.is_empty() || !Letters::of(&self.proposer, m.id).are_stored() {
            return Ok(());
        }
        Box::pin(self.tell_of_message(m, own)).await
    }

    /// Records the results of an offer, a notice, a code or a receipt.
    async fn tell_of_mail(&self, mail: &v1::LetterMail, mut steps: Vec<(u32, LetterStep)>) -> Result<(), Status> {
        let Ok(id) = MessageId::from_slice(&mail.message) else {
            return Ok(());
        };
        let letters = Letters::of(&self.proposer, id);
        let known = letters.read(&[mail.recipient])?;
        steps.retain(|(n, step)| known.get(n).is_none_or(|l| letters.is_news(l, step)));
        let is_deferral = steps.iter().all(|(_, s)| s.kind() == Kind::MailDeferred);
        match letters.advance(&steps).await {
            Ok(_) if mail.kind() == LetterMailKind::Receipt => {}
            Ok(changed) => letters.copy(changed).await,
            // A deferral decides nothing, and a group 0 with an older member has no letter to tell.
            Err(e) if is_deferral || e.code() == Code::FailedPrecondition => {}
            Err(e) => return Err(e),
        }
        Ok(())
    }

    /// Records the results of the letter itself.
    async fn tell_of_message(&self, m: &StoredMessage, results: Vec<&mut v1::RecipientResult>) -> Result<(), Status> {
        let letters = Letters::of(&self.proposer, m.id);
        let numbers: Vec<u32> = results.iter().map(|r| r.recipient).collect();
        let mut known = letters.read(&numbers)?;
        // A hold reaches the shard first, so this reading has every hold that the letters have.
        let latest = letters.message()?;
        let mut steps = Vec::new();
        for result in &results {
            let n = result.recipient;
            let is_final = result.outcome() != Outcome::Deferred;
            let step = LetterStep::from(if is_final {
                ending(m)
            } else {
                letters.hold_step(latest.as_ref().unwrap_or(m), n)?
            });
            if known.get(&n).map_or(is_final, |l| letters.is_news(l, &step)) {
                steps.push((n, step));
            }
        }
        let has_failure = results.iter().any(|r| r.outcome() == Outcome::Failed);
        match letters.advance(&steps).await {
            Ok(changed) => known.extend(changed),
            // Nobody may accept a message that has bounced.
            Err(e) if has_failure => return Err(e),
            // A delivery that is not recorded would be repeated.
            Err(e) => tracing::debug!(message_id = %m.id, error = %e, "letters not advanced"),
        }
        let now_ms = self.groups.clock().wall_ms();
        for result in results {
            if let Some(letter) = letter_for(m, result, &mut known, now_ms) {
                if !m.record.returned {
                    await_command(result, &letter, now_ms);
                }
                attach(result, letter);
            }
        }
        Ok(())
    }
}

/// Returns the step of a letter whose message leaves the queue.
fn ending(m: &StoredMessage) -> Kind {
    if m.record.returned { Kind::Withdrawn } else { Kind::Ended }
}

/// Whether the shard will take this result.
fn is_current(m: &StoredMessage, epoch: u64, result: &v1::RecipientResult) -> bool {
    let stored = m.recipients.get(result.recipient as usize);
    epoch == 0 || stored.is_some_and(|r| r.state() == State::Leased && r.epoch == epoch)
}

fn is_letter(m: &StoredMessage, result: &v1::RecipientResult) -> bool {
    let is_marked = |reply: &v1::Reply| reply.is_pickup() || reply.letter.is_some();
    let stored = m.recipients.get(result.recipient as usize);
    letters::is_certified(m, result.recipient)
        || result.reply.as_ref().is_some_and(is_marked)
        || stored.is_some_and(v1::RecipientRecord::awaits_pickup)
}

/// Converts the results of a mail into steps of the letter that it belongs to.
fn mail_steps(
    m: &StoredMessage,
    mail: &v1::LetterMail,
    epoch: u64,
    results: &[v1::RecipientResult],
) -> Vec<(u32, LetterStep)> {
    let step = |result: &v1::RecipientResult| {
        let kind = match result.outcome() {
            _ if m.record.envelope.as_ref()?.is_copy(result.recipient) => return None,
            // The mail has arrived, even if its lease had ended.
            Outcome::Delivered => Kind::MailDelivered,
            _ if !is_current(m, epoch, result) => return None,
            Outcome::Failed => Kind::MailBounced,
            Outcome::Deferred => Kind::MailDeferred,
            Outcome::Unspecified => return None,
        };
        let step = LetterStep {
            mail_id: Bytes::copy_from_slice(m.id.as_bytes()),
            reply: result.reply.clone(),
            tls: result.tls.clone(),
            ..LetterStep::of_mail(kind, mail.kind())
        };
        Some((mail.recipient, step))
    };
    results.iter().filter_map(step).collect()
}

/// Returns the letter for a result. Group 0 has none if no offer was made, or it has deleted the record.
fn letter_for(m: &StoredMessage, result: &v1::RecipientResult, known: &mut LetterMap, now_ms: u64) -> Option<Letter> {
    let n = result.recipient;
    let copy = || m.recipients.get(n as usize)?.last_reply.as_ref()?.to_letter();
    if result.outcome() != Outcome::Failed {
        return known.remove(&n).or_else(|| m.recipients.get(n as usize)?.letter().cloned());
    }
    let Some(mut letter) = known.remove(&n).or_else(copy) else {
        return letters::is_certified(m, n).then(|| Letter::never_offered(ending(m).into(), now_ms));
    };
    letter.advance(ending(m).into(), now_ms);
    Some(letter)
}

/// Turns the result of an attempt into a deferral, if the letter has only just been withdrawn.
fn await_command(result: &mut v1::RecipientResult, letter: &Letter, now_ms: u64) {
    let until_ms = letter.ended_at_ms.saturating_add(WITHDRAWAL_GRACE_MS);
    if letter.is_withdrawn && !result.expired && now_ms < until_ms {
        result.set_outcome(Outcome::Deferred);
        result.retry_at_ms = until_ms;
        if let Some(reply) = &mut result.reply {
            WAITING.clone_into(&mut reply.enhanced);
        }
    }
}

fn attach(result: &mut v1::RecipientResult, mut letter: Letter) {
    if result.outcome() == Outcome::Deferred {
        letter.abridge();
    } else if letter.is_withdrawn {
        // An attempt that finds the letter withdrawn ends as a return would.
        result.set_outcome(Outcome::Failed);
        result.expired = true;
        if let Some(reply) = result.reply.as_mut().filter(|r| r.enhanced.starts_with('2')) {
            "5.0.0".clone_into(&mut reply.enhanced);
        }
    }
    // An expiry repeats the reply of the last attempt, which said that the letter is waiting.
    if let Some(reply) = &mut result.reply
        && result.expired
        && reply.origin() == v1::reply::Origin::Relay
        && reply.enhanced == WAITING
    {
        let topic = if letter.is_certified { "certified" } else { "pick-up" };
        reply.text = format!("{topic}: {}", letter.words());
    }
    v1::Reply::attach_letter(&mut result.reply, letter);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::caller_view::tests::message;
    use sealane_wire::v1::LetterState;

    fn result(outcome: Outcome) -> v1::RecipientResult {
        v1::RecipientResult { outcome: outcome.into(), ..Default::default() }
    }

    #[test]
    fn an_attempt_does_not_overtake_the_command_that_withdraws_its_letter() {
        let letter = Letter::never_offered(Kind::Withdrawn.into(), 5);
        for (now_ms, expected) in [(6, Outcome::Deferred), (5 + WITHDRAWAL_GRACE_MS, Outcome::Failed)] {
            let mut failed = result(Outcome::Failed);
            await_command(&mut failed, &letter, now_ms);
            assert_eq!(failed.outcome(), expected);
        }
    }

    #[test]
    fn of_a_lost_lease_only_a_delivery_reaches_the_letter() {
        let mut m = message("", "boss@a.example");
        m.recipients[0].set_state(State::Leased);
        m.recipients[0].epoch = 7;
        for (epoch, outcome, expected) in [
            (7, Outcome::Failed, Some(Kind::MailBounced)),
            (7, Outcome::Deferred, Some(Kind::MailDeferred)),
            (6, Outcome::Failed, None),
            (6, Outcome::Delivered, Some(Kind::MailDelivered)),
        ] {
            let steps = mail_steps(&m, &Default::default(), epoch, &[result(outcome)]);
            assert_eq!(steps.first().map(|(_, step)| step.kind()), expected);
        }
    }

    #[test]
    fn a_certified_message_that_ends_before_its_offer_is_not_unanswered() {
        let mut m = message("", "boss@a.example");
        m.record.envelope.get_or_insert_default().set_certified(v1::CertifiedMail::Request);
        for (returned, expected) in [(true, LetterState::Withdrawn), (false, LetterState::Undeliverable)] {
            m.record.returned = returned;
            let letter = letter_for(&m, &result(Outcome::Failed), &mut LetterMap::new(), 5);
            assert_eq!(letter.map(|letter| letter.state()), Some(expected));
        }
    }

    #[test]
    fn a_withdrawn_message_is_returned_although_its_link_closed_as_opened() {
        let mut closed = result(Outcome::Delivered);
        let letter = Letter { state: LetterState::Opened.into(), is_withdrawn: true, ..Default::default() };
        attach(&mut closed, letter.clone());
        assert_eq!((closed.outcome(), closed.expired), (Outcome::Failed, true));
        assert_eq!(closed.reply.and_then(|r| r.to_letter()), Some(letter));
    }
}
