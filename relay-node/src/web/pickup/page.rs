//! The one template of all pick-up pages. It escapes every value, and omits what is empty.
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
    /// The text of a message.
    pub(super) text: String,
    pub(super) files_heading: &'static str,
    pub(super) files: Vec<Anchor>,
    pub(super) paragraphs: Vec<String>,
    /// The path to which the forms are sent.
    pub(super) path: String,
    pub(super) code_label: &'static str,
    /// The buttons that submit a code. Without any there is no field for it.
    pub(super) code_buttons: Vec<Button>,
    /// The button that asks for a code.
    pub(super) send_button: Option<Button>,
    pub(super) further: Option<Anchor>,
    pub(super) footer: &'static str,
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

    pub(super) fn response(&self) -> Response {
        headers::response(self.status, headers::HTML, self.html().into())
    }
}
