//! A message as the pick-up page shows it: header fields, text or cleaned HTML, and files.
//!
//! ```text
//! message ─► outline ─┬─ text ─► charset ─────────────────────────┬─► body
//!                     ├─ HTML ─► charset ─► survey ─► ammonia, css ┤
//!                     └─ files ─► images ─────────────────────────┘
//! ```
//!
//! The crate does no I/O and checks no signature. Its entry point is [`MessageView`], and it keeps
//! three rules:
//!
//! - Whatever a mail program would show and the view does not is named by an [`Omission`].
//! - The HTML runs and loads nothing. It still belongs in a sandbox, because it can look like anything.
//! - Time and memory are bounded. The libraries have no limits, so they get only measured input.
//!
//! `sealane-content` refuses MIME that can be read in two ways, as a verifier must. A reader is better
//! served by the likely reading and a warning, so this crate walks the parts itself.
#![forbid(unsafe_code)]

mod answer_form;
mod body;
mod charset;
mod continuations;
mod flowed;
mod html;
mod images;
mod outline;
mod part;
mod plain;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub use plain::plain_html;

pub use answer_form::{AnswerFile, AnswerForm, FormFault, MAX_ANSWER_FILES};

use outline::{Layers, Outline};
use part::Part;
use std::collections::BTreeSet;

/// A way in which a view differs from its message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Omission {
    /// The message exceeds a limit of size, depth or count.
    Limit,
    /// The structure or a transfer encoding is invalid.
    Damaged,
    /// A part is encrypted.
    Encrypted,
    /// A part of the body is in a format such as TNEF or RTF, and is only listed as a file.
    Format,
    /// A character set had to be guessed, or letters stand for the glyphs of a symbol font.
    Characters,
    /// An image is remote, missing, too large, a background, or in a format that is not shown.
    Image,
    /// A script, form field, drawing, formula or other embedded object was removed.
    Object,
    /// A link has a target that cannot be followed, such as a file or a script.
    Link,
    /// Formatting that may mark or hide text was removed.
    Style,
}

type Omissions = BTreeSet<Omission>;

/// What a reader sees of a message. Every string but `document` is text, and must be escaped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MessageView {
    /// The decoded header fields of these names. An absent one is empty.
    pub subject: String,
    pub from: String,
    pub to: String,
    pub cc: String,
    pub reply_to: String,
    pub date: String,
    /// The body if it is only plain text, with LF line ends.
    pub text: String,
    /// Any other body, as the content of a `<body>` element with its styles and images.
    pub document: Option<String>,
    /// Whether the sender's HTML has no doctype, and so was written for a browser's quirks mode.
    pub needs_quirks: bool,
    /// The plain text that the sender gave as an alternative to the HTML.
    pub alternative: String,
    /// The name and the size in bytes of each file, in the order of the message.
    pub files: Vec<(String, usize)>,
    pub omissions: BTreeSet<Omission>,
}

/// What an answer and a read receipt take from the header of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Conversation {
    /// The address in the From field, if all mail programs read the same one.
    pub author: Option<String>,
    /// The addresses in the Reply-To field.
    pub reply_to: Vec<String>,
    pub asks_for_receipt: bool,
    pub subject: String,
    /// The decoded fields References and Message-ID.
    pub references: String,
    pub message_id: String,
}

impl Conversation {
    /// Reads the header of a message.
    pub fn of(message: &[u8]) -> Self {
        let Some(top) = Part::parse(message) else {
            return Self::default();
        };
        let [subject, references, message_id] =
            ["Subject", "References", "Message-ID"].map(|name| top.field_text(name, &mut Omissions::new()));
        Self {
            author: sealane_content::sender(message),
            reply_to: top.addresses("Reply-To"),
            asks_for_receipt: !top.field_text("Disposition-Notification-To", &mut Omissions::new()).is_empty(),
            subject,
            references,
            message_id,
        }
    }
}

impl MessageView {
    /// Reads a whole message.
    pub fn of(message: &[u8]) -> Self {
        let layers = Layers::default();
        let outline = Outline::of(message, &layers);
        let mut view = body::render(&outline);
        let omissions = &mut view.omissions;
        if let Some(top) = Part::parse(message) {
            [view.subject, view.from, view.to, view.cc, view.reply_to, view.date] =
                ["Subject", "From", "To", "Cc", "Reply-To", "Date"].map(|name| top.field_text(name, omissions));
        }
        for (index, file) in outline.files.iter().enumerate() {
            let size = file.content(omissions).len();
            view.files.push((file.file_name(index), size));
        }
        view
    }

    /// Returns the name and the content of the file with this index in `files`.
    pub fn file(message: &[u8], index: usize) -> Option<(String, Vec<u8>)> {
        let layers = Layers::default();
        let outline = Outline::of(message, &layers);
        let file = outline.files.get(index)?;
        let content = file.content(&mut Omissions::new());
        Some((file.file_name(index), content.into_owned()))
    }
}
