//! The client that requests rate tokens from the quota coordinator, whether that runs on this node
//! or another.
use super::coordinator::LocalCoordinator;
use sealane_quota::{Need, TokenCounts};
use sealane_runtime::{
    grpc,
    identity::{Identity, Role},
};
use sealane_wire::v1::{self, queue_client::QueueClient};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;
use tonic::transport::Channel;

/// Timeout for a request to a remote quota coordinator.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(700);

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
    identity: Identity,
    holder: String,
    session: u64,
    sequence: u64,
    /// The address of and connection to the last remote coordinator used.
    remote: Option<(String, QueueClient<Channel>)>,
}

impl TokenClient {
    /// Creates the client for the node called `name`.
    pub(crate) fn new(local: Arc<LocalCoordinator>, identity: Identity, name: &str) -> Self {
        Self {
            local,
            identity,
            holder: format!("{}/{name}", Role::Control.as_str()),
            session: rand::random(),
            sequence: 0,
            remote: None,
        }
    }

    /// Requests the `wanted` tokens, and returns how many were granted for each destination.
    pub(crate) async fn ask(&mut self, wanted: Vec<Tokens>) -> anyhow::Result<Vec<Tokens>> {
        self.sequence += 1;
        let needs = wanted.iter().map(|w| {
            let tokens = TokenCounts {
                leases: w.count,
                ..TokenCounts::default()
            };
            let need = Need {
                tokens,
                ..Need::default()
            };
            v1::ShareNeed::of(&w.destination, need)
        });
        let request = v1::ShareRequest {
            session: self.session,
            sequence: self.sequence,
            needs: needs.collect(),
        };
        let reply = self.find_coordinator(request).await;
        if reply.is_err() {
            self.remote = None;
        }
        let granted = wanted.into_iter().zip(reply?.shares);
        Ok(granted
            .map(|(w, share)| Tokens {
                count: share.lease_tokens,
                ..w
            })
            .collect())
    }

    async fn find_coordinator(
        &mut self,
        request: v1::ShareRequest,
    ) -> anyhow::Result<v1::ShareReply> {
        let here = self.local.grant_quotas(&self.holder, &request)?;
        if here.dealer {
            return Ok(here);
        }
        let address = here.dealer_address;
        anyhow::ensure!(!address.is_empty(), "group 0 has no leader");
        let client = match &mut self.remote {
            Some((of, client)) if *of == address => client,
            _ => {
                let client = QueueClient::new(grpc::channel(&address, &self.identity)?);
                &mut self.remote.insert((address, client)).1
            }
        };
        let reply = timeout(REQUEST_TIMEOUT, client.deal_shares(request))
            .await??
            .into_inner();
        anyhow::ensure!(reply.dealer, "it does not lead group 0");
        Ok(reply)
    }
}
