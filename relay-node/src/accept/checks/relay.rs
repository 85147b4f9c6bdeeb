//! Relay control: who may send what to whom (INV-3). The policy decides, and expands aliases.
use super::check::{Check, Context};
use crate::{
    accept::{Client, Refused, envelope::Recipient},
    metrics::Refusal,
};
use sealane_policy::{AcceptedRecipient, ListenerRole, PolicySnapshot};
use sealane_runtime::world;
use sealane_types::{Mailbox, Reply, ReversePath};
use sealane_wire::v1;

const UNVERIFIED_PROVIDER: &str =
    "Relaying deferred: your client certificate is expired, or its root is not trusted here";

#[derive(Debug, Default)]
pub(super) struct Relay;

impl Check for Relay {
    async fn mail(&mut self, cx: Context<'_>) -> Result<(), Refused> {
        let policy = &cx.envelope.policy;
        let client = &cx.envelope.client;
        // The policy may have removed the client's network from its submitter since the client
        // connected.
        let is_current =
            |name: &&str| !client.by_network || client.ip().and_then(|ip| policy.submitters().at(ip)) == Some(*name);
        let submitter = client.submitter.as_deref().filter(is_current);
        if let Some(name) = submitter {
            let admitted = policy.submitters().admit(ListenerRole::of(client.listener), name);
            admitted.map_err(refused_sender)?;
        }
        sender(policy, client.role(), submitter, &cx.envelope.reverse_path)
    }

    async fn rcpt(&mut self, cx: Context<'_>, to: &mut Recipient) -> Result<(), Refused> {
        let policy = &cx.envelope.policy;
        let client = &cx.envelope.client;
        // From here on, every rule sees the recipient for whom a reply address stands.
        if cx.envelope.trusts_header()
            && let Some(behind) = policy.behind_reply_address(&cx.envelope.reverse_path, &to.named)
        {
            to.named = behind;
            to.had_reply_address = true;
        }
        let taken = recipient(policy, client.role(), &to.named).map_err(|refused| {
            // The fault may be ours, such as a root that we lack. The provider then tries again for a day.
            match client.as_unverified_provider(policy).filter(|_| policy.is_provisional(&to.named)) {
                Some(_) => Refused::new(Refusal::Recipient, 451, (4, 7, 5), UNVERIFIED_PROVIDER),
                None => refused,
            }
        })?;
        to.named = taken.named;
        to.mailboxes = taken.mailboxes;
        Ok(())
    }
}

/// Checks whether the policy admits the sender of a MAIL command.
fn sender(
    policy: &PolicySnapshot,
    role: ListenerRole,
    submitter: Option<&str>,
    path: &ReversePath,
) -> Result<(), Refused> {
    let admitted = policy.admit_sender(role, submitter, path);
    admitted.map_err(refused_sender)
}

fn refused_sender(reply: Reply) -> Refused {
    let why = Refusal::Sender;
    Refused { reply, why }
}

/// Checks whether the policy admits the recipient of a RCPT command, and returns the mailboxes to
/// deliver to.
fn recipient(policy: &PolicySnapshot, role: ListenerRole, mailbox: &Mailbox) -> Result<AcceptedRecipient, Refused> {
    let admitted = policy.admit_recipient(role, mailbox, world::now_ms());
    admitted.map_err(|reply| Refused { reply, why: Refusal::Recipient })
}

/// Returns the name of the policy document that admitted the message, for its entry record.
pub(crate) fn rule(policy: &PolicySnapshot, client: &Client, first: &Mailbox) -> String {
    if let Some(session) = &client.pickup {
        return format!("pick-up answer {}", session.tx);
    }
    match &client.submitter {
        None => policy.domains().key_of(first),
        Some(name) => v1::EntryRecord::submitter_rule(name, client.by_network),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_wire::v1::{self, document::Kind};

    fn policy() -> PolicySnapshot {
        let alias = |local: &str, mailboxes: Vec<String>| v1::Alias { local_part: local.into(), mailboxes };
        let many = (0..1001).map(|n| format!("u{n}@own.example")).collect();
        let aliases = vec![alias("postmaster", vec!["ann@own.example".into()]), alias("many", many)];
        let documents = vec![
            v1::Document {
                kind: Some(Kind::Domain(v1::DomainDocument {
                    name: "any.example".into(),
                    aliases,
                    ..Default::default()
                })),
            },
            v1::Document {
                kind: Some(Kind::Domain(v1::DomainDocument {
                    name: "served.example".into(),
                    recipients: vec!["bob".into()],
                    ..Default::default()
                })),
            },
            v1::Document {
                kind: Some(Kind::Submitter(v1::SubmitterDocument {
                    name: "alice".into(),
                    password_verifier: sealane_policy::hash_password("p", &[1; 16]).unwrap(),
                    senders: vec!["alice@own.example".into()],
                    ..Default::default()
                })),
            },
        ];
        PolicySnapshot::from_wire(&v1::PolicySet { revision: 1, documents }).unwrap()
    }

    #[test]
    fn mx_takes_mail_for_served_recipients_only() {
        let p = policy();
        for (to, code) in [
            ("bob@served.example", None),
            ("postmaster@served.example", None),
            ("postmaster", None),
            ("eve@served.example", Some((550, "5.1.1"))),
            ("x@elsewhere.example", Some((550, "5.7.1"))),
            ("x%elsewhere.example@served.example", Some((550, "5.1.1"))),
            ("x@any.example", None),
            ("x%elsewhere.example@any.example", Some((550, "5.7.1"))),
            ("many@any.example", Some((550, "5.2.4"))),
        ] {
            let got = recipient(&p, ListenerRole::Mx, &Mailbox::parse(to).unwrap());
            let got = got.err().map(|r| (r.reply.code, r.reply.enhanced.unwrap().to_string()));
            assert_eq!(got, code.map(|(c, e): (u16, &str)| (c, e.to_owned())), "{to}");
        }
    }

    #[test]
    fn on_every_listener_an_alias_is_replaced() {
        for listener in [ListenerRole::Mx, ListenerRole::Submission] {
            for to in ["postmaster", "PostMaster@any.example"] {
                let taken = recipient(&policy(), listener, &Mailbox::parse(to).unwrap()).unwrap();
                assert_eq!(taken.mailboxes, [Mailbox::parse("ann@own.example").unwrap()]);
                assert!(taken.named.to_string().ends_with("aster@any.example"));
            }
        }
    }

    #[test]
    fn submitters_send_only_as_themselves_but_to_anyone() {
        let p = policy();
        let path = |s| ReversePath::parse(s).unwrap();
        assert!(sender(&p, ListenerRole::Submission, Some("alice"), &path("alice@own.example")).is_ok());
        assert!(sender(&p, ListenerRole::Submission, Some("alice"), &path("")).is_ok());
        assert!(sender(&p, ListenerRole::Submission, Some("alice"), &path("bob@own.example")).is_err());
        assert!(sender(&p, ListenerRole::Submission, None, &path("alice@own.example")).is_err());
        assert!(sender(&p, ListenerRole::Mx, None, &path("anyone@served.example")).is_ok());
        assert!(recipient(&p, ListenerRole::Submission, &Mailbox::parse("x@elsewhere.example").unwrap()).is_ok());
    }
}
