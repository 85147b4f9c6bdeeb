//! The latest attempt to open a session with each entry of a route, until the [route watch](crate::delivery::routes) has
//! taken it to the control plane.
use crate::{
    delivery::send::{connect::Requirement, connection::Connection},
    queue::lease::{Envelope, HopFailure, OutcomeKind},
};
use sealane_policy::{Destination, PolicySnapshot, route_name};
use sealane_runtime::world;
use sealane_types::{DAY_MS, DomainName, classifier::Credential, sanitize};
use sealane_wire::v1::{self, route_observation::Outcome};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError},
};

/// The number of other domains in a row whose MX hosts must fail, before the fault is taken to be ours.
const FAILING_DOMAINS: usize = 5;
/// Maximum length of the text of a failure, in bytes.
const MAX_FAILURE_BYTES: usize = 400;

/// The result of one attempt to open a session, or of the first transaction in it.
#[derive(Clone, Copy)]
pub(crate) enum Opening<'a> {
    Ready(&'a Connection, Option<&'a Requirement>),
    /// The entry has no host that can be tried.
    Unresolved(&'a HopFailure),
    Failed(&'a HopFailure),
    /// The server has accepted a recipient.
    Admitted(&'a Connection, Option<&'a Requirement>),
    /// The server has refused this relay's certificate or login, although it had opened the session.
    NotAdmitted(&'a HopFailure),
}

#[derive(Debug, Default)]
pub(crate) struct RouteLog(Mutex<Latest>);

#[derive(Debug, Default)]
struct Latest {
    by_name: BTreeMap<String, v1::RouteObservation>,
    /// The domains whose MX hosts have failed since those of any domain last answered.
    failing_domains: BTreeSet<DomainName>,
}

impl RouteLog {
    fn lock(&self) -> MutexGuard<'_, Latest> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes an attempt for `envelope` at one `entry` of its route.
    pub(crate) fn note(&self, policy: &PolicySnapshot, envelope: &Envelope, entry: &Destination, opening: Opening<'_>) {
        let domain = &envelope.destination;
        if entry.route.is_none() && !policy.domains().serves(domain) {
            return self.note_mx_hosts(envelope, opening);
        }
        let name = route_name(domain, entry);
        if let Some(route) = policy.watched_routes().get(&name) {
            let document = route.document.clone();
            let observation = v1::RouteObservation { document, policy_revision: policy.revision(), ..observe(opening) };
            let by_name = &mut self.lock().by_name;
            if !by_name.get(&name).is_some_and(|earlier| is_silent_on(&observation, earlier)) {
                by_name.insert(name, observation);
            }
        }
    }

    /// One stranger's dead domain says nothing about us. Several in a row do, as when port 25 is blocked.
    fn note_mx_hosts(&self, envelope: &Envelope, opening: Opening<'_>) {
        let mut latest = self.lock();
        let observation = match opening {
            Opening::Ready(..) | Opening::Admitted(..) => {
                latest.failing_domains.clear();
                v1::RouteObservation { outcome: Outcome::Ready.into(), tried_ms: world::now_ms(), ..Default::default() }
            }
            Opening::Unresolved(failure) | Opening::Failed(failure) | Opening::NotAdmitted(failure) => {
                // Retries and bounces gather at dead domains, so only the first attempt of a submission counts.
                let is_fresh = envelope.attempt() == 1 && !envelope.submitter.is_empty();
                if is_fresh && failure.kind == OutcomeKind::Deferred && latest.failing_domains.len() < FAILING_DOMAINS {
                    latest.failing_domains.insert(envelope.destination.clone());
                }
                if latest.failing_domains.len() < FAILING_DOMAINS {
                    return;
                }
                observe(opening)
            }
        };
        latest.by_name.insert(v1::Observation::MX_HOSTS.to_owned(), observation);
    }

    /// Returns what has been noted since the last call, by the names of the routes.
    pub(crate) fn take(&self) -> BTreeMap<String, v1::RouteObservation> {
        std::mem::take(&mut self.lock().by_name)
    }
}

/// Whether `seen` is only an open session, and so says nothing of what a transaction has shown `earlier`. After a day
/// it counts, so that a route without mail does not fail for ever.
pub(crate) fn is_silent_on(seen: &v1::RouteObservation, earlier: &v1::RouteObservation) -> bool {
    let is_only_open = seen.outcome() == Outcome::Ready && !seen.is_of_transaction;
    is_only_open && earlier.is_of_transaction && seen.tried_ms.abs_diff(earlier.tried_ms) < DAY_MS
}

fn observe(opening: Opening<'_>) -> v1::RouteObservation {
    let mut observation = v1::RouteObservation { tried_ms: world::now_ms(), ..Default::default() };
    let (outcome, failure) = match opening {
        Opening::NotAdmitted(failure) => match Credential::refused_by(&failure.reply) {
            Some(Credential::Certificate) => (Outcome::ClientCertificate, Some(failure)),
            _ => (Outcome::Login, Some(failure)),
        },
        Opening::Ready(connection, requirement) | Opening::Admitted(connection, requirement) => {
            let checks = requirement.map(|requirement| requirement.decision.checks);
            observation.certificate = connection.certificate_validity();
            observation.needs_valid_certificate = checks.is_some_and(|c| c.webpki || c.secure || c.peer);
            (Outcome::Ready, None)
        }
        Opening::Unresolved(failure) | Opening::Failed(failure) if failure.tls_caused => (Outcome::Tls, Some(failure)),
        Opening::Unresolved(failure) => (Outcome::NoAddress, Some(failure)),
        Opening::Failed(failure) if failure.login_caused => (Outcome::Login, Some(failure)),
        Opening::Failed(failure) if failure.reply.code == 0 => (Outcome::Unreachable, Some(failure)),
        Opening::Failed(failure) => (Outcome::Refused, Some(failure)),
    };
    observation.set_outcome(outcome);
    observation.is_of_transaction = matches!(opening, Opening::Admitted(..) | Opening::NotAdmitted(_));
    observation.failure = failure.map(|f| sanitize(f.describe().as_bytes(), MAX_FAILURE_BYTES)).unwrap_or_default();
    observation
}
