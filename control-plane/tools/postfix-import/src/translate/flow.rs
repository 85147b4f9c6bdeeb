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
    listeners::{Listeners, MX, SUBMISSION},
    matching::{Condition, Field, Lookup, RuleSet, Selection, merged, select},
    routing::{Domains, Router},
    site::Site,
};
use crate::{
    report::{Origin, Report},
    yaml::{Fields, PolicyFile, Value},
};

const ALL_MAIL: &[&str] = &[MX, SUBMISSION];
/// Maximum number of rules for one table of copies. Each is compared with all before it.
const MAX_COPY_RULES: usize = 2000;
const RULE: &str = "A Flow rule.";

struct Flow<'a> {
    rules: RuleSet,
    report: &'a Report,
}

impl Flow<'_> {
    /// Adds a rule, and reports the outcome for the lines that it comes from.
    fn add(&mut self, origins: &[Origin], listeners: &[&str], when: &Condition, action: Fields) {
        let Some(first) = origins.first() else { return };
        let added = self.rules.add(first, listeners, when, action);
        for origin in origins {
            match &added {
                Ok(()) => self.report.translated(origin, RULE),
                Err(why) => self.report.not_possible(origin, why),
            }
        }
    }

    fn not_possible(&self, origins: &[Origin], note: &str) {
        origins
            .iter()
            .for_each(|origin| self.report.not_possible(origin, note));
    }
}

pub(super) fn write(
    site: &Site<'_>,
    listeners: &Listeners<'_>,
    domains: &Domains,
    router: &Router<'_>,
    policy: &mut PolicyFile,
) {
    let mut flow = Flow {
        rules: RuleSet::new("Flow", "postfix"),
        report: site.main.report,
    };
    copies(site, &mut flow);
    rewritten_senders(site, &mut flow);
    header_checks::add(site, listeners, &mut flow);
    routes::add(site, domains, router, &mut flow);
    flow.rules.write(policy);
}

/// Returns the one fixed address that a table line gives.
fn fixed_address(site: &Site<'_>, flow: &Flow<'_>, line: &Selection) -> Option<String> {
    let address = site
        .qualify(&line.value)
        .filter(|_| !line.value.contains('$'));
    if address.is_none() {
        let note = "A Flow rule needs one fixed, full address. Write a rule for each.";
        flow.not_possible(&line.origins, note);
    }
    address
}

fn copies(site: &Site<'_>, flow: &mut Flow<'_>) {
    let always = site.main.take("always_bcc", RULE);
    let always = (!always.value.is_empty()).then(|| Selection {
        origins: vec![always.origin],
        when: Condition::default(),
        value: always.value,
        key: None,
    });
    let lines = |name, note, field| {
        let tables = site.main.tables(name, note);
        merged(select(site, &tables, Lookup::Address(field)))
    };
    let through_aliases = "Flow rules. They also copy the mail that reaches a mailbox by an alias.";
    for lines in [
        Vec::from_iter(always),
        lines("sender_bcc_maps", "Flow rules.", Field::From),
        lines("recipient_bcc_maps", through_aliases, Field::To),
    ] {
        for (at, line) in lines.iter().enumerate() {
            if at >= MAX_COPY_RULES {
                flow.not_possible(
                    &line.origins,
                    "The table has too many different copies. Use aliases.",
                );
                continue;
            }
            let Some(address) = fixed_address(site, flow, line) else {
                continue;
            };
            let earlier = lines
                .iter()
                .take(at)
                .filter(|other| other.value != line.value);
            let when = earlier.fold(line.when.clone(), |when, other| when.except(&other.when));
            let action = Fields::default().with("copyTo", Value::list([address]));
            flow.add(&line.origins, ALL_MAIL, &when, action);
        }
    }
}

fn rewritten_senders(site: &Site<'_>, flow: &mut Flow<'_>) {
    let note =
        "Flow rules for submissions. They go by the envelope sender, and replace it and From.";
    site.main.take(
        "local_header_rewrite_clients",
        "Senders are rewritten in all submissions.",
    );
    // Postfix applies these tables in the opposite order, so the last one sees a sender first.
    for name in [
        "smtp_generic_maps",
        "canonical_maps",
        "sender_canonical_maps",
    ] {
        let parameter = site.main.get(name);
        if parameter
            .words()
            .iter()
            .any(|t| t.starts_with("tcp:") || t.starts_with("socketmap:"))
        {
            let note = "If that is postsrsd, write `srs: true` in each Domain instead.";
            flow.report.not_possible(&parameter.origin, note);
        }
        let tables = if name == "smtp_generic_maps" {
            let tables = site.main.tables(name, note);
            let note = "Only senders are rewritten, whereas Postfix also rewrites recipients. If \
                        mail is sent to this address, add an alias or correct it at its source.";
            for entry in tables.entries() {
                flow.report.not_possible(&entry.origin, note);
            }
            tables
        } else {
            canonical::tables(site.main, name, "envelope_sender", note)
        };
        for line in merged(select(site, &tables, Lookup::Address(Field::From)))
            .iter()
            .rev()
        {
            if let Some(address) = fixed_address(site, flow, line) {
                let action = Fields::default().with("rewriteFrom", address);
                flow.add(&line.origins, &[SUBMISSION], &line.when, action);
            }
        }
    }
}
