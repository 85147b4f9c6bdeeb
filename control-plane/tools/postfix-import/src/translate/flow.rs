//! Copies, rewritten senders, header checks, and routes by sender or mailbox become Flow rules.
//!
//! In a Postfix table the first match decides, whereas every Flow rule that matches acts. For
//! `route` and `rewriteFrom` the last rule wins, so their lines are written in reverse order. A rule
//! with any other action has to exclude the lines before it.
mod header_checks;
mod header_pattern;
mod routes;

use super::{
    canonical,
    listeners::{Listeners, MX, SUBMISSION, Via},
    matching::{Condition, Field, Lookup, RuleSet, Selection, literal, merged, select},
    routing::{Domains, Router},
    site::Site,
};
use crate::{
    config::Scope,
    names,
    report::{Origin, Report},
    yaml::{Fields, PolicyFile, Value},
};

const ALL_MAIL: &[&str] = &[MX, SUBMISSION];
/// Maximum number of rules for one table of copies. Each is compared with all before it.
const MAX_COPY_RULES: usize = 2000;
const RULES: &str = "Flow rules.";

struct Flow<'a> {
    rules: RuleSet,
    /// The address that a rule gives to every sender.
    common_sender: Option<String>,
    report: &'a Report,
}

impl Flow<'_> {
    /// Adds a rule, and reports the outcome for the lines that it comes from.
    fn add(&mut self, origins: &[Origin], listeners: &[&str], when: &Condition, action: Fields) {
        let Some(first) = origins.first() else { return };
        let added = self.rules.add(first, listeners, when, action);
        for origin in origins {
            match &added {
                Ok(()) => self.report.translated(origin, RULES),
                Err(why) => self.report.not_possible(origin, why),
            }
        }
    }

    /// Returns the action that makes a copy.
    fn copy_to(&self, address: String) -> Fields {
        let note = "A copy takes no route that depends on the sender, and comes from <> if its \
                    next hop lacks DSNs.";
        self.report.differs(&Origin::built_in("copies"), note);
        Fields::default().with("copyTo", Value::list([address]))
    }

    fn not_possible(&self, origins: &[Origin], note: &str) {
        origins.iter().for_each(|origin| self.report.not_possible(origin, note));
    }
}

pub(super) fn write(
    site: &Site<'_>,
    listeners: &Listeners<'_>,
    domains: &Domains,
    router: &Router<'_>,
    policy: &mut PolicyFile,
) {
    let mut flow = Flow { rules: RuleSet::new("Flow", "postfix"), common_sender: None, report: site.main.report };
    copies(site, listeners, &mut flow);
    masqueraded_senders(site, &mut flow);
    rewritten_senders(site, listeners, &mut flow);
    header_checks::add(site, listeners, router.is_gateway(domains), &mut flow);
    routes::add(site, domains, router, &mut flow);
    flow.rules.write(policy);
}

/// Returns the one fixed address that a table line gives.
fn fixed_address(site: &Site<'_>, flow: &Flow<'_>, line: &Selection) -> Option<String> {
    let address = site.qualify(&line.value).filter(|_| !line.value.contains('$'));
    if address.is_none() {
        let note = "A Flow rule needs one fixed, full address. Write a rule for each.";
        flow.not_possible(&line.origins, note);
    }
    address
}

/// Returns a scope for each value that a parameter of cleanup(8) has, with the listeners that use it.
fn scopes<'a>(site: &Site<'a>, listeners: &Listeners<'a>, name: &str) -> Vec<(Scope<'a>, Via)> {
    if listeners.all().is_empty() || name.starts_with("smtp_") {
        return vec![(site.main, Via::default())];
    }
    let main = site.main.get(name);
    if !main.value.is_empty() {
        site.main.report.not_needed(&main.origin, "No listener uses it.");
    }
    let groups = listeners.group_by(|listener| {
        let is_skipped = name == "header_checks" && listener.has_option("no_header_body_checks");
        (!is_skipped).then(|| listener.cleanup().take(name, RULES).value)
    });
    let used = groups.into_iter().filter(|(value, ..)| value.is_some());
    used.map(|(_, listener, via)| (listener.cleanup(), via)).collect()
}

