//! The page that shows a message.
use super::{Screens, Visit, WHOLE_MESSAGE};
use crate::letters::pickup::pages::page::{Anchor, Fact, Frame, Page};
use axum::http::StatusCode;
use jiff::fmt::rfc2822::DateTimeParser;
use sealane_pickup_view::{MessageView, Omission};

impl Screens {
    /// Returns the page that shows a message of `size` bytes.
    pub(in crate::letters::pickup::pages) fn message(&self, mut view: MessageView, size: usize, until_ms: u64) -> Page {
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
        // Most signatures have a remote logo.
        if view.omissions.remove(&Omission::Image) {
            page.note = self.omission(Omission::Image);
        }
        if !view.omissions.is_empty() {
            let warning = self.pick(
                "This page cannot show all of the message. The details are below.",
                "Diese Seite kann nicht die ganze Nachricht zeigen. Näheres steht unten.",
            );
            warning.clone_into(&mut page.alert);
            page.omissions = view.omissions.iter().map(|o| self.omission(*o)).collect();
            page.omissions_advice = self.pick(
                "To see the rest, download the whole message and open it in a mail program.",
                "Um den Rest zu sehen, laden Sie die ganze Nachricht herunter und öffnen Sie sie in einem \
                 E-Mail-Programm.",
            );
        } else if view.text.is_empty() && view.document.is_none() {
            let note = self.pick("The message has no text.", "Die Nachricht enthält keinen Text.");
            page.paragraphs.insert(0, note.to_owned());
        }
        let fact = |(label, value): (_, String)| (!value.is_empty()).then_some(Fact { label, value });
        page.facts.extend(fact((self.pick("From", "Von"), view.from)));
        let details = [
            (self.pick("To", "An"), view.to),
            (self.pick("Cc", "Kopie"), view.cc),
            (self.reply_label(), view.reply_to),
            (self.pick("Date", "Datum"), self.local_date(&view.date).unwrap_or(view.date)),
        ];
        page.details = details.into_iter().filter_map(fact).chain([self.deadline(until_ms)]).collect();
        page.text = view.text;
        page.frame = view.document.map(|document| Frame {
            document,
            needs_quirks: view.needs_quirks,
            title: self.pick("Text of the message", "Text der Nachricht"),
            open_label: self
                .pick("Open in a full window to read or print", "Zum Lesen oder Drucken im ganzen Fenster öffnen"),
            print_warning: self.pick(
                "This printout may lack the end of the text. To print all of it, first open it in a full window.",
                "In diesem Ausdruck kann das Ende des Textes fehlen. \
                 Um alles zu drucken, öffnen Sie ihn zuerst im ganzen Fenster.",
            ),
            alternative_label: self.pick("The sender's plain text version", "Nur-Text-Fassung des Absenders"),
            alternative: view.alternative,
        });
        page.files_heading = self.pick("Attachments", "Anhänge");
        for (n, (name, size)) in view.files.into_iter().enumerate() {
            page.files.push(self.file(&n.to_string(), name, size));
        }
        let whole = self.pick("Download the whole message", "Ganze Nachricht herunterladen");
        page.further = Some(self.file(WHOLE_MESSAGE, whole.to_owned(), size));
        page
    }

    pub(super) fn reply_label(&self) -> &'static str {
        self.pick("Reply to", "Antwort an")
    }

    /// Returns the value of a Date field in the sender's time zone. Exchange writes that field in UTC.
    fn local_date(&self, field: &str) -> Option<String> {
        let seconds = DateTimeParser::new().relaxed_weekday(true).parse_timestamp(field).ok()?.as_second();
        Some(self.style.date(seconds.try_into().ok()?))
    }

    /// Says in the page of a forwarded message that its From field proves nothing.
    pub(in crate::letters::pickup::pages) fn qualify_author(&self, page: &mut Page, visit: &Visit) {
        if visit.reply.registration.as_ref().is_some_and(|link| link.is_forwarded) {
            let value = self.pick(
                "The message was forwarded or sent automatically. Its author has not been verified.",
                "Die Nachricht wurde weitergeleitet oder automatisch versandt. Ihr Verfasser ist nicht geprüft.",
            );
            page.facts.insert(0, Fact { label: self.pick("Caution", "Achtung"), value: value.to_owned() });
        }
    }

    fn file(&self, segment: &str, label: String, bytes: usize) -> Anchor {
        let tenths = bytes.div_ceil(100_000);
        let separator = self.pick('.', ',');
        Anchor {
            path: format!("{}/files/{segment}", self.path),
            label,
            size: match bytes.div_ceil(1000) {
                kilobytes @ ..1000 => format!("{kilobytes} kB"),
                _ => format!("{}{separator}{} MB", tenths / 10, tenths % 10),
            },
        }
    }

    fn omission(&self, omission: Omission) -> &'static str {
        match omission {
            Omission::Limit => self.pick(
                "The message is too long or too complex, so a part of it is missing.",
                "Die Nachricht ist zu lang oder zu verschachtelt, daher fehlt ein Teil.",
            ),
            Omission::Damaged => self.pick(
                "The message is damaged. Text or attachments may be missing or garbled.",
                "Die Nachricht ist beschädigt. Text oder Anhänge können fehlen oder entstellt sein.",
            ),
            Omission::Encrypted => {
                self.pick("Encrypted content is not shown.", "Verschlüsselte Inhalte werden nicht angezeigt.")
            }
            Omission::Format => self.pick(
                "A part has a format that is not shown here. It is among the attachments.",
                "Ein Teil hat ein Format, das hier nicht angezeigt wird. Er steht bei den Anhängen.",
            ),
            Omission::Characters => self.pick(
                "Some characters may be wrong, such as accents, symbols or units.",
                "Einzelne Zeichen können falsch sein, etwa Umlaute, Symbole oder Einheiten.",
            ),
            Omission::Image => self.pick("Some images are not shown.", "Einige Bilder fehlen."),
            Omission::Object => self.pick(
                "Form fields, drawings, formulas, scripts or other embedded content were removed.",
                "Formularfelder, Zeichnungen, Formeln, Skripte oder andere Objekte wurden entfernt.",
            ),
            Omission::Link => self.pick(
                "Some links were switched off. Their text is still shown.",
                "Einige Links wurden abgeschaltet. Ihr Text wird weiter angezeigt.",
            ),
            Omission::Style => self.pick(
                "Some formatting is missing. It may have marked, struck out or hidden text.",
                "Einige Formatierungen fehlen. Sie könnten Text markieren, streichen oder ausblenden.",
            ),
        }
    }
}
