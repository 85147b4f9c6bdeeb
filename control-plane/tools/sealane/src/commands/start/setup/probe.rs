//! Tries the routes of a new site, so that its first policy gets the safe values where mail flows with them.
//!
//! Where it does not, the policy file begins with a warning. `setup` prints that, and `doctor` repeats it for as long as
//! both the warning and the weak value are there.
use super::{first_policy::documents, plan::RELAY_CONFIG};
use crate::commands::operate::doctor::configuration;
use anyhow::{Context, ensure};
use prost::Message;
use sealane_policy::PolicySnapshot;
use sealane_types::sanitize;
use sealane_wire::v1::{self, document::Kind, tls_requirement::Level};
use std::{collections::BTreeMap, io::Write, path::Path, process::Stdio};

const WARNING: &str = "# Warning: ";
/// The start of the further lines of a warning.
const CONTINUATION: &str = "#   ";
/// Maximum length of the reason for which a probe has failed, in bytes.
const MAX_ERROR_BYTES: usize = 300;

/// By domain, what its route has shown, or why it has not answered.
#[derive(Debug, Default)]
pub(super) struct Probes(BTreeMap<String, Result<v1::RouteProbeResult, String>>);

impl FromIterator<(String, Result<v1::RouteProbeResult, String>)> for Probes {
    fn from_iter<T: IntoIterator<Item = (String, Result<v1::RouteProbeResult, String>)>>(all: T) -> Self {
        Self(all.into_iter().collect())
    }
}

/// Returns each Domain whose route is one server of the site's own.
fn routed(policy: &[v1::Document]) -> impl Iterator<Item = (&v1::DomainDocument, &v1::Route)> {
    policy.iter().filter_map(|document| {
        let Some(Kind::Domain(domain)) = &document.kind else { return None };
        let route = domain.route.as_ref().filter(|route| route.entries().count() == 1 && !route.to_tenant)?;
        let is_server = !route.host.is_empty() || !route.socket.is_empty();
        (is_server && !domain.name.starts_with('.')).then_some((domain, route))
    })
}

/// Runs `relay-node --probe-route`, which has the account, the resolver and the trusted CAs of this machine's relay.
fn probe(request: &v1::RouteProbe) -> anyhow::Result<v1::RouteProbeResult> {
    let mut command = configuration::command(configuration::RELAY_NODE, Path::new(RELAY_CONFIG));
    command.arg("--probe-route").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context("starting relay-node")?;
    // A program that has refused its configuration reads nothing, and says why below.
    drop(child.stdin.take().context("no standard input")?.write_all(&request.encode_to_vec()));
    let output = child.wait_with_output()?;
    let error = sanitize(output.stderr.trim_ascii(), MAX_ERROR_BYTES);
    ensure!(output.status.success(), "{}", error.trim_start_matches("relay-node: "));
    Ok(v1::RouteProbeResult::decode(output.stdout.as_slice())?)
}

impl Probes {
    fn of(policy: &[v1::Document]) -> Self {
        // A server that is down makes only one probe wait.
        let mut failures: Vec<(&v1::Route, String)> = Vec::new();
        let mut all = Self::default();
        for (domain, route) in routed(policy) {
            let result = match failures.iter().find(|(failed, _)| *failed == route) {
                Some((_, why)) => Err(why.clone()),
                None => probe(&v1::RouteProbe { route: Some(route.clone()), domain: domain.name.clone() })
                    .map_err(|error| format!("{error:#}"))
                    .inspect_err(|why| failures.push((route, why.clone()))),
            };
            all.0.insert(domain.name.clone(), result);
        }
        all
    }

    pub(super) fn refuses_unknown(&self, domain: &str) -> bool {
        matches!(self.0.get(domain), Some(Ok(result)) if result.refuses_unknown)
    }

    pub(super) fn is_verified(&self, domain: &str) -> bool {
        matches!(self.0.get(domain), Some(Ok(result)) if result.is_verified)
    }

