//! What a case needs of the sender's domain: a DKIM key, a name server, and signed mail.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use sealane_tests::nsd::{APEX, Nsd};
use tempfile::TempDir;

use crate::cases::{Case, Rules};
use crate::dkim::Key;
use crate::inspection::Inspection;
use crate::load;
use crate::run::runtime;

/// The DNS records of the sender's domain: MX, SPF and DMARC.
const RECORDS: &str = "client.example. 3600 IN MX 1 ns.\n\
    client.example. 3600 IN TXT \"v=spf1 ip4:127.0.0.0/8 -all\"\n\
    _dmarc.client.example. 3600 IN TXT \"v=DMARC1; p=reject; rua=mailto:dmarc@client.example\"\n";

/// The sender's domain in one run of a case.
#[derive(Debug)]
pub(crate) struct Sender {
    key: Option<Key>,
    name_server: Option<(Nsd, TempDir)>,
}

impl Sender {
    /// Generates a key if the case has signatures, and starts a name server if it has checks.
    ///
    /// # Errors
    /// When openssl or nsd is missing.
    pub(crate) fn new(case: &Case) -> Result<Self> {
        let needs_key = case.rules == Rules::Dkim || case.arrives_signed;
        let key = needs_key.then(Key::generate).transpose()?;
        let name_server = case.checked.then(|| publish(key.as_ref())).transpose()?;
        Ok(Self { key, name_server })
    }

    pub(crate) fn key(&self) -> Result<&Key> {
        self.key.as_ref().context("the case has no DKIM key")
    }

    /// Returns the address of the name server, which is on loopback.
    pub(crate) fn name_server(&self) -> Option<SocketAddr> {
        self.name_server.as_ref().map(|(nsd, _)| nsd.address)
    }

    /// Returns the messages that the load generator sends in turn.
    ///
    /// # Errors
    /// When they cannot be signed.
    pub(crate) fn messages(&self, case: &Case) -> Result<Vec<Vec<u8>>> {
        let messages = load::messages(case.size);
        if case.arrives_signed {
            return self.key()?.sign(&messages);
        }
        Ok(messages)
    }

    /// Ends an inspection of the delivered mail, and verifies the signatures of its samples.
    ///
    /// # Errors
    /// When a message failed the inspection, or a signature does not verify.
    pub(crate) fn verify(&self, inspection: &Inspection) -> Result<()> {
        self.key()?.verify(&inspection.finish()?)
    }
}

/// Starts a name server for the sender's domain. Its zone is the root, so it refers no query to
/// another server.
fn publish(key: Option<&Key>) -> Result<(Nsd, TempDir)> {
    let folder = tempfile::tempdir()?;
    let key = key.map(Key::zone_line).unwrap_or_default();
    std::fs::write(folder.path().join("root"), format!("{APEX}{RECORDS}{key}"))?;
    let nsd = runtime("main", 1)?.block_on(Nsd::start(folder.path(), "root"))?;
    Ok((nsd, folder))
}
