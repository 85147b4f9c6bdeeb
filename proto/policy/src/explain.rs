//! Predicts how the policy would handle a message, and names the document and field behind each
//! decision.
mod access;
mod addresses;
mod directory;
mod flow;
mod next_hop;
mod protection;
mod providers;
mod words;

pub use flow::FlowStep;
pub use next_hop::NextHop;
pub use protection::OwedProtection;

use crate::{Decision, ListenerRole, PolicySnapshot, ReceivedMessage, yaml};
use sealane_records::v1;
use sealane_types::{DomainName, Mailbox, Reply, ReversePath};
use serde::Serialize;
use std::{borrow::Cow, fmt, net::IpAddr};

/// A hypothetical message to evaluate against the policy.
#[derive(Debug, Clone)]
pub struct Question {
    /// MAIL FROM.
    pub from: ReversePath,
    /// The address in the From field, if it is known.
    pub author: Option<Mailbox>,
    /// RCPT TO.
    pub to: Mailbox,
    /// Address of the client.
    pub client: Option<IpAddr>,
    /// The client's reverse DNS name.
    pub client_name: Option<String>,
    /// The client's EHLO argument.
    pub helo: String,
    /// The user name that the client logs in with.
    pub user: Option<String>,
    /// The listener role. `None` means submission if the client is a submitter, and MX otherwise.
    pub listener_role: Option<ListenerRole>,
}

/// A document and its field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Source {
    /// The document, as "Kind/name". Empty if the default applies.
    pub document: String,
    /// The YAML field name, or the rule name for an Access or Flow document.
    pub field: Cow<'static, str>,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.document.as_str() {
            "" => f.write_str("default"),
            document => write!(f, "{document}: {}", self.field),
        }
    }
}

/// The predicted handling of a message.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Explanation {
    /// `mx` or `submission`.
    pub listener: &'static str,
    /// The submitter that the client is identified as.
    pub submitter: Option<String>,
    /// Whether the submitter is identified by its network instead of a login.
    pub by_network: bool,
    /// The SMTP reply, if the message is refused.
    pub refused: Option<String>,
    /// The document and field that accepted or refused the message.
    pub decided_by: Source,
    /// An additional explanation, where the field alone is not enough.
    pub because: Option<&'static str>,
    /// The Access rule that accepts the message, as "document/rule".
    pub rule: Option<String>,
    /// The lookups and checks that were not performed, and that could change the result.
    pub not_asked: Vec<String>,
    /// The Content documents that the message has to meet, as "Content/name".
    pub content_rules: Vec<String>,
    /// The field that has the subject and the attachments recorded for proofs, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proof_manifest: Option<Source>,
    /// The field that makes the message bulk mail, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bulk: Option<Source>,
    /// The Flow rules that act on the message, in their order.
    pub flow: Vec<FlowStep>,
    /// The webhooks that get events about the message, as "Webhook/name".
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub webhooks: Vec<String>,
    /// One delivery for each mailbox that the recipient expands to, and for each copy.
    pub deliveries: Vec<Delivery>,
}

/// How a message would be delivered to one mailbox.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Delivery {
    /// The mailbox, after alias expansion.
    pub mailbox: String,
    /// The alias definition that led to the mailbox, if any.
    pub alias: Option<Source>,
    /// The Flow rule that sends the mailbox a copy, if it is not a recipient.
    pub copy: Option<Source>,
    /// The domain of the SRS address that replaces the envelope sender, if any.
    pub srs_domain: Option<String>,
    /// The content protection that the mailbox is owed, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protection: Option<OwedProtection>,
    /// The setting that keeps the message for pick-up if the mailbox has no key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pickup: Option<Source>,
    /// The first next hop, as in [`NextHop::address`].
    pub next_hop: Option<String>,
    /// Whether the route uses implicit TLS instead of STARTTLS.
    pub implicit_tls: bool,
    /// Whether the route uses a partner's dedicated relay port.
    pub smtps_relay: bool,
    /// The user name for logging in to the next hop.
    pub login: Option<String>,
    /// All entries of the route, in order. The fields above and `tls_level` repeat the first.
    pub next_hops: Vec<NextHop>,
    /// Where the route is configured.
    pub route: Source,
    /// The required TLS level, as spelt in `tls.level`.
    pub tls_level: &'static str,
    /// The names that the server's certificate must match, if the policy sets them.
    pub tls_names: Vec<String>,
    /// Where the TLS requirement is configured.
    pub tls: Source,
    /// The delays before the second and later attempts. The last one repeats.
    pub delays: Vec<String>,
    /// The age at which an undelivered message bounces.
    pub lifetime: String,
    /// The age at which it bounces if TLS is the cause.
    pub tls_lifetime: String,
    /// Where the retry schedule is configured.
    pub retry: Source,
    /// Maximum concurrent connections.
    pub connections: u32,
    /// Maximum messages on one connection.
    pub messages_per_connection: u32,
    /// Maximum messages per minute. `None` means no limit.
    pub messages_per_minute: Option<u32>,
    /// Maximum new connections per minute. `None` means no limit.
    pub connections_per_minute: Option<u32>,
    /// Where the limits are configured.
    pub limits: Source,
}

