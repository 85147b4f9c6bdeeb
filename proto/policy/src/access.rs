//! Access documents: ordered rules that accept, delay or refuse a recipient.
//!
//! ```text
//!  facts ─► rules in their order ─► Open, Ruled, or Needs ─► the caller looks up, and asks again
//! ```
//!
//! An accepting rule only ends the evaluation. It cannot permit relaying, which is decided earlier.
mod check;
mod comparisons;
mod condition;
mod content_reads;
mod cost;
mod findings;
mod limit;
mod lint;
mod listeners;
mod patterns;
mod postponed;
mod reach;
mod requests;
mod rule;
mod selector;
mod shadow;
mod values;
mod yaml;

pub(crate) use check::check_rate;
pub(crate) use yaml::parse_rate;

pub(crate) use check::{check, check_rules, is_name};
pub(crate) use condition::RESULTS;
pub(crate) use content_reads::{WholeMessage, comparable, is_field_name};
pub use findings::{Findings, Lookup};
pub use limit::{GreylistKey, RateCounter};
pub(crate) use lint::{RESULT_WORDS, flow_condition_hints, hints};
pub(crate) use listeners::{applies_to, listener_name, parse_listener};
pub use postponed::Postponed;
pub(crate) use reach::Addresses;
pub(crate) use requests::{LABELS_FIELD, has_tag};
pub(crate) use rule::{Rule, refuses, widen};
pub(crate) use selector::{Pending, Selector};
pub(crate) use yaml::{
    DEFAULT_ORDER, LIST_CONDITIONS, LISTENERS, YamlAccess, YamlConditions, YamlList, take_words, written_words,
};

use crate::{CanonicalAddress, Listener, ListenerRole, PolicySnapshot, PresentedCertificate};
use postponed::PostponedRule;
use reach::{Exempt, Reach};
use sealane_types::{Mailbox, Reply, ReversePath};
use std::{cell::LazyCell, net::IpAddr, time::Duration};
use values::Values;

/// The facts that a relay has at RCPT without any lookup.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    /// The role of the client's mail, which is `Submission` for a submitter on any listener.
    pub listener_role: ListenerRole,
    /// The listener that the client connected to.
    pub via: Listener,
    /// The client's IP address. `None` if a load balancer hides it.
    pub client: Option<IpAddr>,
    /// The argument of EHLO.
    pub helo: &'a str,
    /// The TLS version, such as "TLSv1.3".
    pub tls: &'a str,
    /// The client's TLS certificate, if it presented one.
    pub certificate: Option<&'a PresentedCertificate>,
    /// MAIL FROM.
    pub from: &'a ReversePath,
    /// RCPT TO, with its domain.
    pub to: &'a Mailbox,
    /// Every address that mail for `to` passes, from [`crate::DirectoryPaths::addresses_behind`].
    pub behind: &'a [CanonicalAddress],
    /// The name of the authenticated submitter.
    pub submitter: Option<&'a str>,
    /// Whether to refuse MX mail whose sender domain does not exist, if no rule decides first.
    pub checks_domains: bool,
}

impl<'a> Facts<'a> {
    /// Describes mail of whose client nothing is known.
    fn of_addresses(listener_role: ListenerRole, from: &'a ReversePath, to: &'a Mailbox) -> Self {
        Self {
            listener_role,
            via: Listener::Mx,
            client: None,
            helo: "",
            tls: "",
            certificate: None,
            from,
            to,
            behind: &[],
            submitter: None,
            checks_domains: false,
        }
    }
}

/// The result of evaluating the Access rules for one recipient.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Access {
    /// No rule matches.
    Open,
    /// A rule matches and decides.
    Ruled(Ruling),
    /// A rule needs lookups. The caller performs them and evaluates again.
    Needs {
        /// The rule's name, as "document/rule".
        rule: String,
        /// The lookups that are still missing.
        lookups: Vec<Lookup>,
    },
}

/// The decision of a matching rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ruling {
    /// The rule's name, as "document/rule".
    pub rule: String,
    /// The action to take.
    pub decision: Decision,
}

