//! The throttle has no cluster here, so every question to it shows as a delay.
use super::*;
use crate::tests::fakes;
use sha2::{Digest, Sha256};
use std::{net::Ipv4Addr, time::Duration};
use tokio::time::Instant;

const HOME: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));
const SECRET: &str = "0123456789abcdef0123456789abcdef01234567";
/// The path, time and signature of a request without a body that botocore has signed.
const PATH: &str = "/v2/email/suppression/addresses/ann%2B1%40b.example";
const SIGNED_AT: &str = "2026-03-01T23:59:30Z";
const SIGNED: &str = "AWS4-HMAC-SHA256 Credential=SEALEXAMPLE/20260301/eu-central-1/ses/aws4_request, \
    SignedHeaders=host;x-amz-date, \
    Signature=b0e1cb8738cc0294fb556517b90d9bda0e14e4d9f33f08360298a32021115839";

struct Relay {
    authenticator: Authenticator,
    policy: PolicySnapshot,
    now: Timestamp,
}

impl Relay {
    fn new() -> Self {
        let yaml =
            format!("kind: Submitter\nname: web\nsenders: ['*']\napiKeys: [{{ id: SEALEXAMPLE, secret: {SECRET} }}]");
        let (documents, _) = sealane_policy::parse_with_passwords(yaml, "t").unwrap();
        Self {
            authenticator: fakes::authenticator(),
            policy: PolicySnapshot::new(1, documents).unwrap(),
            now: SIGNED_AT.parse().unwrap(),
        }
    }

    async fn head(&self, from: IpAddr, authorization: &str) -> Result<ApiLogin, ApiAuthError> {
        let mut request =
            http::Request::get(PATH).header("host", "127.0.0.1:2443").header("x-amz-date", "20260301T235930Z");
        if !authorization.is_empty() {
            request = request.header(AUTHORIZATION, authorization);
        }
        let (head, ()) = request.body(()).unwrap().into_parts();
        let checked = self.authenticator.check_api_head(&self.policy, from, &head, self.now);
        checked.await
    }

    async fn check(&self, authorization: &str, body: &str) -> Result<String, ApiAuthError> {
        let login = self.head(HOME, authorization).await?;
        let hash: [u8; 32] = Sha256::digest(body).into();
        self.authenticator.check_api_body(Some(&self.policy), login, &hash)
    }
}

#[tokio::test(start_paused = true)]
async fn a_signature_or_the_secret_identifies_the_submitter_without_the_cluster() {
    let relay = Relay::new();
    let began = Instant::now();
    for authorization in [SIGNED.to_owned(), format!("Bearer {SECRET}"), format!("bearer  {SECRET}")] {
        assert_eq!(relay.check(&authorization, "").await.unwrap(), "web");
    }
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn all_but_a_wrong_signature_is_refused_before_the_body() {
    let mut relay = Relay::new();
    let other_key = SIGNED.replace("SEALEXAMPLE", "SEALOTHER");
    for (authorization, expected) in [
        ("", ApiAuthError::Missing),
        ("Bearer ", ApiAuthError::UnknownKey),
        ("Bearer SEALEXAMPLE", ApiAuthError::UnknownKey),
        (other_key.as_str(), ApiAuthError::UnknownKey),
    ] {
        assert_eq!(relay.head(HOME, authorization).await.unwrap_err(), expected);
    }
    let basic = relay.head(HOME, "Basic d2ViOnNlY3JldA==").await;
    assert!(matches!(basic, Err(ApiAuthError::Malformed(_))));
    let changed = relay.check(SIGNED, "another body").await;
    assert_eq!(changed, Err(ApiAuthError::WrongSignature));
    relay.now = "2026-03-02T00:15:00Z".parse().unwrap();
    let late = relay.head(HOME, SIGNED).await;
    assert!(matches!(late, Err(ApiAuthError::ClockSkew(_))));
}

#[tokio::test(start_paused = true)]
async fn a_wrong_signature_delays_its_address_until_the_key_succeeds_there() {
    let relay = Relay::new();
    relay.check(SIGNED, "").await.unwrap();
    relay.check(SIGNED, "another body").await.unwrap_err();
    let began = Instant::now();
    let elsewhere = IpAddr::from([192, 0, 2, 2]);
    relay.head(elsewhere, SIGNED).await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
    relay.check(SIGNED, "").await.unwrap();
    let delay = began.elapsed();
    assert!(delay > Duration::ZERO);
    relay.check(SIGNED, "").await.unwrap();
    assert_eq!(began.elapsed(), delay);
}

#[tokio::test(start_paused = true)]
async fn guesses_are_delayed_and_a_working_key_at_the_same_address_is_not() {
    let relay = Relay::new();
    let began = Instant::now();
    relay.check(SIGNED, "").await.unwrap();
    relay.check("Bearer one", "").await.unwrap_err();
    relay.check(SIGNED, "").await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
    relay.check("Bearer two", "").await.unwrap_err();
    assert!(began.elapsed() > Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_signing_client_is_proven_only_where_its_last_request_succeeded() {
    let relay = Relay::new();
    let authenticator = &relay.authenticator;
    let bearer = relay.head(HOME, &format!("Bearer {SECRET}")).await.unwrap();
    assert!(authenticator.is_proven(&bearer));
    let signed = relay.head(HOME, SIGNED).await.unwrap();
    assert!(!authenticator.is_proven(&signed));
    relay.check(SIGNED, "").await.unwrap();
    assert!(authenticator.is_proven(&signed));

    let address = IpAddr::from([192, 0, 2, 2]);
    let elsewhere = relay.head(address, SIGNED).await.unwrap();
    assert!(!authenticator.is_proven(&elsewhere));
    authenticator.abandon_api_login(&elsewhere);
    let began = Instant::now();
    relay.head(address, SIGNED).await.unwrap();
    assert!(began.elapsed() > Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_key_that_is_revoked_while_the_body_arrives_is_refused() {
    let relay = Relay::new();
    let login = relay.head(HOME, &format!("Bearer {SECRET}")).await.unwrap();
    let without_key = PolicySnapshot::default();
    let checked = relay.authenticator.check_api_body(Some(&without_key), login, &[0; 32]);
    assert_eq!(checked, Err(ApiAuthError::UnknownKey));
}
