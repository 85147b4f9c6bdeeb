//! The header fields, CAs and client certificate with which we call a collector.
use crate::{
    pem::PemFile,
    server_trust::{Roots, ServerTrust},
    telemetry::{
        pairs,
        settings::{Headers, Target},
    },
};
use anyhow::Context;
use http::HeaderMap;
use rustls::{ClientConfig, sign::SingleCertAndKey};
use std::sync::Arc;

/// A snapshot of the files that a target names.
#[derive(Debug)]
pub(super) struct Credentials {
    headers: Option<PemFile>,
    ca: Option<PemFile>,
    /// The certificate and its key.
    client: Option<(PemFile, PemFile)>,
}

impl Credentials {
    pub(super) fn read(target: &Target) -> anyhow::Result<Self> {
        let headers = match &target.headers {
            Headers::File(path) => Some(PemFile::read(path)?),
            Headers::Fixed(_) => None,
        };
        let client = match &target.client {
            Some(files) => Some((PemFile::read(&files.certificate)?, PemFile::read(&files.key)?)),
            None => None,
        };
        let ca = target.ca.as_deref().map(PemFile::read).transpose()?;
        Ok(Self { headers, ca, client })
    }

    /// Whether two snapshots of the same target have the same content.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.contents().eq(other.contents())
    }

    fn contents(&self) -> impl Iterator<Item = &[u8]> {
        let client = self.client.iter().flat_map(|(certificate, key)| [certificate, key]);
        let files = self.headers.iter().chain(&self.ca).chain(client);
        files.map(PemFile::bytes)
    }

    pub(super) fn headers(&self, target: &Target) -> anyhow::Result<HeaderMap> {
        match &target.headers {
            Headers::Fixed(headers) => Ok(headers.clone()),
            Headers::File(path) => {
                let name = || path.display().to_string();
                let bytes = self.headers.as_ref().map(PemFile::bytes);
                let text = str::from_utf8(bytes.unwrap_or_default());
                let text = text.context("save it as UTF-8").with_context(name)?;
                pairs::headers(text).with_context(name)
            }
        }
    }

    pub(super) fn tls(&self) -> anyhow::Result<ClientConfig> {
        let roots = match &self.ca {
            Some(file) => {
                Roots::default().with(file.certificates()?).with_context(|| file.path().display().to_string())?
            }
            None => Roots::public(),
        };
        let builder = ServerTrust::from(roots).builder(rustls::DEFAULT_VERSIONS);
        Ok(match &self.client {
            Some((certificate, key)) => {
                let pair = SingleCertAndKey::from(certificate.with_key(key)?);
                builder.with_client_cert_resolver(Arc::new(pair))
            }
            None => builder.with_no_client_auth(),
        })
    }
}
