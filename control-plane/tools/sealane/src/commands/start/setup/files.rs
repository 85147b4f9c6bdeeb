//! Writes the files of an installation idempotently, and never overwrites a file that setup did not
//! create.
use super::machine;
use crate::atomic_file::{self, Access};
use anyhow::{Context, bail};
use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, Permissions},
    io::ErrorKind,
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::{Path, PathBuf},
};

/// The manifest of all files that setup has written, one path per line.
const MANIFEST: &str = "/etc/sealane/written-by-setup";

/// The account that owns a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    Root,
    Control,
    Relay,
}

impl Owner {
    pub(crate) fn account(self) -> Option<&'static str> {
        match self {
            Self::Root => None,
            Self::Control => Some("sealane-control"),
            Self::Relay => Some("sealane-relay"),
        }
    }
}

/// The path, permissions and owner of a file to be written.
#[derive(Debug, Clone)]
pub(crate) struct Target {
    /// The path on the installed system, without the `--root` prefix.
    pub(crate) path: String,
    pub(crate) mode: u32,
    pub(crate) owner: Owner,
}

impl Target {
    /// Describes a world-readable file that root owns.
    pub(crate) fn open(path: impl Into<String>) -> Self {
        Self { path: path.into(), mode: 0o644, owner: Owner::Root }
    }
    /// Describes a file that only `owner` can read.
    pub(crate) fn secret(path: impl Into<String>, owner: Owner) -> Self {
        Self { path: path.into(), mode: 0o600, owner }
    }
}

/// The source of a part's contents, one text per file.
pub(crate) enum Contents {
    /// Fixed contents, which can be compared with existing files.
    Texts(Vec<String>),
    /// Contents with new keys or passwords, which are generated only if the files are written.
    Secret(Box<dyn FnOnce() -> anyhow::Result<Vec<String>>>),
}

/// A set of files that are written together, such as a certificate and its key.
pub(crate) struct FileSet {
    pub(crate) files: Vec<Target>,
    pub(crate) make: Contents,
    /// Whether this part overwrites differing files from an earlier run.
    pub(crate) replaces: bool,
}

impl FileSet {
    pub(crate) fn text(file: Target, text: String) -> Self {
        Self { files: vec![file], make: Contents::Texts(vec![text]), replaces: false }
    }
    pub(crate) fn secret(files: Vec<Target>, make: impl FnOnce() -> anyhow::Result<Vec<String>> + 'static) -> Self {
        Self { files, make: Contents::Secret(Box::new(make)), replaces: false }
    }
    pub(crate) fn replacing(self) -> Self {
        Self { replaces: true, ..self }
    }
}

/// What setup did with a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileOutcome {
    Written,
    /// The file already existed with the expected content, or holds a generated secret.
    Kept,
    /// The file already existed with other content, and was left unchanged.
    Differs,
}

impl FileOutcome {
    pub(crate) fn describe(self, dry_run: bool) -> &'static str {
        match self {
            Self::Written if dry_run => "would be written",
            Self::Written => "written",
            Self::Kept => "kept",
            Self::Differs => "kept, though it differs from these settings",
        }
    }
}

/// An installation root, and the manifest of the files that setup has written there.
#[derive(Debug)]
pub(crate) struct Files {
    root: PathBuf,
    ours: BTreeSet<String>,
}

impl Files {
    pub(crate) fn below(root: &Path) -> anyhow::Result<Self> {
        let mut files = Self { root: root.to_owned(), ours: BTreeSet::new() };
        let list = files.real(MANIFEST);
        if list.exists() {
            let text = fs::read_to_string(&list).with_context(|| format!("reading {}", list.display()))?;
            files.ours = text.lines().map(|l| l.trim().to_owned()).collect();
        }
        Ok(files)
    }

    /// Returns the actual location of `path` below the installation root.
    pub(crate) fn real(&self, path: &str) -> PathBuf {
        self.root.join(path.trim_start_matches('/'))
    }

    pub(crate) fn exists(&self, path: &str) -> bool {
        self.real(path).exists()
    }

