//! One request to a token endpoint, and its response (RFC 6749 sections 4.4, 5 and 6).
use http::{
    Request, StatusCode, Uri,
    header::{ACCEPT, CONTENT_TYPE, HOST},
};
use http_body_util::Full;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sealane_runtime::https::{self, Route, Server};
use sealane_types::{DAY_SECONDS, sanitize};
use sealane_wire::v1::{OauthClient, oauth_client::Grant};
use serde_json::Value;
use std::{fmt::Display, time::Duration};
use tokio::time::timeout;

/// The timeout of a request, from the look-up of the endpoint's name to the end of the response.
const TIMEOUT: Duration = Duration::from_secs(15);
const MAX_RESPONSE_BYTES: usize = 64 << 10;
/// The maximum length of an access token, in bytes. In base64 it then fits into the 12,288 bytes
/// that servers allow for a line of an AUTH exchange (RFC 4954 section 4).
const MAX_TOKEN_BYTES: usize = 8192;
/// The maximum length of an endpoint's text that is quoted in a reason, in bytes.
const MAX_QUOTED_BYTES: usize = 200;
/// A text counts as echoing a secret if it contains this many consecutive bytes of it.
const MIN_ECHO_BYTES: usize = 8;
/// The lifetime that is assumed if the endpoint gives none, and the longest that is believed.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(600);
const MAX_LIFETIME: Duration = Duration::from_secs(DAY_SECONDS);
/// The bytes that are percent-encoded in a form.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

/// A successful response (RFC 6749 section 5.1).
pub(super) struct IssuedToken {
    pub(super) access_token: String,
    pub(super) lifetime: Duration,
    /// The refresh token for the next request, if the endpoint has replaced it.
    pub(super) refresh_token: Option<String>,
}

/// Why there is no token. The texts are printable ASCII, and contain no secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum TokenError {
    #[error("the request to the token endpoint failed: {0}")]
    Connection(String),
    #[error("the token endpoint did not respond in time")]
    Timeout,
    /// An error response (RFC 6749 section 5.2).
    #[error("the token endpoint refused the request: {code} ({description})")]
    Refused { code: String, description: String },
    #[error("the token endpoint responded with HTTP status {0}")]
    Status(u16),
    #[error("the response of the token endpoint has no usable bearer token")]
    NoToken,
    #[error("the control plane has not handed out the refresh token")]
    NoLease,
}

impl TokenError {
    /// Whether the endpoint regards the refresh token as invalid, expired or revoked.
    pub(super) fn is_invalid_grant(&self) -> bool {
        matches!(self, Self::Refused { code, .. } if code == "invalid_grant")
    }
}

fn connection_error(error: impl Display) -> TokenError {
    TokenError::Connection(sanitize(error.to_string().as_bytes(), MAX_QUOTED_BYTES))
}

/// Requests an access token. `refresh_token` is used only if the client's grant calls for it.
pub(super) async fn request(
    https: &https::Client,
    client: &OauthClient,
    refresh_token: &str,
) -> Result<IssuedToken, TokenError> {
    let url: Uri = client.token_url.parse().map_err(connection_error)?;
    let server = Server {
        host: url.host().unwrap_or_default().trim_matches(['[', ']']),
        port: url.port_u16().unwrap_or(443),
        route: Route::Configured,
    };
    let request = Request::post(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, url.authority().map_or("", |host| host.as_str()))
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
        .header(ACCEPT, "application/json")
        .body(Full::from(form(client, refresh_token)))
        .map_err(connection_error)?;
    let response = timeout(TIMEOUT, https.send(server, request, MAX_RESPONSE_BYTES)).await;
    let response = response.map_err(|_| TokenError::Timeout)?;
    let (head, body) = response.map_err(connection_error)?.into_parts();
    let body = body.map_err(connection_error)?;
    parse(head.status, &body, [client.client_secret(), refresh_token])
}

/// Returns the body of the request, which also authenticates the client (RFC 6749 section 2.3.1).
fn form(client: &OauthClient, refresh_token: &str) -> String {
    let (grant_type, refresh_token) = match client.grant() {
        Grant::ClientCredentials => ("client_credentials", ""),
        Grant::RefreshToken => ("refresh_token", refresh_token),
    };
    let fields = [
        ("grant_type", grant_type),
        ("client_id", &client.client_id),
        ("client_secret", client.client_secret()),
        ("scope", &client.scope),
        ("refresh_token", refresh_token),
    ];
    let given = fields.iter().filter(|(_, value)| !value.is_empty());
    let pairs = given.map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, ENCODED)));
    pairs.collect::<Vec<_>>().join("&")
}

