//! Puts a secret into every field that the schema marks as one, and looks for it in the reply of every
//! gRPC method to every role, in what `sealane` prints, and in the logs.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use prost::bytes::{Buf, BufMut};
use sealane_tests::cluster::{Cluster, number};
use sealane_tests::tools;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Identity};
use tonic::{Request, Status};

/// How long a stream is read. Some never end.
const READ_TIME: Duration = Duration::from_secs(3);
/// The administrator is last, because some of its calls change the cluster.
const ROLES: [&str; 6] = ["relay", "viewer", "helpdesk", "backup", "operator", "admin"];
const COMMANDS: [&str; 10] = [
    "policy get",
    "policy history",
    "policy show 2",
    "policy diff 1 2",
    "policy rollback 1 --dry-run",
    "policy explain --from a@keys.example --to b@oauth.example",
    "webhook list",
    "api-key list",
    "dkim list",
    "audit",
];
const POLICY: &str = "
kind: Domain
name: keys.example
srs: true
route: { host: 127.0.0.1, login: { username: u, password: RouteLogin.password } }
---
kind: Destination
name: oauth.example
route:
  host: 127.0.0.1
  login:
    username: u
    oauth:
      tokenUrl: https://127.0.0.1:1/
      clientId: c
      clientSecret: OauthClient.client_secret
      refreshToken: OauthClient.refresh_token
---
kind: Submitter
name: keys
senders: ['@keys.example']
apiKeys: [{ id: keys-1, secret: ApiKey.secret }]
---
kind: Submitter
name: a-rotating
password: the-new-one
previousPassword: the-old-one
senders: '@a.example'
---
kind: Directory
name: corp
url: ldaps://127.0.0.1:1
schema: openldap
base: dc=a
bind: { dn: cn=relay, password: DirectoryBind.password }
---
kind: Webhook
name: app
url: https://user:WebhookDocument.credentials@127.0.0.1:1/
secret: whsec_WebhookDocument.secret
---
kind: DkimKey
name: keys.example
keys: [{ selector: a, privateKey: DkimKey.private_key }]
---
kind: Protection
name: keys.example
sign:
  smime: [{ certificate: CERTIFICATE, key: SmimeKey.key_pem }]
  openpgp: { key: OpenpgpKey.key }
encrypt: { require: ['@oauth.example'], otherwise: pickup }
pickup: { answers: true }
";

/// A secret field: its message and name, its kind, and a text that only its value has.
struct Secret {
    field: String,
    kind: String,
    marker: String,
}

impl Secret {
    fn may_reach(&self, role: &str, output: &str) -> bool {
        match self.kind.as_str() {
            "VERIFIER" | "PASSWORD" => {
                matches!(role, "relay" | "admin" | "operator") || (role == "backup" && output.contains("Backup/"))
            }
            "PRIVATE_KEY" => role == "relay",
            _ => false,
        }
    }
}

/// Reads the schema, and returns its secret fields and the paths of its methods.
fn schema() -> Result<(Vec<Secret>, Vec<String>)> {
    let mut secrets = Vec::new();
    let mut methods = Vec::new();
    let mut owner = String::new();
    for file in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto/sealane/v1"))? {
        for line in fs::read_to_string(file?.path())?.lines() {
            let words: Vec<&str> = line.split([' ', '(', ']']).collect();
            match words[..] {
                ["message" | "service", name, ..] => name.clone_into(&mut owner),
                ["", "", "rpc", name, ..] => methods.push(format!("/sealane.v1.{owner}/{name}")),
                _ => {}
            }
            if let Some(at) = words.iter().position(|word| *word == "secret_kind)") {
                let name = line.split(" = ").next().and_then(|s| s.rsplit(' ').next());
                secrets.push(Secret {
                    field: format!("{owner}.{}", name.context("no name")?),
                    kind: words[at + 2].to_owned(),
                    marker: String::new(),
                });
            }
        }
    }
    Ok((secrets, methods))
}

fn shell(folder: &Path, script: &str) -> Result<String> {
    let mut command = Command::new("sh");
    command.args(["-ec", script]).current_dir(folder);
    let output = tools::run(command.env("GNUPGHOME", folder))?;
    Ok(String::from_utf8(output.stdout)?)
}

/// Returns the policy with a value in each field that it names, and sets the markers of those fields.
fn policy(secrets: &mut [Secret]) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let run = |script| shell(folder.path(), script);
    let certificate = run("openssl req -x509 -newkey rsa:2048 -nodes -keyout smime.key -subj /CN=a \
         -addext subjectAltName=email:a@keys.example -addext basicConstraints=CA:false")?;
    let mut policy = POLICY.replace("CERTIFICATE", &format!("{certificate:?}"));
    for secret in secrets.iter_mut().filter(|s| POLICY.contains(&s.field)) {
        let value = run(match secret.field.as_str() {
            "DkimKey.private_key" => "openssl genrsa 2048",
            "SmimeKey.key_pem" => "cat smime.key",
            "OpenpgpKey.key" => {
                "gpg --batch --passphrase '' --quick-generate-key a@keys.example rsa2048 sign 0
                 gpg --export-secret-keys --armor; gpgconf --kill gpg-agent"
            }
            _ => "openssl rand -hex 20",
        })?;
        // In the armour of an RSA key, this line is within the private half.
        let line = value.lines().nth(15);
        line.unwrap_or(value.trim()).clone_into(&mut secret.marker);
        let written = line.map_or(secret.marker.clone(), |_| format!("{value:?}"));
        policy = policy.replace(&secret.field, &written);
    }
    Ok(policy)
}

