//! INV-16: while a majority of every group's voters and one relay reach each other in both directions, new
//! mail is delivered.
use super::Simulation;
use crate::{
    firewall::{self, Link},
    node, note, relay,
};
use rand::{Rng, SeedableRng, rngs::StdRng};
use sealane_types::GroupId;
use std::time::Duration;

/// The time from the loss of the links after which mail must flow.
const ADAPTATION: Duration = Duration::from_secs(30);
/// How long the mail that has to flow is sent.
const SAMPLE: Duration = Duration::from_secs(2);
/// The time within which that mail must be delivered. A slow simulated delivery takes three seconds.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The further time for mail that was sent earlier, whose lease may have been lost with a link.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(30);

impl Simulation<'_> {
    /// Blocks links around one node, and requires that mail flows while they stay blocked.
    pub(super) fn block_links(&mut self) -> anyhow::Result<()> {
        let elections = self.witness.counts().1;
        self.outside.probes().needs_slots = true;
        // Leadership returns to the node that was killed last.
        self.until(Duration::from_secs(7), |_| false)?;
        let links = self.links_to_block();
        let what = format!("INV-16: with the calls {links:?} blocked");
        note!("{what}");
        self.report.count("calls blocked", links.len() as u64);
        links.into_iter().for_each(firewall::block);
        for (domain, time) in [("early.example", ADAPTATION), ("late.example", SAMPLE)] {
            self.outside.probes().trickle_to = Some(domain);
            self.until(time, |_| false)?;
        }
        self.outside.probes().trickle_to = None;
        for (domain, limit) in [("late.example", DELIVERY_TIMEOUT), ("early.example", BACKLOG_TIMEOUT)] {
            self.require(&what, limit, |s| s.check_delivered(domain))?;
        }
        firewall::clear();
        self.outside.probes().needs_slots = false;
        self.regain_redundancy()?;
        self.planned_elections += self.witness.counts().1 - elections;
        Ok(())
    }

    /// Chooses the links by the seed. The first relay and all nodes but one always reach each other.
    fn links_to_block(&self) -> Vec<Link> {
        let mut rng = StdRng::seed_from_u64(self.plan.seed);
        let leader = node::name(self.witness.leader(GroupId::META).unwrap_or(0));
        let nodes: Vec<String> = (0..self.plan.nodes).map(node::name).collect();
        let relays: Vec<String> = (0..self.plan.relays).map(relay::name).collect();
        let others_than = |node: &String| Vec::from_iter(nodes.iter().filter(|other| *other != node).cloned());
        let mut links = Vec::new();
        match self.plan.seed % 4 {
            // Nobody can call the leader of group 0.
            1 => {
                let callers = others_than(&leader).into_iter().chain(relays);
                links.extend(callers.map(|caller| (caller, leader.clone())));
            }
            // The first relay cannot call it. A second one reaches nothing else, so it keeps its place.
            2 => {
                links.push((relay::name(0), leader.clone()));
                for second in relays.iter().skip(1) {
                    links.extend(others_than(&leader).into_iter().map(|node| (second.clone(), node)));
                }
            }
            variant => {
                let victim = if variant == 3 { leader } else { node::name(rng.random_range(0..nodes.len())) };
                for other in others_than(&victim) {
                    links.extend([(other.clone(), victim.clone()), (victim.clone(), other)]);
                }
                links.push((relay::name(0), victim));
                for second in relays.iter().skip(1) {
                    links.extend(nodes.iter().map(|node| (second.clone(), node.clone())));
                }
                links.retain(|_| rng.random_bool(0.5));
            }
        }
        links
    }

    fn check_delivered(&self, domain: &str) -> Result<(), String> {
        if !self.outside.probes().trickled.contains_key(domain) {
            return Err(format!("no mail for {domain} was accepted"));
        }
        let open = self.outside.ledger().open();
        match open.iter().find(|(_, mailbox)| mailbox.ends_with(domain)) {
            Some((_, mailbox)) => Err(format!("{mailbox} is not delivered")),
            None => Ok(()),
        }
    }
}
