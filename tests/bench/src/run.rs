//! One run of a case on a fresh system.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use sealane_tests::cluster::{self, Cluster, number};
use sealane_tests::load::ListenerKind;
use sealane_tests::nsd::{APEX, Nsd};
use sealane_tests::policy;
use sealane_tests::postfix::Postfix;
use sealane_tests::wait;
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use crate::cases::{Case, Rules};
use crate::load;
use crate::measure::{self, Syncs, Usage};
use crate::profile::Profile;
use crate::report::Figures;
use crate::sink::Sink;
use crate::times::Times;

/// Without a delivery for this long the run has failed.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for a fresh system to reach its steady state.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The retry schedule, for mail that the sink defers at first.
const DELAYS: &str = "[2s]";

/// A runtime whose threads are named, so that their CPU can be told apart.
pub(crate) fn runtime(name: &'static str, threads: usize) -> Result<Runtime> {
    Ok(Builder::new_multi_thread()
        .worker_threads(threads)
        .thread_name(name)
        .enable_all()
        .build()?)
}

/// A source of the resource usage of the system under test, by process.
trait Meter {
    async fn read(&self) -> Result<Reading>;
}

#[derive(Debug, Default, Clone)]
struct Reading {
    processes: BTreeMap<String, Usage>,
    syncs: BTreeMap<String, Syncs>,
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
            out.syncs
                .insert(name.clone(), measure::syncs(*address).await?);
        }
        Ok(out)
    }
}

struct PostfixMeter(u32);

impl Meter for PostfixMeter {
    async fn read(&self) -> Result<Reading> {
        let processes = BTreeMap::from([("postfix".to_owned(), measure::tree(self.0)?)]);
        Ok(Reading {
            processes,
            syncs: BTreeMap::new(),
        })
    }
}

/// A running Sealane with its sink.
pub(crate) struct Testbed {
    pub(crate) main: Runtime,
    pub(crate) sink: Sink,
    pub(crate) cluster: Cluster,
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
        let sink = sinks.block_on(Sink::start(Arc::new(Times::new(0)), hold))?;
        let builder = Cluster::builder()
            .control_planes(nodes)
            .relays(2)
            .delays(DELAYS)
            .next_hop(sink.address)
            .settings(|s| {
                s.shards = shards;
                "60s".clone_into(&mut s.lease);
            });
        let cluster = main.block_on(change(builder).start())?;
        let bed = Self {
            main,
            sink,
            cluster,
            _sinks: sinks,
        };
        bed.main.block_on(bed.settle(nodes, hold))?;
        Ok(bed)
    }

    /// Waits for the steady state, so that start-up is not measured: leaders are balanced, the
    /// destination's quotas are granted, and every relay has delivered a message.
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
            let (max, min) = (led.values().max(), led.values().min());
            let spread = led.len() >= nodes.min(led.values().sum())
                && max.zip(min).is_some_and(|(m, l)| m - l <= 1);
            ensure!(spread, "shards led by node: {led:?}");
            Ok(())
        })
        .await?;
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

    /// Applies the case's additions to the demo policy, such as served domains that get no mail.
    fn extend_policy(&self, case: &Case) -> Result<()> {
        let served = (0..case.documents)
            .map(|n| format!("kind: Domain\nname: d{n}.more.example\nrecipients: any\n"));
        let rules = match case.rules {
            Rules::Demo => None,
            Rules::FlowIdle => Some(include_str!("flow-idle.yaml").to_owned()),
            Rules::FlowEdits => Some(include_str!("flow-edits.yaml").to_owned()),
            Rules::Dkim => Some(
                "kind: DkimKey\nname: client.example\nkeys: [{ selector: bench, algorithm: rsa }]\n"
                    .to_owned(),
            ),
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
            let (host, port) = (self.sink.address.ip(), self.sink.address.port());
            format!(
                "kind: Destination\nname: {}\nroute: {{ host: {host}, port: {port} }}\n\
                 tls: {{ level: encrypt }}\nlimits: {{ connections: 3000 }}\n",
                policy::SERVED
            )
        });
        let documents: Vec<String> = served.chain(rules).chain(wide).collect();
        if documents.is_empty() {
            return Ok(());
        }
        self.main
            .block_on(self.cluster.apply_policy(&documents.join("---\n")))
    }

    /// Returns the pid of every process, by name.
    ///
    /// # Errors
    /// When a process is not running.
    pub(crate) fn pids(&self) -> Result<BTreeMap<String, u32>> {
        let names = self.cluster.layout.names();
        let pids = names
            .into_iter()
            .map(|name| Ok((name.clone(), self.cluster.pid(&name)?)));
        pids.collect()
    }

    /// Runs a case's load, from the first connection to the last delivery.
    ///
    /// # Errors
    /// When mail is lost or the run stops making progress.
    pub(crate) fn measure(&self, case: &Case) -> Result<Figures> {
        let pids = self.pids()?;
        let metrics = self.cluster.layout.control_planes.iter();
        let meter = SealaneMeter {
            pids,
            metrics: metrics.map(|n| (n.name.clone(), n.metrics)).collect(),
        };
        let kind = if case.submitted {
            ListenerKind::Submission
        } else {
            ListenerKind::Mx
        };
        let work = Work::new(case, &self.sink, self.targets(kind));
        work.measure(&self.main, &meter)
    }

    pub(crate) fn targets(&self, kind: ListenerKind) -> Vec<SocketAddr> {
        let targets = self.cluster.targets(kind);
        targets.iter().map(|t| t.address).collect()
    }
}

