//! What lets a machine run with nobody logged in. `setup` and `join` write it for a new machine, and
//! `sealane automate` adds it to an existing one.
use super::{
    InstallTarget, RELAY_READY_TIMEOUT,
    backups::{self, BackupArgs},
    config_edit,
    files::{FileOutcome, FileSet, Files, Target},
    notices,
    plan::{self, CA, CONFIG, CONTEXTS, LOOPBACK, PKI, PORT, RELAY_CONFIG, list, quoted},
    sendmail, services,
    summary::{files_json, files_text},
};
use crate::{
    Output,
    commands::protect_and_prove::pki::renewal,
    local_config::{self, ControlPlaneConfig},
    output::print,
};
use anyhow::{Context, ensure};
use clap::Args;
use serde_json::{Map, Value, json};
use std::{
    path::{Path, PathBuf},
    process::Command,
};

/// The file without which the timer renews nothing.
const SWITCH: &str = "/etc/sealane/automatic-renewal";
pub(super) const TIMER: &str = "sealane-renew.timer";
const UNITS: [(&str, &str); 2] = [
    ("sealane-renew.service", include_str!("../../../../systemd/sealane-renew.service")),
    (TIMER, include_str!("../../../../systemd/sealane-renew.timer")),
];
/// The top-level fields that are set to `true`, in the configurations of the control plane and of all other programs.
pub(super) const CONTROL_FIELDS: &[&str] = &["healing", "systemRoots"];
pub(super) const OTHER_FIELDS: &[&str] = &["systemRoots"];
const CONSOLE_CONFIG: &str = "/etc/sealane/console.yaml";
/// What a machine without systemd has to do in place of the timers.
pub(super) const CRON: &str = "Let cron run `sealane pki renew` as root every quarter of an hour.\n";

#[derive(Args, Debug)]
pub(crate) struct AutomateArgs {
    #[command(flatten)]
    backup: BackupArgs,
    /// Change the files below this directory and start nothing, for building an image.
    #[arg(long, value_name = "DIR")]
    root: Option<PathBuf>,
}

/// Whether this machine renews its identities.
pub(crate) fn is_on() -> bool {
    Path::new(SWITCH).exists()
}

/// Whether `setup` and `join` write all this. A machine that is already set up stays as it is.
pub(super) fn is_wanted(files: &Files) -> bool {
    files.exists(SWITCH) || !files.exists(CONFIG)
}

pub(super) fn switch() -> FileSet {
    let text = format!("While this file exists, {TIMER} renews this machine's identities: see docs/renewal.md.\n");
    FileSet::text(Target::open(SWITCH), text)
}

/// Returns the files of the timer for renewals.
pub(super) fn files(site: &InstallTarget, programs: Option<&Path>) -> anyhow::Result<Vec<FileSet>> {
    let mut parts = vec![switch()];
    parts.extend(site.timer_units(UNITS, programs)?);
    Ok(parts)
}

/// Returns the timers to start: those whose files are there.
pub(super) fn timers() -> Vec<&'static str> {
    let all = [(notices::TIMER, true), (TIMER, is_on()), (backups::TIMER, Path::new(backups::SCRIPT).exists())];
    all.into_iter().filter_map(|(timer, is_wanted)| is_wanted.then_some(timer)).collect()
}

/// Adds what `setup` writes today to the configuration files, and returns those that have changed. A field that an
/// administrator has set stays as it is.
fn update_configurations(files: &Files) -> anyhow::Result<Vec<&'static str>> {
    let control = local_config::read::<ControlPlaneConfig>(&files.real(CONFIG)).ok();
    let listens_everywhere =
        |node: &ControlPlaneConfig| node.listen.is_some_and(|a| a.ip().is_unspecified() && a.port() == PORT);
    let own_address = control.filter(listens_everywhere).and_then(|node| node.advertise);
    let by_loopback =
        |address: &str| if Some(address) == own_address.as_deref() { LOOPBACK } else { address }.to_owned();
    let mut changed = Vec::new();
    for (path, fields) in [
        (CONFIG, CONTROL_FIELDS),
        (RELAY_CONFIG, OTHER_FIELDS),
        (CONSOLE_CONFIG, OTHER_FIELDS),
        (sealane_sendmail::CONFIG_PATH, OTHER_FIELDS),
        (CONTEXTS, &[]),
    ] {
        let is_changed = config_edit::update(&files.real(path), |mut text, present| {
            for field in fields.iter().filter(|field| !present.contains_key(**field)) {
                text = config_edit::with_field(&text, &format!("{field}: true\n"))?;
            }
            match path {
                RELAY_CONFIG | CONSOLE_CONFIG => {
                    let old = present.get("controlPlane").and_then(Value::as_array).into_iter().flatten();
                    let old = Vec::from_iter(old.filter_map(Value::as_str));
                    let new = Vec::from_iter(old.iter().copied().map(by_loopback));
                    if new == old {
                        Ok(text)
                    } else {
                        config_edit::with_field(&text, &format!("controlPlane: {}\n", list(&new)))
                    }
                }
                CONTEXTS => {
                    Ok(own_address.iter().fold(text, |text, own| text.replace(&quoted(own), &quoted(LOOPBACK))))
                }
                sealane_sendmail::CONFIG_PATH if files.exists(RELAY_CONFIG) => with_cluster_ca(text, present),
                _ => Ok(text),
            }
        })?;
        changed.extend(is_changed.then_some(path));
    }
    Ok(changed)
}

