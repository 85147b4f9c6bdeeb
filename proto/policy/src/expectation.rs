//! Expectation documents: cases that say what must become of a message, whatever else changes in the policy.
//!
//! A case is tried by the code of `policy explain`. It holds only if the outcome is the expected one, and depends on no
//! fact that the case leaves open.
mod check;
mod outcome;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod yaml;

pub(crate) use check::check;
pub(crate) use yaml::YamlExpectation;

use crate::{
    DirectoryAnswer, Explanation, Fact, Given, KeyLookup, Listener, Listing, Lookup, PolicySnapshot,
    PresentedCertificate, Question, Source, explain_message,
};
use sealane_records::v1;
use sealane_types::{Mailbox, ReversePath};
use std::{fmt, sync::Arc};

/// Maximum number of cases in a policy.
pub const MAX_CASES: usize = 2000;
/// The size of a message whose case gives none, in bytes.
const DEFAULT_SIZE: u64 = 1000;

/// A case, with its place in the policy. It is displayed as its name.
#[derive(Debug, Clone, Copy)]
pub struct Trial<'a> {
    document: &'a str,
    /// Its number in the document, from 1.
    number: usize,
    pub case: &'a v1::ExpectationCase,
}

/// Why a case does not hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The outcome is another.
    Differs {
        /// The field of `expect` that is not met, or empty for the verdict.
        field: &'static str,
        expected: String,
        found: String,
        /// The document that decides what was found. It is empty where none says anything.
        by: Source,
    },
    /// The outcome depends on something that the case does not state, or that does not exist. The text says what.
    Depends(String),
}

impl fmt::Display for Trial<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { document, number, case } = self;
        let from = if case.from.is_empty() { "<>" } else { &case.from };
        write!(f, "Expectation/{document}: cases: case {number} ({from} -> {})", case.to)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Depends(text) => f.write_str(text),
            Self::Differs { expected, found, by, .. } => write!(f, "expects {expected}, but gets {found} ({by})"),
        }
    }
}

impl PolicySnapshot {
    /// Returns the cases of all Expectation documents.
    pub fn trials(&self) -> impl Iterator<Item = Trial<'_>> {
        self.expectations.iter().flat_map(|document| {
            let cases = (1..).zip(&document.cases);
            cases.map(|(number, case)| Trial { document: &document.name, number, case })
        })
    }
}

