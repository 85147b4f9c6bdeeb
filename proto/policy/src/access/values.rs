//! What a condition reads of one recipient, and for which of its addresses the condition holds.
use super::{
    Facts, Findings, Lookup,
    comparisons::{FROM, TO},
    condition::{Condition, MAX_NAMES},
    reach::{Addresses, Reach},
    rule::Rule,
};
use crate::{CanonicalAddress, ListenerRole};
use cel::Value;

/// Maximum number of forms with extensions removed that are tried for one address. The client
/// chooses the number of extensions, and each form costs an evaluation.
const MAX_BASE_NAMES: usize = 3;

/// A sender and a recipient, as comparisons see them.
type Pair<'a> = (&'a str, &'a str);

/// What a condition reads at RCPT. An address that it does not compare has one empty name, so that
/// the values of two recipients are equal unless the condition can tell them apart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Values {
    facts: Vec<(&'static str, Value)>,
    /// The sender's address, followed by its forms with extensions removed.
    from: Vec<String>,
    /// The recipient as the client named it.
    named: String,
    /// The names of each address that the rule's `to` matches, with its position in [`Addresses`].
    to: Vec<(usize, Vec<String>)>,
}

impl Values {
    pub(super) fn new(
        rule: &Rule,
        condition: &Condition,
        facts: &Facts<'_>,
        findings: &Findings,
        addresses: &Addresses<'_>,
    ) -> Self {
        let compares = condition.comparisons();
        let from = addresses.from.as_ref().filter(|_| compares.from);
        let named = addresses.to.first().filter(|_| compares.to);
        let to = match named {
            None => vec![(0, names(None))],
            Some(_) => rule
                .visible(&addresses.to)
                .iter()
                .enumerate()
                .filter(|(_, to)| rule.recipients().allows(Some(to)))
                .map(|(position, to)| (position, names(Some(to))))
                .collect(),
        };
        let facts = condition.facts().map(|name| (name, value(name, facts, findings)));
        Self {
            facts: facts.collect(),
            from: names(from),
            named: named.map(CanonicalAddress::text).unwrap_or_default(),
            to,
        }
    }

    /// Returns the part of `reach` for which the rule's condition holds. `content` are the
    /// variables of a Flow rule, and `results` are those of the checks of the message.
    pub(super) fn narrow(
        &self,
        rule: &Rule,
        condition: &Condition,
        reach: &Reach,
        content: &[(String, Value)],
        results: &[(&str, &str)],
    ) -> Result<Reach, String> {
        let holds = |positive, negated| {
            let values = self.facts.iter().cloned();
            condition.holds(values.chain(variables(positive, negated)), content, results)
        };
        let named = (self.from[0].as_str(), self.named.as_str());
        let others = |names| self.pairs(names).filter(move |pair| *pair != named);
        if holds(named, named)? {
            // If an `accept` rule excludes an address, it must also exclude the other forms of it.
            for (_, names) in self.to.iter().filter(|_| rule.accepts()) {
                for other in others(names) {
                    if !holds(named, other)? && !holds(other, other)? {
                        return Ok(Reach::NONE);
                    }
                }
            }
            return Ok(reach.clone());
        }
        let mut positions = Vec::new();
        for (position, names) in &self.to {
            let shortest = self.pairs(names).last().filter(|_| rule.accepts());
            for other in others(names) {
                if holds(other, named)?
                    && holds(other, other)?
                    && shortest.map_or(Ok(true), |shortest| holds(other, shortest))?
                {
                    if *position == 0 {
                        return Ok(reach.clone());
                    }
                    positions.push(*position);
                    break;
                }
            }
        }
        Ok(Reach::Behind(positions))
    }

    pub(super) fn address_count(&self) -> usize {
        self.to.len()
    }

    /// Returns each name of the sender with each of `to`.
    fn pairs<'a>(&'a self, to: &'a [String]) -> impl Iterator<Item = Pair<'a>> {
        let with = move |from: &'a String| to.iter().map(move |to| (from.as_str(), to.as_str()));
        self.from.iter().flat_map(with)
    }
}

/// Returns the whole address and its shortest names, or one empty name.
fn names(address: Option<&CanonicalAddress>) -> Vec<String> {
    let Some(address) = address else {
        return vec![String::new()];
    };
    let mut names: Vec<String> = address.names().collect();
    names.drain(1..names.len().saturating_sub(MAX_BASE_NAMES).max(1));
    names
}

/// Returns the variables that comparisons read in place of `from` and `to`.
pub(super) fn variables(positive: Pair<'_>, negated: Pair<'_>) -> [(&'static str, Value); 4] {
    [(FROM.positive, positive.0), (TO.positive, positive.1), (FROM.negated, negated.0), (TO.negated, negated.1)]
        .map(|(name, text)| (name, text.to_owned().into()))
}

/// Returns the value of a condition variable, in lower case so that comparisons ignore case.
pub(super) fn value(name: &str, facts: &Facts<'_>, findings: &Findings) -> Value {
    let address = |mailbox| CanonicalAddress::without_extensions(mailbox).text();
    let text = match name {
        "client" => facts.client.map(|a| a.to_canonical().to_string()),
        "clientName" => Some(findings.first(&Lookup::ClientName).to_owned()),
        "helo" => Some(facts.helo.to_owned()),
        "from" => facts.from.mailbox().map(address),
        "to" => Some(address(facts.to)),
        "fromDomain" => Some(findings.first(&Lookup::FromDomain).to_owned()),
        "listener" => Some(match facts.listener_role {
            ListenerRole::Mx => "mx".to_owned(),
            ListenerRole::Submission => "submission".to_owned(),
        }),
        "submitter" => facts.submitter.map(str::to_owned),
        "tls" => facts.tls.strip_prefix("TLSv").map(str::to_owned),
        "certificateNames" => {
            let names = facts.certificate.map_or(&[][..], |c| &c.names);
            let names = names.iter().take(MAX_NAMES).map(|n| n.to_lowercase());
            return names.collect::<Vec<String>>().into();
        }
        _ => facts.certificate.map(|c| c.key.clone()),
    };
    text.unwrap_or_default().to_lowercase().into()
}
