//! A line chart of counts over time.
use super::{Count, Time, Tone};
use askama::{Template, filters::HtmlSafe};
use sealane_types::DAY_MS;

/// The width and height of the drawing, in the units of its `viewBox`.
const SIZE: u128 = 1000;
/// The number of parts into which labels divide each axis.
const DIVISIONS: u64 = 4;
/// Maximum number of points of a line. Beyond that, neighbouring intervals are added up.
const MAX_POINTS: usize = 96;

/// One line of a [`TimeSeries`].
#[derive(Debug, Clone)]
pub struct Series {
    pub label: String,
    pub tone: Tone,
    /// The count in each interval, oldest first. Those that are missing at the end count as 0.
    pub counts: Vec<u64>,
}

/// A line chart with totals in its legend, a tooltip for each interval, and the same figures as a
/// table for those who cannot see or point.
#[derive(Debug, Template)]
#[template(path = "ui/time_series.html")]
pub struct TimeSeries {
    title: String,
    lines: Vec<Line>,
    intervals: Vec<Interval>,
    /// The position of each grid line, and its label, from the top.
    grid: Vec<u128>,
    y_labels: Vec<Count>,
    x_labels: Vec<Time>,
    /// Whether the intervals are UTC days, which the script does not turn into local time.
    is_daily: bool,
}

#[derive(Debug)]
struct Line {
    label: String,
    tone: Tone,
    total: Count,
    /// The attribute `points` of a polyline.
    points: String,
}

#[derive(Debug)]
struct Interval {
    start: Time,
    x: u128,
    width: u128,
    /// The count of each line.
    values: Vec<Count>,
    /// The time on the first line, and then a line for each count.
    tooltip: String,
}

impl TimeSeries {
    /// Draws intervals of `step_ms`, of which the first begins at `start_ms` since 1970. `title`
    /// names the chart for screen readers. Intervals of a day are UTC days.
    pub fn new(title: &str, start_ms: u64, step_ms: u64, series: &[Series]) -> Self {
        let length = series.iter().map(|s| s.counts.len()).max().unwrap_or(0);
        let intervals = intervals(start_ms, step_ms, length, series);
        let values = intervals.iter().flat_map(|interval| &interval.values);
        let division = division(values.map(|count| count.0).max().unwrap_or(0));
        let top = u128::from(division) * u128::from(DIVISIONS);
        let lines = series
            .iter()
            .enumerate()
            .map(|(index, series)| Line {
                label: series.label.clone(),
                tone: series.tone,
                total: sum(&series.counts),
                points: points(&intervals, index, top),
            })
            .collect();
        let x_step_ms = step_ms.saturating_mul(length as u64) / DIVISIONS;
        let x_label = |n: u64| {
            let ms = start_ms.saturating_add(x_step_ms * n);
            match step_ms {
                // The right edge is the end of the last day.
                DAY_MS => Time::from_ms(ms.saturating_sub(n / DIVISIONS)).day(),
                _ => Time::from_ms(ms).clock(),
            }
        };
        let y_label = |n: u64| Count(division.saturating_mul(DIVISIONS - n));
        let grid_line = |n: u64| SIZE * u128::from(n) / u128::from(DIVISIONS);
        Self {
            title: title.to_owned(),
            lines,
            intervals,
            is_daily: step_ms == DAY_MS,
            grid: (0..=DIVISIONS).map(grid_line).collect(),
            y_labels: (0..=DIVISIONS).map(y_label).collect(),
            x_labels: (0..=DIVISIONS).map(x_label).collect(),
        }
    }
}

impl HtmlSafe for TimeSeries {}

fn sum<'a>(counts: impl IntoIterator<Item = &'a u64>) -> Count {
    Count(counts.into_iter().copied().fold(0, u64::saturating_add))
}

