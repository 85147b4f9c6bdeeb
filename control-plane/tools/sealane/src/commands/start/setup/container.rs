//! `sealane container`, which runs the site of `setup` in one container.
//!
//! ```text
//! variables, /config ──► files in /data/etc ──► control plane ──► policy ──► relay node ──► renewals, notices
//! ```
//!
//! In the image, /etc/sealane is a link to /data/etc. So every command finds its files where a server has them.
mod policy;
mod settings;
mod supervisor;

pub(crate) use settings::VARIABLES;

use super::{
    acme::AcmeArgs,
    automation,
    files::{self, Files},
    is_valid_for, machine, notices,
    plan::{self, Listeners, Machine, PUBLIC},
    public_pair,
    services::{self, CONTROL, RELAY},
    shared_settings::{Fields, SharedSettings},
    volume_key,
};
use crate::{
    Cli,
    atomic_file::{self, Access},
    help,
};
use anyhow::{Context, anyhow, ensure};
use clap::{Args, CommandFactory};
use sealane_config::relay::RelayNodeConfig;
use settings::Settings;
use std::{
    fs::{self, File},
    net::Ipv4Addr,
    os::unix::fs::{MetadataExt, symlink},
    path::Path,
};

const VOLUME: &str = "/data";
const FILES: &str = "/data/etc";
const QUEUE: &str = "/data/queue";
/// What the timers keep between their runs, and temporary files.
const STATE: &str = "/data/state";
/// The file that a running site keeps locked.
const LOCK: &str = "/data/lock";
/// The folder and the files that may be mounted.
const MOUNTS: &str = "/config";
const RELAY_SETTINGS: &str = "/config/relay-node.yaml";
const MOUNTED_PAIR: [&str; 2] = ["/config/tls/tls.crt", "/config/tls/tls.key"];
/// The copy of the relay's certificate, in a volume that sidecars can share because it holds no key.
const PUBLISHED: &str = "/public/relay.crt";

#[derive(Args, Debug)]
pub(crate) struct ContainerArgs {
    /// Start nothing, and fail unless both nodes of the running site are ready. In a container without a site, succeed.
    #[arg(long)]
    health: bool,
}

pub(crate) async fn run(args: ContainerArgs) -> anyhow::Result<()> {
    let has_site = Path::new(LOCK).exists();
    if args.health {
        return if has_site { check_health().await } else { Ok(()) };
    }
    if !has_site && !settings::any_is_set() {
        return Ok(help::grouped(Cli::command()).print_long_help()?);
    }
    let settings = Settings::from_environment()?;
    let _lock = lock_volume()?;
    // Every mistake is reported before the volume is changed.
    check_mounted_names()?;
    let machine = machine_of(&settings)?;
    let policy = policy::Policy::read(&settings, machine.acme.is_some())?;
    write_files(&machine)?;
    Box::pin(supervisor::run(policy, &settings.client_address)).await
}

async fn check_health() -> anyhow::Result<()> {
    for node in [CONTROL, RELAY] {
        let (is_ready, why) = services::readiness(node.address()).await.context(node.unit)?;
        ensure!(is_ready, "{} is not ready: {why}", node.unit);
    }
    Ok(())
}

fn lock_volume() -> anyhow::Result<File> {
    let device = |path| fs::metadata(path).map(|folder| folder.dev()).ok();
    let is_image = fs::read_link("/etc/sealane").is_ok_and(|target| target == Path::new(FILES));
    ensure!(is_image, "this command is for Sealane's container image. On a server, use sealane setup");
    ensure!(
        device(VOLUME) != device("/"),
        "{VOLUME} is not a volume, so queued mail would be lost with the container: add --volume sealane:{VOLUME}"
    );
    let lock = File::options().create(true).append(true).open(LOCK);
    let lock =
        lock.with_context(|| format!("{VOLUME} has to belong to the container's user, which is 65532 by default"))?;
    lock.try_lock().ok().with_context(|| format!("another container is using the volume {VOLUME}"))?;
    Ok(lock)
}

