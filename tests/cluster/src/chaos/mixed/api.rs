//! The plan `api`: programs send through the HTTPS API and retry, while processes and the network
//! fail as in the mixed plan.
//!
//! ```text
//!  clients ──HTTPS──▶ cluster ──SMTP──▶ next hop ─────────┐
//!     │                 ▲ ├──▶ webhook endpoint ──────────┤
//!     │       operator ─┘ ├──▶ sealane events --follow ───┤
//!     │                   └──▶ sealane statement ─────────┼──▶ judge
//!     └── requests, and the ids in their responses ───────┘
//! ```
//!
//! Mail flows by SMTP as well, because the checks after each fault rely on it. The mail of the API
//! has a next hop of its own, so each ledger sees only its own mail.

mod clients;
mod follower;
mod judge;
mod observe;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rand::Rng;
use serde_json::Value;
use tokio::process::Command;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{DELAYS, Fault, Run};
use crate::chaos::{chosen, replicas};
use crate::cluster::Cluster;
use crate::layout::Layout;
use crate::ledger::Ledger;
use crate::load::{self, Load};
use crate::sink::{Sink, SinkConfig};
use crate::webhook::{Answer, Endpoint};
use crate::{policy, wait};
use clients::{Clients, DELETED_DOMAIN, DOMAIN, SUBMITTERS};
use follower::Follower;
use judge::{Observations, Request};

/// The faults of this plan. Clocks stay right, because the judge reads the statements of the days
/// that its own clock names.
const FAULTS: [Fault; 13] = [
    Fault::KillNode,
    Fault::KillAll,
    Fault::KillRelay,
    Fault::Pause,
    Fault::Restart,
    Fault::PowerLoss,
    Fault::CutOff,
    Fault::CutApart,
    Fault::CutOneWay,
    Fault::CutBridge,
    Fault::Flapping,
    Fault::PacketsDropped,
    Fault::ConnectionsReset,
];
/// The timeout for each step after the faults. It allows for the back-off of a webhook.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(300);
/// The pause between two runs of `sealane queue delete`.
const DELETE_PAUSE: Duration = Duration::from_secs(2);

/// The parameters of a run.
#[derive(Debug, Clone)]
pub struct Plan {
    pub seed: u64,
    /// How long faults go on.
    pub time: Duration,
    /// Only these faults; all of them if empty.
    pub only: Vec<String>,
}

/// Runs faults for the time of the plan, then drains the queue and judges.
///
/// # Errors
/// When a process does not recover, a request is accepted twice, mail or an event is lost, or a
/// statement differs from the ledger.
pub async fn run(plan: &Plan) -> Result<()> {
    println!("SEED={} {plan:?}", plan.seed);
    let faults = chosen(FAULTS, |fault| format!("{fault:?}"), &plan.only)?;
    let builder = Cluster::builder().default_shards().alone().api().delays(DELAYS).short_logs();
    let cluster = builder.disks().links().namespaces().start().await?;
    let first_day = observe::today();
    let peers = Peers::start(&cluster).await?;
    let ledger = Arc::new(Ledger::pruning());
    let smtp = Load::new(cluster.all_targets(), 8).pause(Duration::from_millis(100));
    let smtp = load::start(smtp, &ledger);
    let clients = Clients::start(&cluster.layout)?;
    let deletions = tokio::spawn(delete_repeatedly(cluster.layout.clone()));
    let _operator = AbortOnDropHandle::new(deletions);
    let mut run = Run::new(cluster, ledger, plan.seed).await?;

    Box::pin(run.all(&faults, plan.time, &plan.only)).await?;

    peers.endpoint.answer_with(|_| Answer::Accept);
    let stopped = async { tokio::join!(clients.stop(), smtp.stop()).0 };
    let requests = timeout(SETTLE_TIMEOUT, stopped).await;
    let requests = requests.context("a client gets no answer")??;
    let drained = run.cluster.drained(SETTLE_TIMEOUT);
    run.cluster.releasing_held(drained).await?;
    let verdict = run.ledger.judge(run.cluster.sink.store())?;
    println!("faults={:?}\nSMTP: {verdict}", run.stats.faults);
    verdict.holds()?;
    Box::pin(peers.judge(&run.cluster, first_day, &requests)).await?;
    let compared = replicas::compare(&mut run.cluster).await?;
    println!("{compared} pairs of replicas were at the same position, and had the same rows");
    // The follower must stop before the cluster's folder is removed.
    drop(peers);
    run.cluster.pass()
}

