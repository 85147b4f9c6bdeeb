//! Detects shadowed rules, which never apply because an earlier rule matches whenever they do.
use super::{is_postmaster, limit::is_limit, rule::names};
use crate::{
    ListenerRole, PolicySnapshot,
    address::{AddressPatterns, CanonicalAddress},
};
use sealane_records::v1::AccessRule;
use sealane_types::{DomainName, Mailbox, Network};
use std::cell::Cell;

/// Returns warnings about the rules of one Access document.
pub(super) fn hints(document: &str, policy: &PolicySnapshot) -> Vec<String> {
    let rules = policy.access_rules();
    let mut out = Vec::new();
    let budget = Cell::new(MAX_DOCUMENT_PAIRS);
    for (n, rule) in rules.iter().enumerate() {
        let own = rule.key().strip_prefix(document);
        let Some(name) = own.and_then(|rest| rest.strip_prefix('/')) else {
            continue;
        };
        if !rule.spec().empty_conditions.is_empty() {
            continue;
        }
        let had_budget = budget.get() > 0;
        let mut before = rules.iter().take(n);
        let skips_role = |listener_role| !rule.is_for(listener_role);
        let earlier = before.find(|earlier| {
            let everywhere = |listener_role| skips_role(listener_role) || earlier.is_for(listener_role);
            let exempts = earlier.refuses() && names_postmaster(rule.spec());
            everywhere(ListenerRole::Mx)
                && everywhere(ListenerRole::Submission)
                && !exempts
                && !is_limit(earlier.spec())
                && covers(earlier.spec(), rule.spec(), &budget)
        });
        if let Some(earlier) = earlier {
            out.push(format!("rules: {name}: never decides: {} fits wherever it does", earlier.key()));
        }
        if had_budget && budget.get() == 0 {
            out.push(format!(
                "rules: {name}: from this rule on, not every rule that never decides is reported: \
                 the search ends after {MAX_DOCUMENT_PAIRS} comparisons of entries"
            ));
        }
        let is_ours = |from: &&String| {
            let domain = from.rsplit_once('@').map(|(_, domain)| DomainName::parse(domain));
            domain.is_some_and(|d| d.is_ok_and(|d| policy.domains().serves(&d)))
        };
        let alone = rule.spec().client.is_empty() && rule.spec().client_name.is_empty();
        if let Some(from) = rule.spec().from.iter().find(is_ours)
            && alone
            && rule.refuses()
            && rule.is_for(ListenerRole::Mx)
        {
            out.push(format!(
                "rules: {name}: from: {from}: mailing lists and forwarders bring mail of your own users back \
                 (RFC 2505 section 2.6.2)"
            ));
        }
    }
    out
}

fn names_postmaster(rule: &AccessRule) -> bool {
    let named = |p: &String| Mailbox::parse(p).is_ok_and(|m| is_postmaster(&m));
    rule.to.iter().any(named)
}

/// Maximum pairs of entries to compare for one field. Longer lists are assumed not to overlap.
const MAX_PAIRS: usize = 10_000;
/// Maximum pairs of entries to compare for one document. It suffices for 1000 rules with one entry.
const MAX_DOCUMENT_PAIRS: usize = 1_000_000;

/// Whether rule `one` matches everything that `other` matches. `budget` is the number of pairs that
/// may still be compared. Once it is spent, lists are assumed not to overlap.
fn covers(one: &AccessRule, other: &AccessRule, budget: &Cell<usize>) -> bool {
    let all = |one: &[String], other: &[String], covers: fn(&str, &str) -> bool| {
        let covered = |o: &String| {
            let left = budget.get().checked_sub(one.len());
            budget.set(left.unwrap_or(0));
            left.is_some() && one.iter().any(|e| covers(e, o))
        };
        let short = one.len().saturating_mul(other.len()) <= MAX_PAIRS;
        one.is_empty() || (!other.is_empty() && short && other.iter().all(covered))
    };
    let same = |one: &str, other: &str| one.is_empty() || one == other;
    all(&one.client, &other.client, network)
        && all(&one.via, &other.via, |a, b| a == b)
        && (!one.named_only || other.named_only)
        && all(&one.client_name, &other.client_name, host)
        && all(&one.helo, &other.helo, host)
        && all(&one.from, &other.from, address)
        && all(&one.to, &other.to, address)
        && all(&one.certificate, &other.certificate, |a, b| a == b)
        && same(&one.from_domain, &other.from_domain)
        && same(&one.tls, &other.tls)
        && same(&one.condition, &other.condition)
        && (one.lists.is_empty() || (one.lists == other.lists && one.score <= other.score))
}

fn network(one: &str, other: &str) -> bool {
    let (Ok(one), Ok(other)) = (one.parse::<Network>(), other.parse::<Network>()) else {
        return false;
    };
    one.prefix() <= other.prefix() && one.contains(other.base())
}

fn host(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other) || names(one, other)
}

fn address(one: &str, other: &str) -> bool {
    if one == "*" || one.eq_ignore_ascii_case(other) {
        return true;
    }
    match other.strip_prefix('@') {
        Some(domain) => one.strip_prefix('@').is_some_and(|one| host(one, domain)),
        None => Mailbox::parse(other)
            .is_ok_and(|m| AddressPatterns::new(&[one]).matches(&CanonicalAddress::without_extensions(&m))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn once_the_budget_is_spent_only_a_rule_without_lists_shadows_another() {
        let rule = AccessRule { client: vec!["10.0.0.0/8".into(), "192.0.2.0/24".into()], ..Default::default() };
        let budget = Cell::new(5);
        assert!(covers(&rule, &rule, &budget));
        assert!(!covers(&rule, &rule, &budget));
        assert!(covers(&AccessRule::default(), &rule, &budget));
    }
}
