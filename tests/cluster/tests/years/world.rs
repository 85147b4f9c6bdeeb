//! What surrounds a site: name servers, the system's CAs, a mailbox server, a smart host with OAuth, and a token issuer.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};

use anyhow::Result;
use data_encoding::{BASE64, BASE64URL_NOPAD};
use rcgen::{KeyPair, SigningKey};
use rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use sealane_test_kit::pki::{Authority, ServerCertificate};
use sealane_test_kit::smtp::{FakeServer, Script, StartTls};
use sealane_tests::cluster::Namespaces;
use sealane_tests::machine::Machine;
use sealane_tests::nsd::{APEX, Nsd};
use sealane_tests::policy::SERVED;
use sealane_tests::tools;
use serde_json::json;
use tokio::net::TcpListener;

use crate::surroundings::web_server;

const MAILBOXES: &str = "imap.served.example";
/// The file in which Debian keeps the system's CAs.
const STORE: &str = "etc/ssl/certs/ca-certificates.crt";

pub(super) struct World {
    folder: PathBuf,
    /// The system's CAs, in PEM.
    cas: String,
    authority: Authority,
    /// The name server, and the address to which it will move.
    name_server: (Nsd, Ipv4Addr),
    mailboxes: FakeServer,
    certificate: Arc<Changing>,
    smart_host: FakeServer,
    token_key: Arc<Mutex<KeyPair>>,
    token_url: String,
    keys_url: String,
}

/// The certificate that the mailbox server has now.
#[derive(Debug)]
struct Changing(Mutex<ServerCertificate>);

impl Changing {
    fn set(&self, certificate: ServerCertificate) {
        *self.0.lock().expect("no panic") = certificate;
    }
}

impl ResolvesServerCert for Changing {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.lock().expect("no panic").config.cert_resolver.resolve(hello)
    }
}

async fn name_server(folder: &Path, address: Ipv4Addr) -> Result<Nsd> {
    let folder = folder.join(address.to_string());
    fs::create_dir_all(&folder)?;
    Nsd::start_at((address, 53).into(), &folder, "../zone").await
}

impl World {
    pub(super) async fn start(folder: &Path, namespaces: &Namespaces) -> Result<Self> {
        let host = namespaces.host();
        let [a, b, c, _] = host.octets();
        let spare = Ipv4Addr::new(a, b, c, 53);
        tools::run(Command::new("ip").args(["addr", "add", &format!("{spare}/24"), "dev", namespaces.bridge()]))?;
        fs::write(folder.join("zone"), format!("{APEX}*.example. 1 IN A {host}\n"))?;
        let authority = Authority::new();
        // A refresh token ends when its successor is used, because a machine may be killed during a request.
        let valid = Mutex::new("secret".to_owned());
        let refresh = move |form: &str| {
            let mut valid = valid.lock().expect("no panic");
            if form.ends_with(&format!("refresh_token={valid}")) {
                valid.push('x');
            } else if !format!("{form}x").ends_with(&format!("refresh_token={valid}")) {
                return json!({ "error": "invalid_grant" });
            }
            json!({ "access_token": "good".repeat(500), "expires_in": 0, "refresh_token": *valid })
        };
        let token_key = Arc::new(Mutex::new(KeyPair::generate_for(&rcgen::PKCS_ED25519)?));
        let published = token_key.clone();
        let key_set = move |_: &str| {
            let key = BASE64URL_NOPAD.encode(published.lock().expect("no panic").public_key_raw());
            json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": key }] })
        };
        let script = Script::good(StartTls::Good(authority.server(&["smtp.provider.example"])));
        let script = Script { secure: &["AUTH XOAUTH2"], login: Some(("app", "good")), ..script };
        let mut server = authority.server(&[MAILBOXES]);
        let certificate = Arc::new(Changing(Mutex::new(server.clone())));
        let config = Arc::make_mut(&mut server.config);
        config.cert_resolver = certificate.clone();
        config.send_tls13_tickets = 0;
        Ok(Self {
            folder: folder.to_owned(),
            cas: authority.pem.clone(),
            name_server: (name_server(folder, host).await?, spare),
            mailboxes: FakeServer::start_on(TcpListener::bind((host, 0)).await?, Script::good(StartTls::Good(server))),
            certificate,
            smart_host: FakeServer::start_on(TcpListener::bind((host, 0)).await?, script),
            token_key,
            token_url: web_server(host, &authority, refresh).await?,
            keys_url: web_server(host, &authority, key_set).await?,
            authority,
        })
    }

