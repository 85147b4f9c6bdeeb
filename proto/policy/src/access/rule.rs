//! One Access rule, compiled for evaluation.
use super::{
    Decision, Facts, Findings, Lookup, Ruling,
    condition::{Condition, Dialect},
    is_postmaster, listeners,
    reach::{Addresses, Reach},
    values::Values,
};
use crate::{
    Listener, ListenerRole,
    address::{AddressPatterns, CanonicalAddress, widened},
};
use sealane_records::v1::{self, access_rule};
use sealane_types::{Mailbox, Network, Reply};
use std::{net::IpAddr, sync::Arc, time::Duration};

/// The range of a DNS blocklist's answers for a listed address (RFC 5782 section 2.1).
const LISTED: &str = "127.0.0.0/8";
/// The range of answers with which blocklists refuse a query. They do not mean "listed".
const NO_ANSWER: &str = "127.255.255.0/24";

/// An Access rule. It matches only if all its fields match.
#[derive(Debug, Clone)]
pub(crate) struct Rule {
    /// The rule's name, as "document/rule".
    key: String,
    spec: v1::AccessRule,
    client: Vec<Network>,
    from: AddressPatterns,
    to: AddressPatterns,
    /// For each DNS blocklist: its lookup, the answers that count as listed, and its weight.
    lists: Vec<(Lookup, Vec<Network>, u32)>,
    condition: Option<Arc<Condition>>,
    lookups: Vec<Lookup>,
}

/// Parses networks that were validated when the document was applied.
fn networks(texts: &[String]) -> Vec<Network> {
    texts.iter().filter_map(|n| n.parse().ok()).collect()
}

/// Whether `pattern` matches `host`: either exactly, or as ".parent" for all its subdomains.
pub(super) fn names(pattern: &str, host: &str) -> bool {
    if pattern.starts_with('.') {
        let start = host.len().checked_sub(pattern.len()).filter(|n| *n > 0);
        let end = start.and_then(|n| host.get(n..));
        return end.is_some_and(|end| end.eq_ignore_ascii_case(pattern));
    }
    pattern.eq_ignore_ascii_case(host)
}

pub(crate) fn refuses(rule: &v1::AccessRule) -> bool {
    use access_rule::Decision::{Greylist, Reject, Tempfail};
    matches!(rule.then(), Reject | Tempfail | Greylist)
}

/// Whether a DNS list's answer from `network` can mean that the client is listed.
pub(super) fn can_be_answer(network: &Network) -> bool {
    let is_within = |outer: &str| {
        let outer = outer.parse::<Network>();
        outer.is_ok_and(|outer| outer.contains(network.base()) && outer.prefix() <= network.prefix())
    };
    let covers_all = network.contains(IpAddr::from([127, 0, 0, 2]));
    covers_all || (is_within(LISTED) && !is_within(NO_ANSWER))
}

/// Reads the addresses of a rule that restricts mail as [`widened`] does.
pub(crate) fn widen(rule: &mut v1::AccessRule) {
    for pattern in rule.from.iter_mut().chain(&mut rule.to) {
        *pattern = widened(pattern).to_owned();
    }
}

impl Rule {
    /// Compiles a rule of a validated document.
    pub(crate) fn new(document: &str, mut spec: v1::AccessRule) -> Self {
        if refuses(&spec) {
            widen(&mut spec);
        }
        Self::compile(document, spec, Dialect::Access)
    }

    pub(super) fn compile(document: &str, spec: v1::AccessRule, dialect: Dialect) -> Self {
        let condition = Condition::read(&spec.condition, dialect);
        let condition = condition.ok().flatten().map(Arc::new);
        let lists: Vec<_> = spec
            .lists
            .iter()
            .map(|list| {
                let answers = networks(&list.answers);
                (Lookup::List(list.zone.clone()), answers, list.weight)
            })
            .collect();
        let mut lookups: Vec<Lookup> = lists.iter().map(|(l, ..)| l.clone()).collect();
        let reads = |name| condition.as_ref().is_some_and(|c| c.reads(name));
        if !spec.client_name.is_empty() || reads("clientName") {
            lookups.push(Lookup::ClientName);
        }
        if !spec.from_domain.is_empty() || reads("fromDomain") {
            lookups.push(Lookup::FromDomain);
        }
        Self {
            key: format!("{document}/{}", spec.name),
            client: networks(&spec.client),
            from: AddressPatterns::new(&spec.from),
            to: AddressPatterns::new(&spec.to),
            lists,
            condition,
            lookups,
            spec,
        }
    }

