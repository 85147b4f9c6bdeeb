//! Debian's milters and policy services, each on a Unix socket in a folder of its own.
use std::{
    fs::{self, File},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::Duration,
};
use tempfile::TempDir;
use tokio::{
    net::UnixStream,
    time::{Instant, interval},
};

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The text that our own ClamAV signature matches.
pub(super) const VIRUS: &str = "a harmless marker that only this test calls a virus";

/// A running process, which is killed when this is dropped.
pub(super) struct Daemon {
    socket: PathBuf,
    process: Child,
    _folder: TempDir,
}

/// Waits until something listens on `socket`, and returns whether it does in time.
pub(in crate::ingress::tests) async fn listens(socket: &Path) -> bool {
    let deadline = Instant::now() + START_TIMEOUT;
    let mut attempts = interval(Duration::from_millis(20));
    while attempts.tick().await < deadline {
        if UnixStream::connect(socket).await.is_ok() {
            return true;
        }
    }
    false
}

impl Daemon {
    /// Starts `command`. In it and in `config`, DIR stands for a new folder that holds `files`, and
    /// `config` under that name.
    async fn start(command: &str, config: &str, files: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut words = command.split(' ');
        let program = words.next().unwrap();
        let path = |name: &str| folder.path().join(name);
        let config = config.replace("DIR", folder.path().to_str().unwrap());
        for (name, text) in files.iter().chain([&("config", config.as_str())]) {
            fs::write(path(name), text).unwrap();
        }
        let log_path = path("log");
        let socket = path("socket");
        let log = File::create(&log_path).unwrap();
        let process = Command::new(Path::new("/usr/sbin").join(program))
            .args(words.map(|word| word.replace("DIR", folder.path().to_str().unwrap())))
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn();
        let daemon = Self {
            socket,
            process: process.expect("the program is installed: run make packages-test"),
            _folder: folder,
        };
        let is_ready = listens(&daemon.socket).await;
        assert!(is_ready, "{program}: {:?}", fs::read_to_string(log_path));
        daemon
    }

    /// Starts clamd with one signature, for [`VIRUS`].
    pub(super) async fn clamd() -> Self {
        let hex = data_encoding::HEXLOWER.encode(VIRUS.as_bytes());
        let signature = format!("Sealane.Test:0:*:{hex}\n");
        let config = "LocalSocket DIR/socket\nDatabaseDirectory DIR\nForeground yes\n";
        Self::start("clamd -c DIR/config", config, &[("test.ndb", &signature)]).await
    }

    /// Starts clamav-milter with the settings of Debian's package, and `more`.
    pub(super) async fn clamav_milter(clamd: &Self, more: &str) -> Self {
        let config = format!(
            "MilterSocket DIR/socket\nClamdSocket {}\nForeground yes\nTemporaryDirectory DIR\n\
             AddHeader Replace\n{more}\n",
            clamd.url()
        );
        Self::start("clamav-milter -c DIR/config", &config, &[]).await
    }

    /// Starts OpenDKIM. It signs for own.example with `key`, and verifies with the TXT record `record`.
    pub(super) async fn opendkim(key: &str, record: &str, dns: SocketAddr, more: &str) -> Self {
        let config = format!(
            "Socket local:DIR/socket\nBackground no\nDomain own.example\nSelector s\n\
             KeyFile DIR/key\nRequireSafeKeys no\nTestPublicKeys DIR/records\n\
             Nameservers {}@{}\n{more}\n",
            dns.ip(),
            dns.port()
        );
        let records = format!("s._domainkey.own.example {record}\n");
        Self::start("opendkim -x DIR/config", &config, &[("key", key), ("records", &records)]).await
    }

    /// Starts postgrey, which defers all recipients but bob.
    pub(super) async fn postgrey() -> Self {
        let command = "postgrey --unix=DIR/socket --dbdir=DIR --user=root --group=root \
            --hostname=relay.example --whitelist-clients=/dev/null --whitelist-recipients=DIR/config";
        Self::start(command, "bob@\n", &[]).await
    }

    pub(super) fn url(&self) -> String {
        format!("unix:{}", self.socket.display())
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
