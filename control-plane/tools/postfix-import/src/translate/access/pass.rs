//! Turns one restriction list into rules, with the tables and classes that it refers to.
use super::{
    delegation::{self, Delegation, Position},
    logins::SenderCheck,
    restrictions::{Client, Evaluation, Evaluator, LISTS_AT_RCPT},
    rules::{Rule, Verdict, is_exhaustive},
    vocabulary::{self, Action, Meaning, Restriction},
};
use crate::{
    Outcome,
    config::{Scope, Tables},
    report::Origin,
    translate::{
        listeners::Listener,
        matching::{Condition, Field, Lookup, Selection, merged, select},
    },
};

/// Maximum nesting of restriction classes and tables.
const MAX_DEPTH: usize = 8;
/// Maximum number of nested lists in one evaluation, because classes can refer to each other.
const MAX_NESTED_LISTS: usize = 2000;
/// Maximum number of table lines that they read together, because each can name the same table.
const MAX_NESTED_LINES: usize = 500_000;

const RULE: &str = "An Access rule.";

/// One pass over the lists of one listener.
pub(super) struct Pass<'p, 'a> {
    pub(super) evaluator: &'p Evaluator<'a>,
    pub(super) scope: Scope<'p>,
    pub(super) listener: &'p Listener<'p>,
    /// The restriction of the outermost list that is being read.
    pub(super) position: Position,
    pub(super) client: Client,
    pub(super) result: &'p mut Evaluation,
}

impl Pass<'_, '_> {
    pub(super) fn list(&mut self, origin: &Origin, list: &str, implied: &'static str, depth: usize) -> Vec<Rule> {
        self.result.nested_lists += usize::from(depth > 0);
        if depth > MAX_DEPTH
            || self.result.nested_lists > MAX_NESTED_LISTS
            || (depth > 0 && self.result.nested_lines > MAX_NESTED_LINES)
        {
            let note = "Restriction classes and tables are nested too deeply or too often. \
                        Write the rules by hand.";
            self.result.doubt(self.scope, origin, note);
            return Vec::new();
        }
        let mut steps = Vec::new();
        let mut is_reached = true;
        let classes = self.scope.get("smtpd_restriction_classes");
        for restriction in vocabulary::parse(list, implied, &classes.words()) {
            let origin = origin.part(&restriction.label());
            let feature = if classes.words().contains(&restriction.name) {
                "custom class".to_owned()
            } else {
                format!("restriction {}", restriction.current_name())
            };
            self.scope.report.uses(&origin, &feature);
            self.position.1 += usize::from(depth == 0);
            if !is_reached {
                let note = "An earlier restriction always decides.";
                self.scope.report.otherwise(&origin, Outcome::NotNeeded, note);
                continue;
            }
            let rules = self.restriction(&origin, restriction, depth);
            is_reached = !is_exhaustive(&rules) || rules.iter().any(|r| r.verdict == Verdict::Dunno);
            steps.push((origin, rules));
        }
        self.report_order(&steps);
        steps.into_iter().rev().fold(Vec::new(), |rest, (origin, rules)| {
            self.result.chain(self.scope, &origin, &rules, &Verdict::Dunno, rest)
        })
    }

    /// Reports the restrictions of a list that become no rules, and so lose their place in it.
    fn report_order(&self, steps: &[(Origin, Vec<Rule>)]) {
        let has = |rules: &[Rule], test: fn(&Verdict) -> bool| rules.iter().any(|rule| test(&rule.verdict));
        let first_permit = steps.iter().position(|(_, rules)| has(rules, |v| *v == Verdict::Permit));
        let last_refusal = steps.iter().rposition(|(_, rules)| has(rules, Verdict::refuses));
        let report = self.scope.report;
        for (at, (origin, _)) in steps.iter().enumerate() {
            let is_hook = self.result.delegations.iter().any(|d| d.origin == *origin);
            let is_sender_check = self.result.sender_checks.iter().any(|(_, o)| o == origin);
            if (is_hook || is_sender_check) && first_permit.is_some_and(|permit| permit < at) {
                report.differs(origin, "It also applies to the mail that an earlier restriction of this list permits.");
            }
            if is_hook && last_refusal.is_some_and(|refusal| refusal > at) {
                report.differs(origin, "The hook's OK does not skip the later restrictions of this list.");
            }
        }
    }

