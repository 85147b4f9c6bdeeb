//! The content of a mail, before it is rendered.
use crate::{Language, Style};

/// A piece of a mail. Every string in it is one line without control characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Block {
    /// The lines of a paragraph. Long lines are wrapped.
    Paragraph(Vec<String>),
    /// Labels with their values.
    Facts(Vec<(&'static str, String)>),
    /// A label and a URL.
    Link(&'static str, String),
    /// A short code that the reader types somewhere else.
    Code(String),
    /// Lines that must not be wrapped, such as a command, with the sentence that introduces them.
    Verbatim(&'static str, Vec<String>),
}

/// A mail without its addresses: a subject, a text for people, and attachments.
#[derive(Debug, Clone)]
pub struct ComposedMail {
    pub(crate) language: Language,
    pub(crate) organisation: Option<String>,
    /// The display name of MAILER-DAEMON if there is no organisation.
    pub(crate) daemon_name: String,
    pub(crate) subject: String,
    pub(crate) blocks: Vec<Block>,
    /// The paragraphs of the domain's footer, each as its lines.
    pub(crate) footer: Vec<Vec<String>>,
    /// The file names and contents of the attachments.
    pub(crate) attachments: Vec<(&'static str, Vec<u8>)>,
    /// The fields of a disposition notification (RFC 8098 section 3.1), if the mail is one.
    pub(crate) disposition: Vec<(&'static str, String)>,
}

impl ComposedMail {
    pub(crate) fn new(style: &Style, subject: &str) -> Self {
        Self {
            language: style.language,
            organisation: style.organisation.as_deref().map(one_line),
            daemon_name: "Mail Delivery System".to_owned(),
            subject: one_line(subject),
            blocks: Vec::new(),
            footer: paragraphs(&style.texts.footer),
            attachments: Vec::new(),
            disposition: Vec::new(),
        }
    }

    /// Begins a mail to somebody outside, who knows the `sender` of a message, and not its mail system.
    pub(crate) fn on_behalf_of(sender: &str, style: &Style, subject: &str) -> Self {
        // Spam filters take a whole address in a display name for a forgery.
        let domain = sender.rsplit('@').next().unwrap_or(sender);
        Self { daemon_name: one_line(domain), ..Self::new(style, subject) }
    }

    /// Returns the subject, not encoded.
    pub fn subject(&self) -> &str {
        &self.subject
    }

    /// Adds an attachment. `name` is a file name of ASCII letters, digits and dots.
    pub fn attach(&mut self, name: &'static str, content: Vec<u8>) {
        self.attachments.push((name, content));
    }

    pub(crate) fn paragraph(&mut self, text: &str) {
        self.blocks.push(Block::Paragraph(vec![one_line(text)]));
    }

    /// Adds a text of the domain, and keeps its line breaks.
    pub(crate) fn own_text(&mut self, text: &str) {
        let paragraphs = paragraphs(text).into_iter();
        self.blocks.extend(paragraphs.map(Block::Paragraph));
    }

    /// Adds a table of the rows that have a value.
    pub(crate) fn facts(&mut self, rows: &[(&'static str, &str)]) {
        let rows = rows.iter().map(|(label, value)| (*label, one_line(value))).filter(|(_, value)| !value.is_empty());
        self.blocks.push(Block::Facts(rows.collect()));
    }

    pub(crate) fn link(&mut self, label: &'static str, url: &str) {
        self.blocks.push(Block::Link(label, one_line(url)));
    }

    pub(crate) fn code(&mut self, code: &str) {
        self.blocks.push(Block::Code(one_line(code)));
    }

    pub(crate) fn verbatim(&mut self, label: &'static str, lines: &[impl AsRef<str>]) {
        let lines = lines.iter().map(|line| printable(line.as_ref()));
        self.blocks.push(Block::Verbatim(label, lines.collect()));
    }
}

/// Replaces what could break a line, or reorder the text around it, with spaces.
pub(crate) fn printable(text: &str) -> String {
    let is_unsafe = |c: char| {
        c.is_control()
            || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    text.replace(is_unsafe, " ")
}

/// Like [`printable`], with single spaces between the words.
fn one_line(text: &str) -> String {
    let text = printable(text);
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Puts quotation marks around a line that is only the keyword ACCEPT or REFUSE. Some mail programs
/// quote without any mark, and such a line would then turn every reply into an answer.
pub(crate) fn without_keyword(line: &str) -> String {
    let word = line.trim_end_matches(['.', '!']);
    if word.eq_ignore_ascii_case("accept") || word.eq_ignore_ascii_case("refuse") {
        format!("\"{line}\"")
    } else {
        line.to_owned()
    }
}

/// Splits a text at its empty lines.
fn paragraphs(text: &str) -> Vec<Vec<String>> {
    let lines: Vec<String> = text.lines().map(|line| without_keyword(&one_line(line))).collect();
    let groups = lines.split(String::is_empty);
    let groups = groups.filter(|group| !group.is_empty());
    groups.map(<[String]>::to_vec).collect()
}
