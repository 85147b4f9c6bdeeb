//! The components, with hostile text in every place that takes text.
use crate::ui::{self, Diff, Series, Share, ShareBar, Time, TimeSeries, Tone};
use askama::Template;
use std::{fs, path::Path};

#[derive(Template)]
#[template(path = "tests/components.html")]
struct Components {
    text: &'static str,
    token: &'static str,
    time: Time,
    series: TimeSeries,
    shares: ShareBar,
    diff: Diff,
}

#[test]
fn text_stays_text_in_every_component() {
    let text = "\"'><script>\u{202e}";
    let label = text.to_owned();
    let tone = Tone::Info;
    let line = Series { label: label.clone(), tone, counts: vec![1] };
    let count = 1;
    let html = ui::render(&Components {
        text,
        token: text,
        time: Time::from_ms(1000),
        series: TimeSeries::new(text, 1000, 1000, &[line]),
        shares: ShareBar::new(text, vec![Share { label, tone, count }]),
        diff: Diff::new("", text),
    });
    assert!(!html.contains("<script") && !html.contains("\"'"), "{html}");
    for markup in [
        "&#60;script&#62;⟨U+202E⟩</bdi>",
        "<time datetime=",
        "<polyline",
        "<svg class=\"share-bar\"",
        "<tr class=\"added\">",
    ] {
        assert!(html.contains(markup), "no {markup} in {html}");
    }
}

/// The Content Security Policy would make a browser ignore these, without a visible error.
#[test]
fn no_template_has_an_inline_style_or_script() {
    let mut paths = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("templates")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(&path).unwrap().map(|e| e.unwrap().path()));
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        let text = text.replace("<script src=\"/assets/", "");
        for inline in ["<script", "<style", " style=", " onclick=", " onchange="] {
            assert!(!text.contains(inline), "{} has {inline}", path.display());
        }
    }
}
