//! `sealane setup --restore`: a new machine takes the place of a lost one.
use super::{
    config_edit,
    files::{self, FileOutcome},
    machine, notices,
    plan::{CONFIG, CONTEXTS, Machine, PKI, RELAY_CONFIG, list, quoted},
};
use crate::{
    Connection,
    atomic_file::{self, Access},
    commands::operate::{
        backup::{input_file::InputFile, keys::PassphraseFile},
        restore::{self, Outcome},
    },
    local_config::{ControlPlaneConfig, RelayConfig},
};
use anyhow::{Context, ensure};
use clap::Args;
use sealane_backup::Catalog;
use sealane_wire::v1;
use serde::de::DeserializeOwned;
use std::{
    net::SocketAddr,
    path::{Component, Path, PathBuf},
    time::Duration,
};
use tokio::{net::TcpStream, time::timeout};

/// Timeout for finding out whether a node of the saved cluster still runs.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Args, Debug)]
#[group(id = "restoring")]
pub(super) struct RestoreArgs {
    /// Restore this backup, a file or s3://BUCKET/KEY, instead of applying a first policy. One from the timer of
    /// --backup also has the configuration and the CA, and needs no other option than its passphrase.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["root", "route", "submitter", "msmtp", "sendmail"])]
    restore: Option<PathBuf>,
    /// With --restore: a file whose first line is the backup's passphrase.
    #[arg(long, value_name = "FILE", requires = "restore")]
    passphrase_file: Option<PathBuf>,
    /// With --restore: hold the restored mail with this reason, until `queue release --recovered`.
    #[arg(long, value_name = "REASON", requires = "restore")]
    hold: Option<String>,
    /// With --restore: the other machines of the backup's cluster are lost too, so start a new cluster.
    #[arg(long, requires = "restore")]
    pub(super) all_lost: bool,
}

impl RestoreArgs {
    /// Returns the header of the backup, or `None` without one. A wrong name or passphrase is thus noticed
    /// before the machine is changed.
    pub(super) fn header(&self) -> anyhow::Result<Option<v1::BackupHeader>> {
        let Some(path) = &self.restore else {
            return Ok(None);
        };
        let passphrase = self.passphrase_file.clone().map(PassphraseFile::new);
        let mut file = InputFile::open(path, passphrase.as_ref())?;
        let mut header = Catalog::read_header(&mut file).with_context(|| path.display().to_string())?;
        // Only encryption shows who has made the backup, and root will write these files.
        header.machine = header.machine.filter(|_| file.is_encrypted());
        Ok(Some(header))
    }

    pub(super) fn is_given(&self) -> bool {
        self.restore.is_some()
    }

    /// Restores the backup into the new cluster of `machine`.
    pub(super) async fn run(&self, machine: &Machine, own: &Connection) -> anyhow::Result<Outcome> {
        // The lost machine had identities of the same names, which may have been revoked.
        let identities = identities(machine).into_iter().map(|stem| stem + ".crt");
        let args = restore::RestoreArgs {
            file: self.restore.clone(),
            hold: self.hold.clone(),
            passphrase_file: self.passphrase_file.clone(),
            except: identities.map(PathBuf::from).collect(),
            yes: true,
            ..Default::default()
        };
        Box::pin(restore::restore(args, own)).await
    }
}

/// Returns the files of the identities that setup issues, without their extensions.
fn identities(machine: &Machine) -> [String; 4] {
    let [control, relay] = [machine.control_name(), machine.relay_name()].map(|name| format!("/etc/sealane/{name}"));
    [control, relay, format!("{PKI}/admin"), notices::IDENTITY.to_owned()]
}

/// The files of a lost machine, from its backup.
pub(super) struct SavedMachine<'a> {
    saved: &'a v1::SavedMachine,
    control: ControlPlaneConfig,
    pub(super) relay: RelayConfig,
}

impl<'a> SavedMachine<'a> {
    pub(super) fn new(saved: &'a v1::SavedMachine) -> anyhow::Result<Self> {
        fn parse<T: DeserializeOwned>(saved: &v1::SavedMachine, path: &str) -> anyhow::Result<T> {
            let file = saved.files.iter().find(|file| file.path == path).context("it is missing")?;
            Ok(sealane_yaml::parse(&sealane_yaml::text(&file.content)?)?)
        }
        let control = parse(saved, CONFIG).with_context(|| format!("{CONFIG} in the backup"))?;
        let relay = parse(saved, RELAY_CONFIG).with_context(|| format!("{RELAY_CONFIG} in the backup"))?;
        Ok(Self { saved, control, relay })
    }