impl Trial<'_> {
    /// Tries the case on a `policy`, which need not be the one that has it.
    pub fn run(self, policy: &PolicySnapshot, keys: &dyn KeyLookup) -> Result<(), Failure> {
        let submitter = &self.case.submitter;
        if !submitter.is_empty() && policy.submitters().senders(submitter).is_none() {
            return Err(Failure::Depends(format!("depends on Submitter/{submitter}, which does not exist")));
        }
        let explanation = self.explain(policy, keys);
        let expect = self.case.expect.clone().unwrap_or_default();
        // Mail that must be encrypted does not leave in clear, whether or not a key is found.
        let needs_no_key =
            expect.encryption == "required" && expect.is_picked_up.is_none() && explanation.refused.is_none();
        let mut open = explanation.open_facts().filter(|open| !(needs_no_key && open.fact == Fact::PublishedKey));
        if let Some(open) = open.next() {
            return Err(Failure::Depends(format!("depends on {open}: {}", way_to_state(&open.fact))));
        }
        if expect.is_picked_up.is_some() && explanation.deliveries.iter().any(|delivery| delivery.unknown_key.is_some())
        {
            return Err(Failure::Depends(format!(
                "depends on whether a key is published: {}",
                way_to_state(&Fact::PublishedKey)
            )));
        }
        outcome::compare(&expect, &explanation)
    }

    /// Returns the document that decides the outcome's `field` under `policy`.
    pub fn source(self, policy: &PolicySnapshot, keys: &dyn KeyLookup, field: &str) -> Source {
        outcome::source(field, &self.explain(policy, keys))
    }

    fn explain(self, policy: &PolicySnapshot, keys: &dyn KeyLookup) -> Explanation {
        const VALID: &str = "the document has been validated";
        let case = self.case;
        let nothing = v1::StatedFacts::default();
        let facts = case.given.as_ref().unwrap_or(&nothing);
        let mut given = Given {
            is_header_complete: true,
            is_identified: true,
            certificate: Some(&case.certificate)
                .filter(|name| !name.is_empty())
                .map(|name| PresentedCertificate { key: name.clone(), names: vec![name.clone()] }),
            results: facts.results.iter().map(|r| (&*r.method, &*r.result)).collect(),
            recipients: facts.recipients.iter().filter_map(|stated| answer(policy, stated)).collect(),
            owns_addresses: facts.owns_addresses,
            has_published_key: facts.has_published_key,
            demands_rejection: Some(facts.dmarc_policy == "reject").filter(|_| !facts.dmarc_policy.is_empty()),
            sealer: Some(facts.sealer.as_str()).filter(|sealer| !sealer.is_empty()),
            meets_content_rules: Some(facts.meets_content_rules),
            keys: Some(keys),
            ..Given::default()
        };
        let found = |text: &String| Some(Vec::from_iter(Some(text.clone()).filter(|text| !text.is_empty())));
        if let Some(name) = &facts.client_name {
            given.findings.add(Lookup::ClientName, found(name));
        }
        if !facts.from_domain.is_empty() {
            given.findings.add(Lookup::FromDomain, found(&facts.from_domain));
        }
        for listing in &facts.lists {
            given.findings.add(Lookup::List(listing.zone.clone()), found(&listing.answer));
        }
        given.message.size = Some(if case.size == 0 { DEFAULT_SIZE } else { case.size });
        for field in &case.headers {
            given.message.add_encoded_field(&field.name, field.value.as_bytes());
        }
        let from = ReversePath::parse(&case.from).expect(VALID);
        let author = match case.headers.iter().find(|field| field.name.eq_ignore_ascii_case("From")) {
            Some(field) => author(&field.value),
            None => {
                given.message.add_field("From", &case.from);
                from.mailbox().cloned()
            }
        };
        let by_certificate = || policy.submitters().with_certificate(given.certificate.as_ref()?, "");
        let user = Some(case.submitter.as_str()).filter(|name| !name.is_empty()).or_else(by_certificate);
        let question = Question {
            from,
            author,
            to: Mailbox::parse(&case.to).expect(VALID),
            client: case.client.parse().ok(),
            client_name: None,
            helo: case.helo.clone(),
            user: user.map(str::to_owned),
            listener: Listener::from_name(&case.via),
        };
        explain_message(policy, &question, &given)
    }
}

/// Returns the address in the value of a From field, which is `address` or `Name <address>`.
pub(crate) fn author(value: &str) -> Option<Mailbox> {
    let address = value.rsplit_once('<').map_or(value, |(_, rest)| rest.trim_end().trim_end_matches('>'));
    Mailbox::parse(address.trim()).ok()
}

fn answer(policy: &PolicySnapshot, stated: &v1::StatedRecipient) -> Option<(String, DirectoryAnswer)> {
    let mailbox = Mailbox::parse(&stated.address).ok()?;
    let address = policy.domains().canonical(&mailbox).text();
    let answer = match (stated.exists, stated.members.is_empty()) {
        (false, _) => DirectoryAnswer::Unknown,
        (true, true) => DirectoryAnswer::Exists,
        (true, false) => DirectoryAnswer::Listed(Arc::new(Listing {
            mailboxes: stated.members.iter().flat_map(|member| Mailbox::parse(member)).collect(),
            forwards: Vec::new(),
            groups: vec![mailbox],
        })),
    };
    Some((address, answer))
}

/// Says how a case states `fact`.
fn way_to_state(fact: &Fact) -> String {
    let given = match fact {
        Fact::ClientName => "clientName: host.example".to_owned(),
        Fact::FromDomain => "fromDomain: exists".to_owned(),
        Fact::List(zone) => format!("lists: {{ {zone}: false }}"),
        Fact::Results => "spf: pass, dkim: pass, dmarc: pass, arc: none".to_owned(),
        Fact::DmarcPolicy => "dmarcPolicy: reject".to_owned(),
        Fact::Recipient(address) => format!("recipients: {{ {address}: true }}"),
        Fact::OwnAddresses => "ownAddresses: true".to_owned(),
        Fact::PublishedKey => "publishedKey: true".to_owned(),
        Fact::ContentRules => "meetsContentRules: true".to_owned(),
        Fact::Message => {
            return "give the field, as in headers: { From: ann@example.org }".to_owned();
        }
        Fact::Srs | Fact::Traffic => return "no case can state that".to_owned(),
    };
    format!("state it in the case, as in given: {{ {given} }}")
}
