//! The links between the pages of a list.
use askama::{Template, filters::HtmlSafe};

/// The foot of a list that begins with the newest item. [`url`](super::url) makes the links.
#[derive(Debug, Template)]
#[template(path = "ui/pager.html")]
pub struct Pager {
    /// Such as "51 to 100 of 312".
    pub summary: String,
    pub newer: Option<String>,
    pub older: Option<String>,
}

impl HtmlSafe for Pager {}
