//! Relays sign, encrypt and decrypt mail for applications that cannot. Recipients check the result
//! with GnuPG and openssl.
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use data_encoding::BASE64_MIME;
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{ListenerKind, connect, token};
use sealane_tests::policy::{PASSWORD, SERVED, SUBMITTER};
use sealane_tests::{ledger, tools, wait};
use serde_json::Value;

use super::content::offer_entity;
use super::{TIMEOUT, arrived, complete};

const TEXT: &str = "Your order 4711 is on its way.\r\n";

/// Runs GnuPG with its home in `folder`, and returns its standard output.
fn gpg(folder: &Path, arguments: &str) -> Result<Vec<u8>> {
    let mut command = Command::new("gpg");
    command.env("GNUPGHOME", folder).current_dir(folder);
    command.args(["--batch", "--yes", "--pinentry-mode", "loopback"]);
    command.args(["--passphrase", ""]);
    Ok(tools::run(command.args(arguments.split(' ')))?.stdout)
}

pub(super) fn openssl(folder: &Path, arguments: &str) -> Result<()> {
    let mut command = Command::new("openssl");
    command.current_dir(folder);
    tools::run(command.args(arguments.split(' '))).map(drop)
}

/// Writes an RSA key to the file `key`, and a self-signed certificate to `certificate`.
pub(super) fn certify_clerk(folder: &Path) -> Result<()> {
    openssl(
        folder,
        "req -x509 -newkey rsa:2048 -nodes -keyout key -out certificate -subj /CN=clerk \
         -addext subjectAltName=email:clerk@smime.example",
    )
}

/// Indents text for a YAML block scalar in a policy document.
fn indented(text: &[u8]) -> String {
    String::from_utf8_lossy(text).replace('\n', "\n    ")
}

#[tokio::test(flavor = "multi_thread")]
async fn mail_that_must_be_encrypted_leaves_encrypted_or_is_refused() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    gpg(folder, "--quick-generate-key bob@pgp.example future-default default 0")?;
    certify_clerk(folder)?;
    let cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    cluster
        .apply_policy(&format!(
            "kind: Protection\nname: shop.example\n\
             encrypt:\n  require: '*'\n  lookUp: false\n  certificates: |\n    {}\n  openpgpKeys: |\n    {}\n",
            indented(&fs::read(folder.join("certificate"))?),
            indented(&gpg(folder, "--armor --export")?),
        ))
        .await?;
    let target = cluster.targets(ListenerKind::Submission)[0];
    let mail = |token: &str, to: &str| {
        let fields = format!("From: shop@shop.example\r\nTo: {to}\r\nSubject: Order\r\nX-Ledger: {token}");
        format!("{}{fields}\r\n\r\n{TEXT}", complete(token))
    };
    // The policy takes a moment to reach the relay.
    wait::until("the rule at the relay", TIMEOUT, || async {
        let mut client = connect(target, SUBMITTER, PASSWORD).await?;
        let to = "eve@pgp.example";
        let message = mail(&token(), to);
        let reply = client.transaction("shop@shop.example", &[to.to_owned()], message.as_bytes()).await?;
        client.quit().await;
        ensure!(reply.is(550, "5.7.5") && reply.to_string().contains(to), "{reply}");
        Ok(())
    })
    .await?;
    let mut client = connect(target, SUBMITTER, PASSWORD).await?;
    for to in ["bob@pgp.example", "clerk@smime.example"] {
        let token = token();
        let message = mail(&token, to);
        let reply = client.transaction("shop@shop.example", &[to.to_owned()], message.as_bytes()).await?;
        ensure!(reply.code == 250, "{reply}");
        let bytes = arrived(&cluster, &token).await?.bytes()?;
        ensure!(!String::from_utf8_lossy(&bytes).contains("order 4711"), "it can be read");
        fs::write(folder.join("mail"), &bytes)?;
        let open = if to.starts_with("bob") {
            gpg(folder, "--decrypt mail")?
        } else {
            openssl(folder, "cms -decrypt -in mail -recip certificate -inkey key -out open")?;
            fs::read(folder.join("open"))?
        };
        ensure!(open.ends_with(TEXT.as_bytes()), "{}", open.escape_ascii());
    }
    client.quit().await;
    let mut stop = Command::new("gpgconf");
    tools::run(stop.args(["--kill", "all"]).env("GNUPGHOME", folder)).context("gpg-agent")?;
    a_damaged_key_ends_like_damaged_content(&cluster, folder).await?;
    cluster.pass()
}

