//! INV-13: after the faults every replica is in sync again, and any one node may then fail.
use super::Simulation;
use crate::{disk::Death, node, note, plan::FaultKind};
use sealane_types::GroupId;
use std::time::Duration;

/// The time from the end of a fault within which every replica must be in sync.
const IN_SYNC_TIMEOUT: Duration = Duration::from_secs(60);
/// The time from the death of a node within which every group must commit.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// The time within which steady mail must make every shard purge its log.
const AGEING_TIMEOUT: Duration = Duration::from_secs(30);

impl Simulation<'_> {
    /// Sends mail until every replica of every shard has taken a snapshot and purged its log.
    pub(super) fn age(&mut self) -> anyhow::Result<()> {
        let purged = |s: &Self, shard| s.witness.purged(GroupId(shard));
        // A replica that was created from a snapshot begins with a purged position.
        let shards = 1..=self.plan.shards;
        let mut young: Vec<_> = shards.map(|shard| (shard, purged(self, shard))).collect();
        self.require("ageing", AGEING_TIMEOUT, |s| {
            young.retain(|(shard, before)| purged(s, *shard) <= *before);
            let mut probes = s.outside.probes();
            probes.messages.extend(young.iter().map(|(shard, _)| (*shard, 1)));
            match young.first() {
                Some((shard, _)) => Err(format!("shard {shard} has not purged its log")),
                None => Ok(()),
            }
        })
    }

    /// Requires that every group commits, and that its replicas are in sync.
    pub(super) fn regain_redundancy(&mut self) -> anyhow::Result<()> {
        self.require("INV-13: healing", IN_SYNC_TIMEOUT, |s| {
            let damaged = s.hosts.iter().find(|host| host.disk.lock().lost_vote.is_some());
            damaged.map_or(Ok(()), |host| Err(format!("{} still has its damaged volume", host.name)))
        })?;
        self.probe_groups(0);
        self.require_in_sync("INV-13: after the faults")
    }

    /// Requires that all replicas are in sync, both on their disks and by their leader's report.
    fn require_in_sync(&mut self, what: &str) -> anyhow::Result<()> {
        self.outside.probes().not_in_sync = Some("no leader has answered".into());
        self.require(what, IN_SYNC_TIMEOUT, |s| {
            s.outside.probes().check_done()?;
            s.check_disks_in_sync()
        })
    }

    /// Kills each node in turn. Every group must commit without it, which shows that the
    /// acknowledgements of the other replicas count.
    pub(super) fn kill_each_node(&mut self) -> anyhow::Result<()> {
        let elections = self.witness.counts().1;
        for n in 0..self.hosts.len() {
            let name = node::name(n);
            note!("{name} is killed in its turn");
            self.down(n, Death::Kill);
            self.probe_groups((n + 1) % self.hosts.len());
            self.require(&format!("INV-13: without {name}"), FAILOVER_TIMEOUT, |s| s.outside.probes().check_done())?;
            self.up(n);
            let what = format!("INV-13: after the return of {name}");
            self.require(&what, IN_SYNC_TIMEOUT, Self::check_disks_in_sync)?;
        }
        self.planned_elections += self.witness.counts().1 - elections;
        Ok(())
    }

    /// Repeats the plan's outage, if it has one, now that the queue is empty. The dead leader then
    /// has to catch up from the log. Under mail, the next purge would send it a snapshot, and hide
    /// that its acknowledgements do not count.
    pub(super) fn idle_outage(&mut self) -> anyhow::Result<()> {
        let mut faults = self.plan.faults.iter().copied();
        let outage = faults.find(|fault| fault.kind == FaultKind::Outage);
        let Some((outage, leader)) = outage.zip(self.witness.leader(GroupId(1))) else {
            return Ok(());
        };
        let elections = self.witness.counts().1;
        note!("{} is killed in an idle cluster", node::name(leader));
        self.down(leader, Death::Kill);
        self.until(outage.length, |_| false)?;
        self.up(leader);
        self.require_in_sync("INV-13: after an outage in an idle cluster")?;
        self.planned_elections += self.witness.counts().1 - elections;
        Ok(())
    }

    /// Requests a commit in every group. That of group 0 goes through the given host.
    pub(super) fn probe_groups(&self, host: usize) {
        let mut probes = self.outside.probes();
        probes.messages = (1..=self.plan.shards).map(|shard| (shard, 1)).collect();
        probes.policy_through = Some(host);
    }

    fn check_disks_in_sync(&self) -> Result<(), String> {
        let mut groups = (0..=self.plan.shards).map(GroupId);
        groups.try_for_each(|group| self.witness.check_in_sync(group, self.plan.replicas))
    }

    /// Runs until `check` passes. After `limit`, its last error becomes a violation.
    pub(super) fn require(
        &mut self,
        what: &str,
        limit: Duration,
        mut check: impl FnMut(&Self) -> Result<(), String>,
    ) -> anyhow::Result<()> {
        let began = self.sim.elapsed();
        let mut last = Ok(());
        self.until(limit, |s| {
            last = check(s);
            last.is_ok()
        })?;
        note!("{what}: waited {:?}", self.sim.elapsed() - began);
        if let Err(why) = last
            && self.sound()
        {
            self.broken(format!("{what}, for {} s: {why}", limit.as_secs()));
        }
        Ok(())
    }
}
