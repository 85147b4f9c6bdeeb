//! What the record of a letter means for its sender.
use super::problem;
use crate::{Disposition, Outcome, status::status};
use sealane_records::{
    LetterObstacle,
    v1::{self, Letter, LetterMailKind, LetterState as State, LetterStepKind, reply::Origin},
};
use sealane_wording::{LetterEvent as Event, Obstacle, PickupCause, Problem};

/// Returns the event for the recipient of a letter, unless the wording for ordinary mail is right.
pub(super) fn event(f: &Outcome<'_>) -> Option<Event> {
    let reply = f.reply?;
    let letter = reply.to_letter()?;
    match f.end {
        Disposition::Relayed => reply.is_pickup().then(|| Event::PickedUp(pickup_cause(&letter))),
        Disposition::Delayed(_) if !letter.is_certified || letter.state() == State::Accepted => None,
        Disposition::Delayed(_) => match letter.obstacle() {
            Some(LetterObstacle::Offer) => Some(Event::OfferDelayed),
            Some(LetterObstacle::Hold) => None,
            _ => Some(Event::OfferOpen(f.answer_by_ms.map(|ms| ms / 1000))),
        },
        Disposition::Refused | Disposition::Expired | Disposition::BouncedByAdmin => failure(f, reply, &letter),
    }
}

fn failure(f: &Outcome<'_>, reply: &v1::Reply, letter: &Letter) -> Option<Event> {
    if letter.opened_at_ms > 0 {
        let opening = letter.last_step(LetterStepKind::Opened);
        return Some(Event::OpenedBeforeReturn(opening.map(|step| step.at_ms / 1000)));
    }
    let is_returned = f.end == Disposition::BouncedByAdmin;
    Some(match (letter.state(), letter.is_certified) {
        // Whatever has happened since, the lost cluster may have delivered the message.
        _ if letter.last_step(LetterStepKind::Restored).is_some() => Event::Unknown,
        (State::Accepted, _) if reply.is_pickup() => Event::AcceptedNotPickedUp(pickup_cause(letter)),
        (State::Accepted, _) => Event::AcceptedNotDelivered(remote_problem(f, reply)),
        (State::Refused, _) => Event::OfferRefused,
        (State::Unknown, _) => Event::Unknown,
        (State::Withdrawn, true) => Event::OfferWithdrawn,
        (State::Withdrawn, false) => Event::PickupWithdrawn,
        (State::Expired, true) => Event::OfferUnanswered,
        (State::Expired, false) => Event::NotPickedUp,
        // The message itself has failed, before there was an offer.
        (State::Undeliverable, _) if letter.period.is_none() => return None,
        (State::Undeliverable, true) => Event::NotOffered(obstacle(f, letter)),
        (State::Undeliverable, false) => Event::NotOfferedForPickup(obstacle(f, letter)),
        // The remaining letters are still open, because the cluster does not store them yet.
        (_, true) if is_returned => Event::OfferWithdrawn,
        (_, true) => Event::OfferUnanswered,
        (_, false) => return None,
    })
}

fn pickup_cause(letter: &Letter) -> PickupCause {
    if letter.is_kept { PickupCause::Undelivered } else { PickupCause::NoKey }
}

fn obstacle(f: &Outcome<'_>, letter: &Letter) -> Obstacle {
    match letter.obstacle() {
        Some(LetterObstacle::Offer) => Obstacle::Announcement(mail_problem(f, letter, letter.awaited_mail())),
        Some(LetterObstacle::Code) => Obstacle::Code,
        Some(LetterObstacle::Hold) => Obstacle::Hold,
        Some(LetterObstacle::TooLate) | None => Obstacle::TooLittleTime,
    }
}

fn mail_problem(f: &Outcome<'_>, letter: &Letter, mail: LetterMailKind) -> Option<Problem> {
    match letter.last_result(mail) {
        Some(step) if step.kind() == LetterStepKind::MailDelivered => None,
        Some(step) => remote_problem(f, step.reply.as_ref()?),
        // The relay gives the message the status of its offer if that is about the mailbox.
        None => matches!(status(f).1, 1 | 2).then(|| problem(status(f), Origin::Host)),
    }
}

/// Classifies a failure, unless the cluster has given that reply itself.
fn remote_problem(f: &Outcome<'_>, reply: &v1::Reply) -> Option<Problem> {
    let status = status(&Outcome { reply: Some(reply), ..*f });
    Some(problem(status, reply.effective_origin())).filter(|problem| *problem != Problem::Local)
}
