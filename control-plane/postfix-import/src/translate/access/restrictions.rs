//! Evaluates the restriction lists of smtpd(8) for one kind of client (SMTPD_ACCESS_README). What
//! is known about the client decides at once, and the rest becomes rules.
use super::{
    rules::{Rule, TooManyRules, Verdict, chain, is_exhaustive},
    vocabulary::{self, Action, Meaning, Restriction},
};
use crate::{
    Outcome,
    config::{Scope, Tables},
    report::Origin,
    translate::{
        listeners::Listener,
        matching::{Condition, Field, Lookup, Selection, merged, select},
        routing::{Domains, Router},
        site::Site,
    },
};
use std::collections::BTreeSet;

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
/// Maximum nesting of restriction classes and tables.
const MAX_DEPTH: usize = 8;
/// Maximum number of nested lists in one evaluation, because classes can refer to each other.
const MAX_NESTED_LISTS: usize = 2000;

const RULE: &str = "An Access rule.";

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
    pub(super) rules: Vec<Rule>,
    /// What the client passes that may refuse it, and has no translation.
    pub(super) doubts: Vec<Origin>,
    pub(super) verifies_recipients: bool,
    nested_lists: usize,
}

impl Evaluation {
    /// Whether both treat all mail alike.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        fn effect(rule: &Rule) -> (&Condition, &Verdict) {
            (&rule.when, &rule.verdict)
        }
        self.doubts == other.doubts
            && self
                .rules
                .iter()
                .map(effect)
                .eq(other.rules.iter().map(effect))
    }

    /// Chains two lists. If that takes too many rules, reports it and keeps only the second.
    fn chain(
        &mut self,
        scope: Scope<'_>,
        origin: &Origin,
        first: &[Rule],
        proceed: &Verdict,
        second: Vec<Rule>,
    ) -> Vec<Rule> {
        chain(first, proceed, &second).unwrap_or_else(|TooManyRules| {
            let note = "It would take too many Access rules. Write fewer by hand, or use a hook.";
            let lines = first.iter().flat_map(|rule| rule.origins.iter());
            lines.for_each(|line| scope.report.not_possible(line, note));
            self.doubt(scope, origin, note);
            second
        })
    }

    fn doubt(&mut self, scope: Scope<'_>, origin: &Origin, note: &str) {
        scope.report.not_possible(origin, note);
        self.doubts.push(origin.clone());
    }
}

pub(super) struct Evaluator<'a> {
    site: &'a Site<'a>,
    /// The patterns for the recipients in served domains.
    served: BTreeSet<String>,
    /// The refusals of the transport error(8), which apply to every client.
    transport_rules: Vec<Rule>,
}

/// One pass over the lists of one listener.
struct Pass<'p, 'a> {
    evaluator: &'p Evaluator<'a>,
    scope: Scope<'p>,
    client: Client,
    result: &'p mut Evaluation,
}

impl<'a> Evaluator<'a> {
    pub(super) fn new(site: &'a Site<'a>, domains: &Domains, router: &Router<'_>) -> Self {
        Self {
            site,
            served: domains.names().map(|name| format!("@{name}")).collect(),
            transport_rules: super::transports::rules(site, domains, router),
        }
    }

