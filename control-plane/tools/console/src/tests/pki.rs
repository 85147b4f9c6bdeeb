//! A CA, and the files that a console needs.
use sealane_runtime::identity::{Identity, IdentityConfig};
use sealane_test_kit::pki::{Authority, Issued, add_workload};
use std::path::PathBuf;
use tempfile::TempDir;

/// A folder with `ca.crt`, `client-secret`, a server certificate for 127.0.0.1 (`https`), and the
/// identities of a console (`web`) and of a person (`admin`).
pub(crate) struct Pki {
    folder: TempDir,
}

impl Pki {
    pub(crate) fn new() -> Self {
        let authority = Authority::new();
        let pki = Self { folder: tempfile::tempdir().unwrap() };
        pki.write("ca.crt", &authority.pem);
        pki.write("client-secret", "s3cret\n");
        pki.save("https", &authority.issue(&["127.0.0.1"]));
        for (file, workload) in [("web", "console/web"), ("admin", "admin/ann")] {
            let uri = format!("spiffe://demo/{workload}");
            pki.save(file, &authority.issue_with(&[], |p| add_workload(p, &uri)));
        }
        pki
    }

    fn save(&self, file: &str, issued: &Issued) {
        self.write(&format!("{file}.crt"), &issued.certificate);
        self.write(&format!("{file}.key"), &issued.key);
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
