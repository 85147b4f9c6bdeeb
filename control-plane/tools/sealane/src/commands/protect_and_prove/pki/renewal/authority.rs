//! The CA's side of a renewal. It believes nothing in a request that the present certificate does not prove.
use super::{
    decision::{self, decide},
    key_pair::KeyPairFiles,
    self_issued::set_validity,
};
use crate::{
    atomic_file,
    commands::protect_and_prove::pki::{CertificateAuthority, Subject},
    x509,
};
use anyhow::{Context, ensure};
use rcgen::{Certificate, CertificateSigningRequestParams, PublicKeyData};
use rustls::pki_types::CertificateDer;
use sealane_runtime::{
    identity::{
        CONTROL_SERVER_NAME,
        renewal::{self, Issued},
    },
    pem,
};
use sealane_wire::{IDENTITY_DAYS, v1};

/// The CA, with what the cluster has just reported.
pub(super) struct Authority {
    pub(super) ca: CertificateAuthority,
    pub(super) state: v1::AttendRenewalsReply,
    pub(super) now_ms: u64,
}

pub(super) fn certificate(ca: &CertificateAuthority) -> anyhow::Result<CertificateDer<'static>> {
    pem::certificates(ca.pair.certificate.as_bytes())?.into_iter().next().context("ca.crt is empty")
}

/// Issues a certificate for `key`, with the names, the role and the limits of the `present` one.
fn reissue(
    ca: &CertificateAuthority,
    present: &CertificateDer<'_>,
    key: &impl PublicKeyData,
    validity: v1::Validity,
) -> anyhow::Result<Certificate> {
    let Issued { workload, scope, .. } = Issued::verify(present, &[certificate(ca)?])?;
    let (dns, ip) = (Vec::new(), Vec::new());
    let mut subject = Subject { name: workload.name, role: Some(workload.role), scope, dns, ip, days: IDENTITY_DAYS };
    for name in x509::info(present)?.names.into_iter().filter(|name| name != CONTROL_SERVER_NAME) {
        match name.parse() {
            Ok(address) => subject.ip.push(address),
            Err(_) => subject.dns.push(name),
        }
    }
    let mut params = subject.params(&workload.cluster)?;
    set_validity(&mut params, validity);
    ca.sign(params, key)
}

/// Keeps an identity of this machine usable while the cluster does not answer. Returns whether that was necessary.
pub(super) fn extend(ca: &CertificateAuthority, pair: &KeyPairFiles, now_ms: u64) -> anyhow::Result<bool> {
    let Some(validity) = decision::extension(pair.present()?.validity, now_ms) else {
        return Ok(false);
    };
    let (present, key) = pair.certificate_and_key()?;
    atomic_file::rewrite(&pair.certificate, reissue(ca, &present, &key, validity)?.pem().as_bytes())?;
    Ok(true)
}

impl Authority {
    /// Returns `renewal` with a new answer, or `None` if the stored one stands.
    pub(super) fn answer(&self, renewal: &v1::Renewal) -> Option<v1::Renewal> {
        let cas = [certificate(&self.ca).ok()?];
        let given = Issued::verify(&CertificateDer::from(renewal.certificate.as_ref()), &cas);
        if renewal.expires_ms <= self.now_ms || given.is_ok_and(|given| given.validity.not_before_ms <= self.now_ms) {
            return None;
        }
        let request = renewal.request.as_ref()?;
        let issued = renewal::verify(request, &cas, self.now_ms).and_then(|present| {
            ensure!(decision::is_of_a_machine(&present), "only the identities of machines are renewed");
            self.issue(renewal.clone(), request, &present)
        });
        let refused = |error: anyhow::Error| v1::Renewal {
            refusal: format!("{error:#}"),
            certificate: Default::default(),
            ..renewal.clone()
        };
        Some(issued.unwrap_or_else(refused)).filter(|answer| answer != renewal)
    }

    /// Answers a request of this machine, whose `present` certificate may have expired. Returns the request's name too.
    pub(super) fn answer_own(
        &self,
        request: v1::RenewalRequest,
        present: &Issued,
    ) -> anyhow::Result<(String, v1::Renewal)> {
        let renewal = v1::Renewal {
            present: Some(present.facts.clone()),
            expires_ms: present.validity.not_after_ms,
            requested_ms: self.now_ms,
            ..Default::default()
        };
        let answer = self.issue(renewal, &request, present)?;
        Ok((renewal::name(&request)?, v1::Renewal { request: Some(request), ..answer }))
    }

    fn issue(
        &self,
        renewal: v1::Renewal,
        request: &v1::RenewalRequest,
        present: &Issued,
    ) -> anyhow::Result<v1::Renewal> {
        let validity = decide(present, &self.state, self.now_ms)?;
        let key = CertificateSigningRequestParams::from_der(&request.csr.as_ref().into()).context("csr")?.public_key;
        let issued = reissue(&self.ca, &request.certificate.as_ref().into(), &key, validity)?;
        Ok(v1::Renewal {
            certificate: issued.der().to_vec().into(),
            ca: certificate(&self.ca)?.to_vec().into(),
            refusal: String::new(),
            ..renewal
        })
    }
}
