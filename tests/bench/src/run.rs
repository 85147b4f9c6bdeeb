//! One run of a case on a fresh Sealane, and the measurement that runs on Postfix share with it.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use sealane_tests::cluster::{self, Cluster, number};
use sealane_tests::load::ListenerKind;
use sealane_tests::policy;
use sealane_tests::{membership, tools, wait};
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};

use crate::cases::{Case, Rules};
use crate::cgroup::Cgroup;
use crate::keys;
use crate::load;
use crate::measure::{self, Syncs, Usage};
use crate::profile::Profile;
use crate::report::Figures;
use crate::rsa;
use crate::sender::Sender;
use crate::sink::Sink;
use crate::times::Times;

/// Without a delivery for this long the run has failed.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for a fresh system to reach its steady state.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The retry schedule, for mail that the sink defers at first.
const DELAYS: &str = "[2s]";
/// The results that relay nodes must report for mail that arrives signed.
const RESULTS: &[&str] = &["spf=pass", "dkim=pass", "dmarc=pass"];

/// A runtime whose threads are named, so that their CPU can be told apart.
pub(crate) fn runtime(name: &'static str, threads: usize) -> Result<Runtime> {
    Ok(Builder::new_multi_thread().worker_threads(threads).thread_name(name).enable_all().build()?)
}

/// A source of the resource usage of the system under test, by process.
pub(crate) trait Meter {
    async fn read(&self) -> Result<Reading>;
}

#[derive(Debug, Default, Clone)]
pub(crate) struct Reading {
    pub(crate) processes: BTreeMap<String, Usage>,
    pub(crate) syncs: BTreeMap<String, Syncs>,
}

struct SealaneMeter {
    pids: BTreeMap<String, u32>,
    metrics: Vec<(String, SocketAddr)>,
}

impl Meter for SealaneMeter {
    async fn read(&self) -> Result<Reading> {
        let mut out = Reading::default();
        for (name, pid) in &self.pids {
            out.processes.insert(name.clone(), measure::usage(*pid)?);
        }
        for (name, address) in &self.metrics {
            out.syncs.insert(name.clone(), measure::syncs(*address).await?);
        }
        Ok(out)
    }
}

/// A running Sealane with its sink.
pub(crate) struct Testbed {
    pub(crate) main: Runtime,
    pub(crate) sink: Sink,
    pub(crate) cluster: Cluster,
    /// The cgroups of limited processes, which must be dropped after the cluster.
    cgroups: Vec<Cgroup>,
    /// The runtime on which the sink runs, which must outlive it.
    _sinks: Runtime,
}

impl Testbed {
    /// Starts two relays and `nodes` control-plane nodes on empty volumes, with one sink for all
    /// mail.
    ///
    /// # Errors
    /// When it does not start.
    pub(crate) fn start(nodes: usize, shards: u32, hold: bool) -> Result<Self> {
        Self::start_with(nodes, shards, hold, |cluster| cluster)
    }

    /// Like [`Self::start`], but lets `change` adjust the cluster's builder first.
    ///
    /// # Errors
    /// When it does not start.
    pub(crate) fn start_with(
        nodes: usize,
        shards: u32,
        hold: bool,
        change: impl FnOnce(cluster::Builder) -> cluster::Builder,
    ) -> Result<Self> {
        let main = runtime("main", 1)?;
        let sinks = runtime("sink", 1)?;
        let sink = sinks.block_on(Sink::start(Ipv4Addr::LOCALHOST.into(), Arc::new(Times::new(0)), hold))?;
        let builder =
            Cluster::builder().control_planes(nodes).relays(2).delays(DELAYS).next_hop(sink.address).settings(|s| {
                s.shards = shards;
                // The defaults of `sealane setup`. A volume key also switches all erasure on.
                s.encryption = cluster::encryption_wanted();
                "60s".clone_into(&mut s.lease);
            });
        let cluster = main.block_on(change(builder).start())?;
        let bed = Self { main, sink, cluster, cgroups: Vec::new(), _sinks: sinks };
        if nodes > bed.cluster.layout.replicas() {
            bed.main.block_on(bed.activate_spares())?;
        }
        bed.main.block_on(bed.settle(nodes, hold))?;
        Ok(bed)
    }

