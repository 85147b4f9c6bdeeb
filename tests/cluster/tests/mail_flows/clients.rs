//! Checks that common mail clients can authenticate with each SASL mechanism that they support.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use data_encoding::BASE64URL_NOPAD;
use rcgen::{KeyPair, SigningKey};
use sealane_tests::cluster::Cluster;
use sealane_tests::load;
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::{tls, tools};
use serde_json::json;

use super::arrived;

const FROM: &str = "demo@client.example";
const TO: &str = "you@remote.example";

/// A submitter without a password, which authenticates by certificate or token.
const APP: &str = "
kind: Submitter
name: app
certificates: [app.client.example]
tokens: [reports]
senders: [demo@client.example]
";

const ISSUER: &str = "https://login.example";

/// A Python script that sends its standard input. Its arguments are port, user, password, sender,
/// recipient and mechanism.
const SMTPLIB: &str = "
import smtplib, ssl, sys
port, user, password, sender, recipient, mechanism = sys.argv[1:]
with smtplib.SMTP('127.0.0.1', int(port)) as client:
    client.starttls(context=ssl._create_unverified_context())
    client.ehlo()
    client.user, client.password = user, password
    client.auth(mechanism, getattr(client, 'auth_' + mechanism.lower()))
    client.sendmail(sender, recipient, sys.stdin.read())
";

/// The equivalent of [`SMTPLIB`] in Go, which uses only PLAIN. Go's PLAIN needs the server's host
/// name.
const GO: &str = r#"package main

import (
	"crypto/tls"
	"io"
	"net/smtp"
	"os"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	a := os.Args[1:]
	client, err := smtp.Dial("127.0.0.1:" + a[0])
	check(err)
	check(client.StartTLS(&tls.Config{InsecureSkipVerify: true}))
	check(client.Auth(smtp.PlainAuth("", a[1], a[2], "127.0.0.1")))
	check(client.Mail(a[3]))
	check(client.Rcpt(a[4]))
	content, err := client.Data()
	check(err)
	_, err = io.Copy(content, os.Stdin)
	check(err)
	check(content.Close())
	check(client.Quit())
}
"#;

/// The equivalent of [`SMTPLIB`] with nodemailer. For XOAUTH2, the password is the token.
const NODEMAILER: &str = "
const [port, user, pass, from, to, authMethod] = process.argv.slice(1);
const raw = require('fs').readFileSync(0);
const auth = authMethod == 'XOAUTH2' ? { type: 'OAuth2', user, accessToken: pass } : { user, pass };
require('nodemailer').createTransport({
    host: '127.0.0.1', port, requireTLS: true, tls: { rejectUnauthorized: false }, authMethod, auth,
}).sendMail({ envelope: { from, to }, raw }).catch(e => { console.error(e); process.exit(1); });
";

fn program(name: &str) -> Result<Command> {
    let found = tools::find(name);
    let found = found.with_context(|| format!("{name} is missing (make packages-test installs it)"))?;
    Ok(Command::new(found))
}

