//! What a DSN reports for one recipient, and the sentences for it.
//!
//! The English texts about ordinary mail have the line breaks of the classic form.
use super::{
    LetterEvent, Problem,
    letter_event::{MESSAGE, OFFER},
};
use crate::Language;

/// What happened to a message for one recipient. Times are in seconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The message was relayed to a host that sends no DSNs.
    Relayed,
    /// The message was relayed before its DELIVERBY deadline.
    RelayedInTime,
    /// Delivery is retried until this time.
    Delayed {
        problem: Problem,
        until: u64,
    },
    /// Delivery failed permanently.
    Failed(Problem),
    /// The message expired in the queue.
    Expired {
        problem: Problem,
        attempts: u32,
        /// When the message was accepted.
        since: u64,
        /// How long it was queued, in seconds.
        waited: u64,
        /// The DELIVERBY deadline, if that ended it.
        deliver_by: Option<u64>,
    },
    /// An administrator bounced the message.
    Returned(Problem),
    Letter(LetterEvent),
}

impl Event {
    pub(super) fn is_delay(self) -> bool {
        use LetterEvent::{OfferDelayed, OfferOpen};
        matches!(self, Self::Delayed { .. } | Self::Letter(OfferDelayed | OfferOpen(_)))
    }

    pub(super) fn is_failure(self) -> bool {
        !self.is_delay()
            && !matches!(self, Self::Relayed | Self::RelayedInTime | Self::Letter(LetterEvent::PickedUp(_)))
    }

    pub(super) fn subject(self, language: Language) -> &'static str {
        let (english, german) = match self {
            Self::Relayed | Self::RelayedInTime => ("Mail Relayed Successfully", "Nachricht weitergeleitet"),
            Self::Delayed { .. } => ("Delayed Mail (still being retried)", "Zustellung verzögert"),
            Self::Failed(_) | Self::Expired { .. } | Self::Returned(_) => {
                ("Undelivered Mail Returned to Sender", "Nachricht nicht zustellbar")
            }
            Self::Letter(event) => event.subject(),
        };
        language.pick(english, german)
    }
}

/// The choices with which events become sentences.
pub(super) struct Wording<'a> {
    pub(super) language: Language,
    /// Formats a time.
    pub(super) date: &'a dyn Fn(u64) -> String,
    pub(super) is_about_offer: bool,
}

impl Wording<'_> {
    /// Returns the sentence that says what happened for the addresses `to`.
    pub(super) fn opening(&self, event: Event, to: &str) -> String {
        let (mail, post) = if self.is_about_offer { OFFER } else { MESSAGE };
        let (english, german) = match event {
            Event::Relayed | Event::RelayedInTime => (
                format!("{mail} was passed on to the next mail server for {to}."),
                format!("{post} an {to} wurde an den nächsten Mailserver weitergeleitet."),
            ),
            Event::Delayed { .. } => (
                format!("{mail} could not be delivered yet to {to}."),
                format!("{post} konnte noch nicht an {to} zugestellt werden."),
            ),
            Event::Failed(_) | Event::Expired { .. } | Event::Returned(_) => (
                format!("{mail} could not be delivered to {to}."),
                format!("{post} konnte nicht an {to} zugestellt werden."),
            ),
            Event::Letter(event) => event.opening(to),
        };
        self.language.pick(english, german)
    }

    /// Returns the cause, and what the sender can do.
    pub(super) fn explanation(&self, event: Event) -> String {
        let language = self.language;
        let date = self.date;
        let no_more = language.pick(
            "You hear no more of the message,\nunless it comes back.",
            "Eine weitere Mitteilung erhalten Sie nur, falls die Zustellung scheitert.",
        );
        match event {
            Event::Relayed => language.pick(
                format!("That one does not report deliveries. {no_more}"),
                format!("Dieser meldet die Zustellung der Nachricht nicht. {no_more}"),
            ),
            Event::RelayedInTime => language.pick(
                format!("It left this mail system in time. {no_more}"),
                format!("Die Nachricht hat dieses Mailsystem rechtzeitig verlassen. {no_more}"),
            ),
            Event::Delayed { problem, until } => {
                let what = problem.description(language);
                let until = date(until);
                language.pick(
                    format!("{what}\nYou need not send it again: it is tried until\n{until}."),
                    format!(
                        "{what} Sie müssen die Nachricht nicht erneut senden: Die Zustellung wird bis {until} versucht."
                    ),
                )
            }
            Event::Failed(problem) => format!("{}\n{}", problem.description(language), problem.advice(language)),
            Event::Expired { problem, attempts, since, waited, deliver_by } => {
                let what = problem.description(language);
                let advice = problem.advice(language);
                let tried = self.attempts(attempts, waited, since);
                let late = deliver_by.map(date).map_or_else(String::new, |by| {
                    language.pick(
                        format!("\nIt was to come back on {by}."),
                        format!(" Die Frist für die Zustellung endete am {by}."),
                    )
                });
                format!("{what}\n{tried}{late}\n{advice}")
            }
            Event::Returned(problem) => self.returned(problem),
            Event::Letter(event) => self.letter_explanation(event),
        }
    }

    fn attempts(&self, attempts: u32, waited: u64, since: u64) -> String {
        let time = self.span(waited);
        let since = (self.date)(since);
        let (english, german) = match attempts {
            0 => ("The message waited for".to_owned(), "keinen Zustellversuch".to_owned()),
            1 => ("We tried once in".to_owned(), "einen Zustellversuch".to_owned()),
            n => (format!("We tried {n} times in"), format!("{n} Zustellversuche")),
        };
        self.language
            .pick(format!("{english} {time}, since {since}."), format!("Seit {since} gab es {german} in {time}."))
    }

    /// Formats a duration, such as "5 days".
    fn span(&self, seconds: u64) -> String {
        let (unit, english, german) = match seconds {
            172_800.. => (86_400, "days", "Tagen"),
            7_200.. => (3_600, "hours", "Stunden"),
            120.. => (60, "minutes", "Minuten"),
            _ => (1, "seconds", "Sekunden"),
        };
        // Round to the nearest unit, so that slight clock skew does not turn five days into four.
        let count = seconds.saturating_add(unit / 2) / unit;
        format!("{count} {}", self.language.pick(english, german))
    }

    fn returned(&self, problem: Problem) -> String {
        let language = self.language;
        let what = problem.description(self.language);
        let before = match problem {
            Problem::NotTried => String::new(),
            _ => language.pick(
                format!("Before that it could not be delivered:\n{what}\n"),
                format!("Zuvor war die Zustellung nicht gelungen: {what} "),
            ),
        };
        language.pick(
            format!(
                "It was returned by the administrator of this mail system.\n{before}\
                 Ask the administrator before you send it again."
            ),
            format!(
                "Der Administrator dieses Mailsystems hat sie zurückgesendet. {before}Fragen Sie den \
                 Administrator, bevor Sie die Nachricht erneut senden."
            ),
        )
    }
}
