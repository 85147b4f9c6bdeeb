//! Turns a record of the history into questions for a policy.
use super::Example;
use sealane_policy::{Given, Listener, PolicySnapshot, Question};
use sealane_types::{Mailbox, ReversePath};
use sealane_wire::v1;

/// The length from which a stored subject may have been cut, in bytes.
const LONG_SUBJECT_BYTES: usize = 246;
/// The results of DKIM, in the order in which a relay prefers those of several signatures.
const DKIM_RESULTS: [&str; 7] = ["pass", "temperror", "fail", "policy", "permerror", "neutral", "none"];

/// A message to one recipient, as far as the history has it.
#[derive(Debug)]
pub(super) struct Mail<'a> {
    pub(super) question: Question,
    pub(super) given: Given<'a>,
    pub(super) was_refused: bool,
    /// The Access rules that accepted the message, as "document/rule".
    pub(super) accepted_by: &'a [String],
}

impl Mail<'_> {
    pub(super) fn example(&self) -> Example {
        let from = self.question.from.mailbox().map_or_else(|| "<>".to_owned(), ToString::to_string);
        Example { from, to: self.question.to.to_string() }
    }
}

/// Returns one mail for each recipient that the client named. `policy` tells aliases from what other servers wrote into
/// ORCPT.
pub(super) fn of<'a>(message: &'a v1::MessageSummary, policy: &PolicySnapshot) -> Vec<Mail<'a>> {
    let reception = message.reception.as_ref();
    let sender = reception.map(|r| &r.original_sender).filter(|sender| !sender.is_empty());
    let Ok(from) = ReversePath::parse(sender.unwrap_or(&message.reverse_path)) else {
        return Vec::new();
    };
    let client = message.client.parse().ok();
    // A change of `networks` shows only if the client is identified by them again.
    let is_by_network = client.and_then(|client| policy.submitters().at(client)) == Some(&message.submitter);
    let author = message.author.rsplit_once('<').and_then(|(_, rest)| Mailbox::parse(rest.trim_end_matches('>')).ok());
    let was_refused = message.state() == v1::MailState::Refused;
    let mut given = Given {
        is_identified: true,
        owns_addresses: !was_refused,
        tls: reception.map(|r| r.tls_version.as_str()).filter(|version| !version.is_empty()),
        results: results(reception.map_or(&[], |r| &r.checks)),
        ..Given::default()
    };
    given.message.size = Some(message.size).filter(|size| *size > 0);
    if (1..LONG_SUBJECT_BYTES).contains(&message.subject.len()) {
        given.message.add_field("Subject", &message.subject);
    }
    let is_copy = |index: &u32| reception.is_some_and(|r| r.copies.contains(index));
    let mut named = Vec::new();
    for (_, recipient) in (0..).zip(&message.recipients).filter(|(index, _)| !is_copy(index)) {
        named.extend(named_as(recipient, policy).filter(|mailbox| !named.contains(mailbox)));
    }
    let question = |to| Question {
        from: from.clone(),
        author: author.clone().or_else(|| from.mailbox().cloned()),
        to,
        client,
        client_name: None,
        helo: reception.map(|r| r.helo.clone()).unwrap_or_default(),
        user: Some(message.submitter.clone()).filter(|name| !name.is_empty() && !is_by_network),
        listener: reception.and_then(|r| Listener::from_name(&r.listener)),
    };
    // Only the recipients of a submission in one domain decide on each other's encryption.
    let others = |to: &Mailbox| {
        let shares = |other: &&Mailbox| !message.submitter.is_empty() && *other != to && other.domain() == to.domain();
        named.iter().filter(shares).cloned().collect()
    };
    named
        .iter()
        .map(|to| Mail {
            question: question(to.clone()),
            given: Given { others: others(to), ..given.clone() },
            was_refused,
            accepted_by: reception.map_or(&[], |r| &r.access_rules),
        })
        .collect()
}

/// Returns the results of the recorded `checks` as rules see them: one for each method, or none if the mail was not
/// checked.
fn results(checks: &[v1::MailCheck]) -> Vec<(&str, &str)> {
    let result = |method: &'static str| {
        let all = checks.iter().filter(|check| check.method == method);
        let best = all.min_by_key(|check| DKIM_RESULTS.iter().position(|word| *word == check.result));
        (method, best.map_or("none", |check| &check.result))
    };
    if checks.iter().any(|check| check.method == "spf") {
        ["spf", "dkim", "dmarc", "arc"].map(result).into()
    } else {
        Vec::new()
    }
}

/// Returns the address that the client named for a recipient.
fn named_as(recipient: &v1::RecipientSummary, policy: &PolicySnapshot) -> Option<Mailbox> {
    let mailbox = Mailbox::parse(&recipient.mailbox).ok()?;
    let leads_there = |original: &Mailbox| {
        let domains = policy.domains();
        let behind = policy.domains().addresses_behind(original);
        domains.directory_of(original).is_some() || behind.contains(&domains.canonical(&mailbox))
    };
    Some(Mailbox::parse(&recipient.original).ok().filter(leads_there).unwrap_or(mailbox))
}
