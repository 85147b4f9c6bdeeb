//! Network faults: data held back by user-space proxies, and packets dropped by the kernel.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rand::Rng;
use rand::seq::IndexedRandom;

use super::{Fault, NoEffect, Run};
use crate::cluster::Loss;
use crate::doctor;
use crate::links::{LinkFault, Links};

impl Run {
    fn proxies(&self) -> Result<&Links> {
        self.cluster.links.as_ref().context("links")
    }

    pub(super) async fn links(&mut self, fault: Fault) -> Result<String> {
        let names =
            if fault == Fault::CutOff { self.pick_minority().await? } else { vec![self.leader_or_any().await?] };
        let late = LinkFault::Late(Duration::from_millis(self.rng.random_range(50..400)));
        // Between 0.5 and 2 Mbit/s.
        let narrow = LinkFault::Narrow(self.rng.random_range(64_000..250_000));
        let (out, into) = match fault {
            Fault::CutOff => (Some(LinkFault::Cut), Some(LinkFault::Cut)),
            Fault::CutOneWay if self.rng.random_bool(0.5) => (Some(LinkFault::Cut), None),
            Fault::CutOneWay => (None, Some(LinkFault::Cut)),
            Fault::Narrow => (Some(narrow), Some(narrow)),
            _ => (Some(late), Some(late)),
        };
        // In half of the cases, the fault also affects the connections to the relay nodes.
        let mut others = self.cluster.disk_names();
        if self.rng.random_bool(0.5) {
            others = self.cluster.layout.names();
        }
        let active = self.members().await?.active;
        let links = self.proxies()?;
        let before = links.affected_reads();
        for name in &names {
            for other in others.iter().filter(|other| !names.contains(other)) {
                if let Some(link_fault) = out {
                    links.set(name, other, link_fault);
                }
                if let Some(link_fault) = into {
                    links.set(other, name, link_fault);
                }
            }
        }
        let time = Duration::from_millis(self.rng.random_range(3000..12_000));
        tokio::time::sleep(time).await;
        let mut readiness = String::new();
        if fault == Fault::CutOff {
            for name in names.iter().filter(|name| active.contains(name)) {
                self.wait_until_not_ready(name).await?;
                readiness.push_str(&format!(", {name} says that it is not ready"));
            }
        }
        let links = self.proxies()?;
        let affected_reads = links.affected_reads() - before;
        links.heal();
        ensure!(affected_reads > 0, NoEffect("the network was not touched"));
        Ok(format!(
            "{}, out {out:?}, in {into:?}, {time:.1?}, {affected_reads} pieces held or late{readiness}",
            names.join(", ")
        ))
    }

    /// Partitions all control-plane nodes from each other. The relay nodes still reach all of them.
    pub(super) async fn partition_all(&mut self) -> Result<String> {
        let active = self.members().await?.active;
        let names = self.cluster.disk_names();
        let links = self.proxies()?;
        let before = links.affected_reads();
        for name in &names {
            for other in names.iter().filter(|other| *other != name) {
                links.set(name, other, LinkFault::Cut);
            }
        }
        let silent = self.check_no_mail_accepted(3000).await?;
        for name in &active {
            self.wait_until_not_ready(name).await?;
        }
        let links = self.proxies()?;
        let affected_reads = links.affected_reads() - before;
        links.heal();
        ensure!(affected_reads > 0, NoEffect("the network was not touched"));
        Ok(format!("{affected_reads} pieces held, {silent}, and no node"))
    }

    pub(super) async fn bridge(&mut self) -> Result<String> {
        let active = self.members().await?.active;
        let pair: Vec<String> = active.choose_multiple(&mut self.rng, 2).cloned().collect();
        let [one, other] = pair.as_slice() else {
            anyhow::bail!("two nodes of {active:?}");
        };
        let time = Duration::from_millis(self.rng.random_range(3000..12_000));
        let links = self.proxies()?;
        let before = links.affected_reads();
        links.set(one, other, LinkFault::Cut);
        links.set(other, one, LinkFault::Cut);
        tokio::time::sleep(time).await;
        let affected_reads = links.affected_reads() - before;
        links.heal();
        ensure!(affected_reads > 0, NoEffect("the network was not touched"));
        Ok(format!("{one} and {other}, {time:.1?}, {affected_reads} pieces held"))
    }

