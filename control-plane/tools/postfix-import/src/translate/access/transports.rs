//! The recipients that Postfix refuses because their transport is error(8).
use super::{
    rules::{Rule, Verdict},
    vocabulary::reply_text,
};
use crate::translate::{
    matching::{Condition, Field},
    routing::{Class, Delivery, Domains, Hop, Router, mailbox_hops},
    site::Site,
};
use std::cmp::Reverse;

/// Returns the transports as one more restriction list, from the most specific to the default.
pub(super) fn rules(site: &Site<'_>, domains: &Domains, router: &Router<'_>) -> Vec<Rule> {
    let rule = |hop: Hop, class: Class, when| {
        let verdict = match router.delivery(&hop, None) {
            _ if class == Class::VirtualAlias => Verdict::Permit,
            Delivery::Refused if hop.is_retry() => Verdict::Tempfail(reply_text(&hop.nexthop)),
            Delivery::Refused => Verdict::Reject(reply_text(&hop.nexthop)),
            // Mail that Postfix discards or hands to a command must not leave by another route.
            Delivery::Impossible if class == Class::Default => {
                let note = "Until then, an Access rule defers this mail.";
                hop.origins.iter().for_each(|o| site.main.report.not_possible(o, note));
                Verdict::Tempfail("No route".into())
            }
            _ => Verdict::Permit,
        };
        let origins = hop.origins.into();
        Rule { origins, when, verdict }
    };
    let mut rules = Vec::new();
    for (line, hop) in mailbox_hops(site, domains, router) {
        rules.push(rule(hop, Class::Default, line.when));
    }
    let mut names = router.names();
    names.extend(domains.names().cloned());
    names.retain(|name| domains.forwarding_host.as_ref() != Some(name));
    let mut names = Vec::from_iter(names);
    names.sort_by_key(|name| (Reverse(name.split('.').count()), name.starts_with('.')));
    for name in names {
        let when = Condition::of(Field::To, [format!("@{name}")]);
        rules.extend(when.map(|when| rule(router.hop(domains, &name), domains.class(&name), when)));
    }
    rules.push(rule(router.hop(domains, "*"), Class::Default, Condition::default()));
    // Postfix chooses the transport after it has expanded aliases, and the rules apply before that.
    let aliased = Condition::of(Field::To, domains.aliased_addresses());
    for rule in rules.iter().filter(|rule| rule.verdict.refuses()) {
        if aliased.iter().any(|aliased| rule.when.overlaps(aliased)) {
            let note = "An Access rule. It also refuses an alias with such an address, and does \
                        not stop the mail that an alias sends to one.";
            rule.origins.iter().for_each(|o| site.main.report.differs(o, note));
        }
    }
    rules.dedup_by(|next, last| last.verdict == next.verdict && last.when.absorb(&next.when));
    rules
}
