use super::*;
use crate::{
    body::{MAX_HTML_BYTES, MAX_PLAIN_BYTES},
    outline::MAX_FILES,
};
use Omission::*;

/// The working memory that docs/reference/certified-details.md states.
const MAX_MEMORY_BYTES: u64 = 64 << 20;

/// Repeats a pattern, with a new number for each `#`.
fn numbered(pattern: &str, count: usize) -> String {
    (0..count).map(|n| pattern.replace('#', &n.to_string())).collect()
}

#[test]
fn costly_input_is_cut_short_with_a_warning() {
    let page = |start: &str, pattern, count| html(&format!("Dear{start}{}", numbered(pattern, count)));
    let after_text = |parts: &[&str]| multipart("mixed", &[&["\r\nDear"], parts].concat());
    let formatting = numbered(&format!("<b id=#{}>", numbered(" a#", 100)), 150);
    let long_attribute = format!("<p><b title='{}'>", "a".repeat(100_000));
    let cases = [
        (page("", "<div>", 100_000), Limit),
        (page("<p", " a#", 200_000), Limit),
        (page("<p", "/a#", 200_000), Limit),
        (page("<p ", "a#='>'", 100_000), Limit),
        (page("", "<html a#>", 100_000), Limit),
        (page("", "<a>a", 200_000), Limit),
        (page(&formatting, "<b></b>", 100_000), Limit),
        (page(&format!("<p>{}", numbered("<b id=#>", 150)), "<p>a", 100_000), Limit),
        (page(&long_attribute, "<p>a", 100_000), Limit),
        (html(&format!("Dear<p title={}>", "§".repeat(500_000))), Limit),
        (page("<style>", "a,", 500_000), Style),
        (page("<style>", "@media{", 100_000), Style),
        (page("<style>p{top:", "(", 100_000), Style),
        (html(&format!("Dear{}", "&".repeat(MAX_HTML_BYTES))), Limit),
        (format!("\r\nDear{}", "a".repeat(MAX_PLAIN_BYTES)), Limit),
        (after_text(&[&page("", "<img src=cid:a@b>", 10_000), &gif(&"a".repeat(100_000))]), Image),
        (after_text(&[&*page("<p", " a#", 8000); 40]), Limit),
        (after_text(&[&*gif(""); MAX_FILES + 1]), Limit),
        (after_text(&["\r\na"; 2000]), Limit),
        (after_text(&[&part("message/rfc822", "").repeat(10_000)]), Limit),
    ];
    for (number, (message, omission)) in cases.iter().enumerate() {
        let mut view = MessageView::default();
        let memory = allocation_counter::measure(|| view = MessageView::of(message.as_bytes()));
        assert!(view.omissions.contains(omission), "{number}: {:?}", view.omissions);
        assert!(view.document.unwrap_or(view.text).contains("Dear"), "{number}");
        assert!(memory.bytes_max < MAX_MEMORY_BYTES, "{number}: {memory:?}");
    }
}

#[test]
fn a_long_table_with_unclosed_tags_is_shown_whole() {
    let rows = numbered("<tr><td style='padding:0cm 5.4pt'><p class=MsoNormal><font size=2>Row #<td>1", 5000);
    let (document, omissions) = shown(html(&format!("<table>{rows}")));
    assert_eq!((document.matches("Row ").count(), omissions), (5000, vec![]));
}
