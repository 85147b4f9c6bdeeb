//! Reduces the HTML of a reply to lines of text, with `>` before those that are quoted.
//!
//! Libraries that convert HTML lose the difference between quoted and own text. This takes one pass
//! and builds no tree.

/// The elements that begin and end a line.
const BLOCKS: [&str; 11] = ["div", "blockquote", "pre", "table", "tr", "li", "h1", "h2", "h3", "p", "hr"];
/// The elements whose content is not shown.
const HIDDEN: [&str; 3] = ["title", "style", "script"];
/// The elements that strike text through.
const STRUCK: [&str; 3] = ["s", "del", "strike"];
/// The character references that matter for reading an answer.
const REFERENCES: [(&str, &str); 5] =
    [("&nbsp;", " "), ("&#160;", " "), ("&gt;", ">"), ("&#62;", ">"), ("&quot;", "\"")];

#[derive(Default)]
struct Converter {
    text: String,
    /// The number of open `blockquote` elements.
    quotes: usize,
    is_hidden: bool,
}

pub(super) fn to_text(html: &str) -> String {
    let mut converter = Converter::default();
    let mut rest = html;
    while !rest.is_empty() {
        let (text, markup) = rest.split_once('<').unwrap_or((rest, ""));
        converter.characters(text);
        let end = if markup.starts_with("!--") { "-->" } else { ">" };
        let (tag, after) = markup.split_once(end).unwrap_or((markup, ""));
        converter.tag(tag);
        rest = after;
    }
    converter.text
}

impl Converter {
    fn is_at_line_start(&self) -> bool {
        self.text.is_empty() || self.text.ends_with('\n')
    }

    fn characters(&mut self, source: &str) {
        if self.is_hidden || (self.is_at_line_start() && source.trim().is_empty()) {
            return;
        }
        if self.quotes > 0 && self.is_at_line_start() {
            self.text.push_str("> ");
        }
        let mut text = source.replace(['\r', '\n'], " ");
        for (reference, character) in REFERENCES {
            text = text.replace(reference, character);
        }
        self.text.push_str(&text);
    }

    /// Handles the text between `<` and `>`.
    fn tag(&mut self, tag: &str) {
        let is_end = tag.starts_with('/');
        let mut pieces = tag.trim_start_matches('/').split(|c: char| c.is_whitespace() || c == '/');
        let name = pieces.next().unwrap_or_default().to_ascii_lowercase();
        let name = name.as_str();
        if BLOCKS.contains(&name) && !self.is_at_line_start() {
            self.text.push('\n');
        }
        match name {
            "br" | "p" | "hr" => self.text.push('\n'),
            "blockquote" if is_end => self.quotes = self.quotes.saturating_sub(1),
            "blockquote" => self.quotes += 1,
            _ if HIDDEN.contains(&name) => self.is_hidden = !is_end,
            // No statement has this character, so a line with struck text is none.
            _ if STRUCK.contains(&name) => self.characters("~"),
            _ => {}
        }
    }
}
