use super::*;
use crate::tls::{CertificateRequirement, TlsConnector};
use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth};
use rustls::RootCertStore;
use sealane_runtime::reload::ReloadOutcome;
use sealane_test_kit::pki::Authority;
use std::{fs, io, process::Stdio};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    process::Command,
};

const HOST: &str = "mx.example";

struct Pki {
    folder: tempfile::TempDir,
    ca: Authority,
}

impl Pki {
    fn new() -> Self {
        let ca = Authority::new();
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("ca.crt"), &ca.pem).unwrap();
        Self { folder, ca }
    }

    /// Writes `NAME.crt` and `NAME.key`, and loads them.
    fn issue(&self, name: &str, usages: &[ExtendedKeyUsagePurpose]) -> Arc<Live<PeerCertificate>> {
        let issued = self.ca.issue_with(&[HOST], |p| p.extended_key_usages = usages.to_vec());
        let files = PublicCertificate {
            certificate: self.folder.path().join(name).with_extension("crt"),
            key: self.folder.path().join(name).with_extension("key"),
        };
        fs::write(&files.certificate, issued.certificate).unwrap();
        fs::write(&files.key, issued.key).unwrap();
        PeerCertificate::load(&files, CertificateMetrics::default()).unwrap()
    }

    /// Connects to a new `openssl s_server` that demands a client certificate from the CA.
    async fn ask_openssl(&self, connector: &TlsConnector, requirement: &CertificateRequirement) -> io::Result<()> {
        let arguments = "s_server -accept 127.0.0.1:0 -rev -cert server.crt -key server.key \
                         -CAfile ca.crt -Verify 1 -verify_return_error";
        let mut server = Command::new("openssl")
            .args(arguments.split(' '))
            .current_dir(&self.folder)
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(server.stdout.take().unwrap()).lines();
        let socket = loop {
            let line = lines.next_line().await.unwrap().unwrap();
            if let Some(address) = line.strip_prefix("ACCEPT ") {
                break TcpStream::connect(address).await.unwrap();
            }
        };
        let (mut stream, ..) = Box::pin(connector.connect(socket, HOST, requirement)).await?;
        // In TLS 1.3, only a reply shows that the server has accepted the certificate.
        stream.write_all(b"x\n").await?;
        assert_eq!(stream.read_u8().await?, b'x');
        Ok(())
    }
}

#[tokio::test]
async fn openssl_refuses_a_server_certificate_and_accepts_the_current_client_certificate() {
    let pki = Pki::new();
    let server = pki.issue("server", &[ServerAuth]);
    let mut roots = RootCertStore::empty();
    roots.add(pki.ca.der.clone()).unwrap();
    let tls = TlsConnector::with_roots(roots).presenting(Arc::new(move || server.current().pair()));
    let secure = || CertificateRequirement::secure(&[], "", HOST).unwrap();
    let peer = secure().mutual();
    pki.ask_openssl(&tls, &peer).await.unwrap_err();

    let client = pki.issue("client", &[ServerAuth]);
    let tls = tls.presenting_to_peers(Some(client.clone()));
    pki.ask_openssl(&tls, &peer).await.unwrap_err();
    pki.issue("client", &[ClientAuth]);
    assert_eq!(client.reload(), ReloadOutcome::Renewed);
    pki.ask_openssl(&tls, &peer).await.unwrap();

    fs::write(pki.folder.path().join("client.key"), "").unwrap();
    assert_eq!(client.reload(), ReloadOutcome::Refused);
    pki.ask_openssl(&tls, &peer).await.unwrap();
    // Hosts at other levels get no certificate.
    pki.ask_openssl(&tls, &secure()).await.unwrap_err();
}

#[test]
fn each_certificate_that_excludes_clients_causes_one_warning() {
    let pki = Pki::new();
    let warning = UsageWarning::default();
    for (usages, is_due) in
        [(vec![ServerAuth], true), (vec![ServerAuth], true), (vec![ServerAuth, ClientAuth], false), (vec![], false)]
    {
        let pair = pki.issue("own", &usages).current().pair();
        assert_eq!(warning.is_due(&pair), is_due, "{usages:?}");
        assert!(!warning.is_due(&pair));
    }
}

#[tokio::test]
async fn a_tenant_gets_the_named_certificate_of_the_listeners_before_a_private_one_for_peers() {
    let pki = Pki::new();
    // The server refuses the first, and so shows which one it has got.
    let [of_listeners, for_peers] =
        [("server", ServerAuth), ("client", ClientAuth)].map(|(n, usage)| pki.issue(n, &[usage]));
    let tls = TlsConnector::with_roots(pki.ca.roots.clone()).presenting_to_peers(Some(for_peers));
    let tls = tls.presenting(Arc::new(move || of_listeners.current().pair()));
    let secure = CertificateRequirement::secure(&[], "", HOST).unwrap();
    for (name, is_to_tenant, is_for_peers) in [(HOST, true, false), (HOST, false, true), ("", true, true)] {
        let shown = pki.ask_openssl(&tls.always_presenting(name, is_to_tenant).unwrap(), &secure).await;
        assert_eq!(shown.is_ok(), is_for_peers, "{name} {is_to_tenant}");
    }
}
