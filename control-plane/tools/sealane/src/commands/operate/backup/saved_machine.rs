//! Collects the files with which `setup --restore` rebuilds this machine.
use crate::{
    commands::start::setup::{CONFIG, machine},
    local_config,
};
use anyhow::{Context, ensure};
use sealane_wire::v1;
use serde_json::Value;
use std::{
    collections::BTreeSet,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

pub(crate) const FOLDER: &str = "/etc/sealane";
/// The files that `sendmail` reads by default, and that `setup --msmtp` writes.
const OTHERS: [&str; 2] = ["/etc/aliases", "/etc/msmtprc"];
const CONFIGURATIONS: [&str; 4] = ["control-plane.yaml", "relay-node.yaml", "console.yaml", "sendmail.yaml"];
/// The folders whose files the operating system provides.
const SYSTEM: [&str; 7] = ["/usr/share", "/usr/lib", "/etc/ssl/certs", "/etc/resolv.conf", "/run", "/proc", "/sys"];
/// Maximum size of all files together, in bytes. They are part of one frame of the backup.
const MAX_BYTES: u64 = 12 << 20;
const MAX_FILES: usize = 10_000;

/// Reads [`FOLDER`], and the files elsewhere that its configurations name.
pub(super) fn collect(members: Vec<String>) -> anyhow::Result<v1::SavedMachine> {
    ensure!(
        Path::new(CONFIG).exists() && machine::is_root(),
        "--with-files: run this as root, on a machine with {CONFIG}"
    );
    let mut paths = BTreeSet::from(OTHERS.map(PathBuf::from));
    let mut folders = vec![PathBuf::from(FOLDER)];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
            let entry = entry?;
            // A link to a folder is not followed, because it may form a cycle.
            folders.extend(entry.file_type()?.is_dir().then(|| entry.path()));
            paths.insert(entry.path());
            ensure!(paths.len() <= MAX_FILES, "{FOLDER} has more than {MAX_FILES} files: move others' files away");
        }
    }
    for name in CONFIGURATIONS {
        add_named(&local_config::read(&Path::new(FOLDER).join(name)).unwrap_or_default(), &mut paths);
    }
    let is_unfinished = |path: &Path| path.extension().is_some_and(|end| end == "new" || end == "next");
    let mut files = Vec::new();
    let mut bytes = 0;
    for path in paths.iter().filter(|path| path.is_file() && !is_unfinished(path)) {
        let name = || path.display().to_string();
        let file = fs::metadata(path).with_context(name)?;
        bytes += file.len();
        ensure!(
            bytes <= MAX_BYTES,
            "{}: with it the files have more than {} MiB: move it away",
            name(),
            MAX_BYTES >> 20
        );
        files.push(v1::SavedFile {
            path: name(),
            content: fs::read(path).with_context(name)?.into(),
            mode: file.mode() & 0o777,
            user: machine::name_of("/etc/passwd", file.uid()).unwrap_or_default(),
            group: machine::name_of("/etc/group", file.gid()).unwrap_or_default(),
        });
    }
    Ok(v1::SavedMachine { files, members })
}

fn add_named(value: &Value, paths: &mut BTreeSet<PathBuf>) {
    match value {
        Value::String(path) if path.starts_with('/') && !SYSTEM.iter().any(|f| Path::new(path).starts_with(f)) => {
            paths.insert(path.into());
        }
        Value::Array(items) => items.iter().for_each(|item| add_named(item, paths)),
        Value::Object(fields) => fields.values().for_each(|field| add_named(field, paths)),
        _ => {}
    }
}
