//! Who may send, and to whom: `mynetworks` and the restriction lists become Submitter and Access
//! documents.
//!
//! The lists are evaluated once for each kind of client. Clients get a Submitter only if the result
//! lets them relay, and it is printed as a comment if a restriction on the way has no translation.
mod logins;
mod mynetworks;
mod pass;
mod restrictions;
mod rules;
mod transports;
mod vocabulary;

pub(super) use restrictions::rejects_unlisted_recipients;

use super::{
    listeners::{Listener, Listeners, MX, SUBMISSION},
    matching::{Condition, Field, RuleSet, literal},
    routing::{Domains, Router},
    site::Site,
};
use crate::{
    networks,
    report::Origin,
    yaml::{Fields, PolicyFile, Value},
};
use restrictions::{Client, Evaluation, Evaluator};
use rules::{Rule, Verdict};
use sealane_types::Network;
use std::collections::HashSet;

/// The name of the Submitter for `mynetworks`.
const MYNETWORKS: &str = "mynetworks";
/// The name of the Submitter for the clients that an access table allows to relay.
const RELAY_CLIENTS: &str = "relay-clients";

pub(super) struct Clients<'a> {
    site: &'a Site<'a>,
    /// Whether Postfix asks the next hop before it accepts a recipient.
    pub(super) verifies_recipients: bool,
    submitters: Vec<Fields>,
    /// Submitters that the user has to review or complete, each with advice.
    drafts: Vec<(&'static str, Fields)>,
    rule_sets: Vec<RuleSet>,
}

impl<'a> Clients<'a> {
    pub(super) fn read(
        site: &'a Site<'a>,
        listeners: &Listeners<'a>,
        domains: &Domains,
        router: &Router<'_>,
    ) -> Self {
        let mut clients = Self {
            site,
            verifies_recipients: false,
            submitters: Vec::new(),
            drafts: Vec::new(),
            rule_sets: Vec::new(),
        };
        let evaluator = Evaluator::new(site, domains, router);
        let trusted = clients.add_mynetworks(&evaluator, listeners);
        if let Some(mx) = listeners.mx() {
            clients.add_unauthenticated(&evaluator, mx);
            clients.add_relay_clients(&evaluator, mx, &trusted);
        }
        let with_logins = logins::listeners(listeners);
        if !with_logins.is_empty() {
            let evaluation = evaluator.evaluate(Client::Authenticated, &with_logins);
            let others = format!("!(submitter in ['{MYNETWORKS}', '{RELAY_CLIENTS}'])");
            clients.add_rules("postfix-logins", &evaluation.rules, &others);
            clients.drafts.extend(logins::drafts(site, &with_logins));
        }
        clients
    }

    pub(super) fn write(&self, policy: &mut PolicyFile) {
        self.submitters
            .iter()
            .for_each(|document| policy.add(document));
        self.rule_sets.iter().for_each(|rules| rules.write(policy));
        for (advice, document) in &self.drafts {
            policy.add_draft(advice, document);
        }
    }

    fn add_unauthenticated(&mut self, evaluator: &Evaluator<'_>, mx: &Listener<'_>) {
        let evaluation = evaluator.evaluate(Client::Unauthenticated, &[mx]);
        self.verifies_recipients = evaluation.verifies_recipients;
        let mut set = RuleSet::new("Access", "postfix-mx");
        for (origin, limit) in rules::rate_limits(mx.scope) {
            if let Err(why) = set.add(&origin, &[MX], &Condition::default(), limit) {
                mx.scope.report.not_possible(&origin, &why);
            }
        }
        for rule in &evaluation.rules {
            rule.add_to(&mut set, MX, &rule.when, mx.scope.report);
        }
        self.rule_sets.push(set);
    }

    /// Adds the Submitter for `mynetworks`, and returns its networks.
    fn add_mynetworks(
        &mut self,
        evaluator: &Evaluator<'_>,
        listeners: &Listeners<'_>,
    ) -> Vec<Network> {
        let submission: Vec<_> = listeners.submission().collect();
        let roles = [
            (MX, Vec::from_iter(listeners.mx())),
            (SUBMISSION, submission),
        ];
        let mut relaying = roles.into_iter().filter_map(|(role, servers)| {
            let evaluation = evaluator.evaluate(Client::InMynetworks, &servers);
            if servers.is_empty()
                || evaluator
                    .relay_permits(&evaluation)
                    .is_some_and(|p| p.is_empty())
            {
                return None;
            }
            let of_server =
                |server: &&Listener<'_>| reachable(server, mynetworks::read(server.scope));
            let networks = servers
                .iter()
                .map(of_server)
                .reduce(|a, b| networks::intersect(&a, &b));
            Some((role, networks.unwrap_or_default(), evaluation))
        });
        let origin = self.site.main.get("mynetworks").origin;
        let Some((role, networks, evaluation)) = relaying.next() else {
            let note =
                "The restrictions do not let these networks relay, so they get no Submitter.";
            self.site.main.report.not_needed(&origin, note);
            return Vec::new();
        };
        let mut roles = vec![role];
        match relaying.next() {
            Some((role, same, other))
                if networks::are_equal(&same, &networks) && other.is_like(&evaluation) =>
            {
                roles.push(role);
            }
            Some(_) => {
                let note = "The submission ports have other restrictions for these networks than \
                            port 25, so the Submitter is for port 25 only. Add its listener by hand.";
                self.site.main.report.not_possible(&origin, note);
            }
            None => {}
        }
        self.add_submitter(MYNETWORKS, &origin, &networks, &roles, &evaluation);
        networks
    }