    /// Returns the rules under which a client passes all lists of all `listeners`.
    pub(super) fn evaluate(&self, client: Client, listeners: &[&Listener<'_>]) -> Evaluation {
        let mut result = Evaluation::default();
        let (mut lists, mut seen) = (Vec::new(), BTreeSet::new());
        for Listener { scope, .. } in listeners {
            let certificates = scope.get("smtpd_tls_req_ccert");
            if certificates.is_yes() {
                result.doubt(
                    *scope,
                    &certificates.origin,
                    "Give each Submitter its certificates.",
                );
            }
            for (name, implied) in LISTS {
                let list = scope.take(name, "Access rules. Each restriction is listed separately.");
                let mut pass = Pass {
                    evaluator: self,
                    scope: *scope,
                    client,
                    result: &mut result,
                };
                let rules = pass.list(&list.origin, &list.value, implied, 0);
                if seen.insert((name, list.value)) {
                    lists.push((list.origin, rules));
                }
            }
        }
        let mut transports = self.transport_rules.clone();
        // An unauthenticated client cannot reach the default transport anyway.
        transports.retain(|rule| client != Client::Unauthenticated || !rule.when.is_always());
        lists.push((self.site.main.get("transport_maps").origin, transports));
        let mut rules = Vec::new();
        for (origin, mut list) in lists.into_iter().rev() {
            let ends = list
                .iter_mut()
                .filter(|rule| rule.verdict == Verdict::Dunno);
            ends.for_each(|rule| rule.verdict = Verdict::Permit);
            rules = result.chain(self.site.main, &origin, &list, &Verdict::Permit, rules);
        }
        result.rules = rules;
        result
    }

    /// Returns the rules that let mail pass to domains that are not served, or `None` if it passes
    /// without a rule.
    pub(super) fn relay_permits<'e>(&self, evaluation: &'e Evaluation) -> Option<Vec<&'e Rule>> {
        let is_served =
            |to: &BTreeSet<String>| to.iter().all(|p| Field::To.covers(&self.served, p));
        let relays = |rule: &&Rule| {
            rule.verdict == Verdict::Permit && !rule.when.patterns(Field::To).is_some_and(is_served)
        };
        is_exhaustive(&evaluation.rules).then(|| evaluation.rules.iter().filter(relays).collect())
    }
}

impl Pass<'_, '_> {
    fn list(
        &mut self,
        origin: &Origin,
        list: &str,
        implied: &'static str,
        depth: usize,
    ) -> Vec<Rule> {
        self.result.nested_lists += usize::from(depth > 0);
        if depth > MAX_DEPTH || self.result.nested_lists > MAX_NESTED_LISTS {
            let note =
                "Restriction classes and tables are nested too deeply. Write the rules by hand.";
            self.result.doubt(self.scope, origin, note);
            return Vec::new();
        }
        let (mut steps, mut is_reached) = (Vec::new(), true);
        for restriction in vocabulary::parse(list, implied) {
            let origin = origin.part(&restriction.label());
            if !is_reached {
                let note = "An earlier restriction always decides.";
                self.scope
                    .report
                    .otherwise(&origin, Outcome::NotNeeded, note);
                continue;
            }
            let rules = self.restriction(&origin, restriction, depth);
            is_reached =
                !is_exhaustive(&rules) || rules.iter().any(|r| r.verdict == Verdict::Dunno);
            steps.push((origin, rules));
        }
        steps
            .into_iter()
            .rev()
            .fold(Vec::new(), |rest, (origin, rules)| {
                self.result
                    .chain(self.scope, &origin, &rules, &Verdict::Dunno, rest)
            })
    }

