//! What a DSN reports about a certified message or a pick-up, and the sentences for it.
use super::{Problem, event::Wording};
use crate::PickupCause;

/// The subjects of sentences, in English and German.
pub(super) const MESSAGE: (&str, &str) = ("Your message", "Ihre Nachricht");
const CERTIFIED: (&str, &str) = ("Your certified message", "Ihre Nachricht mit Empfangsbestätigung");
pub(super) const OFFER: (&str, &str) =
    ("The offer of your certified message", "Die Ankündigung Ihrer Nachricht mit Empfangsbestätigung");

/// What became of a letter for one recipient. Times are in seconds since 1970, and an `Option` is
/// `None` if its value is not known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LetterEvent {
    /// The offer has not been delivered yet.
    OfferDelayed,
    /// The offer is open until this deadline.
    OfferOpen(Option<u64>),
    OfferRefused,
    OfferUnanswered,
    OfferWithdrawn,
    /// The offer ended before the recipient had had the time to answer.
    NotOffered(Obstacle),
    /// The recipient accepted the message, and its delivery then failed.
    AcceptedNotDelivered(Option<Problem>),
    /// The recipient accepted the message, which was then kept at a link and not opened.
    AcceptedNotPickedUp(PickupCause),
    PickedUp(PickupCause),
    /// The recipient did not open the message before its link expired.
    NotPickedUp,
    /// The link ended before the recipient had had the time to open it.
    NotOfferedForPickup(Obstacle),
    /// The message was withdrawn before anybody had opened it.
    PickupWithdrawn,
    /// The message bounces although it was opened at this time.
    OpenedBeforeReturn(Option<u64>),
    /// The recipient may have acted after the backup from which the cluster was restored.
    Unknown,
}

/// What kept a recipient from answering or opening a letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// The offer or the notice was not delivered, for this cause if it is known.
    Announcement(Option<Problem>),
    /// The mail with the code was not delivered in time.
    Code,
    Hold,
    TooLittleTime,
}

impl LetterEvent {
    /// Returns the Subject in English and German.
    pub(super) fn subject(self) -> (&'static str, &'static str) {
        match self {
            Self::OfferDelayed | Self::OfferOpen(_) => {
                ("Certified message not accepted yet", "Nachricht noch nicht angenommen")
            }
            Self::OfferRefused => ("Certified message refused", "Annahme der Nachricht abgelehnt"),
            Self::OfferUnanswered => {
                ("Certified message not accepted in time", "Nachricht nicht rechtzeitig angenommen")
            }
            Self::OfferWithdrawn => ("Certified message withdrawn", "Nachricht zurückgezogen"),
            Self::NotOffered(Obstacle::Announcement(_)) => {
                ("Certified message could not be offered", "Ankündigung der Nachricht nicht zustellbar")
            }
            Self::NotOffered(_) => {
                ("Certified message could not be offered", "Nachricht konnte nicht angeboten werden")
            }
            Self::AcceptedNotDelivered(_) | Self::AcceptedNotPickedUp(_) => {
                ("Certified message accepted, but not delivered", "Nachricht angenommen, aber nicht zugestellt")
            }
            Self::PickedUp(_) => ("Protected message opened", "Geschützte Nachricht abgerufen"),
            Self::NotPickedUp => ("Protected message not opened in time", "Geschützte Nachricht nicht abgerufen"),
            Self::NotOfferedForPickup(_) => {
                ("Protected message could not be offered", "Geschützte Nachricht konnte nicht angeboten werden")
            }
            Self::PickupWithdrawn => ("Protected message withdrawn", "Geschützte Nachricht zurückgezogen"),
            Self::OpenedBeforeReturn(_) => (
                "Protected message opened before it was returned",
                "Geschützte Nachricht vor der Rücksendung abgerufen",
            ),
            Self::Unknown => ("Outcome of your message unknown", "Verbleib der Nachricht unbekannt"),
        }
    }