/// Merges `length` given intervals into at most [`MAX_POINTS`].
fn intervals(start_ms: u64, step_ms: u64, length: usize, series: &[Series]) -> Vec<Interval> {
    let merged = length.div_ceil(MAX_POINTS).max(1);
    let x = |index: usize| SIZE * index.min(length) as u128 / length as u128;
    let interval = |first: usize| {
        let offset_ms = step_ms.saturating_mul(first as u64);
        let start = Time::from_ms(start_ms.saturating_add(offset_ms));
        let (start, heading) = match step_ms {
            DAY_MS => (start.day(), start.day().to_string()),
            _ => (start, start.rfc3339()),
        };
        let mut values = Vec::new();
        let mut tooltip = vec![heading];
        for line in series {
            let value = sum(line.counts.iter().skip(first).take(merged));
            tooltip.push(format!("{}: {value}", line.label));
            values.push(value);
        }
        Interval { start, x: x(first), width: x(first + merged) - x(first), values, tooltip: tooltip.join("\n") }
    };
    (0..length).step_by(merged).map(interval).collect()
}

/// Returns the smallest round distance between grid lines with which `highest` fits the chart.
fn division(highest: u64) -> u64 {
    let needed = highest.div_ceil(DIVISIONS).max(1);
    let power = 10_u64.pow(needed.ilog10());
    let mut round = [1, 2, 5, 10].into_iter().map(|n| power.saturating_mul(n));
    round.find(|division| *division >= needed).unwrap_or(needed)
}

/// Returns a point in the middle of each interval, and continues the line to both edges.
fn points(intervals: &[Interval], line: usize, top: u128) -> String {
    let point = |x: u128, interval: &Interval| {
        let y = SIZE - SIZE * u128::from(interval.values[line].0) / top;
        format!("{x},{y}")
    };
    let mut points = Vec::new();
    points.extend(intervals.first().map(|first| point(0, first)));
    points.extend(intervals.iter().map(|i| point(i.x + i.width / 2, i)));
    points.extend(intervals.last().map(|last| point(SIZE, last)));
    points.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chart(lines: &[&[u64]]) -> TimeSeries {
        let series =
            lines.iter().map(|counts| Series { label: "Accepted".into(), tone: Tone::Info, counts: counts.to_vec() });
        TimeSeries::new("Mail", 60_000, 60_000, &series.collect::<Vec<_>>())
    }

    #[test]
    fn the_axis_begins_at_zero_and_has_round_labels_above_the_highest_count() {
        let chart = chart(&[&[0, 70], &[40]]);
        assert_eq!(chart.y_labels, [80, 60, 40, 20, 0].map(Count));
        assert_eq!(chart.lines[0].points, "0,1000 250,1000 750,125 1000,125");
        assert_eq!(chart.lines[1].points, "0,500 250,500 750,1000 1000,1000");
        assert_eq!(chart.x_labels[4], Time::from_ms(180_000).clock());
        let tooltip = "1970-01-01T00:02:00Z\nAccepted: 70\nAccepted: 0";
        assert_eq!(chart.intervals[1].tooltip, tooltip);
    }

    #[test]
    fn a_long_series_is_added_up_without_losing_a_count() {
        let chart = chart(&[&[1; 1441]]);
        assert!(chart.intervals.len() <= MAX_POINTS);
        let shown: u64 = chart.intervals.iter().map(|i| i.values[0].0).sum();
        assert_eq!((shown, chart.lines[0].total), (1441, Count(1441)));
        assert_eq!(chart.intervals.iter().map(|i| i.width).sum::<u128>(), SIZE);
    }

    #[test]
    fn empty_and_extreme_series_are_drawn() {
        assert_eq!(chart(&[]).y_labels, [4, 3, 2, 1, 0].map(Count));
        assert_eq!(chart(&[&[]]).lines[0].points, "");
        assert_eq!(chart(&[&[0]]).lines[0].points, "0,1000 500,1000 1000,1000");
        assert_eq!(chart(&[&[u64::MAX; 2]]).lines[0].total, Count(u64::MAX));
    }
}
