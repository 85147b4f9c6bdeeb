//! Nodes that join and leave: a new node takes the place of an old one during the storm, and hands it back afterwards.
use super::Simulation;
use crate::{disk::Death, node, note, probes::Turnover};
use std::time::Duration;

/// The time without faults within which a node must have left.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(120);

impl Simulation<'_> {
    /// Starts one more node, and asks the operator to remove the nth in its favour.
    pub(crate) fn begin_turnover(&mut self, n: usize) {
        let Some(newcomer) = self.newcomer.take() else { return };
        self.witness.steady(false);
        self.outside.probes().turnover = Some(Turnover { joins: newcomer.name.clone(), leaves: node::name(n) });
        self.start_host(newcomer);
        self.leaver = Some(n);
    }

    /// Requires that the old node leaves, and that every group commits without its volume. It then joins
    /// again with an empty one, and the new node leaves, so that the later phases find the hosts of the plan.
    pub(super) fn finish_turnover(&mut self) -> anyhow::Result<()> {
        let Some(n) = self.leaver.take() else { return Ok(()) };
        let newcomer = self.plan.nodes;
        self.wait_until_left(n)?;
        self.probe_groups(newcomer);
        self.require("INV-38: after a node has left", LEAVE_TIMEOUT, |s| s.outside.probes().check_done())?;
        self.outside.probes().turnover = Some(Turnover { joins: node::name(n), leaves: node::name(newcomer) });
        self.up(n);
        self.wait_until_left(newcomer)?;
        self.hosts.pop();
        self.witness.unwatch_last();
        self.replaced = true;
        Ok(())
    }

    /// Waits until the nth node is removed, and then discards its volume.
    fn wait_until_left(&mut self, n: usize) -> anyhow::Result<()> {
        self.require("INV-38: a node leaves", LEAVE_TIMEOUT, |s| match &s.outside.probes().turnover {
            Some(turnover) => Err(format!("{turnover:?} is not done")),
            None => Ok(()),
        })?;
        note!("{} has left", node::name(n));
        self.report.count("nodes that left", 1);
        self.down(n, Death::Kill);
        if let Some(host) = self.hosts.get(n) {
            host.disk.wipe();
        }
        Ok(())
    }
}
