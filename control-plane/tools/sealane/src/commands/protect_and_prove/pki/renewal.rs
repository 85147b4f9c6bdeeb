//! `sealane pki renew`: one run of the timer that renews what `setup` and `join` have issued.
//!
//! ```text
//!  any machine                    the cluster                   the machine with the CA
//!  new key, signed request ──►    keeps it             ──►      verifies it, decides, issues
//!  installs both           ◄──    keeps the answer     ◄──
//! ```
//!
//! Each step goes on if an earlier one fails. A run may be killed at any point.
mod authority;
mod decision;
mod key_pair;
mod self_issued;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use super::CertificateAuthority;
use crate::{
    Connection, Output,
    commands::{
        operate::doctor::processes::connect_address,
        start::setup::{CA, CONFIG, PKI, RELAY_CONFIG, machine, notices},
    },
    local_config::{self, ControlPlaneConfig, RelayConfig},
    output::{date, now_ms, print},
};
use anyhow::{Context, anyhow, bail, ensure};
use authority::Authority;
use key_pair::KeyPairFiles;
use sealane_runtime::identity::IdentityConfig;
use sealane_wire::{
    IDENTITY_DAYS,
    v1::{self, observation::About, pki_client::PkiClient},
};
use serde_json::json;
use std::{fs::File, path::Path, time::Duration};

pub(crate) use self_issued::is_same_ca;

/// A time before this release, in Unix milliseconds. A clock that shows less has been reset, and would date everything anew.
const EARLIEST_MS: u64 = 1_767_225_600_000;
/// How often the cluster is tried after an extension, while its nodes load the new files.
const RELOAD_ATTEMPTS: u32 = 15;
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// What a run has done.
#[derive(Debug, Default)]
pub(crate) struct Report {
    renewed: Vec<String>,
    waiting: Vec<String>,
    failures: Vec<anyhow::Error>,
}

impl Report {
    /// Notes the result of an attempt to renew `what`: whether it has been renewed, or why that has failed.
    fn note(&mut self, what: impl std::fmt::Display, result: anyhow::Result<bool>) {
        match result {
            Ok(is_renewed) => self.renewed.extend(is_renewed.then(|| what.to_string())),
            Err(error) => self.failures.push(error.context(what.to_string())),
        }
    }

    pub(crate) fn text(&self) -> String {
        let renewed = self.renewed.iter().map(|what| format!("{what}  renewed\n"));
        let waiting = self.waiting.iter().map(|what| format!("{what}  waits for the machine with the CA\n"));
        renewed.chain(waiting).collect()
    }

    /// Prints the failures, and fails if there are any.
    pub(crate) fn finish(&self) -> anyhow::Result<()> {
        self.failures.iter().for_each(|failure| eprintln!("sealane: {failure:#}"));
        ensure!(
            self.failures.is_empty(),
            "not everything is renewed. The timer tries again, and docs/renewal.md says what else to do"
        );
        Ok(())
    }
}

/// The identities of this machine, and its way to the cluster.
struct Machine {
    name: String,
    /// Those of the nodes come first.
    identities: Vec<IdentityConfig>,
    control: Vec<String>,
}

impl Machine {
    fn new(control: Option<&ControlPlaneConfig>, relay: Option<&RelayConfig>) -> Self {
        let of_nodes = control.map(|node| node.identity.clone()).into_iter().chain(relay.map(|r| r.identity.clone()));
        let of_root = [notices::IDENTITY.to_owned(), format!("{PKI}/admin")].map(|stem| identity_at(&stem));
        let own_node = control.and_then(|node| node.listen).map(|address| connect_address(address).to_string());
        let mut addresses = Vec::from_iter(own_node);
        addresses.extend(relay.iter().flat_map(|relay| relay.control_plane.clone()));
        addresses.dedup();
        Self {
            name: control.and_then(|node| node.name.clone()).or(relay.map(|r| r.hostname.clone())).unwrap_or_default(),
            identities: of_nodes.chain(of_root.into_iter().filter(|files| files.certificate.exists())).collect(),
            control: addresses,
        }
    }

    fn connection(&self, identity: &IdentityConfig) -> Connection {
        Connection {
            control: self.control.clone(),
            cert: Some(identity.certificate.clone()),
            key: Some(identity.key.clone()),
            ca: Some(identity.ca.clone()),
            ..Connection::default()
        }
    }

