//! An OpenID provider on loopback, with a certificate from a private CA.
use super::pki::Pki;
use crate::{ConsoleConfig, config::certificate, page::Form, secret::digest, session::lock};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use axum::{
    Router,
    extract::State,
    response::{IntoResponse, Response},
};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use http::{
    HeaderMap, StatusCode, Uri,
    header::{AUTHORIZATION, CONTENT_TYPE},
};
use openidconnect::url::Url;
use sealane_runtime::{reload::CertificateMetrics, world};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// How the provider behaves. Tests change it between requests.
pub(super) struct Behaviour {
    pub(super) is_down: bool,
    /// The number of the key that it publishes, and of the one with which it signs.
    pub(super) published_key: u8,
    pub(super) signing_key: u8,
    /// Claims of the ID token, which are added to the required ones or replace them.
    pub(super) claims: Value,
    pub(super) user_info: Value,
    pub(super) user_info_status: StatusCode,
    issuer: String,
    /// The query of the last authorization request.
    authorization: String,
}

pub(super) struct Provider {
    pub(super) pki: Pki,
    behaviour: Arc<Mutex<Behaviour>>,
}

impl Provider {
    pub(super) async fn start() -> Self {
        let pki = Pki::new();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let behaviour = Arc::new(Mutex::new(Behaviour {
            is_down: false,
            published_key: 1,
            signing_key: 1,
            claims: json!({ "email": "ann@shop.example", "groups": ["staff", "shop"] }),
            user_info: json!({ "sub": "u1" }),
            user_info_status: StatusCode::OK,
            issuer: format!("https://{}", listener.local_addr().unwrap()),
            authorization: String::new(),
        }));
        let files =
            sealane_config::PublicCertificate { certificate: pki.path("https.crt"), key: pki.path("https.key") };
        let server = sealane_runtime::https::server::WebServer {
            router: Router::new().fallback(answer).with_state(behaviour.clone()),
            tls: Some(certificate(&files, CertificateMetrics::default()).unwrap()),
            max_connections: 16,
            max_connections_per_address: 16,
            max_lifetime: crate::router::MAX_CONNECTION_LIFETIME,
        };
        let listener = sealane_runtime::world::Listener::Tcp(listener);
        tokio::spawn(server.run(vec![listener], CancellationToken::new()));
        Self { pki, behaviour }
    }

    pub(super) fn behaviour(&self) -> MutexGuard<'_, Behaviour> {
        lock(&self.behaviour)
    }

    /// Returns the configuration of a console that uses this provider, and has no node.
    pub(super) fn config(&self) -> ConsoleConfig {
        let file = |name| self.pki.path(name);
        let issuer = self.behaviour().issuer.clone();
        let config = json!({
            "url": "https://Console.Example",
            "listen": "127.0.0.1:0",
            "certificate": { "certificate": file("https.crt"), "key": file("https.key") },
            "controlPlane": [],
            "identity": {
                "certificate": file("web.crt"), "key": file("web.key"), "ca": file("ca.crt"),
            },
            "oidc": {
                "issuer": issuer, "clientId": "sealane",
                "clientSecretFile": file("client-secret"), "ca": file("ca.crt"),
            },
            "roles": [
                { "group": "admins", "role": "admin" },
                { "group": "shop", "role": "helpdesk", "domains": ["shop.example"] },
            ],
        });
        serde_json::from_value(config).unwrap()
    }

    /// Lets a person sign in at `url`, and returns the path to which they are sent back.
    pub(super) fn authorize(&self, url: &str) -> String {
        let query = Url::parse(url).unwrap().query().unwrap().to_owned();
        let parameters = Form::parse(query.as_bytes()).unwrap();
        for (name, expected) in [
            ("response_type", "code"),
            ("client_id", "sealane"),
            ("redirect_uri", "https://console.example/login/callback"),
            ("scope", "openid email groups"),
            ("code_challenge_method", "S256"),
        ] {
            assert_eq!(parameters.get(name), expected);
        }
        self.behaviour().authorization = query;
        format!("/login/callback?code=c0de&state={}", parameters.get("state"))
    }
}

fn key(number: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[number; 32]).unwrap()
}

async fn answer(
    State(behaviour): State<Arc<Mutex<Behaviour>>>,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> Response {
    let provider = lock(&behaviour);
    let issuer = &provider.issuer;
    let reply = match uri.path() {
        _ if provider.is_down => return StatusCode::SERVICE_UNAVAILABLE.into_response(),
        "/.well-known/openid-configuration" => json!({
            "issuer": issuer,
            "authorization_endpoint": format!("{issuer}/authorize"),
            "token_endpoint": format!("{issuer}/token"),
            "userinfo_endpoint": format!("{issuer}/userinfo"),
            "end_session_endpoint": format!("{issuer}/end-session"),
            "jwks_uri": format!("{issuer}/keys"),
            "scopes_supported": ["openid", "email", "groups", "phone"],
            "response_types_supported": ["code"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": ["EdDSA"],
        }),
        "/keys" => {
            let x = BASE64URL_NOPAD.encode(key(provider.published_key).public_key().as_ref());
            let id = provider.published_key.to_string();
            json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "use": "sig", "kid": id, "x": x }] })
        }
        "/userinfo" if provider.user_info_status != StatusCode::OK => {
            return (provider.user_info_status, provider.user_info.to_string()).into_response();
        }
        "/userinfo" if headers[AUTHORIZATION] == "Bearer access" => provider.user_info.clone(),
        "/token" => match provider.id_token(&headers, &body) {
            Some(token) => {
                json!({ "token_type": "Bearer", "access_token": "access", "id_token": token })
            }
            None => {
                return (StatusCode::BAD_REQUEST, r#"{"error":"invalid_grant"}"#).into_response();
            }
        },
        _ => return StatusCode::NOT_FOUND.into_response(),
    };
    ([(CONTENT_TYPE, "application/json")], reply.to_string()).into_response()
}

impl Behaviour {
    /// Returns a token if the request has the client's secret, the code, and the PKCE verifier.
    fn id_token(&self, headers: &HeaderMap, body: &str) -> Option<String> {
        let request = Form::parse(body.as_bytes())?;
        let authorization = Form::parse(self.authorization.as_bytes())?;
        let basic = format!("Basic {}", BASE64.encode(b"sealane:s3cret"));
        if headers[AUTHORIZATION] != basic.as_str()
            || request.get("code") != "c0de"
            || digest(request.get("code_verifier")) != authorization.get("code_challenge")
        {
            return None;
        }
        let now = world::now_ms() / 1000;
        let mut claims = json!({
            "iss": self.issuer, "sub": "u1", "aud": "sealane", "iat": now, "exp": now + 600,
            "nonce": authorization.get("nonce"),
        });
        let own = self.claims.as_object()?.clone();
        claims.as_object_mut()?.extend(own);
        let header = json!({ "alg": "EdDSA", "kid": self.published_key.to_string() });
        let parts = [header, claims].map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes()));
        let input = parts.join(".");
        let signature = key(self.signing_key).sign(input.as_bytes());
        Some(format!("{input}.{}", BASE64URL_NOPAD.encode(signature.as_ref())))
    }
}