    /// Makes all control-plane nodes active, and waits until each has its share of the replicas.
    async fn activate_spares(&self) -> Result<()> {
        let names: Vec<&str> = self.cluster.layout.control_planes.iter().map(|node| node.name.as_str()).collect();
        for &name in &names {
            // The command fails until the node has joined, and leaves an active node as it is.
            let add = ["node", "add", name, "--no-wait"];
            wait::until(name, SETTLE_TIMEOUT, || self.cluster.admin_json(&add)).await?;
        }
        membership::balanced(&self.cluster, &names).await
    }

    /// Waits for the steady state, so that start-up is not measured: leaders are balanced, volumes
    /// are converted, the destination's quotas are granted, and every relay has delivered mail.
    async fn settle(&self, nodes: usize, hold: bool) -> Result<()> {
        wait::until("leaders spread over the nodes", SETTLE_TIMEOUT, || async {
            let status = self.cluster.admin_json(&["cluster", "status"]).await?;
            let groups = status.get("groups").and_then(Value::as_array);
            let mut led: BTreeMap<u64, usize> = BTreeMap::new();
            for group in groups.into_iter().flatten() {
                if number(group, "group") > 0 {
                    *led.entry(number(group, "leader")).or_default() += 1;
                }
            }
            let max = led.values().max();
            let min = led.values().min();
            let spread = led.len() >= nodes.min(led.values().sum()) && max.zip(min).is_some_and(|(m, l)| m - l <= 1);
            ensure!(spread, "shards led by node: {led:?}");
            Ok(())
        })
        .await?;
        for node in &self.cluster.layout.control_planes {
            wait::until("an erasable volume", SETTLE_TIMEOUT, || async {
                // Earlier builds have neither that layout nor the metric.
                let page = cluster::http_get(node.metrics, "/metrics").await?;
                let is_converting = page.lines().any(|line| line == "sealane_volume_erasable 0");
                ensure!(!is_converting, "{} is converting its volume", node.name);
                Ok(())
            })
            .await?;
        }
        if hold {
            // The sink defers all mail, so a warm-up message would stay queued and distort the
            // count.
            return Ok(());
        }
        for target in self.targets(ListenerKind::Mx) {
            let times = Arc::new(Times::new(1));
            self.sink.record(Arc::clone(&times));
            wait::until("a first message delivered", SETTLE_TIMEOUT, || async {
                if times.accepted_count() == 0 {
                    load::offer_one(target, policy::SERVED).await?;
                    times.accepted(0);
                }
                ensure!(times.delivered_count() == 1, "not yet");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Restarts the control-plane nodes one at a time, with `lines` added to their configuration.
    ///
    /// # Errors
    /// When the cluster does not return to its steady state.
    pub(crate) fn restart_with(&mut self, lines: &str) -> Result<()> {
        let nodes = self.cluster.layout.control_planes.clone();
        for node in &nodes {
            let name = &node.name;
            let cluster = &mut self.cluster;
            let all_lines = &mut cluster.layout.settings.control_lines;
            all_lines.insert(name.clone(), lines.to_owned());
            cluster.layout.write_control_plane(node)?;
            self.main.block_on(async {
                cluster.terminate(name, SETTLE_TIMEOUT).await?;
                cluster.start(name)?;
                cluster.ready(name, SETTLE_TIMEOUT).await?;
                cluster.wait_in_sync(SETTLE_TIMEOUT).await
            })?;
        }
        self.main.block_on(self.settle(nodes.len(), false))
    }

    /// Gives the cluster the policy and the keys of a case, and the sink its speed.
    ///
    /// # Errors
    /// When the cluster refuses them.
    pub(crate) fn install(&self, case: &Case, sender: &Sender) -> Result<()> {
        self.extend_policy(case, sender)?;
        if let Rules::Keys { users, learnt } = case.rules {
            let keys = keys::install(self, users, learnt.max(case.messages));
            self.main.block_on(keys)?;
        }
        if case.slow_host {
            self.sink.slow_down();
        }
        Ok(())
    }

    /// Applies the case's additions to the demo policy, such as served domains that get no mail.
    fn extend_policy(&self, case: &Case, sender: &Sender) -> Result<()> {
        let served = (0..case.documents).map(|n| format!("kind: Domain\nname: d{n}.more.example\nrecipients: any\n"));
        let rules = match case.rules {
            Rules::Demo | Rules::Keys { .. } => None,
            Rules::FlowIdle => Some(include_str!("flow-idle.yaml").to_owned()),
            Rules::FlowEdits => Some(include_str!("flow-edits.yaml").to_owned()),
            Rules::Dkim => Some(sender.key()?.document()?),
            Rules::Reports => Some(format!(
                "kind: Domain\nname: {}\nsendDmarcReports: true\n---\n{}",
                sealane_tests::policy::SERVED,
                // This key signs nothing but reports, because incoming mail is never signed.
                sender.key()?.document()?.replace("client.example", sealane_tests::policy::SERVED)
            )),
            Rules::Content => {
                let roots = std::fs::read_to_string(self.cluster.layout.ca())?;
                let roots = roots.replace('\n', "\n    ");
                Some(format!(
                    "kind: Content\nname: bench\nsigned: [smime]\notherwise: tag\n\
                     trust:\n  rootsPem: |\n    {}\n",
                    roots.trim_end()
                ))
            }
        };
        let wide = case.slow_host.then(|| {
            let host = self.sink.address.ip();
            let port = self.sink.address.port();
            format!(
                "kind: Destination\nname: {}\nroute: {{ host: {host}, port: {port} }}\n\
                 tls: {{ level: encrypt }}\nlimits: {{ connections: 3000 }}\n",
                policy::SERVED
            )
        });
        let submitter = case.submitted.then(|| strict_submitter(case));
        let documents: Vec<String> = served.chain(rules).chain(wide).chain(submitter).collect();
        if documents.is_empty() {
            return Ok(());
        }
        let layout = &self.cluster.layout;
        let file = layout.root.join("config").join("case.yaml");
        std::fs::write(&file, documents.join("---\n"))?;
        // Wait for the relay nodes, so that the first message meets the same policy as the last.
        let apply = ["policy", "apply", "--wait", "-f"];
        tools::run(layout.admin().args(apply).arg(&file))?;
        Ok(())
    }

    /// Returns the pid of every process, by name.
    ///
    /// # Errors
    /// When a process is not running.
    pub(crate) fn pids(&self) -> Result<BTreeMap<String, u32>> {
        let names = self.cluster.layout.names();
        let pids = names.into_iter().map(|name| Ok((name.clone(), self.cluster.pid(&name)?)));
        pids.collect()
    }

    /// Runs a case's load, from the first connection to the last delivery.
    ///
    /// # Errors
    /// When mail is lost or the run stops making progress.
    pub(crate) fn measure(&self, case: &Case) -> Result<Figures> {
        self.measure_with(case, load::messages(case.size))
    }

    /// Like [`Self::measure`], with these messages.
    fn measure_with(&self, case: &Case, messages: Vec<Vec<u8>>) -> Result<Figures> {
        let pids = self.pids()?;
        let metrics = self.cluster.layout.control_planes.iter();
        let meter = SealaneMeter { pids, metrics: metrics.map(|n| (n.name.clone(), n.metrics)).collect() };
        self.work(case, messages).measure(&self.main, &meter)
    }

    /// Sends a case's load, and waits until all is delivered. The nodes are asked nothing else.
    ///
    /// # Errors
    /// When mail is lost or the run stops making progress.
    pub(crate) fn send(&self, case: &Case, messages: Vec<Vec<u8>>) -> Result<()> {
        let loads = runtime("load", 1)?;
        self.work(case, messages).run(&self.main, &loads)
    }

    fn work<'a>(&'a self, case: &'a Case, messages: Vec<Vec<u8>>) -> Work<'a> {
        let targets = if case.api {
            self.cluster.layout.relays.iter().filter_map(|relay| relay.https).collect()
        } else if case.submitted {
            self.targets(ListenerKind::Submission)
        } else {
            self.targets(ListenerKind::Mx)
        };
        Work::new(case, messages, &self.sink, targets)
    }

    pub(crate) fn targets(&self, kind: ListenerKind) -> Vec<SocketAddr> {
        let targets = self.cluster.targets(kind);
        targets.iter().map(|t| t.address).collect()
    }
}

/// Returns the document of the demo submitter, with the checks that `sealane setup` writes.
fn strict_submitter(case: &Case) -> String {
    let name = policy::SUBMITTER;
    let password = policy::PASSWORD;
    let key = if case.api { policy::api_key_line() } else { String::new() };
    let brake = if case.brake { "brake: { recipients: 1000000/1h }\n" } else { "" };
    format!(
        "kind: Submitter\nname: {name}\npassword: {password}\n{key}\
         senders: [\"@client.example\"]\nfrom: strict\n{brake}"
    )
}

/// Starts the cluster of a case from the programs in the folder `build`, with `control_lines` added to the
/// configuration of its control-plane nodes.
///
/// # Errors
/// When it does not start.
pub(crate) fn start(case: &Case, build: &Path, sender: &Sender, control_lines: &str) -> Result<Testbed> {
    Testbed::start_with(case.nodes, case.shards, case.hold, |cluster| {
        let cluster = cluster.binaries(build.to_owned()).relays(case.relays);
        let cluster = if case.api { cluster.api() } else { cluster };
        cluster.settings(|s| {
            let names = (1..=case.nodes).map(|n| format!("control-plane-{n}"));
            s.control_lines = names.map(|name| (name, control_lines.to_owned())).collect();
            if let Some(address) = sender.name_server() {
                s.relay_lines = format!("resolver: {{ nameservers: [\"{address}\"] }}\n");
                s.sender_domains = true;
            }
        })
    })
}

/// Starts the cluster of a case, and makes it ready for the load. CPU quotas apply only once it has
/// settled.
fn prepare(case: &Case, build: &Path, sender: &Sender) -> Result<Testbed> {
    let mut bed = start(case, build, sender, "")?;
    bed.install(case, sender)?;
    for (name, pid) in bed.pids()? {
        if case.limited.is_some_and(|tier| tier.has(&name)) {
            bed.cgroups.push(Cgroup::limit(pid)?);
        }
    }
    Ok(bed)
}

/// Runs a case like [`measure_and_inspect`]. If the relays sign, the machine's rate of signatures
/// is measured for `rsa_period` before and after.
///
/// # Errors
/// When it does not start, mail is lost, or the delivered mail fails its inspection.
pub(crate) fn sealane(case: &Case, build: &Path, rsa_period: Duration) -> Result<Figures> {
    if case.rules != Rules::Dkim {
        return measure_and_inspect(case, build);
    }
    let before = rsa::signatures_per_second(rsa_period)?;
    let mut figures = measure_and_inspect(case, build)?;
    // Take the higher rate, so that a slow moment of the machine cannot flatter the share.
    let signatures_per_second = before.max(rsa::signatures_per_second(rsa_period)?);
    figures.rsa_limit =
        Some(rsa::Limit { signatures_per_second, share: figures.delivered_per_second / signatures_per_second });
    Ok(figures)
}

/// Runs a case on the programs in the folder `build`.
///
/// # Errors
/// When they do not start, mail is lost, or the delivered mail fails its inspection.
pub(crate) fn measure_and_inspect(case: &Case, build: &Path) -> Result<Figures> {
    let sender = Sender::new(case)?;
    let bed = prepare(case, build, &sender)?;
    let inspection = case.inspection(RESULTS).map(|new| bed.sink.inspect(new));
    let figures = bed.measure_with(case, sender.messages(case)?)?;
    if let Some(inspection) = inspection {
        sender.verify(inspection)?;
    }
    bed.cluster.pass()?;
    Ok(figures)
}

/// Runs a case on Sealane under the profiler, and returns the flame graphs' paths. The figures are
/// discarded, because profiling slows the run.
///
/// # Errors
/// When there is no profiler, or mail is lost.
pub(crate) fn profiled(case: &Case, build: &Path, folder: &Path, keep_samples: bool) -> Result<Vec<PathBuf>> {
    let sender = Sender::new(case)?;
    let bed = prepare(case, build, &sender)?;
    let messages = sender.messages(case)?;
    let profile = Profile::start(folder, &bed.pids()?)?;
    bed.measure_with(case, messages)?;
    let graphs = profile.finish(keep_samples)?;
    bed.cluster.pass()?;
    Ok(graphs)
}

/// Waits until every message has arrived at the sink.
///
/// # Errors
/// When none arrives for `stall_timeout`.
pub(crate) async fn until_delivered(times: &Times, stall_timeout: Duration) -> Result<()> {
    let mut last = 0;
    let mut since = Instant::now();
    loop {
        let now = times.delivered_count();
        if now >= times.messages() {
            return Ok(());
        }
        if now > last {
            last = now;
            since = Instant::now();
        }
        if since.elapsed() > stall_timeout {
            bail!("{now} of {} delivered, then nothing for {stall_timeout:?}", times.messages());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// The load of one run, and where it goes.
pub(crate) struct Work<'a> {
    case: &'a Case,
    messages: Vec<Vec<u8>>,
    times: Arc<Times>,
    sink: &'a Sink,
    targets: Vec<SocketAddr>,
}

impl<'a> Work<'a> {
    pub(crate) fn new(case: &'a Case, messages: Vec<Vec<u8>>, sink: &'a Sink, targets: Vec<SocketAddr>) -> Self {
        let times = Arc::new(Times::new(case.messages));
        sink.record(Arc::clone(&times));
        Self { case, messages, times, sink, targets }
    }

    pub(crate) fn measure(mut self, main: &Runtime, meter: &impl Meter) -> Result<Figures> {
        let loads = runtime("load", 1)?;
        let before = main.block_on(meter.read())?;
        let own_before = measure::threads()?;
        self.run(main, &loads)?;
        let after = main.block_on(meter.read())?;
        let own_after = measure::threads()?;
        Ok(self.figures(&before, &after, &own_before, &own_after))
    }

    fn run(&mut self, main: &Runtime, loads: &Runtime) -> Result<()> {
        self.times.begin();
        let case = self.case.clone();
        let targets = self.targets.clone();
        let messages = std::mem::take(&mut self.messages);
        let table = Arc::clone(&self.times);
        loads.block_on(async move { load::run(&case, messages, targets, table).await })?;
        self.sink.open();
        main.block_on(until_delivered(&self.times, STALL_TIMEOUT))
    }

    fn figures(
        &self,
        before: &Reading,
        after: &Reading,
        own_before: &BTreeMap<String, f64>,
        own_after: &BTreeMap<String, f64>,
    ) -> Figures {
        let used = |name: &String, now: &Usage| now.since(before.processes.get(name).copied().unwrap_or_default());
        let processes: BTreeMap<String, Usage> = after.processes.iter().map(|(n, u)| (n.clone(), used(n, u))).collect();
        let syncs: BTreeMap<String, Syncs> = after
            .syncs
            .iter()
            .map(|(n, s)| {
                let b = before.syncs.get(n).copied().unwrap_or_default();
                let d = Syncs { syncs: s.syncs - b.syncs, writes: s.writes - b.writes };
                (n.clone(), d)
            })
            .collect();
        let own = own_after.iter().map(|(n, s)| (n.clone(), s - own_before.get(n).copied().unwrap_or(0.0))).collect();
        Figures::new(self.case, &self.times, processes, syncs, own, self.sink.connections())
    }
}