    pub(super) fn key(&self) -> &str {
        &self.key
    }

    pub(super) fn spec(&self) -> &v1::AccessRule {
        &self.spec
    }

    pub(super) fn lookups(&self) -> &[Lookup] {
        &self.lookups
    }

    pub(super) fn condition(&self) -> Option<&Condition> {
        self.condition.as_deref()
    }

    /// Whether the rule needs check results that are known only after the end of DATA.
    pub(super) fn needs_message(&self) -> bool {
        self.condition().is_some_and(Condition::needs_message)
    }

    /// Whether the condition reads the result of a check that is not among `results`.
    pub(super) fn lacks_result(&self, results: &[(&str, &str)]) -> bool {
        let is_missing = |name: &str| results.iter().all(|(check, _)| *check != name);
        let mut reads = self.condition().into_iter().flat_map(Condition::results);
        reads.any(is_missing)
    }

    pub(super) fn accepts(&self) -> bool {
        self.spec.then() == access_rule::Decision::Accept
    }

    pub(super) fn refuses(&self) -> bool {
        refuses(&self.spec)
    }

    pub(super) fn is_for(&self, listener_role: ListenerRole) -> bool {
        self.spec.empty_conditions.is_empty() && listeners::applies_to(&self.spec, listener_role)
    }

    /// Returns what the rule costs for each address behind a recipient, in a [`crate::RuleBudget`].
    pub(crate) fn address_cost(&self, listener_role: ListenerRole) -> u64 {
        if !self.is_for(listener_role) {
            return 0;
        }
        let for_each_address = self.condition().filter(|c| c.comparisons().to);
        1 + for_each_address.map_or(0, Condition::cost)
    }

    pub(super) fn reads_certificates(&self, role: ListenerRole, via: Listener) -> bool {
        let reads = |c: &Arc<Condition>| c.reads("certificate") || c.reads("certificateNames");
        listeners::applies_at(&self.spec, role, via)
            && (!self.spec.certificate.is_empty() || self.condition.as_ref().is_some_and(reads))
    }

    /// Whether the rule tells recipients apart, and reads nothing else but the role.
    pub(super) fn reads_only_recipient(&self) -> bool {
        let spec = &self.spec;
        let others = [&spec.via, &spec.client, &spec.helo, &spec.from, &spec.certificate];
        others.into_iter().all(Vec::is_empty)
            && spec.tls.is_empty()
            && self.lookups.is_empty()
            && self.condition().map_or(!self.to.is_empty(), Condition::reads_only_recipient)
    }

