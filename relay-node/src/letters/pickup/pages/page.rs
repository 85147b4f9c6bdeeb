//! The templates of the pick-up pages. They escape every value, and omit what is empty.
use super::headers;
use askama::Template;
use axum::{http::StatusCode, response::Response};

/// The content of a page, in the order in which it is shown.
#[derive(Debug, Default, Template)]
#[template(path = "pickup.html")]
pub(super) struct Page {
    pub(super) status: StatusCode,
    /// The language tag.
    pub(super) language: &'static str,
    pub(super) organisation: String,
    pub(super) title: String,
    pub(super) alert: String,
    pub(super) facts: Vec<Fact>,
    /// The body of a message, if it is plain text.
    pub(super) text: String,
    pub(super) frame: Option<Frame>,
    pub(super) files_heading: &'static str,
    pub(super) files: Vec<Anchor>,
    /// A remark on a message that is no cause for concern.
    pub(super) note: &'static str,
    /// What else the page leaves out of a message, and what the reader can do about that.
    pub(super) omissions: Vec<&'static str>,
    pub(super) omissions_advice: &'static str,
    /// The facts that follow a message, so that its text is on the first screen.
    pub(super) details: Vec<Fact>,
    pub(super) paragraphs: Vec<String>,
    /// The path to which the forms are sent.
    pub(super) path: String,
    pub(super) code_label: &'static str,
    /// The buttons that submit a code. Without any there is no field for it.
    pub(super) code_buttons: Vec<Button>,
    /// The button that asks for a code.
    pub(super) send_button: Option<Button>,
    pub(super) further: Option<Anchor>,
    /// An answer that cannot be sent from this page, for the visitor to copy.
    pub(super) unsent_label: &'static str,
    pub(super) unsent_text: String,
    pub(super) answer: Option<AnswerFields>,
    pub(super) footer: &'static str,
}

/// The form for an answer.
#[derive(Debug)]
pub(super) struct AnswerFields {
    pub(super) path: String,
    pub(super) heading: &'static str,
    pub(super) text_label: String,
    /// What the visitor had entered when an attempt failed.
    pub(super) text: String,
    pub(super) files_label: String,
    pub(super) advice: &'static str,
    pub(super) button: &'static str,
}

/// The body of a message that has HTML or images.
#[derive(Debug)]
pub(super) struct Frame {
    /// The cleaned HTML. It is never part of the page, but a response of its own.
    pub(super) document: String,
    pub(super) needs_quirks: bool,
    pub(super) title: &'static str,
    pub(super) open_label: &'static str,
    pub(super) print_warning: &'static str,
    pub(super) alternative_label: &'static str,
    pub(super) alternative: String,
}

/// Where a browser shows the document of a [`Frame`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    Framed,
    /// In a window of its own, where it repeats the header fields and warnings of the page.
    FullWindow,
}

#[derive(Template)]
#[template(path = "frame.html")]
struct DocumentStart<'a> {
    page: &'a Page,
    needs_quirks: bool,
    placement: Placement,
}

#[derive(Debug)]
pub(super) struct Fact {
    pub(super) label: &'static str,
    pub(super) value: String,
}

/// A hyperlink, with the size of its target if that is a file.
#[derive(Debug)]
pub(super) struct Anchor {
    pub(super) path: String,
    pub(super) label: String,
    pub(super) size: String,
}

#[derive(Debug)]
pub(super) struct Button {
    /// The value of the form's field `action`.
    pub(super) value: &'static str,
    /// The class in the style sheet.
    pub(super) class: &'static str,
    pub(super) label: &'static str,
}

impl Page {
    pub(super) fn html(&self) -> String {
        self.render().expect("strings are written to a string")
    }

    /// Returns the document of the page's frame, if it has one.
    pub(super) fn into_document(mut self, placement: Placement) -> Option<String> {
        let Frame { mut document, needs_quirks, .. } = self.frame.take()?;
        let start = DocumentStart { page: &self, needs_quirks, placement }.to_string();
        document.reserve_exact(start.len());
        document.insert_str(0, &start);
        Some(document)
    }

    pub(super) fn response(&self) -> Response {
        headers::response(self.status, headers::HTML, self.html().into())
    }
}