/// The receivers of the API's mail and events.
struct Peers {
    next_hop: Sink,
    endpoint: Endpoint,
    follower: Follower,
}

impl Peers {
    /// Starts the peers, and applies the policy for them and for the clients.
    async fn start(cluster: &Cluster) -> Result<Self> {
        let anywhere = SocketAddr::new(cluster.sink.address().ip(), 0);
        let folder = cluster.layout.root.join("api-sink");
        let next_hop = Sink::start(SinkConfig::at(anywhere, folder)).await?;
        clients::script_next_hop(next_hop.script());
        let endpoint = Endpoint::start(anywhere).await?;
        endpoint.answer_with(unreliable());
        let documents = [
            endpoint.document("chaos"),
            format!("submitters: [{}]\n", SUBMITTERS.join(", ")),
            SUBMITTERS.map(clients::submitter_document).concat(),
            policy::elsewhere(DOMAIN, next_hop.address(), DELAYS),
            policy::elsewhere(DELETED_DOMAIN, next_hop.address(), DELAYS),
        ];
        let file = cluster.layout.root.join("api-policy.yaml");
        std::fs::write(&file, documents.concat())?;
        let file = file.to_str().context("the path of the policy")?;
        let apply = ["policy", "apply", "--wait", "-f", file];
        cluster.admin_json(&apply).await?;
        Ok(Self { next_hop, endpoint, follower: Follower::start(cluster.layout.clone()) })
    }

    /// Judges a cluster whose queue is empty. Events may still be on their way, so it fails only if
    /// a finding persists.
    async fn judge(&self, cluster: &Cluster, first_day: jiff::civil::Date, requests: &[Request]) -> Result<()> {
        let arrivals = observe::arrivals(self.next_hop.store())?;
        wait::until("a verdict without findings", SETTLE_TIMEOUT, || async {
            let statements = observe::statements(cluster, first_day).await?;
            let stream = self.follower.stream();
            let webhook = observe::posted(&self.endpoint);
            let findings = judge::findings(&Observations {
                requests,
                arrivals: &arrivals,
                places: &stream.places,
                stream: &stream.events,
                webhook: &webhook,
                statements: &statements,
            });
            let first: Vec<_> = findings.iter().take(20).collect();
            ensure!(first.is_empty(), "{} findings: {first:#?}", findings.len());
            Ok(())
        })
        .await?;
        self.endpoint.check()?;

        let stream = self.follower.stream();
        let repeated = requests.iter().filter(|request| request.ids.len() > 1).count();
        let posts = self.endpoint.requests();
        let counts = judge::count_by_kind(&stream.events);
        println!(
            "API: requests={} answered-twice={repeated} events={counts:?} webhook-requests={posts} \
             follower-resumptions={}",
            requests.len(),
            stream.resumptions,
        );
        ensure!(stream.errors.is_empty(), "events: {:?}", stream.errors);
        let has_every_kind = judge::PLANNED.iter().all(|kind| counts.contains_key(kind));
        ensure!(
            has_every_kind && repeated > 0 && stream.resumptions > 0,
            "too little happened for the run to prove anything"
        );
        Ok(())
    }
}

/// Returns the script of an endpoint that is down for three seconds in every twenty, and otherwise
/// fails on one request in ten.
fn unreliable() -> impl FnMut(&Value) -> Answer + Send + 'static {
    let began = Instant::now();
    move |_| {
        if (2..5).contains(&(began.elapsed().as_secs() % 20)) {
            return Answer::Fail(503);
        }
        match rand::rng().random_range(0..30) {
            0 => Answer::Fail(500),
            1 => Answer::Fail(429),
            2 => Answer::Drop,
            _ => Answer::Accept,
        }
    }
}

/// Acts as an operator who deletes all mail for [`DELETED_DOMAIN`].
async fn delete_repeatedly(layout: Layout) {
    loop {
        sleep(DELETE_PAUSE).await;
        let mut command = Command::from(layout.admin());
        command.args(["queue", "delete", "--destination", DELETED_DOMAIN, "--yes"]);
        // It fails during faults. If it never works, the queue does not drain and the run fails.
        let _deleted = command.kill_on_drop(true).output().await;
    }
}