fn source(document: impl Into<String>, field: impl Into<Cow<'static, str>>) -> Source {
    Source {
        document: document.into(),
        field: field.into(),
    }
}

fn reply_line(reply: &Reply) -> String {
    let status = reply.enhanced.map(|e| format!("{e} ")).unwrap_or_default();
    format!("{} {status}{}", reply.code, reply.text)
}

/// Decides as a relay would that has this policy.
pub fn explain(policy: &PolicySnapshot, question: &Question) -> Explanation {
    explain_message(policy, question, &ReceivedMessage::default())
}

/// Like [`explain`], with what is known of the content, which Flow rules may read.
pub fn explain_message(
    policy: &PolicySnapshot,
    question: &Question,
    message: &ReceivedMessage,
) -> Explanation {
    let user = question.user.as_deref();
    let (port, submitter) = policy.identify(question.listener_role, user, question.client);
    let listener_role = submitter.map_or(port, |_| ListenerRole::Submission);
    let directory_login = directory::login(policy, question).filter(|_| submitter.is_some());
    let submitter = directory_login.map(|login| login.submitter).or(submitter);
    let mut out = Explanation {
        listener: match port {
            ListenerRole::Mx => "mx",
            ListenerRole::Submission => "submission",
        },
        submitter: submitter.map(str::to_owned),
        by_network: submitter.is_some() && question.user.is_none(),
        refused: None,
        decided_by: source("", ""),
        because: None,
        rule: None,
        not_asked: directory_login.iter().map(ToString::to_string).collect(),
        content_rules: Vec::new(),
        proof_manifest: None,
        bulk: None,
        flow: Vec::new(),
        webhooks: Vec::new(),
        deliveries: Vec::new(),
    };
    let refused = |out: Explanation, reply: &Reply, by, because| Explanation {
        refused: Some(reply_line(reply)),
        decided_by: by,
        because,
        ..out
    };
    if listener_role == ListenerRole::Submission {
        let Some(name) = submitter else {
            let reply = Reply::new(530, (5, 7, 0), "Authentication required");
            let why = "nobody logs in, and the client is in no submitter's network";
            return refused(out, &reply, source("", "networks"), Some(why));
        };
        let key = format!("Submitter/{name}");
        if !out.by_network && directory_login.is_none() && !policy.can_log_in(name) {
            let reply = Reply::new(535, (5, 7, 8), "Authentication credentials invalid");
            let why = "there is no such submitter with a password";
            return refused(out, &reply, source(key, "password"), Some(why));
        }
        if let Err(reply) = policy.admit_submitter(port, name) {
            return refused(out, &reply, source(key, "listener"), None);
        }
        if port == ListenerRole::Mx {
            out.because = Some("its mail counts as a submission");
        }
        let is_forwarded = policy.is_forwarded(name, &question.from);
        out.decided_by = source(key, if is_forwarded { "forwards" } else { "senders" });
        if let Err(reply) = policy.admit_sender(listener_role, submitter, &question.from) {
            let by = out.decided_by.clone();
            return refused(out, &reply, by, None);
        }
        if policy.deduplicates(name) {
            let by = source(format!("Submitter/{name}"), "deduplicate");
            (out.not_asked).push(format!("whether the message was sent before, for {by}"));
        }
        if let Some(quota) = policy.quota(name) {
            let by = source(format!("Submitter/{name}"), "quota");
            let unknown = format!("the queue, for {by} of {quota}");
            out.not_asked.push(unknown);
        }
    }
    match policy.admit_unverified(listener_role, &question.to) {
        Err(reply) => {
            let (by, because) = policy.refusal_source(&question.to);
            refused(out, &reply, by, because)
        }
        Ok(taken) => {
            if listener_role == ListenerRole::Mx {
                out.decided_by = addresses::accepting_field(policy, &taken.named);
            }
            let facts = access::facts(question, listener_role, submitter, &taken.named);
            let (ruling, not_asked) = access::ask(policy, question, &facts);
            out.not_asked.extend(not_asked);
            out.not_asked
                .extend(directory::recipients(policy, &taken.mailboxes));
            if policy.is_srs(&taken.named) {
                (out.not_asked).push("the hash and the age of the SRS address".to_owned());
            }
            let redirected = policy.redirected(&taken.named);
            if listener_role == ListenerRole::Mx && policy.asks_next_hop(&redirected) {
                let by = source(policy.domain_key_of(&redirected), "recipients");
                out.not_asked.push(format!("the next hop, for {by}"));
            }
            if let Some(ruling) = ruling {
                if let Decision::Refuse(reply) = ruling.decision {
                    let (document, rule) = ruling.rule.split_once('/').unwrap_or_default();
                    let by = source(format!("Access/{document}"), rule.to_owned());
                    return refused(out, &reply, by, None);
                }
                out.rule = Some(ruling.rule);
            }
            if let Some(name) = submitter.filter(|name| policy.suppresses(name)) {
                let by = source(format!("Submitter/{name}"), "suppress");
                out.not_asked
                    .push(format!("the suppression list, for {by}"));
            }
            if let Some(name) = submitter.filter(|name| policy.checks_authors(name)) {
                let by = source(format!("Submitter/{name}"), "from");
                let author = question.author.as_ref();
                match author.map(|author| policy.admit_author(name, "From", author)) {
                    None => out.not_asked.push(format!("the From field, for {by}")),
                    Some(Err(reply)) => return refused(out, &reply, by, None),
                    Some(Ok(())) => {}
                }
            }
            let rules = policy.content_rules(&question.from, &taken.named);
            let rules = rules.map(|rule| format!("Content/{}", rule.document().name));
            out.content_rules = rules.collect();
            let sender = question.from.mailbox().into_iter();
            let mut parties = sender.chain([&taken.named]).chain(&taken.mailboxes);
            let keeper = parties.find(|mailbox| policy.keeps_manifest(mailbox));
            out.proof_manifest = keeper.map(|m| source(policy.domain_key_of(m), "proofManifest"));
            let ways = taken.mailboxes.iter().map(|mailbox| {
                let alias = || addresses::expanding_field(policy, &taken.named);
                policy.way(mailbox, (*mailbox != taken.named).then(alias))
            });
            out.deliveries = ways.collect();
            out.webhooks = crate::webhook::explain(policy, submitter);
            let rewrites = flow::explain(policy, question, &facts, message, &taken, &mut out);
            addresses::add_srs(policy, question, submitter, &taken, &mut out);
            providers::explain(policy, submitter, &mut out);
            if submitter.is_some() {
                protection::explain(policy, question, &taken.named, rewrites, &mut out);
            }
            out
        }
    }
}

