//! Evaluates the restriction lists of smtpd(8) for one kind of client (SMTPD_ACCESS_README). What
//! is known about the client decides at once, and the rest becomes rules.
use super::{
    delegation::Delegation,
    logins::SenderCheck,
    pass::Pass,
    rules::{MAX_PATTERNS, MAX_RULES, Rule, TooManyRules, Verdict, chain, is_exhaustive},
    vocabulary,
};
use crate::{
    config::Scope,
    report::Origin,
    translate::{
        listeners::Listener,
        matching::{Condition, Field},
        routing::{Class, Domains, Router},
        site::Site,
    },
};
use std::collections::HashSet;

/// The restriction lists, each with the restriction that a bare table in it stands for.
const LISTS: [(&str, &str); 7] = [
    ("smtpd_client_restrictions", "check_client_access"),
    ("smtpd_helo_restrictions", "check_helo_access"),
    ("smtpd_sender_restrictions", "check_sender_access"),
    ("smtpd_relay_restrictions", "check_recipient_access"),
    ("smtpd_recipient_restrictions", "check_recipient_access"),
    ("smtpd_data_restrictions", "table"),
    ("smtpd_end_of_data_restrictions", "table"),
];

/// The number of [`LISTS`] that Postfix evaluates at RCPT.
pub(super) const LISTS_AT_RCPT: usize = 5;

/// Whether a restriction list or class of a listener has `reject_unlisted_recipient`.
pub(crate) fn rejects_unlisted_recipients(scope: Scope<'_>) -> bool {
    let classes = scope.get("smtpd_restriction_classes");
    let classes = classes.words();
    let has_it = |name: &str| {
        let list = scope.get(name);
        let restrictions = vocabulary::parse(&list.value, "table", &classes);
        restrictions.iter().any(|r| !r.only_warns && r.name.eq_ignore_ascii_case("reject_unlisted_recipient"))
    };
    LISTS.iter().any(|&(name, _)| has_it(name)) || classes.iter().any(|&name| has_it(name))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Client {
    /// A client without a Submitter. Sealane refuses to relay for it without any rule.
    Unauthenticated,
    /// The same client, if it were given a Submitter because an access table lists it.
    Listed,
    InMynetworks,
    Authenticated,
}

#[derive(Debug, Default)]
pub(super) struct Evaluation {
    pub(super) listener: &'static str,
    pub(super) rules: Vec<Rule>,
    /// What the client passes that may refuse it, and has no translation.
    pub(super) doubts: Vec<Origin>,
    pub(super) verifies_recipients: bool,
    pub(super) delegations: Vec<Delegation>,
    pub(super) sender_checks: Vec<(SenderCheck, Origin)>,
    pub(super) nested_lists: usize,
    /// The number of table lines that the nested lists have read.
    pub(super) nested_lines: usize,
}

impl Evaluation {
    pub(super) fn has_same_rules(&self, other: &Self) -> bool {
        fn effect(rule: &Rule) -> (&Condition, &Verdict) {
            (&rule.when, &rule.verdict)
        }
        self.rules.iter().map(effect).eq(other.rules.iter().map(effect))
    }

    /// Chains two lists. If that takes too many rules, reports it and keeps only the second.
    pub(super) fn chain(
        &mut self,
        scope: Scope<'_>,
        origin: &Origin,
        first: &[Rule],
        proceed: &Verdict,
        second: Vec<Rule>,
    ) -> Vec<Rule> {
        chain(first, proceed, &second).unwrap_or_else(|TooManyRules| {
            let note = format!(
                "It would take more than {MAX_RULES} Access rules, or more than {MAX_PATTERNS} \
                 entries in them. Write fewer by hand, or use a hook."
            );
            // The narrowed copies of a rule share its lines, which need reporting only once.
            let mut seen = HashSet::new();
            for rule in first {
                if seen.insert(rule.origins.as_ptr()) {
                    for line in rule.origins.iter() {
                        scope.report.not_possible(line, &note);
                    }
                }
            }
            self.doubt(scope, origin, &note);
            second
        })
    }

    pub(super) fn doubt(&mut self, scope: Scope<'_>, origin: &Origin, note: &str) {
        scope.report.not_possible(origin, note);
        self.doubts.push(origin.clone());
    }
}

pub(super) struct Evaluator<'a> {
    pub(super) site: &'a Site<'a>,
    /// The mail for served domains, if there are any.
    pub(super) served: Option<Condition>,
    /// The mail from the domains that end here, which Postfix does not look up in DNS.
    pub(super) hosted_senders: Option<Condition>,
    /// The refusals of the transport error(8), which apply to every client.
    transport_rules: Vec<Rule>,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(site: &'a Site<'a>, domains: &Domains, router: &Router<'_>) -> Self {
        let hosted = domains.names().filter(|name| domains.class(name) != Class::Relay);
        Self {
            site,
            hosted_senders: Condition::of(Field::From, hosted.map(|name| format!("@{name}"))),
            served: Condition::of(Field::To, domains.names().map(|name| format!("@{name}"))),
            transport_rules: super::transports::rules(site, domains, router),
        }
    }

    /// Returns the rules under which a client passes all lists of a listener.
    pub(super) fn evaluate(&self, client: Client, listener: &Listener<'_>) -> Evaluation {
        let mut result = Evaluation { listener: listener.name, ..Evaluation::default() };
        let scope = listener.scope;
        let mut lists = Vec::new();
        let certificates = scope.get("smtpd_tls_req_ccert");
        if certificates.is_yes() && listener.requires_tls() {
            result.doubt(scope, &certificates.origin, "Give each Submitter its certificates.");
        }
        for (number, (name, implied)) in LISTS.into_iter().enumerate() {
            let list = scope.take(name, "Access rules. Each restriction is listed separately.");
            let mut pass =
                Pass { evaluator: self, scope, client, listener, position: (number, 0), result: &mut result };
            let rules = pass.list(&list.origin, &list.value, implied, 0);
            lists.push((list.origin, rules));
        }
        let mut transports = self.transport_rules.clone();
        // An unauthenticated client cannot reach the default transport anyway.
        transports.retain(|rule| client != Client::Unauthenticated || !rule.when.is_always());
        lists.push((self.site.main.get("transport_maps").origin, transports));
        let mut rules = Vec::new();
        for (origin, mut list) in lists.into_iter().rev() {
            let ends = list.iter_mut().filter(|rule| rule.verdict == Verdict::Dunno);
            ends.for_each(|rule| rule.verdict = Verdict::Permit);
            rules = result.chain(self.site.main, &origin, &list, &Verdict::Permit, rules);
        }
        // Sites often name a restriction in several lists, and only its first rule can decide.
        for rule in rules {
            if !result.rules.iter().any(|earlier| rule.when.repeats(&earlier.when)) {
                result.rules.push(rule);
            }
        }
        result
    }

    /// Returns the rules that let mail pass to domains that are not served, or `None` if it passes
    /// without a rule.
    pub(super) fn relay_permits<'e>(&self, evaluation: &'e Evaluation) -> Option<Vec<&'e Rule>> {
        let served = self.served.as_ref().and_then(|c| c.patterns(Field::To));
        let relays = |rule: &&Rule| {
            let both = served.zip(rule.when.patterns(Field::To));
            let is_served = both.is_some_and(|(served, to)| served.covers_all(to));
            rule.verdict == Verdict::Permit && !is_served
        };
        is_exhaustive(&evaluation.rules).then(|| evaluation.rules.iter().filter(relays).collect())
    }
}