    /// Returns the sentence that says what happened for the addresses `to`, in English and German.
    pub(super) fn opening(self, to: &str) -> (String, String) {
        let (mail, post) = match self {
            Self::OfferDelayed | Self::NotOffered(Obstacle::Announcement(_)) => OFFER,
            Self::OfferOpen(_)
            | Self::OfferRefused
            | Self::OfferUnanswered
            | Self::OfferWithdrawn
            | Self::NotOffered(_)
            | Self::AcceptedNotDelivered(_)
            | Self::AcceptedNotPickedUp(_) => CERTIFIED,
            _ => MESSAGE,
        };
        match self {
            Self::OfferDelayed => (
                format!("{mail} could not be delivered yet to {to}."),
                format!("{post} konnte noch nicht an {to} zugestellt werden."),
            ),
            Self::OfferOpen(_) => (
                format!("{mail} has not been accepted yet by {to}."),
                format!("{post} wurde von {to} noch nicht angenommen."),
            ),
            Self::OfferRefused => (format!("{mail} was refused by {to}."), format!("{post} wurde von {to} abgelehnt.")),
            Self::OfferUnanswered => (
                format!("{mail} was not accepted in time by {to}."),
                format!("{post} wurde von {to} nicht rechtzeitig angenommen."),
            ),
            Self::OfferWithdrawn | Self::PickupWithdrawn => (
                format!("{mail} to {to} was withdrawn by the administrator."),
                format!("{post} an {to} wurde vom Administrator zurückgezogen."),
            ),
            Self::NotOffered(Obstacle::Announcement(_)) => (
                format!("{mail} could not be delivered to {to}."),
                format!("{post} konnte nicht an {to} zugestellt werden."),
            ),
            Self::NotOffered(_) | Self::NotOfferedForPickup(_) => {
                (format!("{mail} could not be offered to {to}."), format!("{post} konnte {to} nicht angeboten werden."))
            }
            Self::AcceptedNotDelivered(_) | Self::AcceptedNotPickedUp(_) => (
                format!("{mail} was accepted by {to}, but it was not delivered."),
                format!("{post} wurde von {to} angenommen, aber nicht zugestellt."),
            ),
            Self::PickedUp(_) => (format!("{mail} was opened by {to}."), format!("{post} wurde von {to} abgerufen.")),
            Self::NotPickedUp => (
                format!("{mail} was not opened in time by {to}."),
                format!("{post} wurde von {to} nicht rechtzeitig abgerufen."),
            ),
            Self::OpenedBeforeReturn(_) => (
                format!("{mail} to {to} was opened before it was returned."),
                format!("{post} an {to} wurde abgerufen, bevor sie zurückgesendet wurde."),
            ),
            Self::Unknown => (
                format!("It is not known whether {to} has received your message."),
                format!("Es ist nicht bekannt, ob {to} Ihre Nachricht erhalten hat."),
            ),
        }
    }
}

