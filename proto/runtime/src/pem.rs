//! Files with certificates and keys, read once and judged by what was read.
mod pair;
mod text;

pub use pair::{PairError, pair};
pub use text::{PemError, certificates, private_key, readable_certificates};

use anyhow::Context;
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer},
    sign::CertifiedKey,
};
use std::{
    fmt,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};
use x509_parser::prelude::{FromDer, X509Certificate};

/// Octets of a file that holds certificates or a key: far more than any has.
const MOST: u64 = 1 << 20;

/// A file as it was at one moment.
pub struct PemFile {
    path: PathBuf,
    octets: Vec<u8>,
    /// Why it could not be read.
    fault: Option<String>,
}

/// It may hold a key.
impl fmt::Debug for PemFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PemFile({})", self.path.display())
    }
}

impl PemFile {
    /// Reads at most 1 MiB; symbolic links are followed anew.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let name = || path.display().to_string();
        let file = File::open(path).with_context(name)?;
        let mut octets = Vec::new();
        file.take(MOST + 1)
            .read_to_end(&mut octets)
            .with_context(name)?;
        anyhow::ensure!(octets.len() as u64 <= MOST, "{}: above 1 MiB", name());
        Ok(Self {
            path: path.to_owned(),
            octets,
            fault: None,
        })
    }

    /// The same. Why it cannot be read is said when something is wanted of it, so that other files
    /// can be used.
    pub(crate) fn read_or_fault(path: &Path) -> Self {
        Self::read(path).unwrap_or_else(|e| Self {
            path: path.to_owned(),
            octets: Vec::new(),
            fault: Some(format!("{e:#}")),
        })
    }

    /// Why it could not be read.
    pub(crate) fn fault(&self) -> Option<&str> {
        self.fault.as_deref()
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// What was read.
    pub fn octets(&self) -> &[u8] {
        &self.octets
    }

    /// Its certificates, at least one.
    pub fn certificates(&self) -> anyhow::Result<Vec<CertificateDer<'static>>> {
        self.find(certificates)
    }

    /// Its private key.
    pub fn private_key(&self) -> anyhow::Result<PrivateKeyDer<'static>> {
        self.find(private_key)
    }

    fn find<T>(&self, read: fn(&[u8]) -> Result<T, PemError>) -> anyhow::Result<T> {
        if let Some(fault) = &self.fault {
            anyhow::bail!("{fault}");
        }
        read(&self.octets).map_err(|e| anyhow::anyhow!("{}: {e}", self.path.display()))
    }

    /// Its certificates with the key that is in `key`, which may be the same file.
    pub fn with_key(&self, key: &PemFile) -> anyhow::Result<CertifiedKey> {
        pair(self.certificates()?, key.private_key()?).map_err(|e| {
            let (certificate, key) = (self.path.display(), key.path.display());
            anyhow::anyhow!("{certificate} with {key}: {e}")
        })
    }
}

/// From when to when a certificate is valid, seconds since the epoch.
pub fn validity(certificate: &CertificateDer<'_>) -> anyhow::Result<(i64, i64)> {
    let (_, parsed) =
        X509Certificate::from_der(certificate).map_err(|e| anyhow::anyhow!("certificate: {e}"))?;
    let validity = parsed.validity();
    Ok((
        validity.not_before.timestamp(),
        validity.not_after.timestamp(),
    ))
}
