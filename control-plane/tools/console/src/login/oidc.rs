//! The login of the service: the authorization code flow of OpenID Connect Core 1.0 (section 3.1),
//! with PKCE (RFC 7636).
//!
//! 1. [`Oidc::begin`] gives the browser a cookie with a secret, and sends it to the provider.
//! 2. The provider sends it back with a code, and with a state that must fit that secret.
//! 3. [`Oidc::finish`] trades the code for the person's claims, and maps their groups to a role.
//!
//! No token is kept, so a change of somebody's groups takes effect at their next login.
mod attempt;
mod claims;
mod provider;
mod transport;

use super::login_url;
use crate::{
    config::{GroupRole, OidcConfig, access_of},
    page::StatusPage,
};
use attempt::Attempt;
use axum::response::{IntoResponse, Redirect, Response};
use claims::Account;
use http::{HeaderMap, StatusCode};
use openidconnect::url::Url;
use provider::Provider;
use sealane_runtime::identity::Person;
use serde::Deserialize;

/// The path of the redirect URI, which is registered with the provider.
pub(crate) const CALLBACK_PATH: &str = "/login/callback";
/// Maximum number of groups that the page for a person without a role lists.
const MAX_SHOWN_GROUPS: usize = 50;
/// Maximum characters of the error in a callback that are shown and logged. Any client can write it.
const MAX_ERROR_CHARS: usize = 500;

#[derive(Debug)]
pub(crate) struct Oidc {
    provider: Provider,
    roles: Vec<GroupRole>,
}

/// The parameters with which the provider sends a browser back (RFC 6749 section 4.1.2).
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Callback {
    state: String,
    code: Option<String>,
    error: String,
    error_description: String,
}

impl Callback {
    /// Returns the login that this callback continues, if this browser has begun it.
    pub(super) fn attempt(&self, headers: &HeaderMap) -> Option<Attempt> {
        Attempt::find(headers, &self.state)
    }
}

impl Oidc {
    /// Contacts nobody, so the console starts while the provider is down.
    pub(crate) fn new(config: OidcConfig, redirect: Url, roles: Vec<GroupRole>) -> anyhow::Result<Self> {
        let provider = Provider::new(config, redirect)?;
        Ok(Self { provider, roles })
    }

    /// Logs whether the provider can be used, so that a mistake shows before the first login.
    pub(crate) async fn check_provider(&self) {
        match Box::pin(self.provider.discover()).await {
            Ok(_) => tracing::info!("the OpenID provider answers"),
            Err(error) => tracing::warn!(
                error = format!("{error:#}"),
                "the OpenID provider cannot be used yet: each login tries again"
            ),
        }
    }

    /// Sends the browser to the provider. `next` is the page to return to.
    pub(super) async fn begin(&self, headers: &HeaderMap, next: &str) -> Result<Response, StatusPage> {
        let attempt = Attempt::new(next);
        let url = self.provider.authorization_url(&attempt).await;
        let url = url.map_err(|error| {
            let page = failure(
                StatusCode::SERVICE_UNAVAILABLE,
                "The identity provider cannot be reached",
                format!("{error:#}"),
            );
            page.with_link("Try again", login_url(next))
        })?;
        let mut response = Redirect::to(url.as_str()).into_response();
        attempt.set_cookie(headers, &mut response);
        Ok(response)
    }

    /// Returns the person whom the provider vouches for, with their role.
    pub(super) async fn finish(&self, attempt: &Attempt, callback: Callback) -> Result<Person, StatusPage> {
        let Some(code) = callback.code else {
            let title = "The identity provider has refused the login";
            let detail = format!("{} {}", callback.error, callback.error_description);
            let detail = detail.chars().take(MAX_ERROR_CHARS).collect();
            return Err(failure(StatusCode::FORBIDDEN, title, detail));
        };
        let account = self.provider.account(attempt, code).await;
        let account = account.map_err(|error| {
            let title = "The login could not be verified";
            failure(StatusCode::BAD_GATEWAY, title, format!("{error:#}"))
        })?;
        let unusable = |detail| failure(StatusCode::FORBIDDEN, "You cannot sign in", detail);
        let groups = account.groups.as_deref().unwrap_or_default();
        let access = access_of(&self.roles, groups).map_err(|e| unusable(e.to_string()))?;
        let (role, scope) = access.ok_or_else(|| no_role(&account))?;
        Person::new(&account.name, role, scope).map_err(|e| unusable(e.to_string()))
    }

    /// Adds a link that ends the session at the provider, if it offers that.
    pub(super) fn with_logout_link(&self, page: StatusPage) -> StatusPage {
        match self.provider.logout_url() {
            Some(url) => page.with_link("Sign out at the provider", url),
            None => page,
        }
    }
}

fn failure(status: StatusCode, title: &'static str, detail: String) -> StatusPage {
    tracing::info!(reason = title, detail = detail.as_str(), "login failed");
    let advice = "If it happens again, show this page to an administrator.";
    StatusPage::new(status, title, advice).with_detail(detail)
}

fn no_role(account: &Account) -> StatusPage {
    tracing::info!(person = account.name.as_str(), "login refused: no role");
    let groups = match account.groups.as_deref() {
        Err(reason) => reason.to_string(),
        Ok([]) => "Groups: none".to_owned(),
        Ok(groups) if groups.len() > MAX_SHOWN_GROUPS => {
            format!("Groups: {}, …", groups[..MAX_SHOWN_GROUPS].join(", "))
        }
        Ok(groups) => format!("Groups: {}", groups.join(", ")),
    };
    let page = StatusPage::new(
        StatusCode::FORBIDDEN,
        "You have no role in this console",
        "You have signed in, but none of your groups has a role here. Ask an administrator to add \
        you to one that has.",
    );
    page.with_detail(format!("Name: {}\n{groups}", account.name))
}
