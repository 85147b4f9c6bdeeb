//! One node's volume is damaged while the node is stopped, or an old copy of it is put back.
//!
//! Mail stays queued throughout, so any data that the damage destroys shows up as lost mail at the
//! end.

pub mod healing;
mod volume_files;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;

use self::volume_files::{VolumeFile, files, largest, last_record, manifest, synced_positions};
use super::redundancy::IN_SYNC_TIMEOUT;
use super::stats::{RunStats, terms};
use crate::cluster::{Cluster, number};
use crate::ledger::Ledger;
use crate::load::{self, Load};
use crate::sink::{Action, Rule, Stage};
use crate::wait;

const STEP_TIMEOUT: Duration = Duration::from_secs(90);
/// The timeout for detecting damage in data that is not read at start-up.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(40);

/// The bytes with which a WAL record lists a body that has a key of its own: kind, column family and
/// key length.
const LISTED_BODY: &str = "\x06\x02\0\0\0\x0c";

/// What happens to a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Damage {
    WalMiddle,
    /// A bit of the last message in the WAL flips. The node is killed first, because a clean
    /// shutdown empties the WAL.
    WalTailAfterKill,
    /// A bit flips in a table file that holds messages.
    Table,
    /// A bit flips in the table file that holds the votes.
    Vote,
    Blob,
    /// All blob files are deleted.
    BlobGone,
    Manifest,
    /// The manifest's last byte is cut off, so that RocksDB takes its last record for an incomplete
    /// write.
    ManifestShort,
    /// Like `ManifestShort`, but caused by a wrong length in the last record.
    ManifestLength,
    ManifestGone,
    /// The write-ahead log is deleted.
    WalGone,
    /// All parts of the high-water mark are damaged.
    HighWater,
    /// A sync fails once, in a running node.
    FailedSync,
    /// An old copy of the whole volume is put back.
    OldImage,
    /// Like `OldImage`, but no peer is reachable when the node starts.
    OldImageUnseen,
    /// Like `OldImage`, but all other nodes were restarted, so they know only what they persisted
    /// about this node.
    OldImageRestarted,
    /// An old copy of the database is put back; the high-water mark stays.
    OldDatabase,
}

/// The line that a node logs when it has accepted its volume, before it votes or answers requests.
pub(super) const STARTED_LOG_LINE: &str = "starting node_id=";

/// When the node must refuse its damaged volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Refusal {
    /// The node exits at start-up, with instructions for the operator.
    AtStartup,
    /// The node exits at the latest when it reads the damaged data.
    WhenRead,
    /// The node exits as soon as a peer tells it that its volume is out of date.
    WhenPeerReports,
}

impl Damage {
    pub const ALL: [Self; 17] = [
        Self::WalMiddle,
        Self::WalTailAfterKill,
        Self::Table,
        Self::Vote,
        Self::Blob,
        Self::BlobGone,
        Self::Manifest,
        Self::ManifestShort,
        Self::ManifestLength,
        Self::ManifestGone,
        Self::WalGone,
        Self::HighWater,
        Self::FailedSync,
        Self::OldDatabase,
        Self::OldImage,
        Self::OldImageUnseen,
        Self::OldImageRestarted,
    ];

    fn expected_refusal(self) -> Refusal {
        match self {
            Self::Table | Self::Blob | Self::BlobGone => Refusal::WhenRead,
            Self::OldImageUnseen => Refusal::WhenPeerReports,
            _ => Refusal::AtStartup,
        }
    }
}

