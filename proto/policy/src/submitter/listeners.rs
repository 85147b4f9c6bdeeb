//! The field `listener` of a Submitter, with which a mail server such as Exchange relays on port 25.
use crate::{
    ListenerRole, PolicySnapshot, PresentedCertificate, Submitters,
    access::LISTENERS,
    content::{name_of, parse_keyword},
    document::{FieldError, err},
    submitter::certificates::Credentials,
    yaml::{ConversionError, words::Words, wrong},
};
use sealane_records::v1::{SubmitterDocument, access_rule::Listener};
use sealane_types::Reply;
use std::{collections::HashSet, net::IpAddr};

/// The submitters whose `listener` differs from the default.
#[derive(Debug, Clone, Default)]
pub(crate) struct SubmitterListeners {
    on_mx: HashSet<String>,
    only_on_mx: HashSet<String>,
    /// The certificates of the submitters in `on_mx`.
    credentials: Credentials,
}

impl SubmitterListeners {
    pub(crate) fn add(&mut self, submitter: &SubmitterDocument) {
        let is_tenant = submitter.tenant.is_some();
        if !has(submitter, Listener::Mx) && !is_tenant {
            return;
        }
        self.on_mx.insert(submitter.name.clone());
        if !has(submitter, Listener::Submission) || is_tenant {
            self.only_on_mx.insert(submitter.name.clone());
        }
        self.credentials.add(submitter);
    }
}

fn has(submitter: &SubmitterDocument, listener: Listener) -> bool {
    submitter.listener.contains(&listener.into())
}

/// Reads the field. The default is stored as an empty list, which older nodes understand.
pub(crate) fn stored(given: Option<Words>) -> Result<Vec<i32>, ConversionError> {
    let Some(given) = given else {
        return Ok(Vec::new());
    };
    let mut listeners = given
        .into_texts()
        .into_iter()
        .map(|word| parse_keyword("listener", &word, LISTENERS))
        .collect::<Result<Vec<_>, _>>()?;
    listeners.sort();
    listeners.dedup();
    match listeners[..] {
        [] => wrong("listener", "is empty: write submission, mx or both"),
        [Listener::Submission] => Ok(Vec::new()),
        _ => Ok(listeners.into_iter().map(i32::from).collect()),
    }
}

/// Writes the field, unless it has its default.
pub(crate) fn readable(submitter: &SubmitterDocument) -> Option<Words> {
    let names = submitter.listener().map(|l| name_of(l, LISTENERS));
    (!submitter.listener.is_empty()).then(|| names.collect())
}

pub(crate) fn check(submitter: &SubmitterDocument) -> Result<(), FieldError> {
    if submitter.listener().count() != submitter.listener.len() {
        return err("listener", "is unknown");
    }
    let is_recognisable =
        !submitter.networks.is_empty() || !submitter.certificates.is_empty() || submitter.tenant.is_some();
    if has(submitter, Listener::Mx) && !is_recognisable {
        let why = "mx needs networks or certificates, because port 25 offers no login";
        return err("listener", why);
    }
    Ok(())
}

impl Submitters {
    /// Returns the submitter that a client's certificate identifies on port 25.
    pub fn on_mx_with_certificate(&self, shown: &PresentedCertificate) -> Option<&str> {
        self.listeners().credentials.shown(shown, "")
    }

    /// Returns the submitter that a client's address identifies on port 25. As on the other ports,
    /// the most specific network decides who the client is, even if that submitter lacks `mx`.
    pub fn on_mx_at(&self, address: IpAddr) -> Option<&str> {
        let name = self.at(address);
        name.filter(|name| self.may_use(ListenerRole::Mx, name))
    }

    /// Checks that a submitter may send on the listener that it has connected to.
    pub fn admit(&self, listener: ListenerRole, name: &str) -> Result<(), Reply> {
        if self.may_use(listener, name) {
            return Ok(());
        }
        let text = "Not allowed to submit mail on this port";
        Err(Reply::new(550, (5, 7, 1), text))
    }

    pub(crate) fn may_use(&self, listener: ListenerRole, name: &str) -> bool {
        let listeners = self.listeners();
        match listener {
            ListenerRole::Mx => listeners.on_mx.contains(name),
            ListenerRole::Submission => !listeners.only_on_mx.contains(name),
        }
    }
}

impl PolicySnapshot {
    /// Whether port 25 must ask clients for certificates on account of submitters: to identify one,
    /// or for the rules that apply to their mail.
    pub fn mx_submitters_need_certificates(&self) -> bool {
        let listeners = self.submitters().listeners();
        listeners.credentials.has_certificates()
            || (!listeners.on_mx.is_empty() && self.reads_certificates(ListenerRole::Submission, crate::Listener::Mx))
    }
}