    /// Gives `machine` the place of the lost one. If other nodes still run, it joins them, because a second cluster would
    /// deliver the same mail. Their silence may be a firewall, so only `all_lost` shows that they are gone.
    pub(super) async fn replace_with(&self, machine: &mut Machine, all_lost: bool) -> anyhow::Result<()> {
        let name = self.control.name.as_deref().unwrap_or("1");
        name.trim_start_matches("control-plane-").clone_into(&mut machine.name);
        let here = machine::addresses();
        let is_elsewhere = |address: &&String| {
            !address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback() || here.contains(&address.ip()))
        };
        let probes = self.saved.members.iter().filter(is_elsewhere).map(|address| async move {
            matches!(timeout(PROBE_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_))).then_some(address)
        });
        let running: Vec<&String> = futures_util::future::join_all(probes).await.into_iter().flatten().collect();
        let own = self.control.advertise.as_ref();
        if let Some(own) = own.filter(|own| running.contains(own) && **own != machine.advertised()) {
            anyhow::bail!("nothing was written: the machine that made this backup still runs, at {own}. Switch it off");
        }
        if running.iter().any(|address| Some(*address) != own) {
            machine.bootstraps = false;
            machine.shards = None;
            machine.peers = self.saved.members.iter().filter(|address| Some(*address) != own).cloned().collect();
        }
        ensure!(
            !machine.bootstraps || all_lost || self.saved.members.len() <= 1,
            "nothing was written: no other node of the backup's cluster answers ({}). Let this machine reach them, \
             or add --all-lost if they are gone for good",
            self.saved.members.join(", ")
        );
        Ok(())
    }

    /// Writes the files, and fits the configurations to this machine's address and peers. A second run writes only those
    /// that are missing. Identities are left out, because they may have expired or been stolen. Setup issues new ones.
    pub(super) fn unpack(&self, machine: &Machine, dry_run: bool) -> anyhow::Result<Vec<(String, FileOutcome)>> {
        let identities = identities(machine);
        let is_made_anew = |path: &str| {
            let stem = path.strip_suffix(".crt").or(path.strip_suffix(".key"));
            path == CONTEXTS || stem.is_some_and(|stem| identities.iter().any(|identity| identity == stem))
        };
        let is_first_run = !Path::new(CONFIG).exists();
        let mut missing = Vec::new();
        let mut outcomes = Vec::new();
        for file in self.saved.files.iter().filter(|file| !is_made_anew(&file.path)) {
            let path = Path::new(&file.path);
            ensure!(
                path.is_absolute() && path.components().all(|part| part != Component::ParentDir),
                "{:?}: no path",
                file.path
            );
            let content = fitted(file, machine).with_context(|| format!("{} in the backup", file.path))?;
            let outcome = match std::fs::read(path) {
                Ok(present) if present == content => FileOutcome::Kept,
                Ok(_) if !is_first_run || file.path.starts_with(PKI) => FileOutcome::Differs,
                _ => FileOutcome::Written,
            };
            ensure!(
                outcome != FileOutcome::Differs || file.path != format!("{PKI}/ca.key"),
                "nothing was written: this machine has another CA. Stop its services, and move /etc/sealane and /var/lib/sealane away"
            );
            missing.extend((outcome == FileOutcome::Written && !dry_run).then_some((file, content)));
            outcomes.push((file.path.clone(), outcome));
        }
        for (file, content) in missing {
            let owner = (machine::id_of("/etc/passwd", &file.user), machine::id_of("/etc/group", &file.group));
            files::make_parent(&file.path, Path::new(&file.path))?;
            atomic_file::write(Path::new(&file.path), &content, Access { mode: file.mode & 0o777, owner })?;
        }
        Ok(outcomes)
    }
}

/// Returns the content of a saved file, with the addresses of `machine` in place of the lost one's.
fn fitted(file: &v1::SavedFile, machine: &Machine) -> anyhow::Result<Vec<u8>> {
    let fields = match file.path.as_str() {
        CONFIG => vec![format!("advertise: {}\n", quoted(&machine.advertised())), machine.cluster()],
        RELAY_CONFIG => vec![format!("controlPlane: {}\n", list(&machine.control_addresses()))],
        _ => return Ok(file.content.to_vec()),
    };
    let text = sealane_yaml::text(&file.content)?.to_string();
    Ok(fields.iter().try_fold(text, |text, field| config_edit::with_field(&text, field))?.into_bytes())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silent_cluster_is_replaced_only_if_all_its_machines_are_declared_lost() {
        let identity = "identity: { certificate: a, key: b, ca: c }";
        let file = |path: &str, fields| v1::SavedFile {
            path: path.into(),
            content: format!("{fields}\n{identity}\n").into(),
            ..Default::default()
        };
        let files = vec![file(CONFIG, "dataDir: d"), file(RELAY_CONFIG, "hostname: h\ncertificate: []")];
        // Loopback addresses are never probed, so these members count as silent.
        for (count, all_lost, is_allowed) in [(1, false, true), (3, false, false), (3, true, true)] {
            let members = (1..=count).map(|port| format!("127.0.0.1:{port}")).collect();
            let saved = v1::SavedMachine { files: files.clone(), members };
            let mut machine = Machine {
                data: crate::commands::start::setup::plan::DATA,
                name: "1".into(),
                hostname: "h".into(),
                address: [127, 0, 0, 1].into(),
                peers: Vec::new(),
                bootstraps: true,
                shards: None,
                encrypts: false,
                is_automated: true,
                v6: false,
                acme: None,
                pickup_url: None,
                listeners: super::super::plan::Listeners::All,
                shared: super::super::SharedSettings::default(),
            };
            let result = SavedMachine::new(&saved).unwrap().replace_with(&mut machine, all_lost).await;
            assert_eq!(result.is_ok(), is_allowed, "{count} {all_lost}: {result:?}");
        }
    }
}
