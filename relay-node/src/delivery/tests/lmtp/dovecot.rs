//! A Dovecot process that serves LMTP for `bob@dest.example`, and for `full@dest.example`, who is
//! over quota.
use crate::delivery::tests::fake_server::Authority;
use std::{
    fs::{self, Permissions},
    io::{BufRead, BufReader},
    net::TcpListener,
    os::unix::fs::PermissionsExt,
    process::{Child, Command, Stdio},
};

const USERS: &str = "\
bob@dest.example:::::::
full@dest.example:::::::userdb_quota_rule=*:bytes=1
";

/// A running Dovecot, which is stopped when this is dropped.
pub(super) struct Dovecot {
    pub(super) starttls_port: u16,
    pub(super) implicit_tls_port: u16,
    process: Child,
    folder: tempfile::TempDir,
}

fn config(folder: &str, [starttls, implicit]: [u16; 2]) -> String {
    format!(
        "base_dir = {folder}/run
        state_dir = {folder}/state
        log_path = /dev/stderr
        protocols = lmtp
        listen = 127.0.0.1
        ssl_cert = <{folder}/certificate.pem
        ssl_key = <{folder}/key.pem
        mail_location = maildir:{folder}/mail/%n
        mail_uid = nobody
        mail_gid = nogroup
        mail_plugins = quota
        plugin {{
          quota = maildir
        }}
        passdb {{
          driver = passwd-file
          args = {folder}/users
        }}
        userdb {{
          driver = passwd-file
          args = {folder}/users
        }}
        service lmtp {{
          inet_listener starttls {{
            port = {starttls}
          }}
          inet_listener implicit {{
            port = {implicit}
            ssl = yes
          }}
        }}
        "
    )
}

impl Dovecot {
    /// Starts Dovecot with a certificate from `authority`, and blocks until it listens.
    pub(super) fn start(authority: &Authority) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let ports = listeners.map(|listener| listener.local_addr().unwrap().port());
        let (certificate, key) = authority.issue_pem("127.0.0.1");
        let config = config(folder.path().to_str().unwrap(), ports);
        for (name, text) in [
            ("dovecot.conf", config.as_str()),
            ("users", USERS),
            ("certificate.pem", &certificate),
            ("key.pem", &key),
        ] {
            fs::write(path(name), text).unwrap();
        }
        // Dovecot's processes run as several users.
        fs::create_dir(path("mail")).unwrap();
        for (name, mode) in [(".", 0o755), ("users", 0o644), ("mail", 0o777)] {
            fs::set_permissions(path(name), Permissions::from_mode(mode)).unwrap();
        }
        let mut command = Command::new("/usr/sbin/dovecot");
        command.args(["-F", "-c"]).arg(path("dovecot.conf"));
        let process = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
        let mut dovecot = Self {
            starttls_port: ports[0],
            implicit_tls_port: ports[1],
            process: process.expect("Dovecot is installed: run make packages-test"),
            folder,
        };
        // It logs its start once it listens, and closes the pipe if it cannot start.
        let mut log = BufReader::new(dovecot.process.stderr.take().unwrap());
        let mut text = String::new();
        while !text.contains("starting up") {
            assert_ne!(log.read_line(&mut text).unwrap(), 0, "{text}");
        }
        std::thread::spawn(move || std::io::copy(&mut log, &mut std::io::sink()));
        dovecot
    }

    pub(super) fn socket(&self) -> String {
        format!("{}/run/lmtp", self.folder.path().display())
    }

    pub(super) fn socket_route(&self) -> String {
        format!("route: {{ socket: {} }}", self.socket())
    }

    /// Returns the messages that were delivered to a user.
    pub(super) fn mailbox(&self, user: &str) -> Vec<String> {
        let files = fs::read_dir(self.folder.path().join("mail").join(user).join("new")).unwrap();
        let read = |file: fs::DirEntry| fs::read_to_string(file.path()).unwrap();
        files.map(Result::unwrap).map(read).collect()
    }
}

impl Drop for Dovecot {
    fn drop(&mut self) {
        // After SIGTERM the master process also ends its children.
        let _ = Command::new("kill")
            .arg(self.process.id().to_string())
            .status();
        let _ = self.process.wait();
    }
}
