//! Signing in with OpenID Connect.
use super::{Browser, Page, pki::Pki, provider::Provider};
use crate::{ConsoleConfig, service};
use http::{Request, StatusCode, header::SET_COOKIE};
use sealane_runtime::identity::Identity;
use serde_json::json;
use tokio_util::sync::CancellationToken;

fn browser_for(config: &ConsoleConfig) -> Browser {
    let identity = Identity::load(&config.identity).unwrap();
    let console = service::console(config, &identity, CancellationToken::new());
    Browser::new(console.unwrap(), "console.example")
}

async fn start() -> (Provider, Browser) {
    let provider = Provider::start().await;
    let browser = browser_for(&provider.config());
    (provider, browser)
}

/// Asks for `path` without a session, and returns the provider's URL to which that leads.
async fn begin(browser: &mut Browser, path: &str) -> String {
    let login = browser.get(path).await;
    browser.get(login.location()).await.location().to_owned()
}

/// Goes through a login, and returns the response to its callback.
async fn sign_in(provider: &Provider, browser: &mut Browser) -> Page {
    let callback = provider.authorize(&begin(browser, "/form").await);
    browser.get(&callback).await
}

#[tokio::test]
async fn a_login_returns_to_the_shared_link_with_the_role_of_the_group() {
    let (provider, mut browser) = start().await;
    let link = "/form?to=a%2Bb%40c.example&state=held";
    let callback = provider.authorize(&begin(&mut browser, link).await);
    let response = browser.get(&callback).await;
    assert_eq!(response.location(), link);
    let cookie = response.headers[SET_COOKIE].to_str().unwrap();
    assert!(cookie.ends_with("; Path=/; HttpOnly; SameSite=Lax; Secure"));
    let names: Vec<_> = browser.cookies.keys().cloned().collect();
    assert_eq!(names, ["__Host-sealane-session"]);

    let page = browser.get(link).await;
    page.assert_is(200, "ann@shop.example");
    page.assert_is(200, "helpdesk · domain shop.example");
    assert!(page.headers.contains_key("strict-transport-security"));
    let audit = browser.get("/cluster/audit").await;
    audit.assert_is(403, "Your role is helpdesk");
}

#[tokio::test]
async fn a_callback_works_once_and_only_in_the_browser_that_began_the_login() {
    let (provider, mut browser) = start().await;
    let mut victim = browser.another();
    begin(&mut victim, "/form").await;
    let callback = provider.authorize(&begin(&mut browser, "/form").await);
    victim.get(&callback).await.assert_is(400, "out of date");
    let altered = browser.get(&format!("{callback}x")).await;
    altered.assert_is(400, "out of date");
    assert_eq!(browser.get(&callback).await.location(), "/form");
    browser.get(&callback).await.assert_is(400, "out of date");
}

#[tokio::test]
async fn a_code_that_was_issued_for_another_login_is_useless() {
    let (provider, mut browser) = start().await;
    let callback = provider.authorize(&begin(&mut browser, "/form").await);
    provider.authorize(&begin(&mut browser.another(), "/form").await);
    browser.get(&callback).await.assert_is(502, "invalid_grant");
}

#[tokio::test]
async fn tabs_sign_in_side_by_side_and_abandoned_logins_do_not_pile_up() {
    let (provider, mut browser) = start().await;
    let first = begin(&mut browser, "/first").await;
    begin(&mut browser, "/second").await;
    let response = browser.get(&provider.authorize(&first)).await;
    assert_eq!(response.location(), "/first");
    let mut other = browser.another();
    for _ in 0..20 {
        begin(&mut other, "/form").await;
        assert!(other.cookies.len() <= 6);
    }
}

#[tokio::test]
async fn a_token_that_is_not_for_this_login_is_refused() {
    let (provider, mut browser) = start().await;
    for (mut claims, expected) in [
        (json!({ "nonce": "other" }), "nonce mismatch"),
        (json!({ "nonce": null }), "missing nonce"),
        (json!({ "iss": "https://other.example" }), "Invalid issuer"),
        (json!({ "aud": "other" }), "Invalid audiences"),
        (json!({ "aud": ["sealane", "b"] }), "not issued to this client"),
        (json!({ "azp": "other" }), "not issued to this client"),
        (json!({ "exp": 1 }), "Expired"),
    ] {
        claims["groups"] = json!(["admins"]);
        provider.behaviour().claims = claims;
        sign_in(&provider, &mut browser).await.assert_is(502, expected);
        assert!(browser.cookies.is_empty());
    }
    let shared = json!({ "aud": ["sealane", "b"], "azp": "sealane", "groups": ["admins"] });
    provider.behaviour().claims = shared;
    assert_eq!(sign_in(&provider, &mut browser).await.location(), "/form");
}

#[tokio::test]
async fn a_new_key_is_fetched_and_one_that_is_not_published_is_refused() {
    let (provider, mut browser) = start().await;
    provider.behaviour().signing_key = 2;
    let forged = sign_in(&provider, &mut browser).await;
    forged.assert_is(502, "Signature verification failed");
    provider.behaviour().published_key = 2;
    assert_eq!(sign_in(&provider, &mut browser).await.location(), "/form");
}

