//! `sealane backup rotate`: a series of backups in one folder or below one prefix in S3, of which
//! the newest are kept.
mod other_clusters;

use super::{
    keys::PassphraseFile,
    listing,
    s3::{Object, S3Url},
};
use crate::{Connection, Output};
use anyhow::{Context, bail};
use clap::Args;
use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use sealane_runtime::identity::check_instance;
use std::{
    fs::{self, File, OpenOptions, TryLockError},
    num::NonZeroUsize,
    path::PathBuf,
};

/// The time in a file's name, in UTC. Names in this format sort by age.
const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

#[derive(Args, Debug)]
pub(crate) struct RotateArgs {
    /// The folder of the backups, or s3://BUCKET/PREFIX. It must exist, and have room for one more
    /// than --keep.
    #[arg(long, value_name = "FOLDER")]
    dir: PathBuf,
    /// How many backups to keep, including the new one.
    #[arg(long, value_name = "COUNT")]
    keep: NonZeroUsize,
    /// The start of the files' names. Clusters that share a folder need different names.
    #[arg(long, default_value = "backup", value_parser = series_name)]
    name: String,
    /// Encrypt the backup with the passphrase in the first line of this file.
    #[arg(long, value_name = "FILE")]
    passphrase_file: PathBuf,
    /// Also save /etc/sealane with the CA's key, and the files that it names, for `setup --restore`.
    #[arg(long)]
    with_files: bool,
}

fn series_name(text: &str) -> Result<String, String> {
    check_instance(text).map(|()| text.to_owned())
}

pub(super) async fn run(args: RotateArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let passphrase = PassphraseFile::new(args.passphrase_file.clone());
    let new = file_name(&args.name, Timestamp::now());
    let prefix = S3Url::prefix(&args.dir)?.map(Object::new).transpose()?;
    let series = prefix.is_none().then(|| Series::lock(args.dir.clone(), args.name.clone())).transpose()?;
    series.as_ref().map(Series::remove_unfinished).transpose()?;
    let out = args.dir.join(&new);
    let form = super::Form::Encrypted { with_files: args.with_files };
    let header = Box::pin(super::create(connection, output, &out, Some(&passphrase), form)).await?;
    let prune = async {
        let names = match &prefix {
            // A prefix has no lock. Two runs at once would delete each other's backups if both could
            // delete a later one.
            Some(prefix) => {
                prefix.list(&format!("{}-", args.name)).await?.into_iter().filter(|name| *name < new).collect()
            }
            None => listing::files(&args.dir)?,
        };
        let expired = expired(&args.name, names, &new, args.keep);
        let own = &header.cluster_id;
        for name in other_clusters::spare(expired, &args, &passphrase, own, connection).await {
            match (&prefix, &series) {
                (Some(prefix), _) => prefix.delete(&name).await?,
                (None, series) => series.iter().try_for_each(|series| series.remove(&name))?,
            }
        }
        anyhow::Ok(())
    };
    let pruned = Box::pin(prune).await;
    pruned.context("the new backup is complete, but old ones cannot be deleted")
}

fn file_name(series: &str, at: Timestamp) -> String {
    format!("{series}-{}.sealane", at.strftime(TIME_FORMAT))
}

/// Returns the time in the name `file`, if [`file_name`] can have returned it for this series.
fn time_of(series: &str, file: &str) -> Option<Timestamp> {
    let time = file.strip_prefix(series)?.strip_prefix('-')?.strip_suffix(".sealane")?;
    TimeZone::UTC.to_timestamp(DateTime::strptime(TIME_FORMAT, time).ok()?).ok()
}

fn is_of_series(series: &str, file: &str) -> bool {
    time_of(series, file).is_some()
}

/// Returns the oldest backups among `files`, without which `keep` are left. `new` stays even if a
/// wrong clock has made others look newer.
fn expired(series: &str, mut files: Vec<String>, new: &str, keep: NonZeroUsize) -> Vec<String> {
    files.retain(|file| is_of_series(series, file) && file != new);
    files.sort();
    files.truncate(files.len().saturating_sub(keep.get() - 1));
    files
}

