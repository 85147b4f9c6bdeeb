//! Whom relays take mail from: documents of the kind Access.
//!
//! ```text
//!  facts ─► rules in their order ─► Open, Ruled, or Needs ─► the caller looks up, and asks again
//! ```
//!
//! A rule that accepts ends the list and nothing else: who may reach which recipient is decided
//! before.
mod check;
mod comparisons;
mod condition;
mod cost;
mod findings;
mod limit;
mod postponed;
mod reach;
mod rule;
mod shadow;
mod values;
mod yaml;

pub(crate) use check::check;
pub use findings::{Findings, Lookup};
pub use limit::{Newcomer, Tally};
pub use postponed::Postponed;
pub(crate) use rule::Rule;
pub(crate) use shadow::hints;
pub(crate) use yaml::YamlAccess;

use crate::{Door, PolicySnapshot, ShownCertificate};
use reach::{Addresses, Exempt, Reach};
use sealane_types::{Mailbox, Reply, ReversePath};
use std::{cell::LazyCell, net::IpAddr, time::Duration};

/// What a relay knows at RCPT without asking anybody.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    /// Where the client came in.
    pub door: Door,
    /// `None`: it is hidden by a load balancer.
    pub client: Option<IpAddr>,
    /// The argument of EHLO.
    pub helo: &'a str,
    /// "TLSv1.3".
    pub tls: &'a str,
    /// Of the client.
    pub certificate: Option<&'a ShownCertificate>,
    /// MAIL FROM.
    pub from: &'a ReversePath,
    /// RCPT TO, with its domain.
    pub to: &'a Mailbox,
    /// Who submits.
    pub submitter: Option<&'a str>,
    /// The domains of strangers have to exist, whatever the rules say.
    pub checks_domains: bool,
}

/// What rules make of a recipient.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Access {
    /// No rule is about it.
    Open,
    /// A rule decides.
    Ruled(Ruling),
    /// A rule asks for what has to be looked up first.
    Needs {
        /// The rule.
        rule: String,
        /// All that it asks for.
        lookups: Vec<Lookup>,
    },
}

/// What a rule decides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ruling {
    /// "document/rule".
    pub rule: String,
    /// What to do.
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
    /// Take it.
    Accept,
    /// Take it after so long.
    Slow(Duration),
    /// Say this.
    Refuse(Reply),
}

/// The check that stands behind all rules.
const SENDER_DOMAIN: &str = "sender-domain";
/// What DNS says of a domain, in the words of `fromDomain`.
const EXISTS: &str = "exists";
const MISSING: &str = "missing";
const NO_MAIL: &str = "nomail";

fn refuse(rule: &str, code: u16, enhanced: (u8, u16, u16), text: &str) -> Access {
    Access::Ruled(Ruling {
        rule: rule.to_owned(),
        decision: Decision::Refuse(Reply::new(code, enhanced, text)),
    })
}

impl PolicySnapshot {
    /// What the rules say of a recipient that [`PolicySnapshot::admit_recipient`] takes.
    ///
    /// A failure of DNS never refuses mail for good (RFC 2505 section 2.13): what cannot be looked
    /// up counts as not found, and a refusal that may be due to that is temporary.
    ///
    /// Rules that ask for checks of the message are passed over, and are given back.
    pub fn access(&self, facts: &Facts<'_>, known: &Findings) -> (Access, Postponed) {
        let mut postponed = Postponed::default();
        let mut slowest = None;
        let access = self.first_rule(facts, known, &mut postponed, &mut slowest);
        let access = match (access, slowest) {
            (Access::Open, Some(slow)) => Access::Ruled(slow),
            (Access::Ruled(ruling), Some(slow)) if slow.is_slower_than(&ruling) => {
                Access::Ruled(slow)
            }
            (access, _) => access,
        };
        (access, postponed)
    }

