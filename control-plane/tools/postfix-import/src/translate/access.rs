//! Who may send, and to whom: `mynetworks` and the restriction lists become Submitter and Access
//! documents.
//!
//! The lists are evaluated once for each kind of client on each listener. Clients get a Submitter
//! only if the result lets them relay, and it is printed as a comment if a restriction on the way
//! has no translation.
mod delegation;
mod logins;
mod mynetworks;
mod pass;
mod restrictions;
mod rules;
mod transports;
mod vocabulary;

pub(super) use delegation::Delegations;
pub(super) use restrictions::rejects_unlisted_recipients;

use super::{
    listeners::{Listener, Listeners, MX, SUBMISSION, Via},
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
use sealane_types::Network;
use std::collections::HashSet;

/// The name of the Submitter for `mynetworks`.
const MYNETWORKS: &str = "mynetworks";
/// The name of the Submitter for the clients that an access table allows to relay.
const RELAY_CLIENTS: &str = "relay-clients";

const REVIEW: &str = "Postfix has restrictions for these clients that the policy lacks: see the report.";

pub(super) struct Clients<'a> {
    site: &'a Site<'a>,
    /// Whether Postfix asks the next hop before it accepts a recipient.
    pub(super) verifies_recipients: bool,
    pub(super) delegations: Delegations,
    /// The Submitters, and the Directory of their users.
    submitters: Vec<Fields>,
    /// Submitters that the user has to review or complete, each with advice.
    drafts: Vec<(&'static str, Fields)>,
    rule_sets: Vec<RuleSet>,
}

impl<'a> Clients<'a> {
    pub(super) fn read(site: &'a Site<'a>, listeners: &Listeners<'a>, domains: &Domains, router: &Router<'_>) -> Self {
        let mut clients = Self {
            site,
            verifies_recipients: false,
            delegations: Delegations::default(),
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
        for listener in listeners.submission() {
            let rules = evaluator.evaluate(Client::Unauthenticated, listener).rules;
            if !rules::is_exhaustive(&rules) || !rules.iter().all(|rule| rule.verdict.refuses()) {
                let note = "Only Submitters can send on this port, whereas Postfix also accepts \
                            other clients' mail for your domains here.";
                site.main.report.differs(&Origin::built_in(listener.name), note);
            }
        }
        clients.add_logins(&evaluator, &logins::listeners(listeners));
        clients
    }

    pub(super) fn write(&self, policy: &mut PolicyFile) {
        self.submitters.iter().for_each(|document| policy.add(document));
        self.rule_sets.iter().for_each(|rules| rules.write(policy));
        for (advice, document) in &self.drafts {
            policy.add_draft(advice, document);
        }
    }

    fn add_logins(&mut self, evaluator: &Evaluator<'_>, listeners: &[&Listener<'_>]) {
        if listeners.is_empty() {
            return;
        }
        let evaluate = |listener: &&Listener<'_>| evaluator.evaluate(Client::Authenticated, listener);
        let evaluations: Vec<Evaluation> = listeners.iter().map(evaluate).collect();
        let others = format!("!(submitter in ['{MYNETWORKS}', '{RELAY_CLIENTS}'])");
        let is_complete = self.add_rules("postfix-logins", &evaluations, &others);
        match logins::dovecot(self.site, listeners, &evaluations) {
            None => self.drafts.extend(logins::drafts(self.site, listeners)),
            Some(users) if is_complete && users.is_complete => {
                self.submitters.extend([users.directory, users.submitter])
            }
            Some(users) => {
                let note = "The Submitter for Dovecot's users is printed as a comment, because \
                            Postfix may refuse them by a restriction that has no translation. \
                            Review it, and remove the #.";
                logins::report_missing(listeners, note);
                self.submitters.push(users.directory);
                self.drafts.push((REVIEW, users.submitter));
            }
        }
        self.delegations.0.extend(evaluations.into_iter().flat_map(|e| e.delegations));
    }

    fn add_unauthenticated(&mut self, evaluator: &Evaluator<'_>, mx: &Listener<'_>) {
        let evaluation = evaluator.evaluate(Client::Unauthenticated, mx);
        self.verifies_recipients = evaluation.verifies_recipients;
        let mut set = RuleSet::new("Access", "postfix-mx");
        for (origin, limit) in rules::rate_limits(mx.scope) {
            if let Err(why) = set.add(&origin, &[MX], &Condition::default(), limit) {
                mx.scope.report.not_possible(&origin, &why);
            }
        }
        for rule in &evaluation.rules {
            rule.add_to(&mut set, MX, &Via::default(), &rule.when, mx.scope.report);
        }
        self.delegations.0.extend(evaluation.delegations);
        self.rule_sets.push(set);
    }

    /// Adds the Submitter for `mynetworks`, and returns its networks.
    fn add_mynetworks(&mut self, evaluator: &Evaluator<'_>, listeners: &Listeners<'_>) -> Vec<Network> {
        let origin = self.site.main.get("mynetworks").origin;
        let report = self.site.main.report;
        let mut roles = Vec::new();
        let mut all = Vec::new();
        let mut trusted = Vec::new();
        let has_doubts = |all: &[Evaluation]| all.iter().any(|e| !e.doubts.is_empty());
        for (role, servers) in [(MX, Vec::from_iter(listeners.mx())), (SUBMISSION, listeners.submission().collect())] {
            let mut evaluations = Vec::new();
            let mut relaying = Vec::new();
            for server in servers {
                let evaluation = evaluator.evaluate(Client::InMynetworks, server);
                if evaluator.relay_permits(&evaluation).is_none_or(|permits| !permits.is_empty()) {
                    relaying.push(reachable(server, mynetworks::read(server.scope)));
                } else if role == MX {
                    let note = "These networks may not relay on port 25, so the rules for \
                         unauthenticated clients apply to them there.";
                    report.differs(&origin, note);
                }
                evaluations.push(evaluation);
            }
            let Some(common) = relaying.iter().cloned().reduce(|a, b| networks::intersect(&a, &b)) else {
                continue;
            };
            if !relaying.iter().all(|own| networks::are_equal(own, &common)) {
                report.not_possible(&origin, "Only the networks that both submission ports trust are imported.");
            }
            if roles.is_empty() {
                trusted = common;
            } else if !networks::are_equal(&common, &trusted) || (has_doubts(&evaluations) && !has_doubts(&all)) {
                let note = "The submission ports trust other networks than port 25, or have a \
                            restriction without a translation, so the Submitter is for port 25 \
                            only. Add its listener by hand.";
                report.not_possible(&origin, note);
                continue;
            }
            roles.push(role);
            all.extend(evaluations);
        }
        for evaluation in &mut all {
            self.delegations.0.append(&mut evaluation.delegations);
        }
        self.add_submitter(MYNETWORKS, &origin, &trusted, &roles, all);
        trusted
    }

    /// Adds a Submitter for the clients outside `mynetworks` that an access table lets relay.
    fn add_relay_clients(&mut self, evaluator: &Evaluator<'_>, mx: &Listener<'_>, trusted: &[Network]) {
        let evaluation = evaluator.evaluate(Client::Listed, mx);
        let mut listed = Vec::new();
        let mut origin = None;
        for permit in evaluator.relay_permits(&evaluation).unwrap_or_default() {
            if let Some(clients) = permit.when.clients() {
                listed.extend(clients);
                origin = origin.or(permit.origins.first());
                continue;
            }
            let note = "In Postfix this lets any client relay, whatever its address. Sealane does \
                        not: give those who need it a Submitter.";
            permit.origins.iter().for_each(|o| mx.scope.report.not_possible(o, note));
        }
        if let Some(origin) = origin.cloned() {
            let networks = networks::subtract(&reachable(mx, listed), trusted);
            self.add_submitter(RELAY_CLIENTS, &origin, &networks, &[MX], vec![evaluation]);
        }
    }

    fn add_submitter(
        &mut self,
        name: &str,
        origin: &Origin,
        networks: &[Network],
        roles: &[&str],
        mut evaluations: Vec<Evaluation>,
    ) {
        let report = self.site.main.report;
        let document = |networks: &[&Network]| {
            Fields::document("Submitter", name)
                .with("networks", Value::list(networks.iter().map(|n| n.to_string())))
                .with("senders", Value::list(["*"]))
        };
        let mut seen = HashSet::new();
        let (narrow, wide): (Vec<_>, Vec<_>) = networks
            .iter()
            .filter(|network| seen.insert(*network))
            .partition(|network| document(&[network]).check().is_ok());
        for network in wide {
            let note = format!("{network} is too wide, and would be an open relay. Name your own networks.");
            report.not_possible(origin, &note);
        }
        if narrow.is_empty() {
            return;
        }
        // An Access rule cannot refuse mail to a postmaster, so a refused client must not be in the
        // Submitter. This follows the test of width, which the pieces of a network would pass.
        let whole: Vec<Network> = narrow.iter().copied().copied().collect();
        let refused = evaluations.iter().fold(whole.clone(), |refused, evaluation| {
            networks::intersect(&rules::refused_clients(&evaluation.rules), &refused)
        });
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
        for Evaluation { rules, .. } in &mut evaluations {
            rules.retain(|rule| inside.iter().all(|inside| rule.when.overlaps(inside)));
        }
        if self.add_rules(&format!("postfix-{name}"), &evaluations, &own) {
            let note = format!("The Submitter {name}. Its clients need STARTTLS, and may use any sender.");
            report.translated(origin, &note);
            let mut rules = evaluations.iter().flat_map(|e| &e.rules);
            if rules.any(|rule| rule.verdict.refuses()) {
                let note = "They have a Submitter, but no rule refuses their mail to a \
                            postmaster of any domain, and no rule on the sender refuses the null \
                            sender.";
                report.differs(origin, note);
            }
            self.submitters.push(document);
            return;
        }
        let doubts: Vec<&str> = evaluations.iter().flat_map(|e| &e.doubts).map(|d| d.item.as_str()).take(3).collect();
        let note = format!(
            "The Submitter {name} is printed as a comment, because Postfix may refuse these clients \
             by a restriction that has no translation ({}). Review it, and remove the #.",
            doubts.join("; ")
        );
        report.not_possible(origin, &note);
        self.drafts.push((REVIEW, document));
    }

    /// Adds an Access document for the submitters that `test` selects. Returns whether the policy
    /// has all that may refuse them. There is one evaluation for each of their listeners.
    fn add_rules(&mut self, name: &str, evaluations: &[Evaluation], test: &str) -> bool {
        let mut set = RuleSet::new("Access", name);
        let report = self.site.main.report;
        let mut is_complete = evaluations.iter().all(|e| e.doubts.is_empty());
        for alike in evaluations.chunk_by(Evaluation::has_same_rules) {
            let via = if alike.len() == evaluations.len() {
                Via::default()
            } else {
                Via(alike.iter().map(|e| e.listener).collect())
            };
            for rule in alike.iter().take(1).flat_map(|e| &e.rules) {
                let when = rule.when.clone().with_test(test);
                let is_added = rule.add_to(&mut set, SUBMISSION, &via, &when, report);
                // Without a rule that accepts, the others are only stricter.
                is_complete &= is_added || !rule.verdict.refuses();
            }
        }
        self.rule_sets.push(set);
        is_complete
    }
}

/// Returns those of `networks` from which the listener can be reached.
fn reachable(listener: &Listener<'_>, networks: Vec<Network>) -> Vec<Network> {
    if listener.address.ip().is_loopback() { networks::intersect(&networks, &networks::loopback()) } else { networks }
}
