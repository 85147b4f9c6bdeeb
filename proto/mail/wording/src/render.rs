//! Renders a mail as plain text and as HTML.
use crate::{
    ComposedMail,
    composed_mail::{Block, without_keyword},
};
use askama::Template;

/// The width at which plain text is wrapped, in characters. It leaves room for quoting a reply
/// within 78 (RFC 5322 section 2.1.1).
const WIDTH: usize = 74;

#[derive(Template)]
#[template(path = "mail.html")]
struct Page<'a> {
    language: &'a str,
    organisation: Option<&'a str>,
    subject: &'a str,
    parts: &'a [Block],
    footer: &'a [Vec<String>],
}

impl ComposedMail {
    /// Returns the plain text, with LF line ends.
    pub fn text(&self) -> String {
        let blocks = self.blocks.iter().map(|block| match block {
            Block::Paragraph(lines) => paragraph(lines),
            Block::Facts(rows) => table(rows),
            Block::Link(_, line) | Block::Code(line) => format!("    {line}\n"),
            Block::Verbatim(label, lines) => format!("{}{}\n", wrap(label), lines.join("\n")),
        });
        let mut parts: Vec<String> = blocks.collect();
        if !self.footer.is_empty() {
            // Not the signature separator "-- ": it would only hide the footer in some programs.
            parts.push("----\n".to_owned());
            parts.extend(self.footer.iter().map(|lines| paragraph(lines)));
        }
        parts.join("\n")
    }

    /// Returns the HTML document, with LF line ends.
    pub fn html(&self) -> String {
        let page = Page {
            language: self.language.tag(),
            organisation: self.organisation.as_deref(),
            subject: &self.subject,
            parts: &self.blocks,
            footer: &self.footer,
        };
        let html = page.render().expect("the template only writes strings");
        format!("{}\n", html.trim_end())
    }
}

fn paragraph(lines: &[String]) -> String {
    lines.iter().map(|line| wrap(line)).collect()
}

fn table(rows: &[(&'static str, String)]) -> String {
    let widths = rows.iter().map(|(label, _)| label.chars().count());
    let width = widths.max().unwrap_or_default() + 1;
    let mut out = String::new();
    for (label, value) in rows {
        let label = format!("{label}:");
        out.push_str(&format!("    {label:<width$} {value}\n"));
    }
    out
}

/// Breaks a line between words. A word that is longer than [`WIDTH`] stays whole.
fn wrap(line: &str) -> String {
    let mut out = String::new();
    let mut column = 0;
    for word in line.split(' ') {
        let length = word.chars().count();
        if column > 0 && column + 1 + length > WIDTH {
            out.push('\n');
            column = 0;
        } else if column > 0 {
            out.push(' ');
            column += 1;
        }
        out.push_str(word);
        column += length;
    }
    let lines = out.split('\n');
    lines.map(|line| without_keyword(line) + "\n").collect()
}
