//! Explains each mail under two policies, and counts the differences. No I/O.
use super::{Example, Group, Replay, Unknown, mail::Mail};
use sealane_policy::{
    Delivery, Explanation, Fact, Given, KeySources, Leaving, ListenerRole, PolicySnapshot, Source, document_key,
    explain_message,
};
use sealane_policy_check::PolicyKeys;
use sealane_wire::v1::{self, document::Kind};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// Maximum number of groups, and of unknowns, in a result.
const MAX_LINES: usize = 20;

/// One property of how a mail is treated, in words, and the document that decides it.
type Aspect = (String, Source);

/// What differs between two policies: the rules of Access and Flow documents, and other documents with an empty field.
pub(super) fn changed_parts(before: &[v1::Document], after: &[v1::Document]) -> BTreeSet<Source> {
    let before = parts(before);
    let after = parts(after);
    let all = before.keys().chain(after.keys());
    all.filter(|part| before.get(*part) != after.get(*part)).cloned().collect()
}

/// Returns the Submitters that stay, but lose a way to log in.
pub(super) fn with_fewer_logins(before: &[v1::Document], after: &[v1::Document]) -> BTreeSet<String> {
    let before = logins(before);
    let after = logins(after);
    let loses = |name: &&&String| after.get(**name).is_some_and(|new| !before[**name].is_subset(new));
    before.keys().filter(loses).map(|name| (*name).clone()).collect()
}

/// Returns the ways in which each Submitter logs in, as fields with their entries.
fn logins(documents: &[v1::Document]) -> BTreeMap<&String, BTreeSet<(&str, &str)>> {
    let mut all = BTreeMap::new();
    for document in documents {
        let Some(Kind::Submitter(s)) = &document.kind else {
            continue;
        };
        let keys = s.api_keys.iter().flat_map(|all| &all.keys);
        let ways = s
            .certificates
            .iter()
            .map(|name| ("certificates", &**name))
            .chain(s.token_subjects.iter().map(|name| ("tokens", &**name)))
            .chain(s.service_accounts.iter().map(|name| ("serviceAccounts", &**name)))
            .chain(keys.map(|key| ("apiKeys", &*key.id)))
            .chain((!s.directory.is_empty()).then_some(("directory", &*s.directory)))
            .chain((!s.password_verifier.is_empty()).then_some(("password", "")));
        all.insert(&s.name, ways.collect());
    }
    all
}