/// The backups of one name in a folder. No other `rotate` changes them while this value exists.
#[derive(Debug)]
struct Series {
    folder: PathBuf,
    name: String,
    _lock: File,
}

impl Series {
    fn lock(folder: PathBuf, name: String) -> anyhow::Result<Self> {
        let path = folder.join(format!(".{name}.lock"));
        let lock = OpenOptions::new().append(true).create(true).open(&path);
        let lock = lock.with_context(|| format!("cannot write to {}", folder.display()))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { folder, name, _lock: lock }),
            Err(TryLockError::WouldBlock) => {
                bail!("another backup into {} is running", folder.display())
            }
            Err(TryLockError::Error(e)) => Err(e).context(path.display().to_string()),
        }
    }

    fn remove(&self, file: &str) -> anyhow::Result<()> {
        let path = self.folder.join(file);
        fs::remove_file(&path).with_context(|| format!("cannot delete {}", path.display()))
    }

    /// Deletes the temporary files, named `.FILE.PID.part`, of backups that were killed.
    fn remove_unfinished(&self) -> anyhow::Result<()> {
        for file in listing::files(&self.folder)? {
            let inner = file.strip_prefix('.').and_then(|f| f.strip_suffix(".part"));
            let target = inner.and_then(|inner| inner.rsplit_once('.'));
            if target.is_some_and(|(target, _pid)| is_of_series(&self.name, target)) {
                self.remove(&file)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use sealane_backup_file::OutputFile;
    use tempfile::TempDir;

    fn series(files: &[&str]) -> (TempDir, Series) {
        let folder = tempfile::tempdir().unwrap();
        for file in files {
            fs::write(folder.path().join(file), "").unwrap();
        }
        let series = Series::lock(folder.path().to_owned(), "mail".to_owned()).unwrap();
        (folder, series)
    }

    fn left(series: &Series) -> Vec<String> {
        let mut files = listing::files(&series.folder).unwrap();
        files.retain(|file| file != ".mail.lock");
        files
    }

    #[test]
    fn only_the_oldest_backups_of_the_same_name_are_deleted() {
        let files = [
            "mail-20260101T030000Z.sealane",
            "mail-20260102T030000Z.sealane",
            "mail-20260103T030000Z.sealane",
            "mail-b-20250101T030000Z.sealane",
            "mail-before-the-upgrade.sealane",
            "notes.txt",
        ];
        let new = file_name("mail", "2026-01-03T03:00:00Z".parse().unwrap());
        let expired = expired("mail", files.map(String::from).into(), &new, NonZeroUsize::new(2).unwrap());
        assert_eq!(expired, files[..1]);
    }

    #[test]
    fn the_new_backup_stays_when_the_clock_was_set_back() {
        let files = ["mail-20260101T030000Z.sealane", "mail-20360101T030000Z.sealane"];
        let expired = expired("mail", files.map(String::from).into(), files[0], NonZeroUsize::MIN);
        assert_eq!(expired, files[1..]);
    }

    #[test]
    fn the_temporary_file_of_a_killed_backup_is_deleted() {
        let foreign = ".other-20260101T030000Z.sealane.1.part";
        let (folder, series) = series(&[foreign]);
        let to = folder.path().join(file_name("mail", Timestamp::UNIX_EPOCH));
        let _unfinished = OutputFile::create(&to, None).unwrap();
        assert_eq!(left(&series).len(), 2);
        series.remove_unfinished().unwrap();
        assert_eq!(left(&series), [foreign]);
    }

    #[test]
    fn a_series_has_one_writer() {
        let (folder, _first) = series(&[]);
        let lock = |name: &str| Series::lock(folder.path().to_owned(), name.to_owned());
        let refused = lock("mail").unwrap_err().to_string();
        assert!(refused.contains("another backup"), "{refused}");
        lock("other").unwrap();
    }
}
