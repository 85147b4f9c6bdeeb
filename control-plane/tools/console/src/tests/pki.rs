//! A CA, and the files that a console needs.
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SanType};
use sealane_runtime::identity::{Identity, IdentityConfig};
use std::path::PathBuf;
use tempfile::TempDir;

/// A folder with `ca.crt`, `client-secret`, a server certificate for 127.0.0.1 (`https`), and the
/// identities of a console (`web`) and of a person (`admin`).
pub(crate) struct Pki {
    folder: TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Pki {
    pub(crate) fn new() -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "CA");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let ca = params.self_signed(&key).unwrap().pem();
        let pki = Self {
            folder: tempfile::tempdir().unwrap(),
            issuer: Issuer::from_ca_cert_pem(&ca, key).unwrap(),
        };
        pki.write("ca.crt", &ca);
        pki.write("client-secret", "s3cret\n");
        pki.issue("https", SanType::IpAddress([127, 0, 0, 1].into()));
        for (file, workload) in [("web", "console/web"), ("admin", "admin/ann")] {
            let uri = format!("spiffe://demo/{workload}");
            pki.issue(file, SanType::URI(uri.try_into().unwrap()));
        }
        pki
    }

    fn issue(&self, file: &str, name: SanType) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.subject_alt_names.push(name);
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        self.write(&format!("{file}.crt"), &certificate.pem());
        self.write(&format!("{file}.key"), &key.serialize_pem());
    }

    pub(crate) fn folder(&self) -> &str {
        self.folder.path().to_str().unwrap()
    }

    pub(crate) fn path(&self, file: &str) -> PathBuf {
        self.folder.path().join(file)
    }

    pub(crate) fn write(&self, file: &str, text: &str) {
        std::fs::write(self.path(file), text).unwrap();
    }

    pub(crate) fn identity(&self, file: &str) -> Identity {
        let files = IdentityConfig {
            certificate: self.path(&format!("{file}.crt")),
            key: self.path(&format!("{file}.key")),
            ca: self.path("ca.crt"),
        };
        Identity::load(&files).unwrap()
    }
}