/// The content of one part of a policy.
#[derive(PartialEq)]
enum Part<'a> {
    Access(&'a v1::AccessRule),
    Flow(&'a v1::FlowRule),
    Document(&'a v1::Document),
}

fn parts(documents: &[v1::Document]) -> BTreeMap<Source, Part<'_>> {
    let mut all = BTreeMap::new();
    for document in documents {
        let source = |rule: &str| Source { document: document_key(document), field: rule.to_owned().into() };
        match &document.kind {
            Some(Kind::Access(x)) => all.extend(x.rules.iter().map(|rule| (source(&rule.name), Part::Access(rule)))),
            Some(Kind::Flow(x)) => all
                .extend(x.rules.iter().filter_map(|rule| Some((source(&rule.when.as_ref()?.name), Part::Flow(rule))))),
            _ => drop(all.insert(source(""), Part::Document(document))),
        }
    }
    all
}

fn is_rule(source: &Source) -> bool {
    source.document.starts_with("Access/") || source.document.starts_with("Flow/")
}

/// Returns the key of `source` in [`changed_parts`].
fn part_of(source: &Source) -> Source {
    Source { document: source.document.clone(), field: if is_rule(source) { source.field.clone() } else { "".into() } }
}

/// The counts so far. Each pair is for the policy before the change, and for that after it.
#[derive(Debug)]
pub(super) struct Comparison<'a> {
    policies: [&'a PolicySnapshot; 2],
    keys: [PolicyKeys; 2],
    changed: BTreeSet<Source>,
    with_fewer_logins: BTreeSet<String>,
    totals: Replay,
    groups: BTreeMap<(String, String, Source), (u64, Example)>,
    unknowns: BTreeMap<String, (u64, Example)>,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(
        policies: [&'a PolicySnapshot; 2],
        keys: [PolicyKeys; 2],
        changed: BTreeSet<Source>,
        with_fewer_logins: BTreeSet<String>,
    ) -> Self {
        Self {
            policies,
            keys,
            changed,
            with_fewer_logins,
            totals: Replay::default(),
            groups: BTreeMap::new(),
            unknowns: BTreeMap::new(),
        }
    }

    pub(super) fn add(&mut self, mail: &Mail<'_>) {
        let [before, after] = [0, 1].map(|n| {
            let given = Given { keys: Some(&self.keys[n]), ..mail.given.clone() };
            explain_message(self.policies[n], &mail.question, &given)
        });
        self.totals.recipients += 1;
        let differences = self.differences(&before, &after);
        if let Some(fact) = self.unknown(mail, [&before, &after], differences.is_empty()) {
            self.totals.undetermined += 1;
            self.unknowns.entry(fact).or_insert_with(|| (0, mail.example())).0 += 1;
            return;
        }
        self.totals.changed += u64::from(!differences.is_empty());
        for difference in differences {
            self.groups.entry(difference).or_insert_with(|| (0, mail.example())).0 += 1;
        }
    }

    /// Returns a fact that the history lacks, and on which it depends whether the change matters to the mail. A fact
    /// that both policies need for the same rule has the same effect on both, but that effect may be to decide before
    /// the change does.
    fn unknown(&self, mail: &Mail<'_>, both: [&Explanation; 2], looks_same: bool) -> Option<String> {
        let user = mail.question.user.as_ref();
        if let Some(name) = user.filter(|name| self.with_fewer_logins.contains(*name)) {
            return Some(format!("how the client logged in, for Submitter/{name}"));
        }
        let verdicts_differ = verdict(both[0]).0 != verdict(both[1]).0;
        let has_accepted = |rule: &Source| mail.accepted_by.iter().any(|key| Source::of_rule("Access", key) == *rule);
        for (this, other) in [(both[1], both[0]), (both[0], both[1])] {
            for open in this.open_facts() {
                // An open fact may refuse mail that was refused, but has not refused mail that was accepted.
                let may_decide = has_accepted(&open.by) || (mail.was_refused && open.fact != Fact::PublishedKey);
                // Keys decide what becomes of a difference in encryption, and not whether there is one.
                let is_changed = open.fact != Fact::PublishedKey
                    && self.changed.contains(&part_of(&open.by))
                    && (looks_same || is_rule(&open.by));
                if is_changed
                    || (verdicts_differ && may_decide)
                    || (looks_same && !other.open_facts().any(|known| known == open))
                {
                    return Some(open.to_string());
                }
            }
        }
        let role = if both[0].submitter.is_some() { ListenerRole::Submission } else { ListenerRole::Mx };
        let via = mail.question.listener?;
        let mut rules = self.policies.iter().flat_map(|policy| policy.rules_reading_certificates(role, via));
        let rule = rules.find(|rule| self.changed.contains(rule) || (verdicts_differ && has_accepted(rule)))?;
        Some(format!("the client's certificate, for {rule}"))
    }

    fn differences(&self, before: &Explanation, after: &Explanation) -> BTreeSet<(String, String, Source)> {
        let mut pairs = vec![(verdict(before), verdict(after))];
        if before.refused.is_none() && after.refused.is_none() {
            pairs.extend(of_message(before).into_iter().zip(of_message(after)));
            let by_mailbox: BTreeMap<_, _> = after.deliveries.iter().map(|new| (&new.mailbox, new)).collect();
            for old in &before.deliveries {
                if let Some(new) = by_mailbox.get(&old.mailbox) {
                    pairs.extend(of_delivery(old).into_iter().zip(of_delivery(new)));
                    // A change of what is owed says more than its consequences.
                    if owed_encryption(old) == owed_encryption(new) {
                        pairs.push((of_keys(old), of_keys(new)));
                    }
                }
            }
            let old = of_parts(before);
            let new = of_parts(after);
            let aspect = |parts: &BTreeMap<String, Source>, text: &String| match parts.get(text) {
                Some(by) => (text.clone(), by.clone()),
                None => (format!("no {text}"), Source::default()),
            };
            pairs.extend(old.keys().chain(new.keys()).map(|text| (aspect(&old, text), aspect(&new, text))));
        }
        pairs.retain(|((old, _), (new, _))| old != new);
        let blame = |((old, was_by), (new, by)): (Aspect, Aspect)| {
            let mut sources = [part_of(&by), part_of(&was_by)];
            sources.sort_by_key(|source| (!self.changed.contains(source), source.document.is_empty()));
            let [source, _] = sources;
            (old, new, source)
        };
        pairs.into_iter().map(blame).collect()
    }

    pub(super) fn finish(self) -> Replay {
        let group = |((before, after, by), (count, example)): ((_, _, Source), _)| Group {
            count,
            before,
            after,
            rule: is_rule(&by).then(|| by.field.to_string()),
            document: by.document,
            example,
        };
        let mut groups: Vec<Group> = self.groups.into_iter().map(group).collect();
        let mut unknowns: Vec<Unknown> =
            self.unknowns.into_iter().map(|(fact, (count, example))| Unknown { count, fact, example }).collect();
        groups.sort_by_key(|group| Reverse(group.count));
        unknowns.sort_by_key(|unknown| Reverse(unknown.count));
        let omitted = groups.len().saturating_sub(MAX_LINES) + unknowns.len().saturating_sub(MAX_LINES);
        groups.truncate(MAX_LINES);
        unknowns.truncate(MAX_LINES);
        Replay { groups, unknowns, omitted, ..self.totals }
    }
}

fn verdict(explanation: &Explanation) -> Aspect {
    let accepting = explanation.rule.as_ref().map(|rule| Source::of_rule("Access", rule));
    let (word, by) = match (&explanation.refused, &explanation.held) {
        (Some(reply), _) if reply.starts_with('4') => ("deferred", None),
        (Some(_), _) => ("refused", None),
        (None, Some(by)) => ("held", Some(by.clone())),
        (None, None) => ("accepted", accepting),
    };
    (word.to_owned(), by.unwrap_or_else(|| explanation.decided_by.clone()))
}

/// Returns the aspects that every accepted message has.
fn of_message(explanation: &Explanation) -> [Aspect; 2] {
    let own = || explanation.deliveries.iter().filter(|delivery| delivery.copy.is_none());
    let mailboxes: BTreeSet<&str> = own().map(|delivery| delivery.mailbox.as_str()).collect();
    let text = match Vec::from_iter(mailboxes) {
        few if few.len() <= 3 => format!("to {}", few.join(", ")),
        // Two large groups of one size differ in `of_parts` too.
        many => format!("to {} mailboxes", many.len()),
    };
    let priority = if explanation.bulk.is_some() { "bulk" } else { "normal priority" };
    [
        (text, own().find_map(|delivery| delivery.alias.clone()).unwrap_or_default()),
        (priority.to_owned(), explanation.bulk.clone().unwrap_or_default()),
    ]
}

/// Returns the aspects that a message has or lacks.
fn of_parts(explanation: &Explanation) -> BTreeMap<String, Source> {
    let deliveries = &explanation.deliveries;
    let is_large = deliveries.iter().filter(|delivery| delivery.copy.is_none()).nth(3).is_some();
    let mut all = Vec::new();
    for delivery in deliveries {
        all.extend(delivery.copy.clone().map(|by| (format!("copy to {}", delivery.mailbox), by)));
        all.extend(delivery.alias.clone().filter(|_| is_large).map(|by| (format!("member {}", delivery.mailbox), by)));
    }
    for document in &explanation.content_rules {
        all.push((format!("check by {document}"), Source { document: document.clone(), field: "".into() }));
    }
    for step in &explanation.flow {
        // These actions show in the verdict and in the deliveries.
        let edits = step
            .actions
            .iter()
            .filter(|action| !["hold", "copyTo", "route"].iter().any(|name| action.starts_with(name)));
        all.extend(edits.map(|action| (action.clone(), Source::of_rule("Flow", &step.rule))));
    }
    all.into_iter().collect()
}

fn protecting(delivery: &Delivery) -> Source {
    let document = delivery.protection.as_ref().map(|owed| owed.document.clone());
    Source { document: document.unwrap_or_default(), field: "".into() }
}

fn owed_encryption(delivery: &Delivery) -> &'static str {
    match delivery.protection.as_ref().map(|owed| owed.encryption) {
        Some("required") if delivery.pickup.is_some() => "encrypted or picked up",
        Some("required") => "encrypted",
        Some("preferred") => "encrypted if possible",
        _ => "in clear",
    }
}

/// Returns what the keys make of the encryption that a delivery is owed.
fn of_keys(delivery: &Delivery) -> Aspect {
    let leaving = delivery.leaves.unwrap_or(Leaving::InClear);
    let mut text = match delivery.unknown_key.filter(|_| leaving == Leaving::Unknown) {
        Some(KeySources::Learnt) => "encrypted if a certificate was learnt",
        Some(KeySources::Published) => "encrypted if a key is published",
        Some(KeySources::Both) => "encrypted if a key was learnt or is published",
        None => leaving.words(),
    }
    .to_owned();
    let choices = Vec::from_iter(delivery.format_choices.iter().map(|choice| choice.title()));
    if matches!(leaving, Leaving::Encrypted | Leaving::Unknown) && !choices.is_empty() {
        text = format!("{text}, with {}", choices.join(", "));
    }
    (text, protecting(delivery))
}

fn of_delivery(delivery: &Delivery) -> [Aspect; 7] {
    let protection = delivery.protection.as_ref();
    let signature = if protection.is_some_and(|owed| owed.signature) { "signed" } else { "not signed" };
    let hops: Vec<&str> = delivery.next_hops.iter().map(|hop| hop.address.as_deref().unwrap_or("MX")).collect();
    let rate = delivery.messages_per_minute.map(|n| format!(", {n} a minute")).unwrap_or_default();
    let sender = if delivery.srs_domain.is_some() { "SRS sender" } else { "own sender" };
    [
        (owed_encryption(delivery).to_owned(), protecting(delivery)),
        (signature.to_owned(), protecting(delivery)),
        (format!("via {}", hops.join(", ")), delivery.route.clone()),
        (format!("TLS {}", delivery.tls_level), delivery.tls.clone()),
        (format!("{} connections{rate}", delivery.connections), delivery.limits.clone()),
        (format!("retried for {}", delivery.lifetime), delivery.retry.clone()),
        (sender.to_owned(), delivery.alias.clone().unwrap_or_default()),
    ]
}
