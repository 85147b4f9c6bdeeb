//! The paths from the addresses that a client named to the mailboxes that get its message.
//!
//! ```text
//!  address ─► address (aliasOf, SRS) ─► alias ─► address ─► mailbox ─► directory listing ─► address
//! ```
//!
//! Each alias is expanded once, however many addresses lead to it. So building the graph, and applying
//! one rule to it, take linear time. It is built at acceptance, and stored with the message.
mod record;

use super::Mail;
use crate::{CanonicalAddress, PolicySnapshot, domain::aliases};
use sealane_mutants::mutant;
use sealane_types::Mailbox;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// The addresses of one message, and which of them leads to which.
#[derive(Debug, Default)]
pub(super) struct AddressGraph {
    nodes: Vec<Node>,
    /// The node of each recipient, in their order.
    recipients: Vec<usize>,
}

#[derive(Debug)]
struct Node {
    /// `None` for an alias or a listing, which several addresses may share.
    address: Option<(Mailbox, CanonicalAddress)>,
    /// Whether a client or a Flow rule gave the address.
    is_named: bool,
    next: Vec<usize>,
    previous: Vec<usize>,
}

impl Node {
    fn canonical(&self) -> Option<&CanonicalAddress> {
        self.address.as_ref().map(|(_, canonical)| canonical)
    }
}

struct Builder<'a> {
    policy: &'a PolicySnapshot,
    graph: AddressGraph,
    /// The nodes of addresses whose aliases are yet to be expanded, by their text.
    addresses: HashMap<String, usize>,
    /// The nodes of recipients and of the addresses that a directory has replaced, by their identity.
    mailboxes: HashMap<String, usize>,
    aliases: HashMap<aliases::Name<'a>, usize>,
    /// The nodes of the addresses that are assumed to be groups, by their text.
    assumed: HashMap<String, usize>,
    /// The nodes in `addresses` that have no edges yet.
    pending: Vec<(usize, Mailbox)>,
}

impl AddressGraph {
    /// Returns the paths that are stored with `mail`, or else those that `policy` gives it.
    pub(super) fn new(policy: &PolicySnapshot, mail: &Mail<'_>) -> Self {
        match mail.stored.map_or(&[][..], |plan| &plan.paths) {
            [] => Self::expanded(policy, mail),
            stored => Self::from_record(policy, mail, stored),
        }
    }

    pub(super) fn expanded(policy: &PolicySnapshot, mail: &Mail<'_>) -> Self {
        let mut builder = Builder {
            policy,
            graph: Self::default(),
            addresses: HashMap::new(),
            mailboxes: HashMap::new(),
            aliases: HashMap::new(),
            assumed: HashMap::new(),
            pending: Vec::new(),
        };
        for recipient in &mail.recipients {
            let node = builder.mailbox(&recipient.mailbox);
            builder.graph.recipients.push(node);
            builder.named(recipient.named());
            builder.assume_membership(recipient.named(), node);
        }
        let named = mail.stored.iter().flat_map(|plan| &plan.named);
        for named in named.flat_map(|text| Mailbox::parse(text)) {
            builder.named(&named);
        }
        for (listed, listing) in mail.paths.listings() {
            builder.add_listing(listed, listing);
        }
        while let Some((node, address)) = builder.pending.pop() {
            builder.expand(node, &address);
        }
        if mail.stored.is_some_and(|plan| plan.is_redirected) && !mail.submitter.is_empty() {
            builder.graph.lead_all_to_recipients(policy);
        }
        builder.graph
    }

    /// Returns, for each recipient, whether an address that `matches` is on a path to it.
    pub(super) fn covered(&self, matches: impl Fn(&CanonicalAddress) -> bool) -> Vec<bool> {
        let mut is_covered: Vec<bool> = self.nodes.iter().map(|node| node.canonical().is_some_and(&matches)).collect();
        let mut pending: Vec<usize> = (0..self.nodes.len()).filter(|n| is_covered[*n]).collect();
        if mutant!(PlansFinalAddressOnly) {
            pending.clear();
        }
        while let Some(node) = pending.pop() {
            for &next in &self.nodes[node].next {
                if !std::mem::replace(&mut is_covered[next], true) {
                    pending.push(next);
                }
            }
        }
        self.recipients.iter().map(|n| is_covered[*n]).collect()
    }

    /// Returns the address of the recipient at `index`.
    pub(super) fn mailbox(&self, index: usize) -> Option<&CanonicalAddress> {
        self.nodes[self.recipients[index]].canonical()
    }

    /// Returns the address of the recipient at `index`, and then those that are known to lead to it.
    pub(super) fn addresses_before(&self, index: usize) -> Vec<&CanonicalAddress> {
        let mut found = vec![self.recipients[index]];
        let mut seen: HashSet<usize> = found.iter().copied().collect();
        let mut done = 0;
        while let Some(&node) = found.get(done) {
            let previous = self.nodes[node].previous.iter().copied();
            found.extend(previous.filter(|node| seen.insert(*node)));
            done += 1;
        }
        found.into_iter().filter_map(|node| self.nodes[node].canonical()).collect()
    }

