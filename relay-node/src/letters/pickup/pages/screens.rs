//! What each pick-up page says, in English and German. It does no I/O.
mod answer;
mod code_form;
mod message;

pub(super) use code_form::Problem;

use super::page::{Anchor, Fact, Page};
use crate::letters::pickup::{Link, Visit};
use axum::http::StatusCode;
use sealane_wire::v1::{self, PickupKind, PickupState};
use sealane_wording::{Language, PickupCause, Style};

/// The last segment of the path from which the whole message is downloaded.
pub(super) const WHOLE_MESSAGE: &str = "message";

/// The writer of the pages of one link, for one visitor.
#[derive(Debug, Clone)]
pub(super) struct Screens {
    /// The style of the sender's domain, with the visitor's language.
    style: Style,
    path: String,
    purpose: LinkPurpose,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LinkPurpose {
    Answer,
    Read(PickupCause),
}

impl Screens {
    /// `language` is the browser's. Without one, the pages are in the language of `style`.
    pub(super) fn new(style: &Style, language: Option<Language>, link: Option<&Link>) -> Self {
        Self {
            style: Style { language: language.unwrap_or(style.language), ..style.clone() },
            path: link.map(Link::path).unwrap_or_default(),
            purpose: match link.map(|link| link.subject.kind) {
                Some(PickupKind::Offer) => LinkPurpose::Answer,
                _ => LinkPurpose::Read(PickupCause::NoKey),
            },
        }
    }

    /// Returns the writer for what a visit has found: the link of an offer may now show the message.
    pub(super) fn after(mut self, visit: &Visit) -> Self {
        if visit.reply.letter.as_ref().is_some_and(|l| l.is_kept) {
            self.purpose = LinkPurpose::Read(PickupCause::Undelivered);
        }
        self
    }

    fn is_offer(&self) -> bool {
        self.purpose == LinkPurpose::Answer
    }

    fn pick<T>(&self, english: T, german: T) -> T {
        self.style.language.pick(english, german)
    }

    fn page(&self, status: StatusCode, title: &str, paragraph: &str) -> Page {
        Page {
            status,
            language: self.style.language.tag(),
            organisation: self.style.organisation.clone().unwrap_or_default(),
            title: title.to_owned(),
            paragraphs: vec![paragraph.to_owned()],
            path: self.path.clone(),
            footer: self.pick(
                "This page never asks for a password or a payment.",
                "Diese Seite fragt nie nach einem Passwort oder einer Zahlung.",
            ),
            ..Page::default()
        }
    }

    /// Returns the page of a link that does not exist.
    pub(super) fn unknown(&self) -> Page {
        let title = self.pick("This link is not valid", "Dieser Link ist nicht gültig");
        let text = self.pick(
            "Check that you have opened the whole link from the mail. If the link is old, ask the \
             sender to send the message again.",
            "Prüfen Sie, ob Sie den vollständigen Link aus der E-Mail geöffnet haben. Ist der Link \
             schon älter, bitten Sie den Absender, die Nachricht noch einmal zu senden.",
        );
        self.page(StatusCode::NOT_FOUND, title, text)
    }

    /// Returns the page for a cluster that does not answer, and may have taken the step anyway.
    pub(super) fn unavailable(&self) -> Page {
        let title = self.pick("Please try again", "Bitte versuchen Sie es noch einmal");
        let text = self.pick(
            "The mail system is not answering at the moment. Open the page again in a minute. If you \
             have just pressed a button, the page will then show whether that worked.",
            "Das Mailsystem antwortet gerade nicht. Öffnen Sie die Seite in einer Minute erneut. Falls \
             Sie eben eine Schaltfläche gedrückt haben, sehen Sie dann, ob das geklappt hat.",
        );
        Page {
            further: Some(Anchor {
                path: self.path.clone(),
                label: self.pick("Open the page again", "Seite erneut öffnen").to_owned(),
                size: String::new(),
            }),
            ..self.page(StatusCode::SERVICE_UNAVAILABLE, title, text)
        }
    }

    /// Returns the page of a message that an administrator has removed or held.
    pub(super) fn withdrawn(&self) -> Page {
        let title = self.pick("The message is not available", "Die Nachricht ist nicht abrufbar");
        let text = self.pick(
            "It has been withdrawn or held back. Please contact the sender.",
            "Sie wurde zurückgezogen oder angehalten. Bitte wenden Sie sich an den Absender.",
        );
        self.page(StatusCode::GONE, title, text)
    }

