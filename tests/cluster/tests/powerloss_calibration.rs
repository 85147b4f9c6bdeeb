//! Calibrates the power-loss file system: programs that are known to be unsafe must lose data on
//! it, and programs that are known to be safe must not.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rocksdb::{DB, DBRecoveryMode, Options, WriteOptions};
use sealane_tests::ledger::{Ledger, Verdict};
use sealane_tests::load::{self, ListenerKind, Load, Target};
use sealane_tests::postfix::Postfix;
use sealane_tests::powerloss::{Disk, PowerLoss};
use sealane_tests::sink::{Action, Rule, Sink, SinkConfig, Stage};
use sealane_tests::wait;

const RECORDS: usize = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Program {
    /// Writes without syncing.
    NeverSyncs,
    /// Syncs a file and renames it, but does not sync the folder. This is the classic mistake in
    /// atomic replacement.
    RenamesWithoutFolderSync,
    SyncsFile,
    SyncsFileAndFolder,
    WritesSynchronously,
}

/// Writes `RECORDS` files as `program` would, and returns how many are lost in a power loss.
fn acknowledged_and_lost(program: Program) -> Result<usize> {
    let scratch = tempfile::tempdir()?;
    let disk = Disk::mount(&scratch.path().join("disk"))?;
    let root = disk.path();
    for number in 0..RECORDS {
        let path = root.join(number.to_string());
        let text = number.to_string();
        let mut options = OpenOptions::new();
        options.write(true).create(true);
        if program == Program::WritesSynchronously {
            const O_SYNC: i32 = 0o4_010_000;
            options.custom_flags(O_SYNC);
        }
        let new = root.join(format!("{number}.new"));
        let first = if program == Program::RenamesWithoutFolderSync {
            File::create(&path)?.sync_all()?;
            &new
        } else {
            &path
        };
        let mut file = options.open(first)?;
        file.write_all(text.as_bytes())?;
        match program {
            Program::NeverSyncs | Program::WritesSynchronously => {}
            Program::SyncsFile => file.sync_data()?,
            Program::SyncsFileAndFolder => {
                file.sync_all()?;
                File::open(root)?.sync_all()?;
            }
            Program::RenamesWithoutFolderSync => {
                file.sync_all()?;
                fs::rename(&new, &path)?;
            }
        }
    }
    let at_stake = disk.statistics()?;
    let after = disk.lose_power(PowerLoss::Clean)?;
    let lost = (0..RECORDS)
        .filter(|number| fs::read(root.join(number.to_string())).ok() != Some(number.to_string().into_bytes()))
        .count();
    println!("{program:?}: {RECORDS} acknowledged, {lost} lost; {at_stake:?} then {after:?}");
    Ok(lost)
}

#[test]
fn a_long_listing_skips_no_file_while_others_are_deleted() -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let disk = Disk::mount(&scratch.path().join("disk"))?;
    // These names exceed the 32 KiB that glibc reads at once.
    for number in 0..RECORDS {
        File::create(disk.path().join(format!("{number:0250}")))?;
    }
    for file in fs::read_dir(disk.path())? {
        fs::remove_file(file?.path())?;
    }
    let left = fs::read_dir(disk.path())?.count();
    ensure!(left == 0, "{left} files were not listed");
    Ok(())
}

#[test]
fn a_power_loss_discards_exactly_the_unsynced_files() -> Result<()> {
    for (program, lost) in [
        (Program::NeverSyncs, RECORDS),
        (Program::RenamesWithoutFolderSync, RECORDS),
        (Program::SyncsFile, 0),
        (Program::SyncsFileAndFolder, 0),
        (Program::WritesSynchronously, 0),
    ] {
        ensure!(acknowledged_and_lost(program)? == lost, "{program:?}");
    }
    Ok(())
}

fn database(at: &Path) -> Result<DB> {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options.set_write_buffer_size(256 << 10);
    Ok(DB::open(&options, at)?)
}

