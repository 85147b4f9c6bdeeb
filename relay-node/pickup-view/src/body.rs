//! Joins the blocks of a message into one text, or into one HTML document.
use crate::{
    MessageView, Omission, Omissions, charset, flowed,
    html::{self, Budget, escape},
    images::{Images, placeholder},
    outline::{Block, Outline},
    part::Part,
    plain_html,
};

/// The maximum size of all HTML parts, and that of all plain text, in bytes of UTF-8.
pub(crate) const MAX_HTML_BYTES: usize = 2 << 20;
pub(crate) const MAX_PLAIN_BYTES: usize = 1 << 20;
/// The fields that introduce a forwarded message.
const FORWARDED_FIELDS: [&str; 5] = ["From", "Date", "Subject", "To", "Cc"];
/// The line that marks the start and the end of a forwarded message.
const RULE: &str = "————————————————";
const STYLE_SHEET: &str = include_str!("body.css");

/// A block that is ready to be shown.
enum Section {
    Text(String),
    Html(String),
    Image(usize),
}

/// Returns a view that has only the body and the omissions.
pub(crate) fn render(outline: &Outline<'_>) -> MessageView {
    let mut view = MessageView { omissions: outline.omissions.clone(), ..MessageView::default() };
    let omissions = &mut view.omissions;
    let mut images = Images::new(&outline.files);
    let mut budget = Budget::FULL;
    let mut plain_room = Room(MAX_PLAIN_BYTES);
    let mut html_room = Room(MAX_HTML_BYTES);
    let mut sections = Vec::new();
    let mut alternatives = Vec::new();
    let mut needs_quirks = None;
    for (number, block) in outline.blocks.iter().enumerate() {
        match block {
            Block::Plain(part) => sections.push(Section::Text(plain_room.decode(part, omissions))),
            Block::Alternative(part) => alternatives.push(part),
            Block::Forwarded(part) => {
                let header = forwarded_header(part, omissions);
                sections.push(Section::Text(plain_room.take(header, omissions)));
            }
            Block::EndOfForwarded => sections.push(Section::Text(RULE.to_owned())),
            Block::Image(index) => sections.push(Section::Image(*index)),
            Block::Html(part) => {
                let source = html_room.decode(part, omissions);
                let resolve = |url: &str| images.resolve(url, part.scope);
                if let Some(cleaned) = html::clean(&source, number, resolve, &mut budget, omissions) {
                    needs_quirks.get_or_insert(!cleaned.has_doctype);
                    sections.push(Section::Html(cleaned.html));
                }
            }
        }
    }
    sections.retain(|section| match section {
        Section::Text(text) => !text.is_empty(),
        Section::Html(_) => true,
        Section::Image(index) => !images.is_referenced(*index),
    });
    let alternatives: Vec<_> = alternatives.iter().map(|part| plain_room.decode(part, omissions)).collect();
    view.alternative = alternatives.join("\n\n").trim_end().to_owned();
    view.needs_quirks = needs_quirks.unwrap_or_default();
    // No HTML had anything to show, so the alternative is the letter.
    if needs_quirks.is_none() && !view.alternative.is_empty() {
        sections.insert(0, Section::Text(std::mem::take(&mut view.alternative)));
    }
    let texts = sections.iter().map(|section| match section {
        Section::Text(text) => Some(text.as_str()),
        _ => None,
    });
    match texts.collect::<Option<Vec<_>>>() {
        Some(texts) => view.text = texts.join("\n\n"),
        None => view.document = Some(images.embed(&document(sections, outline), omissions)),
    }
    view
}

fn document(sections: Vec<Section>, outline: &Outline<'_>) -> String {
    let mut pieces = vec![format!("<style>{STYLE_SHEET}</style>")];
    pieces.extend(sections.into_iter().map(|section| match section {
        Section::Html(html) => html,
        Section::Text(text) => {
            ["<mail-part class=\"plain\" dir=\"auto\">", &plain_html(&text), "</mail-part>"].concat()
        }
        Section::Image(index) => {
            let name = outline.files.get(index).map(|file| file.file_name(index));
            let url = placeholder(index);
            let name = escape(&name.unwrap_or_default());
            format!("<mail-part><img src=\"{url}\" alt=\"{name}\"></mail-part>")
        }
    }));
    pieces.concat()
}

fn forwarded_header(message: &Part<'_>, omissions: &mut Omissions) -> String {
    let mut lines = RULE.to_owned();
    for name in FORWARDED_FIELDS {
        let value = message.field_text(name, omissions);
        if !value.is_empty() {
            lines.extend(["\n", name, ": ", &value]);
        }
    }
    lines
}

/// The number of bytes of text that may still be shown.
struct Room(usize);

impl Room {
    /// Returns as much of a text part as fits.
    fn decode(&mut self, part: &Part<'_>, omissions: &mut Omissions) -> String {
        let content = part.content(omissions);
        let bytes = content.get(..self.0).unwrap_or(&content);
        let label = match part.media_type.as_str() {
            "text/html" => &charset::html_label(bytes, part.parameter("charset")),
            _ => part.parameter("charset"),
        };
        let mut text = charset::decode(bytes, label, omissions);
        let has = |name, value| part.parameter(name).eq_ignore_ascii_case(value);
        if part.media_type == "text/plain" && has("format", "flowed") {
            text = flowed::unwrap(&text, has("delsp", "yes"));
        }
        text.truncate(text.trim_end().len());
        if bytes.len() < content.len() {
            cut(&mut text, self.0, omissions);
        }
        self.take(text, omissions)
    }

    fn take(&mut self, mut text: String, omissions: &mut Omissions) -> String {
        if text.len() > self.0 {
            cut(&mut text, self.0, omissions);
        }
        self.0 = self.0.saturating_sub(text.len());
        text.shrink_to_fit();
        text
    }
}

/// Ends a text after at most `bytes` bytes, and marks the place, so that half a number is not taken for the whole.
fn cut(text: &mut String, bytes: usize, omissions: &mut Omissions) {
    text.truncate(text.floor_char_boundary(bytes));
    text.push_str(html::CUT_MARK);
    omissions.insert(Omission::Limit);
}
