//! Reads this machine's names, accounts and aliases.
use crate::{
    compose::{Site, Stamp},
    config::Config,
    envelope::{SpoolId, Uid, User},
};
use nix::fcntl::OFlag;
use sealane_postfix_import::alias_file;
use sealane_types::DomainName;
use std::{
    collections::BTreeSet,
    fs::{self, OpenOptions},
    io::{self, Read},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

/// Maximum size of the aliases file, and of each file that it includes, in bytes.
const MAX_ALIASES_BYTES: u64 = 4 << 20;
/// Timeout for looking up an account that is not in `/etc/passwd`.
const GETENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the name of this machine for EHLO. Blocks.
pub(crate) fn hostname() -> String {
    names().into_iter().next().unwrap_or_default()
}

/// Returns the names of this machine in lower case, its host name first.
fn names() -> Vec<String> {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    names_in(read("/proc/sys/kernel/hostname").trim(), &read("/etc/hosts"))
}

fn names_in(hostname: &str, hosts: &str) -> Vec<String> {
    // A line of hosts(5) may list web sites too. Only the host name with a domain is another name of the machine.
    let prefix = format!("{}.", hostname.to_ascii_lowercase());
    let lines = hosts
        .lines()
        .filter_map(|line| line.split('#').next())
        .filter(|line| line.split_whitespace().any(|name| name == hostname));
    let qualified = lines.flat_map(|line| line.split_whitespace().skip(1));
    let qualified = qualified.filter(|name| name.to_ascii_lowercase().starts_with(&prefix));
    let short = hostname.split_once('.').map(|(short, _)| short);
    let all = qualified.chain([hostname]).chain(short);
    all.chain(["localhost", "localhost.localdomain"])
        .filter_map(|name| Some(DomainName::parse(name).ok()?.as_str().to_owned()))
        .collect()
}

/// Returns the account with this id. One without a name, as is common in containers, is called `uid1234`.
pub(crate) async fn user(uid: Uid) -> User {
    let passwd = tokio::fs::read("/etc/passwd").await.unwrap_or_default();
    let name = match name_in(&passwd, uid) {
        Some(name) => Some(name),
        None => ask_name_service(uid).await,
    };
    let name = name.unwrap_or_else(|| format!("uid{}", uid.0));
    User { uid, name }
}

/// Finds an account of LDAP or systemd. As a process, the look-up can be ended when a directory hangs.
async fn ask_name_service(uid: Uid) -> Option<String> {
    let mut getent = tokio::process::Command::new("/usr/bin/getent");
    getent.args(["passwd", &uid.0.to_string()]);
    let output = getent.stdin(Stdio::null()).kill_on_drop(true).output();
    let output = tokio::time::timeout(GETENT_TIMEOUT, output).await.ok()?;
    name_in(&output.ok()?.stdout, uid)
}

fn name_in(passwd: &[u8], uid: Uid) -> Option<String> {
    String::from_utf8_lossy(passwd).lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(uid.0)).then(|| name.to_owned())
    })
}

/// Reads the aliases file, or a file that it includes.
///
/// The file must be readable by everybody. Otherwise whoever maintains an included list could make it a link to the
/// service's password, and read that in `mailq`.
pub(crate) fn read_aliases(path: &Path) -> io::Result<String> {
    // Opening a FIFO would otherwise wait for a writer.
    let file = OpenOptions::new().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)?;
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.mode() & 0o004 == 0 {
        return Err(io::Error::other("it is no file that everybody can read"));
    }
    if metadata.len() > MAX_ALIASES_BYTES {
        return Err(io::Error::other("it is larger than 4 MiB"));
    }
    let mut bytes = Vec::new();
    file.take(MAX_ALIASES_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).replace("\r\n", "\n").replace('\r', "\n"))
}

/// The `.forward` files of this machine. None is followed, because the service has no right to read home directories.
#[derive(Debug, Default)]
pub(crate) struct ForwardFiles {
    pub(crate) found: Vec<PathBuf>,
    /// The number of home directories into which this account cannot look.
    pub(crate) closed_homes: usize,
}

