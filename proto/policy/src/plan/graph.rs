//! The paths from the addresses that a client named to the mailboxes that get its message.
//!
//! ```text
//!  address ─► address (aliasOf, SRS) ─► alias ─► address ─► mailbox ─► directory listing ─► address
//! ```
//!
//! Each alias is expanded once, however many addresses lead to it. So building the graph, and applying
//! one rule to it, take linear time.
use super::Mail;
use crate::{CanonicalAddress, PolicySnapshot, domain::aliases};
use sealane_mutants::mutant;
use sealane_types::Mailbox;
use std::collections::{HashMap, HashSet};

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
    address: Option<CanonicalAddress>,
    next: Vec<usize>,
    previous: Vec<usize>,
}

struct Builder<'a> {
    policy: &'a PolicySnapshot,
    graph: AddressGraph,
    /// The nodes of addresses whose aliases are yet to be expanded, by their text.
    addresses: HashMap<String, usize>,
    /// The nodes of recipients and of the addresses that a directory has replaced, by their identity.
    mailboxes: HashMap<String, usize>,
    aliases: HashMap<aliases::Name<'a>, usize>,
    /// The nodes in `addresses` that have no edges yet.
    pending: Vec<(usize, Mailbox)>,
}

impl AddressGraph {
    pub(super) fn new(policy: &PolicySnapshot, mail: &Mail<'_>) -> Self {
        let mut builder = Builder {
            policy,
            graph: Self::default(),
            addresses: HashMap::new(),
            mailboxes: HashMap::new(),
            aliases: HashMap::new(),
            pending: Vec::new(),
        };
        for recipient in &mail.recipients {
            let node = builder.mailbox(&recipient.mailbox);
            builder.graph.recipients.push(node);
            builder.address(recipient.named());
            builder.assume_membership(recipient.named(), node);
        }
        let named = mail.stored.iter().flat_map(|plan| &plan.named);
        for named in named.flat_map(|text| Mailbox::parse(text)) {
            builder.address(&named);
        }
        for (listed, listing) in mail.paths.listings() {
            builder.add_listing(listed, listing);
        }
        while let Some((node, address)) = builder.pending.pop() {
            builder.expand(node, &address);
        }
        builder.graph
    }

    /// Returns, for each recipient, whether an address that `matches` is on a path to it.
    pub(super) fn covered(&self, matches: impl Fn(&CanonicalAddress) -> bool) -> Vec<bool> {
        let mut is_covered: Vec<bool> = (self.nodes.iter())
            .map(|node| node.address.as_ref().is_some_and(&matches))
            .collect();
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
        let addresses = found.into_iter().map(|node| &self.nodes[node].address);
        addresses.flatten().collect()
    }

    fn add(&mut self, address: Option<CanonicalAddress>) -> usize {
        self.nodes.push(Node {
            address,
            next: Vec::new(),
            previous: Vec::new(),
        });
        self.nodes.len() - 1
    }

    fn link(&mut self, from: usize, to: usize) {
        self.nodes[from].next.push(to);
        self.nodes[to].previous.push(from);
    }
}

impl Builder<'_> {
    fn mailbox(&mut self, mailbox: &Mailbox) -> usize {
        let entry = self.mailboxes.entry(self.policy.identity(mailbox));
        *entry.or_insert_with(|| self.graph.add(Some(self.policy.canonical(mailbox))))
    }

    fn address(&mut self, address: &Mailbox) -> usize {
        let entry = self.addresses.entry(address.to_string());
        *entry.or_insert_with(|| {
            let node = self.graph.add(Some(self.policy.canonical(address)));
            self.pending.push((node, address.clone()));
            node
        })
    }

    /// Delivery asks no directory, so it assumes that a group there leads to the recipient whose
    /// ORCPT names it. The edge runs only forwards: rules for the group apply, and its key does not.
    fn assume_membership(&mut self, named: &Mailbox, recipient: usize) {
        let group = self.policy.redirected(named);
        if self.policy.directory_of(&group).is_some() {
            for address in [named, &group] {
                let node = self.graph.add(Some(self.policy.canonical(address)));
                self.graph.nodes[node].next.push(recipient);
            }
        }
    }

    /// A listing does not say which member belongs to which of its nested groups, so each of them
    /// leads to all members.
    fn add_listing(&mut self, listed: &Mailbox, listing: &crate::Listing) {
        let (listed, node) = (self.mailbox(listed), self.graph.add(None));
        self.graph.link(listed, node);
        self.graph.link(node, listed);
        for group in &listing.groups {
            let group = self.graph.add(Some(self.policy.canonical(group)));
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
                let alias = self.graph.add(None);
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
        if let Some(&to) = self.mailboxes.get(&self.policy.identity(mailbox)) {
            self.graph.link(from, to);
        }
    }
}
