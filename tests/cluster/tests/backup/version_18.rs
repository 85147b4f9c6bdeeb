//! Checks that a volume, a backup and evidence of release 0.4.0 (cluster version 18) can still be read in full.
//!
//! That release wrote the files in `tests/fixtures/version-18`, with encryption. Beside a traced, a certified and a
//! refused message, and the queued mail of all fixtures, the volume and the backup hold these for clinic.example:
//!
//! - a UserKey, an Expectation and a tenant's Submitter;
//! - three learnt certificates, of which one is blocked;
//! - two received DMARC reports, and the counts of three messages for a report to bank.example;
//! - a pick-up letter that was opened and answered, and whose link has ended. `evidence/pickup.html` is its proof.
//!
//! After a restart, the node stored the last certificate, report and count, and the last four queued messages. It was
//! then backed up and killed. The archive of its volume lacks the ballast and RocksDB's info logs. `answers.json` and
//! `dmarc.json` have what the release printed, without the event cursors. `sendmail.rs` tests the spool.
//!
//! Received DMARC reports expire after 30 days, and counts are sent on the next day. No setting changes that, so these
//! clusters run at the time of the backup.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use sealane_tests::cluster::Cluster;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::nsd::{APEX, Nsd};
use sealane_tests::policy::{PASSWORD, SUBMITTER};
use sealane_tests::{clocks, wait};
use serde_json::json;
use tempfile::TempDir;

use super::fixture::{self, Fixture, NODE, RELAY, TIMEOUT};
use super::text;

const VERSION_18: Fixture = Fixture { folder: "version-18", documents: 12, long_lines: 200 };
/// The signed Reply-To address of the answer to the pick-up letter.
const REPLY_ADDRESS: &str = "reply=7uylz4qk=home.example=lea@secure.clinic.example";
/// Relays look for reports that are due once a minute.
const REPORT_TIMEOUT: Duration = Duration::from_secs(180);

/// A cluster whose programs all run at the time of the backup, and its name server, which has an empty zone.
struct Site {
    cluster: Cluster,
    nsd: Nsd,
    _zone: TempDir,
}

impl Site {
    async fn start() -> Result<Self> {
        let zone = tempfile::tempdir()?;
        fs::write(zone.path().join("root"), APEX)?;
        let nsd = Nsd::start(zone.path(), "root").await?;
        let builder = fixture::builder().settings(|s| {
            s.clocks = true;
            s.relay_lines = format!("resolver: {{ nameservers: [\"{}\"], dnssec: ignore }}\n", nsd.address);
        });
        let mut cluster = builder.prepare().await?;
        set_clocks(&cluster, 60)?;

        // The CLI needs that time too, because it issues and verifies the cluster's certificates.
        let layout = &mut cluster.layout;
        let wrappers = layout.root.join("bin");
        fs::create_dir(&wrappers)?;
        let clock: Vec<_> = layout.clock_environment(NODE).iter().map(|(name, to)| format!("{name}='{to}'")).collect();
        for program in ["sealane", "control-plane", "relay-node"] {
            let wrapper = wrappers.join(program);
            let real = layout.binaries.join(program);
            fs::write(&wrapper, format!("#!/bin/sh\nexec env {} '{}' \"$@\"\n", clock.join(" "), text(&real)))?;
            fs::set_permissions(wrapper, PermissionsExt::from_mode(0o755))?;
        }
        layout.binaries = wrappers;
        fs::remove_dir_all(layout.root.join("pki"))?;
        layout.write()?;

        cluster.start(NODE)?;
        cluster.start(RELAY)?;
        cluster.control_plane_ready(TIMEOUT).await?;
        Ok(Self { cluster, nsd, _zone: zone })
    }

    /// Checks the records, the evidence and the mail, and that the reply address is still accepted.
    async fn holds_everything(&self) -> Result<()> {
        let line = format!("dmarc report --name-server {}", self.nsd.address);
        fixture::still_prints(&self.cluster, &line, &VERSION_18.json("dmarc.json")?).await?;
        VERSION_18.everything_is_kept(&self.cluster).await?;

        let mut client = load::connect(self.cluster.targets(ListenerKind::Submission)[0], SUBMITTER, PASSWORD).await?;
        client.command("MAIL FROM:<ann@clinic.example>").await?;
        let reply = client.command(&format!("RCPT TO:<{REPLY_ADDRESS}>")).await?;
        ensure!(reply.code == 250, "{reply}");
        client.quit().await;
        Ok(())
    }

    /// Lets the fixture's day end, and checks the DMARC report that the cluster then sends.
    async fn sends_the_dmarc_report(&self) -> Result<()> {
        let cluster = &self.cluster;
        set_clocks(cluster, 25 * 3600)?;
        let report = wait::until("the DMARC report", REPORT_TIMEOUT, || async {
            cluster.admin_json(&["cluster", "confirm-time"]).await?;
            let mut all = cluster.sink.store().list()?.into_iter();
            all.find(|mail| mail.envelope.recipients == ["dmarc@bank.example"]).context("not there")
        })
        .await?;
        let file = cluster.layout.root.join("report.eml");
        fs::write(&file, report.bytes()?)?;
        let read = cluster.admin_json(&["dmarc", "report", "--no-names", "--file", text(&file)]).await?;
        ensure!(read["total"] == json!({ "passing": 3, "failing": 0 }), "{read}");
        Ok(())
    }
}

/// Sets the clock of all programs to this many seconds after the backup was made.
fn set_clocks(cluster: &Cluster, seconds: i64) -> Result<()> {
    let created: Timestamp = VERSION_18.json("inspect.json")?["createdAt"].as_str().context("createdAt")?.parse()?;
    clocks::set(&cluster.layout.clock(NODE), created.as_second() + seconds - Timestamp::now().as_second())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_volume_of_cluster_version_18_opens_whole() -> Result<()> {
    let mut site = Site::start().await?;
    VERSION_18.replace_volume(&mut site.cluster)?;
    fixture::start_and_convert(&mut site.cluster).await?;
    site.holds_everything().await?;
    site.cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_cluster_version_18_is_inspected_as_before_and_restored_whole() -> Result<()> {
    let site = Site::start().await?;
    VERSION_18.inspect_and_restore(&site.cluster).await?;
    site.holds_everything().await?;
    site.sends_the_dmarc_report().await?;
    site.cluster.pass()
}

#[test]
fn saved_evidence_of_cluster_version_18_still_verifies() -> Result<()> {
    VERSION_18.saved_evidence_verifies()?;
    VERSION_18.saved_page_and_statement_verify()?;
    VERSION_18.saved_pickup_page_verifies()
}
