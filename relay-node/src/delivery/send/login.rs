//! Authentication at the hosts of static routes: backoff after rejected credentials, the replies that
//! refuse the relay itself, and error messages for the operator.
use crate::{
    queue::lease::{HopFailure, Lease, OutcomeKind, RecipientOutcome},
    resolve::Hop,
};
use sealane_policy::PolicySnapshot;
use sealane_types::{Reply, classifier::Credential};
use sealane_wire::v1;
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// The pause before rejected credentials are tried again. Without it every message on the route
/// would try them, and many hosts lock an account after a few wrong passwords.
const LOGIN_BACKOFF: Duration = Duration::from_secs(60);

/// The recently rejected credentials per host, each with the time of its last try and the failure.
#[derive(Debug, Default)]
pub(crate) struct RefusedLogins(Mutex<HashMap<Account, (Instant, HopFailure)>>);

type Account = (String, Arc<v1::RouteLogin>);

fn account(hop: &Hop) -> Option<Account> {
    Some((hop.host.clone(), hop.login.clone()?))
}

impl RefusedLogins {
    fn lock(&self) -> MutexGuard<'_, HashMap<Account, (Instant, HopFailure)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached failure if this hop's credentials were rejected within the last
    /// `LOGIN_BACKOFF`. After that, one caller gets `None` and may try them again.
    pub(crate) fn refusal(&self, hop: &Hop) -> Option<HopFailure> {
        let account = account(hop)?;
        let mut refused = self.lock();
        let (tried, why) = refused.get_mut(&account)?;
        if tried.elapsed() < LOGIN_BACKOFF {
            return Some(why.clone());
        }
        *tried = Instant::now();
        None
    }

    /// Records that the hop rejected our credentials.
    pub(crate) fn refused(&self, hop: &Hop, why: &HopFailure) {
        let Some(account) = account(hop) else { return };
        // If another entry of the route delivers the mail, nothing else shows this.
        tracing::warn!(remote = why.remote, reply = %why.reply, "login at the next hop failed");
        let mut refused = self.lock();
        // Drop stale entries, for credentials that are no longer being tried.
        refused.retain(|_, (tried, _)| tried.elapsed() < 2 * LOGIN_BACKOFF);
        refused.insert(account, (Instant::now(), why.clone()));
    }

    /// Ends the pause of all rejected credentials. Each is tried by one caller first, so that
    /// credentials that are still wrong do not get the account locked.
    pub(crate) fn end_backoff(&self) {
        for (tried, _) in self.lock().values_mut() {
            *tried = tried.checked_sub(LOGIN_BACKOFF).unwrap_or(*tried);
        }
    }

    /// Records that the hop accepted our credentials.
    pub(crate) fn taken(&self, hop: &Hop) {
        if let Some(account) = account(hop) {
            self.lock().remove(&account);
        }
    }
}

/// Defers the recipients whose reply refuses this relay's certificate or login, because neither they nor the message
/// are at fault.
pub(crate) fn defer_if_relay_is_refused(outcomes: &mut [RecipientOutcome]) {
    let is_refusal =
        |o: &&mut RecipientOutcome| o.kind != OutcomeKind::Delivered && Credential::refused_by(&o.reply).is_some();
    for outcome in outcomes.iter_mut().filter(is_refusal) {
        outcome.kind = OutcomeKind::Deferred;
        outcome.login_caused = true;
    }
}

/// Rewrites the replies of authentication failures, so that they tell the operator which policy
/// field to fix and then quote the server.
pub(crate) fn explain(outcomes: &mut [RecipientOutcome], policy: &PolicySnapshot, lease: &Lease) {
    let mut of_login = outcomes.iter_mut().filter(|o| o.login_caused).peekable();
    let Some(first) = of_login.peek() else {
        return;
    };
    let domain = lease.envelope.destination.as_str();
    let (document, destination) = match lease.envelope.route_of(first.number) {
        Some(route) => {
            (Some(format!("Flow rule {}", route.rule)), policy.flow_destination(domain, route).unwrap_or_default())
        }
        None => (policy.route_document(domain), policy.destination(domain)),
    };
    // If there is no such document, the route has been removed since the attempt began.
    let Some(document) = document else {
        return;
    };
    let has_login = |host: &str| {
        let mut routes = destination.entries().flat_map(|entry| &entry.route);
        let is_at = |r: &v1::Route| r.host.trim_end_matches('.').eq_ignore_ascii_case(host);
        routes.any(|r| r.login.is_some() && (destination.fallbacks.is_empty() || is_at(r)))
    };
    for outcome in of_login {
        let host = outcome.remote.split(' ').next().unwrap_or_default();
        let reply = &outcome.reply;
        let text = if reply.code == 0 {
            // There was no common mechanism or no access token, so the host never saw any
            // credentials.
            format!("cannot log in at {host}: {}", reply.text)
        } else if Credential::refused_by(reply) == Some(Credential::Certificate) {
            format!(
                "{host} does not recognise our certificate or address: correct its connector, or \
                 route.clientCertificate in {document}; it said: {reply}"
            )
        } else if has_login(host) {
            format!("{host} does not take our login: correct route.login in {document}; it said: {reply}")
        } else {
            format!("{host} wants a login: set route.login in {document}; it said: {reply}")
        };
        outcome.reply = Reply::new(0, (4, 7, 0), text);
    }
}
