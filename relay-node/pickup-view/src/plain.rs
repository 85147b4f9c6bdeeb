//! Lays out plain text, in which spaces and tabs may form the columns of a table.
use crate::html::escape;

/// Returns a text as HTML, for an element that has a monospaced font and keeps white space.
/// Paragraphs with columns go into `<pre>`, because wrapping would put a value under another heading.
pub fn plain_html(text: &str) -> String {
    let paragraphs: Vec<_> = text.split_inclusive("\n\n").collect();
    let mut html = String::with_capacity(text.len());
    for run in paragraphs.chunk_by(|one, next| has_columns(one) == has_columns(next)) {
        let escaped = escape(&run.concat());
        if run.iter().copied().any(has_columns) {
            // A parser drops the first line end in this element.
            html.extend(["<pre tabindex=\"0\">\n", &escaped, "</pre>"])
        } else {
            html.push_str(&escaped)
        }
    }
    html
}

fn has_columns(paragraph: &str) -> bool {
    paragraph.lines().any(|line| {
        // Some people type two spaces after a sentence.
        let line = line.trim_end().replace('\u{a0}', " ").replace(". ", ".");
        line.contains(['\t', '|', '│']) || line.contains("    ") || line.trim_start().contains("  ")
    })
}

#[cfg(test)]
mod tests {
    use super::plain_html;

    #[test]
    fn only_paragraphs_with_columns_are_kept_from_wrapping() {
        assert_eq!(
            plain_html("Hi.  <b>\n\nDrug night\nA    <1\n\nB\t2\n\n  Bye"),
            "Hi.  &lt;b>\n\n<pre tabindex=\"0\">\nDrug night\nA    &lt;1\n\nB\t2\n\n</pre>  Bye"
        );
    }
}
