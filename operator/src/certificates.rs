//! Issues the workload certificates that sealane-plan asks for, and writes them to Secrets.
//!
//! A Secret is always replaced whole, and only if its resource version is still the one that was
//! read. A process that has unknowingly lost the Lease thus cannot overwrite a new CA with an old
//! one. Private keys exist only in Secrets and in memory, except that the operator's own passes
//! through a temporary file (`control_client`). They are never logged.
mod draft;
mod issue;
mod read;
mod service;
mod user;
mod withdraw;

pub(crate) use issue::IssueError;
pub(crate) use user::user_chain;
pub(crate) use withdraw::{has_console_identity, withdraw, withdraw_console, withdraw_privileged};

use crate::{context::Context, failure::Failure};
use draft::Draft;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt, api::PostParams};
use read::Certificate;
use sealane_crd::{Issuer, RelayCluster};
use sealane_plan::{
    Names, ValidCluster,
    certs::{
        self, AuthorityFacts, CertFacts, CertInput, CertPlan, CertState, IdentityFacts, ServerCertFacts, Trust,
        Workload, WorkloadRole, workloads_of,
    },
    names, service_certificate,
};
use std::collections::BTreeMap;

/// The certificate's entry in a kubernetes.io/tls Secret, and in our Secrets that hold a single
/// certificate.
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";
/// The Secret entry with the trusted CAs.
const BUNDLE: &str = "ca.crt";

/// The Secrets of a cluster as they were read, by name; those that do not exist are absent.
#[derive(Default)]
pub(crate) struct Secrets(BTreeMap<String, Secret>);

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Secrets {
    fn value(&self, secret: &str, key: &str) -> Option<&[u8]> {
        let data = self.0.get(secret)?.data.as_ref()?;
        data.get(key).map(|v| v.0.as_slice())
    }

    /// Returns an entry of a Secret, or an empty slice if it is absent.
    fn text(&self, secret: &str, key: &str) -> &[u8] {
        self.value(secret, key).unwrap_or_default()
    }

    /// Returns the operator's certificate, private key and trusted CAs.
    pub(crate) fn operator(&self, names: &Names) -> Option<(&[u8], &[u8], &[u8])> {
        let secret = names.operator_identity();
        Some((self.value(&secret, CERTIFICATE)?, self.value(&secret, KEY)?, self.value(&secret, BUNDLE)?))
    }
}

/// The state of the workload certificates and the SMTP server certificate after a pass.
#[derive(Debug)]
pub(crate) struct Certificates {
    pub(crate) plan: CertPlan,
    pub(crate) public: ServerCertFacts,
    /// The CA of the certificate that the operator issues for the SMTP Service, in PEM.
    pub(crate) service_ca: Option<String>,
}

/// Reads the Secrets that every pass needs. cert-manager's Secrets are read later, once the plan
/// has determined the number of workloads.
pub(crate) async fn secrets(context: &Context, valid: &ValidCluster) -> Result<Secrets, Failure> {
    let n = valid.names();
    let mut secrets = Secrets::default();
    let public = valid.spec().relay.certificate.secret_name.clone();
    let own = [n.ca(), n.control_identity(), n.relay_identity(), n.operator_identity()];
    let issued = service_certificate::is_wanted(valid).then(|| [n.smtp_ca(), n.smtp_certificate()]);
    for name in own.into_iter().chain(public).chain(issued.into_iter().flatten()) {
        fetch(context, n, &mut secrets, name).await?;
    }
    Ok(secrets)
}

async fn fetch(context: &Context, names: &Names, secrets: &mut Secrets, name: String) -> Result<(), Failure> {
    let api: Api<Secret> = Api::namespaced(context.client.clone(), names.namespace());
    let found = api.get_opt(&name).await;
    if let Some(s) = found.map_err(Failure::api(format!("read Secret {name}")))? {
        secrets.0.insert(name, s);
    }
    Ok(())
}

/// Issues and writes the certificates that are due, for the ordinals below `ordinals`. If the spec
/// is paused, only reports their state. A write failure does not abort the pass, and is returned as
/// the second value.
pub(crate) async fn ensure(
    context: &Context,
    cluster: &RelayCluster,
    valid: &ValidCluster,
    mut secrets: Secrets,
    ordinals: u32,
) -> Result<(Certificates, Option<Failure>), Failure> {
    let spec = valid.spec();
    let all = workloads_of(valid, ordinals);
    for w in &all {
        if matches!(w.role, WorkloadRole::Backup | WorkloadRole::Admin | WorkloadRole::Console) {
            fetch(context, valid.names(), &mut secrets, w.secret.clone()).await?;
        }
    }
    if spec.certificates.issuer == Issuer::CertManager {
        for w in &all {
            fetch(context, valid.names(), &mut secrets, w.issued.clone()).await?;
        }
    }
    let now = u64::try_from(jiff::Timestamp::now().as_second()).unwrap_or(0);
    let known_cas = known_cas(valid, &secrets, &all);
    let mut facts = facts(valid, &secrets, &all, &known_cas, now);
    facts.mount = context.propagation.as_secs();
    let mut plan = certs::decide(&facts);
    let mut unwritten = None;
    if !spec.paused {
        let written = async {
            let mut draft = Draft::new(valid.names(), &secrets.0, &all, &known_cas);
            for action in &plan.actions {
                draft.apply_action(action, now)?;
            }
            draft.trust(&plan.trusted);
            write(context, cluster, valid, &secrets, draft).await?;
            for (name, secret) in service::renewals(valid, &secrets, now)? {
                put(context, valid, secrets.0.get(&name), &secret).await?;
                context.events.completed(cluster, "IssueCertificates", "CertificatesIssued", name.clone()).await;
                secrets.0.insert(name, secret);
            }
            Ok::<_, Failure>(())
        }
        .await;
        if let Err(failure) = written {
            plan.state = CertState::Missing(failure.to_string());
            unwritten = Some(failure);
        }
    }
    let public = public(valid, &secrets);
    let service_ca =
        secrets.value(&valid.names().smtp_ca(), CERTIFICATE).map(|pem| String::from_utf8_lossy(pem).into());
    Ok((Certificates { plan, public, service_ca }, unwritten))
}