/// Writes records to a RocksDB, and returns how many are lost in a power loss.
fn rocksdb_lost(sync: bool, how: PowerLoss) -> Result<usize> {
    let scratch = tempfile::tempdir()?;
    let disk = Disk::mount(&scratch.path().join("disk"))?;
    let folder = disk.path().join("db");
    let db = database(&folder)?;
    // Make the empty database durable, so that only the records are at stake.
    disk.command("sync")?;
    let mut options = WriteOptions::default();
    options.set_sync(sync);
    for number in 0..RECORDS * 5 {
        let value = number.to_string().repeat(500);
        db.put_opt(number.to_string(), value, &options)?;
    }
    disk.command("cut")?;
    drop(db);
    disk.command("on")?;
    let mut keys: Vec<String> = (0..RECORDS * 5).map(|n| n.to_string()).collect();
    // The first power loss was a clean one. Write more records for a torn or reordered one.
    if !matches!(how, PowerLoss::Clean) {
        let db = database(&folder)?;
        for number in 0..RECORDS {
            let key = format!("more {number}");
            db.put_opt(&key, "x".repeat(900), &options)?;
            keys.push(key);
        }
        disk.lose_power(how)?;
        drop(db);
    }
    let db = database(&folder)?;
    let mut lost = 0;
    for key in &keys {
        lost += usize::from(db.get(key)?.is_none());
    }
    println!("RocksDB, sync {sync}, {how:?}: {} acknowledged, {lost} lost; {:?}", keys.len(), disk.statistics()?);
    Ok(lost)
}

#[test]
fn a_rocksdb_that_syncs_keeps_all_and_one_that_does_not_loses() -> Result<()> {
    ensure!(rocksdb_lost(false, PowerLoss::Clean)? > 0, "it lost nothing");
    for how in [PowerLoss::Clean, PowerLoss::Torn(1), PowerLoss::Reordered(2)] {
        ensure!(rocksdb_lost(true, how)? == 0, "{how:?}");
    }
    Ok(())
}

/// Lets Debian's Postfix queue mail that it cannot deliver, and cuts its power while more arrives.
/// `line` is a command for the disk.
async fn postfix_after_a_power_loss(line: &str) -> Result<Verdict> {
    let scratch = tempfile::tempdir()?;
    let anywhere = SocketAddr::from(([127, 0, 0, 1], 0));
    let sink = Sink::start(SinkConfig::at(anywhere, scratch.path().join("sink"))).await?;
    sink.script().add(Rule {
        stage: Stage::Mail,
        containing: String::new(),
        act: Action::Reply("451 4.3.0 not now".to_owned()),
        times: None,
    });
    let folder = scratch.path().join("postfix");
    fs::create_dir_all(&folder)?;
    let disk = Disk::mount(&folder.join("queue"))?;
    let postfix = Postfix::start(&folder, sink.address(), "")?;
    disk.command("sync")?;
    disk.command(line)?;

    let ledger = Arc::new(Ledger::default());
    let target = Target { address: postfix.address, kind: ListenerKind::Mx };
    let mut load = Load::new(vec![target], 6);
    load.domain = "remote.example".to_owned();
    let running = load::start(load, &ledger);
    wait::until("mail accepted", Duration::from_secs(60), || async {
        let accepted = ledger.accepted();
        ensure!(accepted >= 100, "{accepted}");
        Ok(())
    })
    .await
    .with_context(|| postfix.log())?;
    let master = postfix.master()?;
    disk.command("cut")?;
    postfix.crash(master)?;
    let before = ledger.accepted();
    ensure!(sink.store().count()? == 0, "delivered before the power loss");
    disk.command("lie off")?;
    disk.command("on")?;
    sink.script().clear();
    postfix.start_again()?;
    wait::until("mail accepted again", Duration::from_secs(60), || async {
        let accepted = ledger.accepted();
        ensure!(accepted >= before + 20, "{accepted}");
        Ok(())
    })
    .await
    .with_context(|| postfix.log())?;
    running.stop().await;
    let verdict = ledger.settle(sink.store(), Duration::from_secs(20)).await?;
    println!("Postfix, {line}: {before} accepted before the power loss; {verdict}; {:?}", disk.statistics()?);
    Ok(verdict)
}

#[tokio::test(flavor = "multi_thread")]
async fn postfix_keeps_what_it_accepted_unless_the_disk_lies() -> Result<()> {
    let honest = postfix_after_a_power_loss("lie off").await?;
    honest.holds()?;
    let lying = postfix_after_a_power_loss("lie on").await?;
    ensure!(lying.lost.len() >= 100, "nothing was lost: {lying}");
    Ok(())
}
