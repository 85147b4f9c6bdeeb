//! Limits the CPU time or the memory of processes, so that one machine can stand for slow or small ones.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// The CPU time that a limited process gets in each period, in microseconds.
const QUOTA: u32 = 2_000;
/// The period, in microseconds. It is short, because a throttled process stops until it ends.
const PERIOD: u32 = 20_000;
/// The quota, in cores.
pub(crate) const CORES: f64 = QUOTA as f64 / PERIOD as f64;
/// The start of a cgroup's name, which the pid of its process follows.
const PREFIX: &str = "sealane-bench-";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Version {
    V1,
    V2,
}

/// A cgroup with a limit. Dropping it removes it, so its processes must have ended by then.
#[derive(Debug)]
pub(crate) struct Cgroup {
    folder: PathBuf,
    version: Version,
    /// The cgroup of this process in the same hierarchy.
    own: PathBuf,
}

impl Cgroup {
    /// Checks that this user can create a cgroup with a CPU quota.
    ///
    /// # Errors
    /// Says what is needed, and which step failed.
    pub(crate) fn probe() -> Result<()> {
        Self::with_cpu_quota(std::process::id()).map(drop).context(
            "cannot create a CPU cgroup, which needs root and a writable cgroup file system \
             with the controller `cpu` enabled",
        )
    }

    /// Moves all threads of a process into a new cgroup with a quota of [`CORES`].
    ///
    /// # Errors
    /// When the cgroup cannot be created, or the process has ended.
    pub(crate) fn limit(pid: u32) -> Result<Self> {
        let cgroup = Self::with_cpu_quota(pid)?;
        cgroup.write("cgroup.procs", &pid.to_string())?;
        Ok(cgroup)
    }

    /// Creates a cgroup whose processes may have `bytes` of memory together, with their page cache, and no swap.
    ///
    /// # Errors
    /// When the cgroup cannot be created.
    pub(crate) fn with_memory_limit(bytes: u64) -> Result<Self> {
        let cgroup = Self::create("memory", std::process::id()).context("a limit on memory needs root")?;
        let (limit, swap) = match cgroup.version {
            Version::V1 => ("memory.limit_in_bytes", "memory.swappiness"),
            Version::V2 => ("memory.max", "memory.swap.max"),
        };
        cgroup.write(limit, &bytes.to_string())?;
        cgroup.write(swap, "0")?;
        Ok(cgroup)
    }

    /// Runs `start` with this process inside the cgroup. The processes that it starts stay there.
    ///
    /// # Errors
    /// When this process cannot be moved.
    pub(crate) fn visit<T>(&self, start: impl FnOnce() -> T) -> Result<T> {
        let pid = std::process::id().to_string();
        fs::write(self.processes(), &pid)?;
        let started = start();
        fs::write(self.own.join("cgroup.procs"), pid)?;
        Ok(started)
    }

    /// Returns the file to which a process writes its pid to enter the cgroup.
    pub(crate) fn processes(&self) -> PathBuf {
        self.folder.join("cgroup.procs")
    }

    fn create(controller: &str, pid: u32) -> Result<Self> {
        let mounts = fs::read_to_string("/proc/self/mounts")?;
        let (root, version) = hierarchy(&mounts, controller).context("no such file system is mounted")?;
        let cgroups = fs::read_to_string("/proc/self/cgroup")?;
        let own = root.join(own_path(&cgroups, controller, version).context("this process is in no such cgroup")?);
        // Version 2 allows no controlled children below a cgroup that has processes, such as ours.
        let parent = if version == Version::V1 { &own } else { root };
        remove_stale(parent);
        let folder = parent.join(format!("{PREFIX}{pid}"));
        fs::create_dir(&folder).with_context(|| format!("creating {}", folder.display()))?;
        Ok(Self { folder, version, own })
    }

    fn with_cpu_quota(pid: u32) -> Result<Self> {
        let cgroup = Self::create("cpu", pid)?;
        match cgroup.version {
            Version::V1 => {
                cgroup.write("cpu.cfs_period_us", &PERIOD.to_string())?;
                cgroup.write("cpu.cfs_quota_us", &QUOTA.to_string())?;
            }
            Version::V2 => cgroup.write("cpu.max", &format!("{QUOTA} {PERIOD}"))?,
        }
        Ok(cgroup)
    }

    fn write(&self, name: &str, value: &str) -> Result<()> {
        let file = self.folder.join(name);
        fs::write(&file, value).with_context(|| format!("writing {}", file.display()))
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _left_to_the_next_run = fs::remove_dir(&self.folder);
    }
}

/// Returns the mount point of the hierarchy with a controller. Version 2 has that controller
/// only if no hierarchy of version 1 has it.
fn hierarchy<'a>(mounts: &'a str, controller: &str) -> Option<(&'a Path, Version)> {
    let mut unified = None;
    for line in mounts.lines() {
        let fields: Vec<&str> = line.split(' ').collect();
        match fields[..] {
            [_, path, "cgroup", options, ..] if options.split(',').any(|o| o == controller) => {
                return Some((Path::new(path), Version::V1));
            }
            [_, path, "cgroup2", ..] => unified = unified.or(Some(path)),
            _ => {}
        }
    }
    unified.map(|path| (Path::new(path), Version::V2))
}

/// Returns the path of a process within a hierarchy, from its file `cgroup` in `/proc`.
fn own_path<'a>(cgroups: &'a str, controller: &str, version: Version) -> Option<&'a str> {
    let wanted = if version == Version::V1 { controller } else { "" };
    cgroups.lines().find_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
        controllers.split(',').any(|listed| listed == wanted).then_some(path)
    })
}

/// Removes the empty cgroups that an interrupted benchmark has left.
fn remove_stale(root: &Path) {
    for entry in fs::read_dir(root).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let pid = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        if pid.is_some_and(|pid| !Path::new("/proc").join(pid).exists()) {
            let _in_use = fs::remove_dir(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hierarchy_with_the_cpu_controller_is_chosen() {
        let other = "cgroup /cg/cpuset cgroup rw,cpuset 0 0\n";
        assert_eq!(hierarchy(other, "cpu"), None);
        let unified = format!("{other}cgroup2 /cg/all cgroup2 rw 0 0\n");
        assert_eq!(hierarchy(&unified, "cpu"), Some((Path::new("/cg/all"), Version::V2)));
        let hybrid = format!("{unified}cgroup /cg/cpu cgroup rw,cpu,cpuacct 0 0\n");
        assert_eq!(hierarchy(&hybrid, "cpu"), Some((Path::new("/cg/cpu"), Version::V1)));
    }
}