    /// Blocks calls so that a majority and the first relay still reach each other. Mail must flow.
    pub(super) async fn block_calls(&mut self, fault: Fault) -> Result<String> {
        let mut victim = self.cluster.leader_and_follower(0).await?.0;
        if fault == Fault::LinksMissing && self.rng.random_bool(0.5) {
            victim = self.leader_or_any().await?;
        }
        let nodes = self.cluster.disk_names();
        let mut others = self.cluster.layout.names();
        others.retain(|other| *other != victim);
        let mut calls: Vec<_> = others.iter().map(|other| (other.clone(), victim.clone())).collect();
        if fault == Fault::LinksMissing {
            let second = &self.cluster.layout.relays.last().context("a relay")?.name;
            for node in nodes.into_iter().filter(|node| *node != victim) {
                calls.extend([(victim.clone(), node.clone()), (second.clone(), node)]);
            }
            calls.retain(|_| self.rng.random_bool(0.5));
        }
        ensure!(!calls.is_empty(), NoEffect("no call was chosen"));
        let links = self.proxies()?;
        calls.iter().for_each(|(caller, called)| links.block_calls(caller, called));
        doctor::compare(&self.cluster, &self.ledger, true).await.with_context(|| format!("{calls:?}"))?;
        links.heal();
        Ok(format!("{calls:?}, mail flows and doctor agrees"))
    }

    pub(super) async fn long_partition(&mut self) -> Result<String> {
        let should_flow = self.rng.random_bool(0.5);
        let (names, others) = if should_flow {
            (self.pick_minority().await?, self.cluster.layout.names())
        } else {
            (self.cluster.disk_names(), self.cluster.disk_names())
        };
        let links = self.proxies()?;
        for name in &names {
            for other in others.iter().filter(|other| *other != name) {
                links.set(name, other, LinkFault::Cut);
                links.set(other, name, LinkFault::Cut);
            }
        }
        let names = names.join(", ");
        doctor::compare(&self.cluster, &self.ledger, should_flow).await.context(names.clone())?;
        links.heal();
        Ok(format!("{names}, mail flows: {should_flow}, and doctor agrees"))
    }

    pub(super) async fn flapping(&mut self) -> Result<String> {
        let name = self.leader_or_any().await?;
        let times = self.rng.random_range(3..7);
        let others = self.cluster.disk_names();
        let before = self.proxies()?.affected_reads();
        for _ in 0..times {
            let links = self.proxies()?;
            for other in others.iter().filter(|other| **other != name) {
                links.set(&name, other, LinkFault::Cut);
                links.set(other, &name, LinkFault::Cut);
            }
            self.pause(700..1300).await;
            self.proxies()?.heal();
            self.pause(700..1300).await;
        }
        let affected_reads = self.proxies()?.affected_reads() - before;
        ensure!(affected_reads > 0, NoEffect("the network was not touched"));
        Ok(format!("{name}, {times} times, {affected_reads} pieces held"))
    }

    pub(super) async fn packets(&mut self, fault: Fault) -> Result<String> {
        let name = if self.rng.random_bool(0.6) { self.leader_or_any().await? } else { self.relay()? };
        let (loss, time) = match fault {
            Fault::PacketsDropped => {
                let all = [Loss::In, Loss::Out, Loss::Both];
                let loss = *all.choose(&mut self.rng).context("a loss")?;
                (loss, self.rng.random_range(2000..15_000))
            }
            Fault::PacketsLost => {
                let percent = self.rng.random_range(5..25);
                (Loss::Percent(percent), self.rng.random_range(4000..12_000))
            }
            _ => (Loss::Reset, self.rng.random_range(200..3000)),
        };
        let namespaces = self.cluster.namespaces.as_ref().context("namespaces")?;
        namespaces.lose(&name, loss)?;
        tokio::time::sleep(Duration::from_millis(time)).await;
        let lost = namespaces.heal(&name)?;
        ensure!(lost > 0, NoEffect("no packet was lost"));
        self.stats.packets += lost;
        if self.cluster.layout.relays.iter().any(|one| one.name == name) {
            // TCP may retransmit a lost 250 as long after the fault as the fault lasted. Wait for
            // that, so that the reply is not attributed to the next fault.
            tokio::time::sleep(Duration::from_millis(time)).await;
        }
        Ok(format!("{name}, {loss:?}, {time} ms, {lost} packets"))
    }
}