    /// Returns, for each recipient, the named addresses that lead to it, in lower case.
    pub(super) fn names(&self) -> Vec<Vec<Arc<str>>> {
        let mut names = vec![Vec::new(); self.nodes.len()];
        let mut is_recipient = vec![false; self.nodes.len()];
        self.recipients.iter().for_each(|n| is_recipient[*n] = true);
        // For each node, the last start from which it was reached.
        let mut reached = vec![usize::MAX; self.nodes.len()];
        for (start, node) in self.nodes.iter().enumerate() {
            let Some((address, _)) = node.address.as_ref().filter(|_| node.is_named) else {
                continue;
            };
            let name: Arc<str> = address.as_given().to_lowercase().into();
            let mut pending = node.next.clone();
            while let Some(node) = pending.pop() {
                if std::mem::replace(&mut reached[node], start) != start {
                    names[node].extend(is_recipient[node].then(|| name.clone()));
                    pending.extend(&self.nodes[node].next);
                }
            }
        }
        self.recipients.iter().map(|n| names[*n].clone()).collect()
    }

    fn add(&mut self, policy: &PolicySnapshot, address: Option<&Mailbox>) -> usize {
        self.nodes.push(Node {
            address: address.map(|address| (address.clone(), policy.domains().canonical(address))),
            is_named: false,
            next: Vec::new(),
            previous: Vec::new(),
        });
        self.nodes.len() - 1
    }

    /// Makes every other address lead to each recipient, as if the recipients were the members of all of them.
    fn lead_all_to_recipients(&mut self, policy: &PolicySnapshot) {
        let recipients: HashSet<usize> = self.recipients.iter().copied().collect();
        let others = Vec::from_iter((0..self.nodes.len()).filter(|node| !recipients.contains(node)));
        let hub = self.add(policy, None);
        others.into_iter().for_each(|node| self.link(node, hub));
        self.recipients.clone().into_iter().for_each(|recipient| self.link(hub, recipient));
    }

    fn link(&mut self, from: usize, to: usize) {
        self.nodes[from].next.push(to);
        self.nodes[to].previous.push(from);
    }
}

impl Builder<'_> {
    fn mailbox(&mut self, mailbox: &Mailbox) -> usize {
        let entry = self.mailboxes.entry(self.policy.domains().identity(mailbox));
        *entry.or_insert_with(|| self.graph.add(self.policy, Some(mailbox)))
    }

    fn address(&mut self, address: &Mailbox) -> usize {
        let entry = self.addresses.entry(address.to_string());
        *entry.or_insert_with(|| {
            let node = self.graph.add(self.policy, Some(address));
            self.pending.push((node, address.clone()));
            node
        })
    }

    fn named(&mut self, address: &Mailbox) {
        let node = self.address(address);
        self.graph.nodes[node].is_named = true;
    }

    /// Without the answers of a directory, a group there is assumed to lead to the recipient whose
    /// ORCPT names it. The edge runs only forwards, so the group is not listed as an origin.
    fn assume_membership(&mut self, named: &Mailbox, recipient: usize) {
        let group = self.policy.domains().redirected(named);
        if self.policy.domains().directory_of(&group).is_some() {
            for address in [named, &group] {
                let entry = self.assumed.entry(address.to_string());
                let node = *entry.or_insert_with(|| self.graph.add(self.policy, Some(address)));
                let node = &mut self.graph.nodes[node];
                node.is_named |= address == named;
                if node.next.last() != Some(&recipient) {
                    node.next.push(recipient);
                }
            }
        }
    }

    /// A listing does not say which member belongs to which of its nested groups, so each of them
    /// leads to all members.
    fn add_listing(&mut self, listed: &Mailbox, listing: &crate::Listing) {
        let listed = self.mailbox(listed);
        let node = self.graph.add(self.policy, None);
        self.graph.link(listed, node);
        self.graph.link(node, listed);
        for group in &listing.groups {
            let group = self.graph.add(self.policy, Some(group));
            self.graph.link(group, node);
        }
        for member in listing.mailboxes.iter().chain(&listing.forwards) {
            let member = self.address(member);
            self.graph.link(node, member);
        }
    }

    fn expand(&mut self, node: usize, address: &Mailbox) {
        let domains = self.policy.domains();
        let served = domains.of(address);
        if let Some(target) = served.and_then(|served| served.redirect(address)) {
            let target = self.address(&target);
            return self.graph.link(node, target);
        }
        let Some((name, members)) = aliases::alias(domains, address) else {
            return self.link_to_mailbox(node, address);
        };
        let alias = match self.aliases.get(&name) {
            Some(alias) => *alias,
            None => {
                let alias = self.graph.add(self.policy, None);
                self.aliases.insert(name, alias);
                for member in members {
                    let member = self.address(member);
                    self.graph.link(alias, member);
                }
                alias
            }
        };
        self.graph.link(node, alias);
        // Where an alias leads back to itself, it means the real mailbox of an address that matches it.
        self.link_to_mailbox(alias, address);
        if let Some(target) = served.and_then(|served| served.in_target(address)) {
            self.link_to_mailbox(alias, &target);
        }
    }

    fn link_to_mailbox(&mut self, from: usize, mailbox: &Mailbox) {
        if let Some(&to) = self.mailboxes.get(&self.policy.domains().identity(mailbox)) {
            self.graph.link(from, to);
        }
    }
}
