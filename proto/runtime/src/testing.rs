//! Certificate authorities and identities' files for tests.
use crate::identity::{CONTROL_SERVER_NAME, IdentityConfig};
use sealane_test_kit::pki::{self, Authority, Issued};
use std::path::PathBuf;
use tempfile::TempDir;

/// Creates an authority that has the same name as all others, and is valid until 2090.
pub(crate) fn authority() -> Authority {
    Authority::with(|params| {
        pki::set_common_name(params, "an authority like any other");
        params.not_after = rcgen::date_time_ymd(2090, 1, 1);
    })
}

/// Issues a certificate for a `spiffe://` URI, valid until the start of the year `until`.
pub(crate) fn issue(authority: &Authority, workload: &str, until: i32) -> Issued {
    authority.issue_with(&[CONTROL_SERVER_NAME], |params| {
        pki::add_workload(params, workload);
        params.not_after = rcgen::date_time_ymd(until, 1, 1);
    })
}

/// The files of one identity.
pub(crate) struct Files(TempDir);

impl Files {
    pub(crate) fn new(issued: &Issued, ca: &str) -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        files.write(issued, ca);
        files
    }

    pub(crate) fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn write(&self, issued: &Issued, ca: &str) {
        std::fs::write(self.at("tls.crt"), &issued.certificate).unwrap();
        std::fs::write(self.at("tls.key"), &issued.key).unwrap();
        std::fs::write(self.at("ca.crt"), ca).unwrap();
    }

    pub(crate) fn config(&self) -> IdentityConfig {
        IdentityConfig { certificate: self.at("tls.crt"), key: self.at("tls.key"), ca: self.at("ca.crt") }
    }
}
