//! The form for an answer, and the pages that follow it.
use super::Screens;
use crate::letters::pickup::pages::{
    AnswerProblem,
    page::{Anchor, AnswerFields, Fact, Page},
};
use axum::http::StatusCode;
use sealane_pickup_view::MAX_ANSWER_FILES;

impl Screens {
    /// Returns an empty form for an answer of up to `max_bytes`. It goes to `addressee`, if that is known.
    pub(in crate::letters::pickup::pages) fn answer_form(
        &self,
        addressee: Option<&str>,
        token: &str,
        max_bytes: usize,
    ) -> AnswerFields {
        let size = match max_bytes / 1000 {
            kilobytes @ ..1000 => format!("{kilobytes} kB"),
            kilobytes => format!("{} MB", kilobytes / 1000),
        };
        AnswerFields {
            path: format!("{}/answer/{token}", self.path),
            heading: self.pick("Answer in confidence", "Vertraulich antworten"),
            text_label: match addressee {
                Some(to) => self.pick(format!("Your answer to {to}"), format!("Ihre Antwort an {to}")),
                None => self.pick("Your answer", "Ihre Antwort").to_owned(),
            },
            text: String::new(),
            files_label: self.pick(
                format!("Attachments (up to {MAX_ANSWER_FILES} files, {size} in all)"),
                format!("Anhänge (bis zu {MAX_ANSWER_FILES} Dateien, zusammen {size})"),
            ),
            advice: self.pick(
                "Send your answer within an hour of asking for the code. You get no copy of it.",
                "Senden Sie Ihre Antwort innerhalb einer Stunde, nachdem Sie den Code angefordert haben. \
                 Sie erhalten keine Kopie.",
            ),
            button: self.pick("Send the answer", "Antwort senden"),
        }
    }

    /// Tells the reader of a message how to answer it. There is no `form` if its author takes no answers.
    pub(in crate::letters::pickup::pages) fn offer_answer(&self, page: &mut Page, form: Option<AnswerFields>) {
        let warning = match form {
            Some(_) => self.pick(
                "An ordinary reply by mail is not confidential. Use the form below instead.",
                "Eine gewöhnliche Antwort per E-Mail ist nicht vertraulich. \
                 Verwenden Sie stattdessen das Formular unten.",
            ),
            None => self.pick(
                "An ordinary reply by mail is not confidential.",
                "Eine gewöhnliche Antwort per E-Mail ist nicht vertraulich.",
            ),
        };
        page.paragraphs.push(warning.to_owned());
        // The form names the address that gets the answer, which may be another one.
        page.details.retain(|fact| form.is_none() || fact.label != self.reply_label());
        page.answer = form;
    }

    fn with_way_back(&self, page: Page) -> Page {
        let label = self.pick("Back to the message", "Zurück zur Nachricht").to_owned();
        Page { further: Some(Anchor { path: self.path.clone(), label, size: String::new() }), ..page }
    }

    pub(in crate::letters::pickup::pages) fn answer_sent(&self, addressee: Option<&str>) -> Page {
        let title = self.pick("Your answer has been sent", "Ihre Antwort wurde gesendet");
        let to = addressee.map(|address| Fact { label: self.pick("To", "An"), value: address.to_owned() });
        let text = self.pick(
            "If the sender replies, you get a new protected message.",
            "Wenn der Absender antwortet, erhalten Sie eine neue geschützte Nachricht.",
        );
        self.with_way_back(Page { facts: Vec::from_iter(to), ..self.page(StatusCode::OK, title, text) })
    }

