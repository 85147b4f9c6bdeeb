//! The HTTP client for one webhook.
use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, header::HOST};
use sealane_policy::{WebhookUrl, webhook_key};
use sealane_runtime::{
    https::{self, Route, Server},
    server_trust::{Roots, ServerTrust},
};
use sealane_state_machine::history::webhooks::Webhook;
use sealane_types::sanitize;
use sealane_webhook::{Outcome, requested_pause};
use sealane_wire::v1;
use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// Timeout for a whole request, including connecting.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum size of a response body, in bytes. It is read only so that the connection can be reused,
/// and never shown, because an error page may quote the request.
const MAX_RESPONSE_BYTES: usize = 16 << 10;
/// Maximum length of the text of a connection error, which the server can influence, in bytes.
const MAX_FAILURE_BYTES: usize = 300;

/// A webhook, and the connection pool and pause that all shards of this node share for it.
pub(crate) struct Endpoint {
    pub(super) webhook: Webhook,
    https: https::Client,
    hostname: String,
    /// The end of the latest Retry-After.
    paused_until: Mutex<Instant>,
}

impl Endpoint {
    pub(crate) fn new(webhook: Webhook, hostname: &str) -> Self {
        let roots = &webhook.document.roots_pem;
        let identity = &webhook.document.server_identity;
        let trust = ServerTrust::of_document(roots, identity.as_ref(), &Roots::public());
        let https = https::Client::new(trust.client_config());
        Self { webhook, https, hostname: hostname.to_owned(), paused_until: Mutex::new(Instant::now()) }
    }

    /// Whether the endpoint has asked that no request be sent now.
    pub(super) fn is_paused(&self) -> bool {
        Instant::now() < *self.paused_until()
    }

    fn paused_until(&self) -> MutexGuard<'_, Instant> {
        self.paused_until.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Posts an event once, signed at `now_ms`.
    ///
    /// # Cancel safety
    /// Cancelling closes the connection. The endpoint may have received the event.
    pub(crate) async fn post(&self, id: &str, event: &v1::Event, now_ms: u64) -> Outcome {
        match timeout(REQUEST_TIMEOUT, self.request(id, event, now_ms)).await {
            Ok(Ok(status)) => Outcome::of_status(status),
            Ok(Err(e)) => Outcome::Unavailable(sanitize(e.to_string().as_bytes(), MAX_FAILURE_BYTES)),
            Err(_) => Outcome::Unavailable(format!("no answer within {REQUEST_TIMEOUT:?}")),
        }
    }

    /// Returns the status of the response, and notes its Retry-After.
    async fn request(&self, id: &str, event: &v1::Event, now_ms: u64) -> anyhow::Result<u16> {
        let document = &self.webhook.document;
        let url: WebhookUrl = document.url.parse().map_err(anyhow::Error::msg)?;
        let Some(key) = webhook_key(&document.secret) else {
            anyhow::bail!("it was restored without its secret: apply the document again");
        };
        let signed = sealane_webhook::Request::new(document, &key, id, event, &self.hostname, now_ms);
        let mut request = Request::post(url.target.as_str()).header(HOST, &url.authority);
        for (name, value) in signed.fields {
            request = request.header(name, value);
        }
        let request = request.body(Full::new(Bytes::from(signed.body)))?;
        let server = Server {
            host: &url.host,
            port: url.port,
            route: if url.has_tls { Route::Configured } else { Route::ConfiguredPlain },
        };
        let response = self.https.send(server, request, MAX_RESPONSE_BYTES).await?;
        let status = response.status().as_u16();
        let retry_after = https::retry_after_ms(response.headers(), now_ms);
        if let Some(pause) = retry_after.and_then(|ms| requested_pause(status, ms)) {
            let mut until = self.paused_until();
            *until = (Instant::now() + pause).max(*until);
        }
        Ok(status)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

    /// Posts an event, and returns the outcome and whether the endpoint is then paused.
    async fn post(listener: &TcpListener, secret: &str) -> (Outcome, bool) {
        let document = v1::WebhookDocument {
            url: format!("http://{}/hook?k=v", listener.local_addr().unwrap()),
            secret: secret.to_owned(),
            ..Default::default()
        };
        let origin = v1::WebhookOrigin::default();
        let endpoint = Endpoint::new(Webhook { document, origin }, "mx.example");
        let event = sealane_webhook::test_event(0);
        let outcome = Box::pin(endpoint.post("id", &event, 0)).await;
        (outcome, endpoint.is_paused())
    }

    /// Answers one request with `response`, and returns what [`post`] does.
    async fn outcome_of(response: &str) -> (Outcome, bool) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut line = [0; 23];
            stream.read_exact(&mut line).await.unwrap();
            assert_eq!(&line, b"POST /hook?k=v HTTP/1.1");
            // The client may close the connection early, and that resets it.
            let _ = stream.write_all(response.as_bytes()).await;
            let _ = stream.read_to_end(&mut Vec::new()).await;
        };
        tokio::join!(post(&listener, SECRET), serve).0
    }

    #[tokio::test]
    async fn only_the_status_of_a_response_counts() {
        let long = "x".repeat(2 * MAX_RESPONSE_BYTES);
        for (status, body) in [(200, long.as_str()), (500, "Basic c2VjcmV0"), (307, "")] {
            let length = body.len();
            let head = format!("HTTP/1.1 {status} X\r\nLocation: /x\r\nContent-Length: {length}");
            let outcome = outcome_of(&format!("{head}\r\n\r\n{body}")).await;
            assert_eq!(outcome, (Outcome::of_status(status), false));
        }
        let (outcome, _) = outcome_of("220 mx.example ESMTP\r\n").await;
        assert!(matches!(outcome, Outcome::Unavailable(_)), "{outcome:?}");
    }

    #[tokio::test]
    async fn retry_after_pauses_the_endpoint() {
        for (seconds, is_paused) in [(3600, true), (0, false)] {
            let head = format!("HTTP/1.1 429 X\r\nRetry-After: {seconds}\r\nContent-Length: 0\r\n\r\n");
            assert_eq!(outcome_of(&head).await, (Outcome::of_status(429), is_paused));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_endpoint_times_out_and_nothing_is_sent_without_a_secret() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (outcome, _) = post(&listener, SECRET).await;
        assert_eq!(outcome.failure(), Some("no answer within 15s"));
        let (outcome, _) = post(&listener, "").await;
        assert!(outcome.failure().unwrap().contains("without its secret"));
    }
}
