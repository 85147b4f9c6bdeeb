//! The page of an open link: it offers to mail a code, and takes the code.
use super::{LinkPurpose, Screens};
use crate::letters::pickup::pages::page::{Button, Page};
use axum::http::StatusCode;
use sealane_wire::v1::{Letter, LetterMailKind, LetterStepKind};
use sealane_wording::PickupCause;

/// Why a visitor sees the form again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::letters::pickup::pages) enum Problem {
    /// What was entered cannot be a code.
    Malformed,
    WrongCode,
    /// No code is valid any more.
    NoCode,
    /// Too many codes were mailed in the last hour.
    TryLater,
    /// The link gets no more codes.
    Locked,
    /// The code was right, but the browser did not return the session cookie.
    NoCookie,
    CodeBounced,
}

impl Problem {
    /// Returns the problem if the mail with the latest code has bounced.
    pub(super) fn of_code_mail(letter: &Letter) -> Option<Self> {
        let last = letter.steps.iter().rfind(|s| s.mail() == LetterMailKind::Code)?;
        (last.kind() == LetterStepKind::MailBounced).then_some(Self::CodeBounced)
    }
}

impl Screens {
    /// `tries_left` is 0 if no code is valid.
    pub(super) fn code_form(&self, mailbox: &str, tries_left: u32, problem: Option<Problem>) -> Page {
        let (title, introduction) = self.introduction();
        let mut page = self.page(StatusCode::OK, title, introduction);
        if let Some(problem) = problem {
            (page.status, page.alert) = self.alert(problem, tries_left);
        }
        let button = |value, class, label| Button { value, class, label };
        if tries_left == 0 {
            page.paragraphs.push(self.pick(
                format!("To make sure that it is you, we first send a code to {mailbox}."),
                format!("Um sicherzugehen, dass Sie es sind, senden wir zuerst einen Code an {mailbox}."),
            ));
            let label = self.pick("Send me a code", "Code senden");
            page.send_button = Some(button("code", "primary", label));
            return page;
        }
        if problem != Some(Problem::CodeBounced) {
            page.paragraphs.push(self.pick(
                format!("We have sent a code to {mailbox}. It can take a few minutes. Look in your spam folder too."),
                format!(
                    "Wir haben einen Code an {mailbox} gesendet. Das kann einige Minuten dauern. \
                     Sehen Sie auch im Spam-Ordner nach."
                ),
            ));
        }
        page.code_label = self.pick("Code (8 digits)", "Code (8 Ziffern)");
        page.code_buttons = if self.is_offer() {
            vec![
                button("accept", "primary", self.pick("Accept", "Annehmen")),
                button("refuse", "secondary", self.pick("Refuse", "Ablehnen")),
            ]
        } else {
            vec![button("open", "primary", self.pick("Open the message", "Nachricht öffnen"))]
        };
        let label = self.pick("Send the code again", "Code noch einmal senden");
        page.send_button = Some(button("code", "quiet", label));
        page
    }

    /// Returns the title, and the explanation of what the visitor is asked to do.
    fn introduction(&self) -> (&'static str, &'static str) {
        if self.purpose == LinkPurpose::Read(PickupCause::Undelivered) {
            return (
                self.pick("Read your message here", "Lesen Sie Ihre Nachricht hier"),
                self.pick(
                    "You have accepted the message, but it could not be delivered to your mailbox. You \
                     can read it and download its attachments here.",
                    "Sie haben die Nachricht angenommen, aber sie ließ sich nicht in Ihr Postfach \
                     zustellen. Hier können Sie sie lesen und ihre Anhänge herunterladen.",
                ),
            );
        }
        if !self.is_offer() {
            return (
                self.pick("A protected message for you", "Eine geschützte Nachricht für Sie"),
                self.pick(
                    "You can read the message and download its attachments here.",
                    "Hier können Sie die Nachricht lesen und ihre Anhänge herunterladen.",
                ),
            );
        }
        (
            self.pick("A certified message for you", "Eine Nachricht mit Empfangsbestätigung für Sie"),
            self.pick(
                "If you accept the message, you get it or a link to it by mail, and the sender gets a \
                 receipt. You confirm only that you received it, not that you agree with it. If you \
                 refuse it or do not answer in time, it is returned to the sender.",
                "Wenn Sie die Nachricht annehmen, erhalten Sie sie oder einen Link dazu per E-Mail, \
                 und der Absender erhält eine Bestätigung. Sie bestätigen nur den Empfang, nicht den \
                 Inhalt. Lehnen Sie ab oder antworten Sie nicht rechtzeitig, geht sie an den \
                 Absender zurück.",
            ),
        )
    }

    fn alert(&self, problem: Problem, tries_left: u32) -> (StatusCode, String) {
        let (status, english, german) = match problem {
            Problem::WrongCode if tries_left > 0 => {
                let text = self.pick(
                    format!("The code is wrong. Tries left: {tries_left}."),
                    format!("Der Code ist falsch. Verbleibende Versuche: {tries_left}."),
                );
                return (StatusCode::FORBIDDEN, text);
            }
            Problem::WrongCode => (
                StatusCode::FORBIDDEN,
                "The code is wrong, and that was the last try. Please ask for a new code.",
                "Der Code ist falsch, und das war der letzte Versuch. Bitte fordern Sie einen neuen an.",
            ),
            Problem::NoCode => (
                StatusCode::FORBIDDEN,
                "The code is no longer valid. Please ask for a new one.",
                "Der Code gilt nicht mehr. Bitte fordern Sie einen neuen an.",
            ),
            Problem::Malformed => (
                StatusCode::BAD_REQUEST,
                "Please enter the 8 digits from the mail.",
                "Bitte geben Sie die 8 Ziffern aus der E-Mail ein.",
            ),
            Problem::TryLater => (
                StatusCode::TOO_MANY_REQUESTS,
                "Too many codes have been sent. You can ask for another one in an hour.",
                "Es wurden zu viele Codes gesendet. In einer Stunde können Sie wieder einen anfordern.",
            ),
            Problem::Locked => (
                StatusCode::TOO_MANY_REQUESTS,
                "No more codes can be sent for this message. Please ask the sender to send it again.",
                "Für diese Nachricht können keine Codes mehr gesendet werden. Bitten Sie den Absender, \
                 sie noch einmal zu senden.",
            ),
            Problem::CodeBounced => (
                StatusCode::OK,
                "The mail with the code could not be delivered. Try again later, or contact the sender.",
                "Die E-Mail mit dem Code ließ sich nicht zustellen. Versuchen Sie es später noch einmal, \
                 oder wenden Sie sich an den Absender.",
            ),
            Problem::NoCookie => (
                StatusCode::OK,
                "To show the message, your browser must allow a cookie for this page. Allow it, and \
                 enter the code again.",
                "Um die Nachricht zu zeigen, muss Ihr Browser ein Cookie für diese Seite zulassen. \
                 Erlauben Sie es, und geben Sie den Code noch einmal ein.",
            ),
        };
        (status, self.pick(english, german).to_owned())
    }
}
