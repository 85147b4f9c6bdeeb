//! What is checked in every request, and what every response carries.
use super::Local;
use http::Request;

#[tokio::test]
async fn only_the_consoles_own_names_are_served() {
    let mut browser = Local::new(7000).signed_in().await;
    let own = browser.host.to_uppercase();
    for (host, status) in [
        (own.as_str(), 200),
        ("localhost:8080", 200),
        ("127.0.0.1:7000", 200),
        ("[::1]:7000", 200),
        ("rebound.example:7000", 421),
        ("localhost.rebound.example", 421),
        ("other.localhost:7000", 421),
        ("rebound.example@localhost", 421),
        ("", 421),
    ] {
        browser.host = host.to_owned();
        assert_eq!(browser.get("/form").await.status, status, "{host}");
    }
    browser.host = own;
    let twice = Request::get("/form").header("host", "localhost");
    assert_eq!(browser.send(twice, String::new()).await.status, 421);
}

#[tokio::test]
async fn a_change_needs_the_sessions_token_and_its_notice_is_shown_once() {
    let local = Local::new(7000);
    let mut browser = local.signed_in().await;
    let foreign = local.signed_in().await.csrf().await;
    for form in ["id=1", "id=1&csrf=", foreign.as_str()] {
        for path in ["/change", "/logout"] {
            browser.post(path, form).await.assert_is(403, "another session");
        }
    }
    let form = format!("{}&id=1&id=%3Cb%3E", browser.csrf().await);
    assert_eq!(browser.get(&format!("/change?{form}")).await.status, 405);
    assert_eq!(browser.post("/change", &form).await.location(), "/form");
    let page = browser.get("/form").await;
    page.assert_is(200, "Released 1 and &#60;b&#62;");
    assert!(!browser.get("/form").await.html.contains("Released"));
}

#[tokio::test]
async fn a_change_from_another_origin_is_refused_even_with_the_token() {
    let mut browser = Local::new(7000).signed_in().await;
    let form = browser.csrf().await;
    let own = format!("http://{}", browser.host);
    let other_port = own.replace(":7000", ":7001");
    for (name, value, status) in [
        ("origin", own.as_str(), 303),
        ("origin", other_port.as_str(), 403),
        ("origin", "null", 403),
        ("sec-fetch-site", "same-origin", 303),
        ("sec-fetch-site", "same-site", 403),
    ] {
        let request = Request::post("/change").header(name, value);
        let page = browser.send(request, form.clone()).await;
        assert_eq!(page.status, status, "{name}: {value}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_form_and_a_slow_page_are_cut_off() {
    let mut browser = Local::new(7000).signed_in().await;
    let csrf = browser.csrf().await;
    for rest in ["x".repeat(1 << 20), "id=1&".repeat(10_000)] {
        let page = browser.post("/change", &format!("{csrf}&{rest}")).await;
        page.assert_is(413, "too large");
    }
    browser.get("/hang").await.assert_is(504, "took too long");
}

#[tokio::test]
async fn every_response_has_the_policy_and_only_assets_may_be_cached() {
    let mut browser = Local::new(7000).signed_in().await;
    let mut signed_out = browser.another();
    for (page, status) in [
        (browser.get("/form").await, 200),
        (browser.get("/").await, 303),
        (browser.get("/missing").await, 404),
        (browser.get("/cluster/audit?skip=x").await, 400),
        (signed_out.get("/missing").await, 401),
    ] {
        assert_eq!(page.status, status);
        assert_eq!(page.headers["cache-control"], "no-store");
        assert_eq!(page.headers["x-content-type-options"], "nosniff");
        let policy = page.headers["content-security-policy"].to_str().unwrap();
        assert!(policy.starts_with("default-src 'none';") && !policy.contains("unsafe"));
    }
    let sheet = signed_out.get("/assets/console.css?v=1").await;
    sheet.assert_is(200, "prefers-color-scheme");
    assert_eq!(sheet.headers["content-type"], "text/css; charset=utf-8");
    assert_ne!(sheet.headers["cache-control"], "no-store");
}

#[tokio::test]
async fn a_cluster_that_does_not_answer_is_explained_within_the_layout() {
    let mut browser = Local::new(7000).signed_in().await;
    let page = browser.get("/cluster").await;
    page.assert_is(503, "The control plane does not answer");
    page.assert_is(503, r#"<a href="/cluster" aria-current="page">"#);
}
