//! A private instance of Debian's Postfix, as a peer in tests and as a baseline for benchmarks. It
//! requires TLS in both directions.

use std::fs::{self, Permissions};
use std::io::Write;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;

use crate::process::ProcessId;
use crate::{ports, tls, tools};

/// How long a killed master may take to end.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

const SERVICES: &str = "\
postlog unix-dgram n - n - 1 postlogd
pickup unix n - n 1 1 pickup
cleanup unix n - n - 0 cleanup
qmgr unix n - n 300 1 qmgr
tlsmgr unix - - n 1000? 1 tlsmgr
rewrite unix - - n - - trivial-rewrite
bounce unix - - n - 0 bounce
defer unix - - n - 0 bounce
trace unix - - n - 0 bounce
verify unix - - n - 1 verify
proxymap unix - - n - - proxymap
smtp unix - - n - - smtp
relay unix - - n - - smtp
error unix - - n - - error
retry unix - - n - - error
discard unix - - n - - discard
local unix - n n - - local
virtual unix - n n - - virtual
anvil unix - - n - 1 anvil
scache unix - - n - 1 scache
tlsproxy unix - - n - 0 tlsproxy
";

/// Returns `main` without the settings that `extra` has too, followed by `extra`. Postfix warns of
/// each repeated setting, and its `postlogd` blocks for good if it has too much to log to itself.
fn overridden(main: &str, extra: &str) -> String {
    let name = |line: &str| line.split_once('=').map(|(name, _)| name.trim_end().to_owned());
    let is_kept = |line: &&str| extra.lines().all(|other| name(other) != name(line));
    main.split_inclusive('\n').filter(is_kept).collect::<String>() + extra
}

/// A Postfix of this test's own; stopped when dropped.
#[derive(Debug)]
pub struct Postfix {
    config: PathBuf,
    folder: PathBuf,
    /// Its SMTP listener.
    pub address: SocketAddr,
}

impl Postfix {
    /// Starts one in `folder` that sends everything to `relay_to`; `extra` is added to its
    /// `main.cf`.
    ///
    /// # Errors
    /// When it is not installed or does not start; the error shows its log.
    pub fn start(folder: &Path, relay_to: SocketAddr, extra: &str) -> Result<Self> {
        Self::with_services(folder, relay_to, extra, "")
    }

    /// Like [`Self::start`], and also adds `services` to its `master.cf`.
    ///
    /// # Errors
    /// As for [`Self::start`].
    pub fn with_services(folder: &Path, relay_to: SocketAddr, extra: &str, services: &str) -> Result<Self> {
        let config = folder.join("etc");
        for name in ["etc", "queue", "data", "mail"] {
            fs::create_dir_all(folder.join(name))?;
        }
        // Postfix's daemons drop root, and must still be able to traverse the parent folders.
        let parents = folder.ancestors().take_while(|path| *path != Path::new("/tmp") && *path != Path::new("/"));
        for path in parents {
            fs::set_permissions(path, Permissions::from_mode(0o755))?;
        }
        tools::run(Command::new("chown").arg("postfix:").args([folder.join("data"), folder.join("mail")]))?;
        let id = String::from_utf8(tools::run(Command::new("id").args(["-u", "postfix"]))?.stdout)?.trim().to_owned();
        let (certificate, key) = tls::self_signed_pem(&["postfix.example".to_owned()])?;
        fs::write(config.join("tls.pem"), format!("{key}{certificate}"))?;
        let address = ports::free()?;
        let root = folder.display();
        let main = format!(
            "compatibility_level = 3.6\nqueue_directory = {root}/queue\ndata_directory = {root}/data\n\
             command_directory = /usr/sbin\ndaemon_directory = /usr/lib/postfix/sbin\n\
             shlib_directory = /usr/lib/postfix\nmail_owner = postfix\nsetgid_group = postdrop\n\
             myhostname = postfix.example\nmydestination =\ninet_interfaces = 127.0.0.1\ninet_protocols = ipv4\n\
             mynetworks = 127.0.0.0/8\nalias_maps =\nalias_database =\nmaillog_file = {root}/mail.log\n\
             maillog_file_prefixes = {root}\nrelayhost = [{}]:{}\nsmtp_tls_security_level = encrypt\n\
             smtp_tls_loglevel = 1\nsmtpd_tls_security_level = encrypt\nsmtpd_tls_loglevel = 1\n\
             smtpd_tls_received_header = yes\nsmtpd_tls_chain_files = {root}/etc/tls.pem\n\
             smtpd_relay_restrictions = permit_mynetworks, reject\nvirtual_mailbox_domains = postfix.example\n\
             virtual_mailbox_base = {root}/mail\nvirtual_mailbox_maps = static:inbox/\nvirtual_uid_maps = static:{id}\n\
             virtual_gid_maps = static:{id}\nminimal_backoff_time = 2s\nqueue_run_delay = 2s\n",
            relay_to.ip(),
            relay_to.port()
        );
        fs::write(config.join("main.cf"), overridden(&main, extra))?;
        fs::write(config.join("master.cf"), format!("{address} inet n - n - - smtpd\n{SERVICES}{services}"))?;
        let postfix = Self { config, folder: folder.to_owned(), address };
        postfix.start_again()?;
        Ok(postfix)
    }

