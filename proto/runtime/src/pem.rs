//! Certificate and key files. Each is read once, so that validation and use see the same content.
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

/// Maximum size of a certificate or key file in bytes.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// A snapshot of a certificate or key file's content.
pub struct PemFile {
    path: PathBuf,
    bytes: Vec<u8>,
    /// The error message, if the file could not be read.
    fault: Option<String>,
}

/// Prints only the path, because the file may contain a private key.
impl fmt::Debug for PemFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PemFile({})", self.path.display())
    }
}

impl PemFile {
    /// Reads a file of at most 1 MiB. Symbolic links are resolved again on every call.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let name = || path.display().to_string();
        let file = File::open(path).with_context(name)?;
        let mut bytes = Vec::new();
        file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).with_context(name)?;
        anyhow::ensure!(bytes.len() as u64 <= MAX_FILE_BYTES, "{}: above 1 MiB", name());
        Ok(Self { path: path.to_owned(), bytes, fault: None })
    }

    /// Wraps a text that is in no file. Errors call it `name`.
    pub(crate) fn in_memory(name: &str, text: &str) -> Self {
        Self { path: name.into(), bytes: text.into(), fault: None }
    }

    /// Like [`Self::read`], but defers a read error until the content is requested, so that other
    /// files remain usable.
    pub(crate) fn read_or_fault(path: &Path) -> Self {
        Self::read(path).unwrap_or_else(|e| Self {
            path: path.to_owned(),
            bytes: Vec::new(),
            fault: Some(format!("{e:#}")),
        })
    }

    /// Returns the error message, if the file could not be read.
    pub(crate) fn fault(&self) -> Option<&str> {
        self.fault.as_deref()
    }

    /// Returns the file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the file's content.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Parses the file's certificates. Fails if there is none.
    pub fn certificates(&self) -> anyhow::Result<Vec<CertificateDer<'static>>> {
        self.find(certificates)
    }

    /// Parses the file's private key.
    pub fn private_key(&self) -> anyhow::Result<PrivateKeyDer<'static>> {
        self.find(private_key)
    }

    fn find<T>(&self, read: fn(&[u8]) -> Result<T, PemError>) -> anyhow::Result<T> {
        if let Some(fault) = &self.fault {
            anyhow::bail!("{fault}");
        }
        read(&self.bytes).map_err(|e| anyhow::anyhow!("{}: {e}", self.path.display()))
    }

    /// Pairs this file's certificates with the private key in `key`, which may be the same file.
    pub fn with_key(&self, key: &PemFile) -> anyhow::Result<CertifiedKey> {
        pair(self.certificates()?, key.private_key()?).map_err(|e| {
            let certificate = self.path.display();
            let key = key.path.display();
            anyhow::anyhow!("{certificate} with {key}: {e}")
        })
    }
}

/// Returns a certificate's notBefore and notAfter times, in seconds since 1970.
pub fn validity(certificate: &CertificateDer<'_>) -> anyhow::Result<(i64, i64)> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|e| anyhow::anyhow!("certificate: {e}"))?;
    let validity = parsed.validity();
    Ok((validity.not_before.timestamp(), validity.not_after.timestamp()))
}
