//! Machines from `sealane setup` and `join`, with nobody logged in and a clock that steps through the years.

mod accidents;
pub(crate) mod site;
mod world;

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use sealane_tests::process::{Lifetime, Running, Spec};
use sealane_tests::wait;

use site::{Site, TIMEOUT};

const QUARTER_DAYS: i64 = 92;

/// Brings one of the changes around a server, each of them every second year. Returns a web server that has taken a port.
async fn change(site: &mut Site, quarter: i64) -> Result<Option<Running>> {
    match quarter % 8 {
        1 => site.world.change_ca(&site.machines)?,
        2 => site.world.change_name_server(&site.machines).await?,
        3 => site.world.change_token_key()?,
        4 => {
            let first = &site.machines[0];
            let spec = Spec {
                name: "web server".into(),
                program: "python3".into(),
                args: ["-m", "http.server", "443"].map(String::from).into(),
                namespace: Some(first.namespace.clone()),
                environment: Vec::new(),
                folder: first.root.join("tmp"),
                log: first.root.join("web.log"),
            };
            let port = (first.address, 443);
            site.machines[0].processes.clear();
            let server = Running::new(spec.spawn(Lifetime::WithParent)?);
            wait::until("the web server", TIMEOUT, || async { Ok(tokio::net::TcpStream::connect(port).await?) })
                .await?;
            return Ok(Some(server));
        }
        5 => {
            site.world.expire_mailbox_certificate();
            site.receive(0).await?;
            site.until_found(0, "route").await?;
            site.step_to(site.day + 2).await?;
            site.world.change_ca(&site.machines)?;
        }
        6 => {
            let certificate = site.machines[0].root.join("etc/sealane/mx.crt");
            fs::set_permissions(&certificate, fs::Permissions::from_mode(0o000))?;
            site.sendmail().await?;
            fs::set_permissions(&certificate, fs::Permissions::from_mode(0o644))?;
        }
        7 => {
            site.until_in_sync().await?;
            let last = &mut site.machines[2];
            last.processes.clear();
            fs::write(last.root.join("var/lib/sealane/DAMAGED"), "a checksum is wrong")?;
            last.start()?;
            site.until_found(0, "damaged volume").await?;
            site.until_in_sync().await?;
        }
        _ => {}
    }
    Ok(None)
}

/// `make test-years` runs it for eleven years, which includes a renewal of the CA and the end of its first certificate.
#[tokio::test(flavor = "multi_thread")]
async fn three_machines_live_for_years_with_nobody_logged_in() -> Result<()> {
    let years: i64 = std::env::var("SEALANE_YEARS").map_or(Ok(2), |years| years.parse()).context("SEALANE_YEARS")?;
    let mut site = Site::start(3, None).await?;
    let files = ["ca.crt", "mx.crt", "mx.key", "relay-node-3.key"];
    let read = |site: &Site| files.map(|file| fs::read(site.machines[2].root.join("etc/sealane").join(file)).ok());
    let before = read(&site);
    for quarter in 1..=4 * years {
        site.step_to(quarter * QUARTER_DAYS).await?;
        site.run_timers().await?;
        let _web_server = change(&mut site, quarter).await?;
        if quarter % 4 == 0 {
            site.restart()?;
        }
        site.exchange_mail().await?;
        println!("day {}", site.day);
    }
    let is_changed = Vec::from_iter(before.iter().zip(read(&site)).map(|(before, now)| *before != now));
    ensure!(is_changed == [years > 7, true, false, true], "{files:?}: {is_changed:?}");
    let backups = site.machines[0].sealane(&["backup", "list", "--dir", "/backups"])?;
    ensure!(backups.to_string().matches(".sealane").count() == 7, "{backups}");
    site.until_well().await?;
    site.pass()
}