/// Searches the home directories for `.forward` and `.forward+extension`. Blocks.
pub(crate) fn forward_files() -> ForwardFiles {
    forward_files_in(Path::new("/etc/passwd"), Path::new("/home"))
}

/// The folders in `homes` count too, because the accounts of a directory service are not in `passwd`.
fn forward_files_in(passwd: &Path, homes: &Path) -> ForwardFiles {
    let passwd = String::from_utf8_lossy(&fs::read(passwd).unwrap_or_default()).into_owned();
    let listed = fs::read_dir(homes).into_iter().flatten().flatten().map(|entry| entry.path());
    let all = BTreeSet::from_iter(alias_file::accounts(&passwd).map(|(_, home)| PathBuf::from(home)).chain(listed));
    let mut files = ForwardFiles::default();
    for home in all {
        match fs::read_dir(home) {
            Ok(entries) => {
                let is_forward =
                    |entry: &fs::DirEntry| entry.file_name().to_string_lossy().split('+').next() == Some(".forward");
                files.found.extend(entries.flatten().filter(is_forward).map(|entry| entry.path()));
            }
            Err(error) => files.closed_homes += usize::from(error.kind() == io::ErrorKind::PermissionDenied),
        }
    }
    files
}

/// Returns the time and a new id.
pub(crate) fn stamp() -> Stamp {
    Stamp { id: SpoolId(rand::random()), time: jiff::Timestamp::now() }
}

/// Calls `compose` with this machine's present names and aliases. Blocks.
pub(crate) fn with_site<T>(config: &Config, compose: impl FnOnce(&Site<'_>) -> T) -> T {
    compose(&Site { config, names: &names(), read: &read_aliases })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn the_web_sites_in_the_hosts_file_are_not_names_of_the_machine() {
        let hosts = "127.0.1.1 web1.a.example web1 shop.example # web1.old\n10.0.0.1 web1.b.example\n";
        assert_eq!(names_in("web1", hosts).join(" "), "web1.a.example web1 localhost localhost.localdomain");
        assert_eq!(names_in("Web1.a.example", "")[..2], ["web1.a.example", "web1"]);
        assert_eq!(names_in("", "")[0], "localhost");
    }

    #[test]
    fn an_account_is_found_by_its_user_id() {
        let passwd = b"root:x:0:0::/:/bin/sh\nann:x:1000:33::/:\nwww-data:x:33:33::/:\n";
        assert_eq!(name_in(passwd, Uid(33)).unwrap(), "www-data");
        assert_eq!(name_in(passwd, Uid(7)), None);
    }

    #[test]
    fn a_forward_file_is_found_in_every_home() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        for file in ["root/.forward", "home/ann/.forward+lists", "home/bob/.forward.old"] {
            fs::create_dir_all(path(file).parent().unwrap()).unwrap();
            fs::write(path(file), "x").unwrap();
        }
        fs::write(path("passwd"), format!("root:x:0:0::{}:/bin/sh\n", path("root").display())).unwrap();
        let found = forward_files_in(&path("passwd"), &path("home")).found;
        assert_eq!(found, [path("home/ann/.forward+lists"), path("root/.forward")]);
    }

    #[test]
    fn only_a_regular_file_that_everybody_can_read_is_included() {
        let folder = tempfile::tempdir().unwrap();
        let list = folder.path().join("list");
        let fifo = folder.path().join("fifo");
        fs::write(&list, "# team\rann\r\n").unwrap();
        for (mode, is_read) in [(0o644, true), (0o640, false)] {
            fs::set_permissions(&list, fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(read_aliases(&list).ok().as_deref(), is_read.then_some("# team\nann\n"), "{mode:o}");
        }
        nix::unistd::mkfifo(&fifo, nix::sys::stat::Mode::all()).unwrap();
        assert!(read_aliases(&fifo).is_err());
    }
}
