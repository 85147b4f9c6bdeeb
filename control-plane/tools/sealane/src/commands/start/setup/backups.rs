//! `--backup`: a passphrase, and a timer that makes a backup every day.
use super::{
    InstallTarget, PASSWORD_LEN,
    files::{FileSet, Owner, Target},
    random_text, services,
};
use anyhow::{Context, ensure};
use clap::Args;
use std::{
    fmt::Write,
    path::{Path, PathBuf},
};

/// The script that the timer runs. Its owner may edit it.
pub(super) const SCRIPT: &str = "/etc/sealane/backup.sh";
const PASSPHRASE: &str = "/etc/sealane/backup.passphrase";
pub(super) const TIMER: &str = "sealane-backup.timer";
const UNITS: [(&str, &str); 2] = [
    ("sealane-backup.service", include_str!("../../../../systemd/sealane-backup.service")),
    (TIMER, include_str!("../../../../systemd/sealane-backup.timer")),
];
/// The folders that the timer's unit cannot write to, or that a boot empties.
const UNUSABLE: [&str; 6] = ["/etc", "/usr", "/boot", "/tmp", "/run", super::plan::DATA];

#[derive(Args, Debug)]
pub(super) struct BackupArgs {
    /// Make an encrypted backup every day, in this folder or below s3://BUCKET/PREFIX, and keep seven. Each restores the
    /// whole site. For S3, the present AWS_* variables are stored.
    #[arg(long, value_name = "FOLDER")]
    backup: Option<PathBuf>,
}

fn shell_word(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Returns the script for backups to `place`, with those `variables` that S3 needs.
fn script(place: &str, programs: &str, variables: impl Iterator<Item = (String, String)>) -> anyhow::Result<String> {
    let mut text = format!("# Written by sealane. {TIMER} runs it every day: see docs/backup.md.\nset -e\n");
    let place = if place.contains("://") {
        ensure!(place.starts_with("s3://"), "--backup {place}: give a folder, or s3://BUCKET/PREFIX");
        let is_name =
            |name: &str| name.starts_with("AWS_") && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        for (name, value) in variables.filter(|(name, value)| is_name(name) && !value.is_empty()) {
            ensure!(
                name != "AWS_SESSION_TOKEN",
                "--backup: credentials with {name} expire. Give a permanent access key"
            );
            writeln!(text, "export {name}={}", shell_word(&value))?;
        }
        let is_complete = ["AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY="].iter().all(|name| text.contains(name));
        ensure!(
            is_complete,
            "--backup: set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION, as docs/s3.md says"
        );
        shell_word(place)
    } else {
        let folder = std::path::absolute(place).context("--backup")?;
        let unusable = UNUSABLE.iter().find(|unusable| folder.starts_with(unusable));
        ensure!(unusable.is_none(), "--backup {place}: choose a folder outside {}", unusable.unwrap_or(&""));
        let folder = shell_word(&folder.display().to_string());
        // Without -p, because a missing parent may be a disk that is not mounted.
        writeln!(text, "[ -d {folder} ] || mkdir -m 700 {folder}")?;
        folder
    };
    let sealane = shell_word(&format!("{}/sealane", programs.trim_end_matches('/')));
    Ok(text
        + &format!("exec {sealane} backup rotate --dir {place} --keep 7 --with-files --passphrase-file {PASSPHRASE}\n"))
}

impl BackupArgs {
    pub(super) fn is_given(&self) -> bool {
        self.backup.is_some()
    }

    /// Returns the files of the timer. A restored machine has its script, and needs only the units.
    pub(super) fn files(&self, site: &InstallTarget, programs: Option<&Path>) -> anyhow::Result<Vec<FileSet>> {
        let mut parts = Vec::new();
        if let Some(place) = &self.backup {
            let variables =
                std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
            let place = place.to_str().context("--backup: the name is not UTF-8")?;
            let text = script(place, &site.programs(programs)?, variables)?;
            let passphrase = || Ok(vec![random_text(PASSWORD_LEN) + "\n"]);
            parts.push(FileSet::secret(vec![Target::secret(PASSPHRASE, Owner::Root)], passphrase));
            parts.push(FileSet::text(Target::secret(SCRIPT, Owner::Root), text).replacing());
        }
        if self.is_given() || site.root.join(SCRIPT.trim_start_matches('/')).exists() {
            parts.extend(site.timer_units(UNITS, programs)?);
        }
        Ok(parts)
    }

    /// Makes the first backup, so that a wrong folder or key shows while somebody is looking.
    pub(super) fn run_first(&self) -> anyhow::Result<()> {
        let done = if self.is_given() { services::run("/bin/sh", &[SCRIPT]) } else { Ok(()) };
        done.context("all else is done, but the first backup has failed. Correct --backup, and run this command again")
    }

    pub(super) fn advice(&self) -> String {
        let Some(place) = &self.backup else {
            return String::new();
        };
        let cron = if services::has_systemd() { String::new() } else { format!(" Let cron run `sh {SCRIPT}` daily.") };
        format!(
            "\nBackups go to {}.{cron} Keep a copy of {PASSPHRASE} elsewhere:\nno backup opens without it, \
             and whoever has both can read all mail in the queue.\n",
            place.display()
        )
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn the_script_quotes_its_values_and_takes_only_credentials_that_last() {
        let with = |place, names: &[&str]| {
            script(place, "/usr/bin", names.iter().map(|name| ((*name).to_owned(), "a'$b".to_owned())))
        };
        let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "HOME", "AWS_SESSION_TOKEN"];
        let text = with("s3://b/p", &keys[..3]).unwrap();
        assert!(text.contains(r"export AWS_ACCESS_KEY_ID='a'\''$b'") && !text.contains("HOME"), "{text}");
        let text = with("/my backups", &keys).unwrap();
        assert!(text.contains("--dir '/my backups' ") && !text.contains("AWS"), "{text}");
        for (place, names) in [("s3://b", &keys[..]), ("s3://b", &keys[..1]), ("https://b", &[]), ("/etc/b", &[])] {
            assert!(with(place, names).is_err(), "{place} {names:?}");
        }
    }
}