/// Applies each damage to a cluster of three nodes and a spare. The spare replaces the damaged
/// node, which then becomes the spare.
///
/// # Errors
/// When a damaged node votes, gives no instructions, or cannot be replaced.
pub async fn run(damages: &[Damage]) -> Result<RunStats> {
    let mut cluster = Cluster::builder().default_shards().control_planes(4).initial_nodes(3).disks().start().await?;
    cluster.start("control-plane-4")?;
    state(&cluster, "control-plane-4", "spare").await?;
    ensure!(
        cluster.log("control-plane-4").contains(STARTED_LOG_LINE),
        "a whole node does not say that it takes part: a damaged one could not be judged by it"
    );
    let began = Instant::now();
    let ledger = Arc::new(Ledger::default());
    let mut stats = RunStats::default();
    let terms_before = terms(&cluster).await?;
    let mut members = vec!["control-plane-1", "control-plane-2", "control-plane-3"];
    let mut spare = "control-plane-4";
    let mut failures = Vec::new();
    for damage in damages {
        let victim = members.remove(0);
        // A conversion would empty the WAL, and replace the files, that are to be damaged.
        cluster.wait_converted(victim, STEP_TIMEOUT).await?;
        hold(&cluster);
        mail(&cluster, &ledger).await;
        let outcome = Box::pin(one(&mut cluster, &ledger, victim, *damage)).await;
        match outcome {
            Ok(log_text) => println!("{damage:?} on {victim}: {log_text}"),
            Err(error) => {
                println!("{damage:?} on {victim}: FAILED: {error:#}");
                failures.push(format!("{damage:?}: {error:#}"));
                let _ended = cluster.kill(victim);
            }
        }
        stats.took_effect(&format!("{damage:?}"));
        if cluster.pid(victim).is_ok() {
            members.push(victim);
            continue;
        }
        heal(&mut cluster, victim, spare).await.with_context(|| format!("healing after {damage:?}"))?;
        members.push(spare);
        spare = victim;
    }
    cluster.sink.script().clear();
    stats.verdict = ledger.settle(cluster.sink.store(), STEP_TIMEOUT).await?;
    cluster.wait_in_sync(IN_SYNC_TIMEOUT).await?;
    stats.close(&cluster, terms_before, STEP_TIMEOUT).await?;
    stats.seconds = began.elapsed().as_secs_f32();
    stats.allowed_duplicates = stats.verdict.unknown + 100 * damages.len();
    println!("{stats}");
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    if stats.hold().is_ok() {
        cluster.pass()?;
    }
    Ok(stats)
}

/// Makes the sink defer all mail.
pub(super) fn hold(cluster: &Cluster) {
    cluster.sink.script().clear();
    cluster.sink.script().add(Rule {
        stage: Stage::Mail,
        containing: String::new(),
        act: Action::Reply("451 4.3.0 not now".to_owned()),
        times: None,
    });
}

/// Waits until a node has synced votes or entries that the copy of its volume lacks.
pub(super) async fn wait_for_newer_state(cluster: &Cluster, name: &str, copy: &Path) -> Result<()> {
    let before = synced_positions(copy)?;
    let volume = cluster.layout.data(name);
    wait::until("the node has synced something new", STEP_TIMEOUT, || async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        ensure!(synced_positions(&volume)? != before, "its high-water mark is as it was");
        Ok(())
    })
    .await
}

async fn mail(cluster: &Cluster, ledger: &Arc<Ledger>) {
    load::run(Load::new(cluster.all_targets(), 10).messages(100), ledger).await;
    let large = Load::new(cluster.all_targets(), 2).size((50 << 10)..=(300 << 10)).messages(10);
    load::run(large, ledger).await;
}