/// The DNS records of the sender's domain: MX, SPF and DMARC.
const SENDER: &str = "client.example. 3600 IN MX 1 ns.\n\
    client.example. 3600 IN TXT \"v=spf1 ip4:127.0.0.0/8 -all\"\n\
    _dmarc.client.example. 3600 IN TXT \"v=DMARC1; p=reject\"\n";

/// The cluster of a case, and its name server if it needs one.
fn prepare(case: &Case) -> Result<(Testbed, Option<(Nsd, TempDir)>)> {
    let dns = case.checked.then(name_server).transpose()?;
    let bed = Testbed::start_with(case.nodes, case.shards, case.hold, |cluster| match &dns {
        Some((nsd, _)) => cluster.settings(|s| {
            s.relay_lines = format!("resolver: {{ nameservers: [\"{}\"] }}\n", nsd.address);
            s.sender_domains = true;
        }),
        None => cluster,
    })?;
    bed.extend_policy(case)?;
    if case.slow_host {
        bed.sink.slow_down();
    }
    Ok((bed, dns))
}

fn name_server() -> Result<(Nsd, TempDir)> {
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("root"), [APEX, SENDER].concat())?;
    let nsd = runtime("main", 1)?.block_on(Nsd::start(folder.path(), "root"))?;
    Ok((nsd, folder))
}

/// Runs a case on Sealane, with two relays and the case's number of control-plane nodes.
///
/// # Errors
/// When it does not start, or mail is lost.
pub(crate) fn sealane(case: &Case) -> Result<Figures> {
    let (bed, _dns) = prepare(case)?;
    let figures = bed.measure(case)?;
    bed.cluster.pass()?;
    Ok(figures)
}

/// Runs a case on Sealane under the profiler, and returns the flame graphs' paths. The figures are
/// discarded, because profiling slows the run.
///
/// # Errors
/// When there is no profiler, or mail is lost.
pub(crate) fn profiled(case: &Case, folder: &Path) -> Result<Vec<PathBuf>> {
    let (bed, _dns) = prepare(case)?;
    let profile = Profile::start(folder, &bed.pids()?)?;
    bed.measure(case)?;
    profile.finish()
}