    /// Restarts Postfix after [`Self::crash`].
    ///
    /// # Errors
    /// When it does not start; the error shows its log.
    pub fn start_again(&self) -> Result<()> {
        let started = tools::run(self.control().arg("start"));
        started.with_context(|| self.log()).map(|_| ())
    }

    /// SIGKILL to every process of it; returns when the master is gone, because Postfix refuses to
    /// start while the lock of an earlier master is held.
    ///
    /// # Errors
    /// When it does not run, or does not end.
    pub fn crash(&self, master: u32) -> Result<()> {
        let process = ProcessId::of(master).context("the master of Postfix does not run")?;
        // The master leads the process group of its daemons.
        signal::killpg(Pid::from_raw(i32::try_from(master)?), Signal::SIGKILL)?;
        ensure!(process.wait_gone(EXIT_TIMEOUT), "Postfix runs after SIGKILL");
        Ok(())
    }

    fn control(&self) -> Command {
        let program = tools::find("postfix").unwrap_or_else(|| PathBuf::from("postfix"));
        let mut command = Command::new(program);
        command.arg("-c").arg(&self.config).stdin(Stdio::null());
        command
    }

    /// Returns Postfix's log.
    #[must_use]
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.join("mail.log")).unwrap_or_default()
    }

    /// Hands a message to its `sendmail` command.
    ///
    /// # Errors
    /// When that fails.
    pub fn inject(&self, from: &str, to: &str, message: &str) -> Result<()> {
        let program = tools::find("sendmail").context("sendmail of Postfix")?;
        let mut child = Command::new(program)
            .arg("-C")
            .arg(&self.config)
            .args(["-i", "-f", from, to])
            .stdin(Stdio::piped())
            .spawn()?;
        child.stdin.take().context("stdin")?.write_all(message.as_bytes())?;
        ensure!(child.wait()?.success(), "sendmail");
        Ok(())
    }

    /// Returns the pid of Postfix's master process.
    ///
    /// # Errors
    /// When it does not run.
    pub fn master(&self) -> Result<u32> {
        let file = self.folder.join("queue/pid/master.pid");
        let text = fs::read_to_string(&file).with_context(|| file.display().to_string())?;
        text.trim().parse().context("pid of master")
    }

    /// Messages in its mailbox.
    #[must_use]
    pub fn inbox(&self) -> Vec<String> {
        let files = fs::read_dir(self.folder.join("mail/inbox/new")).into_iter().flatten().flatten();
        files
            .filter_map(|entry| fs::read(entry.path()).ok())
            .map(|o| String::from_utf8_lossy(&o).into_owned())
            .collect()
    }
}

impl Drop for Postfix {
    fn drop(&mut self) {
        let _stopped = self.control().arg("stop").output();
    }
}
