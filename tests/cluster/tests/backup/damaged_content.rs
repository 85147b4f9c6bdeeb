//! A body that was damaged after it was accepted is never delivered, and harms no other message.

use std::fs::{self, File};
use std::io::Cursor;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use memchr::memmem;
use prost::Message;
use sealane_backup::{Archive, Catalog, Table, Writer};
use sealane_tests::cluster::Cluster;
use sealane_tests::ledger::{self, Ledger, Offer};
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::SERVED;
use sealane_tests::{policy, wait};
use sealane_types::MessageId;
use sealane_wire::v1::MessageRecord;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};

use super::{FROM, offer, refused, sink, text};

const RELAY: &str = "relay-node-1";
const TIMEOUT: Duration = Duration::from_secs(60);
const MISMATCH: &str = "does not match its checksum";
/// The text in a body whose first bit is flipped.
const MARK: &str = "This line is to be damaged.";
const FLIPPED: u8 = b'T' ^ 1;

/// Queues a message with [`MARK`] in its body. Returns its id, and what was sent.
async fn send_marked(cluster: &Cluster, local_part: &str) -> Result<(String, Offer)> {
    let token = load::token();
    let to = [format!("{local_part}@{SERVED}")];
    let content = [load::content(&token, FROM, &to, 3000), MARK.into(), "\r\n".into()].concat();
    let mut client = load::connect(cluster.targets(ListenerKind::Mx)[0], "", "").await?;
    let reply = client.transaction(FROM, &to, &content).await?;
    ensure!(reply.code == 250, "{reply}");
    let reply = reply.to_string();
    let id = reply.split_whitespace().last().context("no id")?;
    Ok((id.to_owned(), Offer::of(&token, FROM, &to, &content)))
}

/// Flips the bit in every copy of [`MARK`] in the writable memory of a process.
fn flip_in_memory(pid: u32) -> Result<()> {
    let path = format!("/proc/{pid}/mem");
    let memory = File::options().read(true).write(true).open(path)?;
    let maps = fs::read_to_string(format!("/proc/{pid}/maps"))?;
    for line in maps.lines().filter(|line| line.contains(" rw-p ")) {
        let mut bounds = line.split(['-', ' ']).map(|hex| u64::from_str_radix(hex, 16));
        let start = bounds.next().context(line.to_owned())??;
        let end = bounds.next().context(line.to_owned())??;
        let mut bytes = vec![0; usize::try_from(end - start)?];
        // The process runs, and may have unmapped it.
        if memory.read_exact_at(&mut bytes, start).is_ok() {
            for at in memmem::find_iter(&bytes, MARK) {
                memory.write_all_at(&[FLIPPED], start + at as u64)?;
            }
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bit_that_flips_in_a_relays_memory_is_repaired_from_the_queue() -> Result<()> {
    let cluster = Cluster::builder().relays(1).start().await?;
    let gate = TcpListener::bind("127.0.0.1:0").await?;
    let policy = policy::demo(gate.local_addr()?, "[1s]");
    cluster.apply_policy_and_wait(&policy).await?;
    let (_, sent) = send_marked(&cluster, "ann").await?;

    // The relay has the body, and waits for the greeting.
    let (mut relay, _) = tokio::time::timeout(TIMEOUT, gate.accept()).await??;
    flip_in_memory(cluster.pid(RELAY)?)?;
    let next_hop = cluster.sink.address();
    let _forwarding = tokio::spawn(async move {
        while let Ok(mut sink) = TcpStream::connect(next_hop).await {
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut relay, &mut sink).await });
            let Ok(accepted) = gate.accept().await else {
                break;
            };
            relay = accepted.0;
        }
    });

    cluster.drained(TIMEOUT).await?;
    ensure!(cluster.log(RELAY).contains(MISMATCH), "{}", cluster.tail(RELAY));
    let arrived = cluster.sink.store().list()?;
    ensure!(arrived.len() == 1, "{} arrived", arrived.len());
    ledger::check_content_after_trace(&arrived[0].bytes()?, &sent)?;
    cluster.pass()
}

/// Rewrites a backup as a node would have written it whose copy of the message `id` has the bit flipped.
fn flip_in_backup(path: &Path, id: &str) -> Result<()> {
    let whole = fs::read(path)?;
    let catalog = Arc::new(Catalog::read(&mut whole.as_slice(), |_| ())?);
    let mut archive = Archive::new(Cursor::new(whole), catalog.clone());
    let mut writer = Writer::new(File::create(path)?, &catalog.header)?;
    for group in &catalog.groups {
        writer.group(&group.position)?;
        for table in Table::ALL.map(Some).into_iter().chain([None]) {
            let mut rows = archive.scan(group.position.group, table, b"")?;
            while let Some(row) = rows.next(&mut archive)? {
                let mut value = row.value.to_vec();
                if let (None, Some(at)) = (table, memmem::find(&value, MARK.as_bytes())) {
                    value[at] = FLIPPED;
                }
                if table == Some(Table::Message) && MessageId::from_slice(&row.key)?.to_string() == id {
                    let mut record = MessageRecord::decode(row.value)?;
                    record.sha256.clear();
                    value = record.encode_to_vec();
                }
                writer.records([(table.map_or(0, |t| t as u8), &row.key[..], &value[..])])?;
            }
        }
        writer.end_local_group()?;
    }
    writer.finish()?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_body_keeps_no_other_message_from_being_restored() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let first = folder.path().join("first");
    let second = folder.path().join("second");
    let sink = sink(folder.path()).await?;
    let ledger = Ledger::default();
    let small = || Cluster::builder().control_planes(1).relays(1);
    let source = small().next_hop(sink.address()).start().await?;
    let (id, _) = send_marked(&source, "deferred-damaged").await?;
    offer(&source, &ledger, &["deferred-sound"], 3000).await?;
    let made = source.admin_json(&["backup", "create", "--out", text(&first)]).await?;
    ensure!(made["damaged"] == json!([]), "{made}");
    source.pass()?;
    flip_in_backup(&first, &id)?;

    let target = small().bare().start().await?;
    refused(&target.layout, &["backup", "inspect", text(&first)], &id).await?;
    sink.script().clear();
    let restored = target.admin_json(&["restore", text(&first), "--yes"]).await?;
    ensure!(restored["damaged"] == json!([id]), "{restored}");
    wait::until("an attempt", TIMEOUT, || async {
        target.admin_json(&["queue", "retry", "--all"]).await?;
        let shown = target.admin_json(&["queue", "show", &id]).await?;
        ensure!(shown.to_string().contains(MISMATCH), "{shown}");
        Ok(())
    })
    .await?;
    let verdict = ledger.settle(sink.store(), TIMEOUT).await?;
    ensure!(verdict.lost.is_empty(), "{verdict}");
    ensure!(sink.store().list()?.len() == 1, "{verdict}");

    let made = target.admin_json(&["backup", "create", "--out", text(&second)]).await?;
    ensure!(made["damaged"] == json!([id]), "{made}");
    target.admin_json(&["queue", "return", &id]).await?;
    target.drained(TIMEOUT).await?;
    target.pass()
}