/// Fails on a mounted YAML file that is not read. A start without `policy.yml` would remove its documents.
fn check_mounted_names() -> anyhow::Result<()> {
    let known = [policy::MOUNTED[0], RELAY_SETTINGS];
    for path in fs::read_dir(MOUNTS).into_iter().flatten().flatten().map(|entry| entry.path()) {
        let is_yaml = path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml");
        let is_read = !is_yaml || known.map(Path::new).contains(&&*path);
        ensure!(is_read, "{} is not read: name it {}", path.display(), known.join(" or "));
    }
    Ok(())
}

fn machine_of(settings: &Settings) -> anyhow::Result<Machine> {
    let mut machine = Machine {
        name: "1".to_owned(),
        hostname: settings.hostname.clone(),
        // The container's own address changes, and nobody else needs it.
        address: Ipv4Addr::LOCALHOST.into(),
        peers: Vec::new(),
        bootstraps: true,
        shards: None,
        encrypts: true,
        is_automated: true,
        v6: machine::addresses().iter().any(|address| address.is_ipv6()),
        acme: AcmeArgs::with_contact(settings.acme_email.clone()).settings(&settings.domains)?,
        pickup_url: None,
        listeners: Listeners::All,
        data: QUEUE,
        shared: SharedSettings::default(),
    };
    if Path::new(RELAY_SETTINGS).exists() {
        machine.shared.relay_node = Fields::read(Path::new(RELAY_SETTINGS))?;
        let merged =
            sealane_config::parse::<RelayNodeConfig>(&machine.relay_node(), RELAY_SETTINGS, |_| Ok(()), |_| Ok(()));
        // The error's line is one of the merged text.
        merged.map_err(|error| anyhow!("{RELAY_SETTINGS}: {}: {}", error.field, error.reason))?;
    }
    if let [certificate, key] = MOUNTED_PAIR.map(Path::new)
        && certificate.exists()
    {
        ensure!(machine.acme.is_none(), "give either SEALANE_ACME_EMAIL or {}", certificate.display());
        File::open(key)
            .with_context(|| format!("{}, which the container's user (65532) has to read", key.display()))?;
        public_pair(certificate, Some(key), &machine.hostname)?;
    }
    Ok(machine)
}

/// Writes the keys that the volume lacks, and the configurations anew.
fn write_files(machine: &Machine) -> anyhow::Result<()> {
    let root = Path::new("/");
    [FILES, STATE].into_iter().try_for_each(|folder| fs::create_dir_all(folder).context(folder))?;
    files::volume(Path::new(QUEUE))?;
    let own_pair = ["crt", "key"].map(|extension| format!("{PUBLIC}.{extension}"));
    let is_mounted = Path::new(MOUNTED_PAIR[0]).exists();
    let is_outdated = !is_valid_for(Path::new(&own_pair[0]), &machine.hostname);
    for path in own_pair.iter().map(Path::new).filter(|path| is_outdated || path.is_symlink()) {
        // It may not exist.
        drop(fs::remove_file(path));
    }
    let mut parts = machine.first_identities(root);
    parts.extend([volume_key::part(root, QUEUE), notices::issued(root, &machine.name), automation::switch()]);
    parts.extend(machine.configurations().into_iter().chain([plan::context(machine)]).map(|part| part.replacing()));
    parts.extend((!is_mounted && machine.acme.is_none()).then(|| plan::self_signed(&machine.hostname)));
    Files::below(root)?.write(parts, false)?;
    // Through links, the relay follows a mounted certificate that is renewed.
    for (mounted, own) in MOUNTED_PAIR.iter().zip(&own_pair).filter(|_| is_mounted) {
        drop(fs::remove_file(own));
        symlink(mounted, own)?;
    }
    publish_certificate()
}

/// Copies the relay's certificate to [`PUBLISHED`], if that folder is a volume.
fn publish_certificate() -> anyhow::Result<()> {
    let device = |path: &Path| fs::metadata(path).map(|folder| folder.dev()).ok();
    let is_mounted = Path::new(PUBLISHED).parent().and_then(device) != device(Path::new("/"));
    match fs::read(format!("{PUBLIC}.crt")) {
        Ok(certificate) if is_mounted => {
            atomic_file::write(Path::new(PUBLISHED), &certificate, Access { mode: 0o644, ..Access::PRIVATE })
        }
        _ => Ok(()),
    }
}
