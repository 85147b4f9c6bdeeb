//! Turns one restriction list into rules, with the tables and classes that it refers to.
use super::{
    restrictions::{Client, Evaluation, Evaluator},
    rules::{Rule, Verdict, is_exhaustive},
    vocabulary::{self, Action, Meaning, Restriction},
};
use crate::{
    Outcome,
    config::{Scope, Tables},
    report::Origin,
    translate::matching::{Condition, Lookup, Selection, merged, select},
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
    pub(super) client: Client,
    pub(super) result: &'p mut Evaluation,
}

impl Pass<'_, '_> {
    pub(super) fn list(
        &mut self,
        origin: &Origin,
        list: &str,
        implied: &'static str,
        depth: usize,
    ) -> Vec<Rule> {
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
        let (mut steps, mut is_reached) = (Vec::new(), true);
        let classes = self.scope.get("smtpd_restriction_classes");
        for restriction in vocabulary::parse(list, implied, &classes.words()) {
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
        for class in classes.words() {
            let note = "No restriction that a client reaches uses this class.";
            scope
                .report
                .otherwise(&scope.get(class).origin, Outcome::NotNeeded, note);
        }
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
        let served = || self.evaluator.served.clone();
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
        if depth > 0 {
            self.result.nested_lines += tables.entries().count();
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