    fn restriction(
        &mut self,
        origin: &Origin,
        restriction: Restriction<'_>,
        depth: usize,
    ) -> Vec<Rule> {
        let (scope, client) = (self.scope, self.client);
        let classes = scope.take("smtpd_restriction_classes", "Access rules.");
        if classes.words().contains(&restriction.name) {
            scope.report.translated(origin, RULE);
            let class = scope.take(restriction.name, "Access rules.");
            return self.list(&class.origin, &class.value, "table", depth + 1);
        }
        let rule = |when: Option<Condition>, verdict| {
            let origins = [origin.clone()].into();
            Vec::from_iter(when.map(|when| Rule {
                origins,
                when,
                verdict,
            }))
        };
        let only_if = |holds: bool| holds.then(Condition::default);
        let served = || Condition::of(Field::To, self.evaluator.served.iter().cloned());
        let is_stranger = client == Client::Unauthenticated;
        let (rules, note) = match restriction.meaning() {
            Meaning::Rule(when, verdict) => (rule(Some(when), verdict), RULE),
            Meaning::Table(lookup) => (
                self.table(origin, restriction.argument, lookup, depth),
                "Access rules.",
            ),
            Meaning::PermitMynetworks => (
                rule(only_if(client == Client::InMynetworks), Verdict::Permit),
                "The following rules do not apply to mynetworks.",
            ),
            Meaning::PermitAuthenticated => (
                rule(only_if(client == Client::Authenticated), Verdict::Permit),
                "The following rules do not apply to users who log in.",
            ),
            Meaning::PermitServed => (
                rule(only_if(is_stranger).or_else(served), Verdict::Permit),
                RULE,
            ),
            Meaning::RefuseRelaying(verdict) => {
                let served = rule(served().filter(|_| !is_stranger), Verdict::Dunno);
                let others = rule(only_if(!is_stranger), verdict);
                ([served, others].concat(), "Only Submitters can relay.")
            }
            Meaning::UnknownSenderDomain => {
                let when = (!is_stranger).then(|| Condition::test("fromDomain == 'missing'"));
                let verdict = Verdict::Tempfail("Sender domain does not exist".into());
                (
                    rule(when, verdict),
                    "sessions.senderDomains, which is on by default.",
                )
            }
            Meaning::VerifyRecipient => {
                self.result.verifies_recipients = true;
                (
                    Vec::new(),
                    "`recipients: ask` in each Domain that has no list.",
                )
            }
            Meaning::SenderLogin => {
                // It can also refuse a client that uses somebody's address without logging in.
                let has_owners = !scope.get("smtpd_sender_login_maps").value.is_empty();
                if has_owners && !restriction.name.starts_with("reject_authenticated") {
                    let note =
                        "Limit the senders of each Submitter. On port 25, write an Access rule.";
                    self.result.doubt(scope, origin, note);
                }
                (Vec::new(), "A Submitter can use only its senders.")
            }
            Meaning::NotNeeded(note) => {
                scope.report.not_needed(origin, note);
                return Vec::new();
            }
            Meaning::UnknownPermit(note) => {
                scope.report.not_possible(origin, note);
                return Vec::new();
            }
            Meaning::Unknown(note) => {
                self.result.doubt(scope, origin, note);
                return Vec::new();
            }
        };
        scope.report.translated(origin, note);
        rules
    }

    fn table(&mut self, origin: &Origin, name: &str, lookup: Lookup, depth: usize) -> Vec<Rule> {
        let (tables, report) = (
            Tables::open(self.scope.postfix, origin, &[name]),
            self.scope.report,
        );
        if !tables.is_complete() {
            self.result.doubts.push(origin.clone());
        }
        let mut rules = Vec::new();
        for Selection {
            origins,
            when,
            value,
            ..
        } in merged(select(self.evaluator.site, &tables, lookup))
        {
            let report_all = |note| {
                origins
                    .iter()
                    .for_each(|line| report.not_possible(line, note))
            };
            origins
                .iter()
                .for_each(|line| report.translated(line, RULE));
            let verdict = match vocabulary::action(&value) {
                Action::Decides(verdict) => verdict,
                Action::Replaced(verdict, note) => {
                    report_all(note);
                    verdict
                }
                Action::Diverts(note) => {
                    report_all(note);
                    self.result.doubts.push(origin.clone());
                    Verdict::Dunno
                }
                Action::Restrictions => {
                    let nested = self.list(
                        origins.first().unwrap_or(origin),
                        &value,
                        "table",
                        depth + 1,
                    );
                    rules.extend(nested.iter().filter_map(|rule| rule.narrowed(&when)));
                    if is_exhaustive(&nested) {
                        continue;
                    }
                    Verdict::Dunno
                }
            };
            if verdict != Verdict::Permit && when == Condition::test("from == ''") {
                report_all("Access rules cannot refuse the null sender. A hook can.");
                self.result.doubts.push(origin.clone());
                continue;
            }
            let origins = origins.into();
            rules.push(Rule {
                origins,
                when,
                verdict,
            });
        }
        let end = rules.iter().position(|rule| rule.when.is_always());
        rules.truncate(end.map_or(rules.len(), |at| at + 1));
        rules
    }
}
