//! Translates `check_policy_service` into hooks (SMTPD_POLICY_README).
use super::restrictions::Client;
use crate::{
    config::{Scope, endpoint},
    report::Origin,
    translate::{listeners::Listener, sockets},
    yaml::Fields,
};
use std::collections::{BTreeMap, BTreeSet};

/// The place of a restriction: the number of its list, and its position there.
pub(super) type Position = (usize, usize);

#[derive(Debug)]
pub(super) struct Delegation {
    pub(super) origin: Origin,
    pub(super) listener: &'static str,
    pub(super) position: Position,
    pub(super) client: Client,
    pub(super) hook: Fields,
}

/// The policy services that each kind of client reaches on each listener.
#[derive(Debug, Default)]
pub(crate) struct Delegations(pub(super) Vec<Delegation>);

impl Delegations {
    /// Returns a listener's hooks, in the order of its restrictions.
    pub(crate) fn hooks(&self, listener: &Listener<'_>) -> Vec<Fields> {
        let mut services: BTreeMap<Position, (&Delegation, Vec<Client>)> = BTreeMap::new();
        for one in self.0.iter().filter(|one| one.listener == listener.name) {
            let (_, clients) = services.entry(one.position).or_insert((one, Vec::new()));
            clients.push(one.client);
        }
        let lists: BTreeSet<usize> = services.keys().map(|(list, _)| *list).collect();
        let hook = |(service, clients): (&Delegation, Vec<Client>)| {
            if lists.last() != Some(&service.position.0) {
                let note = "A hook. Its OK also skips the policy services of later lists.";
                listener.scope.report.differs(&service.origin, note);
            }
            service
                .hook
                .clone()
                .with("mx", clients.contains(&Client::Unauthenticated))
                .with("submissions", clients.contains(&Client::Authenticated))
                .with("trustedClients", clients.contains(&Client::InMynetworks))
        };
        services.into_values().map(hook).collect()
    }
}

/// Returns the fields of the hook for the argument of `check_policy_service`, or why there is none.
pub(super) fn hook(scope: Scope<'_>, origin: &Origin, argument: &str) -> Result<Fields, &'static str> {
    let (address, settings) = endpoint(argument);
    let private = address.rsplit_once("private/");
    if private.is_some_and(|(_, name)| scope.postfix.service(name).is_some()) {
        return Err("Postfix itself starts this program. Run it as a service on a socket of its \
                    own, and import again. For SPF, an Access rule can test spf instead.");
    }
    let url = sockets::url(scope, address).ok_or(
        "A policy service on another machine needs TLS. Write a hook with `protocol: \
                policy` and `url: tls:HOST:PORT`.",
    )?;
    let default = scope.take("smtpd_policy_service_default_action", "onFailure of the hooks.");
    let mut source = &default.origin;
    let mut action = default.value.as_str();
    for (name, value) in settings {
        match name {
            "default_action" => (source, action) = (origin, value),
            _ => scope.report.differs(origin, "Of a service's own settings, only default_action is imported."),
        }
    }
    let accepts = action.eq_ignore_ascii_case("DUNNO");
    if !accepts && !action.is_empty() && !action.starts_with('4') {
        scope.report.differs(source, "Mail is deferred while the policy service is down.");
    }
    let differences = "A policy service is asked after all Access rules. DISCARD gives 550, \
                       FILTER, REDIRECT and BCC hold the mail, and the name of a restriction \
                       counts as a failure.";
    scope.report.differs(&Origin::built_in("policy services"), differences);
    Ok(Fields::default()
        .with("url", url)
        // Postfix waits 100 seconds, which is more than a hook may have.
        .with("timeout", "60s")
        .with("onFailure", if accepts { "accept" } else { "tempfail" }))
}
