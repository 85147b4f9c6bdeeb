//! What renewals and backups do when a machine is off, lost, moved or copied.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use sealane_tests::machine::Machine;
use sealane_tests::{tools, wait};

use super::site::Site;

fn copy(from: &Path, to: &Path) -> Result<()> {
    tools::run(Command::new("cp").arg("-aT").arg(from).arg(to)).map(drop)
}

/// Switches the first machine off, and restores its newest backup on the spare one, with nothing but its passphrase.
fn replace_first(site: &mut Site) -> Result<serde_json::Value> {
    let lost = &mut site.machines[0];
    lost.processes.clear();
    let backups = fs::read_dir(lost.root.join("backups"))?.flatten().map(|entry| entry.path());
    copy(&backups.max().context("no backup")?, &site.spare.root.join("backup"))?;
    copy(&lost.root.join("etc/sealane/backup.passphrase"), &site.spare.root.join("passphrase"))?;
    std::mem::swap(lost, &mut site.spare);
    let restore = ["--restore", "/backup", "--passphrase-file", "/passphrase"];
    tokio::task::block_in_place(|| site.machines[0].set_up(&restore, |_| Ok(())))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_machine_outlasts_a_long_pause_a_wrong_clock_a_new_address_and_its_loss() -> Result<()> {
    let mut site = Site::start(1, None).await?;
    for day in [4000, -100] {
        site.machines[0].processes.clear();
        site.set_day(day)?;
        site.restart()?;
        site.renew(0).await?;
        site.step_to(day).await?;
        site.exchange_mail().await?;
    }
    // A connection that is kept open would outlive its address.
    site.restart()?;
    site.step_to(4100).await?;

    let machine = &mut site.machines[0];
    let [a, b, c, _] = machine.address.octets();
    let old = std::mem::replace(&mut machine.address, Ipv4Addr::new(a, b, c, 99));
    for (action, address) in [("del", old), ("add", machine.address)] {
        tools::run(machine.network().args(["ip", "addr", action, &format!("{address}/24"), "dev", "eth0"]))?;
    }
    site.exchange_mail().await?;
    site.restart()?;
    site.exchange_mail().await?;
    site.run_timers().await?;
    site.until_well().await?;

    let reply = replace_first(&mut site)?;
    ensure!(reply["restored"].is_object(), "{reply}");
    for file in ["pki/ca.key", "mx.key", "sendmail.yaml"] {
        let [old, new] =
            [&site.spare, &site.machines[0]].map(|machine| fs::read(machine.root.join("etc/sealane").join(file)));
        ensure!(old? == new?, "{file}");
    }
    site.sendmail().await?;
    site.exchange_mail().await?;
    site.run_timers().await?;
    site.until_well().await?;
    site.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_ca_a_copied_key_and_an_expired_machine_are_named_and_mended() -> Result<()> {
    let mut site = Site::start(3, None).await?;
    site.run_timers().await?;
    site.machines[0].processes.clear();
    site.step_to(250).await?;
    ensure!(site.renew(1).await?["waiting"].as_array().map(Vec::len) == Some(3));
    site.until_found(1, "Mail flows until").await?;
    site.exchange_mail().await?;
    let reply = replace_first(&mut site)?;
    ensure!(reply["running"] == true && reply["restored"].is_null(), "{reply}");
    let etc = |machine: &Machine| machine.root.join("etc/sealane");
    let [old, new] = [&site.spare, &site.machines[0]].map(|machine| format!("{}:", machine.address));
    for machine in &site.machines[1..] {
        for file in ["control-plane.yaml", "relay-node.yaml"].map(|file| etc(machine).join(file)) {
            fs::write(&file, fs::read_to_string(&file)?.replace(&old, &new))?;
        }
    }
    site.until_in_sync().await?;

    // A thief has the files of the second machine, whose requests are still open.
    fs::remove_dir_all(etc(&site.spare))?;
    copy(&etc(&site.machines[1]), &etc(&site.spare))?;
    fs::remove_file(etc(&site.spare).join("relay-node-2.key.next"))?;
    let relay = etc(&site.spare).join("relay-node.yaml");
    fs::write(&relay, fs::read_to_string(&relay)?.replace("127.0.0.1", &site.machines[1].address.to_string()))?;
    site.spare.sealane(&["pki", "renew"])?;
    site.until_found(0, "renewal of relay/relay-node-2 two keys").await?;
    site.machines[0].sealane(&["pki", "revoke", "relay-node-2"])?;
    site.renew(0).await?;
    let refusal = site.spare.sealane(&["pki", "renew"]).err().context("the thief has renewed")?;
    ensure!(
        format!("{refusal:#}").contains("relay-node-2.crt: ") && format!("{refusal:#}").contains("revoked"),
        "{refusal:#}"
    );
    ensure!(site.machines[1].sealane(&["pki", "renew"]).is_err(), "the owner has renewed a revoked certificate");

    // The third machine's timer has never run. Both get new invitations.
    site.step_to(400).await?;
    let failure = site.machines[2].sealane(&["pki", "renew"]).err().context("an expired identity was renewed")?;
    ensure!(format!("{failure:#}").contains("sealane node invite 3 --renew"), "{failure:#}");
    site.restart()?;
    for (machine, number) in [(1, "2"), (2, "3")] {
        let invite =
            || async { site.machines[0].sealane(&["node", "invite", number, "--renew", "--out", "/invitation"]) };
        wait::until("an invitation", super::TIMEOUT, invite).await?;
        fs::rename(site.machines[0].root.join("invitation"), site.machines[machine].root.join("invitation"))?;
        site.machines[machine].sealane(&["join", "/invitation"])?;
    }
    site.run_timers().await?;
    site.exchange_mail().await?;
    site.until_well().await?;
    site.pass()
}
