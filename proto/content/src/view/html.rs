//! Reduces HTML to its text, in one pass. The result is not sanitised HTML: it is text, and must be
//! escaped like any other.
//!
//! The converter of mail-parser breaks lines only at `<br>` and `</p>`, and shows a style sheet whose
//! tag has an attribute. Only its table of character references is used.
use mail_parser::decoders::html::add_html_token;

/// The elements whose content is not shown.
const HIDDEN: [&str; 4] = ["script", "style", "template", "title"];
/// The elements that stand on lines of their own.
const LINES: [&str; 7] = ["dd", "div", "dt", "hr", "li", "table", "tr"];
/// The elements that are set off by empty lines.
const PARAGRAPHS: [&str; 9] = ["blockquote", "h1", "h2", "h3", "h4", "h5", "h6", "p", "pre"];
/// The length of the longest character reference, with `&` and `;`.
const MAX_REFERENCE_BYTES: usize = 33;

/// Returns the text of an HTML document. The target of a link follows its text in angle brackets.
pub(super) fn text(html: &str) -> String {
    // The copy has the same offsets, because only ASCII letters change.
    let lower = html.to_ascii_lowercase();
    let mut out = Text::default();
    let (mut at, mut link) = (0, None);
    while let Some(start) = next_tag(&lower, at) {
        out.push(&html[at..start]);
        if lower[start..].starts_with("<!--") {
            at = after(&lower, start + 2, "-->");
            continue;
        }
        at = after(&lower, start, ">");
        let tag = &lower[start + 1..at];
        let is_end = tag.starts_with('/');
        let mut words = tag
            .trim_start_matches('/')
            .split(|c: char| !c.is_ascii_alphanumeric());
        let name = words.next().unwrap_or_default();
        match name {
            _ if HIDDEN.contains(&name) && !is_end => {
                at = after(&lower, after(&lower, at, &format!("</{name}")), ">");
            }
            _ if LINES.contains(&name) => out.end_lines(1),
            _ if PARAGRAPHS.contains(&name) => out.end_lines(2),
            "br" => out.line_break(),
            "td" | "th" => out.push(" "),
            "a" if is_end => link.take().into_iter().for_each(|url| out.link(url)),
            "a" => link = target(tag, &html[start + 1..at]),
            _ => {}
        }
        if name == "pre" {
            out.is_preformatted = !is_end;
        }
    }
    out.push(&html[at..]);
    out.text.trim().to_owned()
}

/// Returns the offset of the next tag or comment. A `<` before anything else is text.
fn next_tag(html: &str, from: usize) -> Option<usize> {
    let begins_tag = |c: char| c.is_ascii_alphabetic() || matches!(c, '/' | '!' | '?');
    let mut starts = html[from..].match_indices('<').map(|(at, _)| from + at);
    starts.find(|at| html[at + 1..].starts_with(begins_tag))
}

/// Returns the offset after the next `end`, or the end of the document if there is none.
fn after(html: &str, from: usize, end: &str) -> usize {
    let found = html[from..].find(end);
    found.map_or(html.len(), |at| from + at + end.len())
}

/// Returns the web address in the attribute `href` of a tag. `lower` is the tag in lower case.
fn target<'a>(lower: &str, tag: &'a str) -> Option<&'a str> {
    let value = &tag[lower.find("href=")? + "href=".len()..];
    let value = value.trim_start_matches(['"', '\'']);
    let url = value.split(['"', '\'', ' ', '>']).next()?;
    url.starts_with("http").then_some(url)
}

/// Replaces character references such as `&amp;`.
fn unescaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(start) = rest.find('&') {
        out.push_str(&rest[..start]);
        rest = &rest[start..];
        let mut name = rest.bytes().take(MAX_REFERENCE_BYTES).skip(1);
        let end = name.position(|b| !b.is_ascii_alphanumeric() && b != b'#');
        let end = end.filter(|end| rest[end + 1..].starts_with(';'));
        let length = end.map_or(1, |end| end + 2);
        add_html_token(&mut out, &rest.as_bytes()[..length], false);
        rest = &rest[length..];
    }
    out + rest
}

/// The text so far. It never has more than one empty line in a row, unless it is preformatted.
#[derive(Default)]
struct Text {
    text: String,
    is_preformatted: bool,
}

impl Text {
    fn push(&mut self, source: &str) {
        for c in unescaped(source).chars() {
            if self.is_preformatted || !c.is_ascii_whitespace() {
                self.text.push(c);
            } else if !self.text.ends_with([' ', '\n']) {
                self.text.push(' ');
            }
        }
    }

    fn line_break(&mut self) {
        self.text.truncate(self.text.trim_end_matches(' ').len());
        if !self.text.ends_with("\n\n") {
            self.text.push('\n');
        }
    }

    /// Makes the text end with at least `count` line ends.
    fn end_lines(&mut self, count: usize) {
        self.text.truncate(self.text.trim_end_matches(' ').len());
        if count > 1 || !self.text.ends_with('\n') {
            (0..count).for_each(|_| self.line_break());
        }
    }

    fn link(&mut self, url: &str) {
        let url = unescaped(url);
        if !self.text.ends_with(url.trim_end_matches('/')) && !self.text.ends_with(&url) {
            self.text.push_str(&format!(" <{url}>"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::text;

    #[test]
    fn html_keeps_its_text_its_lines_and_the_targets_of_its_links() {
        for (html, expected) in [
            (
                "<div dir=ltr>One</div>\r\n<DIV>two<br class=x>three</DIV>",
                "One\ntwo\nthree",
            ),
            (
                "<p>One\r\n  two</p><p>3 < 4 &amp; &uuml;&#228; &x &ü;</p>",
                "One two\n\n3 < 4 & üä &x &ü;",
            ),
            (
                "<style type=x>p{}</STYLE>a<!-- <p> -->b<script>1<a</script>",
                "ab",
            ),
            ("<tr><td>1</td><td>2</td></tr><tr><td>3", "1 2\n3"),
            (
                "<a HREF=\"https://a.example/?A&amp;b\">here</a>",
                "here <https://a.example/?A&b>",
            ),
            (
                "<a href='https://a.example/'>https://a.example</a>",
                "https://a.example",
            ),
            (
                "<a href=javascript:x>x</a><pre>a\n  b</pre>c  d",
                "x\n\na\n  b\n\nc d",
            ),
            ("a<img src=\"b", "a"),
            ("a<!-- b", "a"),
        ] {
            assert_eq!(text(html), expected, "{html}");
        }
    }
}
