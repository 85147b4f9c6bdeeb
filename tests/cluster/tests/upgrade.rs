//! Runs two builds in one cluster: this one, and the older one whose programs are in the folder
//! that `SEALANE_OLD` names. `make test-upgrade` provides them.

mod evidence;
mod letters;
mod scripts;

use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::chaos::replicas;
use sealane_tests::cluster::{Builder, Cluster, http_ok, number};
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, ListenerKind, Load};
use sealane_tests::smtp::Client;
use sealane_tests::{tools, wait};
use serde_json::Value;

use evidence::SavedEvidence;

const TIMEOUT: Duration = Duration::from_secs(120);
/// The timeout for what a sweep does. A node sweeps once a minute.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(200);
const NODES: [&str; 3] = ["control-plane-1", "control-plane-2", "control-plane-3"];
const RELAYS: [&str; 2] = ["relay-node-1", "relay-node-2"];
/// The domain whose mail is held from before the upgrade until after it.
const HELD: &str = "held.example";
const HELD_MESSAGES: usize = 6;
/// The cluster version that [`NEW_WEBHOOK`] and [`NEW_POLICY`] need.
const NEW_FIELDS_VERSION: u64 = 10;
/// A policy document that needs it only of the control plane.
const NEW_WEBHOOK: &str = "{ kind: Webhook, name: app, url: 'https://127.0.0.1:1/', \
                           secret: whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3, tls: { names: app.example } }";
/// One that needs it of relays too.
const NEW_POLICY: &str = "{ kind: Directory, name: corp, url: 'ldaps://127.0.0.1:1', schema: openldap, \
                          base: dc=a, tls: { names: dc.example } }";

#[derive(Debug, Clone, Copy)]
enum Build {
    Old,
    New,
}

impl Build {
    fn folder(self) -> Result<PathBuf> {
        match self {
            Self::Old => std::env::var_os("SEALANE_OLD")
                .map(PathBuf::from)
                .context("SEALANE_OLD is not set: run `make test-upgrade`"),
            Self::New => tools::folder(),
        }
    }

    /// Returns this build's `sealane`, with the cluster's addresses and the admin identity.
    fn admin(self, cluster: &Cluster) -> Result<Command> {
        let mut layout = cluster.layout.clone();
        layout.binaries = self.folder()?;
        let mut command = layout.admin();
        command.env("SEALANE_OUTPUT", "json");
        Ok(command)
    }

    /// Starts a process with this build's program. The harness goes on using the old `sealane`.
    fn start(self, cluster: &mut Cluster, name: &str) -> Result<()> {
        let old = std::mem::replace(&mut cluster.layout.binaries, self.folder()?);
        let started = cluster.start(name);
        cluster.layout.binaries = old;
        started
    }

    /// Restarts these processes with this build, one at a time, as the manual describes it.
    async fn install(self, cluster: &mut Cluster, names: &[&str], ledger: &Ledger) -> Result<()> {
        for name in names {
            cluster.terminate(name, TIMEOUT).await?;
            self.start(cluster, name)?;
            cluster.ready(name, TIMEOUT).await?;
            let sink = cluster.sink.store();
            let accepted = ledger.accepted();
            let delivered = sink.count()?;
            wait::until(&format!("mail after {name}'s restart"), TIMEOUT, || async {
                ensure!(ledger.accepted() >= accepted + 20, "too little is accepted");
                ensure!(sink.count()? >= delivered + 20, "too little is delivered");
                Ok(())
            })
            .await?;
            println!("{name} runs the {self:?} build");
        }
        Ok(())
    }
}

fn old_cluster() -> Result<Builder> {
    let builder = Cluster::builder().binaries(Build::Old.folder()?).alone();
    Ok(builder.settings(|settings| settings.shards = 3))
}

/// Returns the cluster version that all control-plane nodes have reached.
fn cluster_version(cluster: &Cluster) -> Result<u64> {
    let list = tools::run(Build::New.admin(cluster)?.args(["node", "list"]))?;
    let list: Value = serde_json::from_slice(&list.stdout)?;
    let nodes = list["nodes"].as_array().context("nodes")?.iter().filter(|node| node["kind"] == "control-plane");
    let versions = nodes.filter_map(|node| node["clusterVersion"].as_u64());
    // The builds of cluster version 8 do not show it.
    Ok(versions.max().unwrap_or(8))
}