/// Runs a case on Postfix, alone on the machine, with TLS required in both directions, its own
/// durable queue, and connection reuse.
///
/// # Errors
/// When it does not start, or mail is lost.
pub(crate) fn postfix(case: &Case) -> Result<Figures> {
    let main = runtime("main", 1)?;
    let sinks = runtime("sink", 1)?;
    let sink = sinks.block_on(Sink::start(Arc::new(Times::new(0)), case.hold))?;
    let folder = tempfile::Builder::new().prefix("sealane-").tempdir()?;
    let extra = "smtp_tls_connection_reuse = yes\nsmtp_connection_cache_on_demand = yes\nsmtp_tls_loglevel = 0\nsmtpd_tls_loglevel = 0\n\
                 smtpd_client_connection_count_limit = 0\nmessage_size_limit = 104857600\nmailbox_size_limit = 0\ndefault_process_limit = 150\n";
    let postfix = Postfix::start(&folder.path().join("postfix"), sink.address, extra)?;
    let meter = PostfixMeter(postfix.master()?);
    let work = Work::new(case, &sink, vec![postfix.address]);
    work.measure(&main, &meter).with_context(|| {
        let log = postfix.log();
        let tail: Vec<&str> = log.lines().rev().take(20).collect();
        tail.join("\n")
    })
}

struct Work<'a> {
    case: &'a Case,
    times: Arc<Times>,
    sink: &'a Sink,
    targets: Vec<SocketAddr>,
}

impl<'a> Work<'a> {
    fn new(case: &'a Case, sink: &'a Sink, targets: Vec<SocketAddr>) -> Self {
        let times = Arc::new(Times::new(case.messages));
        sink.record(Arc::clone(&times));
        Self {
            case,
            times,
            sink,
            targets,
        }
    }

    fn measure(self, main: &Runtime, meter: &impl Meter) -> Result<Figures> {
        let loads = runtime("load", 1)?;
        let (before, own_before) = (main.block_on(meter.read())?, measure::threads()?);
        self.times.begin();
        let (case, targets) = (self.case.clone(), self.targets.clone());
        let table = Arc::clone(&self.times);
        loads.block_on(async move { load::run(&case, targets, policy::SERVED, table).await })?;
        self.sink.open();
        main.block_on(self.delivered())?;
        let (after, own_after) = (main.block_on(meter.read())?, measure::threads()?);
        Ok(self.figures(&before, &after, &own_before, &own_after))
    }

    async fn delivered(&self) -> Result<()> {
        let (mut last, mut since) = (0, Instant::now());
        loop {
            let now = self.times.delivered_count();
            if now >= self.case.messages {
                return Ok(());
            }
            if now > last {
                (last, since) = (now, Instant::now());
            }
            if since.elapsed() > STALL_TIMEOUT {
                bail!(
                    "{} of {} delivered, then nothing for {STALL_TIMEOUT:?}",
                    now,
                    self.case.messages
                );
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    fn figures(
        &self,
        before: &Reading,
        after: &Reading,
        own_before: &BTreeMap<String, f64>,
        own_after: &BTreeMap<String, f64>,
    ) -> Figures {
        let used = |name: &String, now: &Usage| {
            now.since(before.processes.get(name).copied().unwrap_or_default())
        };
        let processes: BTreeMap<String, Usage> = after
            .processes
            .iter()
            .map(|(n, u)| (n.clone(), used(n, u)))
            .collect();
        let syncs: BTreeMap<String, Syncs> = after
            .syncs
            .iter()
            .map(|(n, s)| {
                let b = before.syncs.get(n).copied().unwrap_or_default();
                let d = Syncs {
                    syncs: s.syncs - b.syncs,
                    writes: s.writes - b.writes,
                };
                (n.clone(), d)
            })
            .collect();
        let own = own_after
            .iter()
            .map(|(n, s)| (n.clone(), s - own_before.get(n).copied().unwrap_or(0.0)))
            .collect();
        Figures::new(
            self.case,
            &self.times,
            processes,
            syncs,
            own,
            self.sink.connections(),
        )
    }
}
