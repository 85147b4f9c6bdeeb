//! The access tokens with which routes log in at smart hosts (RFC 6749). Each relay node fetches its
//! own, and keeps them in memory only. The cluster keeps the latest refresh token, and leases it for each request.
mod endpoint;
mod state;

use crate::memory::cache;
use futures_util::future::BoxFuture;
use moka::sync::Cache;
use sealane_runtime::{https, server_trust::Roots};
use sealane_wire::v1::{self, OauthClient, refresh_token_op::Step};
use state::TokenState;
use std::{fmt, sync::Arc, time::Duration};
use tokio::{sync::Mutex, time::Instant};
use tonic::{Code, Status};

/// The maximum number of OAuth clients whose tokens are cached.
const MAX_CLIENTS: u64 = 1000;

/// The pause between attempts to hand a refresh token to a cluster that does not answer.
const RELEASE_PAUSE: Duration = Duration::from_secs(1);

type Reply = Result<Option<v1::RefreshTokenRecord>, Status>;

/// The cluster's refresh tokens. The function is [`sealane_client::TransportClient::use_refresh_token`].
#[derive(Clone)]
pub(crate) struct RefreshTokens(pub(crate) Arc<dyn Fn(v1::RefreshTokenOp) -> BoxFuture<'static, Reply> + Send + Sync>);

impl fmt::Debug for RefreshTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RefreshTokens")
    }
}

impl RefreshTokens {
    /// Releases a lease. While the cluster does not answer, a task goes on trying, because no other relay has the token.
    /// No further lease is granted meanwhile, so these tasks do not accumulate.
    async fn release(&self, op: v1::RefreshTokenOp) {
        let is_unanswered = |reply: Reply| reply.is_err_and(|status| status.code() == Code::Unavailable);
        let call = self.0.clone();
        if is_unanswered(call(op.clone()).await) {
            tracing::warn!("the cluster has not stored the latest refresh token yet");
            tokio::spawn(async move {
                while is_unanswered(call(op.clone()).await) {
                    tokio::time::sleep(RELEASE_PAUSE).await;
                }
            });
        }
    }
}

/// The cache of access tokens, which all attempts of a relay node share.
#[derive(Clone)]
pub(crate) struct AccessTokens {
    /// The key includes the secrets, so that corrected ones are tried at once. The lock is held
    /// during a request, which makes concurrent deliveries share its result. It delays only mail
    /// that needs the same token, and the request has a timeout.
    clients: Cache<OauthClient, Arc<Mutex<TokenState>>>,
    https: https::Client,
    cluster: RefreshTokens,
}

impl fmt::Debug for AccessTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessTokens").finish_non_exhaustive()
    }
}

impl AccessTokens {
    /// Creates an empty cache. Token endpoints must have a certificate from one of `roots`.
    pub(crate) fn new(roots: Roots, cluster: RefreshTokens) -> Self {
        Self { clients: cache::lru(MAX_CLIENTS), https: https::Client::with_roots(roots), cluster }
    }

    /// Returns an access token, from the cache or from the token endpoint. The error is a reason
    /// for the operator, and contains no secret.
    ///
    /// # Cancel safety
    /// Cancel safe. A request goes on in a task of its own, because its response may have the only valid refresh token.
    pub(crate) async fn get(&self, client: &OauthClient) -> Result<String, String> {
        let mut state = self.clients.get_with_by_ref(client, Arc::default).lock_owned().await;
        if let Some(known) = state.cached(Instant::now()) {
            return known;
        }
        let tokens = self.clone();
        let client = client.clone();
        let renewal = tokio::spawn(async move { Box::pin(tokens.renew(&client, &mut state)).await });
        renewal.await.map_err(|error| error.to_string())?
    }

    async fn renew(&self, client: &OauthClient, state: &mut TokenState) -> Result<String, String> {
        let Some(key) = client.refresh_token_key() else {
            return self.request(client, state).await;
        };
        let op = |step| v1::RefreshTokenOp { key: key.clone(), step: Some(step) };
        match (self.cluster.0)(op(Step::Lease(state.holder()))).await {
            Ok(None) => self.request(client, state).await,
            Ok(Some(lease)) => {
                let epoch = lease.epoch;
                state.begin_lease(lease);
                let token = self.request(client, state).await;
                self.cluster
                    .release(op(Step::Release(v1::RefreshTokenRelease { epoch, token: state.rotated() })))
                    .await;
                token
            }
            // The token that this relay knows may be spent, and using it again could revoke its successor.
            Err(status) => {
                tracing::warn!(url = client.token_url, error = status.message(), "no lease on the refresh token");
                state.record(Err(endpoint::TokenError::NoLease), Instant::now(), Instant::now())
            }
        }
    }

    async fn request(&self, client: &OauthClient, state: &mut TokenState) -> Result<String, String> {
        let asked = Instant::now();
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
