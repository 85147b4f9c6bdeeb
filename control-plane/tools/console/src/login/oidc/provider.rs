//! The requests to the OpenID provider, and the verification of its answers.
use super::{
    attempt::Attempt,
    claims::{self, Account},
    transport::Transport,
};
use crate::{config::OidcConfig, session::lock};
use anyhow::{Context, ensure};
use data_encoding::BASE64URL_NOPAD;
use http::{HeaderValue, StatusCode};
use openidconnect::{
    AccessToken, AdditionalClaims, AuthType, AuthorizationCode, ClaimsVerificationError, ClientId, CsrfToken,
    EndpointMaybeSet, EndpointNotSet, EndpointSet, IssuerUrl, LogoutRequest, Nonce, OAuth2TokenResponse,
    PkceCodeChallenge, PkceCodeVerifier, ProviderMetadataWithLogout, RedirectUrl, Scope, SubjectIdentifier,
    TokenResponse, UserInfoClaims, UserInfoError,
    core::{CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreGenderClaim, CoreIdToken},
    url::Url,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::Instant;

/// How long the provider's endpoints and keys are used, and so how long a withdrawn key is trusted.
const METADATA_MAX_AGE: Duration = Duration::from_secs(300);

type Metadata = ProviderMetadataWithLogout;
type Client =
    CoreClient<EndpointSet, EndpointNotSet, EndpointNotSet, EndpointNotSet, EndpointMaybeSet, EndpointMaybeSet>;

/// The claims that OpenID Connect does not define, such as groups.
#[derive(Debug, Deserialize, Serialize)]
struct OtherClaims(HashMap<String, Value>);

impl AdditionalClaims for OtherClaims {}

#[derive(Debug)]
pub(super) struct Provider {
    config: OidcConfig,
    issuer: IssuerUrl,
    redirect: RedirectUrl,
    transport: Transport,
    /// The result of the last discovery that succeeded, and its time.
    metadata: Mutex<Option<(Arc<Metadata>, Instant)>>,
}

impl Provider {
    pub(super) fn new(config: OidcConfig, redirect: Url) -> anyhow::Result<Self> {
        Ok(Self {
            issuer: IssuerUrl::new(config.issuer.clone())?,
            redirect: RedirectUrl::from_url(redirect),
            transport: Transport::new(crate::config::provider_roots(&config)?),
            metadata: Mutex::default(),
            config,
        })
    }

    /// Fetches the provider's endpoints and keys (OpenID Connect Discovery 1.0, section 4).
    pub(super) async fn discover(&self) -> anyhow::Result<Arc<Metadata>> {
        let discovery = Metadata::discover_async(self.issuer.clone(), &self.transport);
        let metadata = Arc::new(discovery.await.context("discovery")?);
        ensure!(
            metadata.authorization_endpoint().url().scheme() == "https",
            "the provider's authorization endpoint must use HTTPS"
        );
        *lock(&self.metadata) = Some((metadata.clone(), Instant::now()));
        Ok(metadata)
    }

    /// Returns a client that is configured from recent metadata, and that metadata.
    async fn client(&self) -> anyhow::Result<(Box<Client>, Arc<Metadata>)> {
        let cached = lock(&self.metadata).clone();
        let metadata = match cached {
            Some((metadata, fetched)) if fetched.elapsed() < METADATA_MAX_AGE => metadata,
            _ => self.discover().await?,
        };
        Ok((self.client_for(&metadata)?, metadata))
    }

    fn client_for(&self, metadata: &Metadata) -> anyhow::Result<Box<Client>> {
        // Basic is the default (Discovery section 3).
        let methods = metadata.token_endpoint_auth_methods_supported();
        let auth_type = match methods {
            Some(methods) if !methods.contains(&CoreClientAuthMethod::ClientSecretBasic) => AuthType::RequestBody,
            _ => AuthType::BasicAuth,
        };
        let secret = crate::config::client_secret(&self.config)?;
        let client = Client::from_provider_metadata(metadata.clone(), self.client_id(), secret);
        let client = client.set_redirect_uri(self.redirect.clone());
        Ok(Box::new(client.set_auth_type(auth_type)))
    }

    fn client_id(&self) -> ClientId {
        ClientId::new(self.config.client_id.clone())
    }

    /// Returns the URL at which the person signs in.
    pub(super) async fn authorization_url(&self, attempt: &Attempt) -> anyhow::Result<Url> {
        let (client, metadata) = self.client().await?;
        let state = attempt.state();
        let nonce = attempt.nonce();
        let verifier = PkceCodeVerifier::new(attempt.verifier());
        let (url, _, _) = client
            .authorize_url(
                CoreAuthenticationFlow::AuthorizationCode,
                move || CsrfToken::new(state),
                move || Nonce::new(nonce),
            )
            .add_scopes(self.scopes(&metadata))
            .set_pkce_challenge(PkceCodeChallenge::from_code_verifier_sha256(&verifier))
            .url();
        Ok(url)
    }

    /// Returns the scopes besides `openid`. Some providers send groups only for the scope `groups`,
    /// and others refuse a scope that they do not know.
    fn scopes(&self, metadata: &Metadata) -> Vec<Scope> {
        if let Some(scopes) = &self.config.scopes {
            let others = scopes.iter().filter(|scope| *scope != "openid");
            return others.cloned().map(Scope::new).collect();
        }
        let usual = ["profile", "email", "groups"].map(|scope| Scope::new(scope.to_owned()));
        match metadata.scopes_supported() {
            Some(supported) => usual.into_iter().filter(|s| supported.contains(s)).collect(),
            None => usual[..2].to_vec(),
        }
    }

    /// Trades `code` for an ID token, and returns what that and the UserInfo endpoint say.
    pub(super) async fn account(&self, attempt: &Attempt, code: String) -> anyhow::Result<Account> {
        let (mut client, _) = self.client().await?;
        let exchange = client
            .exchange_code(AuthorizationCode::new(code))?
            .set_pkce_verifier(PkceCodeVerifier::new(attempt.verifier()))
            .request_async(&self.transport);
        let tokens = exchange.await.context("token request")?;
        let id_token = tokens.id_token().context("the provider sent no ID token")?;

        let mut verified = verify(&client, id_token, attempt);
        if let Err(ClaimsVerificationError::SignatureVerification(_)) = verified {
            // The provider may have a new key (Core section 10.1.1).
            let metadata = self.discover().await?;
            client = self.client_for(&metadata)?;
            verified = verify(&client, id_token, attempt);
        }
        let subject = verified.context("ID token")?;

        let mut sources = vec![payload(id_token)?];
        if !claims::are_complete(&self.config, &sources[0]) && client.user_info_url().is_some() {
            let user_info = self.user_info(&client, tokens.access_token(), &subject);
            sources.extend(Box::pin(user_info).await.context("UserInfo request")?);
        }
        Ok(claims::account(&self.config, subject.as_str(), &sources))
    }

    /// Returns the claims at the UserInfo endpoint, which must be about `subject`. Returns `None` if
    /// the endpoint refuses the request, as that of AD FS does with an application's access token.
    /// An outage is an error, so that it does not change a person's name in the audit log.
    async fn user_info(
        &self,
        client: &Client,
        token: &AccessToken,
        subject: &SubjectIdentifier,
    ) -> anyhow::Result<Option<Value>> {
        // The library would panic on such a token.
        HeaderValue::from_str(token.secret()).context("access token")?;
        let request = client.user_info(token.clone(), Some(subject.clone()))?;
        let response: Result<UserInfoClaims<OtherClaims, CoreGenderClaim>, _> =
            request.request_async(&self.transport).await;
        match response {
            Err(UserInfoError::Response(status, ..))
                if status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS =>
            {
                tracing::info!(%status, "UserInfo refused: only the ID token's claims are used");
                Ok(None)
            }
            claims => Ok(Some(serde_json::to_value(claims?)?)),
        }
    }

    /// Returns the URL that ends the session at the provider (RP-Initiated Logout 1.0, section 2).
    pub(super) fn logout_url(&self) -> Option<Url> {
        let (metadata, _) = lock(&self.metadata).clone()?;
        let endpoint = metadata.additional_metadata().end_session_endpoint.clone()?;
        let request = LogoutRequest::from(endpoint).set_client_id(self.client_id());
        Some(request.http_get_url()).filter(|url| url.scheme() == "https")
    }
}

/// Verifies an ID token as Core section 3.1.3.7 demands, and returns its subject.
fn verify(
    client: &Client,
    token: &CoreIdToken,
    attempt: &Attempt,
) -> Result<SubjectIdentifier, ClaimsVerificationError> {
    // Some providers add audiences of their own. The token must then have been issued to us.
    let verifier = client.id_token_verifier();
    let verifier = verifier.set_other_audience_verifier_fn(|_| true);
    let claims = token.claims(&verifier, &Nonce::new(attempt.nonce()))?;
    let is_ours = match claims.authorized_party() {
        Some(party) => party == client.client_id(),
        None => claims.audiences().len() == 1,
    };
    if !is_ours {
        let reason = "the token was not issued to this client".to_owned();
        return Err(ClaimsVerificationError::InvalidAudience(reason));
    }
    Ok(claims.subject().clone())
}

/// Returns all claims of a token that has been verified. Their names are configured, so the
/// library's typed claims are of no use.
fn payload(token: &CoreIdToken) -> anyhow::Result<Value> {
    let token = token.to_string();
    let encoded = token.split('.').nth(1).context("ID token without claims")?;
    let json = BASE64URL_NOPAD.decode(encoded.trim_end_matches('=').as_bytes())?;
    Ok(serde_json::from_slice(&json)?)
}
