//! `sealane setup --restore`: a new machine takes the place of a lost one.
use super::plan::{Machine, PKI};
use crate::{
    Connection,
    commands::operate::{
        backup::{input_file::InputFile, keys::PassphraseFile},
        restore::{self, Outcome},
    },
};
use anyhow::Context;
use clap::Args;
use sealane_backup::Catalog;
use std::path::PathBuf;

#[derive(Args, Debug)]
#[group(id = "restoring")]
pub(super) struct RestoreArgs {
    /// Restore this backup, a file or s3://BUCKET/KEY, instead of applying a first policy.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["root", "route", "submitter", "msmtp", "sendmail"])]
    restore: Option<PathBuf>,
    /// With --restore: a file whose first line is the backup's passphrase.
    #[arg(long, value_name = "FILE", requires = "restore")]
    passphrase_file: Option<PathBuf>,
    /// With --restore: hold the restored mail with this reason, until `queue release --recovered`.
    #[arg(long, value_name = "REASON", requires = "restore")]
    hold: Option<String>,
}

impl RestoreArgs {
    /// Returns the number of shards in the backup, or `None` without one. A wrong name or passphrase is
    /// thus noticed before the machine is changed.
    pub(super) fn shards(&self) -> anyhow::Result<Option<u32>> {
        let Some(path) = &self.restore else {
            return Ok(None);
        };
        let passphrase = self.passphrase_file.clone().map(PassphraseFile::new);
        let header = Catalog::read_header(&mut InputFile::open(path, passphrase.as_ref())?);
        Ok(Some(header.with_context(|| path.display().to_string())?.shards))
    }

    pub(super) fn is_given(&self) -> bool {
        self.restore.is_some()
    }

    /// Restores the backup into the new cluster of `machine`.
    pub(super) async fn run(&self, machine: &Machine, own: &Connection) -> anyhow::Result<Outcome> {
        // The lost machine had identities of the same names, which may have been revoked.
        let nodes = [machine.control_name(), machine.relay_name()].map(|name| format!("/etc/sealane/{name}.crt"));
        let identities = nodes.into_iter().chain([format!("{PKI}/admin.crt")]);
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
