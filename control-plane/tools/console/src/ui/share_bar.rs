//! A bar that shows the parts of a whole.
use super::{Count, Tone};
use askama::{Template, filters::HtmlSafe};

/// One part of a [`ShareBar`].
#[derive(Debug, Clone)]
pub struct Share {
    pub label: String,
    pub tone: Tone,
    pub count: u64,
}

/// A divided bar, with a legend that gives each part's percentage and count as text.
#[derive(Debug, Template)]
#[template(path = "ui/share_bar.html")]
pub struct ShareBar {
    title: String,
    segments: Vec<Segment>,
}

#[derive(Debug)]
struct Segment {
    label: String,
    tone: Tone,
    count: Count,
    /// The left edge and the width, in percent of the bar.
    x: String,
    width: String,
    /// The share as the legend shows it.
    percentage: String,
}

impl ShareBar {
    /// `title` names the chart for screen readers.
    pub fn new(title: &str, shares: Vec<Share>) -> Self {
        let total: u128 = shares.iter().map(|share| u128::from(share.count)).sum();
        let per_mille = |count: u128| count * 1000 / total.max(1);
        let mut before = 0;
        let mut segments = Vec::new();
        for Share { label, tone, count } in shares {
            let after = before + u128::from(count);
            let percentage = match per_mille(count.into()) {
                0 if count > 0 => "<0.1%".to_owned(),
                share => format!("{}%", percent(share)),
            };
            segments.push(Segment {
                label,
                tone,
                count: Count(count),
                x: percent(per_mille(before)),
                width: percent(per_mille(after) - per_mille(before)),
                percentage,
            });
            before = after;
        }
        let title = title.to_owned();
        Self { title, segments }
    }
}

impl HtmlSafe for ShareBar {}

fn percent(per_mille: u128) -> String {
    match (per_mille / 10, per_mille % 10) {
        (whole, 0) => whole.to_string(),
        (whole, tenths) => format!("{whole}.{tenths}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segments(counts: &[u64]) -> Vec<String> {
        let shares = counts.iter().map(|count| Share { label: String::new(), tone: Tone::Good, count: *count });
        let segments = ShareBar::new("", shares.collect()).segments.into_iter();
        let text = |s: Segment| format!("{}+{} {}", s.x, s.width, s.percentage);
        segments.map(text).collect()
    }

    #[test]
    fn the_parts_fill_the_bar_and_an_exception_is_never_rounded_away() {
        assert_eq!(segments(&[1, 2]), ["0+33.3 33.3%", "33.3+66.7 66.6%"]);
        assert_eq!(segments(&[u64::MAX, 1]), ["0+99.9 99.9%", "99.9+0.1 <0.1%"]);
        assert_eq!(segments(&[0, 0]), ["0+0 0%", "0+0 0%"]);
    }
}
