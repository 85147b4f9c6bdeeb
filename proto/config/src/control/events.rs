//! Retention of the event log. Events name senders and recipients, so by default they follow the
//! history, which an operator may have shortened for privacy.
use super::HistoryConfig;
use crate::{ConfigError, ConfigSpan};
use serde::Deserialize;
use std::time::Duration;

/// The time for which events are kept at least, so that a stream can keep up with the sweep.
const MIN_KEEP: Duration = Duration::from_secs(60);
const MIN_COUNT: u64 = 1000;
/// The number of events of a message that is delivered at the first attempt.
const EVENTS_PER_MESSAGE: u64 = 2;

/// The section `events`.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct EventsConfig {
    /// The age at which an event is deleted. `0s` keeps it for one to two minutes. Default:
    /// `history.keep`.
    #[cfg_attr(test, schemars(with = "Option<crate::schema::Duration>"))]
    pub keep: Option<ConfigSpan>,
    /// The number of events over all shards, at least 1000. Each shard keeps an equal part, and a
    /// tenth of that while its leader's volume is full. Default: twice `history.messages`.
    pub count: Option<u64>,
}

impl EventsConfig {
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        if self.count.is_some_and(|count| count < MIN_COUNT) {
            let reason = "must be at least 1000; to keep nothing, set events.keep to 0s";
            return Err(ConfigError::field("events.count", reason));
        }
        Ok(())
    }

    /// Returns how long an event is kept that no consumer needs.
    pub fn max_age(&self, history: &HistoryConfig) -> Duration {
        self.keep.unwrap_or(history.keep).0.max(MIN_KEEP)
    }

    /// Returns the number of events that all shards together keep.
    pub fn max_count(&self, history: &HistoryConfig) -> u64 {
        let default = history.messages.saturating_mul(EVENTS_PER_MESSAGE);
        self.count.unwrap_or(default)
    }
}