/// Damages the volume, checks that the node refuses it, and returns a description with the node's
/// message.
async fn one(cluster: &mut Cluster, ledger: &Arc<Ledger>, victim: &str, damage: Damage) -> Result<String> {
    let scratch = tempfile::tempdir()?;
    let stop = Duration::from_secs(30);
    match damage {
        Damage::OldImage | Damage::OldImageUnseen | Damage::OldImageRestarted | Damage::OldDatabase => {
            cluster.terminate(victim, stop).await?;
            cluster.copy_volume(victim, scratch.path())?;
            cluster.start(victim)?;
            cluster.ready(victim, STEP_TIMEOUT).await?;
            mail(cluster, ledger).await;
            wait_for_newer_state(cluster, victim, scratch.path()).await?;
            if damage == Damage::OldImageRestarted {
                restart_others(cluster, victim).await?;
            } else {
                cluster.kill(victim)?;
            }
        }
        Damage::WalTailAfterKill | Damage::WalMiddle | Damage::WalGone => {
            tokio::time::sleep(Duration::from_secs(2)).await;
            cluster.kill(victim)?;
        }
        Damage::FailedSync => {
            cluster.disk(victim)?.command("eio sync 1")?;
            let from = cluster.log_length(victim);
            mail(cluster, ledger).await;
            cluster.ended(victim, from, STEP_TIMEOUT).await?;
        }
        // Stop cleanly, which moves the WAL's data into table and blob files.
        Damage::Table
        | Damage::Vote
        | Damage::Blob
        | Damage::BlobGone
        | Damage::Manifest
        | Damage::ManifestShort
        | Damage::ManifestLength
        | Damage::ManifestGone
        | Damage::HighWater => {
            cluster.terminate(victim, stop).await?;
        }
    }
    let what = apply_damage(cluster, victim, damage, scratch.path())?;
    let from = cluster.log_length(victim);
    if damage.expected_refusal() == Refusal::WhenPeerReports {
        peers(cluster, victim, Signal::SIGSTOP)?;
    }
    cluster.start(victim)?;
    let log_text = match damage.expected_refusal() {
        Refusal::WhenPeerReports => {
            let started = wait::until("it starts without its peers", STEP_TIMEOUT, || async {
                ensure!(cluster.log_since(victim, from).contains(STARTED_LOG_LINE));
                Ok(())
            })
            .await;
            peers(cluster, victim, Signal::SIGCONT)?;
            started?;
            cluster.ended(victim, from, Duration::from_secs(20)).await?
        }
        Refusal::AtStartup => {
            let log_text = cluster.ended(victim, from, Duration::from_secs(20)).await?;
            check_never_started(&log_text)?;
            log_text
        }
        Refusal::WhenRead => match cluster.ended(victim, from, DETECTION_TIMEOUT / 2).await {
            Ok(log_text) => log_text,
            Err(_) => {
                // Resume deliveries, so that the node reads the damaged bodies of the shards that
                // it leads.
                cluster.sink.script().clear();
                cluster.ended(victim, from, DETECTION_TIMEOUT).await.context("damage was never noticed")?
            }
        },
    };
    check_instructions(&log_text)?;
    // After a restart the node must refuse again, with the same instructions and before it takes
    // part.
    let from = cluster.log_length(victim);
    cluster.start(victim)?;
    let again = cluster.ended(victim, from, Duration::from_secs(20)).await?;
    check_instructions(&again).and_then(|()| check_never_started(&again)).context("the second time")?;
    let line = log_text.lines().rfind(|line| line.contains("sealane node replace")).unwrap_or_default();
    Ok(format!("{what}; it said: {line}"))
}

/// Kills a node once the leaders have persisted how far its log is durable. Then restarts all other
/// nodes, and waits until the leaders have persisted that again.
async fn restart_others(cluster: &mut Cluster, victim: &str) -> Result<()> {
    let written_down = Duration::from_secs(6);
    tokio::time::sleep(written_down).await;
    cluster.kill(victim)?;
    for name in cluster.disk_names().iter().filter(|name| *name != victim) {
        cluster.terminate(name, STEP_TIMEOUT).await?;
        cluster.start(name)?;
        cluster.ready(name, STEP_TIMEOUT).await?;
    }
    // Also wait for leadership to return to the preferred nodes.
    tokio::time::sleep(3 * written_down).await;
    Ok(())
}

fn peers(cluster: &Cluster, but: &str, signal: Signal) -> Result<()> {
    for name in cluster.disk_names().iter().filter(|name| *name != but) {
        cluster.signal(name, signal)?;
    }
    Ok(())
}

/// Checks that a node refused its volume before it could vote, because it may have forgotten an
/// earlier vote.
pub(super) fn check_never_started(log_text: &str) -> Result<()> {
    ensure!(!log_text.contains(STARTED_LOG_LINE), "it took part with a volume that it refuses: {log_text}");
    Ok(())
}

/// Checks that the node's log tells the operator to replace it.
pub(super) fn check_instructions(log_text: &str) -> Result<()> {
    ensure!(log_text.contains("sealane node replace"), "it does not say what to do: {log_text}");
    Ok(())
}

