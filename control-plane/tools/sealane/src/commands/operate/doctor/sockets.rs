//! Checks the Unix sockets through which the policy's routes deliver on this machine.
use super::{Finding, warn};
use sealane_doctor::socket_paths;
use sealane_wire::v1;
use std::{fs, os::unix::fs::FileTypeExt, path::Path};

const SUBJECT: &str = "route";
/// The folders that the packaged systemd unit hides from the relay node.
const HIDDEN_FOLDERS: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];

pub(super) fn check(policy: &v1::PolicySet) -> Vec<Finding> {
    let paths = socket_paths(policy);
    paths.iter().filter_map(|path| socket(Path::new(path))).collect()
}

fn socket(path: &Path) -> Option<Finding> {
    let start = "start the LMTP server on this machine, or correct the path in the route";
    let (problem, help) = match fs::metadata(path) {
        Err(error) => (format!("cannot be examined: {error}"), start),
        Ok(file) if !file.file_type().is_socket() => ("is not a socket".to_owned(), start),
        Ok(_) if HIDDEN_FOLDERS.iter().any(|folder| path.starts_with(folder)) => {
            ("is in a folder that the systemd unit hides from the relay node".to_owned(), "put the socket below /run")
        }
        Ok(_) => return None,
    };
    Some(warn(SUBJECT, format!("{} {problem}", path.display()), help))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    #[test]
    fn a_socket_that_the_relay_node_cannot_use_gets_a_warning() {
        let folder = tempfile::tempdir_in("/var/tmp").unwrap();
        let path = folder.path().join("lmtp");
        let _listener = UnixListener::bind(&path).unwrap();
        assert!(socket(&path).unwrap().text.contains("systemd unit hides"));
        let missing = socket(&folder.path().join("none")).unwrap();
        assert!(missing.text.contains("none cannot be examined"));
        assert!(socket(folder.path()).unwrap().text.ends_with("is not a socket"));
    }
}
