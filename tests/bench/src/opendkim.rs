//! A private instance of Debian's OpenDKIM, which signs or verifies as a milter of Postfix.

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use anyhow::{Context, Result};
use sealane_tests::process::{Lifetime, Running, Spec};
use sealane_tests::{tools, wait};
use tempfile::TempDir;
use tokio::net::UnixStream;

use crate::dkim::{DOMAIN, Key, SELECTOR};

/// The name of the program, and of its process in the report.
pub(crate) const NAME: &str = "opendkim";
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A running OpenDKIM, which logs nothing about messages. Dropping it stops the process.
#[derive(Debug)]
pub(crate) struct OpenDkim {
    process: Running,
    folder: TempDir,
}

impl OpenDkim {
    /// Starts one that signs the mail of clients on loopback, with the canonicalization of Debian's
    /// configuration. It verifies nothing, and so makes no DNS query.
    ///
    /// # Errors
    /// When it is not installed or does not start.
    pub(crate) async fn signing(key: &Key) -> Result<Self> {
        // OpenDKIM would refuse a key below a folder in which everybody may write, such as /tmp.
        let settings = format!(
            "Mode s\nDomain {DOMAIN}\nSelector {SELECTOR}\nKeyFile {}\nRequireSafeKeys no\n\
             Canonicalization relaxed/simple\nOversignHeaders From\n",
            key.file().display()
        );
        Self::start(&settings).await
    }

    /// Starts one that verifies all mail, and asks only `name_server` for keys.
    ///
    /// # Errors
    /// When it is not installed or does not start.
    pub(crate) async fn verifying(name_server: SocketAddr) -> Result<Self> {
        // Its own cache of keys is off by default, and is faster than that of its resolver.
        let ip = name_server.ip();
        let port = name_server.port();
        let settings = format!("Mode v\nNameservers {ip}@{port}\nQueryCache yes\n");
        Self::start(&settings).await
    }

    async fn start(settings: &str) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let [config, socket, log] = ["config", "socket", "log"].map(|name| folder.path().join(name));
        // Postfix connects to the socket as another user.
        fs::set_permissions(folder.path(), Permissions::from_mode(0o755))?;
        let basics = format!("Background no\nSocket local:{}\nUMask 000\n", socket.display());
        fs::write(&config, basics + settings)?;
        let spec = Spec {
            name: NAME.to_owned(),
            program: tools::find(NAME).context("opendkim: `make bench` installs it")?,
            args: vec!["-x".to_owned(), config.display().to_string()],
            namespace: None,
            environment: Vec::new(),
            folder: folder.path().to_owned(),
            log,
        };
        let process = Running::new(spec.spawn(Lifetime::WithParent)?);
        wait::until("the socket of OpenDKIM", START_TIMEOUT, || async {
            Ok(UnixStream::connect(&socket).await.map(drop)?)
        })
        .await
        .with_context(|| fs::read_to_string(&spec.log).unwrap_or_default())?;
        Ok(Self { process, folder })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.pid()
    }

    /// Returns the line of Postfix's `main.cf` that passes all mail through this milter.
    pub(crate) fn postfix_setting(&self) -> String {
        let socket = self.folder.path().join("socket");
        format!("smtpd_milters = unix:{}\n", socket.display())
    }
}