    /// `slowest` becomes the ruling with the longest delay for an address behind an alias.
    fn first_rule(
        &self,
        facts: &Facts<'_>,
        known: &Findings,
        postponed: &mut Postponed,
        slowest: &mut Option<Ruling>,
    ) -> Access {
        // A rule that takes mail might have fitted.
        let mut in_doubt = false;
        let mut exempt = Exempt::default();
        let addresses = LazyCell::new(|| Addresses {
            from: facts.from.mailbox().map(|from| self.canonical(from)),
            to: self.addresses_behind(facts.to),
        });
        for (place, rule) in self.access_rules().iter().enumerate() {
            if !rule.may_fit(facts, addresses.from.as_ref()) || rule.spares(facts) {
                continue;
            }
            let reach = Reach::of(rule, &addresses.to);
            if exempt.covers(&reach) {
                continue;
            }
            let lookups = known.lacks(rule.lookups());
            if !lookups.is_empty() {
                let rule = rule.key().to_owned();
                return Access::Needs { rule, lookups };
            }
            let unclear = rule.lookups().iter().any(|l| known.is_unclear(l));
            if rule.needs_message() && rule.fields_fit(known) {
                postponed.add(
                    (place, rule),
                    (reach, &addresses),
                    (facts, known),
                    (unclear, in_doubt),
                );
                continue;
            }
            let reach = match rule.narrow(reach, (facts, known), &addresses) {
                Ok(reach) => reach,
                Err(why) => return Access::Ruled(rule.undecided(&why)),
            };
            if exempt.covers(&reach) {
                in_doubt |= unclear && !rule.refuses();
                continue;
            }
            let ruling = if limit::is_limit(rule.said()) {
                let question = limit::question(rule, facts, &addresses, &reach);
                match question.and_then(|question| limited(rule, &question, known)) {
                    Some(Access::Ruled(ruling)) => ruling,
                    Some(needs) => return needs,
                    None => continue,
                }
            } else {
                rule.ruling(unclear || in_doubt)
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
        self.domain_check(facts, known, in_doubt)
    }

    /// RFC 2505 section 2.9.
    fn domain_check(&self, facts: &Facts<'_>, known: &Findings, in_doubt: bool) -> Access {
        let domain = facts.from.mailbox().and_then(Mailbox::domain);
        let asks = facts.checks_domains
            && facts.door == Door::Mx
            && !is_postmaster(facts.to)
            && domain.is_some_and(|d| d.literal().is_none() && !self.serves(d));
        if !asks {
            return Access::Open;
        }
        let lookups = known.lacks(&[Lookup::FromDomain]);
        if !lookups.is_empty() {
            let rule = SENDER_DOMAIN.to_owned();
            return Access::Needs { rule, lookups };
        }
        let missing = "Sender domain does not exist, or has neither MX records nor an address";
        match known.first(&Lookup::FromDomain) {
            _ if known.is_unclear(&Lookup::FromDomain) => {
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

    /// Whether a rule at this door looks at the client's certificate.
    pub fn reads_certificates(&self, door: Door) -> bool {
        let mut rules = self.access_rules().iter();
        rules.any(|rule| rule.is_for(door) && rule.reads_certificates())
    }
}

/// What a rule says that needs the memory of the cluster; `None`: the next one is asked.
fn limited(rule: &Rule, question: &Lookup, known: &Findings) -> Option<Access> {
    let lookups = known.lacks(std::slice::from_ref(question));
    if !lookups.is_empty() {
        let rule = rule.key().to_owned();
        return Some(Access::Needs { rule, lookups });
    }
    if known.is_unclear(question) {
        let text = format!(
            "Cannot be counted now, try again later (rule {})",
            rule.key()
        );
        return Some(refuse(rule.key(), 451, (4, 3, 0), &text));
    }
    // Somebody who only wants to know the rules has not asked.
    let wait = known.first(question).parse().unwrap_or(0);
    (wait > 0).then(|| Access::Ruled(limit::ruling(rule, wait)))
}

/// Everybody has to reach them (RFC 5321 section 4.5.1).
fn is_postmaster(mailbox: &Mailbox) -> bool {
    mailbox
        .local_part_unquoted()
        .eq_ignore_ascii_case("postmaster")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