    /// Returns the page for an answer that was not sent. It has the visitor's `text` in the `form` if another
    /// attempt can succeed, and otherwise for copying.
    pub(in crate::letters::pickup::pages) fn answer_failed(
        &self,
        problem: AnswerProblem,
        text: String,
        form: AnswerFields,
    ) -> Page {
        let (status, english, german) = match problem {
            AnswerProblem::NoSession => (
                StatusCode::FORBIDDEN,
                "Your session has ended. Copy your text, and open the message again with a new code.",
                "Ihre Sitzung ist abgelaufen. Kopieren Sie Ihren Text, und öffnen Sie die Nachricht mit einem \
                 neuen Code erneut.",
            ),
            AnswerProblem::Gone => (
                StatusCode::GONE,
                "The message is no longer available, so it cannot be answered here. Please contact the sender.",
                "Die Nachricht liegt nicht mehr bereit und lässt sich deshalb hier nicht beantworten. \
                 Bitte wenden Sie sich an den Absender.",
            ),
            AnswerProblem::NoMailbox => (
                StatusCode::UNPROCESSABLE_ENTITY,
                "The sender's address does not take mail. Please contact the sender in another way.",
                "Die Adresse des Absenders nimmt keine E-Mails an. Bitte wenden Sie sich auf anderem Weg an ihn.",
            ),
            AnswerProblem::NotOffered => (
                StatusCode::FORBIDDEN,
                "This message cannot be answered here. Please contact the sender in another way.",
                "Diese Nachricht lässt sich hier nicht beantworten. \
                 Bitte wenden Sie sich auf anderem Weg an den Absender.",
            ),
            AnswerProblem::TooMany => (
                StatusCode::TOO_MANY_REQUESTS,
                "No more answers can be sent to this message. Please ask the sender for a new one.",
                "Auf diese Nachricht sind keine weiteren Antworten möglich. Bitten Sie den Absender um eine neue.",
            ),
            AnswerProblem::TooLarge => (
                StatusCode::PAYLOAD_TOO_LARGE,
                "The answer is too large. Please choose smaller files, or send it in several parts.",
                "Die Antwort ist zu groß. Bitte wählen Sie kleinere Dateien, oder senden Sie sie in mehreren Teilen.",
            ),
            AnswerProblem::TooManyFiles => (
                StatusCode::PAYLOAD_TOO_LARGE,
                "The answer has too many files. Please send it in several parts.",
                "Die Antwort hat zu viele Dateien. Bitte senden Sie sie in mehreren Teilen.",
            ),
            AnswerProblem::Empty => (
                StatusCode::BAD_REQUEST,
                "Please write a text or choose a file.",
                "Bitte schreiben Sie einen Text oder wählen Sie eine Datei.",
            ),
            AnswerProblem::Incomplete => (
                StatusCode::BAD_REQUEST,
                "The answer did not arrive whole. Choose your files again, and send it once more.",
                "Die Antwort kam nicht vollständig an. Wählen Sie Ihre Dateien erneut, und senden Sie sie noch einmal.",
            ),
            AnswerProblem::Refused => (
                StatusCode::UNPROCESSABLE_ENTITY,
                "The sender's mail system has refused the answer. If it had attachments, \
                 try it without them. Otherwise contact the sender.",
                "Das Mailsystem des Absenders hat die Antwort abgewiesen. Falls sie Anhänge hatte, \
                 versuchen Sie es ohne. Andernfalls wenden Sie sich an den Absender.",
            ),
            AnswerProblem::Deferred => (
                StatusCode::SERVICE_UNAVAILABLE,
                "The mail system has not confirmed the answer. \
                 Choose your files again, and send it once more in a minute.",
                "Das Mailsystem hat die Antwort nicht bestätigt. \
                 Wählen Sie Ihre Dateien erneut, und senden Sie sie in einer Minute noch einmal.",
            ),
        };
        let title = self.pick("Your answer has not been sent", "Ihre Antwort wurde nicht gesendet");
        let (answer, unsent_text) = match problem {
            AnswerProblem::NoSession
            | AnswerProblem::Gone
            | AnswerProblem::NoMailbox
            | AnswerProblem::NotOffered
            | AnswerProblem::TooMany => (None, text),
            _ => (Some(AnswerFields { text, ..form }), String::new()),
        };
        self.with_way_back(Page {
            alert: self.pick(english, german).to_owned(),
            paragraphs: Vec::new(),
            unsent_label: self.pick("Your text", "Ihr Text"),
            unsent_text,
            answer,
            ..self.page(status, title, "")
        })
    }
}
