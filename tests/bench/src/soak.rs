//! `make soak`: millions of messages with a fault every minute, to find what is lost and what grows.
//!
//! The table of [`Times`] is the ledger. A restart would hide a leak, so one node and one relay are spared the
//! faults, and their use of resources is what is measured. All nodes are killed only before the second third and
//! at the end.
mod faults;
mod plot;
mod rounds;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use sealane_tests::cluster::{Cluster, encryption_wanted};
use sealane_tests::load::ListenerKind;
use sealane_tests::{clocks, policy};
use tokio::time::sleep;

use self::faults::Fault;
use self::rounds::{Report, Resources, Round};
use crate::cases::Case;
use crate::load;
use crate::run::{runtime, until_delivered};
use crate::sink::Sink;
use crate::times::Times;

/// Sizes of messages in bytes, and how many in a thousand have each.
const SIZES: [(usize, usize); 4] = [(2 << 10, 800), (8 << 10, 180), (64 << 10, 19), (1 << 20, 1)];
/// The sink defers one in this many messages once.
const DEFER_ONE_IN: usize = 100;
const DELAYS: &str = "[10s]";
/// The deliveries whose results one fault can lose. A client may also repeat the message of each connection.
const DELIVERIES_AT_STAKE: usize = 200;
/// The step of all wall clocks in each round. The cluster remembers each message id for an hour, which no setting
/// shortens, and these records too must expire in the first third.
const CLOCK_STEP_SECONDS: u32 = 9 * 60;
/// Fewer than a slow machine accepts in the five rounds of the history, so that its size does not follow the rate.
const HISTORY_MESSAGES: usize = 250_000;
/// Longer than the lease of a relay that was killed.
const STALL_TIMEOUT: Duration = Duration::from_secs(180);

/// Sends `messages`, with a fault in each `interval`. Writes the report and the plot beside `path`.
///
/// # Errors
/// When mail is lost or repeated too often, the cluster does not recover from a fault, or something grows.
pub(crate) fn run(messages: usize, interval: Duration, path: &Path) -> Result<()> {
    let folder = path.parent().context("folder of the report")?;
    std::fs::create_dir_all(folder).with_context(|| format!("creating {}", folder.display()))?;
    let (main, sinks, loads) = (runtime("main", 1)?, runtime("sink", 1)?, runtime("load", 1)?);
    let mut cluster = main.block_on(start(interval))?;
    let times = Arc::new(Times::new(messages));
    let sink = sinks.block_on(Sink::start(cluster.sink.address().ip(), Arc::clone(&times), false))?;
    sink.defer_one_in(DEFER_ONE_IN);
    main.block_on(async {
        cluster.apply_policy(&policy::demo(sink.address, DELAYS)).await?;
        faults::recovered(&mut cluster).await
    })?;

    let case = Case { messages, paced: true, ..Case::base() };
    let duplicates_per_fault = case.connections + DELIVERIES_AT_STAKE;
    let targets = cluster.targets(ListenerKind::Mx).iter().map(|target| target.address).collect();
    let contents = SIZES.iter().flat_map(|&(size, count)| (0..count).map(move |_| load::message(size))).collect();
    let table = Arc::clone(&times);
    times.begin();
    let load = loads.spawn(async move { load::run(&case, contents, targets, table).await });

    let rounds = main.block_on(unless_interrupted(async {
        let rounds = inject(&mut cluster, &times, interval, || load.is_finished()).await?;
        load.await??;
        until_delivered(&times, STALL_TIMEOUT).await.context("mail is lost")?;
        cluster.drained(STALL_TIMEOUT).await?;
        Ok(rounds)
    }))?;
    let report = Report::new(&times, rounds);
    println!("{report}");
    let plot = path.with_extension("svg");
    for (path, text) in [(path, serde_json::to_string_pretty(&report)?), (&plot, plot::svg(&report.rounds))] {
        std::fs::write(path, text).with_context(|| format!("writing {}", path.display()))?;
        println!("Saved {}", path.display());
    }
    report.holds(duplicates_per_fault)?;
    cluster.pass()
}

/// Turns Ctrl-C into an error, so that the cluster is dropped, which removes its network namespaces.
async fn unless_interrupted<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::select! {
        result = work => result,
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
    }
}

/// Starts a cluster without a policy, whose records and deleted data last for only a few intervals.
async fn start(interval: Duration) -> Result<Cluster> {
    let seconds = interval.as_secs();
    let keep = 5 * (seconds + u64::from(CLOCK_STEP_SECONDS));
    // Erasure goes by the monotonic clock.
    let lines = format!("history: {{ keep: {keep}s, messages: {HISTORY_MESSAGES} }}\neraseWithin: {}s\n", 4 * seconds);
    let builder = Cluster::builder().default_shards().namespaces().bare().settings(|s| {
        s.encryption = encryption_wanted();
        s.clocks = true;
        "60s".clone_into(&mut s.lease);
        s.control_lines = faults::NODES.iter().map(|&name| (name.to_owned(), lines.clone())).collect();
    });
    builder.start().await
}

/// Injects a fault at the start of each interval but the first, until the load has ended.
async fn inject(
    cluster: &mut Cluster,
    times: &Times,
    interval: Duration,
    has_load_ended: impl Fn() -> bool,
) -> Result<Vec<Round>> {
    let began = Instant::now();
    sleep(interval).await;
    ensure!(times.duplicates() == 0, "INV-9: mail was delivered twice before the first fault");
    let mut rounds: Vec<Round> = Vec::new();
    let mut clock_offset = 0;
    while !has_load_ended() {
        clock_offset += i64::from(CLOCK_STEP_SECONDS);
        for name in cluster.layout.names() {
            clocks::set(&cluster.layout.clock(&name), clock_offset)?;
        }
        let (struck, accepted_before) = (Instant::now(), times.accepted_count());
        let fault = Fault::next(&rounds, accepted_before, times.messages());
        fault.inject(cluster, rounds.len(), interval / 6).await.with_context(|| format!("{fault:?}"))?;
        sleep(interval.saturating_sub(struck.elapsed())).await;
        let accepted = times.accepted_count() - accepted_before;
        let round = Round {
            fault,
            ended_seconds: began.elapsed().as_secs_f64(),
            accepted_per_second: accepted as f64 / struck.elapsed().as_secs_f64(),
            queued: (accepted_before + accepted).saturating_sub(times.delivered_count()),
            pause_seconds: times.longest_gap(struck).unwrap_or_default().as_secs_f64(),
            is_whole: !has_load_ended(),
            resources: Resources::read(cluster)?,
        };
        eprintln!("   {round}");
        rounds.push(round);
    }
    Ok(rounds)
}