    /// Returns whether setup has written this file, even if it is gone now.
    pub(crate) fn wrote(&self, path: &str) -> bool {
        self.ours.contains(path)
    }

    /// Writes the missing files. Fails without writing anything if a target exists that setup did
    /// not create.
    pub(crate) fn write(&mut self, parts: Vec<FileSet>, dry_run: bool) -> anyhow::Result<Vec<(String, FileOutcome)>> {
        self.refuse_foreign(&parts)?;
        let mut outcomes = Vec::new();
        for part in parts {
            let there = part.files.iter().all(|f| self.exists(&f.path));
            let mut outcome = FileOutcome::Written;
            if there {
                outcome = self.compare(&part)?;
            }
            if outcome == FileOutcome::Differs && part.replaces {
                outcome = FileOutcome::Written;
            }
            outcomes.extend(part.files.iter().map(|f| (f.path.clone(), outcome)));
            if outcome != FileOutcome::Written || dry_run {
                continue;
            }
            self.add_to_manifest(&part.files)?;
            let texts = match part.make {
                Contents::Texts(texts) => texts,
                Contents::Secret(make) => make()?,
            };
            for (file, text) in part.files.iter().zip(texts) {
                self.put(file, &text)?;
            }
        }
        Ok(outcomes)
    }

    /// Counts the complete sets of files in `folder` as ours, because they were copied back from a lost machine.
    pub(crate) fn adopt(&mut self, folder: &str, parts: &[FileSet]) {
        for part in parts {
            let is_there = |f: &Target| Path::new(&f.path).starts_with(folder) && self.exists(&f.path);
            if part.files.iter().all(is_there) {
                self.ours.extend(part.files.iter().map(|f| f.path.clone()));
            }
        }
    }

    /// Fails if any target file exists but is not in the manifest.
    pub(crate) fn refuse_foreign(&self, parts: &[FileSet]) -> anyhow::Result<()> {
        let all = parts.iter().flat_map(|part| &part.files);
        let foreign: Vec<String> = all
            .filter(|f| self.exists(&f.path) && !self.ours.contains(&f.path))
            .map(|f| format!("  {}", self.real(&f.path).display()))
            .collect();
        if foreign.is_empty() {
            return Ok(());
        }
        bail!(
            "nothing was written: these files exist, and setup did not make them:\n{}\n\
             Move them away, or go on by hand as docs/install.md says",
            foreign.join("\n")
        )
    }

    fn compare(&self, part: &FileSet) -> anyhow::Result<FileOutcome> {
        let Contents::Texts(texts) = &part.make else {
            return Ok(FileOutcome::Kept);
        };
        for (file, text) in part.files.iter().zip(texts) {
            let path = self.real(&file.path);
            let now = fs::read(&path).with_context(|| format!("reading {}", path.display()))?;
            if now != text.as_bytes() {
                return Ok(FileOutcome::Differs);
            }
        }
        Ok(FileOutcome::Kept)
    }

    /// Adds files to the manifest. This happens before they are written, so that a rerun after an
    /// interruption recognizes them.
    fn add_to_manifest(&mut self, new: &[Target]) -> anyhow::Result<()> {
        let paths = new.iter().map(|f| f.path.clone());
        self.ours.extend(paths.chain([MANIFEST.to_owned()]));
        let lines: Vec<&str> = self.ours.iter().map(String::as_str).collect();
        let text = format!("{}\n", lines.join("\n"));
        self.put(&Target::open(MANIFEST), &text)
    }

    /// Writes a file atomically, with its permissions and owner already set.
    fn put(&self, file: &Target, text: &str) -> anyhow::Result<()> {
        let path = self.real(&file.path);
        make_parent(&file.path, &path)?;
        atomic_file::write(&path, text.as_bytes(), Access { mode: file.mode, owner: ids(&self.root, file.owner) })
    }
}

/// Returns the ids of an account if it exists. In an image it may not, and the owner is then set at first boot.
fn ids(root: &Path, owner: Owner) -> (Option<u32>, Option<u32>) {
    owner.account().and_then(|name| machine::account(root, name)).unzip()
}

