//! Values and components for templates. Those that need no computation are macros in
//! `templates/ui.html`.
//!
//! A template inserts each of these as `{{ value }}`. None needs the filter `safe`.
mod choice;
mod diff;
mod gaps;
mod pager;
mod paging;
mod share_bar;
mod text;
mod time;
mod time_series;

pub(crate) use choice::Choice;
pub use diff::Diff;
pub use gaps::Gaps;
pub use pager::Pager;
pub use paging::Paging;
pub use share_bar::{Share, ShareBar};
pub use text::{Count, url};
pub(crate) use text::{render, short_actor};
pub use time::{Age, Time};
pub use time_series::{Series, TimeSeries};

use std::fmt;

/// The colour of a badge, a notice or a line of a chart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    Neutral,
    /// Blue: accepted, or in progress.
    Info,
    /// Green: delivered, or healthy.
    Good,
    /// Amber: deferred, held or degraded.
    Warning,
    /// Red: bounced, or failing.
    Bad,
    /// Refused, or another category that is neither good nor bad.
    Violet,
}

/// Writes the name that the style sheet uses.
impl fmt::Display for Tone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Neutral => "neutral",
            Self::Info => "info",
            Self::Good => "good",
            Self::Warning => "warning",
            Self::Bad => "bad",
            Self::Violet => "violet",
        })
    }
}
