//! Numbers, URLs, and text that may come from a sender.
use askama::Template;
use openidconnect::url::form_urlencoded;
pub use sealane_admin_client::Count;
use std::fmt::Write;

/// Returns `path` with a query of those `parameters` whose value is not empty.
pub fn url(path: &str, parameters: &[(&str, &str)]) -> String {
    let mut query = form_urlencoded::Serializer::new(String::new());
    for (name, value) in parameters.iter().filter(|(_, value)| !value.is_empty()) {
        query.append_pair(name, value);
    }
    match query.finish().as_str() {
        "" => path.to_owned(),
        query => format!("{path}?{query}"),
    }
}

/// Returns "admin/ann" for "spiffe://demo/admin/ann", because all actors are of this cluster.
pub(crate) fn short_actor(actor: &str) -> String {
    let path = actor.strip_prefix("spiffe://");
    let parts = path.and_then(|path| path.split_once('/'));
    parts.map_or(actor, |(_, name)| name).to_owned()
}

/// Renders a template for the browser.
pub(crate) fn render(template: &impl Template) -> String {
    reveal_controls(&template.to_string())
}

/// Replaces the control characters in the text of `html` with their code points, such as
/// `⟨U+202E⟩`. A bidirectional override would otherwise show "fdp.exe" as "exe.pdf".
///
/// Attributes and text areas stay as they are, because forms send them back. Templates escape `<`
/// and `>` in everything that they insert, so each of these is the boundary of a tag.
fn reveal_controls(html: &str) -> String {
    let mut revealed = String::with_capacity(html.len());
    let mut is_in_tag = false;
    let mut is_in_textarea = false;
    for (at, c) in html.char_indices() {
        if c == '<' {
            is_in_tag = true;
            is_in_textarea = html[at..].starts_with("<textarea");
        } else if c == '>' {
            is_in_tag = false;
        }
        if is_in_tag || is_in_textarea || !is_control(c) {
            revealed.push(c);
        } else {
            let _infallible = write!(revealed, "⟨U+{:04X}⟩", u32::from(c));
        }
    }
    revealed
}

/// Whether `c` is a control character other than white space, a line or paragraph separator, or an
/// explicit directional formatting character (Unicode Standard Annex 9, sections 2.1 to 2.5).
fn is_control(c: char) -> bool {
    matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        || (c.is_control() && !matches!(c, '\t' | '\n' | '\r'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_numbers_are_grouped() {
        let texts = [0, 999, 1000, 12_034_005].map(|n| Count(n).to_string());
        assert_eq!(texts, ["0", "999", "1,000", "12,034,005"]);
    }

    #[test]
    fn a_value_stays_one_parameter_and_empty_ones_are_left_out() {
        assert_eq!(url("/m", &[("q", "")]), "/m");
        let parameters = [("q", "a+b@c&d=#"), ("to", ""), ("page", "2")];
        assert_eq!(url("/m", &parameters), "/m?q=a%2Bb%40c%26d%3D%23&page=2");
    }

    #[test]
    fn controls_are_revealed_in_text_and_kept_in_what_a_form_sends_back() {
        let form = "<input value=\"\u{202e}\"><textarea>\u{202e}</textarea>";
        assert_eq!(
            reveal_controls(&format!("{form}a\u{202e}b\u{1b}\n<p>שלום\u{200f}</p>")),
            format!("{form}a⟨U+202E⟩b⟨U+001B⟩\n<p>שלום\u{200f}</p>")
        );
    }
}
