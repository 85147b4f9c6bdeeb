//! Injects random faults under a load of large and small mail. Every message that got 250 must
//! arrive. `SEED=n` chooses other faults.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use nix::sys::signal::Signal;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use sealane_tests::chaos::suite_seed;
use sealane_tests::cluster::Cluster;
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, Load};

const FAULTS: usize = 10;
/// The number of concurrent deliveries of one relay node, which is its default credit.
const IN_FLIGHT: usize = 100;

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// SIGKILL, followed by an immediate restart.
    Kill,
    /// SIGTERM, and a restart once the process has exited.
    Terminate,
    /// SIGSTOP, and SIGCONT some seconds later. The process resumes with stale state.
    Pause,
    /// SIGKILL of two processes, which are restarted in reverse order.
    KillTwo,
}

#[tokio::test(flavor = "multi_thread")]
async fn random_faults_lose_nothing() -> Result<()> {
    let seed = suite_seed()?;
    let mut rng = StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::builder()
        .default_shards()
        .short_logs()
        .settings(|settings| settings.encryption = true)
        .start()
        .await?;
    let ledger = Arc::new(Ledger::default());
    let small = load::start(Load::new(cluster.all_targets(), 12), &ledger);
    let large = load::start(
        Load::new(cluster.all_targets(), 2).size((1 << 20)..=(4 << 20)).pause(Duration::from_millis(300)),
        &ledger,
    );
    let names = cluster.layout.names();
    for round in 0..FAULTS {
        tokio::time::sleep(Duration::from_millis(rng.random_range(300..1500))).await;
        let at = rng.random_range(0..names.len());
        let name = &names[at];
        let other = &names[(at + 1) % names.len()];
        let fault = match rng.random_range(0..4) {
            0 => Fault::Kill,
            1 => Fault::Terminate,
            2 => Fault::Pause,
            _ => Fault::KillTwo,
        };
        let began = Instant::now();
        match fault {
            Fault::Kill => {
                cluster.kill(name)?;
                cluster.start(name)?;
            }
            Fault::Terminate => {
                cluster.terminate(name, Duration::from_secs(60)).await?;
                cluster.start(name)?;
            }
            Fault::Pause => {
                cluster.signal(name, Signal::SIGSTOP)?;
                tokio::time::sleep(Duration::from_millis(rng.random_range(500..4000))).await;
                cluster.signal(name, Signal::SIGCONT)?;
            }
            Fault::KillTwo => {
                cluster.kill(name)?;
                cluster.kill(other)?;
                tokio::time::sleep(Duration::from_millis(rng.random_range(0..1500))).await;
                cluster.start(other)?;
                cluster.start(name)?;
            }
        }
        println!(
            "{round}: {fault:?} {name}, {:.1} s, {} accepted so far",
            began.elapsed().as_secs_f32(),
            ledger.accepted()
        );
    }
    for name in &names {
        cluster.ready(name, Duration::from_secs(60)).await?;
    }
    cluster.wait_in_sync(Duration::from_secs(60)).await?;
    small.stop().await;
    large.stop().await;
    let settled = ledger.settle(cluster.sink.store(), Duration::from_secs(120));
    let verdict = cluster.releasing_held(settled).await?;
    println!("faults={FAULTS} {verdict}");
    verdict.holds()?;
    ensure!(verdict.duplicates <= verdict.unknown + FAULTS * IN_FLIGHT, "too many duplicates: {verdict}");
    ensure!(verdict.accepted > 100, "hardly anything flowed: {verdict}");
    ensure!(verdict.permanent == 0, "a fault of ours became a 5xx: {verdict}");
    cluster.pass()
}