    /// Returns the addresses of a recipient that the rule sees. The first is the one that the client
    /// named.
    pub(super) fn visible<'a>(&self, addresses: &'a [CanonicalAddress]) -> &'a [CanonicalAddress] {
        addresses.get(..1).filter(|_| self.spec.named_only).unwrap_or(addresses)
    }

    pub(super) fn recipients(&self) -> &AddressPatterns {
        &self.to
    }

    /// Whether all fields that need no lookup match, apart from the recipient.
    pub(super) fn may_match(&self, facts: &Facts<'_>, from: Option<&CanonicalAddress>) -> bool {
        let spec = &self.spec;
        let any =
            |patterns: &[String], fits: &dyn Fn(&str) -> bool| patterns.is_empty() || patterns.iter().any(|p| fits(p));
        let inside = |a: IpAddr| self.client.iter().any(|n| n.contains(a));
        let shown = |pattern: &str| {
            facts
                .certificate
                .is_some_and(|c| c.key == pattern || c.names.iter().any(|n| n.eq_ignore_ascii_case(pattern)))
        };
        spec.empty_conditions.is_empty()
            && listeners::applies_at(spec, facts.listener_role, facts.via)
            && (self.client.is_empty() || facts.client.is_some_and(inside))
            && any(&spec.helo, &|p| names(p, facts.helo))
            && self.from.allows(from)
            && any(&spec.certificate, &shown)
            && (spec.tls.is_empty() || facts.tls.strip_prefix("TLSv") == Some(&spec.tls))
    }

    /// Whether a refusing rule must be skipped: for a bounce, if the rule tests the sender (RFC
    /// 2505 section 2.6.1), and for postmaster, unless the rule names it (RFC 5321 section 4.5.1).
    pub(super) fn exempts(&self, facts: &Facts<'_>) -> bool {
        let reads = |c: &Arc<Condition>| c.reads("from") || c.reads("fromDomain");
        let about_sender = !self.spec.from_domain.is_empty() || self.condition.as_ref().is_some_and(reads);
        let names_postmaster = || {
            let named = self.spec.to.iter().filter_map(|p| Mailbox::parse(p).ok());
            named.into_iter().any(|m| is_postmaster(&m))
        };
        self.refuses() && ((facts.from.is_null() && about_sender) || (is_postmaster(facts.to) && !names_postmaster()))
    }

    /// Returns the part of `reach` for which the looked-up fields and the condition also match.
    pub(super) fn narrow(
        &self,
        reach: Reach,
        facts: &Facts<'_>,
        findings: &Findings,
        addresses: &Addresses<'_>,
    ) -> Result<Reach, String> {
        match self.condition() {
            _ if !self.fields_match(findings) => Ok(Reach::NONE),
            None => Ok(reach),
            Some(condition) => {
                let values = Values::new(self, condition, facts, findings, addresses);
                values.narrow(self, condition, &reach, &[], &[])
            }
        }
    }

    /// Whether the fields that need a lookup match.
    pub(super) fn fields_match(&self, findings: &Findings) -> bool {
        let spec = &self.spec;
        let hosts = findings.all(&Lookup::ClientName);
        let named = |pattern: &String| hosts.iter().any(|host| names(pattern, host));
        (spec.client_name.is_empty() || spec.client_name.iter().any(named))
            && (spec.from_domain.is_empty() || spec.from_domain == findings.first(&Lookup::FromDomain))
            && (self.lists.is_empty() || self.score(findings) >= spec.score)
    }

    /// Returns the total weight of the blocklists that list the client's address.
    fn score(&self, findings: &Findings) -> u32 {
        let all = LISTED.parse::<Network>();
        let none = NO_ANSWER.parse::<Network>();
        let within = |n: &Result<Network, String>, a| n.as_ref().is_ok_and(|n| n.contains(a));
        let weights = self.lists.iter().map(|(lookup, answers, weight)| {
            let counts = |a: IpAddr| {
                let is_answer = within(&all, a) && !within(&none, a);
                is_answer && (answers.is_empty() || answers.iter().any(|n| n.contains(a)))
            };
            let answers_found = findings.all(lookup).iter().filter_map(|a| a.parse().ok());
            if answers_found.into_iter().any(counts) { *weight } else { 0 }
        });
        weights.fold(0, u32::saturating_add)
    }

    /// Returns the temporary refusal for a condition that could not be evaluated.
    pub(super) fn undecided(&self, why: &str) -> Ruling {
        let text = format!("Rule {} cannot decide: {why}", self.key);
        Ruling { rule: self.key.clone(), decision: Decision::Refuse(Reply::new(451, (4, 3, 5), text)) }
    }

    /// Returns the rule's decision. If `in_doubt`, a DNS failure may have caused the match, so a
    /// rejection is temporary.
    pub(super) fn ruling(&self, in_doubt: bool) -> Ruling {
        use access_rule::Decision as Action;
        let reply_text = |usual: &str| match self.spec.text.as_str() {
            "" => format!("{usual} (rule {})", self.key),
            text => format!("{text} (rule {})", self.key),
        };
        let refuse = |code, enhanced, text| Decision::Refuse(Reply::new(code, enhanced, text));
        let decision = match self.spec.then() {
            Action::Unspecified | Action::Accept => Decision::Accept,
            Action::Slow => Decision::Slow(Duration::from_millis(self.spec.delay_ms)),
            Action::Tempfail | Action::Greylist => refuse(450, (4, 7, 1), reply_text("Not now, try again later")),
            Action::Reject if in_doubt => {
                let text = format!("DNS does not answer, try again later (rule {})", self.key);
                refuse(451, (4, 4, 3), text)
            }
            Action::Reject => refuse(550, (5, 7, 1), reply_text("Refused by local policy")),
        };
        Ruling { rule: self.key.clone(), decision }
    }
}
