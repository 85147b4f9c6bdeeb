//! Which submitter a client is without a login: by its network or, on port 25, by its certificate.
use super::Connection;
use sealane_policy::PolicySnapshot;
use sealane_smtp::server::{Event, Listener};

/// A submitter that relays on port 25. The session speaks to it as to any mail server, and does not
/// know its name.
#[derive(Debug)]
pub(super) struct MxSubmitter {
    name: String,
    /// Whether its network identified it, and not its certificate.
    by_network: bool,
}

impl Connection {
    /// Identifies the client after the TLS handshake.
    pub(super) fn identify(&mut self, policy: &PolicySnapshot) {
        let address = (!self.hidden).then_some(self.peer.ip());
        match self.listener {
            Listener::Submission | Listener::Submissions => {
                if let Some(name) = address.and_then(|address| policy.submitters().at(address)) {
                    self.announce_submitter(policy, name);
                    self.session.handle(Event::TrustedNetwork(name.to_owned()));
                }
            }
            Listener::Mx => {
                let shown = self.certificate.as_ref();
                let by_certificate = shown.and_then(|shown| policy.submitters().on_mx_with_certificate(shown));
                if let Some(name) = by_certificate.or_else(|| policy.submitters().on_mx_at(address?)) {
                    self.mx_submitter =
                        Some(MxSubmitter { name: name.to_owned(), by_network: by_certificate.is_none() });
                    self.announce_submitter(policy, name);
                }
            }
            Listener::SmtpsRelay | Listener::Https => {}
        }
    }

    /// Tells the session how to read the addresses of the submitter `name`.
    pub(super) fn announce_submitter(&mut self, policy: &PolicySnapshot, name: &str) {
        let default_domain = policy.submitters().default_domain(name).cloned();
        let replaces_bare_host = policy.submitters().replaces_bare_host(name);
        self.session.handle(Event::Submitter { default_domain, replaces_bare_host });
    }
}

impl MxSubmitter {
    /// Returns its name, and whether its network identified it.
    pub(super) fn identity(&self) -> (Option<&str>, bool) {
        (Some(&self.name), self.by_network)
    }
}
