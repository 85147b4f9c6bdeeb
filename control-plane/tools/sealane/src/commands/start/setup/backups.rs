//! `--backup`: a passphrase, and a timer that makes a backup every day.
use super::{
    InstallTarget, PASSWORD_LEN,
    files::{FileSet, Owner, Target},
    random_text, services,
};
use anyhow::{Context, ensure};
use clap::Args;
use std::{collections::BTreeMap, fmt::Write, path::Path};

/// The script that the timer runs. Its owner may edit it.
pub(super) const SCRIPT: &str = "/etc/sealane/backup.sh";
/// The argument with which it also creates its folder.
const FIRST: &str = "first";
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
    backup: Option<String>,
}

fn shell_word(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Where backups go, as parts of the script.
struct Destination {
    /// The lines that precede the command.
    preparation: String,
    option: String,
}

impl Destination {
    /// Checks `place`, and takes those `variables` that S3 needs.
    fn new(place: &str, variables: impl Iterator<Item = (String, String)>) -> anyhow::Result<Self> {
        let word = shell_word(place);
        let mut preparation = String::new();
        if place.starts_with("s3://") {
            let is_name =
                |name: &str| name.starts_with("AWS_") && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            for (name, value) in
                BTreeMap::from_iter(variables.filter(|(name, value)| is_name(name) && !value.is_empty()))
            {
                ensure!(
                    name != "AWS_SESSION_TOKEN",
                    "--backup: credentials with {name} expire. Give a permanent access key"
                );
                writeln!(preparation, "export {name}={}", shell_word(&value))?;
            }
            let is_complete =
                ["AWS_ACCESS_KEY_ID=", "AWS_SECRET_ACCESS_KEY="].iter().all(|name| preparation.contains(name));
            ensure!(
                is_complete,
                "--backup: set AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION, as docs/s3.md says"
            );
        } else {
            ensure!(
                place.starts_with('/'),
                "--backup {place}: give a folder that begins with /, or s3://BUCKET/PREFIX"
            );
            let unusable = UNUSABLE.iter().find(|unusable| Path::new(place).starts_with(unusable));
            ensure!(unusable.is_none(), "--backup {place}: choose a folder outside {}", unusable.unwrap_or(&""));
            // A folder that is missing later may be on a disk that is not mounted, and must make the backup fail.
            writeln!(preparation, "[ \"$1\" != {FIRST} ] || [ -d {word} ] || mkdir -m 700 {word}")?;
        }
        Ok(Self { preparation, option: format!(" --dir {word} ") })
    }

    fn script(&self, programs: &str) -> String {
        let Self { preparation, option } = self;
        // A restored machine may have its programs elsewhere.
        format!(
            "# Written by sealane. {TIMER} runs it every day: see docs/backup.md.\nPATH={}:/usr/local/bin:/usr/bin:$PATH\n\
             {preparation}exec sealane backup rotate{option}--keep 7 --with-files --passphrase-file {PASSPHRASE}\n",
            shell_word(programs)
        )
    }

    fn is_that_of(&self, script: &str) -> bool {
        script.contains(&self.option) && self.preparation.lines().all(|line| script.contains(line))
    }
}

/// Makes the first backup, if this machine has the script. A wrong folder or key thus shows while somebody is looking, and
/// the cluster expects further backups.
pub(super) fn run_first() -> anyhow::Result<()> {
    let done = if Path::new(SCRIPT).exists() { services::run("/bin/sh", &[SCRIPT, FIRST]) } else { Ok(()) };
    done.context(
        "all else is done, but the first backup has failed. Correct that, and run: sealane automate --backup FOLDER",
    )
}

impl BackupArgs {
    pub(super) fn is_given(&self) -> bool {
        self.backup.is_some()
    }

    /// Asks where backups go, unless that is given.
    pub(super) fn complete(&mut self) -> anyhow::Result<()> {
        if self.backup.is_none() {
            let check = |place: &str| Destination::new(place, std::env::vars()).map(|_| place.to_owned());
            self.backup =
                crate::prompt::ask("The folder for daily backups, such as /backups (Enter for none):", check)?;
        }
        Ok(())
    }

    /// Returns the files of the timer. A restored machine has its script, and needs only the units.
    pub(super) fn files(&self, site: &InstallTarget, programs: Option<&Path>) -> anyhow::Result<Vec<FileSet>> {
        let mut parts = Vec::new();
        let present = std::fs::read_to_string(site.root.join(SCRIPT.trim_start_matches('/'))).ok();
        if let Some(place) = &self.backup {
            let variables =
                std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
            let destination = Destination::new(place, variables)?;
            let parent =
                Path::new(place).parent().filter(|parent| site.is_live && parent.is_absolute() && !parent.is_dir());
            ensure!(
                parent.is_none(),
                "--backup {place}: there is no folder {}",
                parent.unwrap_or(Path::new("")).display()
            );
            // A script for the same destination keeps its owner's changes.
            let kept = present.clone().filter(|script| destination.is_that_of(script));
            let text = kept.unwrap_or(destination.script(&site.programs(programs)?));
            let passphrase = || Ok(vec![random_text(PASSWORD_LEN) + "\n"]);
            parts.push(FileSet::secret(vec![Target::secret(PASSPHRASE, Owner::Root)], passphrase));
            parts.push(FileSet::text(Target::secret(SCRIPT, Owner::Root), text).replacing());
        }
        if self.is_given() || present.is_some() {
            parts.extend(site.timer_units(UNITS, programs)?);
        }
        Ok(parts)
    }

    pub(super) fn advice(&self) -> String {
        let Some(place) = &self.backup else {
            return String::new();
        };
        let cron = if services::has_systemd() { String::new() } else { format!(" Let cron run `sh {SCRIPT}` daily.") };
        format!(
            "\nBackups go to {place}.{cron} Keep a copy of {PASSPHRASE} elsewhere:\nno backup opens without it, \
             and whoever has both can read all mail in the queue.\n"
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
            Destination::new(place, names.iter().map(|name| ((*name).to_owned(), "a'$b".to_owned())))
        };
        let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "HOME", "AWS_SESSION_TOKEN"];
        let text = with("s3://b/p", &keys[..3]).unwrap().script("/opt");
        assert!(text.contains(r"export AWS_ACCESS_KEY_ID='a'\''$b'") && !text.contains("HOME"), "{text}");
        let folder = with("/my backups", &keys).unwrap();
        let edited = folder.script("/opt").replace("--keep 7", "--keep 30");
        assert!(edited.contains("--dir '/my backups' ") && !edited.contains("AWS"), "{edited}");
        assert!(folder.is_that_of(&edited) && !with("/my", &[]).unwrap().is_that_of(&edited));
        assert!(with("s3://b", &keys).is_err() && with("s3://b", &keys[..1]).is_err());
        for place in ["https://b", "s3:/b", "me@nas:/b", "~/b", "/etc/b"] {
            assert!(with(place, &keys[..2]).is_err(), "{place}");
        }
    }
}
