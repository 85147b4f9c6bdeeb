//! What each pick-up page says, in English and German. It does no I/O.
mod code_form;

pub(super) use code_form::Problem;

use super::page::{Anchor, Fact, Page};
use crate::pickup::{Link, Visit};
use axum::http::StatusCode;
use sealane_content::MessageView;
use sealane_letters::{Language, Style};
use sealane_wire::v1::{self, PickupKind, PickupState};

/// The last segment of the path from which the whole message is downloaded.
pub(super) const WHOLE_MESSAGE: &str = "message";

/// The writer of the pages of one link, for one visitor.
#[derive(Debug, Clone)]
pub(super) struct Screens {
    /// The style of the sender's domain, with the visitor's language.
    style: Style,
    path: String,
    is_offer: bool,
}

impl Screens {
    /// `language` is the browser's. Without one, the pages are in the language of `style`.
    pub(super) fn new(style: &Style, language: Option<Language>, link: Option<&Link>) -> Self {
        Self {
            style: Style {
                language: language.unwrap_or(style.language),
                ..style.clone()
            },
            path: link.map(Link::path).unwrap_or_default(),
            is_offer: link.is_some_and(|link| link.subject.kind == PickupKind::Offer),
        }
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
                label: self
                    .pick("Open the page again", "Seite erneut öffnen")
                    .to_owned(),
                size: String::new(),
            }),
            ..self.page(StatusCode::SERVICE_UNAVAILABLE, title, text)
        }
    }

    /// Returns the page of a message that an administrator has removed or held.
    pub(super) fn withdrawn(&self) -> Page {
        let title = self.pick(
            "The message is not available",
            "Die Nachricht ist nicht abrufbar",
        );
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
        let (status, title, text) = match visit.reply.state() {
            PickupState::Unknown => return self.unknown(),
            PickupState::Waiting | PickupState::Opened if !self.is_offer && visit.size.is_none() => {
                return self.withdrawn();
            }
            PickupState::Waiting | PickupState::Opened => {
                facts.push(self.deadline(registration.deadline_ms));
                let form = self.code_form(&registration.mailbox, visit.reply.tries_left, problem);
                return Page { facts, ..form };
            }
            PickupState::Accepted => (
                StatusCode::OK,
                self.pick("The message is accepted", "Die Nachricht ist angenommen"),
                self.pick(
                    "You get a mail with the message, or with a new link at which to read it, usually \
                     within a few minutes. The sender gets a receipt. You can close this page.",
                    "Sie erhalten eine E-Mail mit der Nachricht oder mit einem neuen Link zum Abruf, \
                     meist innerhalb weniger Minuten. Der Absender erhält eine Empfangsbestätigung. \
                     Sie können diese Seite schließen.",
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
                self.pick(
                    "The message is no longer available",
                    "Die Nachricht liegt nicht mehr bereit",
                ),
                self.pick(
                    "If you still need it, ask the sender to send it again.",
                    "Wenn Sie sie noch brauchen, bitten Sie den Absender, sie noch einmal zu senden.",
                ),
            ),
        };
        Page {
            facts,
            ..self.page(status, title, text)
        }
    }

    /// Returns the page that follows a request for a code.
    pub(super) fn code_sent(&self, visit: &Visit) -> Page {
        let mut page = self.state(visit, None);
        if !page.code_buttons.is_empty() {
            let title = self.pick("Your code is on its way", "Ihr Code ist unterwegs");
            title.clone_into(&mut page.title);
        }
        page
    }

    /// Returns the page that shows a message of `size` bytes.
    pub(super) fn message(&self, view: MessageView, size: usize, until_ms: u64) -> Page {
        let title = match view.subject.trim() {
            "" => self.pick("(no subject)", "(kein Betreff)"),
            subject => subject,
        };
        let advice = self.pick(
            "Save what you need while the message is available. It is not sent to you by mail.",
            "Speichern Sie, was Sie brauchen, solange die Nachricht abrufbar ist. Sie wird Ihnen \
             nicht per E-Mail zugestellt.",
        );
        let mut page = self.page(StatusCode::OK, title, advice);
        if view.is_partial {
            let alert = self.pick(
                "This page cannot show all of the message. Download the whole message below, and open \
                 it in a mail program.",
                "Diese Seite kann nicht die ganze Nachricht zeigen. Laden Sie sie unten vollständig \
                 herunter, und öffnen Sie sie in einem E-Mail-Programm.",
            );
            alert.clone_into(&mut page.alert);
        }
        let fields = [
            (self.pick("From", "Von"), view.from),
            (self.pick("To", "An"), view.to),
            (self.pick("Cc", "Kopie"), view.cc),
        ];
        let fields = fields.into_iter().filter(|(_, value)| !value.is_empty());
        page.facts = fields.map(|(label, value)| Fact { label, value }).collect();
        page.facts.push(self.deadline(until_ms));
        page.text = view.text;
        page.files_heading = self.pick("Attachments", "Anhänge");
        for (n, (name, size)) in view.files.into_iter().enumerate() {
            page.files.push(self.file(&n.to_string(), name, size));
        }
        let whole = self.pick(
            "Download the whole message",
            "Ganze Nachricht herunterladen",
        );
        page.further = Some(self.file(WHOLE_MESSAGE, whole.to_owned(), size));
        page
    }

    fn file(&self, segment: &str, label: String, bytes: usize) -> Anchor {
        let (tenths, separator) = (bytes.div_ceil(100_000), self.pick('.', ','));
        Anchor {
            path: format!("{}/files/{segment}", self.path),
            label,
            size: match bytes.div_ceil(1000) {
                kilobytes @ ..1000 => format!("{kilobytes} kB"),
                _ => format!("{}{separator}{} MB", tenths / 10, tenths % 10),
            },
        }
    }

    fn parties(&self, registration: &v1::PickupRegistration) -> Vec<Fact> {
        let fact = |label, address: &str| Fact {
            label,
            value: address.to_owned(),
        };
        vec![
            fact(self.pick("Sender", "Absender"), &registration.sender),
            fact(self.pick("Recipient", "Empfänger"), &registration.mailbox),
        ]
    }

    fn deadline(&self, ms: u64) -> Fact {
        Fact {
            label: match self.is_offer {
                true => self.pick("Answer by", "Frist"),
                false => self.pick("Available until", "Abrufbar bis"),
            },
            value: self.style.date(ms / 1000),
        }
    }
}
