//! Debian 13's OpenSMTPD in a chroot, as an independent mail server for interoperability tests.

use std::fs::{self, File, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::{ports, tls};

/// The exit code of `unpack` when the Debian mirror is unreachable.
const EXIT_UNAVAILABLE: i32 = 77;
/// Shell code that mounts private `etc`, `var` and `run` folders and starts the server, because all
/// tests share the chroot.
const INSIDE: &str = "mount --bind etc \"$1/etc\" && mount --bind var \"$1/var\" && mount --rbind /dev \"$1/dev\" \
                      && mount -t tmpfs none \"$1/run\" && exec chroot \"$1\" /usr/sbin/smtpd -d -v -f /etc/smtpd.conf";

/// A running OpenSMTPD that accepts mail only over TLS and relays it. Dropping it stops the server.
#[derive(Debug)]
pub struct OpenSmtpd {
    /// Its SMTP listener.
    pub address: SocketAddr,
    server: Child,
    folder: TempDir,
}

impl OpenSmtpd {
    /// Starts one that sends everything to `relay_to`. `None` where its packages cannot be fetched:
    /// standard error says why.
    ///
    /// # Errors
    /// When it cannot be unpacked or started.
    pub fn start(relay_to: SocketAddr) -> Result<Option<Self>> {
        let unpack = Path::new(env!("CARGO_MANIFEST_DIR")).join("../interop/debian-13/unpack");
        let unpacked = Command::new(unpack).arg("opensmtpd").stderr(Stdio::inherit()).output()?;
        if unpacked.status.code() == Some(EXIT_UNAVAILABLE) {
            return Ok(None);
        }
        ensure!(unpacked.status.success(), "debian-13/unpack failed");
        let root = String::from_utf8(unpacked.stdout)?;

        let folder = tempfile::Builder::new().prefix("opensmtpd-").tempdir()?;
        let workdir = folder.path();
        for name in ["etc/ssl/certs", "var/lib/opensmtpd/empty", "var/spool"] {
            fs::create_dir_all(workdir.join(name))?;
        }
        symlink("/run", workdir.join("var/run"))?;
        let address = ports::free()?;
        let (certificate, key) = tls::self_signed_pem(&["opensmtpd.example".to_owned()])?;
        let config = format!(
            "pki own cert \"/etc/cert.pem\"\npki own key \"/etc/key.pem\"\n\
             listen on {} port {} tls-require pki own hostname opensmtpd.example\n\
             action \"sink\" relay host smtp+tls://{relay_to} tls no-verify helo opensmtpd.example\n\
             match from any for any action \"sink\"\n",
            address.ip(),
            address.port()
        );
        let accounts = [("root", 0), ("opensmtpd", 911), ("opensmtpq", 912)];
        let passwd = accounts.map(|(name, id)| format!("{name}:x:{id}:{id}::/:/usr/sbin/nologin\n"));
        let group = accounts.map(|(name, id)| format!("{name}:x:{id}:\n"));
        for (name, text) in [
            ("smtpd.conf", &config),
            ("key.pem", &key),
            ("cert.pem", &certificate),
            // OpenSMTPD does not start without a CA bundle.
            ("ssl/certs/ca-certificates.crt", &certificate),
            ("passwd", &passwd.concat()),
            ("group", &group.concat()),
        ] {
            fs::write(workdir.join("etc").join(name), text)?;
        }
        // It refuses a key that others may read.
        fs::set_permissions(workdir.join("etc/key.pem"), Permissions::from_mode(0o600))?;
        let log = File::create(workdir.join("log"))?;
        let server = Command::new("unshare")
            .args(["--mount", "--pid", "--fork", "--kill-child"])
            .args(["sh", "-c", INSIDE, "inside", root.trim()])
            .current_dir(workdir)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .context("unshare")?;
        Ok(Some(Self { address, server, folder }))
    }

    /// Returns the server's log.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

impl Drop for OpenSmtpd {
    fn drop(&mut self) {
        let _ended = self.server.kill();
        let _reaped = self.server.wait();
    }
}