    /// Leaves a request in the cluster, and returns its answer so far. Either node's identity may carry it.
    async fn ask(&self, request: &v1::RenewalRequest) -> anyhow::Result<v1::Renewal> {
        let mut failure = None;
        for carrier in self.identities.iter().take(2) {
            let connection = self.connection(carrier);
            let reply = connection.first(|c| async move { PkiClient::new(c).request_renewal(request.clone()).await });
            let reply = reply.await;
            connection.remember_revoked_nodes();
            match reply {
                Ok(renewal) => return Ok(renewal),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure.unwrap_or_else(|| anyhow!("this machine has no node")))
    }
}

fn identity_at(stem: &str) -> IdentityConfig {
    IdentityConfig { certificate: format!("{stem}.crt").into(), key: format!("{stem}.key").into(), ca: CA.into() }
}

pub(crate) async fn run(output: Output) -> anyhow::Result<()> {
    let report = renew().await?;
    let text = if report.text().is_empty() { "nothing was renewed".to_owned() } else { report.text() };
    print(output, &json!({ "renewed": report.renewed, "waiting": report.waiting }), || text);
    report.finish()
}

pub(crate) async fn renew() -> anyhow::Result<Report> {
    ensure!(machine::is_root() || machine::owns(CONFIG), "run this as root: it writes to /etc/sealane");
    ensure!(now_ms() > EARLIEST_MS, "this machine's clock shows {}: correct it first", date(now_ms()));
    let folder =
        File::open("/etc/sealane").context("/etc/sealane: run this on a machine from sealane setup or join")?;
    folder.lock()?;
    let mut report = Report::default();
    let control: Option<ControlPlaneConfig> = configuration(CONFIG, &mut report);
    let relay: Option<RelayConfig> = configuration(RELAY_CONFIG, &mut report);
    let machine = Machine::new(control.as_ref(), relay.as_ref());
    for files in relay.iter().flat_map(|relay| relay.certificate.all()) {
        report.note(files.certificate.display(), self_issued::renew_public(&files.certificate, &files.key));
    }
    let mut pairs = Vec::new();
    for identity in &machine.identities {
        match KeyPairFiles::open(identity) {
            Ok(pair) => pairs.push(pair),
            Err(error) => report.failures.push(error),
        }
    }
    if Path::new(PKI).join("ca.key").exists() {
        report.note(format!("{PKI}/ca.crt"), self_issued::renew_ca(Path::new(PKI)));
        let done = Box::pin(with_ca(&machine, &pairs, &mut report)).await;
        report.failures.extend(done.err());
    } else {
        for pair in &pairs {
            let done = Box::pin(through_cluster(&machine, pair, &mut report.waiting)).await;
            report.note(pair, done);
        }
    }
    Ok(report)
}

fn configuration<T: serde::de::DeserializeOwned>(path: &str, report: &mut Report) -> Option<T> {
    let path = Some(Path::new(path)).filter(|path| path.exists())?;
    local_config::read(path).map_err(|error| report.failures.push(error)).ok()
}

/// Asks for the renewal of `pair` if that is due, and installs the answer if there is one.
async fn through_cluster(machine: &Machine, pair: &KeyPairFiles, waiting: &mut Vec<String>) -> anyhow::Result<bool> {
    let Some(request) = pair.request_if_due(now_ms())? else {
        return Ok(false);
    };
    if pair.present()?.validity.not_after_ms <= now_ms() {
        let name = machine.name.trim_start_matches("control-plane-");
        bail!("it has expired. On the machine with the CA, run: sealane node invite {name} --renew");
    }
    let renewal = machine.ask(&request).await?;
    if renewal.certificate.is_empty() && renewal.refusal.is_empty() {
        waiting.push(pair.to_string());
        return Ok(false);
    }
    pair.install(&renewal, now_ms()).map(|()| true)
}

/// Renews the identities of the machine that has the CA, and answers the others.
async fn with_ca(machine: &Machine, pairs: &[KeyPairFiles], report: &mut Report) -> anyhow::Result<()> {
    let ca = CertificateAuthority::read(Path::new(PKI))?;
    for pair in pairs {
        report.note(pair.ca.display(), self_issued::adopt_ca(&pair.ca, &authority::certificate(&ca)?, now_ms()));
    }
    let connection = machine.connection(&identity_at(&format!("{PKI}/admin")));
    let attend = || {
        let request = v1::AttendRenewalsRequest { machine: machine.name.clone() };
        connection.first(move |c| {
            let request = request.clone();
            async move { PkiClient::new(c).attend_renewals(request).await }
        })
    };
    let mut state = attend().await;
    if state.is_err() {
        let before = report.renewed.len();
        for pair in pairs {
            report.note(format!("{pair} (the same key, for the time being)"), authority::extend(&ca, pair, now_ms()));
        }
        for _ in 0..RELOAD_ATTEMPTS {
            if state.is_ok() || report.renewed.len() == before {
                break;
            }
            tokio::time::sleep(RETRY_DELAY).await;
            state = attend().await;
        }
    }
    connection.remember_revoked_nodes();
    let mut state = state.context("the CA waits, because it cannot check revocations and members")?;
    let mut asked = std::mem::take(&mut state.renewals);
    let authority = Authority { ca, state, now_ms: now_ms() };
    // This machine's answers are stored too, so that a second key for one of its names is noticed.
    let mut answers = Vec::new();
    for pair in pairs {
        let done = pair.request_if_due(authority.now_ms).and_then(|request| {
            let Some(request) = request else { return Ok(false) };
            let (name, renewal) = authority.answer_own(request, &pair.present()?)?;
            asked.remove(&name);
            pair.install(&renewal, authority.now_ms)?;
            answers.push((name, renewal));
            Ok(true)
        });
        report.note(pair, done);
    }
    for (name, renewal) in asked {
        let Some(answer) = authority.answer(&renewal) else { continue };
        let identity = answer.present.clone().unwrap_or_default().identity;
        report.note(sealane_types::sanitize(identity.as_bytes(), 200), Ok(!answer.certificate.is_empty()));
        answers.push((name, answer));
    }
    let cluster = connection.entries()?;
    for (name, answer) in answers {
        cluster.put_observation(v1::Observation::new(&name, About::Renewal(answer)), None).await?;
    }
    Ok(())
}

/// Whether an identity with this validity is to be renewed.
fn is_due(validity: &v1::Validity, now_ms: u64) -> bool {
    validity.is_due(IDENTITY_DAYS, now_ms)
}