/// Returns the distinct CAs found in all the Secrets.
fn known_cas(valid: &ValidCluster, secrets: &Secrets, all: &[Workload]) -> Vec<Certificate> {
    let ca = valid.names().ca();
    let own = [CERTIFICATE, certs::NEXT_CERTIFICATE, BUNDLE].map(|key| (ca.as_str(), key));
    let others = all.iter().flat_map(|w| [(w.secret.as_str(), BUNDLE), (w.issued.as_str(), BUNDLE)]);
    let mut found: Vec<Certificate> = Vec::new();
    for (secret, key) in own.into_iter().chain(others) {
        for c in read::certificates(secrets.text(secret, key)) {
            if !found.iter().any(|f| f.facts.fingerprint == c.facts.fingerprint) {
                found.push(c);
            }
        }
    }
    found
}

fn facts(valid: &ValidCluster, secrets: &Secrets, all: &[Workload], known_cas: &[Certificate], now: u64) -> CertInput {
    let s = &valid.spec().certificates;
    let ca = valid.names().ca();
    let pair = |certificate: &str, key: &str| {
        let pair = read::authority(secrets.text(&ca, certificate), secrets.text(&ca, key));
        pair.map(|c| c.facts)
    };
    let bundle = |secret: &str| -> Vec<CertFacts> {
        let all = read::certificates(secrets.text(secret, BUNDLE));
        all.into_iter().map(|c| c.facts).collect()
    };
    let identity = |w: &Workload| IdentityFacts {
        leaf: read::leaf(
            w,
            secrets.text(&w.secret, &w.certificate_key),
            secrets.text(&w.secret, &w.key_key),
            known_cas,
        ),
        bundle: bundle(&w.secret),
        offered: read::leaf(w, secrets.text(&w.issued, CERTIFICATE), secrets.text(&w.issued, KEY), known_cas),
        cert_manager_cas: bundle(&w.issued),
        workload: w.clone(),
    };
    CertInput {
        now,
        issuer: s.issuer,
        validity: u64::from(s.validity_hours) * 3600,
        ca_validity: u64::from(s.ca_validity_hours) * 3600,
        mount: certs::SECRET_PROPAGATION_SECS,
        authority: AuthorityFacts {
            signing: pair(CERTIFICATE, KEY),
            next: pair(certs::NEXT_CERTIFICATE, certs::NEXT_KEY),
            bundle: bundle(&ca),
            trusted: trusted(secrets, &ca),
        },
        identities: all.iter().map(identity).collect(),
    }
}

/// Reads the trust annotation of the CA's Secret. Returns an empty list if it is missing or
/// malformed.
fn trusted(secrets: &Secrets, ca: &str) -> Vec<Trust> {
    let annotations = secrets.0.get(ca).and_then(|s| s.metadata.annotations.as_ref());
    let text = annotations.and_then(|a| a.get(certs::TRUST_ANNOTATION));
    text.and_then(|t| serde_json::from_str(t).ok()).unwrap_or_default()
}

fn public(valid: &ValidCluster, secrets: &Secrets) -> ServerCertFacts {
    let relay = &valid.spec().relay;
    let Some(name) = &service_certificate::default_secret(valid) else {
        return ServerCertFacts::Acme;
    };
    if !secrets.0.contains_key(name) {
        return ServerCertFacts::Missing;
    }
    let value = |key| secrets.value(name, key);
    read::public(value(CERTIFICATE), value(KEY), &relay.hostname)
}

/// Writes the changed Secrets. The CA goes first, because certificates are useless if the CA that
/// signed them is lost.
async fn write(
    context: &Context,
    cluster: &RelayCluster,
    valid: &ValidCluster,
    secrets: &Secrets,
    draft: Draft<'_>,
) -> Result<(), Failure> {
    let made = draft.made().to_vec();
    for (name, wanted) in draft.secrets(valid) {
        put(context, valid, secrets.0.get(&name), &wanted).await?;
    }
    for (kind, _) in &made {
        context.metrics.certificate(kind);
    }
    if !made.is_empty() {
        let all: Vec<&str> = made.iter().map(|(_, what)| what.as_str()).collect();
        let note = all.join(", ");
        context.events.completed(cluster, "IssueCertificates", "CertificatesIssued", note).await;
    }
    Ok(())
}

/// Creates a Secret, or replaces the `old` one if that is ours and differs.
async fn put(context: &Context, valid: &ValidCluster, old: Option<&Secret>, wanted: &Secret) -> Result<(), Failure> {
    let api: Api<Secret> = Api::namespaced(context.client.clone(), valid.names().namespace());
    let post = PostParams { field_manager: Some(crate::events::CONTROLLER.to_owned()), ..PostParams::default() };
    let name = wanted.name_any();
    let written = match old {
        Some(old) if draft::is_same(old, wanted) => return Ok(()),
        Some(old) if !old.labels().contains_key(names::CLUSTER_LABEL) => {
            let cluster = valid.names().cluster().to_owned();
            return Err(Failure::NameTaken { kind: "Secret".to_owned(), name, cluster });
        }
        Some(_) => api.replace(&name, &post, wanted).await,
        None => api.create(&post, wanted).await,
    };
    written.map(drop).map_err(Failure::api(format!("write Secret {name}")))
}