impl Wording<'_> {
    /// Returns the cause, and what the sender can do.
    pub(super) fn letter_explanation(&self, event: LetterEvent) -> String {
        let pick = |english: &'static str, german| self.language.pick(english, german);
        let unread = pick(
            "The message was not delivered, and the recipient cannot read it.",
            "Die Nachricht wurde nicht zugestellt, und der Empfänger kann sie nicht lesen.",
        );
        let resend = pick(
            "Send the message again, or reach the recipient in another way.",
            "Senden Sie die Nachricht erneut, oder kontaktieren Sie den Empfänger auf anderem Weg.",
        );
        let receipt =
            pick("Your receipt proves only the acceptance.", "Ihre Empfangsbestätigung belegt nur die Annahme.");
        let no_key = self.pickup(PickupCause::NoKey);
        match event {
            LetterEvent::OfferDelayed => self.open(None),
            LetterEvent::OfferOpen(answer_by) => self.open(answer_by),
            LetterEvent::OfferRefused | LetterEvent::OfferWithdrawn => unread.to_owned(),
            LetterEvent::OfferUnanswered => format!("{unread} {resend}"),
            LetterEvent::NotOffered(obstacle) => format!("{} {unread}", self.obstacle(obstacle)),
            LetterEvent::AcceptedNotDelivered(problem) => {
                format!("{} {receipt}", self.cause(problem))
            }
            LetterEvent::AcceptedNotPickedUp(cause) => {
                let unopened = pick("No opening is recorded.", "Ein Abruf ist nicht verzeichnet.");
                format!("{} {unopened} {receipt} {resend}", self.pickup(cause))
            }
            LetterEvent::PickedUp(cause) => self.pickup(cause).to_owned(),
            LetterEvent::NotPickedUp => {
                let expired = pick("That link has expired.", "Dieser Link ist abgelaufen.");
                format!("{no_key} {expired} {resend}")
            }
            LetterEvent::NotOfferedForPickup(obstacle) => {
                format!("{no_key} {} {unread}", self.obstacle(obstacle))
            }
            LetterEvent::PickupWithdrawn => {
                let unopened = pick("Nobody has opened it.", "Niemand hat sie abgerufen.");
                format!("{no_key} {unopened}")
            }
            LetterEvent::OpenedBeforeReturn(at) => self.opened(at),
            LetterEvent::Unknown => String::from(pick(
                "This mail system was restored from a backup, and has no record of what the recipient \
                 did between the backup and the restore. Ask the recipient.",
                "Dieses Mailsystem wurde aus einer Sicherung wiederhergestellt. Was der Empfänger in \
                 der Zwischenzeit getan hat, ist nicht verzeichnet. Fragen Sie den Empfänger.",
            )),
        }
    }

    fn pickup(&self, cause: PickupCause) -> &'static str {
        match cause {
            PickupCause::NoKey => self.language.pick(
                "It could not be encrypted for this address, so the recipient was sent a link to read it \
                 in a browser.",
                "Sie ließ sich für diese Adresse nicht verschlüsseln. Deshalb wurde dem Empfänger ein Link \
                 gesendet, um sie im Browser zu lesen.",
            ),
            PickupCause::Undelivered => self.language.pick(
                "It could not be delivered to the mailbox, so it was kept for the recipient to read in \
                 a browser.",
                "Sie ließ sich nicht in das Postfach zustellen. Deshalb lag sie zum Abruf im Browser bereit.",
            ),
        }
    }

    fn cause(&self, problem: Option<Problem>) -> String {
        let language = self.language;
        match problem {
            Some(p) => format!("{} {}", p.description(language), p.advice(language)),
            None => String::from(language.pick("The reason is below.", "Der Grund steht unten.")),
        }
    }

    fn obstacle(&self, obstacle: Obstacle) -> String {
        let (english, german) = match obstacle {
            Obstacle::Announcement(problem) => return self.cause(problem),
            Obstacle::Code => (
                "The recipient asked for a code, but the mail with it could not be delivered in time.",
                "Der Empfänger hat einen Code angefordert, der sich nicht rechtzeitig zustellen ließ.",
            ),
            Obstacle::Hold => (
                "This mail system held the message back until its time ran out.",
                "Dieses Mailsystem hat die Nachricht bis zum Ablauf der Frist angehalten.",
            ),
            Obstacle::TooLittleTime => {
                ("The recipient was left too little time.", "Dem Empfänger blieb zu wenig Zeit.")
            }
        };
        self.language.pick(english, german).to_owned()
    }

    fn opened(&self, at: Option<u64>) -> String {
        let on = self.language.pick("on", "am");
        let when = at.map_or_else(String::new, |at| format!(" {on} {}", (self.date)(at)));
        self.language.pick(
            format!(
                "Somebody who could read that mailbox opened it in a browser{when}, and may have saved \
                 it. The link no longer works."
            ),
            format!(
                "Jemand, der dieses Postfach lesen konnte, hat sie{when} im Browser geöffnet und \
                 möglicherweise gespeichert. Der Link funktioniert nicht mehr."
            ),
        )
    }

    fn open(&self, answer_by: Option<u64>) -> String {
        let deadline = answer_by.map(self.date).map_or_else(String::new, |date| {
            self.language.pick(
                format!("The recipient can answer until {date}. "),
                format!("Der Empfänger kann bis {date} antworten. "),
            )
        });
        let rest = self.language.pick(
            "You need not send the message again. You get a receipt if it is accepted, and a notice \
             if it is not.",
            "Sie müssen die Nachricht nicht erneut senden. Wird sie angenommen, erhalten Sie eine \
             Bestätigung, andernfalls einen Hinweis.",
        );
        format!("{deadline}{rest}")
    }
}