#[tokio::test]
async fn claims_that_the_token_lacks_come_from_the_user_info_of_the_same_subject() {
    let (provider, mut browser) = start().await;
    provider.behaviour().claims = json!({});
    provider.behaviour().user_info = json!({ "sub": "u2", "groups": ["admins"] });
    let other = sign_in(&provider, &mut browser).await;
    other.assert_is(502, "Invalid subject");
    provider.behaviour().user_info["sub"] = json!("u1");
    provider.behaviour().user_info["email"] = json!("bob@shop.example");
    sign_in(&provider, &mut browser).await;
    let page = browser.get("/form").await;
    page.assert_is(200, "bob@shop.example");
    page.assert_is(200, "admin · all mail");
}

#[tokio::test]
async fn updated_at_may_be_a_date_as_auth0_sends_it() {
    let (provider, mut browser) = start().await;
    let date = "2024-05-06T07:08:09.123Z";
    provider.behaviour().claims = json!({ "updated_at": date, "groups": ["shop"] });
    let user_info = json!({ "sub": "u1", "updated_at": date, "email": "bob@shop.example" });
    provider.behaviour().user_info = user_info;
    assert_eq!(sign_in(&provider, &mut browser).await.location(), "/form");
    let page = browser.get("/form").await;
    page.assert_is(200, "bob@shop.example");
}

#[tokio::test]
async fn the_id_token_alone_decides_if_user_info_refuses_as_ad_fs_does() {
    let (provider, mut browser) = start().await;
    provider.behaviour().user_info["groups"] = json!(["admins"]);
    provider.behaviour().user_info_status = StatusCode::UNAUTHORIZED;
    provider.behaviour().claims = json!({ "upn": "ann@corp.example" });
    let page = sign_in(&provider, &mut browser).await;
    page.assert_is(403, "no claim with groups");

    provider.behaviour().claims["groups"] = json!("shop");
    assert_eq!(sign_in(&provider, &mut browser).await.location(), "/form");
    let page = browser.get("/form").await;
    page.assert_is(200, "helpdesk · domain shop.example");

    provider.behaviour().user_info_status = StatusCode::SERVICE_UNAVAILABLE;
    let page = sign_in(&provider, &mut browser.another()).await;
    page.assert_is(502, "UserInfo request");
}

#[tokio::test]
async fn an_unverified_address_gives_no_role_where_addresses_stand_for_groups() {
    let provider = Provider::start().await;
    let mut config = provider.config();
    config.oidc.groups_claim = "email".into();
    config.roles[0].group = "ann@shop.example".into();
    let mut browser = browser_for(&config);
    provider.behaviour().claims = json!({ "email": "ann@shop.example", "email_verified": false });
    let page = sign_in(&provider, &mut browser).await;
    page.assert_is(403, "has not verified");
    for claims in
        [json!({ "email": "ann@shop.example", "email_verified": true }), json!({ "email": "ann@shop.example" })]
    {
        provider.behaviour().claims = claims;
        let mut browser = browser.another();
        sign_in(&provider, &mut browser).await;
        let page = browser.get("/form").await;
        page.assert_is(200, "admin · all mail");
    }
}

#[tokio::test]
async fn a_person_without_a_role_learns_why_and_gets_no_session() {
    let (provider, mut browser) = start().await;
    for (claims, expected) in [
        (json!({ "groups": ["<staff>"] }), "Groups: &#60;staff&#62;"),
        (json!({}), "no claim with groups"),
        (json!({ "_claim_names": { "groups": "src1" } }), "more than 200"),
    ] {
        provider.behaviour().claims = claims;
        let page = sign_in(&provider, &mut browser).await;
        page.assert_is(403, "You have no role");
        page.assert_is(403, expected);
        assert!(browser.cookies.is_empty());
    }
}

#[tokio::test]
async fn a_refusal_by_the_provider_is_shown() {
    let (provider, mut browser) = start().await;
    let callback = provider.authorize(&begin(&mut browser, "/form").await);
    let callback = callback.replace("code=c0de", "error=access_denied");
    browser.get(&callback).await.assert_is(403, "access_denied");
}

#[tokio::test]
async fn a_provider_that_is_down_stops_only_new_logins_and_only_while_it_is_down() {
    let provider = Provider::start().await;
    provider.behaviour().is_down = true;
    let mut browser = browser_for(&provider.config());
    browser.get("/login").await.assert_is(503, "cannot be reached");
    provider.behaviour().is_down = false;
    sign_in(&provider, &mut browser).await;
    provider.behaviour().is_down = true;
    assert_eq!(browser.get("/form").await.status, 200);
}

#[tokio::test]
async fn a_provider_with_a_certificate_from_another_ca_is_not_trusted() {
    let provider = Provider::start().await;
    let other = Pki::new();
    let mut config = provider.config();
    config.oidc.ca = Some(other.path("ca.crt"));
    let page = browser_for(&config).get("/login").await;
    page.assert_is(503, "invalid peer certificate");
}

#[tokio::test]
async fn after_a_logout_forms_lead_to_a_page_and_not_to_the_provider() {
    let (provider, mut browser) = start().await;
    sign_in(&provider, &mut browser).await;
    let csrf = browser.csrf().await;
    let logout = browser.post("/logout", &csrf).await;
    let page = browser.get(logout.location()).await;
    page.assert_is(200, "/end-session?client_id=sealane");
    let change = browser.post("/change", &csrf).await;
    change.assert_is(401, "Nothing was changed");
    let search = Request::get("/form?q=a").header("sec-fetch-site", "same-origin");
    let page = browser.send(search, String::new()).await;
    page.assert_is(401, "/login?next=%2Fform%3Fq%3Da");
}
