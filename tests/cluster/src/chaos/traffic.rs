//! The mail load during a chaos run, and its final check.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::replicas;
use super::stats::{RunStats, terms};
use crate::awake;
use crate::cluster::Cluster;
use crate::ledger::Ledger;
use crate::load::{self, Load, Response};

/// The number of concurrent deliveries of one relay node, which is its default credit.
const IN_FLIGHT: usize = 100;

/// One in this many deliveries may be a duplicate, in addition to one full set of concurrent
/// deliveries.
const ONE_IN: usize = 100;

/// How long to wait for duplicates after all mail has arrived: a lease and its grace period.
const DUPLICATE_WAIT: Duration = Duration::from_secs(15);

/// A running load of small and large messages to all listeners.
pub(super) struct Traffic {
    pub(super) ledger: Arc<Ledger>,
    pub(super) began: Instant,
    small: load::Running,
    large: load::Running,
    terms: u64,
}

impl Traffic {
    /// Starts a load for long runs, with mail of all kinds. Its rate is low and verified messages
    /// are deleted, so that the disk does not fill for hours.
    pub(super) async fn for_long(cluster: &Cluster) -> Result<Self> {
        let ledger = Arc::new(Ledger::pruning());
        let small = Load::new(cluster.all_targets(), 8).mails(Response::everything()).pause(Duration::from_millis(100));
        let large =
            Load::new(cluster.all_targets(), 1).size((100 << 10)..=(3 << 20)).pause(Duration::from_millis(1500));
        Self::of(cluster, small, large, ledger).await
    }

    pub(super) async fn start(cluster: &Cluster) -> Result<Self> {
        let ledger = Arc::new(Ledger::default());
        let small = Load::new(cluster.all_targets(), 10).pause(Duration::from_millis(30));
        // These sizes cover bodies that go to blob files, and bodies that are uploaded in chunks.
        let large = Load::new(cluster.all_targets(), 2).size((100 << 10)..=(4 << 20)).pause(Duration::from_millis(450));
        Self::of(cluster, small, large, ledger).await
    }

    async fn of(cluster: &Cluster, small: Load, large: Load, ledger: Arc<Ledger>) -> Result<Self> {
        Ok(Self {
            began: Instant::now(),
            terms: terms(cluster).await?,
            small: load::start(small, &ledger),
            large: load::start(large, &ledger),
            ledger,
        })
    }

    /// Stops the load, waits until the queue is empty or makes no progress for `limit`, and checks
    /// and prints the result. If the run failed or `keep` is set, its folder is kept. Otherwise the
    /// replicas are compared.
    pub(super) async fn end(
        self,
        mut cluster: Cluster,
        mut stats: RunStats,
        limit: Duration,
        keep: bool,
    ) -> Result<RunStats> {
        // Clients retry refused mail indefinitely, so use a timeout in case nothing is accepted any
        // more.
        let _in_time = tokio::time::timeout(limit, self.small.stop()).await;
        let _in_time = tokio::time::timeout(limit, self.large.stop()).await;
        let settled = self.ledger.settle(cluster.sink.store(), limit);
        stats.verdict = cluster.releasing_held(settled).await?;
        // Duplicates arrive later than first deliveries, so wait for them.
        tokio::time::sleep(DUPLICATE_WAIT).await;
        stats.verdict = self.ledger.judge(cluster.sink.store())?;
        let closed = stats.close(&cluster, self.terms, limit);
        cluster.releasing_held(closed).await?;
        stats.seconds = self.began.elapsed().as_secs_f32();
        stats.stops = awake::stops(self.began);
        // Each fault may duplicate the running deliveries of both relays. That is rare, so the
        // total is capped as well.
        let strikes = stats.may_repeat + stats.stops;
        let seldom = 2 * IN_FLIGHT + stats.verdict.delivered / ONE_IN;
        stats.allowed_duplicates = stats.verdict.unknown + stats.kept_and_dropped + seldom.min(strikes * 2 * IN_FLIGHT);
        println!("{stats}");
        if !keep && stats.hold().is_ok() {
            let compared = replicas::compare(&mut cluster).await?;
            println!("{compared} times two replicas were at one position, and held the same");
            cluster.pass()?;
        }
        Ok(stats)
    }
}
