//! What matching Flow rules mean for the envelope, and how a queued route is resolved later.
use super::{Action, FlowRule, Match, secrets::has_secret};
use crate::{Destination, Encryption, PolicySnapshot, ProtectionRule};
use sealane_records::v1;
use sealane_types::{MAX_RECIPIENTS, Mailbox};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// The combined effect of the matching rules, apart from their header edits. Where rules route
/// a mailbox differently, the last one wins.
#[derive(Debug, Default)]
pub struct FlowPlan<'a> {
    /// The mailboxes that get a copy, with aliases expanded. None is a recipient already.
    pub(crate) copies: Vec<(Mailbox, &'a FlowRule)>,
    /// The aliases in `copyTo`.
    pub(crate) copy_aliases: BTreeSet<String>,
    /// The mailboxes that replace all recipients and copies, with aliases expanded. Empty: the message is not redirected.
    pub(crate) targets: Vec<Mailbox>,
    /// The last rule that redirects it.
    pub redirected_by: Option<&'a FlowRule>,
    /// The aliases in `redirectTo`.
    pub(crate) target_aliases: BTreeSet<String>,
    /// The reasons for holding the message.
    pub holds: Vec<String>,
    /// A rule that asks for certified delivery.
    pub(crate) certified_by: Option<&'a FlowRule>,
    /// The strictest encryption that a rule asks for.
    pub(crate) encryption: v1::AskedEncryption,
    pub(crate) signs: bool,
    /// The rule that routes each mailbox, by the position of the mailbox.
    routed: BTreeMap<u32, &'a FlowRule>,
}

impl<'a> FlowPlan<'a> {
    /// Combines the `matches`, which are in the order of their rules, for mail to `mailboxes`.
    pub(crate) fn new(policy: &PolicySnapshot, matches: &'a [Match], mailboxes: &[Mailbox]) -> Self {
        let mut plan = Self::default();
        for Match { rule, recipients } in matches {
            let rule = rule.as_ref();
            for action in rule.actions() {
                match action {
                    Action::CopyTo(addresses) => {
                        for named in addresses.iter().flat_map(|a| Mailbox::parse(a)) {
                            let all = expanded(policy, &named);
                            if all.iter().ne([&named]) {
                                plan.copy_aliases.insert(named.to_string());
                            }
                            plan.copies.extend(all.into_iter().map(|mailbox| (mailbox, rule)));
                        }
                    }
                    Action::RedirectTo(addresses) => {
                        plan.redirected_by = Some(rule);
                        for named in addresses.iter().flat_map(|a| Mailbox::parse(a)) {
                            let all = expanded(policy, &named);
                            plan.target_aliases.extend(all.iter().ne([&named]).then(|| named.to_string()));
                            // Without any target, the message would go to its recipients.
                            plan.targets.extend(if all.is_empty() { vec![named] } else { all });
                        }
                    }
                    Action::Certified => plan.certified_by = Some(rule),
                    Action::Encrypt(asked) => plan.encryption = plan.encryption.max(asked),
                    Action::Sign => plan.signs = true,
                    Action::Hold(why) => plan.holds.push(format!("rule {}: {why}", rule.key())),
                    Action::Route(_) => plan.routed.extend(recipients.iter().map(|n| (*n, rule))),
                    Action::Reject(_)
                    | Action::HideClient
                    | Action::RemoveHeaders(_)
                    | Action::AddHeaders(_)
                    | Action::SubjectPrefix(_)
                    | Action::RewriteFrom(_)
                    | Action::KeepReplyTo => {}
                }
            }
        }
        let mut targets = HashSet::new();
        plan.targets.retain(|mailbox| targets.insert(policy.domains().identity(mailbox)));
        plan.targets.truncate(MAX_RECIPIENTS);
        if !plan.copies.is_empty() {
            let mut known: HashSet<_> = mailboxes.iter().map(|m| policy.domains().identity(m)).collect();
            plan.copies.retain(|(mailbox, _)| known.insert(policy.domains().identity(mailbox)));
        }
        plan
    }

    /// Returns the routes as the queue stores them.
    pub(crate) fn routes(&self) -> Vec<v1::FlowRoute> {
        let mut routes = BTreeMap::new();
        for (number, rule) in &self.routed {
            let route = routes.entry(rule.key());
            let route = route.or_insert_with(|| rule.queued_route(Vec::new()));
            route.recipients.push(*number);
        }
        routes.into_values().collect()
    }
}

impl FlowRule {
    /// Returns the rule's route for these recipients, as the queue stores it.
    pub(crate) fn queued_route(&self, recipients: Vec<u32>) -> v1::FlowRoute {
        let route = self.route().filter(|route| !has_secret(route));
        v1::FlowRoute { rule: self.key().to_owned(), recipients, route: route.map(without_limits) }
    }
}

/// Copies a route without its limits, which always come from the present policy.
fn without_limits(route: &v1::Route) -> v1::Route {
    v1::Route { limits: None, fallbacks: route.fallbacks.iter().map(without_limits).collect(), ..route.clone() }
}

/// Returns the mailboxes behind an address of `copyTo` or `redirectTo`. An alias that is too large to expand is
/// passed on as it is, so that a fault of the copy does not refuse the message.
fn expanded(policy: &PolicySnapshot, named: &Mailbox) -> Vec<Mailbox> {
    policy.domains().mailboxes(named).unwrap_or_else(|_| vec![named.clone()])
}

/// A queued message needs a route with a login, which is no longer in the policy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the route of Flow rule {0} is no longer in the policy: restore the rule")]
pub struct RouteGone(String);

impl PolicySnapshot {
    /// Returns each mailbox in a `copyTo` for which a Protection document requires encryption.
    pub fn encrypted_copies(&self) -> Vec<(&FlowRule, Mailbox, &ProtectionRule)> {
        let mut found = Vec::new();
        for rule in self.all_flow_rules() {
            for named in rule.spec.copy_to.iter().flat_map(|text| Mailbox::parse(text)) {
                for mailbox in expanded(self, &named) {
                    let both = [&named, &mailbox].map(|address| self.domains().canonical(address));
                    let requires = |p: &&ProtectionRule| {
                        both.iter().any(|a| p.encryption(a) == Encryption::Required) && !p.excepts(&both[1])
                    };
                    found.extend(self.protections().iter().filter(requires).map(|p| (rule, mailbox.clone(), p)));
                }
            }
        }
        found
    }

    /// Returns the delivery settings for mail to `domain` that a Flow rule has routed. Everything
    /// but the route is as in [`Self::destination`].
    pub fn flow_destination(&self, domain: &str, queued: &v1::FlowRoute) -> Result<Destination, RouteGone> {
        let mut rules = self.all_flow_rules().chain(self.own_mail_rules());
        let rule = rules.find(|rule| rule.key() == queued.rule);
        let route = rule.and_then(|rule| rule.route()).or(queued.route.as_ref());
        let route = route.ok_or_else(|| RouteGone(queued.rule.clone()))?;
        Ok(self.destination_via(domain, Some(route)))
    }
}
