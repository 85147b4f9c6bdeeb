//! Replaces a file so that neither a reader nor a crash sees half of it.
use anyhow::Context;
use std::{
    fs::{self, File, OpenOptions, Permissions},
    io::Write,
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown},
    path::{Path, PathBuf},
};

/// Who may read a file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Access {
    pub(crate) mode: u32,
    /// The ids of the user and the group. `None` is that of this process.
    pub(crate) owner: (Option<u32>, Option<u32>),
}

impl Access {
    pub(crate) const PRIVATE: Self = Self { mode: 0o600, owner: (None, None) };

    pub(crate) fn of(path: &Path) -> anyhow::Result<Self> {
        let file = fs::metadata(path).with_context(|| path.display().to_string())?;
        Ok(Self { mode: file.mode() & 0o777, owner: (Some(file.uid()), Some(file.gid())) })
    }
}

/// Returns `path` with one more extension.
pub(crate) fn beside(path: &Path, extension: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{extension}"));
    name.into()
}

pub(crate) fn write(path: &Path, content: &[u8], access: Access) -> anyhow::Result<()> {
    let temporary = beside(path, "new");
    let written = || {
        if temporary.exists() {
            fs::remove_file(&temporary)?;
        }
        let mut out = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
        out.write_all(content)?;
        fchown(&out, access.owner.0, access.owner.1)?;
        out.set_permissions(Permissions::from_mode(access.mode))?;
        out.sync_all()?;
        rename(&temporary, path)
    };
    written().with_context(|| format!("writing {}", path.display()))
}

/// Replaces the content of an existing file, or of the one that a link leads to.
pub(crate) fn rewrite(path: &Path, content: &[u8]) -> anyhow::Result<()> {
    let access = Access::of(path)?;
    write(&path.canonicalize()?, content, access)
}

/// Renames a file within its folder, durably.
pub(crate) fn rename(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::rename(from, to)?;
    File::open(std::path::absolute(to)?.parent().unwrap_or(Path::new("/")))?.sync_all()
}