    /// Writes what the operating system of a machine keeps current.
    pub(super) fn update(&self, machine: &Machine) -> Result<()> {
        fs::create_dir_all(machine.root.join("etc/ssl/certs"))?;
        fs::write(machine.root.join(STORE), &self.cas)?;
        Ok(fs::write(
            machine.root.join("etc/resolv.conf"),
            format!("nameserver {}\n", self.name_server.0.address.ip()),
        )?)
    }

    /// Returns the policy. An older build can use neither the system's CAs nor the tokens.
    pub(super) fn policy(&self, is_older: bool) -> String {
        let level = if is_older { "encrypt" } else { "secure" };
        let mailboxes = format!("route: {MAILBOXES}:{}", self.mailboxes.address.port());
        let oauth = json!({ "tokenUrl": self.token_url, "clientId": "id", "refreshToken": "secret" });
        let login = json!({ "username": "app", "oauth": oauth });
        let route = json!({ "host": "smtp.provider.example", "port": self.smart_host.address.port(), "login": login });
        let outgoing = if is_older { mailboxes.clone() } else { format!("route: {route}") };
        let login = if is_older { "password: secret-enough" } else { "tokens: [app]" };
        format!(
            "kind: Domain\nname: {SERVED}\nrecipients: any\n{mailboxes}\n---\nkind: Destination\nname: remote.example\n\
             {outgoing}\n---\nkind: Submitter\nname: app\n{login}\nsenders: ['@{SERVED}']\n---\n\
             kind: Destination\nname: '*'\nretry: {{ delays: [1s], tlsLifetime: 20s }}\ntls: {{ level: {level} }}\n"
        )
    }

    /// Returns the lines of the relays' configuration that name the issuer.
    pub(super) fn login_settings(&self) -> String {
        let issuer = json!({ "issuer": "id", "audience": "mail", "keys": self.keys_url, "algorithms": ["EdDSA"] });
        format!("login: {}\n", json!({ "issuers": [issuer] }))
    }

    /// Returns the command with which the submitter logs in.
    pub(super) fn login(&self) -> Result<String> {
        let claims = json!({ "iss": "id", "aud": "mail", "sub": "app", "exp": u64::MAX });
        let input = [json!({ "alg": "EdDSA" }), claims].map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes()));
        let input = input.join(".");
        let signature = BASE64URL_NOPAD.encode(&self.token_key.lock().expect("no panic").sign(input.as_bytes())?);
        let message = format!("user=app\x01auth=Bearer {input}.{signature}\x01\x01");
        Ok(format!("AUTH XOAUTH2 {}", BASE64.encode(message.as_bytes())))
    }

    /// Whether the mailbox server or the smart host has a message with `text`.
    pub(super) fn has_received(&self, text: &str) -> bool {
        let has_text = |content: &Vec<u8>| String::from_utf8_lossy(content).contains(text);
        [&self.mailboxes, &self.smart_host].iter().any(|server| server.seen(|seen| seen.contents.iter().any(has_text)))
    }

    /// Gives the mailbox server a certificate from a CA that an update of the machines has just brought.
    pub(super) fn change_ca(&mut self, machines: &[Machine]) -> Result<()> {
        let name = format!("CA {}", self.cas.len());
        self.authority = Authority::with(|params| sealane_test_kit::pki::set_common_name(params, &name));
        self.cas += &self.authority.pem;
        self.certificate.set(self.authority.server(&[MAILBOXES]));
        machines.iter().try_for_each(|machine| self.update(machine))
    }

    pub(super) fn expire_mailbox_certificate(&self) {
        let expired =
            self.authority.issue_with(&[MAILBOXES], |params| params.not_after = rcgen::date_time_ymd(2020, 1, 1));
        self.certificate.set(expired.server(WebPkiClientVerifier::no_client_auth()));
    }

    pub(super) async fn change_name_server(&mut self, machines: &[Machine]) -> Result<()> {
        let old = self.name_server.0.address.ip().to_string().parse()?;
        self.name_server = (name_server(&self.folder, self.name_server.1).await?, old);
        machines.iter().try_for_each(|machine| self.update(machine))
    }

    pub(super) fn change_token_key(&self) -> Result<()> {
        *self.token_key.lock().expect("no panic") = KeyPair::generate_for(&rcgen::PKCS_ED25519)?;
        Ok(())
    }
}
