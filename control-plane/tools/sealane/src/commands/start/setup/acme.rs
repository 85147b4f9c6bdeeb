//! `sealane setup --acme`: the relays obtain their certificate themselves.
use super::files::{FileSet, Target};
use crate::local_config;
use anyhow::{Context, ensure};
use clap::Args;
use sealane_runtime::pem::PemFile;
use sealane_types::Mailbox;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::path::{Path, PathBuf};

const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// Where setup puts the CA of a private directory.
const CA_PATH: &str = "/etc/sealane/acme-ca.crt";

#[derive(Args, Debug, Default)]
pub(super) struct AcmeArgs {
    /// Obtain and renew the certificate by ACME, and serve an MTA-STS policy for each domain. This
    /// needs port 443, and agrees to the CA's terms of service. EMAIL is the account's contact.
    /// Default: postmaster at the first domain.
    #[arg(long, value_name = "EMAIL", conflicts_with = "certificate")]
    acme: Option<Option<String>>,
    /// The directory of the ACME CA. Default: that of Let's Encrypt.
    #[arg(long, value_name = "URL", requires = "acme")]
    acme_directory: Option<String>,
    /// The root certificate with which to verify a private directory's server.
    #[arg(long, value_name = "FILE", requires = "acme")]
    acme_ca: Option<PathBuf>,
}

impl AcmeArgs {
    /// Returns the options for Let's Encrypt with this contact, or those without ACME.
    pub(super) fn with_contact(email: Option<String>) -> Self {
        Self { acme: email.map(Some), ..Self::default() }
    }

    pub(super) fn is_given(&self) -> bool {
        self.acme.is_some()
    }

    /// Returns the settings, or `None` without `--acme`.
    pub(super) fn settings(&self, domains: &[String]) -> anyhow::Result<Option<AcmeSettings>> {
        let Some(email) = &self.acme else {
            return Ok(None);
        };
        let postmaster = || domains.first().map(|domain| format!("postmaster@{domain}"));
        let email = email.clone().or_else(postmaster);
        if let Some(email) = &email {
            let is_address = Mailbox::parse(email).is_ok_and(|m| m.domain().is_some());
            ensure!(is_address, "--acme {email:?}: give user@domain");
        }
        let directory = self.acme_directory.as_deref().unwrap_or(LETS_ENCRYPT);
        ensure!(directory.starts_with("https://"), "--acme-directory {directory:?}: give an https URL");
        Ok(Some(AcmeSettings {
            directory: directory.to_owned(),
            email,
            names: Vec::new(),
            ca: self.acme_ca.as_deref().map(read_ca).transpose()?,
        }))
    }
}

/// The field `certificate.acme` of a machine's relay node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct AcmeSettings {
    directory: String,
    email: Option<String>,
    names: Vec<String>,
    /// The content of the CA's file.
    ca: Option<String>,
}

impl AcmeSettings {
    /// Copies the settings of this machine, for an invitation.
    pub(super) fn of(config: &local_config::Acme) -> anyhow::Result<Self> {
        Ok(Self {
            directory: config.directory.clone(),
            email: config.email.clone(),
            names: config.names.clone(),
            ca: config.ca.as_deref().map(read_ca).transpose()?,
        })
    }

    /// Returns the lines below `certificate` in the configuration. Every JSON value is YAML.
    pub(super) fn configuration(&self) -> String {
        let fields = [
            ("directory", Some(json!(self.directory))),
            ("email", self.email.as_ref().map(|email| json!(email))),
            ("names", (!self.names.is_empty()).then(|| json!(self.names))),
            ("ca", self.ca.as_ref().map(|_| json!(CA_PATH))),
        ];
        let line = |(name, value): (&str, Option<_>)| Some(format!("    {name}: {}\n", value?));
        let lines: String = fields.into_iter().filter_map(line).collect();
        format!("  acme:\n{lines}")
    }

    pub(super) fn ca_file(&self) -> Option<FileSet> {
        Some(FileSet::text(Target::open(CA_PATH), self.ca.clone()?))
    }
}

/// Returns the text of a file of certificates, which setup then writes for everybody to read.
pub(super) fn read_ca(path: &Path) -> anyhow::Result<String> {
    let file = PemFile::read(path)?;
    let name = path.display();
    file.certificates()?;
    let text = String::from_utf8(file.bytes().to_vec());
    let text = text.with_context(|| format!("{name}: no PEM file"))?;
    ensure!(!text.contains("PRIVATE KEY"), "{name} contains a private key: give a file with the CA's certificate only");
    Ok(text)
}
