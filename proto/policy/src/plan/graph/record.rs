//! The form in which the paths of a message are stored. A recipient that leads nowhere is only a number
//! there, so a message without aliases has no nodes, and an alias costs two bytes for each member.
use super::AddressGraph;
use crate::{Mail, PolicySnapshot};
use sealane_records::v1;
use sealane_types::Mailbox;
use std::collections::HashMap;

impl AddressGraph {
    /// Reads the `stored` paths to the recipients of `mail`, which may be only some of them.
    pub(in crate::plan) fn from_record(policy: &PolicySnapshot, mail: &Mail<'_>, stored: &[v1::PathNode]) -> Self {
        let mut graph = Self::default();
        for node in stored {
            let index = graph.add(policy, Mailbox::parse(&node.address).ok().as_ref());
            graph.nodes[index].is_named = node.is_named;
        }
        let mut by_number = HashMap::new();
        for recipient in &mail.recipients {
            let index = graph.add(policy, Some(&recipient.mailbox));
            graph.recipients.push(index);
            by_number.insert(recipient.number, index);
        }
        for (from, node) in stored.iter().enumerate() {
            let next = node.next.iter().map(|n| *n as usize).filter(|n| *n < stored.len());
            let recipients = node.recipients.iter().filter_map(|n| by_number.get(n).copied());
            next.chain(recipients).for_each(|to| graph.link(from, to));
        }
        graph
    }

    /// Returns the record of the graph that was made for `mail`.
    pub(in crate::plan) fn to_record(&self, mail: &Mail<'_>) -> Vec<v1::PathNode> {
        let mut numbers = vec![Vec::new(); self.nodes.len()];
        for (node, recipient) in self.recipients.iter().zip(&mail.recipients) {
            numbers[*node].push(recipient.number);
        }
        // Returns the node whose numbers stand for this one, if it needs no record of its own.
        let end = |index: usize| match self.nodes[index].next[..] {
            [] => Some(index),
            [only] if numbers[index].is_empty() && self.is_same_end(index, only) => Some(only),
            _ => None,
        };
        let kept: Vec<usize> = (0..self.nodes.len()).filter(|n| end(*n).is_none()).collect();
        let positions: HashMap<usize, u32> = kept.iter().copied().zip(0..).collect();
        let record = |index: &usize| {
            let node = &self.nodes[*index];
            let ends = node.next.iter().filter_map(|next| end(*next));
            v1::PathNode {
                address: node.address.iter().map(|(address, _)| address.as_given()).collect(),
                is_named: node.is_named,
                next: node.next.iter().filter_map(|n| positions.get(n).copied()).collect(),
                recipients: ends.chain([*index]).flat_map(|n| &numbers[n]).copied().collect(),
            }
        };
        kept.iter().map(record).collect()
    }

    /// Whether the node `to` leads nowhere, and rules cannot tell it from `from`.
    fn is_same_end(&self, from: usize, to: usize) -> bool {
        let from = &self.nodes[from];
        let to = &self.nodes[to];
        to.next.is_empty() && from.canonical() == to.canonical()
    }
}
