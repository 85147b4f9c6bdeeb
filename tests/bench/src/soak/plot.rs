//! Draws the rounds of the long run as SVG.
use super::rounds::Round;

const WIDTH: f64 = 640.0;
/// The height of a panel's curve, and of the line of text above it.
const HEIGHT: f64 = 80.0;
const CAPTION: f64 = 30.0;

type Figure = fn(&Round) -> f64;

const PANELS: [(&str, Figure); 4] = [
    ("Memory of a node in MiB", |round| round.resources.node_mib),
    ("Memory of a relay in MiB", |round| round.resources.relay_mib),
    ("Disk space of a node in MiB", |round| round.resources.disk_mib),
    ("Messages accepted a second", |round| round.accepted_per_second),
];

pub(super) fn svg(rounds: &[Round]) -> String {
    let rounds: Vec<&Round> = rounds.iter().filter(|round| round.is_whole).collect();
    let seconds = rounds.last().map_or(0.0, |round| round.ended_seconds);
    let mut lines = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{}" font-family="sans-serif" font-size="13">"#,
            PANELS.len() as f64 * (CAPTION + HEIGHT)
        ),
        r#"<rect width="100%" height="100%" fill="white"/>"#.to_owned(),
    ];
    for (number, (name, figure)) in PANELS.into_iter().enumerate() {
        let top = number as f64 * (CAPTION + HEIGHT) + CAPTION;
        let most = rounds.iter().map(|round| figure(round)).fold(1.0, f64::max);
        let point = |round: &&Round| {
            format!("{:.0},{:.0}", WIDTH * round.ended_seconds / seconds, top + HEIGHT * (1.0 - figure(round) / most))
        };
        let points: Vec<String> = rounds.iter().map(point).collect();
        lines.extend([
            format!(
                r#"<text y="{}">{name}, from 0 to {most:.0}, over {:.0} minutes</text>"#,
                top - 6.0,
                seconds / 60.0
            ),
            format!(r#"<rect y="{top}" width="{WIDTH}" height="{HEIGHT}" fill="whitesmoke"/>"#),
            format!(r#"<polyline points="{}" fill="none" stroke="steelblue" stroke-width="2"/>"#, points.join(" ")),
        ]);
    }
    lines.join("\n") + "\n</svg>\n"
}