/// Writes the public key of a new issuer to `keys`, and returns a JWT from it for the submitter
/// `app`.
fn issue_token(keys: &Path) -> Result<String> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ED25519)?;
    let x = BASE64URL_NOPAD.encode(key.public_key_raw());
    let public = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": x }] });
    std::fs::write(keys, public.to_string())?;
    let end = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() + 3600;
    let claims = json!({ "iss": ISSUER, "aud": "mail", "sub": "reports", "exp": end });
    let signing_input =
        [json!({ "alg": "EdDSA" }), claims].map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes())).join(".");
    let signature = BASE64URL_NOPAD.encode(&key.sign(signing_input.as_bytes())?);
    Ok(format!("{signing_input}.{signature}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_clients_authenticate_with_every_mechanism_they_support() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let [shown, key, keys] = ["app.crt", "app.key", "keys.json"].map(|name| folder.path().join(name));
    let made = tls::self_signed_pem(&["app.client.example".to_owned()])?;
    std::fs::write(&shown, made.0)?;
    std::fs::write(&key, made.1)?;
    let jwt = issue_token(&keys)?;
    let login = |mechanism: &str| match mechanism.to_lowercase().as_str() {
        "oauthbearer" | "xoauth2" => ("app", jwt.as_str()),
        "external" => ("app", "unused"),
        _ => (SUBMITTER, PASSWORD),
    };
    // With `clientCa` set, every client is asked for a certificate, although most have none.
    let trusted = json!({
        "clientCa": shown,
        "issuers": [{ "issuer": ISSUER, "audience": "mail", "keys": keys, "algorithms": ["EdDSA"] }],
    });
    let trusted = format!("login: {trusted}\n");
    let cluster = Cluster::builder().relays(1).settings(|all| all.relay_lines.push_str(&trusted)).start().await?;
    cluster.apply_policy(APP).await?;
    let relay = &cluster.layout.relays[0];
    let starttls = relay.submission.port();
    let implicit = relay.submissions.port();
    let mut all = Vec::new();
    for mechanism in ["PLAIN", "LOGIN"] {
        let mut swaks = program("swaks")?;
        swaks
            .args(["--server", &relay.submission.to_string(), "--tls"])
            .args(["--auth", mechanism, "--auth-user", SUBMITTER])
            .args(["--auth-password", PASSWORD, "--from", FROM, "--to", TO])
            .args(["--data", "-"]);
        all.push((format!("swaks {mechanism}"), swaks));
    }
    // With "on", msmtp picks the best mechanism itself.
    for mechanism in ["on", "scram-sha-256", "plain", "login", "oauthbearer", "xoauth2"] {
        let (user, password) = login(mechanism);
        let mut msmtp = program("msmtp")?;
        msmtp
            .args(["--host=127.0.0.1", &format!("--port={starttls}")])
            .args(["--tls=on", "--tls-certcheck=off"])
            .args([&format!("--auth={mechanism}"), "--user", user])
            .arg(format!("--passwordeval=echo {password}"))
            .args([&format!("--from={FROM}"), TO]);
        all.push((format!("msmtp {mechanism}"), msmtp));
    }
    let mut msmtp = program("msmtp")?;
    msmtp
        .args(["--host=127.0.0.1", &format!("--port={implicit}")])
        .args(["--tls=on", "--tls-starttls=off", "--tls-certcheck=off"])
        .args(["--auth=external", "--user=app"])
        .arg(format!("--tls-cert-file={}", shown.display()))
        .arg(format!("--tls-key-file={}", key.display()))
        .args([&format!("--from={FROM}"), TO]);
    all.push(("msmtp external".to_owned(), msmtp));
    // What s-nail calls "oauthbearer" is really XOAUTH2.
    for mechanism in ["plain", "login", "oauthbearer", "external"] {
        let (user, password) = login(mechanism);
        let mut nail = program("s-nail")?;
        if mechanism == "external" {
            let shown = shown.display();
            let key = key.display();
            nail.arg(format!("-Stls-config-pairs=Certificate={shown},PrivateKey={key}"));
        }
        nail.args(["-:/", "-Sv15-compat", "-Ssendwait", "-t"])
            .arg(format!("-Smta=smtps://{user}:{password}@127.0.0.1:{implicit}"))
            .arg(format!("-Ssmtp-auth={mechanism}"))
            .args(["-Stls-verify=ignore", "-Shostname=client.example"])
            .args(["-r", FROM]);
        all.push((format!("s-nail {mechanism}"), nail));
    }
    let port = starttls.to_string();
    for mechanism in ["PLAIN", "LOGIN"] {
        let mut python = program("python3")?;
        python.args(["-c", SMTPLIB, &port, SUBMITTER, PASSWORD, FROM, TO, mechanism]);
        all.push((format!("smtplib {mechanism}"), python));
    }
    for mechanism in ["PLAIN", "LOGIN", "XOAUTH2"] {
        let (user, password) = login(mechanism);
        let mut node = program("node")?;
        // Debian installs the module here.
        node.env("NODE_PATH", "/usr/share/nodejs");
        node.args(["-e", NODEMAILER, "--", &port, user, password, FROM, TO, mechanism]);
        all.push((format!("nodemailer {mechanism}"), node));
    }
    let source = folder.path().join("send.go");
    std::fs::write(&source, GO)?;
    // Fall back to the location of the official Go distribution.
    let go = tools::find("go").unwrap_or_else(|| "/usr/local/go/bin/go".into());
    let mut go = Command::new(go);
    go.arg("run").arg(source);
    go.args([&port, SUBMITTER, PASSWORD, FROM, TO]);
    all.push(("Go's net/smtp".to_owned(), go));

    let file = cluster.layout.root.join("message");
    for (name, mut command) in all {
        let token = load::token();
        let message = format!("From: {FROM}\nTo: {TO}\nSubject: {name}\nX-Ledger: {token}\n\nHello\n");
        std::fs::write(&file, message)?;
        tools::run(command.stdin(File::open(&file)?)).context(name.clone())?;
        let received = arrived(&cluster, &token).await.context(name.clone())?;
        ensure!(received.envelope.reverse_path == FROM, "{name}");
        let trace = String::from_utf8_lossy(&received.bytes()?).into_owned();
        // The protocol is "ESMTPSA", or "UTF8SMTPSA" for Go, which always requests SMTPUTF8.
        ensure!(trace.contains("SMTPSA\r\n"), "{name}: {trace}");
        println!("{name} logged in");
    }
    cluster.pass()
}