    /// Returns the comment that explains a weakness.
    fn warning(&self, weakness: &Weakness) -> String {
        let (cause, remedy) = match (weakness, self.0.get(weakness.domain())) {
            (_, None) => ("Its route was not tried".to_owned(), weakness.remedy()),
            (_, Some(Err(why))) => (format!("Its route did not answer: {why}"), weakness.remedy()),
            (Weakness::AnyRecipient(_), _) => ("Its route did not refuse an unknown address".into(), weakness.remedy()),
            (Weakness::AnyCertificate(domain), Some(Ok(result))) => (
                "The one that it has does not verify".to_owned(),
                format!(
                    "If that certificate is yours, pin it in a document of the kind Destination with the name \
                     {domain}:\n{CONTINUATION}tls: {{ level: fingerprint, pins: [\"{}\"] }}",
                    result.pin
                ),
            ),
        };
        format!("{WARNING}{}.\n{CONTINUATION}{cause}.\n{CONTINUATION}{remedy}\n", weakness.text())
    }
}

/// Returns the policy that `write` makes of the probes of its routes, with its warnings. It probes only if `may_probe`.
pub(super) fn safe_policy(write: impl Fn(&Probes) -> String, may_probe: bool) -> String {
    let probes = if may_probe { Probes::of(&documents(&write(&Probes::default()))) } else { Probes::default() };
    let text = write(&probes);
    let warnings: String = weaknesses(&documents(&text)).iter().map(|weakness| probes.warning(weakness)).collect();
    let (first_line, rest) = text.split_once('\n').unwrap_or_default();
    format!("{first_line}\n{warnings}{rest}")
}

/// Returns the warnings in the text of a policy file, without the marks of comments.
pub(super) fn warnings(policy: &str) -> Vec<String> {
    let lines = policy.lines().skip(1).take_while(|line| line.starts_with(WARNING) || line.starts_with(CONTINUATION));
    let text = lines.collect::<Vec<_>>().join("\n").replace(CONTINUATION, "  ");
    text.split(WARNING).skip(1).map(|warning| warning.trim_end().to_owned()).collect()
}

/// A value in the policy of a domain that lets its mail flow, but is not safe.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Weakness {
    AnyRecipient(String),
    AnyCertificate(String),
}

impl Weakness {
    pub(crate) fn domain(&self) -> &str {
        let (Self::AnyRecipient(domain) | Self::AnyCertificate(domain)) = self;
        domain
    }

    pub(crate) fn text(&self) -> String {
        match self {
            Self::AnyRecipient(domain) => {
                format!("{domain} accepts mail for any address, so its bounces can go to forged senders")
            }
            Self::AnyCertificate(domain) => format!("{domain} hands its mail to a server with any certificate"),
        }
    }

    pub(crate) fn remedy(&self) -> String {
        match self {
            Self::AnyRecipient(_) => {
                "List the mailboxes in recipients, or write ask once the route refuses others.".into()
            }
            Self::AnyCertificate(domain) => format!(
                "Once its certificate is valid, add a document of the kind Destination with the name {domain} and \
                 tls: {{ level: secure }}."
            ),
        }
    }
}

pub(super) fn weaknesses(policy: &[v1::Document]) -> Vec<Weakness> {
    let snapshot = PolicySnapshot::new(1, policy.to_vec()).unwrap_or_default();
    let mut all = Vec::new();
    for (domain, route) in routed(policy) {
        let has_catch_all = domain.aliases.iter().any(|alias| alias.local_part == "*");
        if domain.recipients.is_empty() && domain.directory.is_empty() && !domain.asks_next_hop && !has_catch_all {
            all.push(Weakness::AnyRecipient(domain.name.clone()));
        }
        let level = snapshot.destination(&domain.name).tls.level();
        if route.socket.is_empty() && matches!(level, Level::Unspecified | Level::Encrypt) {
            all.push(Weakness::AnyCertificate(domain.name.clone()));
        }
    }
    all
}

/// Returns the weaknesses of the cluster's `policy` of which the text of setup's `file` still warns.
pub(crate) fn still_warned_of(file: &str, policy: &[v1::Document]) -> Vec<Weakness> {
    let warnings = warnings(file);
    let mut all = if warnings.is_empty() { Vec::new() } else { weaknesses(policy) };
    all.retain(|weakness| warnings.iter().any(|warning| warning.starts_with(&weakness.text())));
    all
}
