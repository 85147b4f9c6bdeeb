//! Tests of the AUTH mechanisms that send no password, over real TLS.
use super::*;
use aws_lc_rs::{digest, hmac, pbkdf2};
use data_encoding::{BASE64, BASE64URL_NOPAD, HEXLOWER};
use rustls::{ClientConfig, sign::CertifiedKey, sign::SingleCertAndKey};
use sha2::{Digest, Sha256};
use std::num::NonZeroU32;
use tokio_rustls::client::TlsStream;

/// Returns a policy with the submitter alice, who has a password. `more` modifies her document.
fn alice(more: impl FnOnce(&mut v1::SubmitterDocument)) -> Option<Arc<PolicySnapshot>> {
    let written = "kind: Submitter\nname: alice\npassword: secret\nsenders: ['*']\n";
    let read = sealane_policy::parse_yaml(written, "t", &mut || [3; 16]).unwrap();
    let mut document = read[0].wire().clone();
    let Some(Document::Submitter(submitter)) = &mut document.kind else {
        panic!("it is a submitter");
    };
    more(submitter);
    let set = v1::PolicySet { revision: 2, documents: vec![document] };
    Some(Arc::new(PolicySnapshot::from_wire(&set).unwrap()))
}

/// Connects to the `submissions` listener and sends EHLO. Returns the client and the AUTH
/// mechanisms offered.
async fn greeted(relay: &Relay, config: ClientConfig) -> (Client<TlsStream<TcpStream>>, String) {
    let name = rustls::pki_types::ServerName::try_from("relay.example").unwrap();
    let tcp = TcpStream::connect(relay.submissions).await.unwrap();
    let connector = TlsConnector::from(Arc::new(config));
    let mut client = Client(BufReader::new(connector.connect(name, tcp).await.unwrap()));
    assert_eq!(client.reply().await.0, 220);
    client.send(b"EHLO client.example\r\n").await;
    let mut offered = String::new();
    loop {
        let mut line = String::new();
        client.0.read_line(&mut line).await.unwrap();
        if let Some(found) = line.strip_prefix("250-AUTH ") {
            offered = found.trim_end().to_owned();
        }
        if line.starts_with("250 ") {
            return (client, offered);
        }
    }
}

fn mac(key: &[u8], text: &[u8]) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    hmac::sign(&key, text).as_ref().to_vec()
}

/// Decodes the challenge in a 334 reply.
fn decoded((code, line): (u16, String)) -> String {
    assert_eq!(code, 334, "{line}");
    String::from_utf8(BASE64.decode(line[4..].trim_end().as_bytes()).unwrap()).unwrap()
}

/// Performs the client side of SCRAM-SHA-256-PLUS, and returns the final reply code.
async fn scram(client: &mut Client<TlsStream<TcpStream>>, name: &str, bound: &[u8]) -> u16 {
    let bare = format!("n={name},r=abc");
    let first = BASE64.encode(format!("p=tls-exporter,,{bare}").as_bytes());
    client.send(format!("AUTH SCRAM-SHA-256-PLUS {first}\r\n").as_bytes()).await;
    let challenge = decoded(client.reply().await);
    let fields: Vec<&str> = challenge.split(',').map(|f| &f[2..]).collect();
    let salt = BASE64.decode(fields[1].as_bytes()).unwrap();
    let mut salted = [0; 32];
    let times = NonZeroU32::new(fields[2].parse().unwrap()).unwrap();
    let function = pbkdf2::PBKDF2_HMAC_SHA256;
    pbkdf2::derive(function, times, &salt, b"secret", &mut salted);
    let key = mac(&salted, b"Client Key");
    let stored = digest::digest(&digest::SHA256, &key);
    let bound = [b"p=tls-exporter,,", bound].concat();
    let last = format!("c={},r={}", BASE64.encode(&bound), fields[0]);
    let response = format!("{bare},{challenge},{last}");
    let signature = mac(stored.as_ref(), response.as_bytes());
    let proof: Vec<u8> = key.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
    let last = format!("{last},p={}", BASE64.encode(&proof));
    client.send(format!("{}\r\n", BASE64.encode(last.as_bytes())).as_bytes()).await;
    let (code, line) = client.reply().await;
    if code != 334 {
        return code;
    }
    let server = mac(&mac(&salted, b"Server Key"), response.as_bytes());
    let expected = format!("v={}", BASE64.encode(&server));
    assert_eq!(decoded((code, line)), expected);
    client.say("").await
}