/// A codec that passes messages through as bytes.
#[derive(Clone, Copy)]
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;
    fn encoder(&mut self) -> Self {
        Self
    }
    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;
    fn encode(&mut self, item: Vec<u8>, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;
    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining()).to_vec()))
    }
}

async fn connect(cluster: &Cluster, role: &str) -> Result<Channel> {
    let layout = &cluster.layout;
    let name = format!("a-{role}");
    let certificate = layout.certificate(&name);
    let key = layout.key(&name);
    let tls = ClientTlsConfig::new()
        .domain_name("control.sealane.internal")
        .ca_certificate(Certificate::from_pem(fs::read(layout.ca())?))
        .identity(Identity::from_pem(fs::read(certificate)?, fs::read(key)?));
    let endpoint = Channel::from_shared(format!("https://{}", layout.control_planes[0].listen))?;
    Ok(endpoint.tls_config(tls)?.connect().await?)
}

/// Returns the messages of a reply, and the text of its error.
async fn call(channel: Channel, path: &str, request: Vec<u8>) -> String {
    let mut received = Vec::new();
    let reading = async {
        let mut grpc = Grpc::new(channel);
        grpc.ready().await?;
        let mut request = Request::new(tokio_stream::once(request));
        // A relay gets no policy that is too new for the version that it announces.
        request.metadata_mut().insert("sealane-relay-version", u32::MAX.into());
        let response = grpc.streaming(request, path.parse()?, Raw).await?;
        let mut messages = response.into_inner();
        while let Some(message) = messages.message().await? {
            received.extend(message);
        }
        anyhow::Ok(())
    };
    let ended = timeout(READ_TIME, reading).await;
    format!("{} {ended:?}", String::from_utf8_lossy(&received))
}

/// Returns all that a role gets, each with the method or command that gave it.
async fn outputs(cluster: &Cluster, role: &str, methods: &[String]) -> Result<Vec<(String, String)>> {
    let mut all = Vec::new();
    for line in COMMANDS {
        let mut command = cluster.layout.cli_as(&format!("a-{role}"));
        let output = command.args(line.split(' ')).output()?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        all.push((line.to_owned(), printed));
    }
    let channel = connect(cluster, role).await?;
    let mut calls = JoinSet::new();
    // An empty request, and one whose first field is the revision with the secrets.
    for request in [vec![], vec![0x08, 2]] {
        for path in methods {
            let channel = channel.clone();
            let path = path.clone();
            let request = request.clone();
            calls.spawn(async move { (path.clone(), call(channel, &path, request).await) });
        }
    }
    all.extend(calls.join_all().await);
    Ok(all)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_secret_of_the_schema_reaches_only_its_readers() -> Result<()> {
    let cluster = Cluster::builder().control_planes(1).relays(1);
    let cluster = cluster.start().await?;
    for role in ROLES {
        cluster.layout.issue(role, &format!("a-{role}"))?;
    }
    let (mut secrets, methods) = schema()?;
    cluster.apply_policy(&policy(&mut secrets)?).await?;
    let status = cluster.admin_json(&["cluster", "status"]).await?;
    ensure!(number(&status, "policyRevision") == 2, "{status}");

    // The cluster derives or generates the other secrets, and a relay gets them.
    let relay = connect(&cluster, "relay").await?;
    let stored = call(relay, "/sealane.v1.Policy/Watch", Vec::new()).await;
    for secret in secrets.iter_mut().filter(|s| s.marker.is_empty()) {
        let before = match secret.field.as_str() {
            "SubmitterDocument.password_verifier" | "SubmitterDocument.previous_password_verifier" => "$argon2id$",
            "SubmitterDocument.scram_verifier" | "SubmitterDocument.previous_scram_verifier" => "SCRAM-SHA-256$",
            // The key of field 1, and a length of 64.
            "Srs.secret" | "PickupAnswers.secret" => "\n@",
            field => anyhow::bail!("{field} has no value in POLICY"),
        };
        // The first Submitter has two passwords, and the Protection document follows the Domain.
        let is_second = secret.field.contains(".previous_") || secret.field.starts_with("Pickup");
        let position = 1 + usize::from(is_second);
        let value = stored.split(before).nth(position).context(before)?;
        secret.marker = value.chars().take(60).collect();
    }

    let mut seen = BTreeSet::new();
    for role in ROLES {
        for (output, text) in outputs(&cluster, role, &methods).await? {
            for secret in secrets.iter().filter(|s| text.contains(&s.marker)) {
                let field = &secret.field;
                ensure!(secret.may_reach(role, &output), "{role} got {field} from {output}");
                seen.insert(field);
            }
        }
    }
    for secret in &secrets {
        let field = &secret.field;
        let has_readers = secret.kind != "CONTROL_PLANE_KEY";
        ensure!(seen.contains(field) == has_readers, "vacuous: {field}");
        for name in cluster.layout.names() {
            ensure!(!cluster.log(&name).contains(&secret.marker), "{name} logs {field}");
        }
    }
    ensure!(secrets.len() >= 13 && methods.len() >= 100, "vacuous");
    cluster.pass()
}
