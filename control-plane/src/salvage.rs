//! `control-plane salvage`: writes what is intact on a volume as a backup, and reports the rest.
//!
//! ```text
//!  volume ─► sealane_store::Salvage ─► rows ─► copy ─► backup file
//!            (read-only)                        └────► report
//! ```
//!
//! A message is copied only if all its records are there and its content has the SHA-256 digest
//! that was recorded when it was accepted. The module imports only `config` and `node`.
mod copy;
mod report;
mod rows;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

pub use report::Report;

use crate::{config::ControlPlaneConfig, node};
use anyhow::{Context, ensure};
use prost::Message;
use sealane_backup::{BackupCipher, Exporter, Scope, Writer, group_at};
use sealane_backup_file::{Encryption, MAX_PASSPHRASE_FILE_BYTES, OutputFile, parse_passphrase};
use sealane_runtime::{blocking, world};
use sealane_store::{Options, Salvage};
use sealane_types::GroupId;
use sealane_wire::v1;
use std::{
    fs::File,
    io::{Read, Write},
    path::{Path, PathBuf},
};

/// The arguments of the command.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The backup to write. It must not exist yet, and must be outside `dataDir`.
    #[arg(long, alias = "to", value_name = "FILE")]
    out: PathBuf,
    /// A file whose first line is a passphrase. With it, the whole backup is encrypted, and includes
    /// the policy's private keys and all records, such as the history and the evidence.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

/// Salvages the node's volume. Returns once the backup is complete and synced.
///
/// # Cancel safety
/// Cancel safe: nothing is written before the last await.
pub async fn run(config: &ControlPlaneConfig, arguments: &Arguments) -> anyhow::Result<Report> {
    let options = node::store_options(config, crate::config::volume_keys(&config.encryption).await?);
    blocking::in_place(|| salvage(&config.data_dir, options, arguments))
}

fn salvage(volume: &Path, options: Options, arguments: &Arguments) -> anyhow::Result<Report> {
    let to = &arguments.out;
    ensure!(
        !is_within(to, volume),
        "--out: {} is inside dataDir, which must stay unchanged: name a file elsewhere",
        to.display()
    );
    let keys = arguments
        .passphrase_file
        .as_deref()
        .map(|file| derive_keys(file).with_context(|| format!("--passphrase-file: {}", file.display())));
    let (encryption, cipher) = keys.transpose()?.unzip();
    let mut file = OutputFile::create(to, encryption)?;
    let salvage = Salvage::open(volume, options)
        .with_context(|| format!("nothing was salvaged from dataDir {}", volume.display()))?;
    let mut report = Report::new(to, &salvage, cipher.is_some());
    write_backup(&salvage, cipher.as_ref(), &mut file, &mut report)
        .with_context(|| format!("{} was not written", to.display()))?;
    file.keep()?;
    Ok(report)
}

/// Returns whether the new file `file` would be in `directory` or below it.
fn is_within(file: &Path, directory: &Path) -> bool {
    let parent = std::path::absolute(file).ok();
    let parent = parent.and_then(|file| file.parent()?.canonicalize().ok());
    parent.zip(directory.canonicalize().ok()).is_some_and(|(parent, directory)| parent.starts_with(directory))
}

/// Reads a passphrase file. Returns the encryption of the whole backup, and that of the private
/// keys in it.
fn derive_keys(file: &Path) -> anyhow::Result<(Encryption, BackupCipher)> {
    let mut content = Vec::new();
    File::open(file)?.take(MAX_PASSPHRASE_FILE_BYTES as u64).read_to_end(&mut content)?;
    let passphrase = parse_passphrase(&content)?;
    let cipher = BackupCipher::new(passphrase, rand::random())?;
    Ok((Encryption::new(passphrase)?, cipher))
}

fn write_backup(
    salvage: &Salvage,
    cipher: Option<&BackupCipher>,
    out: impl Write,
    report: &mut Report,
) -> anyhow::Result<()> {
    let cluster = &salvage.cluster;
    let scope = cipher.map_or(Scope::Queue(None), Scope::AllRecords);
    let clock = salvage.clock().and_then(|saved| v1::ClockState::decode(saved).ok());
    let header = scope.describe(v1::BackupHeader {
        cluster_id: cluster.id.clone(),
        cluster_name: cluster.name.clone(),
        shards: cluster.shards,
        replicas: cluster.replicas,
        created_at_ms: world::now_ms(),
        software: env!("CARGO_PKG_VERSION").to_owned(),
        cluster_version: sealane_state_machine::cluster_version::CLUSTER_VERSION,
        clock_jumps: clock.unwrap_or_default().gaps,
        ..Default::default()
    });
    let meta = salvage.group(GroupId::META).reader();
    let mut writer = Writer::new(out, &header)?;
    for position in 0..=cluster.shards {
        let id = GroupId(group_at(&header, position));
        // The copy of group 0 reports trace keys that cannot be read.
        let exporter = Exporter::new(scope, &meta).unwrap_or_else(|_| Exporter::unsigned(scope, &meta));
        copy::group(id, &salvage.group(id), &exporter, &mut writer, report)?;
    }
    writer.finish()?;
    Ok(())
}
