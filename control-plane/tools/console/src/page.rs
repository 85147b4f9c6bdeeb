//! What the handler of a page takes and returns.
//!
//! A handler takes a [`Visit`], and a [`Query`] or a [`Form`] if it has input. It returns
//! `Result<Response, StatusPage>`, so `?` turns a failed call into a page that explains it.
mod input;
pub(crate) mod layout;
mod live;
mod status_page;

pub(crate) use input::matcher;
pub use input::{Form, Query};
pub use status_page::StatusPage;

use crate::{DnsSettings, router::SignedIn, session::Notice, ui::Tone};
use askama::Template;
use axum::{
    extract::FromRequestParts,
    response::{IntoResponse, Redirect, Response},
};
use http::request::Parts;
use sealane_cluster_admin::{
    Cluster,
    access::{self, Ability},
};
use sealane_runtime::identity::Person;

/// A request by a person who has signed in. If it is a POST, its CSRF token has been checked.
#[derive(Debug, Clone)]
pub struct Visit {
    /// All control-plane nodes. Calls are made in the person's name.
    pub cluster: Cluster,
    signed_in: SignedIn,
}

impl Visit {
    async fn new(signed_in: SignedIn) -> Self {
        let cluster = signed_in.cluster().await;
        Self { cluster, signed_in }
    }

    pub fn person(&self) -> &Person {
        &self.signed_in.session.person
    }

    /// Whether the control plane would allow this to the person. Pages hide what it would not.
    pub fn may(&self, ability: Ability) -> bool {
        access::may(self.person().role(), self.person().scope(), ability)
    }

    /// Fails with a page that names the person's role, unless [`Self::may`] is true.
    pub fn require(&self, ability: Ability) -> Result<(), StatusPage> {
        if self.may(ability) {
            return Ok(());
        }
        let role = self.person().role().as_str();
        let scope = self.person().scope();
        let detail = format!("Your role is {role}, for {scope}.");
        Err(StatusPage::forbidden(detail))
    }

    pub(crate) fn dns_settings(&self) -> &DnsSettings {
        &self.signed_in.console.dns
    }

    /// Returns the token for the macro `ui::csrf`.
    pub fn csrf(&self) -> &str {
        self.signed_in.session.csrf.as_str()
    }

    /// Returns `content` inside the layout. `title` is the name of the browser's tab.
    pub fn page(&self, title: &str, content: &impl Template) -> Response {
        layout::page(Some(&self.signed_in), title, content)
    }

    /// Ends a change: sends the browser to `url`, whose page shows `notice` once.
    pub fn redirect(&self, url: &str, tone: Tone, notice: impl Into<String>) -> Response {
        let text = notice.into();
        self.signed_in.session.set_notice(Notice { tone, text });
        Redirect::to(url).into_response()
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Visit {
    type Rejection = StatusPage;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, StatusPage> {
        let signed_in = parts.extensions.get::<SignedIn>().cloned();
        let signed_in = signed_in.ok_or_else(|| StatusPage::forbidden("You are not signed in."))?;
        Ok(Self::new(signed_in).await)
    }
}
