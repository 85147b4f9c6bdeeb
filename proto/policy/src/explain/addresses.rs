//! Explains who the client is, and which field of a Domain document handles a recipient.
use super::{Source, source};
use crate::{Listener, ListenerRole, PolicySnapshot, domain::served::CATCH_ALL};
use sealane_types::Mailbox;
use std::net::IpAddr;

impl PolicySnapshot {
    /// Returns the listener that a hypothetical client connects to, unless it is `given`, and the
    /// submitter that it is there. On port 25, `user` stands for that submitter's certificate.
    pub fn identify<'a>(
        &'a self,
        given: Option<Listener>,
        user: Option<&'a str>,
        client: Option<IpAddr>,
    ) -> (Listener, Option<&'a str>) {
        let known = user.or_else(|| self.submitters().at(client?));
        let submits = known.is_some_and(|name| self.submitters().may_use(ListenerRole::Submission, name));
        let listener = given.unwrap_or(if submits { Listener::Submission } else { Listener::Mx });
        let submitter = match listener {
            Listener::Submission | Listener::Submissions => known,
            Listener::Https => user,
            Listener::Mx => known.filter(|name| self.submitters().may_use(ListenerRole::Mx, name)),
            Listener::SmtpsRelay => None,
        };
        (listener, submitter)
    }
}

/// Returns the field that replaces `named` with another address, if any.
fn redirecting_field(policy: &PolicySnapshot, named: &Mailbox) -> Option<&'static str> {
    let served = policy.domains().of(named)?;
    if served.is_srs(named) {
        return Some("srs");
    }
    served.redirect(named).map(|_| "aliasOf")
}

/// Returns the field under which the MX listener accepts `named`.
pub(super) fn accepting_field(policy: &PolicySnapshot, named: &Mailbox) -> Source {
    let alias = policy.domains().of(named).and_then(|d| d.alias(named));
    let otherwise = match alias {
        Some((CATCH_ALL, _)) => "aliases",
        _ => "recipients",
    };
    let field = redirecting_field(policy, named).unwrap_or(otherwise);
    source(policy.domains().key_of(named), field)
}

/// Returns the field under which the MX listener refuses `named`, which is in a served domain.
pub(super) fn refusing_field(policy: &PolicySnapshot, named: &Mailbox) -> Source {
    let redirected = policy.domains().redirected(named);
    let refused = Some(&*redirected).filter(|last| policy.domains().is_local(last));
    let refused = refused.unwrap_or(named);
    let field = redirecting_field(policy, refused).unwrap_or("recipients");
    source(policy.domains().key_of(refused), field)
}

/// Returns the field that leads from `named` to other mailboxes.
pub(super) fn expanding_field(policy: &PolicySnapshot, named: &Mailbox) -> Source {
    let is_alias = policy.domains().of(named).is_some_and(|domain| domain.alias(named).is_some());
    let otherwise = if is_alias || policy.domains().directory_of(named).is_none() { "aliases" } else { "recipients" };
    source(policy.domains().key_of(named), redirecting_field(policy, named).unwrap_or(otherwise))
}