fn apply_damage(cluster: &Cluster, victim: &str, damage: Damage, copy: &Path) -> Result<String> {
    let db = cluster.layout.data(victim).join("db");
    let wal = db.join("wal");
    let (file, offset) = match damage {
        Damage::WalMiddle => largest(&wal, "log", "")?.at(|size| size / 2),
        Damage::WalTailAfterKill => {
            let log = largest(&wal, "log", LISTED_BODY)?;
            let last_message = log.text_at;
            log.at(|_| last_message)
        }
        Damage::Table => largest(&db, "sst", "namesm")?.at(|_| 40),
        Damage::Vote => largest(&db, "sst", "nameraft_meta")?.at(|_| 20),
        Damage::Blob => {
            // Flip bits throughout the files, so that it does not matter which body is read.
            let mut count = 0;
            for file in files(&db, "blob")? {
                let name = file.path.strip_prefix(cluster.layout.data(victim))?;
                for at in (100..file.size.saturating_sub(100)).step_by(8 << 10) {
                    let line = format!("flip {} {at} 3", name.display());
                    cluster.disk(victim)?.command(&line)?;
                    count += 1;
                }
            }
            ensure!(count > 0, "no blob file");
            return Ok(format!("{count} bytes of blob files"));
        }
        Damage::Manifest => manifest(&db)?.at(|size| size / 2),
        Damage::ManifestLength => {
            let list = manifest(&db)?;
            let last = last_record(&fs::read(&list.path)?);
            list.at(|_| last + 5)
        }
        Damage::ManifestShort => {
            let list = manifest(&db)?;
            let file = fs::File::options().write(true).open(&list.path)?;
            file.set_len(list.size - 1)?;
            cluster.disk(victim)?.command("sync")?;
            return Ok(format!("{} lacks a byte", list.path.display()));
        }
        Damage::ManifestGone => return delete(cluster, victim, &[manifest(&db)?]),
        Damage::WalGone => return delete(cluster, victim, &[largest(&wal, "log", "")?]),
        Damage::BlobGone => return delete(cluster, victim, &files(&db, "blob")?),
        Damage::FailedSync => {
            let counted = cluster.disk(victim)?.statistics()?;
            ensure!(counted.failed_syncs == 1, "{counted:?}");
            return Ok("one sync failed, and the node ended".to_owned());
        }
        Damage::HighWater => {
            let length = fs::metadata(cluster.layout.data(victim).join("high-water"))?.len();
            let slots = [20, 32_788, 65_556].into_iter().filter(|at| *at < length);
            for at in slots {
                cluster.disk(victim)?.command(&format!("flip high-water {at} 3"))?;
            }
            return Ok("high-water, all slots".to_owned());
        }
        Damage::OldImage | Damage::OldImageUnseen | Damage::OldImageRestarted => {
            cluster.put_volume(victim, copy)?;
            return Ok("the whole old volume is back".to_owned());
        }
        Damage::OldDatabase => {
            let mark = cluster.layout.data(victim).join("high-water");
            let kept = fs::read(&mark)?;
            cluster.put_volume(victim, copy)?;
            fs::write(&mark, kept)?;
            return Ok("the old database is back".to_owned());
        }
    };
    let data = cluster.layout.data(victim);
    let path = file.strip_prefix(&data)?.display().to_string();
    cluster.disk(victim)?.command(&format!("flip {path} {offset} 3"))?;
    Ok(format!("{path} at {offset}"))
}

fn delete(cluster: &Cluster, victim: &str, files: &[VolumeFile]) -> Result<String> {
    let first = files.first().context("no such file")?.path.display();
    for file in files {
        fs::remove_file(&file.path)?;
    }
    cluster.disk(victim)?.command("sync")?;
    Ok(format!("{} files are gone: {first}", files.len()))
}

/// The command that flips a bit in the middle of a killed node's WAL.
pub(super) fn largest_log(cluster: &Cluster, name: &str) -> Result<String> {
    let data = cluster.layout.data(name);
    let (file, offset) = largest(&data.join("db/wal"), "log", "")?.at(|size| size / 2);
    Ok(format!("flip {} {offset} 3", file.strip_prefix(&data)?.display()))
}

/// Replaces the damaged node with the spare. The damaged node then rejoins with an empty volume.
async fn heal(cluster: &mut Cluster, victim: &str, spare: &str) -> Result<()> {
    let args = ["node", "replace", victim, "--with", spare];
    cluster.admin_json(&args).await?;
    state(cluster, spare, "active").await?;
    cluster.empty_volume(victim)?;
    cluster.start(victim)?;
    state(cluster, victim, "spare").await?;
    cluster.ready(victim, STEP_TIMEOUT).await?;
    cluster.ready(spare, STEP_TIMEOUT).await
}

/// Waits until the newest node of this name is in this state.
async fn state(cluster: &Cluster, name: &str, wanted: &str) -> Result<()> {
    wait::until(&format!("{name} {wanted}"), STEP_TIMEOUT, || async {
        let answer = cluster.admin_json(&["node", "list"]).await?;
        let list = answer.get("nodes").and_then(Value::as_array);
        let text = |node: &Value, key: &str| {
            let text = node.get(key).and_then(Value::as_str);
            text.unwrap_or_default().to_owned()
        };
        let newest = list
            .context("nodes")?
            .iter()
            .filter(|node| text(node, "name") == name)
            .max_by_key(|node| number(node, "id"))
            .with_context(|| format!("{name} is not known"))?;
        let now = text(newest, "state");
        ensure!(now == wanted, "{name} is {now}");
        Ok(())
    })
    .await
}