impl Ruling {
    /// Whether this ruling delays a recipient that `other` accepts sooner.
    fn is_slower_than(&self, other: &Self) -> bool {
        match (&self.decision, &other.decision) {
            (Decision::Slow(own), Decision::Slow(other)) => own > other,
            (Decision::Slow(_), Decision::Accept) => true,
            _ => false,
        }
    }
}

/// What to do with a recipient.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Accept the recipient.
    Accept,
    /// Accept the recipient after this delay.
    Slow(Duration),
    /// Refuse the recipient with this reply.
    Refuse(Reply),
}

/// The name of the built-in sender domain check, which runs after all rules.
const SENDER_DOMAIN: &str = "sender-domain";
/// The values of `fromDomain`, which describe the sender domain's DNS records.
const EXISTS: &str = "exists";
const MISSING: &str = "missing";
const NO_MAIL: &str = "nomail";

fn refuse(rule: &str, code: u16, enhanced: (u8, u16, u16), text: &str) -> Access {
    Access::Ruled(Ruling { rule: rule.to_owned(), decision: Decision::Refuse(Reply::new(code, enhanced, text)) })
}

impl PolicySnapshot {
    /// Evaluates the Access rules for a recipient that [`PolicySnapshot::admit_recipient`]
    /// accepted.
    ///
    /// A DNS failure never causes a permanent refusal (RFC 2505 section 2.13). A failed lookup
    /// counts as not found, and a refusal that may depend on it is temporary.
    ///
    /// Rules that need SPF, DKIM, DMARC or ARC results are skipped, and returned as [`Postponed`].
    pub fn access(&self, facts: &Facts<'_>, findings: &Findings) -> (Access, Postponed) {
        let mut postponed = Postponed::default();
        let mut slowest = None;
        let access = self.first_rule(facts, findings, &mut postponed, &mut slowest);
        let access = match (access, slowest) {
            (Access::Open, Some(slow)) => Access::Ruled(slow),
            (Access::Ruled(ruling), Some(slow)) if slow.is_slower_than(&ruling) => Access::Ruled(slow),
            (access, _) => access,
        };
        (access, postponed)
    }

    /// Finds the first rule that decides. `slowest` receives the ruling with the longest delay for
    /// an address behind an alias.
    fn first_rule(
        &self,
        facts: &Facts<'_>,
        findings: &Findings,
        postponed: &mut Postponed,
        slowest: &mut Option<Ruling>,
    ) -> Access {
        // Set if a failed lookup may have kept an accepting rule from matching.
        let mut in_doubt = false;
        let mut exempt = Exempt::default();
        let addresses = LazyCell::new(|| Addresses::of(self, facts));
        for (rule_index, rule) in self.access_rules().iter().enumerate() {
            if !rule.may_match(facts, addresses.from.as_ref()) || rule.exempts(facts) {
                continue;
            }
            let reach = Reach::of(rule, &addresses.to);
            if exempt.covers(&reach) {
                continue;
            }
            let lookups = findings.missing(rule.lookups());
            if !lookups.is_empty() {
                let rule = rule.key().to_owned();
                return Access::Needs { rule, lookups };
            }
            let lookup_failed = rule.lookups().iter().any(|l| findings.has_failed(l));
            if rule.needs_message() && rule.fields_match(findings) {
                if let Some(condition) = rule.condition() {
                    postponed.push(PostponedRule {
                        rule_index,
                        reach,
                        values: Values::new(rule, condition, facts, findings, &addresses),
                        lookup_failed,
                        in_doubt,
                    });
                }
                continue;
            }
            let reach = match rule.narrow(reach, facts, findings, &addresses) {
                Ok(reach) => reach,
                Err(why) => return Access::Ruled(rule.undecided(&why)),
            };
            if exempt.covers(&reach) {
                in_doubt |= lookup_failed && !rule.refuses();
                continue;
            }
            let ruling = if limit::is_limit(rule.spec()) {
                let question = limit::question(rule, facts, &addresses, &reach);
                match question.and_then(|question| limited(rule, &question, findings)) {
                    Some(Access::Ruled(ruling)) => ruling,
                    Some(needs) => return needs,
                    None => continue,
                }
            } else {
                rule.ruling(lookup_failed || in_doubt)
            };
            match ruling.decision {
                Decision::Refuse(_) => return Access::Ruled(ruling),
                _ if exempt.decides(rule, &reach) => return Access::Ruled(ruling),
                Decision::Slow(_) if slowest.as_ref().is_none_or(|s| ruling.is_slower_than(s)) => {
                    *slowest = Some(ruling);
                }
                _ => {}
            }
        }
        self.domain_check(facts, findings, in_doubt)
    }

