//! Debian's Exim with a test configuration, as an independent mail server for interoperability
//! tests.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};
use tempfile::TempDir;

use crate::{ports, tls, tools};

/// The name and id of the user account that Debian's Exim binary requires.
const ACCOUNT: (&str, u32) = ("Debian-exim", 911);
/// Shell code that bind-mounts `passwd` and `group` files with that account, which this machine may
/// lack.
const INSIDE: &str = "mount --bind passwd /etc/passwd && mount --bind group /etc/group && exec \"$@\"";

/// A running Exim that accepts mail only over TLS and relays it. Dropping it stops the server.
#[derive(Debug)]
pub struct Exim {
    /// Its SMTP listener.
    pub address: SocketAddr,
    server: Child,
    folder: TempDir,
}

impl Exim {
    /// Starts one that sends everything to `relay_to`.
    ///
    /// # Errors
    /// When its package cannot be fetched, or it cannot be started.
    pub fn start(relay_to: SocketAddr) -> Result<Self> {
        let unpack = Path::new(env!("CARGO_MANIFEST_DIR")).join("../interop/exim/unpack");
        let program = tools::run(&mut Command::new(unpack))?.stdout;
        let folder = tempfile::Builder::new().prefix("exim-").tempdir()?;
        // Exim drops root and re-executes itself for each delivery, so it needs a copy that it can
        // reach.
        let copy = folder.path().join("exim4");
        fs::copy(String::from_utf8(program)?.trim(), &copy)?;
        let program = copy.display().to_string();
        let address = ports::free()?;
        let (certificate, key) = tls::self_signed_pem(&["exim.example".to_owned()])?;
        let (account, id) = ACCOUNT;
        let root = folder.path().display();
        let config = format!(
            "spool_directory = {root}/spool\nlog_file_path = {root}/spool/%slog\npid_file_path = {root}/spool/pid\n\
             primary_hostname = exim.example\nexim_path = {program}\nkeep_environment =\ntls_advertise_hosts = *\n\
             tls_certificate = {root}/tls.pem\nacl_smtp_rcpt = rcpt\n\
             begin acl\nrcpt:\n  accept encrypted = *\n  deny\n\
             begin routers\non:\n  driver = manualroute\n  route_list = * {}::{}\n  self = send\n  transport = on\n\
             begin transports\non:\n  driver = smtp\n  hosts_require_tls = *\n",
            relay_to.ip(),
            relay_to.port()
        );
        let passwd = format!("root:x:0:0::/:/bin/sh\n{account}:x:{id}:{id}::/:/usr/sbin/nologin\n");
        for (name, text) in [
            ("exim.conf", config),
            ("tls.pem", format!("{key}{certificate}")),
            ("passwd", passwd),
            ("group", format!("root:x:0:\nmail:x:8:\n{account}:x:{id}:\n")),
        ] {
            fs::write(folder.path().join(name), text)?;
        }
        fs::set_permissions(folder.path(), Permissions::from_mode(0o755))?;
        fs::create_dir(folder.path().join("spool"))?;
        for name in ["spool", "tls.pem"] {
            chown(folder.path().join(name), Some(id), Some(id))?;
        }
        let server = Command::new("unshare")
            .args(["--mount", "sh", "-c", INSIDE, "inside", &program, "-bdf", "-q5s"])
            .arg("-C")
            .arg(folder.path().join("exim.conf"))
            .args(["-oX", &format!("{}.{}", address.ip(), address.port())])
            .current_dir(folder.path())
            .stdin(Stdio::null())
            .spawn()
            .context("unshare")?;
        Ok(Self { address, server, folder })
    }

    /// Returns Exim's main log and panic log.
    #[must_use]
    pub fn log(&self) -> String {
        let logs = ["mainlog", "paniclog"].map(|name| self.folder.path().join("spool").join(name));
        logs.map(|log| fs::read_to_string(log).unwrap_or_default()).concat()
    }
}

impl Drop for Exim {
    fn drop(&mut self) {
        let _ended = self.server.kill();
        let _reaped = self.server.wait();
    }
}
