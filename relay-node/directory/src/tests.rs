//! Look-ups against Debian's slapd and Dovecot, a socketmap, and a scripted server for what slapd
//! never does.
mod dovecot;
mod failures;
mod logins;
mod recipients;
mod scripted;
mod socketmap;

use crate::{Directories, DirectoryMetrics, LoginAnswer, LoginName, Unavailable};
use prometheus_client::registry::Registry;
use rustls::RootCertStore;
use sealane_policy::{DirectoryAnswer, DirectoryQuestion, PolicySnapshot, parse_with_passwords};
use sealane_test_kit::{
    pki::Authority,
    slapd::{Slapd, document},
};
use sealane_types::Mailbox;
use std::{net::IpAddr, time::Duration};
use tokio::net::{TcpListener, UnixStream};
use tokio_rustls::TlsAcceptor;

const OPENLDAP: &str = "schema: openldap";
const ACTIVE_DIRECTORY: &str = "schema: activeDirectory";

/// A relay's access to directories, without any CA of its own.
struct Fixture {
    directories: Directories,
    policy: PolicySnapshot,
    registry: Registry,
    client: IpAddr,
}

fn policy(yaml: &str) -> PolicySnapshot {
    PolicySnapshot::new(1, parse_with_passwords(yaml, "t").unwrap().0).unwrap()
}

/// Moves the clock on. It runs during look-ups, or their timeouts would expire at once.
async fn advance(duration: Duration) {
    tokio::time::pause();
    tokio::time::advance(duration).await;
    tokio::time::resume();
}

/// Returns the TLS side of a server on 127.0.0.1, and its CA.
fn tls_server() -> (TlsAcceptor, String) {
    let authority = Authority::new();
    let config = authority.server(&["127.0.0.1"]).config;
    (TlsAcceptor::from(config), authority.pem)
}

/// Puts a TLS proxy in front of the `socket` that a document names. Returns the document for that
/// proxy, first without its CA and then with it.
async fn behind_tls(yaml: &str, socket: String) -> [String; 2] {
    let (acceptor, ca) = tls_server();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("tls://{}", listener.local_addr().unwrap());
    let yaml = yaml.replace(&format!("unix:{socket}"), &url);
    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            if let Ok(mut client) = acceptor.accept(tcp).await {
                let mut server = UnixStream::connect(&socket).await.unwrap();
                let _ = tokio::io::copy_bidirectional(&mut client, &mut server).await;
            }
        }
    });
    [yaml.clone(), format!("{yaml}tls: {{ rootsPem: {ca:?} }}\n")]
}

impl Fixture {
    fn new(yaml: &str) -> Self {
        let mut registry = Registry::default();
        let metrics = DirectoryMetrics::register(&mut registry);
        Self {
            directories: Directories::new(RootCertStore::empty(), metrics),
            policy: policy(yaml),
            registry,
            client: IpAddr::from([192, 0, 2, 1]),
        }
    }

    async fn ask(&self, directory: &str, address: &str) -> Result<DirectoryAnswer, Unavailable> {
        let question = DirectoryQuestion { directory: directory.to_owned(), address: address.to_owned() };
        self.directories.recipient(&self.policy, &question).await
    }

    /// Returns the sorted recipients behind an address of `corp`, or what else was answered. The
    /// domain clinic.example is implied in both.
    async fn behind(&self, address: &str) -> String {
        let domain = if address.contains('@') { "" } else { "@clinic.example" };
        match self.ask("corp", &format!("{address}{domain}")).await {
            Ok(DirectoryAnswer::Listed(l)) => names(l.mailboxes.iter().chain(&l.forwards)),
            Ok(other) => format!("{other:?}"),
            Err(e) => format!("{e:?}"),
        }
    }

    /// Returns the name of the user, or what else `corp` answered.
    async fn log_in(&self, name: &str, password: &str) -> String {
        let name = LoginName::new(name).unwrap();
        let password = password.as_bytes();
        let asked = self.directories.log_in(&self.policy, "corp", &name, password, self.client);
        match asked.await {
            Ok(LoginAnswer::Accepted(user)) => user.name().to_owned(),
            Ok(LoginAnswer::Rejected(_)) => "Rejected".to_owned(),
            Ok(LoginAnswer::Unknown) => "Unknown".to_owned(),
            Ok(LoginAnswer::TimedOut) => "TimedOut".to_owned(),
            Err(e) => format!("{e:?}"),
        }
    }

    /// Returns the number of failures of `corp` with this cause.
    fn failures(&self, cause: &str) -> u64 {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry).unwrap();
        let series = "sealane_relay_directory_failures_total";
        let series = format!("{series}{{directory=\"corp\",cause=\"{cause}\"}} ");
        let mut values = text.lines().filter_map(|line| line.strip_prefix(&series));
        values.next().map_or(0, |value| value.parse().unwrap())
    }
}

fn names<'a>(mailboxes: impl Iterator<Item = &'a Mailbox>) -> String {
    let short = |m: &Mailbox| m.to_string().replace("@clinic.example", "");
    let mut names: Vec<String> = mailboxes.map(short).collect();
    names.sort();
    names.join(" ")
}
