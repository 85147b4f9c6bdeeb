//! Which submitters have a suppression list.
use crate::{PolicySnapshot, Submitters};

impl Submitters {
    /// Whether the submitter has `suppress: true`.
    pub fn suppresses(&self, submitter: &str) -> bool {
        self.suppressing.contains(submitter)
    }

    /// Whether any submitter has `suppress: true`.
    pub fn has_suppression(&self) -> bool {
        !self.suppressing.is_empty()
    }
}

impl PolicySnapshot {
    /// Whether relays read the DSNs and feedback reports that arrive by mail. They do so only if
    /// something acts on the events, because a report is deferred while its event cannot be committed.
    pub fn reads_reports(&self) -> bool {
        self.submitters().has_suppression() || self.has_webhooks()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
