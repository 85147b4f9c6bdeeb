//! INV-20: a relay that reaches any current node has a change of the policy within 15 seconds.
use super::Simulation;
use crate::{firewall, node, relay};
use std::time::Duration;

/// The time within which a committed change must be in force at every relay.
const MAX_POLICY_LAG: Duration = Duration::from_secs(15);
/// The time within which group 0 must commit without the node that is cut off.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

impl Simulation<'_> {
    /// Cuts each node off from the others in turn, so that one of them is the node that a relay follows, and
    /// changes the policy meanwhile. With an odd seed, the first relay also lacks its link to a current node.
    pub(super) fn cut_off_each_node(&mut self) -> anyhow::Result<()> {
        let elections = self.witness.counts().1;
        let nodes = self.plan.nodes;
        for n in 0..nodes {
            let victim = node::name(n);
            let what = format!("INV-20: with {victim} cut off");
            for other in (0..nodes).filter(|other| *other != n).map(node::name) {
                firewall::block((other.clone(), victim.clone()));
                firewall::block((victim.clone(), other));
            }
            let next = (n + 1) % nodes;
            if self.plan.seed % 2 == 1 {
                firewall::block((relay::name(0), node::name(next)));
            }
            self.outside.probes().policy_through = Some(next);
            self.require(&what, COMMIT_TIMEOUT, |s| s.outside.probes().check_done())?;
            self.require(&what, MAX_POLICY_LAG, Self::check_policies)?;
            firewall::clear();
            self.regain_redundancy()?;
        }
        self.planned_elections += self.witness.counts().1 - elections;
        Ok(())
    }

    fn check_policies(&self) -> Result<(), String> {
        let probes = self.outside.probes();
        let due = probes.policy_revision;
        (0..self.plan.relays).try_for_each(|n| match probes.revisions_in_force.get(&n).copied().unwrap_or(0) {
            revision if revision < due => Err(format!("{} has revision {revision}, and not {due}", relay::name(n))),
            _ => Ok(()),
        })
    }
}
