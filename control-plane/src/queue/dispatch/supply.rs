//! Keeps destinations supplied with messages per minute to hand to relays, where mail waits for
//! them. Relays ask again when a message begins: their tokens are the limit, these keep what cannot
//! begin yet out of the relays.
use super::Dispatch;
use crate::destinations::tokens::{TokenClient, Tokens};
use sealane_scheduler::Short;
use sealane_shares::TOKENS_VALID_MS;
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Destinations that are asked tokens for at once.
const MOST_SHORT: usize = 10_000;
/// Between questions.
const PAUSE: Duration = Duration::from_millis(100);

impl Dispatch {
    /// Asks for tokens until `stop`.
    pub(crate) async fn keep_supplied(self, mut dealer: TokenClient, stop: CancellationToken) {
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.0.short.notified() => {}
                () = sleep(PAUSE) => {}
            }
            let short = self.short();
            if short.is_empty() {
                continue;
            }
            let wanted = short.into_iter().map(|s| Tokens {
                destination: s.destination,
                count: s.tokens,
            });
            let asked = self.steady_ms();
            match dealer.ask(wanted.collect()).await {
                Ok(dealt) => self.supply(&dealt, asked.saturating_add(TOKENS_VALID_MS)),
                Err(e) => tracing::debug!(error = %format!("{e:#}"), "no tokens dealt"),
            }
            // What came meanwhile is asked together.
            tokio::select! {
                () = stop.cancelled() => return,
                () = sleep(PAUSE) => {}
            }
        }
    }

    /// Destinations that wait for nothing but tokens.
    fn short(&self) -> Vec<Short> {
        let rules = self.rules();
        self.index()
            .scheduler
            .short(self.steady_ms(), MOST_SHORT, &rules)
    }

    /// These messages may begin until then, by [`Self::steady_ms`].
    fn supply(&self, dealt: &[Tokens], until_ms: u64) {
        for Tokens { destination, count } in dealt {
            self.index().scheduler.tokens(destination, *count, until_ms);
            self.0.work.notify_one();
        }
    }
}