fn copies(site: &Site<'_>, listeners: &Listeners<'_>, flow: &mut Flow<'_>) {
    let mut all = Vec::new();
    for (scope, via) in scopes(site, listeners, "always_bcc") {
        let always = scope.take("always_bcc", RULES);
        let always = (!always.value.is_empty()).then(|| Selection {
            origins: vec![always.origin],
            when: Condition::default(),
            value: always.value,
            key: None,
        });
        all.push((Vec::from_iter(always), via));
    }
    for (name, field) in [("sender_bcc_maps", Field::From), ("recipient_bcc_maps", Field::To)] {
        for (scope, via) in scopes(site, listeners, name) {
            let tables = scope.tables(name, RULES);
            let mut lines = merged(select(site, &tables, Lookup::Address(field)));
            for line in &mut lines {
                // Postfix does not look up the null sender, which a pattern could match.
                if field == Field::From && !line.when.is_simple() {
                    line.when = line.when.clone().with_test("from != ''");
                }
            }
            all.push((lines, via));
        }
    }
    for (lines, via) in all {
        for (at, line) in lines.iter().enumerate() {
            if at >= MAX_COPY_RULES {
                flow.not_possible(&line.origins, "The table has too many different copies. Use aliases.");
                continue;
            }
            let Some(address) = fixed_address(site, flow, line) else {
                continue;
            };
            let earlier = lines.iter().take(at).filter(|other| other.value != line.value);
            let when = earlier.fold(line.when.clone(), |when, other| when.except(&other.when));
            let action = via.to_fields().and(when.before_aliases()).and(flow.copy_to(address));
            flow.add(&line.origins, via.roles(), &when, action);
        }
    }
}

/// Translates `masquerade_domains`, in which the first domain above an address decides.
fn masqueraded_senders(site: &Site<'_>, flow: &mut Flow<'_>) {
    let domains = site.main.take("masquerade_domains", RULES);
    if domains.value.is_empty() {
        return;
    }
    let exceptions = site.main.take("masquerade_exceptions", RULES);
    let mut tests = Vec::new();
    for user in exceptions.words() {
        if !names::is_local_part(user) || user.starts_with(['!', '/']) {
            flow.report.not_possible(&exceptions.origin, "List the users themselves, and import again.");
        }
        tests.push(format!("!from.startsWith({})", literal(&format!("{user}@"))));
    }
    for word in domains.words() {
        let Some(domain) = names::domain(word.trim_start_matches('!')) else {
            flow.report.not_possible(&domains.origin, &format!("{word:?} is not a domain name. Correct it."));
            continue;
        };
        if let Some(below) = Condition::of(Field::From, [format!("@.{domain}")]).filter(|_| !word.starts_with('!')) {
            let when = tests.iter().fold(below, Condition::with_test);
            let action = Fields::default().with("rewriteFrom", format!("@{domain}"));
            flow.add(std::slice::from_ref(&domains.origin), &[SUBMISSION], &when, action);
        }
        tests.extend(["@", "."].map(|mark| format!("!from.endsWith({})", literal(&format!("{mark}{domain}")))));
    }
}

fn rewritten_senders(site: &Site<'_>, listeners: &Listeners<'_>, flow: &mut Flow<'_>) {
    let note = "Flow rules for submissions. They go by the envelope sender, and replace it and From.";

    // Postfix applies these tables in the opposite order, so the last one sees a sender first.
    let names = ["smtp_generic_maps", "canonical_maps", "sender_canonical_maps"];
    let uses = |name| scopes(site, listeners, name).into_iter().map(move |used| (name, used));
    for (name, (scope, via)) in names.into_iter().flat_map(uses) {
        let parameter = scope.get(name);
        if parameter.words().iter().any(|t| t.starts_with("tcp:") || t.starts_with("socketmap:")) {
            let note = "If that is postsrsd, write `srs: true` in each Domain instead.";
            flow.report.not_possible(&parameter.origin, note);
        }
        let tables = if name == "smtp_generic_maps" {
            let tables = scope.tables(name, note);
            let note = "Only senders are rewritten, whereas Postfix also rewrites recipients. If \
                        mail is sent to this address, add an alias or correct it at its source.";
            for entry in tables.entries() {
                flow.report.not_possible(&entry.origin, note);
            }
            tables
        } else {
            canonical::tables(scope, name, "envelope_sender", note)
        };
        if let Some(entry) = tables.entries().find(|entry| entry.key.matches("anybody@any.invalid")) {
            flow.common_sender = site.qualify(&entry.value);
        }
        for line in merged(select(site, &tables, Lookup::Address(Field::From))).iter().rev() {
            if let Some(address) = fixed_address(site, flow, line) {
                let action = via.to_fields().with("rewriteFrom", address);
                flow.add(&line.origins, &[SUBMISSION], &line.when, action);
            }
        }
    }
}
