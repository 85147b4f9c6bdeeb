//! The form for an answer, and the pages that follow it.
use super::Screens;
use crate::letters::pickup::pages::{
    AnswerProblem,
    page::{Anchor, AnswerFields, Page},
};
use axum::http::StatusCode;
use sealane_pickup_view::MAX_ANSWER_FILES;

impl Screens {
    /// Returns an empty form for an answer to `author` of up to `max_bytes`.
    pub(in crate::letters::pickup::pages) fn answer_form(
        &self,
        author: &str,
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
            text_label: self.pick(format!("Your answer to {author}"), format!("Ihre Antwort an {author}")),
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
        page.answer = form;
    }

    fn with_way_back(&self, page: Page) -> Page {
        let label = self.pick("Back to the message", "Zurück zur Nachricht").to_owned();
        Page { further: Some(Anchor { path: self.path.clone(), label, size: String::new() }), ..page }
    }

    pub(in crate::letters::pickup::pages) fn answer_sent(&self) -> Page {
        let title = self.pick("Your answer has been sent", "Ihre Antwort wurde gesendet");
        let text = self.pick(
            "If the sender replies, you get a new protected message.",
            "Wenn der Absender antwortet, erhalten Sie eine neue geschützte Nachricht.",
        );
        self.with_way_back(self.page(StatusCode::OK, title, text))
    }

    /// Returns the page for an answer that was not sent. It has the visitor's `text` in the `form`, if another
    /// attempt can succeed.
    pub(in crate::letters::pickup::pages) fn answer_failed(
        &self,
        problem: AnswerProblem,
        text: String,
        form: Option<AnswerFields>,
    ) -> Page {
        let (status, english, german) = match problem {
            AnswerProblem::NoSession => (
                StatusCode::FORBIDDEN,
                "Your session has ended. Go back in your browser and copy your text. \
                 Then open the message with a new code.",
                "Ihre Sitzung ist abgelaufen. Gehen Sie im Browser zurück und kopieren Sie Ihren Text. \
                 Öffnen Sie die Nachricht dann mit einem neuen Code.",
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
                "The answer is too large, or has too many files. Please send it in several parts.",
                "Die Antwort ist zu groß oder hat zu viele Dateien. Bitte senden Sie sie in mehreren Teilen.",
            ),
            AnswerProblem::Empty => (
                StatusCode::BAD_REQUEST,
                "Please write a text or choose a file.",
                "Bitte schreiben Sie einen Text oder wählen Sie eine Datei.",
            ),
            AnswerProblem::Incomplete => (
                StatusCode::BAD_REQUEST,
                "The answer did not arrive whole. Please send it again.",
                "Die Antwort kam nicht vollständig an. Bitte senden Sie sie noch einmal.",
            ),
            AnswerProblem::Refused => (
                StatusCode::UNPROCESSABLE_ENTITY,
                "The sender's mail system has refused the answer, perhaps because of an attachment. \
                 Try it without, or contact the sender.",
                "Das Mailsystem des Absenders hat die Antwort abgewiesen, vielleicht wegen eines Anhangs. \
                 Versuchen Sie es ohne, oder wenden Sie sich an den Absender.",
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
        self.with_way_back(Page {
            alert: self.pick(english, german).to_owned(),
            paragraphs: Vec::new(),
            answer: form.filter(|_| problem != AnswerProblem::TooMany).map(|form| AnswerFields { text, ..form }),
            ..self.page(status, title, "")
        })
    }
}