    /// Returns the page for the state of a link. `problem` is shown only while the link is open.
    pub(super) fn state(&self, visit: &Visit, problem: Option<Problem>) -> Page {
        let registration = visit.reply.registration.clone().unwrap_or_default();
        let mut facts = self.parties(&registration);
        let letter = visit.reply.letter.clone().unwrap_or_default();
        let state = match visit.reply.state() {
            PickupState::Accepted if letter.is_readable() => PickupState::Waiting,
            PickupState::Accepted if letter.is_kept => PickupState::Closed,
            state => state,
        };
        let (status, title, text) = match state {
            PickupState::Unknown => return self.unknown(),
            _ if letter.is_withdrawn => return self.withdrawn(),
            PickupState::Waiting if letter.acceptance_waits => (
                StatusCode::OK,
                self.pick("Your acceptance is waiting", "Ihre Annahme ist vorgemerkt"),
                self.pick(
                    "The sender's mail system is holding the message back. Your acceptance counts only \
                     if it is released. You then get the message, and the sender gets a receipt.",
                    "Das Mailsystem des Absenders hält die Nachricht zurück. Ihre Annahme gilt erst, \
                     wenn sie freigegeben wird. Dann erhalten Sie die Nachricht und der Absender eine \
                     Empfangsbestätigung.",
                ),
            ),
            PickupState::Waiting | PickupState::Opened if !self.is_offer() && visit.size.is_none() => {
                return self.withdrawn();
            }
            PickupState::Waiting | PickupState::Opened => {
                facts.push(self.deadline(registration.deadline_ms));
                let problem = problem.or_else(|| Problem::of_code_mail(&letter));
                let form = self.code_form(&registration.mailbox, visit.reply.tries_left, problem);
                return Page { facts, ..form };
            }
            PickupState::Accepted => (
                StatusCode::OK,
                self.pick("The message is accepted", "Die Nachricht ist angenommen"),
                self.pick(
                    "The sender gets a receipt. A mail with the message, or with a new link at which to \
                     read it, usually arrives within a few minutes. If none does, open this page again. \
                     If it does not offer you the message either, contact the sender: your email provider \
                     may have refused it.",
                    "Der Absender erhält eine Empfangsbestätigung. Eine E-Mail mit der Nachricht oder mit \
                     einem neuen Link zum Abruf kommt meist innerhalb weniger Minuten an. Falls nicht, \
                     öffnen Sie diese Seite erneut. Ist die Nachricht auch hier nicht abrufbar, wenden Sie \
                     sich an den Absender: Ihr E-Mail-Anbieter hat sie möglicherweise abgewiesen.",
                ),
            ),
            PickupState::Refused => (
                StatusCode::OK,
                self.pick("The message is refused", "Die Nachricht ist abgelehnt"),
                self.pick(
                    "You will not get it, and the sender is told so. You can close this page.",
                    "Sie erhalten sie nicht, und der Absender wird darüber informiert. Sie können \
                     diese Seite schließen.",
                ),
            ),
            PickupState::Closed | PickupState::Expired => (
                StatusCode::GONE,
                self.pick("The message is no longer available", "Die Nachricht liegt nicht mehr bereit"),
                self.pick(
                    "If you still need it, ask the sender to send it again.",
                    "Wenn Sie sie noch brauchen, bitten Sie den Absender, sie noch einmal zu senden.",
                ),
            ),
        };
        Page { facts, ..self.page(status, title, text) }
    }

    /// Returns the page that follows a request for a code.
    pub(super) fn code_sent(&self, visit: &Visit) -> Page {
        let mut page = self.state(visit, None);
        if !page.code_buttons.is_empty() && page.alert.is_empty() {
            let title = self.pick("Your code is on its way", "Ihr Code ist unterwegs");
            title.clone_into(&mut page.title);
        }
        page
    }

    fn parties(&self, registration: &v1::PickupRegistration) -> Vec<Fact> {
        let fact = |label, address: &str| Fact { label, value: address.to_owned() };
        let sender = Some(&registration.domain).filter(|domain| !domain.is_empty()).unwrap_or(&registration.sender);
        vec![
            fact(self.pick("Sender", "Absender"), sender),
            fact(self.pick("Recipient", "Empfänger"), &registration.mailbox),
        ]
    }

    fn deadline(&self, ms: u64) -> Fact {
        Fact {
            label: if self.is_offer() {
                self.pick("Answer by", "Frist")
            } else {
                self.pick("Available until", "Abrufbar bis")
            },
            value: self.style.date(ms / 1000),
        }
    }
}