#[tokio::test(flavor = "multi_thread")]
async fn scram_is_offered_when_all_submitters_have_it_and_is_bound_to_the_tls_session() {
    let relay = Relay::start(Kind::Durable).await;
    let config = || (**relay.client.config()).clone();
    // The default test policy has no SCRAM verifiers, so SCRAM is not offered.
    assert_eq!(greeted(&relay, config()).await.1, "PLAIN LOGIN");
    relay.policy.send_replace(alice(|_| {}));
    for (name, alter, expected) in [("alice", 0, 235), ("alice", 1, 535), ("nobody", 0, 535)] {
        let (mut client, offered) = greeted(&relay, config()).await;
        assert_eq!(offered, "PLAIN LOGIN SCRAM-SHA-256 SCRAM-SHA-256-PLUS");
        let session = client.0.get_ref().get_ref().1;
        let label = b"EXPORTER-Channel-Binding";
        let mut bound = session.export_keying_material([0; 32], label, None).unwrap();
        bound[0] ^= alter;
        assert_eq!(scram(&mut client, name, &bound).await, expected, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_or_a_token_logs_in_the_submitter_that_the_policy_names() {
    let folder = tempfile::tempdir().unwrap();
    let made = rcgen::generate_simple_self_signed(vec!["app.example".into()]).unwrap();
    let signer =
        aws_lc_rs::signature::EcdsaKeyPair::generate(&aws_lc_rs::signature::ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
    let point = aws_lc_rs::signature::KeyPair::public_key(&signer).as_ref();
    let [x, y] = [&point[1..33], &point[33..]].map(|c| BASE64URL_NOPAD.encode(c));
    let keys = serde_json::json!({ "keys": [{ "kty": "EC", "crv": "P-256", "x": x, "y": y }] });
    let [ca, jwks] = ["ca.pem", "jwks.json"].map(|name| folder.path().join(name));
    std::fs::write(&ca, made.cert.pem()).unwrap();
    std::fs::write(&jwks, keys.to_string()).unwrap();
    let login = serde_json::json!({
        "clientCa": ca,
        "issuers": [
            { "issuer": "https://login.example", "audience": "webmail", "keys": jwks },
            { "issuer": "https://login.example", "audience": "mail", "keys": jwks },
            { "issuer": "https://cluster.example", "audience": "mail", "keys": jwks, "serviceAccounts": true },
        ],
    });
    let login = serde_json::from_value(login).unwrap();
    let nodes = vec![(Kind::Durable, 1..=8)];
    let relay = Relay::configured(nodes, Listeners::default(), login).await;

    let (_, parsed) = x509_parser::parse_x509_certificate(made.cert.der()).unwrap();
    let key = Sha256::digest(parsed.tbs_certificate.subject_pki.raw);
    relay.policy.send_replace(alice(|s| {
        s.certificates = vec![HEXLOWER.encode(&key)];
        s.token_subjects = vec!["42".into()];
        s.scram_verifier.clear();
    }));
    let plain = (**relay.client.config()).clone();
    let mut showing = plain.clone();
    let secret = rustls::pki_types::PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let secret = rustls::crypto::aws_lc_rs::sign::any_supported_type(&secret.into()).unwrap();
    let pair = CertifiedKey::new(vec![made.cert.der().clone()], secret);
    showing.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(pair));

    let (mut client, offered) = greeted(&relay, showing).await;
    assert_eq!(offered, "PLAIN LOGIN EXTERNAL OAUTHBEARER XOAUTH2");
    let eve = format!("AUTH EXTERNAL {}", BASE64.encode(b"eve"));
    assert_eq!(client.say(&eve).await, 535);
    assert_eq!(client.say("AUTH EXTERNAL =").await, 235);

    let signed = |user: &str, issuer: &str, subject: &str, end: i64| {
        let end = jiff::Timestamp::now().as_second() + end;
        let claims = serde_json::json!({
            "iss": issuer, "aud": "mail", "sub": subject, "exp": end,
            "email": "Ann@Firm.example",
        });
        let [header, claims] =
            [r#"{"alg":"ES256"}"#.to_owned(), claims.to_string()].map(|part| BASE64URL_NOPAD.encode(part.as_bytes()));
        let response = format!("{header}.{claims}");
        let random = aws_lc_rs::rand::SystemRandom::new();
        let signature = signer.sign(&random, response.as_bytes()).unwrap();
        let token = format!("{response}.{}", BASE64URL_NOPAD.encode(signature.as_ref()));
        let message = format!("user={user}\u{1}auth=Bearer {token}\u{1}\u{1}");
        format!("AUTH XOAUTH2 {}", BASE64.encode(message.as_bytes()))
    };
    let token = |user: &str, end| signed(user, "https://login.example", "42", end);
    let (mut client, offered) = greeted(&relay, plain.clone()).await;
    assert_eq!(offered, "PLAIN LOGIN OAUTHBEARER XOAUTH2");
    assert_eq!(client.say(&token("alice", -600)).await, 334, "it hears why");
    assert_eq!(client.say("").await, 535);
    assert_eq!(client.say(&token("bob@firm.example", 600)).await, 334);
    assert_eq!(client.say("").await, 535);
    assert_eq!(client.say(&token("alice", 600)).await, 235);
    for user in ["ann@firm.example", "Alice"] {
        let (mut client, _) = greeted(&relay, plain.clone()).await;
        assert_eq!(client.say(&token(user, 600)).await, 235, "{user}");
    }

    // A ServiceAccount counts only from the cluster's issuer, whose tokens count for nothing else.
    let grant = |entry: &str| {
        relay.policy.send_replace(alice(|s| {
            s.token_subjects = vec!["42".into()];
            s.service_accounts = vec![entry.into()];
        }))
    };
    grant("shop");
    let web = "system:serviceaccount:shop:web";
    for (issuer, subject) in [("https://login.example", web), ("https://cluster.example", "42")] {
        let (mut client, _) = greeted(&relay, plain.clone()).await;
        assert_eq!(client.say(&signed("", issuer, subject, 600)).await, 334, "{issuer}");
    }
    let (mut client, _) = greeted(&relay, plain).await;
    assert_eq!(client.say(&signed("", "https://cluster.example", web, 600)).await, 235);
    assert_eq!(client.mail("alice@own.example", "bob@far.example", &body(100)).await.0, 250);
    let entry = relay.kept.lock().unwrap().pop().unwrap().0.entry.unwrap();
    assert_eq!((&*entry.submitter, &*entry.user, entry.is_workload), ("alice", "shop/web", true));
    grant("shop/billing");
    assert_eq!(client.say("MAIL FROM:<alice@own.example>").await, 421);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_ends_when_its_password_leaves_the_policy() {
    let relay = Relay::start(Kind::Durable).await;
    relay.policy.send_replace(alice(|_| {}));
    let tcp = TcpStream::connect(relay.submissions).await.unwrap();
    let mut client = relay.encrypt(tcp).await;
    assert_eq!(client.reply().await.0, 220);
    assert_eq!(client.say("EHLO client.example").await, 250);
    let plain = format!("AUTH PLAIN {}", BASE64.encode(b"\0alice\0secret"));
    assert_eq!(client.say(&plain).await, 235);

    let new = || hash_password("new", &[4; 16]).unwrap();
    relay.policy.send_replace(alice(|s| {
        s.previous_password_verifier = std::mem::replace(&mut s.password_verifier, new());
        s.scram_verifier.clear();
    }));
    assert_eq!(client.say("MAIL FROM:<alice@own.example>").await, 250);
    assert_eq!(client.say("RSET").await, 250);

    relay.policy.send_replace(alice(|s| s.password_verifier = new()));
    assert_eq!(client.say("MAIL FROM:<alice@own.example>").await, 421);
    assert_eq!(client.0.read_line(&mut String::new()).await.unwrap_or(0), 0);
}
