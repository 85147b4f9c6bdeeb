//! Warnings about policy that is valid but probably a mistake.
use crate::{
    access, directory, document_key, domain, flow,
    secrets::logins::route,
    snapshot::PolicySnapshot,
    submitter::{senders, tenant},
};
use sealane_records::v1::{self, document::Kind, tls_requirement::Level};
use sealane_types::Mailbox;

/// Returns the warnings for a set of documents, in document order.
pub fn hints(documents: &[v1::Document]) -> Vec<String> {
    let Ok(policy) = PolicySnapshot::new(0, documents.iter().cloned()) else {
        return Vec::new();
    };
    let hint = |d| {
        let key = document_key(d);
        about(d, &policy).into_iter().map(move |h| format!("{key}: {h}"))
    };
    documents.iter().flat_map(hint).collect()
}

fn about(document: &v1::Document, policy: &PolicySnapshot) -> Vec<String> {
    let mut out = match &document.kind {
        Some(Kind::Domain(d)) => domain::hints(d, policy),
        Some(Kind::Submitter(s)) => [senders::hints(s, policy), tenant::hints(s, policy)].concat(),
        Some(Kind::Protection(p)) => crate::protection::hints(p, policy),
        _ => Vec::new(),
    };
    out.extend(directory::hints(document, policy));
    out.extend(super::unmatched::hints(document, policy));
    let name = match &document.kind {
        Some(Kind::Domain(d)) => {
            for alias in &d.aliases {
                let lost = |m: &&String| {
                    let mailbox = Mailbox::parse(m);
                    mailbox.is_ok_and(|m| {
                        m.domain().is_some_and(|d| policy.domains().serves(d)) && policy.domains().accepts(&m).is_err()
                    })
                };
                for mailbox in alias.mailboxes.iter().filter(lost) {
                    out.push(format!(
                        "aliases: {}: {mailbox} is in no `recipients`: does the mailbox exist?",
                        alias.local_part
                    ));
                }
            }
            Some(d.name.as_str())
        }
        Some(Kind::Submitter(s)) if s.senders.iter().any(|s| s == "*") => {
            if !s.networks.is_empty() {
                out.push("senders: everybody in these networks can send as anybody: name the addresses".to_owned());
            }
            if senders::is_strict(s) {
                out.push("from: strict allows every author, because senders has \"*\": name the addresses".to_owned());
            }
            None
        }
        Some(Kind::Destination(d)) => Some(d.name.trim_start_matches('.')),
        Some(Kind::Access(a)) => {
            out.extend(access::hints(a, policy));
            None
        }
        Some(Kind::Content(c)) if c.signed_inside && policy.decrypting().next().is_none() => {
            out.push(
                "signedInside: no served domain has a Protection document with decrypt: true, so only \
                 the outer signature is checked"
                    .to_owned(),
            );
            None
        }
        Some(Kind::Flow(f)) => {
            out.extend(flow::hints(f, policy));
            None
        }
        _ => None,
    };
    let is_lmtp = |entry: &v1::Route| entry.lmtp || !entry.socket.is_empty();
    if route(document).is_some_and(|r| r.entries().any(is_lmtp))
        && let Some((_, name)) = document_key(document).split_once('/')
        && policy.destinations().sends_utf8_header(name).is_none()
    {
        out.push(
            "route: if the LMTP server lacks SMTPUTF8, as Dovecot 2.3 does, mail with a UTF-8 header \
             can bounce: write utf8Header: send in a Destination"
                .to_owned(),
        );
    }
    let has_login = route(document).is_some_and(|r| r.logins().next().is_some());
    if has_login
        && let Some(name) = name
        && policy.destination(name).tls.level() == Level::Encrypt
    {
        out.push(
            "route.login: with tls.level encrypt any server that answers gets the password: write secure".to_owned(),
        );
    }
    out
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn only_likely_mistakes_get_a_warning() {
        let (documents, _) = crate::parse_with_passwords(
            "kind: Domain\nname: a.example\nrecipients: [ann]\n\
             aliases: { x: [ann@a.example, bob@a.example, c@b.example] }\n---\nkind: Submitter\nname: all\n\
             networks: [10.0.0.0/8]\nsenders: ['*']\n---\nkind: Submitter\nname: app\npassword: p\nsenders: ['*']\n\
             ---\nkind: Destination\nname: '*'\nroute: { host: b.example, login: { username: u, password: p } }\n\
             tls: { level: encrypt }\n---\nkind: Destination\nname: c.example\n\
             route: { host: b.example, login: { username: u, password: p } }\ntls: { level: secure }\n",
            "t",
        )
        .unwrap();
        let hints = hints(&documents);
        assert_eq!(hints.len(), 3, "{hints:?}");
        for (hint, start) in hints.iter().zip([
            "Domain/a.example: aliases: x: bob@a.example is in no",
            "Submitter/all: senders: everybody",
            "Destination/*: route.login: with tls.level encrypt",
        ]) {
            assert!(hint.starts_with(start), "{hint}");
        }
    }
}
