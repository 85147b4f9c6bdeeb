//! Debian's Dovecot as an authentication service, an LMTP server or a policy service.
use crate::pki::Authority;
use std::{
    fs::{self, Permissions},
    io::{self, BufRead, BufReader},
    net::TcpListener,
    os::unix::fs::PermissionsExt,
    process::{Child, Command, Stdio},
};

/// In all settings, DIR stands for the folder of the process.
const COMMON: &str = "
    base_dir = DIR/run
    state_dir = DIR/state
    log_path = /dev/stderr
    mail_location = maildir:DIR/mail/%n
    mail_uid = nobody
    mail_gid = nogroup
";

const AUTH: &str = "
    protocols = none
    ssl = no
    auth_failure_delay = 0
    passdb {
      driver = passwd-file
      args = DIR/users
    }
    passdb {
      driver = passwd-file
      args = DIR/%u
      username_filter = locked
    }
";

/// A look-up of the name `locked` fails, because its file cannot be read.
const AUTH_USERS: &str = "\
ann@clinic.example:{PLAIN}ann-pw
bob:{PLAIN}bob-pw::::::user=robert@clinic.example
gone:{PLAIN}gone-pw::::::nologin=y
near:{PLAIN}near-pw::::::allow_nets=192.0.2.0/24
";

const LMTP: &str = "
    protocols = lmtp
    listen = 127.0.0.1
    ssl_cert = <DIR/certificate.pem
    ssl_key = <DIR/key.pem
    mail_plugins = quota
    plugin {
      quota = maildir
    }
    passdb {
      driver = passwd-file
      args = DIR/users
    }
    userdb {
      driver = passwd-file
      args = DIR/users
    }
    service lmtp {
      inet_listener starttls {
        port = STARTTLS
      }
      inet_listener implicit {
        port = IMPLICIT
        ssl = yes
      }
    }
";

const LMTP_USERS: &str = "\
bob@dest.example:::::::
full@dest.example:::::::userdb_quota_rule=*:bytes=1
";

const QUOTA_STATUS: &str = "
    protocols = none
    ssl = no
    mail_plugins = quota
    passdb {
      driver = static
    }
    userdb {
      driver = passwd-file
      args = DIR/users
    }
    plugin {
      quota = maildir
      quota_rule = *:storage=100k
    }
    service quota-status {
      executable = quota-status -p postfix
      unix_listener quota-status {
      }
    }
";

/// A running Dovecot, which is stopped when this is dropped.
#[derive(Debug)]
pub struct Dovecot {
    process: Child,
    folder: tempfile::TempDir,
}

/// The TCP ports of the LMTP server on 127.0.0.1.
#[derive(Debug, Clone, Copy)]
pub struct LmtpPorts {
    pub starttls: u16,
    pub implicit_tls: u16,
}

impl Dovecot {
    /// Starts only the authentication service, on the socket `auth-client`.
    pub fn auth() -> Self {
        Self::start(AUTH, &[("users", AUTH_USERS, 0o644), ("locked", "", 0o000)])
    }

    /// Serves LMTP for `bob@dest.example`, and for `full@dest.example`, who is over quota. It
    /// listens on the socket `lmtp`, and on two ports with a certificate from `authority`.
    pub fn lmtp(authority: &Authority) -> (Self, LmtpPorts) {
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let [starttls, implicit_tls] = listeners.map(|free| free.local_addr().unwrap().port());
        let settings = LMTP.replace("STARTTLS", &starttls.to_string()).replace("IMPLICIT", &implicit_tls.to_string());
        let own = authority.issue(&["127.0.0.1"]);
        let files =
            [("users", LMTP_USERS, 0o644), ("certificate.pem", &own.certificate, 0o644), ("key.pem", &own.key, 0o644)];
        let ports = LmtpPorts { starttls, implicit_tls };
        (Self::start(&settings, &files), ports)
    }

    /// Serves Postfix's policy protocol on the socket `quota-status`, with further `settings`. Its only user,
    /// `kim@served.example`, has a mailbox of 100 KiB.
    pub fn quota_status(settings: &str) -> Self {
        Self::start(&format!("{QUOTA_STATUS}{settings}"), &[("users", "kim@served.example:::::::\n", 0o644)])
    }

    /// Writes `files` (name, text and mode), starts Dovecot, and blocks until it listens.
    fn start(settings: &str, files: &[(&str, &str, u32)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let set_mode = |name, mode| fs::set_permissions(path(name), Permissions::from_mode(mode));
        let config = format!("{COMMON}{settings}").replace("DIR", folder.path().to_str().unwrap());
        for &(name, text, mode) in files.iter().chain([&("config", config.as_str(), 0o644)]) {
            fs::write(path(name), text).unwrap();
            set_mode(name, mode).unwrap();
        }
        // Dovecot's processes run as several users.
        fs::create_dir(path("mail")).unwrap();
        set_mode("mail", 0o777).unwrap();
        set_mode(".", 0o755).unwrap();
        let mut command = Command::new("/usr/sbin/dovecot");
        command.args(["-F", "-c"]).arg(path("config"));
        let process = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
        let mut dovecot = Self { process: process.expect("Dovecot is installed: run make packages-test"), folder };
        // It logs its start once it listens, and closes the pipe if it cannot start.
        let mut log = BufReader::new(dovecot.process.stderr.take().unwrap());
        let mut text = String::new();
        while !text.contains("starting up") {
            assert_ne!(log.read_line(&mut text).unwrap(), 0, "{text}");
        }
        std::thread::spawn(move || io::copy(&mut log, &mut io::sink()));
        dovecot
    }

    /// Returns the path of one of its sockets, such as `auth-client`.
    pub fn socket(&self, name: &str) -> String {
        format!("{}/run/{name}", self.folder.path().display())
    }

    /// Returns the messages that were delivered to a user.
    pub fn mailbox(&self, user: &str) -> Vec<String> {
        let files = fs::read_dir(self.folder.path().join("mail").join(user).join("new")).unwrap();
        let read = |file: fs::DirEntry| fs::read_to_string(file.path()).unwrap();
        files.map(Result::unwrap).map(read).collect()
    }

    /// Returns a Directory document named `corp` that tries these sockets.
    pub fn document(&self, sockets: &[&str]) -> String {
        let url = |name: &&str| format!("unix:{}", self.socket(name));
        let urls: Vec<_> = sockets.iter().map(url).collect();
        format!("kind: Directory\nname: corp\nprotocol: dovecot\nurl: {urls:?}\ntimeout: 20s\n")
    }
}

impl Drop for Dovecot {
    fn drop(&mut self) {
        // After SIGTERM the master process also ends its children.
        let _ = Command::new("kill").arg(self.process.id().to_string()).status();
        let _ = self.process.wait();
    }
}
