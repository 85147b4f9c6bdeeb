//! Signing in with a one-time link.
use super::{Local, pki::Pki};
use crate::local;
use std::time::Duration;
use tokio::time::advance;
use tokio_util::sync::CancellationToken;

#[tokio::test]
async fn a_link_signs_in_one_browser_under_the_name_in_the_certificate() {
    let local = Local::new(7000);
    let mut first = local.browser();
    let mut second = local.browser();
    for wrong in ["/login", "/login?token=", "/login?token=guess", "/cluster"] {
        second.get(wrong).await.assert_is(401, "Print a new link");
    }
    assert_eq!(first.get(&local.link()).await.location(), "/");
    first.get("/form").await.assert_is(200, "<bdi>ann</bdi>");
    second.get(&local.link()).await.assert_is(401, "has been used");
    assert_eq!(first.get(&local.link()).await.location(), "/");
}

#[tokio::test(start_paused = true)]
async fn anybody_can_have_a_link_printed_but_can_neither_read_nor_replace_it() {
    let local = Local::new(7000);
    let mut browser = local.browser();
    browser.host = "127.0.0.1:7000".into();
    advance(Duration::from_secs(60)).await;
    for _ in 0..10 {
        let page = browser.post("/login/link", "").await;
        page.assert_is(200, "A link has been printed");
        assert!(!page.html.contains("token") && !page.html.contains(".localhost"));
    }
    let links = local.links();
    assert_eq!((links.len(), &links[0]), (2, &links[1]));

    advance(Duration::from_secs(3600)).await;
    browser.get(&local.link()).await.assert_is(401, "has expired");
    browser.post("/login/link", "").await;
    assert_eq!(browser.get(&local.link()).await.location(), "/");
}

#[tokio::test]
async fn two_consoles_share_neither_a_name_nor_a_cookie() {
    let one = Local::new(7001);
    let two = Local::new(7002);
    assert_ne!(one.links()[0].host(), two.links()[0].host());
    let mut browser = two.signed_in().await;
    browser.cookies.extend(one.signed_in().await.cookies);
    assert_eq!(browser.cookies.len(), 2);
    assert_eq!(browser.get("/form").await.status, 200);
}

#[test]
fn the_identity_of_a_service_gets_no_link() {
    let identity = Pki::new().identity("web");
    let stop = CancellationToken::new();
    let dns = crate::DnsSettings::default();
    let error = local::console(&identity, Vec::new(), 1, dns, |_| {}, stop).unwrap_err();
    assert!(error.to_string().contains("needs your own identity"));
}