impl PolicySnapshot {
    /// Returns the document and field that cause a recipient to be refused.
    fn refusal_source(&self, mailbox: &Mailbox) -> (Source, Option<&'static str>) {
        let Some(named) = self.qualified(mailbox) else {
            return (source("", "name"), Some("no domain is served"));
        };
        let key = self.domain_key_of(&named);
        if !named.domain().is_some_and(|d| self.serves(d)) {
            return (source(key, "name"), Some("there is no such document"));
        }
        if self.accepts(&named).is_ok() {
            return (source(key, "aliases"), None);
        }
        (addresses::refusing_field(self, &named), None)
    }

    fn way(&self, mailbox: &Mailbox, alias: Option<Source>) -> Delivery {
        self.way_via(mailbox, alias, None)
    }

    /// Like [`Self::way`], with the route of a Flow rule.
    fn way_via(
        &self,
        mailbox: &Mailbox,
        alias: Option<Source>,
        flow: Option<&v1::Route>,
    ) -> Delivery {
        let domain = mailbox.domain().map_or("", DomainName::as_str);
        let way = self.destination_via(domain, flow);
        let from = |document: Option<String>, field| source(document.unwrap_or_default(), field);
        let (retry, limits) = (&way.retry, &way.limits);
        let first = NextHop::of(&way);
        Delivery {
            mailbox: mailbox.to_string(),
            alias,
            copy: None,
            srs_domain: None,
            protection: None,
            pickup: None,
            next_hop: first.address,
            implicit_tls: first.implicit_tls,
            smtps_relay: first.smtps_relay,
            login: first.login,
            next_hops: way.entries().map(NextHop::of).collect(),
            route: from(self.route_document(domain), "route"),
            tls_level: first.tls_level,
            tls_names: way.tls.names.clone(),
            tls: from(
                self.destination_key_with(domain, |d| d.tls.is_some()),
                "tls",
            ),
            delays: retry.delays_ms.iter().map(|ms| yaml::ms(*ms)).collect(),
            lifetime: yaml::ms(retry.lifetime_ms),
            tls_lifetime: yaml::ms(retry.tls_lifetime_ms),
            retry: from(
                self.destination_key_with(domain, |d| d.retry.is_some()),
                "retry",
            ),
            connections: limits.connections,
            messages_per_connection: limits.messages_per_connection,
            messages_per_minute: limits.messages_per_minute,
            connections_per_minute: limits.connections_per_minute,
            limits: from(
                self.destination_key_with(domain, |d| d.limits.is_some()),
                "limits",
            ),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::parse_yaml;

    const POLICY: &str = "\
kind: Domain
name: example.org
recipients: [ann]
aliases: { sales: [ann@example.org, bob@partner.example] }
route: imap.example.org
---
kind: Submitter
name: app
password: p
senders: ['@example.org']
from: strict
---
kind: Submitter
name: printers
networks: [10.0.8.0/24]
senders: [scanner@example.org]
---
kind: Destination
name: '*'
route: { host: smtp.provider.example, port: 587, login: { username: us, password: p } }
---
kind: Destination
name: partner.example
tls: { level: fingerprint, pins: ['abababababababababababababababababababababababababababababababab'] }
limits: { connections: 5 }
";

    fn ask(from: &str, to: &str, change: impl FnOnce(&mut Question)) -> Explanation {
        let documents = parse_yaml(POLICY, "t", &mut || [1; 16]).unwrap();
        let documents = documents.iter().map(|d| d.wire().clone());
        let policy = PolicySnapshot::new(1, documents).unwrap();
        let mut question = Question {
            from: ReversePath::parse(from).unwrap(),
            author: None,
            to: Mailbox::parse(to).unwrap(),
            client: None,
            client_name: None,
            helo: String::new(),
            user: None,
            listener_role: None,
        };
        change(&mut question);
        explain(&policy, &question)
    }

    #[test]
    fn a_refusal_names_reply_document_and_field() {
        let user = |name: &'static str| move |q: &mut Question| q.user = Some(name.to_owned());
        let client = |ip: &'static str| {
            move |q: &mut Question| {
                q.client = Some(ip.parse().unwrap());
                q.listener_role = Some(ListenerRole::Submission);
            }
        };
        let unauthenticated = |to| ask("eve@a.example", to, |_| {});
        for (output, reply, by) in [
            (
                unauthenticated("eve@example.org"),
                "550 5.1.1",
                "Domain/example.org: recipients",
            ),
            (
                unauthenticated("x@other.example"),
                "550 5.7.1",
                "Domain/other.example: name",
            ),
            (
                ask("eve@a.example", "x@b.example", user("app")),
                "550 5.7.1",
                "Submitter/app: senders",
            ),
            (
                ask("a@example.org", "x@b.example", user("printers")),
                "535 5.7.8",
                "Submitter/printers: password",
            ),
            (
                ask("a@example.org", "x@b.example", client("10.0.9.1")),
                "530 5.7.0",
                "default",
            ),
            (
                ask("a@example.org", "x@b.example", client("10.0.8.1")),
                "550 5.7.1",
                "Submitter/printers: senders",
            ),
        ] {
            assert!(
                output.refused.as_ref().unwrap().starts_with(reply),
                "{output}"
            );
            assert_eq!(output.decided_by.to_string(), by, "{output}");
            assert!(output.deliveries.is_empty());
        }
    }

    #[test]
    fn the_author_of_a_strict_submitter_is_judged_if_it_is_given() {
        let ask = |author: &str| {
            ask("a@example.org", "x@b.example", |q| {
                q.user = Some("app".to_owned());
                q.author = Mailbox::parse(author).ok();
            })
        };
        let unknown = ask("").not_asked;
        assert_eq!(unknown, ["the From field, for Submitter/app: from"]);
        let own = ask("b@example.org");
        assert!(own.refused.is_none() && own.not_asked.is_empty(), "{own}");
        let foreign = ask("ceo@bank.example");
        assert_eq!(foreign.decided_by.to_string(), "Submitter/app: from");
        let reply = "550 5.7.1 Not allowed to send as ceo@bank.example in the From field";
        assert_eq!(foreign.refused.as_deref(), Some(reply));
    }

    #[test]
    fn the_access_rule_that_decides_is_named_and_what_only_dns_knows() {
        let rules = "\
kind: Domain
name: example.org
---
kind: Access
name: a
rules:
  - { name: friend, clientName: .friend.example, then: accept }
  - { name: listed, lists: [bl.example], then: reject }
  - { name: nobody, helo: localhost, then: reject }
";
        let documents = parse_yaml(rules, "t", &mut || [1; 16]).unwrap();
        let documents = documents.iter().map(|d| d.wire().clone());
        let policy = PolicySnapshot::new(1, documents).unwrap();
        let ask = |name: Option<&str>| {
            let question = Question {
                from: ReversePath::parse("eve@a.example").unwrap(),
                author: None,
                to: Mailbox::parse("ann@example.org").unwrap(),
                client: "192.0.2.1".parse().ok(),
                client_name: name.map(str::to_owned),
                helo: "localhost".to_owned(),
                user: None,
                listener_role: None,
            };
            explain(&policy, &question).to_string()
        };
        assert_eq!(
            ask(None),
            "\
listener   mx
refused    550 5.7.1 Refused by local policy (rule a/nobody)
because    Access/a: nobody
not asked  clientName, for rule a/friend
not asked  bl.example, for rule a/listed"
        );
        let output = ask(Some("mx.friend.example"));
        let start = "listener   mx\naccepted\nbecause    Domain/example.org: recipients\nrule       a/friend\n\nto ";
        assert!(output.starts_with(start), "{output}");
    }

    #[test]
    fn each_delivery_setting_is_explained_with_its_source() {
        let output = ask("eve@a.example", "sales@example.org", |_| {});
        assert_eq!(
            output.to_string(),
            "\
listener   mx
accepted
because    Domain/example.org: recipients

to         ann@example.org (Domain/example.org: aliases)
next hop   imap.example.org:25 (Domain/example.org: route)
TLS        encrypt (default)
retries    after 1m, 5m, 15m, 30m, 1h, 1h, 2h, 4h; returned after 5d, or after 1d if TLS fails (default)
limits     20 connections, 100 messages on each (default)

to         bob@partner.example (Domain/example.org: aliases)
next hop   smtp.provider.example:587, login as us (Destination/*: route)
TLS        fingerprint (Destination/partner.example: tls)
retries    after 1m, 5m, 15m, 30m, 1h, 1h, 2h, 4h; returned after 5d, or after 1d if TLS fails (default)
limits     5 connections, 100 messages on each (Destination/partner.example: limits)"
        );
        let output = ask("scanner@example.org", "x@b.example", |q| {
            q.client = Some("10.0.8.1".parse().unwrap());
        });
        assert!(output.by_network && output.refused.is_none(), "{output}");
        // A route with a login defaults to the TLS level `secure`.
        assert_eq!(output.deliveries[0].tls_level, "secure");
    }
}
