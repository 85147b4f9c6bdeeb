//! Finds the files that a Postfix configuration names, also in a copy from another machine.
use crate::input;
use anyhow::Context;
use std::path::{Component, Path, PathBuf};

/// Maximum size of one file.
const MAX_FILE_BYTES: usize = 64 << 20;
/// Where a configuration that is in use lives.
const SYSTEM_DIRECTORIES: [&str; 2] = ["/etc", "/usr/local/etc"];
/// The name under which the translation sees a directory whose real one it would split or expand.
const PLACEHOLDER: &str = "/config_directory";
/// The directory that a copy was probably made of.
const ORIGINALS: [&str; 2] = ["/etc/postfix", "/usr/local/etc/postfix"];

#[derive(Debug)]
pub(super) struct PostfixFiles {
    directory: PathBuf,
    /// The directory that stands for `/`. `None` for a copy of only the configuration directory.
    root: Option<PathBuf>,
    /// Whether `directory` stands for the `ORIGINALS`, instead of having its own place in a system.
    is_copy: bool,
}

impl PostfixFiles {
    pub(super) fn new(given: &Path, root: Option<PathBuf>) -> anyhow::Result<Self> {
        let given = match given.parent() {
            Some(parent) if given.ends_with("main.cf") => Path::new(".").join(parent),
            _ => given.to_owned(),
        };
        let directory = given.canonicalize().or_else(|_| std::path::absolute(&given));
        let directory = directory.with_context(|| given.display().to_string())?;
        let is_live = SYSTEM_DIRECTORIES.iter().any(|d| directory.starts_with(d));
        let root = root.or_else(|| is_live.then(|| PathBuf::from("/")));
        // Below the root's /etc it may be a second instance, which shares files with the first.
        let real_root = root.as_ref().and_then(|root| root.canonicalize().ok());
        let below = real_root.and_then(|root| directory.strip_prefix(root).ok());
        let place = Path::new("/").join(below.unwrap_or(directory.as_path()));
        let is_copy = !is_live && !SYSTEM_DIRECTORIES.iter().any(|d| place.starts_with(d));
        Ok(Self { directory, root, is_copy })
    }

    /// Returns the value of `$config_directory`.
    pub(super) fn directory(&self) -> String {
        let text = self.directory.display().to_string();
        if text.contains([' ', ',', '$', '{']) { PLACEHOLDER.to_owned() } else { text }
    }

    pub(super) fn read(&self, name: &str) -> Result<Vec<u8>, String> {
        let path = self.locate(Path::new(name)).ok_or_else(|| {
            format!("{name} is outside the copied directory: give --root, or --root / for this machine")
        })?;
        // Opening a FIFO or a device could block for ever.
        if path.metadata().is_ok_and(|file| !file.is_file()) {
            return Err(format!("{} is not a regular file", path.display()));
        }
        input::read(&path, MAX_FILE_BYTES).map_err(|error| format!("{error:#}"))
    }

    fn locate(&self, path: &Path) -> Option<PathBuf> {
        let climbs = path.components().any(|part| part == Component::ParentDir);
        if climbs && self.root.as_deref() != Some(Path::new("/")) {
            return None;
        }
        if let Ok(inside) = path.strip_prefix(self.directory()) {
            return Some(self.directory.join(inside));
        }
        let inside = ORIGINALS.iter().find_map(|d| path.strip_prefix(d).ok());
        if let Some(inside) = inside.filter(|_| self.is_copy) {
            return Some(self.directory.join(inside));
        }
        match (&self.root, path.strip_prefix("/")) {
            (_, Err(_)) => Some(self.directory.join(path)),
            (Some(root), Ok(below)) => Some(root.join(below)),
            (None, Ok(_)) => None,
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_never_mixed_with_the_files_of_this_machine() {
        for (directory, root, name, expected) in [
            ("/etc/mta", None, "/etc/aliases", Some("/etc/aliases")),
            ("/etc/mta", None, "/etc/postfix/a", Some("/etc/postfix/a")),
            ("/copy", None, "/etc/postfix/maps/a", Some("/copy/maps/a")),
            ("/copy", None, "/copy/a", Some("/copy/a")),
            ("/copy", None, "/etc/aliases", None),
            ("/copy", None, "/etc/postfix/../aliases", None),
            ("/copy", Some("/"), "/etc/postfix/a", Some("/copy/a")),
            ("/copy", Some("/"), "/etc/aliases", Some("/etc/aliases")),
            ("/old/etc/postfix", Some("/old"), "/etc/aliases", Some("/old/etc/aliases")),
        ] {
            let files = PostfixFiles::new(Path::new(directory), root.map(PathBuf::from)).unwrap();
            assert_eq!(files.locate(Path::new(name)), expected.map(PathBuf::from), "{name}");
        }
    }

    #[test]
    fn the_directory_may_be_named_by_its_main_cf_and_may_contain_spaces() {
        let files = PostfixFiles::new(Path::new("/my copy/main.cf"), None).unwrap();
        let main = format!("{}/main.cf", files.directory());
        assert_eq!(files.locate(Path::new(&main)), Some("/my copy/main.cf".into()));
    }
}