    /// Adds a Submitter for the clients outside `mynetworks` that an access table lets relay.
    fn add_relay_clients(
        &mut self,
        evaluator: &Evaluator<'_>,
        mx: &Listener<'_>,
        trusted: &[Network],
    ) {
        let evaluation = evaluator.evaluate(Client::Listed, &[mx]);
        let (mut listed, mut origin) = (Vec::new(), None);
        for permit in evaluator.relay_permits(&evaluation).unwrap_or_default() {
            if let Some(clients) = permit.when.clients() {
                listed.extend(clients);
                origin = origin.or(permit.origins.first());
                continue;
            }
            let note = "In Postfix this lets any client relay, whatever its address. Sealane does \
                        not: give those who need it a Submitter.";
            permit
                .origins
                .iter()
                .for_each(|o| mx.scope.report.not_possible(o, note));
        }
        if let Some(origin) = origin {
            let networks = networks::subtract(&reachable(mx, listed), trusted);
            self.add_submitter(RELAY_CLIENTS, origin, &networks, &[MX], &evaluation);
        }
    }

    fn add_submitter(
        &mut self,
        name: &str,
        origin: &Origin,
        networks: &[Network],
        roles: &[&str],
        evaluation: &Evaluation,
    ) {
        let report = self.site.main.report;
        let document = |networks: &[&Network]| {
            Fields::document("Submitter", name)
                .with(
                    "networks",
                    Value::list(networks.iter().map(|n| n.to_string())),
                )
                .with("senders", Value::list(["*"]))
        };
        let mut seen = HashSet::new();
        let (narrow, wide): (Vec<_>, Vec<_>) = networks
            .iter()
            .filter(|network| seen.insert(*network))
            .partition(|network| document(&[network]).check().is_ok());
        for network in wide {
            let note = format!(
                "{network} is too wide, and would be an open relay. Name your own networks."
            );
            report.not_possible(origin, &note);
        }
        if narrow.is_empty() {
            return;
        }
        // An Access rule cannot refuse mail to a postmaster, so a refused client must not be in the
        // Submitter. This follows the test of width, which the pieces of a network would pass.
        let whole: Vec<Network> = narrow.iter().copied().copied().collect();
        let refused = networks::intersect(&rules::refused_clients(&evaluation.rules), &whole);
        let allowed = networks::subtract(&whole, &refused);
        let allowed: Vec<&Network> = allowed.iter().collect();
        if allowed.is_empty() {
            let note = "The restrictions refuse these clients, so they get no Submitter.";
            report.not_needed(origin, note);
            return;
        }
        let narrow = if refused.is_empty() || document(&allowed).check().is_ok() {
            allowed
        } else {
            let note = "Too many clients are refused to cut them out of the Submitter, so they can \
                        still send to any postmaster. Name only the networks that may relay.";
            report.not_possible(origin, note);
            narrow
        };
        let document = document(&narrow)
            .with("listener", Value::list(roles.iter().copied()))
            .with_some("defaultDomain", self.site.origin.as_ref());
        let own = format!("submitter == {}", literal(name));
        // Rules about other networks can never match these clients.
        let inside = Condition::of(Field::Client, narrow.iter().map(ToString::to_string));
        let mut rules = evaluation.rules.clone();
        rules.retain(|rule| inside.iter().all(|inside| rule.when.overlaps(inside)));
        let has_all_rules = self.add_rules(&format!("postfix-{name}"), &rules, &own);
        if has_all_rules && evaluation.doubts.is_empty() {
            let note =
                format!("The Submitter {name}. Its clients need STARTTLS, and may use any sender.");
            report.translated(origin, &note);
            if rules.iter().any(|rule| rule.verdict != Verdict::Permit) {
                let note = "Unlike in Postfix, no rule refuses their mail to a postmaster of any \
                            domain, and no rule on the sender refuses the null sender.";
                report.translated(origin, note);
            }
            self.submitters.push(document);
            return;
        }
        let doubts: Vec<&str> = evaluation
            .doubts
            .iter()
            .map(|d| d.item.as_str())
            .take(3)
            .collect();
        let note = format!(
            "The Submitter {name} is printed as a comment, because Postfix may refuse these clients \
             by a restriction that has no translation ({}). Review it, and remove the #.",
            doubts.join("; ")
        );
        report.not_possible(origin, &note);
        let advice =
            "Postfix has restrictions for these clients that the policy lacks: see the report.";
        self.drafts.push((advice, document));
    }

    /// Adds an Access document for the submitters that `test` selects. Returns whether the policy
    /// can express all of the rules.
    fn add_rules(&mut self, name: &str, rules: &[Rule], test: &str) -> bool {
        let (mut set, report) = (RuleSet::new("Access", name), self.site.main.report);
        let mut is_complete = true;
        for rule in rules {
            let is_added = rule.add_to(
                &mut set,
                SUBMISSION,
                &rule.when.clone().with_test(test),
                report,
            );
            // Without a rule that accepts, the others are only stricter.
            is_complete &= is_added || rule.verdict == Verdict::Permit;
        }
        self.rule_sets.push(set);
        is_complete
    }
}

/// Returns those of `networks` from which the listener can be reached.
fn reachable(listener: &Listener<'_>, networks: Vec<Network>) -> Vec<Network> {
    match listener.address.ip().is_loopback() {
        true => networks::intersect(&networks, &networks::loopback()),
        false => networks,
    }
}