fn start_mail(cluster: &Cluster, ledger: &Arc<Ledger>) -> load::Running {
    let load = Load::new(cluster.all_targets(), 6).pause(Duration::from_millis(200));
    load::start(load, ledger)
}

/// Stops the load, and waits until only `held` messages are left in the queue.
async fn stop_mail(cluster: &Cluster, load: load::Running, held: usize) -> Result<()> {
    load.stop().await;
    wait::until("the delivery of all other mail", TIMEOUT, || async {
        let list = cluster.admin_json(&["queue", "list"]).await?;
        ensure!(number(&list, "totalWaiting") == held as u64, "{list}");
        Ok(())
    })
    .await
}

/// Waits until leadership has moved to where the placement wants it. While it moves, `doctor` may
/// find a group without a quorum.
async fn leaders_in_place(cluster: &mut Cluster) -> Result<()> {
    wait::until("leaders in place", TIMEOUT, || async {
        let list = cluster.admin_json(&["node", "list"]).await?;
        let in_place = list["nodes"]
            .as_array()
            .context("nodes")?
            .iter()
            .all(|node| node["shardLeads"] == node["wantedShardLeads"]);
        ensure!(in_place && list["settled"] == true, "{list}");
        Ok(())
    })
    .await?;
    for name in NODES.into_iter().chain(RELAYS) {
        cluster.ready(name, TIMEOUT).await?;
    }
    Ok(())
}

/// Queues mail that is held, some of it in several chunks, and returns the id of one message.
async fn hold_mail(cluster: &Cluster, ledger: &Arc<Ledger>) -> Result<String> {
    let hold = ["queue", "hold", "--new", "--reason", "upgrade"];
    let hold = [&hold[..], &["--destination", HELD]].concat();
    cluster.admin_json(&hold).await?;
    for size in [500..=4000, 2_500_000..=3_000_000] {
        let load = Load::new(cluster.targets(ListenerKind::Submission), 1).to_domain(HELD);
        load::run(load.size(size).messages(HELD_MESSAGES / 2), ledger).await;
    }
    let list = cluster.admin_json(&["queue", "list"]).await?;
    Ok(list["messages"][0]["id"].as_str().context("id")?.to_owned())
}

/// Kills the idle control plane, checks that its replicas have the same rows, and starts each node
/// again with its entry in `builds`.
async fn compare_replicas(cluster: &mut Cluster, builds: [Build; 3]) -> Result<()> {
    let compared = replicas::compare_nodes(cluster, NODES.map(String::from).into()).await?;
    println!("{compared} pairs of replicas are equal under {builds:?}");
    for (name, build) in NODES.into_iter().zip(builds) {
        build.start(cluster, name)?;
    }
    for name in NODES.into_iter().chain(RELAYS) {
        cluster.ready(name, TIMEOUT).await?;
    }
    Ok(())
}

fn apply(cluster: &Cluster, document: &str) -> Result<()> {
    let file = cluster.layout.root.join("new-policy.yaml");
    std::fs::write(&file, document)?;
    let mut apply = Build::New.admin(cluster)?;
    tools::run(apply.args(["policy", "apply", "-f"]).arg(file)).map(drop)
}

/// Checks that an old relay keeps a new field out of the policy while it runs, and that it handles no
/// mail if it returns after the field has been applied.
async fn check_relay_left_behind(cluster: &mut Cluster, name: &str) -> Result<()> {
    let refused = apply(cluster, NEW_POLICY).err();
    let refused = refused.context("a new field was accepted beside an old relay")?;
    ensure!(refused.to_string().contains(name), "{refused}");
    cluster.terminate(name, TIMEOUT).await?;
    wait::until("the new field", TIMEOUT, || async { apply(cluster, NEW_POLICY) }).await?;
    Build::Old.start(cluster, name)?;
    wait::until("the doctor's finding", TIMEOUT, || async {
        let output = Build::New.admin(cluster)?.args(["doctor", "--no-dns"]).output()?;
        let printed = String::from_utf8_lossy(&output.stdout);
        let mut lines = printed.lines();
        ensure!(lines.any(|line| line.contains(name) && line.contains("version")), "{printed}");
        Ok(())
    })
    .await?;
    let old = &cluster.layout.relays[1];
    let readiness = http_ok(old.metrics, "/readyz").await;
    ensure!(readiness.is_err(), "the old relay is ready");
    let (mut client, _) = Client::starttls(old.mx).await?;
    let reply = client.command("MAIL FROM:<a@client.example>").await?;
    ensure!((400..500).contains(&reply.code), "{reply}");
    Ok(())
}

