//! The files of one identity during its renewal.
//!
//! The new key waits in `KEY.next` until its certificate arrives. That is written to `CERTIFICATE.next`, and then
//! both are renamed. So `CERTIFICATE.next` marks an installation that has to be completed.
use super::{is_due, self_issued};
use crate::{
    atomic_file::{self, Access, beside},
    x509,
};
use anyhow::{Context, ensure};
use data_encoding::HEXLOWER;
use rcgen::{CertificateParams, KeyPair, PublicKeyData};
use rustls::pki_types::CertificateDer;
use sealane_runtime::{
    identity::{
        IdentityConfig, certificates, private_key,
        renewal::{self, Issued},
    },
    pem::PemFile,
};
use sealane_wire::v1;
use std::{fmt, path::PathBuf};

#[derive(Debug)]
pub(super) struct KeyPairFiles {
    pub(super) certificate: PathBuf,
    key: PathBuf,
    pub(super) ca: PathBuf,
}

impl fmt::Display for KeyPairFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.certificate.display().fmt(f)
    }
}

impl KeyPairFiles {
    /// Finds the files behind any links, and completes an interrupted installation.
    pub(super) fn open(identity: &IdentityConfig) -> anyhow::Result<Self> {
        let real = |path: &PathBuf| path.canonicalize().with_context(|| path.display().to_string());
        let pair =
            Self { certificate: real(&identity.certificate)?, key: real(&identity.key)?, ca: identity.ca.clone() };
        ensure!(pair.certificate != pair.key, "{pair}: for a renewal, give the key a file of its own");
        if beside(&pair.certificate, "next").exists() {
            pair.switch()?;
        }
        Ok(pair)
    }

    fn switch(&self) -> std::io::Result<()> {
        let mut waiting = [&self.key, &self.certificate].into_iter().filter(|file| beside(file, "next").exists());
        waiting.try_for_each(|file| atomic_file::rename(&beside(file, "next"), file))
    }

    pub(super) fn present(&self) -> anyhow::Result<Issued> {
        Issued::verify(&x509::first(&self.certificate)?, &certificates(&self.ca)?)
    }

    pub(super) fn certificate_and_key(&self) -> anyhow::Result<(CertificateDer<'static>, KeyPair)> {
        Ok((x509::first(&self.certificate)?, KeyPair::try_from(&private_key(&self.key)?)?))
    }

    fn next_key(&self) -> anyhow::Result<KeyPair> {
        Ok(KeyPair::try_from(&private_key(&beside(&self.key, "next"))?)?)
    }

    /// Returns the signed request for a renewal that is due. Until it is answered, each request has the same new key.
    pub(super) fn request_if_due(&self, now_ms: u64) -> anyhow::Result<Option<v1::RenewalRequest>> {
        let present = self.present()?;
        if !is_due(&present.validity, now_ms) {
            return Ok(None);
        }
        // A key that was made for an earlier identity may have been stolen with it. Any other is used again, because the
        // cluster takes a second one for a thief's.
        let heading = format!("# The successor of the key {}\n", HEXLOWER.encode(&present.facts.key));
        let next = beside(&self.key, "next");
        if !std::fs::read_to_string(&next).is_ok_and(|text| text.starts_with(&heading)) {
            let text = heading + &KeyPair::generate()?.serialize_pem();
            atomic_file::write(&next, text.as_bytes(), Access::of(&self.key)?)?;
        }
        let csr = CertificateParams::default().serialize_request(&self.next_key()?)?;
        let present = PemFile::read(&self.certificate)?.with_key(&PemFile::read(&self.key)?)?;
        renewal::sign(&present, csr.der()).map(Some)
    }

    /// Installs the certificate of an answer, if it is a valid one for this identity and for its new key.
    pub(super) fn install(&self, answer: &v1::Renewal, now_ms: u64) -> anyhow::Result<()> {
        ensure!(
            answer.refusal.is_empty(),
            "the CA refuses: {}",
            sealane_types::sanitize(answer.refusal.as_bytes(), 400)
        );
        let certificate = CertificateDer::from(answer.certificate.as_ref());
        let issued = Issued::verify(&certificate, &certificates(&self.ca)?)?;
        let is_for_key = x509::public_key(&certificate) == Some(self.next_key()?.subject_public_key_info());
        ensure!(is_for_key && issued.workload == self.present()?.workload, "the answer is for another identity or key");
        ensure!(issued.validity.covers(now_ms), "the answer is not valid now: check the clocks of the machines");
        self_issued::adopt_ca(&self.ca, &answer.ca.as_ref().into(), now_ms)?;
        let text = x509::pem(&certificate);
        atomic_file::write(&beside(&self.certificate, "next"), text.as_bytes(), Access::of(&self.certificate)?)?;
        Ok(self.switch()?)
    }
}
