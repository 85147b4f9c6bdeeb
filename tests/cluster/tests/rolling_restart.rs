//! Restarts every process under load, one at a time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, Load};

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_loses_nothing_and_repeats_nothing() -> Result<()> {
    // A leader drops delivery results while its quorum is late, but keeps timing their leases for up
    // to 12 s, and a relay resends them only every 3 s. A shorter lease or drain would turn such a
    // stall of a busy machine into duplicates.
    let builder = Cluster::builder().default_shards().settings(|settings| {
        settings.lease = "20s".to_owned();
        settings.drain = "20s".to_owned();
    });
    let mut cluster = builder.start().await?;
    let ledger = Arc::new(Ledger::default());
    let load = load::start(Load::new(cluster.all_targets(), 10).pause(Duration::from_millis(50)), &ledger);
    let mut restarts = 0;
    for name in cluster.layout.names() {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let began = Instant::now();
        cluster.terminate(&name, Duration::from_secs(30)).await?;
        let ended = began.elapsed();
        // A process must also exit cleanly while it is still starting.
        cluster.start(&name)?;
        cluster.terminate(&name, Duration::from_secs(30)).await?;
        cluster.start(&name)?;
        cluster.ready(&name, Duration::from_secs(30)).await?;
        restarts += 1;
        println!(
            "{name}: ended after {:.1} s, ready after {:.1} s, longest gap {:.1} s",
            ended.as_secs_f32(),
            began.elapsed().as_secs_f32(),
            ledger.longest_gap(began, Instant::now()).as_secs_f32()
        );
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    load.stop().await;
    let verdict = ledger.settle(cluster.sink.store(), Duration::from_secs(60)).await?;
    println!("restarts={restarts} {verdict}");
    verdict.holds()?;
    ensure!(restarts == 5, "restarted {restarts}");
    ensure!(verdict.permanent == 0, "a 5xx under restarts: {verdict}");
    ensure!(verdict.unknown == 0, "a connection broke behind the final dot: {verdict}");
    ensure!(verdict.duplicates == 0, "{verdict}");
    for node in &cluster.layout.control_planes {
        let log = cluster.log(&node.name);
        ensure!(!log.contains("quorum lost"), "a false alarm: {log}");
    }
    cluster.pass()
}
