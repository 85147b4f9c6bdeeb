//! A site of one or three machines on one clock, with its timers and its mail.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Namespaces;
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::machine::{Machine, PROGRAMS};
use sealane_tests::policy::SERVED;
use sealane_tests::smtp::Client;
use sealane_tests::{tools, wait};
use serde_json::Value;
use tempfile::TempDir;

use super::world::World;

/// It covers the lease of a relay that was killed, and that each new leader counts anew.
pub(super) const TIMEOUT: Duration = Duration::from_secs(240);

pub(crate) struct Site {
    pub(crate) machines: Vec<Machine>,
    /// A bare machine, for a restore.
    pub(super) spare: Machine,
    pub(super) world: World,
    pub(crate) day: i64,
    is_older: bool,
    /// The subjects of all messages that have been accepted.
    accepted: Vec<String>,
    _namespaces: Namespaces,
    /// It is kept unless the test passes.
    folder: TempDir,
}

impl Site {
    /// Sets up `count` machines, with the programs of an `older` build if that is given.
    pub(crate) async fn start(count: usize, older: Option<&Path>) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("sealane-").disable_cleanup(true).tempdir()?;
        println!("the machines are in {}", folder.path().display());
        let names = Vec::from_iter((0..=count).map(|number| format!("machine-{number}")));
        let namespaces = Namespaces::create(&names)?;
        let world = World::start(folder.path(), &namespaces).await?;
        let mut machines = Vec::new();
        for name in &names {
            let mut machine = Machine::new(folder.path(), name, &namespaces)?;
            machine.programs = older.map_or(machine.programs, Path::to_owned);
            world.update(&machine)?;
            machines.push(machine);
        }
        let spare = machines.remove(0);
        let (first, others) = machines.split_first_mut().expect("a machine");
        fs::write(first.root.join("policy.yaml"), world.policy(older.is_some()))?;
        let mut setup = vec!["--hostname", "mx.served.example", "--domain", SERVED, "--policy", "/policy.yaml"];
        let mut settings = "resolver: { dnssec: ignore }\n".to_owned();
        if older.is_none() {
            setup.extend(["--sendmail", "--backup", "/backups"]);
            settings += &world.login_settings();
        }
        tokio::task::block_in_place(|| {
            first.set_up(&setup, |machine| {
                let relay = machine.root.join("etc/sealane/relay-node.yaml");
                let listeners = "listeners:\n  https: \"0.0.0.0:443\"\n";
                fs::write(&relay, fs::read_to_string(&relay)?.replace("listeners:\n", listeners) + &settings)?;
                machine.append("control-plane.yaml", "acceptClockJumpAfter: 1s\n")
            })?;
            (2..).zip(others).try_for_each(|(number, machine)| machine.join(first, &number.to_string()))
        })?;
        let is_older = older.is_some();
        let site =
            Self { machines, spare, world, day: 0, is_older, accepted: Vec::new(), _namespaces: namespaces, folder };
        site.until_in_sync().await?;
        Ok(site)
    }

    pub(crate) fn pass(mut self) -> Result<()> {
        self.folder.disable_cleanup(false);
        Ok(())
    }

    /// Returns the findings of `doctor` that are not ok, each as a line that begins with its level and its subject.
    pub(crate) fn findings(&self, machine: usize) -> Result<Vec<String>> {
        let program = format!("{PROGRAMS}/sealane");
        let mut doctor = self.machines[machine].command(&[&program, "doctor", "--no-dns"]);
        let report: Value = serde_json::from_slice(&doctor.output()?.stdout)?;
        let all = report["checks"].as_array().context("checks")?.iter().filter(|finding| finding["level"] != "ok");
        Ok(all
            .map(|f| ["level", "subject", "text", "help"].map(|field| f[field].as_str().unwrap_or("")).join(" "))
            .collect())
    }

    /// Waits for a finding with `words`.
    pub(crate) async fn until_found(&self, machine: usize, words: &str) -> Result<()> {
        wait::until(words, TIMEOUT, || async {
            let found = self.findings(machine)?;
            ensure!(found.iter().any(|finding| finding.contains(words)), "{found:#?}");
            Ok(())
        })
        .await
    }

    /// Waits until no machine has a finding, other than advice about the test's own peculiarities.
    pub(crate) async fn until_well(&self) -> Result<()> {
        wait::until("a site without findings", TIMEOUT, || async {
            for machine in 0..self.machines.len() {
                let mut found = self.findings(machine)?;
                found
                    .retain(|finding| !["is self-signed", "warn policy", "DNSSEC"].iter().any(|w| finding.contains(w)));
                ensure!(found.is_empty(), "machine {machine}: {found:#?}");
            }
            Ok(())
        })
        .await
    }

    pub(super) async fn until_in_sync(&self) -> Result<()> {
        wait::until("all replicas", TIMEOUT, || async {
            let status = self.machines[0].sealane(&["cluster", "status"])?;
            let count = |group: &Value, field: &str| group[field].as_array().map_or(0, Vec::len);
            let is_whole = |group: &Value| count(group, "voters") == self.machines.len() && group["placed"] == true;
            ensure!(status["groups"].as_array().is_some_and(|groups| groups.iter().all(is_whole)), "{status}");
            let found = self.findings(0)?;
            ensure!(
                !found.iter().any(|finding| finding.contains("in sync") && !finding.contains("damaged")),
                "{found:?}"
            );
            Ok(())
        })
        .await
    }

    pub(crate) fn set_day(&mut self, day: i64) -> Result<()> {
        self.day = day;
        self.machines.iter().chain([&self.spare]).try_for_each(|machine| machine.set_day(day))
    }

    /// Sets all clocks, and waits until the cluster has accepted that time.
    pub(crate) async fn step_to(&mut self, day: i64) -> Result<()> {
        self.set_day(day)?;
        let running = self.machines.iter().position(|machine| !machine.processes.is_empty()).unwrap_or(0);
        wait::until("the new time", TIMEOUT, || async {
            let found = self.findings(running)?;
            ensure!(
                !found.iter().any(|finding| ["warn time", "warn clock", "fail clock", "fail cluster"]
                    .iter()
                    .any(|start| finding.starts_with(start))),
                "{found:#?}"
            );
            Ok(())
        })
        .await
    }

    /// Runs `sealane pki renew` on a machine until it succeeds, as its timer would.
    pub(super) async fn renew(&self, machine: usize) -> Result<Value> {
        wait::until("a run of pki renew", TIMEOUT, || async { self.machines[machine].sealane(&["pki", "renew"]) }).await
    }

    /// Runs the commands of all timers, as often as a renewal needs.
    pub(crate) async fn run_timers(&self) -> Result<()> {
        let others = 1..self.machines.len();
        for machine in others.clone().chain([0]).chain(others) {
            self.renew(machine).await?;
        }
        if self.machines[0].root.join("etc/sealane/backup.sh").exists() {
            tools::run(&mut self.machines[0].command(&["sh", "/etc/sealane/backup.sh"]))?;
        }
        // It fails while there is a finding.
        self.machines.iter().for_each(|machine| drop(machine.sealane(&["notices", "run", "--no-dns"])));
        Ok(())
    }

    pub(crate) fn restart(&mut self) -> Result<()> {
        self.machines.iter_mut().for_each(|machine| machine.processes.clear());
        self.machines.iter_mut().try_for_each(Machine::start)
    }

    /// Offers a message until it is accepted, as a client would.
    async fn offer(&mut self, connect: impl AsyncFn(&Self) -> Result<Client>, from: &str, to: &str) -> Result<()> {
        let subject = load::token();
        let content = format!("From: {from}\r\nSubject: {subject}\r\n\r\nText\r\n");
        wait::until("a 250", TIMEOUT, || async {
            let reply = connect(self).await?.transaction(from, &[to.to_owned()], content.as_bytes()).await?;
            ensure!(reply.code == 250, "{reply}");
            Ok(())
        })
        .await?;
        self.accepted.push(subject);
        Ok(())
    }

    pub(super) async fn receive(&mut self, machine: usize) -> Result<()> {
        let mx = self.machines[machine].target(25, ListenerKind::Mx);
        // A new name each time, so that no cache stands in for the name server.
        let sender = format!("eve@{}.example", self.accepted.len());
        self.offer(async |_| load::connect(mx, "", "").await, &sender, &format!("ann@{SERVED}")).await
    }

    pub(super) async fn sendmail(&mut self) -> Result<()> {
        let subject = load::token();
        let line = format!("echo 'Subject: {subject}' | {PROGRAMS}/sealane sendmail ann@{SERVED}");
        tools::run(&mut self.machines[0].command(&["sh", "-c", &line]))?;
        self.accepted.push(subject);
        Ok(())
    }

    /// Sends mail in and out through each machine that runs, and waits until all mail so far has arrived.
    pub(crate) async fn exchange_mail(&mut self) -> Result<()> {
        for machine in 0..self.machines.len() {
            if self.machines[machine].processes.is_empty() {
                continue;
            }
            self.receive(machine).await?;
            let submission = self.machines[machine].target(587, ListenerKind::Submission);
            let log_in = async |site: &Self| {
                if site.is_older {
                    return load::connect(submission, "app", "secret-enough").await;
                }
                let (mut client, _) = Client::starttls(submission.address).await?;
                client.command_expecting(&site.world.login()?, 235).await?;
                Ok(client)
            };
            self.offer(log_in, &format!("ann@{SERVED}"), "bob@remote.example").await?;
        }
        wait::until("all mail", TIMEOUT, || async {
            ensure!(self.accepted.iter().all(|subject| self.world.has_received(subject)), "a message is missing");
            Ok(())
        })
        .await
    }
}