/// A difference would tell senders whether the RSA padding was right (RFC 3218 section 2.3).
async fn a_damaged_key_ends_like_damaged_content(cluster: &Cluster, folder: &Path) -> Result<()> {
    let pem = |name: &str| fs::read_to_string(folder.join(name)).map(Value::from);
    let certificate = pem("certificate")?;
    let key = pem("key")?;
    let file = folder.join("decrypt.yaml");
    let document = format!(
        "kind: Protection\nname: {SERVED}\ndecrypt: true\n\
         sign: {{ smime: {{ certificate: {certificate}, key: {key} }} }}\n"
    );
    fs::write(&file, document)?;
    let file = file.to_str().context("a name in UTF-8")?;
    cluster.admin_json(&["policy", "apply", "--wait", "-f", file]).await?;
    fs::write(folder.join("text"), format!("\r\n{TEXT}"))?;
    openssl(folder, "cms -encrypt -binary -aes-256-gcm -outform DER -in text -out object certificate")?;
    let object = fs::read(folder.join("object"))?;
    // The wrapped key is the only OCTET STRING of 256 bytes. The content ends 18 bytes before the
    // end.
    let wrapped = object.windows(4).position(|head| head == [4, 0x82, 1, 0]);
    let in_key = wrapped.context("no wrapped key")? + 100;
    let mut replies = Vec::new();
    for damage in [None, Some(in_key), Some(object.len() - 30)] {
        let mut object = object.clone();
        if let Some(at) = damage {
            object[at] ^= 1;
        }
        let entity = format!(
            "Content-Type: application/pkcs7-mime; smime-type=authEnveloped-data\n\
             Content-Transfer-Encoding: base64\n\n{}",
            BASE64_MIME.encode(&object).replace('\r', "")
        );
        let (message, reply) = offer_entity(cluster.layout.relays[0].mx, &entity).await?;
        ensure!(reply.code == 250, "{reply}");
        let token = ledger::token(&message).context("no token")?;
        let bytes = arrived(cluster, &token).await?.bytes()?;
        let text = String::from_utf8_lossy(&bytes);
        let is_opened = damage.is_none();
        let end = if is_opened { TEXT.as_bytes() } else { &message };
        ensure!(bytes.ends_with(end), "{damage:?}: {text}");
        ensure!(text.contains("Decrypted-By") == is_opened, "{text}");
        // Remove the last word of the reply, which is the message's id.
        replies.push(reply.text().rsplit_once(' ').context("no id")?.0.to_owned());
    }
    ensure!(replies.iter().all(|r| *r == replies[0]), "{replies:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_keys_sign_the_mail_of_their_owners() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    let new = "req -x509 -newkey rsa:2048 -nodes";
    openssl(folder, &format!("{new} -keyout ca.key -out ca.pem -subj /CN=ca"))?;
    for (name, format) in [("ann", ""), ("bob", " -legacy")] {
        openssl(
            folder,
            &format!(
                "{new} -keyout key -out {name}.pem -subj /CN={name} -CA ca.pem -CAkey ca.key \
             -addext basicConstraints=CA:FALSE -addext subjectAltName=email:{name}@shop.example"
            ),
        )?;
        openssl(
            folder,
            &format!(
                "pkcs12 -export -in {name}.pem -inkey key -certfile ca.pem -passout pass:secret \
             -out {name}.p12{format}"
            ),
        )?;
    }
    let cluster = Cluster::builder().control_planes(1).relays(1).start().await?;
    let import = |password: &str| -> Result<Vec<u8>> {
        let file = folder.join("password");
        fs::write(&file, password)?;
        let mut command = cluster.layout.admin();
        command.args(["content", "import", "--password-file"]).arg(file);
        command.args(["ann.p12", "bob.p12"].map(|name| folder.join(name)));
        Ok(tools::run(&mut command)?.stdout)
    };
    let why = import("wrong\n").err().context("a wrong password passes")?;
    ensure!(why.to_string().contains("the password is wrong"), "{why}");
    let file = folder.join("protection.yaml");
    fs::write(&file, import("secret\n")?)?;
    let file = file.to_str().context("a name in UTF-8")?;
    cluster.admin_json(&["policy", "lint", file]).await?;
    cluster.admin_json(&["policy", "apply", "--wait", "-f", file]).await?;

    let target = cluster.targets(ListenerKind::Submission)[0];
    let mut client = connect(target, SUBMITTER, PASSWORD).await?;
    for (from, signer) in [
        ("Lee, Ann <ann@shop.example>", Some("ann.pem")),
        ("Bob@Shop.example", Some("bob.pem")),
        ("ann@shop.example, bob@shop.example", None),
    ] {
        let token = token();
        let to = "clerk@smime.example";
        let fields = format!("From: {from}\r\nTo: {to}\r\nX-Ledger: {token}");
        let message = format!("{}{fields}\r\n\r\n{TEXT}", complete(&token));
        let reply = client.transaction("shop@shop.example", &[to.to_owned()], message.as_bytes()).await?;
        let Some(signer) = signer else {
            ensure!(reply.is(550, "5.7.5"), "{reply}");
            continue;
        };
        ensure!(reply.code == 250, "{reply}");
        fs::write(folder.join("mail"), arrived(&cluster, &token).await?.bytes()?)?;
        openssl(folder, "cms -verify -in mail -CAfile ca.pem -signer signer -out content")?;
        let read = |name: &str| fs::read(folder.join(name));
        ensure!(read("signer")? == read(signer)?, "{from}: another signer");
        ensure!(read("content")?.ends_with(TEXT.as_bytes()));
    }
    client.quit().await;
    cluster.pass()
}