/// Creates the folder of the file `installed`, which is really at `path`.
pub(super) fn make_parent(installed: &str, path: &Path) -> anyhow::Result<()> {
    let folder = path.parent().context("a file without a folder")?;
    let mode = if installed.starts_with("/etc/sealane/pki/") { 0o700 } else { 0o755 };
    make_folder(folder, mode).with_context(|| folder.display().to_string())
}

/// Creates a directory with the permissions `mode`, and any missing parents with 0755.
fn make_folder(path: &Path, mode: u32) -> std::io::Result<()> {
    let make = |path: &Path, mode| match DirBuilder::new().mode(mode).create(path) {
        Err(e) if e.kind() == ErrorKind::AlreadyExists => Ok(()),
        // Set the mode explicitly, because the umask applies at creation.
        made => made.and_then(|()| fs::set_permissions(path, Permissions::from_mode(mode))),
    };
    let mut above: Vec<&Path> = path.ancestors().skip(1).collect();
    above.retain(|folder| !folder.exists());
    for folder in above.into_iter().rev() {
        make(folder, 0o755)?;
    }
    make(path, mode)
}

/// Creates the data directory, which only the control plane's account can access.
pub(crate) fn volume(path: &Path) -> anyhow::Result<()> {
    if path.exists() {
        return Ok(());
    }
    make_folder(path, 0o700).with_context(|| path.display().to_string())?;
    let (user, group) = ids(Path::new("/"), Owner::Control);
    Ok(std::os::unix::fs::chown(path, user, group)?)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn parts(setting: &str) -> Vec<FileSet> {
        vec![
            FileSet::text(Target::open("/etc/sealane/a.yaml"), setting.to_owned()),
            FileSet::secret(
                vec![Target::open("/etc/sealane/b.crt"), Target::secret("/etc/sealane/b.key", Owner::Root)],
                || Ok(vec!["public".into(), "secret".into()]),
            ),
        ]
    }

    fn outcomes(root: &Path, setting: &str) -> Vec<FileOutcome> {
        let done = Files::below(root).unwrap().write(parts(setting), false);
        done.unwrap().into_iter().map(|(_, outcome)| outcome).collect()
    }

    #[test]
    fn existing_files_are_kept_and_missing_ones_are_written() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(outcomes(root.path(), "one"), [FileOutcome::Written; 3]);
        let key = root.path().join("etc/sealane/b.key");
        assert_eq!(fs::metadata(&key).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(outcomes(root.path(), "one"), [FileOutcome::Kept; 3]);
        let after = outcomes(root.path(), "two");
        assert_eq!(after, [FileOutcome::Differs, FileOutcome::Kept, FileOutcome::Kept]);
        let yaml = root.path().join("etc/sealane/a.yaml");
        assert_eq!(fs::read_to_string(&yaml).unwrap(), "one");
        fs::remove_file(&yaml).unwrap();
        let after = outcomes(root.path(), "two");
        assert_eq!(after, [FileOutcome::Written, FileOutcome::Kept, FileOutcome::Kept]);
    }

    #[test]
    fn foreign_files_are_named_and_nothing_is_written() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("etc/sealane");
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("b.key"), "mine").unwrap();
        let refused = Files::below(root.path()).unwrap().write(parts("x"), false);
        let error_text = refused.unwrap_err().to_string();
        assert!(error_text.contains("etc/sealane/b.key"), "{error_text}");
        assert!(!folder.join("a.yaml").exists());
        assert_eq!(fs::read_to_string(folder.join("b.key")).unwrap(), "mine");
    }

    #[test]
    fn only_the_last_folder_is_private() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("var/lib/sealane");
        make_folder(&folder, 0o700).unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&folder), 0o700);
        assert_eq!(mode(&root.path().join("var/lib")), 0o755);
        assert_eq!(mode(&root.path().join("var")), 0o755);
    }

    #[test]
    fn a_dry_run_writes_nothing() {
        let root = tempfile::tempdir().unwrap();
        let mut files = Files::below(root.path()).unwrap();
        assert_eq!(files.write(parts("x"), true).unwrap().len(), 3);
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
    }
}