/// Checks that the old program exits on the volume of an upgraded cluster, and leaves it usable.
async fn check_no_way_back(cluster: &mut Cluster, name: &str, old_version: u64) -> Result<()> {
    cluster.wait_converted(name, TIMEOUT).await?;
    wait::until("the new cluster version", TIMEOUT, || async {
        ensure!(cluster_version(cluster)? > old_version);
        Ok(())
    })
    .await?;
    cluster.terminate(name, TIMEOUT).await?;
    let from = cluster.log_length(name);
    Build::Old.start(cluster, name)?;
    wait::until("the old program's refusal", TIMEOUT, || async {
        let log = cluster.log_since(name, from);
        // It lacks either the volume's format or its cluster version.
        let refusals = ["is not known to this version", "changed by a later version"];
        ensure!(refusals.iter().any(|text| log.contains(text)), "{log}");
        Ok(())
    })
    .await?;
    cluster.reap(name)?;
    Build::New.start(cluster, name)?;
    cluster.ready(name, TIMEOUT).await
}

async fn check_exactly_once(cluster: &Cluster, ledger: &Ledger) -> Result<()> {
    cluster.drained(TIMEOUT).await?;
    let verdict = ledger.settle(cluster.sink.store(), TIMEOUT).await?;
    println!("{verdict}");
    verdict.holds()?;
    ensure!(verdict.duplicates == 0, "delivered twice: {verdict}");
    ensure!(verdict.permanent == 0, "rejected: {verdict}");
    ensure!(verdict.unknown == 0, "left without a reply: {verdict}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an older build: make test-upgrade"]
async fn an_upgrade_and_a_rollback_keep_mail_and_evidence_intact() -> Result<()> {
    use Build::{New, Old};
    let mut cluster = old_cluster()?.start().await?;
    let ledger = Arc::new(Ledger::default());
    hold_mail(&cluster, &ledger).await?;
    let first = SavedEvidence::collect(&cluster, &ledger).await?;
    let old_version = cluster_version(&cluster)?;
    let has_new_fields = old_version < NEW_FIELDS_VERSION;

    // All nodes but the last are upgraded, and rolled back. An old program refuses a volume that
    // has a new format, or on which any group has a higher cluster version. So the rollback shows that
    // neither has changed.
    let load = start_mail(&cluster, &ledger);
    New.install(&mut cluster, &NODES[..2], &ledger).await?;
    let mixed = SavedEvidence::collect(&cluster, &ledger).await?;
    if has_new_fields {
        let refused = apply(&cluster, NEW_WEBHOOK).err();
        let refused = refused.context("a new field was accepted before the last node")?;
        ensure!(refused.to_string().contains("older version"), "{refused}");
    }
    Old.install(&mut cluster, &NODES[..2], &ledger).await?;
    let rolled_back = SavedEvidence::collect(&cluster, &ledger).await?;

    New.install(&mut cluster, &NODES, &ledger).await?;
    let old_relays = SavedEvidence::collect(&cluster, &ledger).await?;
    New.install(&mut cluster, &RELAYS[..1], &ledger).await?;
    if has_new_fields {
        check_relay_left_behind(&mut cluster, RELAYS[1]).await?;
    }
    New.install(&mut cluster, &RELAYS[1..], &ledger).await?;
    let last = SavedEvidence::collect(&cluster, &ledger).await?;
    check_no_way_back(&mut cluster, NODES[0], old_version).await?;
    stop_mail(&cluster, load, HELD_MESSAGES).await?;

    leaders_in_place(&mut cluster).await?;
    for build in [Old, New] {
        for saved in [&first, &mixed, &rolled_back, &old_relays, &last] {
            saved.verify(&cluster, build)?;
        }
    }
    compare_replicas(&mut cluster, [New; 3]).await?;
    let release = ["queue", "release", "--destination", HELD];
    cluster.admin_json(&release).await?;
    check_exactly_once(&cluster, &ledger).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an older build: make test-upgrade"]
async fn every_command_gives_scripts_what_it_gave_before() -> Result<()> {
    use Build::{New, Old};
    let mut cluster = old_cluster()?.start().await?;
    let ledger = Arc::new(Ledger::default());
    let held = hold_mail(&cluster, &ledger).await?;
    let delivered = SavedEvidence::collect(&cluster, &ledger).await?;
    leaders_in_place(&mut cluster).await?;
    let old_version = cluster_version(&cluster)?;
    scripts::check_coverage(&Old.folder()?.join("sealane"), old_version, &[])?;
    let runs = |cluster: &Cluster| {
        let run = |build| scripts::run(cluster, build, old_version, &delivered, &held);
        anyhow::Ok([run(Old)?, run(New)?, run(Old)?])
    };
    let [first, with_old_cluster, second] = runs(&cluster)?;

    let load = start_mail(&cluster, &ledger);
    New.install(&mut cluster, &[&NODES[..], &RELAYS].concat(), &ledger).await?;
    stop_mail(&cluster, load, HELD_MESSAGES).await?;
    leaders_in_place(&mut cluster).await?;
    let [third, upgraded, fourth] = runs(&cluster)?;
    let lost = [
        ("new sealane, old cluster", scripts::lost_results([&first, &second], &with_old_cluster)),
        (
            "new sealane, new cluster",
            scripts::except_reading_backups(scripts::lost_results([&third, &fourth], &upgraded)),
        ),
        ("old sealane, new cluster", scripts::except_reading_backups(scripts::lost_shapes([&first, &second], &third))),
    ];
    ensure!(lost.iter().all(|(_, lost)| lost.is_empty()), "{lost:#?}");
    cluster.pass()
}

/// Waits until the cluster has deleted the trace records of these messages.
async fn expired(cluster: &Cluster, ids: &[String]) -> Result<()> {
    wait::until("the expiry of records", SWEEP_TIMEOUT, || async {
        for id in ids {
            let shown = cluster.admin_json(&["trace", "show", id]).await;
            let error = shown.err().with_context(|| format!("{id} is kept"))?;
            ensure!(error.to_string().contains("is not known"), "{error}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an older build: make test-upgrade"]
async fn both_builds_sweep_alike_and_the_upgrade_clears_the_expired_records() -> Result<()> {
    use Build::{New, Old};
    let short = "history: { keep: 0s }\ntrace: { retention: 10s }\n";
    let lines = NODES.map(|name| (name.to_owned(), short.to_owned()));
    let builder = old_cluster()?.settings(|settings| settings.control_lines = lines.into());
    let mut cluster = builder.start().await?;
    let ledger = Arc::new(Ledger::default());
    let load = start_mail(&cluster, &ledger);
    New.install(&mut cluster, &NODES[..2], &ledger).await?;
    // By the time of these sweeps, every shard has several expired batches.
    expired(&cluster, &evidence::ids(&cluster)?[..10]).await?;
    stop_mail(&cluster, load, 0).await?;
    compare_replicas(&mut cluster, [New, New, Old]).await?;

    let load = start_mail(&cluster, &ledger);
    New.install(&mut cluster, &NODES[2..], &ledger).await?;
    stop_mail(&cluster, load, 0).await?;
    let ids = evidence::ids(&cluster)?;
    expired(&cluster, &ids[ids.len() - 10..]).await?;
    compare_replicas(&mut cluster, [New; 3]).await?;
    check_exactly_once(&cluster, &ledger).await?;
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an older build: make test-upgrade"]
async fn a_site_that_is_upgraded_and_automated_on_day_360_is_alive_on_day_800() -> Result<()> {
    let help = tools::run(Command::new(Build::Old.folder()?.join("sealane")).args(["setup", "--help"]))?.stdout;
    if !String::from_utf8(help)?.contains("--policy") {
        println!("skipped: this build's setup takes no policy");
        return Ok(());
    }
    let mut site = crate::years::site::Site::start(3, Some(&Build::Old.folder()?)).await?;
    site.step_to(360).await?;
    site.exchange_mail().await?;
    for machine in &mut site.machines {
        machine.programs = Build::New.folder()?;
    }
    site.restart()?;
    site.until_found(0, "sealane automate").await?;
    for machine in &site.machines {
        wait::until("automate", TIMEOUT, || async { machine.sealane(&["automate"]) }).await?;
    }
    site.restart()?;
    for day in [360, 470, 580, 690, 800] {
        site.step_to(day).await?;
        site.run_timers().await?;
        site.exchange_mail().await?;
    }
    site.restart()?;
    site.exchange_mail().await?;
    site.pass()
}
