//! The end of sessions, and of their live regions.
use super::{Browser, Local};
use crate::session::MAX_STREAMS_PER_SESSION;
use axum::{body::Body, response::Response};
use http::Request;
use http_body_util::BodyExt;
use std::time::Duration;
use tokio::time::{Instant, advance};

const MINUTE: Duration = Duration::from_secs(60);

async fn follow(browser: &mut Browser, path: &str) -> Response {
    let request = Request::get(path).header("accept", "text/event-stream");
    browser.open(request, String::new()).await
}

async fn next_event(stream: &mut Body) -> String {
    let data = stream.frame().await.unwrap().unwrap().into_data().unwrap();
    String::from_utf8(data.to_vec()).unwrap()
}

/// Reads a stream to its end. Returns how long that took, and whether it had another event.
async fn rest(stream: Body) -> (Duration, bool) {
    let start = Instant::now();
    let bytes = stream.collect().await.unwrap().to_bytes();
    (start.elapsed(), bytes.contains(&b'e'))
}

#[tokio::test(start_paused = true)]
async fn a_session_that_is_used_ends_after_its_lifetime() {
    let mut browser = Local::new(7000).signed_in().await;
    for half_hours in 1..=24 {
        advance(30 * MINUTE).await;
        let expected = if half_hours < 24 { 200 } else { 401 };
        assert_eq!(browser.get("/form").await.status, expected, "{half_hours}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_session_ends_although_a_page_updates_itself() {
    let mut browser = Local::new(7000).signed_in().await;
    advance(59 * MINUTE).await;
    let stream = follow(&mut browser, "/live").await.into_body();
    let (lasted, had_event) = rest(stream).await;
    assert!(had_event && (MINUTE..2 * MINUTE).contains(&lasted));
    assert_eq!(follow(&mut browser, "/live").await.status(), 401);
    assert_eq!(browser.get("/form").await.status, 401);
}

#[tokio::test(start_paused = true)]
async fn a_logout_ends_the_session_for_every_copy_of_its_cookie_and_for_its_streams() {
    let mut browser = Local::new(7000).signed_in().await;
    let mut copy = browser.clone();
    let mut stream = follow(&mut copy, "/live").await.into_body();
    next_event(&mut stream).await;
    let csrf = browser.csrf().await;
    assert_eq!(browser.post("/logout", &csrf).await.location(), "/signed-out");
    assert!(browser.cookies.is_empty());
    assert_eq!(copy.get("/form").await.status, 401);
    assert!(rest(stream).await.0 < MINUTE);
}

#[tokio::test(start_paused = true)]
async fn a_stream_sends_only_changes_keeps_text_as_text_and_ends_by_itself() {
    let mut browser = Local::new(7000).signed_in().await;
    let mut stream = follow(&mut browser, "/live").await.into_body();
    let expected = "event: content\ndata: <p>&#60;b&#62;\ndata: \ndata: event: x</p>\n\n";
    assert_eq!(next_event(&mut stream).await, expected);
    let (lasted, had_event) = rest(stream).await;
    assert!(!had_event && lasted < 6 * MINUTE);

    let mut failing = follow(&mut browser, "/cluster/live").await.into_body();
    let expected = "event: problem\ndata: The control plane does not answer\n\n";
    assert_eq!(next_event(&mut failing).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_session_has_a_limited_number_of_streams_and_a_shutdown_ends_them() {
    let local = Local::new(7000);
    let mut browser = local.signed_in().await;
    let mut streams = Vec::new();
    for _ in 0..MAX_STREAMS_PER_SESSION {
        streams.push(follow(&mut browser, "/live").await);
    }
    assert_eq!(follow(&mut browser, "/live").await.status(), 429);
    let mut other = local.signed_in().await;
    assert_eq!(follow(&mut other, "/live").await.status(), 200);
    streams.pop();
    let last = follow(&mut browser, "/live").await;
    assert_eq!(last.status(), 200);
    local.console.stop.cancel();
    assert_eq!(rest(last.into_body()).await.0, Duration::ZERO);
}
