//! Tests of the whole router, with a browser that keeps cookies.
mod components;
mod guards;
mod links;
mod logins;
mod outage;
pub(crate) mod pki;
mod provider;
mod service;
mod sessions;

use crate::{
    DnsSettings, local,
    page::{Form, StatusPage, Visit},
    pages,
    router::{Console, router},
    session::lock,
    ui::Tone,
};
use askama::Template;
use axum::{
    Router,
    body::{Body, to_bytes},
    response::Response,
    routing::{get, post},
};
use http::{
    HeaderMap, Request,
    header::{COOKIE, HOST, LOCATION, SET_COOKIE},
    request::Builder,
};
use openidconnect::url::Url;
use pki::Pki;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

#[derive(Template)]
#[template(source = "<p>{{ text }}</p>", ext = "html")]
struct Paragraph {
    text: String,
}

async fn form_page(visit: Visit) -> Response {
    let text = String::new();
    visit.page("Form", &Paragraph { text })
}

async fn change(visit: Visit, form: Form) -> Response {
    let notice = format!("Released {}", form.all("id").join(" and "));
    visit.redirect("/form", Tone::Good, notice)
}

async fn live(visit: Visit) -> Result<Response, StatusPage> {
    visit.live(Duration::from_secs(1), |_| async {
        let text = "<b>\n\nevent: x".to_owned();
        Ok(Paragraph { text })
    })
}

/// Returns the real routes, and pages that need no cluster.
fn test_router(console: Arc<Console>) -> Router {
    let pages = pages::routes()
        .route("/form", get(form_page))
        .route("/change", post(change))
        .route("/live", get(live))
        .route("/hang", get(std::future::pending::<()>));
    router(console, pages)
}

#[derive(Debug)]
struct Page {
    status: u16,
    headers: HeaderMap,
    html: String,
}

impl Page {
    fn location(&self) -> &str {
        assert_eq!(self.status, 303, "{}", self.html);
        self.headers[LOCATION].to_str().unwrap()
    }

    #[track_caller]
    fn assert_is(&self, status: u16, text: &str) {
        assert_eq!(self.status, status, "{}", self.html);
        assert!(self.html.contains(text), "no {text:?} in {}", self.html);
    }
}

#[derive(Clone)]
struct Browser {
    router: Router,
    host: String,
    cookies: BTreeMap<String, String>,
}

impl Browser {
    fn new(console: Arc<Console>, host: &str) -> Self {
        Self { router: test_router(console), host: host.to_owned(), cookies: BTreeMap::new() }
    }

    /// Returns a browser for the same console that has no cookies.
    fn another(&self) -> Self {
        let mut another = self.clone();
        another.cookies.clear();
        another
    }

    async fn open(&mut self, request: Builder, body: String) -> Response {
        let cookies = self.cookies.iter().map(|(n, value)| format!("{n}={value}"));
        // The first cookie is another application's.
        let cookies = format!("other=é; {}", cookies.collect::<Vec<_>>().join("; "));
        let request = request.header(HOST, &self.host).header(COOKIE, cookies);
        let request = request.body(Body::from(body)).unwrap();
        let response = self.router.clone().oneshot(request).await.unwrap();
        for field in response.headers().get_all(SET_COOKIE) {
            let (cookie, attributes) = field.to_str().unwrap().split_once(';').unwrap();
            let (name, value) = cookie.split_once('=').unwrap();
            self.cookies.insert(name.to_owned(), value.to_owned());
            if attributes.ends_with("Max-Age=0") {
                self.cookies.remove(name);
            }
        }
        response
    }

    async fn send(&mut self, request: Builder, body: String) -> Page {
        let (head, body) = self.open(request, body).await.into_parts();
        let body = to_bytes(body, usize::MAX).await.unwrap();
        Page { status: head.status.as_u16(), headers: head.headers, html: String::from_utf8(body.to_vec()).unwrap() }
    }

    async fn get(&mut self, path: &str) -> Page {
        self.send(Request::get(path), String::new()).await
    }

    async fn post(&mut self, path: &str, form: &str) -> Page {
        self.send(Request::post(path), form.to_owned()).await
    }

    /// Returns the session's CSRF token as a field of a form.
    async fn csrf(&mut self) -> String {
        let html = self.get("/form").await.html;
        let (_, rest) = html.split_once(r#"name="csrf" value=""#).unwrap();
        format!("csrf={}", rest.split_once('"').unwrap().0)
    }
}

/// A console on loopback that reaches no node.
struct Local {
    console: Arc<Console>,
    printed: Arc<Mutex<Vec<Url>>>,
}

impl Local {
    fn new(port: u16) -> Self {
        let printed = Arc::new(Mutex::new(Vec::new()));
        let terminal = printed.clone();
        let print = move |link: &str| lock(&terminal).push(Url::parse(link).unwrap());
        let identity = Pki::new().identity("admin");
        let stop = CancellationToken::new();
        let dns = DnsSettings::default();
        let console = local::console(&identity, Vec::new(), port, dns, print, stop).unwrap();
        Self { console, printed }
    }

    fn links(&self) -> Vec<Url> {
        lock(&self.printed).clone()
    }

    /// Returns the path and query of the last link.
    fn link(&self) -> String {
        let link = self.links().pop().unwrap();
        format!("{}?{}", link.path(), link.query().unwrap())
    }

    fn browser(&self) -> Browser {
        Browser::new(self.console.clone(), self.links()[0].authority())
    }

    async fn signed_in(&self) -> Browser {
        let mut browser = self.browser();
        browser.post("/login/link", "").await;
        assert_eq!(browser.get(&self.link()).await.location(), "/");
        browser
    }
}