fn parse(status: StatusCode, body: &[u8], secrets: [&str; 2]) -> Result<IssuedToken, TokenError> {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let text = |name: &str| json.get(name)?.as_str().filter(|text| !text.is_empty());
    if let Some(code) = text("error") {
        let description = text("error_description").unwrap_or("no description");
        return Err(TokenError::Refused { code: quoted(code, secrets), description: quoted(description, secrets) });
    }
    if status != StatusCode::OK {
        return Err(TokenError::Status(status.as_u16()));
    }
    let is_bearer = text("token_type").is_none_or(|kind| kind.eq_ignore_ascii_case("bearer"));
    // A control character would end the token's field in the SASL message.
    let is_usable =
        |token: &&str| is_bearer && token.len() <= MAX_TOKEN_BYTES && token.bytes().all(|b| b.is_ascii_graphic());
    let token = text("access_token").filter(is_usable);
    // Some endpoints send the number as a string.
    let seconds = json.get("expires_in").and_then(Value::as_u64);
    let seconds = seconds.or_else(|| text("expires_in")?.parse().ok());
    Ok(IssuedToken {
        access_token: token.ok_or(TokenError::NoToken)?.to_owned(),
        lifetime: MAX_LIFETIME.min(seconds.map_or(DEFAULT_LIFETIME, Duration::from_secs)),
        refresh_token: text("refresh_token").map(str::to_owned),
    })
}

/// Returns the first line of an endpoint's text, unless it repeats part of a secret. Reasons are
/// stored with the message, and reach its sender in a DSN.
fn quoted(text: &str, secrets: [&str; 2]) -> String {
    let line = text.lines().next().unwrap_or_default();
    let line = sanitize(line.as_bytes(), MAX_QUOTED_BYTES);
    let is_repeated = |secret: &str| {
        let mut parts = secret.as_bytes().windows(secret.len().clamp(1, MIN_ECHO_BYTES));
        parts.any(|part| memchr::memmem::find(line.as_bytes(), part).is_some())
    };
    if secrets.into_iter().any(is_repeated) { "not shown, because it repeats a secret".to_owned() } else { line }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(status: u16, body: &str) -> Result<u64, String> {
        let status = StatusCode::from_u16(status).expect("a status");
        let issued = parse(status, body.as_bytes(), ["correct horse", ""]);
        issued.map(|t| t.lifetime.as_secs()).map_err(|e| e.to_string())
    }

    #[test]
    fn the_lifetime_is_read_as_endpoints_write_it() {
        for (fields, seconds) in [
            (r#""token_type":"Bearer","expires_in":3599"#, 3599),
            (r#""token_type":"bearer","expires_in":"3599""#, 3599),
            (r#""expires_in":18446744073709551615"#, 86_400),
            (r#""expires_in":-1"#, 600),
        ] {
            let body = format!(r#"{{"access_token":"a.b-c",{fields}}}"#);
            assert_eq!(parsed(200, &body), Ok(seconds), "{body}");
        }
    }

    #[test]
    fn a_response_without_a_usable_token_gives_a_reason_without_secrets() {
        let long = format!(r#"{{"access_token":"{}"}}"#, "x".repeat(8193));
        let refusal = |text| format!(r#"{{"error":"invalid_client","error_description":"{text}"}}"#);
        for (status, body, expected) in [
            (200, "<html>", "no usable bearer token"),
            (200, &"[".repeat(60_000), "no usable bearer token"),
            (200, &long, "no usable bearer token"),
            (200, r#"{"access_token":"a\u0001b"}"#, "no usable bearer token"),
            (200, r#"{"access_token":"a","token_type":"mac"}"#, "no usable bearer token"),
            (302, r#"{"access_token":"a"}"#, "HTTP status 302"),
            (401, &refusal(r"expired\r\nTrace ID: 1"), "invalid_client (expired)"),
            (401, &refusal("not correct hor..."), "repeats a secret)"),
        ] {
            let why = parsed(status, body).expect_err("no token");
            assert!(why.ends_with(expected), "{why}");
        }
    }
}