/// Makes `sendmail` verify this machine's relay by its identity.
fn with_cluster_ca(text: String, present: &Map<String, Value>) -> anyhow::Result<String> {
    let mut tls = present.get("tls").and_then(Value::as_object).cloned().unwrap_or_default();
    if tls.insert("clusterCa".to_owned(), CA.into()).is_some() {
        return Ok(text);
    }
    config_edit::with_field(&text, &format!("tls: {}\n", Value::from(tls)))
}

pub(crate) async fn run(args: AutomateArgs, output: Output) -> anyhow::Result<()> {
    let site = InstallTarget::new(args.root.as_deref(), false)?;
    let mut files = Files::below(&site.root)?;
    ensure!(files.exists(CONFIG) || files.exists(RELAY_CONFIG), "this machine has no node: run sealane setup or join");
    let has_ca = files.exists(&format!("{PKI}/ca.key"));
    ensure!(
        has_ca || !args.backup.is_given(),
        "--backup: run this on the machine that has {PKI}, which a backup must hold"
    );
    let mut parts = self::files(&site, None)?;
    let lacks_notices = !files.exists(&format!("{}.crt", notices::IDENTITY));
    if lacks_notices && has_ca {
        parts.push(notices::issued(&site.root, &plan::machine_name(&files.real(CONFIG))?));
    }
    parts.extend(notices::units(&site, None)?);
    parts.extend(args.backup.files(&site, None)?);
    files.refuse_foreign(&parts)?;
    let is_started = site.acts() && services::has_systemd();
    let nodes = [(CONFIG, services::CONTROL), (RELAY_CONFIG, services::RELAY)].into_iter();
    let nodes = Vec::from_iter(nodes.filter_map(|(config, node)| (is_started && files.exists(config)).then_some(node)));
    nodes.iter().try_for_each(|node| check_version(node.unit))?;
    let changed = update_configurations(&files)?;
    let mut outcomes = files.write(parts, false)?;
    outcomes.extend(changed.iter().map(|path| ((*path).to_owned(), FileOutcome::Written)));

    if is_started {
        services::start(&timers())?;
    }
    if is_started && !changed.is_empty() {
        restart(&nodes, &files)?;
        // A node with an expired identity becomes ready only after the renewal.
        drop(until_ready(&nodes).await);
    }
    let renewals = if site.acts() { renewal::renew().await? } else { renewal::Report::default() };
    let has_notices = if site.acts() && has_ca { notices::apply(&[]).await } else { Ok(()) };
    // The next machine may follow as soon as this command ends.
    let is_ready = until_ready(&nodes).await;
    let mut text = files_text(&outcomes, false) + &renewals.text();
    text += if is_started { "\nThe timers run. " } else { "\nRestart the services. " };
    text += if has_ca {
        "Run this command on each other machine too.\n"
    } else {
        "Identities are renewed through the cluster.\n"
    };
    text += if is_started { "" } else { CRON };
    if lacks_notices && !has_ca {
        text += "This machine sends no notices yet: docs/notices.md says how to add its identity.\n";
    }
    text += &args.backup.advice();
    print(output, &json!({ "files": files_json(&outcomes, false), "running": is_started }), || text);
    renewals.finish().and(is_ready).and(has_notices)?;
    if site.acts() && args.backup.is_given() { backups::run_first() } else { Ok(()) }
}

/// Fails if `unit` starts the program of another release, which would refuse the new fields.
fn check_version(unit: &str) -> anyhow::Result<()> {
    let output =
        |command: &mut Command| command.output().map(|done| String::from_utf8_lossy(&done.stdout).into_owned());
    let start = output(Command::new("systemctl").args(["show", "--property=ExecStart", "--value", unit]))?;
    let program = start.split_once("path=").and_then(|(_, rest)| rest.split(" ;").next());
    let program = program.with_context(|| format!("nothing was changed: systemd has no unit {unit}"))?;
    let own = env!("CARGO_PKG_VERSION");
    let is_current = output(Command::new(program).arg("--version")).is_ok_and(|version| version.contains(own));
    ensure!(
        is_current,
        "nothing was changed: {unit} starts {program}, which is not of release {own}. Upgrade that first"
    );
    Ok(())
}

fn restart(nodes: &[services::Process], files: &Files) -> anyhow::Result<()> {
    nodes.iter().try_for_each(|node| services::run("systemctl", &["restart", node.unit]))?;
    if files.exists(CONSOLE_CONFIG) {
        services::run("systemctl", &["try-restart", "sealane-console"])?;
    }
    sendmail::restart()
}

async fn until_ready(nodes: &[services::Process]) -> anyhow::Result<()> {
    for node in nodes {
        services::until_ready(*node, RELAY_READY_TIMEOUT).await?;
    }
    Ok(())
}