    fn restriction(&mut self, origin: &Origin, restriction: Restriction<'_>, depth: usize) -> Vec<Rule> {
        let scope = self.scope;
        let client = self.client;
        let classes = scope.take("smtpd_restriction_classes", "Access rules.");
        for class in classes.words() {
            let note = "No restriction that a client reaches uses this class.";
            scope.report.otherwise(&scope.get(class).origin, Outcome::NotNeeded, note);
        }
        if classes.words().contains(&restriction.name) {
            scope.report.translated(origin, RULE);
            let class = scope.take(restriction.name, "Access rules.");
            scope.report.mark_custom(&class.origin, "class");
            return self.list(&class.origin, &class.value, "table", depth + 1);
        }
        let rule = |when: Option<Condition>, verdict| {
            let origins = [origin.clone()].into();
            Vec::from_iter(when.map(|when| Rule { origins, when, verdict }))
        };
        let only_if = |holds: bool| holds.then(Condition::default);
        let served = || self.evaluator.served.clone();
        let is_stranger = client == Client::Unauthenticated;
        if let Some(note) = restriction.difference(client) {
            scope.report.differs(origin, note);
        }
        let (rules, note) = match restriction.meaning() {
            Meaning::Rule(when, verdict) => (rule(Some(when), verdict), RULE),
            Meaning::Table(lookup) => (self.table(origin, restriction.argument, lookup, depth), "Access rules."),
            Meaning::PermitMynetworks => (
                rule(only_if(client == Client::InMynetworks), Verdict::Permit),
                "The following rules do not apply to mynetworks.",
            ),
            Meaning::PermitAuthenticated => (
                rule(only_if(client == Client::Authenticated), Verdict::Permit),
                "The following rules do not apply to users who log in.",
            ),
            Meaning::PermitServed => (rule(only_if(is_stranger).or_else(served), Verdict::Permit), RULE),
            Meaning::RefuseRelaying(verdict) => {
                let served = rule(served().filter(|_| !is_stranger), Verdict::Dunno);
                let others = rule(only_if(!is_stranger), verdict);
                ([served, others].concat(), "Only Submitters can relay.")
            }
            Meaning::UnknownSenderDomain => {
                let state = |state: &str| Some(Condition::test(format!("fromDomain == '{state}'")));
                let rules = [
                    rule(self.evaluator.hosted_senders.clone(), Verdict::Dunno),
                    rule(state("missing"), Verdict::Tempfail("Sender domain does not exist".into())),
                    rule(state("nomail"), Verdict::Reject("Sender domain accepts no mail".into())),
                ];
                (rules.concat(), "Access rules.")
            }
            Meaning::VerifyRecipient => {
                self.result.verifies_recipients = true;
                (Vec::new(), "`recipients: ask` in each Domain that has no list.")
            }
            Meaning::SenderLogin if !self.listener.offers_logins() => {
                scope.report.not_needed(origin, "Postfix ignores it on a port without logins.");
                return Vec::new();
            }
            Meaning::SenderLogin => (
                self.sender_login(origin, &restriction.current_name(), depth),
                "Only its owners can use a sender address.",
            ),
            Meaning::PolicyService => {
                if let Err(why) = self.delegate(origin, restriction.argument, depth) {
                    self.result.doubt(scope, origin, why);
                }
                (Vec::new(), "checks.hooks in the relay configuration.")
            }
            Meaning::Differs(note) => {
                scope.report.differs(origin, note);
                return Vec::new();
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

    fn delegate(&mut self, origin: &Origin, service: &str, depth: usize) -> Result<(), &'static str> {
        if depth > 0 {
            return Err("A hook is asked about all mail of a kind of client, and not from a table \
                        or a class. Make the exceptions in the service, and name it in a \
                        restriction list.");
        }
        if self.position.0 >= LISTS_AT_RCPT {
            return Err("A policy service is asked only at RCPT. Use a milter for the whole \
                        message, or an Access rule with a rate.");
        }
        let hook = delegation::hook(self.scope, origin, service)?;
        // A hook cannot tell these clients from those of mynetworks.
        if self.client == Client::Listed {
            self.result.doubts.push(origin.clone());
        }
        self.result.delegations.push(Delegation {
            origin: origin.clone(),
            listener: self.listener.name,
            position: self.position,
            client: self.client,
            hook,
        });
        Ok(())
    }

    /// Translates `reject_sender_login_mismatch` and its kin. The Directory checks the users who log
    /// in, and rules keep other clients from the addresses that have an owner.
    fn sender_login(&mut self, origin: &Origin, name: &str, depth: usize) -> Vec<Rule> {
        let is_user = self.client == Client::Authenticated;
        let exempt = if is_user { "reject_unauthenticated" } else { "reject_authenticated" };
        if name.starts_with(exempt) {
            return Vec::new();
        }
        let owners = self.scope.tables("smtpd_sender_login_maps", "The owners of sender addresses.");
        let report = self.scope.report;
        if !owners.is_complete() {
            self.result.doubt(self.scope, origin, "smtpd_sender_login_maps cannot be read in full.");
        }
        if is_user {
            if depth > 0 {
                report.differs(origin, "It applies to all mail of users who log in.");
            }
            let check =
                if name.starts_with("reject_known") { SenderCheck::OwnedAddresses } else { SenderCheck::AllAddresses };
            self.result.sender_checks.push((check, origin.clone()));
            return Vec::new();
        }
        let mut lines = select(self.evaluator.site, &owners, Lookup::Address(Field::From));
        lines.iter_mut().for_each(|line| line.value.clear());
        let rule = |line: Selection| {
            line.origins.iter().for_each(|o| report.translated(o, RULE));
            Rule { origins: line.origins.into(), when: line.when, verdict: Verdict::Reject("Not logged in".into()) }
        };
        merged(lines).into_iter().map(rule).collect()
    }

    fn table(&mut self, origin: &Origin, name: &str, lookup: Lookup, depth: usize) -> Vec<Rule> {
        let tables = Tables::open(self.scope.postfix, origin, &[name]);
        let report = self.scope.report;
        if !tables.is_complete() {
            self.result.doubts.push(origin.clone());
        }
        if depth > 0 {
            self.result.nested_lines += tables.entries().count();
        }
        let mut rules = Vec::new();
        for Selection { origins, when, value, .. } in merged(select(self.evaluator.site, &tables, lookup)) {
            let report_all = |note| origins.iter().for_each(|line| report.not_possible(line, note));
            origins.iter().for_each(|line| report.translated(line, RULE));
            if let Some(feature) = vocabulary::action_feature(&value) {
                origins.iter().for_each(|line| report.uses(line, &feature));
            }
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
                    let nested = self.list(origins.first().unwrap_or(origin), &value, "table", depth + 1);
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
            if verdict.refuses()
                && lookup == Lookup::Access(Field::To)
                && when == Condition::test("to.startsWith('postmaster@')")
            {
                report_all("A rule refuses a postmaster only by its full address. List them.");
            }
            let origins = origins.into();
            rules.push(Rule { origins, when, verdict });
        }
        let end = rules.iter().position(|rule| rule.when.is_always());
        rules.truncate(end.map_or(rules.len(), |at| at + 1));
        rules
    }
}
