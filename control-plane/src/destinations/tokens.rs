//! The client that requests rate tokens from the quota coordinator, whether that runs on this node
//! or another.
use super::coordinator::LocalCoordinator;
use sealane_quota::{Need, TokenCounts};
use sealane_wire::v1;
use std::sync::Arc;

/// A number of rate tokens for one destination.
#[derive(Debug)]
pub(crate) struct Tokens {
    /// A lower-case domain, a provider's name, or the key of a route's host.
    pub(crate) destination: String,
    /// The number of messages that may be leased.
    pub(crate) count: u32,
}

/// This node's client of the quota coordinator. It sends one request at a time.
#[derive(Debug)]
pub(crate) struct TokenClient {
    local: Arc<LocalCoordinator>,
    session: u64,
    sequence: u64,
}

impl TokenClient {
    pub(crate) fn new(local: Arc<LocalCoordinator>) -> Self {
        Self { local, session: rand::random(), sequence: 0 }
    }

    /// Requests the `wanted` tokens, and returns how many were granted for each destination.
    pub(crate) async fn ask(&mut self, wanted: Vec<Tokens>) -> anyhow::Result<Vec<Tokens>> {
        self.sequence += 1;
        let needs = wanted.iter().map(|w| {
            let tokens = TokenCounts { leases: w.count, ..TokenCounts::default() };
            let need = Need { tokens, ..Need::default() };
            v1::ShareNeed::of(&w.destination, need)
        });
        let request =
            v1::ShareRequest { session: self.session, sequence: self.sequence, needs: needs.collect(), forward: true };
        let reply = self.local.answer(request).await?;
        anyhow::ensure!(reply.dealer, "no leader of group 0 has answered");
        let granted = wanted.into_iter().zip(reply.shares);
        Ok(granted.map(|(w, share)| Tokens { count: share.lease_tokens, ..w }).collect())
    }
}
