//! The access tokens with which routes log in at smart hosts (RFC 6749). Each relay node fetches its
//! own, and keeps them in memory only.
mod endpoint;
mod state;

use crate::memory::cache;
use moka::sync::Cache;
use sealane_runtime::{https, server_trust::Roots};
use sealane_wire::v1::OauthClient;
use state::TokenState;
use std::{fmt, sync::Arc};
use tokio::{sync::Mutex, time::Instant};

/// The maximum number of OAuth clients whose tokens are cached.
const MAX_CLIENTS: u64 = 1000;

/// The cache of access tokens, which all attempts of a relay node share.
pub(crate) struct AccessTokens {
    /// The key includes the secrets, so that corrected ones are tried at once. The lock is held
    /// during a request, which makes concurrent deliveries share its result. It delays only mail
    /// that needs the same token, and the request has a timeout.
    clients: Cache<OauthClient, Arc<Mutex<TokenState>>>,
    https: https::Client,
}

impl fmt::Debug for AccessTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessTokens").finish_non_exhaustive()
    }
}

impl AccessTokens {
    /// Creates an empty cache. Token endpoints must have a certificate from one of `roots`.
    pub(crate) fn new(roots: Roots) -> Self {
        Self { clients: cache::lru(MAX_CLIENTS), https: https::Client::with_roots(roots) }
    }

    /// Returns an access token, from the cache or from the token endpoint. The error is a reason
    /// for the operator, and contains no secret.
    ///
    /// # Cancel safety
    /// Cancelling abandons the request, and the next caller makes a new one.
    pub(crate) async fn get(&self, client: &OauthClient) -> Result<String, String> {
        let state = self.clients.get_with_by_ref(client, Arc::default);
        let mut state = state.lock().await;
        let asked = Instant::now();
        if let Some(known) = state.cached(asked) {
            return known;
        }
        let refresh_token = state.refresh_token().unwrap_or(&client.refresh_token);
        let response = endpoint::request(&self.https, client, refresh_token).await;
        if let Err(error) = &response {
            tracing::warn!(url = client.token_url, client_id = client.client_id, %error, "no access token");
        }
        state.record(response, asked, Instant::now())
    }

    /// Drops a token that a host has refused, unless another delivery has replaced it already.
    pub(crate) async fn forget(&self, client: &OauthClient, token: &str) {
        if let Some(state) = self.clients.get(client) {
            state.lock().await.forget(token);
        }
    }
}