    /// Checks that the sender's domain exists and accepts mail (RFC 2505 section 2.9).
    fn domain_check(&self, facts: &Facts<'_>, findings: &Findings, in_doubt: bool) -> Access {
        let domain = facts.from.mailbox().and_then(Mailbox::domain);
        let asks = facts.checks_domains
            && facts.listener_role == ListenerRole::Mx
            && !is_postmaster(facts.to)
            && domain.is_some_and(|d| d.literal().is_none() && !self.domains().serves(d));
        if !asks {
            return Access::Open;
        }
        let lookups = findings.missing(&[Lookup::FromDomain]);
        if !lookups.is_empty() {
            let rule = SENDER_DOMAIN.to_owned();
            return Access::Needs { rule, lookups };
        }
        let missing = "Sender domain does not exist, or has neither MX records nor an address";
        match findings.first(&Lookup::FromDomain) {
            _ if findings.has_failed(&Lookup::FromDomain) => {
                let text = "Sender domain cannot be looked up now, try again later";
                refuse(SENDER_DOMAIN, 451, (4, 4, 3), text)
            }
            MISSING => refuse(SENDER_DOMAIN, 450, (4, 1, 8), missing),
            // RFC 7505 section 4.2.
            NO_MAIL if !in_doubt => {
                let text = "Sender domain accepts no mail (null MX)";
                refuse(SENDER_DOMAIN, 550, (5, 7, 27), text)
            }
            _ => Access::Open,
        }
    }

    /// Returns the rules, as "Kind/document" and name, that use the certificate of a client on `via`.
    pub fn rules_reading_certificates(&self, role: ListenerRole, via: Listener) -> Vec<crate::Source> {
        let access = self.access_rules().iter().filter(|rule| rule.reads_certificates(role, via));
        let flow = self.flow_rules().iter().filter(|rule| rule.selector().reads_certificates(role, via));
        let access = access.map(|rule| crate::Source::of_rule("Access", rule.key()));
        access.chain(flow.map(|rule| crate::Source::of_rule("Flow", rule.key()))).collect()
    }

    /// Whether any rule for this role and listener uses the client's certificate.
    pub fn reads_certificates(&self, listener_role: ListenerRole, via: Listener) -> bool {
        let mut rules = self.access_rules().iter();
        let mut flow_rules = self.flow_rules().iter();
        rules.any(|rule| rule.reads_certificates(listener_role, via))
            || flow_rules.any(|rule| rule.selector().reads_certificates(listener_role, via))
    }
}

/// Evaluates a rate or greylisting rule. Returns `None` if the mail may pass on to the next rule.
fn limited(rule: &Rule, question: &Lookup, findings: &Findings) -> Option<Access> {
    let lookups = findings.missing(std::slice::from_ref(question));
    if !lookups.is_empty() {
        let rule = rule.key().to_owned();
        return Some(Access::Needs { rule, lookups });
    }
    if findings.has_failed(question) {
        let text = format!("Cannot be counted now, try again later (rule {})", rule.key());
        return Some(refuse(rule.key(), 451, (4, 3, 0), &text));
    }
    // `policy explain` does not query the cluster, so an empty answer means no wait.
    let wait = findings.first(question).parse().unwrap_or(0);
    (wait > 0).then(|| Access::Ruled(limit::ruling(rule, wait)))
}

/// Whether this is a postmaster address, which must always be reachable (RFC 5321 section 4.5.1).
fn is_postmaster(mailbox: &Mailbox) -> bool {
    mailbox.local_part_unquoted().eq_ignore_ascii_case("postmaster")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
