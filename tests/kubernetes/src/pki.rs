//! Certificates of the API server and its clients, and the key of service accounts' tokens.

use sealane_test_kit::pki::Authority;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose};

/// The keys and certificates of one cluster, stored in one folder.
#[derive(Debug, Clone)]
pub(super) struct Pki {
    folder: PathBuf,
}

impl Pki {
    pub(super) fn make(folder: PathBuf) -> Result<Self> {
        fs::create_dir_all(&folder)?;
        let ca = Authority::with(|params| {
            params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        });
        let pki = Self { folder };
        fs::write(pki.ca(), &ca.pem)?;

        let names = ["127.0.0.1", "localhost", "kubernetes.default.svc"].map(str::to_owned);
        let mut server = CertificateParams::new(names)?;
        server.distinguished_name.push(DnType::CommonName, "kube-apiserver");
        server.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        pki.issue("server", server, &ca)?;

        // Members of `system:masters` bypass all authorization.
        let mut admin = CertificateParams::default();
        admin.distinguished_name.push(DnType::CommonName, "admin");
        admin.distinguished_name.push(DnType::OrganizationName, "system:masters");
        admin.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        pki.issue("admin", admin, &ca)?;

        let tokens = KeyPair::generate()?;
        fs::write(pki.key("tokens"), tokens.serialize_pem())?;
        fs::write(pki.certificate("tokens"), tokens.public_key_pem())?;
        Ok(pki)
    }

    fn issue(&self, name: &str, mut params: CertificateParams, ca: &Authority) -> Result<()> {
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &ca.issuer)?;
        fs::write(self.certificate(name), certificate.pem())?;
        fs::write(self.key(name), key.serialize_pem())?;
        Ok(())
    }

    pub(super) fn ca(&self) -> PathBuf {
        self.folder.join("ca.crt")
    }

    /// Returns the path of a certificate. For `tokens`, this is the public key that verifies
    /// service account tokens.
    pub(super) fn certificate(&self, name: &str) -> PathBuf {
        self.folder.join(format!("{name}.crt"))
    }

    pub(super) fn key(&self, name: &str) -> PathBuf {
        self.folder.join(format!("{name}.key"))
    }
}

/// The credentials in a kubeconfig.
#[derive(Debug)]
pub(super) enum Credentials<'a> {
    /// The client certificate with this name.
    Certificate(&'a Pki, &'a str),
    /// A bearer token.
    Token(&'a str),
}

/// Writes a kubeconfig.
pub(super) fn kubeconfig(file: &Path, server: &str, ca: &Path, namespace: &str, who: &Credentials<'_>) -> Result<()> {
    let user = match who {
        Credentials::Certificate(pki, name) => serde_json::json!({
            "client-certificate": pki.certificate(name),
            "client-key": pki.key(name),
        }),
        Credentials::Token(token) => serde_json::json!({ "token": token }),
    };
    let config = serde_json::json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{ "name": "test", "cluster": { "server": server, "certificate-authority": ca } }],
        "users": [{ "name": "test", "user": user }],
        "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test", "namespace": namespace } }],
        "current-context": "test",
    });
    // JSON is YAML.
    fs::write(file, config.to_string())?;
    Ok(())
}
