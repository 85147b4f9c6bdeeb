//! The sockets of the programs that Postfix talks to.
use crate::{config::Scope, report::Origin};
use std::net::IpAddr;

/// Returns the absolute path of a socket that a setting may name relative to the queue.
pub(super) fn path(scope: Scope<'_>, name: &str) -> String {
    let queue = scope.get("queue_directory").value;
    // A service in a chroot finds even an absolute path below the queue directory.
    let path = if name.starts_with('/') && !scope.is_chrooted() {
        name.to_owned()
    } else {
        format!("{queue}/{}", name.trim_start_matches('/'))
    };
    let step = if path.starts_with(&format!("{queue}/private/")) {
        format!(
            "Move the socket {path} to a folder that the account sealane-relay may \
                         enter, and change the imported path."
        )
    } else {
        format!("Let the account sealane-relay write to the socket {path}.")
    };
    scope.report.needs_step(&Origin::built_in("sockets"), &step);
    path
}

/// Returns the `url` of a hook for `unix:path` or `inet:host:port`, if that is on this machine.
pub(super) fn url(scope: Scope<'_>, address: &str) -> Option<String> {
    match address.split_once(':')? {
        ("unix" | "local", name) => Some(format!("unix:{}", path(scope, name))),
        ("inet", endpoint) => {
            let (host, port) = endpoint.rsplit_once(':')?;
            let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
            let is_loopback = host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback());
            (is_loopback && port.parse::<u16>().is_ok()).then(|| address.to_owned())
        }
        _ => None,
    }
}
