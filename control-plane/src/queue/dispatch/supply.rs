//! Fetches rate tokens for the rate-limited destinations that have mail waiting.
//!
//! These tokens only pace the granting of leases, so that mail which cannot be sent yet does not
//! pile up in the relays. The limit itself is enforced by the tokens that relays request before
//! they start a message.
use super::Dispatch;
use crate::destinations::tokens::{TokenClient, Tokens};
use sealane_quota::TOKENS_VALID_MS;
use sealane_scheduler::TokenDemand;
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Maximum number of destinations in one token request.
const MAX_TOKEN_DESTINATIONS: usize = 10_000;
/// Minimum pause between two token requests.
const PAUSE: Duration = Duration::from_millis(100);

impl Dispatch {
    /// Requests rate tokens from the quota coordinator as needed, until `stop`.
    pub(crate) async fn supply_tokens(self, mut coordinator: TokenClient, stop: CancellationToken) {
        let mut poll = self.0.groups.metronome().poll(PAUSE);
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.0.short.notified() => {}
                () = poll.tick() => {}
            }
            let short = self.short();
            if short.is_empty() {
                continue;
            }
            poll.note_activity();
            let wanted = short.iter().map(|s| Tokens { destination: s.destination.clone(), count: s.tokens });
            let asked = self.steady_ms();
            match coordinator.ask(wanted.collect()).await {
                Ok(granted) => self.supply(&short, &granted, asked.saturating_add(TOKENS_VALID_MS)),
                Err(e) => tracing::debug!(error = %format!("{e:#}"), "no tokens dealt"),
            }
            // Pause, so that the demand that arises meanwhile is batched into one request.
            tokio::select! {
                () = stop.cancelled() => return,
                () = sleep(PAUSE) => {}
            }
        }
    }

    /// Returns the destinations whose mail is blocked only by a lack of rate tokens.
    fn short(&self) -> Vec<TokenDemand> {
        let rules = self.rules();
        self.index().scheduler.short(self.steady_ms(), MAX_TOKEN_DESTINATIONS, &rules)
    }

    /// Gives the tokens that were granted for each demand to the scheduler. They are valid until `until_ms` on the
    /// clock of [`Self::steady_ms`].
    fn supply(&self, demands: &[TokenDemand], granted: &[Tokens], until_ms: u64) {
        for (demand, tokens) in demands.iter().zip(granted) {
            self.index().scheduler.grant(demand, tokens.count, until_ms);
            self.0.work.notify_one();
        }
    }
}
