//! SeaweedFS on loopback, as a real S3 server with TLS. Tests look into it with curl.

mod proxy;

pub use proxy::{Fault, Proxy};

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tempfile::TempDir;

use crate::pebble::curl;
use crate::process::Running;
use crate::{ports, tls, tools, wait};

/// The bucket that exists from the start.
pub const BUCKET: &str = "backups";
/// An access key that may write objects, but neither read nor list them.
pub const WRITE_ONLY_KEY: &str = "writer";
const ACCESS_KEY: &str = "admin";
/// The secret of both access keys.
const SECRET_KEY: &str = "secret";
/// The exit code of `tests/interop/seaweedfs` when it has no way to install the server.
const EXIT_UNAVAILABLE: i32 = 77;
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// A running server. Dropping it stops the server.
#[derive(Debug)]
pub struct S3Server {
    /// Its HTTPS listener.
    pub address: SocketAddr,
    process: Running,
    /// The sockets that SeaweedFS always creates in /tmp.
    sockets: Vec<PathBuf>,
    folder: TempDir,
}

impl S3Server {
    /// Starts a server. Returns `None` where it cannot be installed: standard error says why.
    ///
    /// # Errors
    /// When it does not answer in time.
    pub async fn start() -> Result<Option<Self>> {
        let install = Path::new(env!("CARGO_MANIFEST_DIR")).join("../interop/seaweedfs");
        let installed = Command::new(install).stderr(Stdio::inherit()).output()?;
        if installed.status.code() == Some(EXIT_UNAVAILABLE) {
            return Ok(None);
        }
        ensure!(installed.status.success(), "tests/interop/seaweedfs failed");
        let server = Self::spawn(String::from_utf8(installed.stdout)?.trim())?;
        let create = || async { server.request("", &["-X", "PUT"]) };
        let log = || fs::read_to_string(server.folder.path().join("log")).unwrap_or_default();
        let created = wait::until("a bucket in SeaweedFS", START_TIMEOUT, create).await;
        created.with_context(log)?;
        Ok(Some(server))
    }

    fn spawn(program: &str) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("seaweedfs-").tempdir()?;
        let address = ports::free()?;
        let (certificate, key) = tls::self_signed_pem(&[address.ip().to_string()])?;
        let identity = |name: &str, actions: &[&str]| {
            let credentials = [json!({ "accessKey": name, "secretKey": SECRET_KEY })];
            json!({ "name": name, "credentials": credentials, "actions": actions })
        };
        let admin = identity(ACCESS_KEY, &["Admin", "Read", "Write", "List"]);
        let config = json!({ "identities": [admin, identity(WRITE_ONLY_KEY, &["Write"])] });
        fs::write(folder.path().join("tls.crt"), certificate)?;
        fs::write(folder.path().join("tls.key"), key)?;
        fs::write(folder.path().join("s3.json"), config.to_string())?;

        let mut command = Command::new(program);
        command.args(["-logtostderr", "server", "-dir=.", "-ip=127.0.0.1"]);
        command.args(["-master.telemetry=false", "-master.peers=none"]);
        command.args(["-master.volumeSizeLimitMB=256", "-volume.max=32"]);
        command.args(["-volume.minFreeSpace=0", "-filer.localSocket=filer.sock"]);
        command.args(["-s3", "-s3.config=s3.json", "-s3.localSocket=s3.sock"]);
        command.args(["-s3.cert.file=tls.crt", "-s3.key.file=tls.key"]);
        command.arg("-s3.port.iceberg=0");
        command.arg(format!("-s3.port={}", address.port()));
        for part in ["master", "volume", "filer"] {
            command.arg(format!("-{part}.port={}", ports::free()?.port()));
        }
        let mut sockets = Vec::new();
        for part in ["master", "volume", "filer", "s3"] {
            let port = ports::free()?.port();
            command.arg(format!("-{part}.port.grpc={port}"));
            sockets.push(format!("/tmp/seaweedfs-{part}-grpc-{port}.sock").into());
        }
        command.env_clear().env("HOME", folder.path());
        command.current_dir(folder.path()).stdin(Stdio::null());
        command.stderr(File::create(folder.path().join("log"))?);
        Ok(Self { address, process: Running::new(command.spawn()?), sockets, folder })
    }

    /// Sets the `AWS_*` variables of `command` for this server, which it reaches at `address`.
    pub fn configure(&self, command: &mut Command, address: SocketAddr) {
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"AWS_") {
                command.env_remove(name);
            }
        }
        command
            .env("AWS_ENDPOINT_URL", format!("https://{address}"))
            .env("AWS_CA_BUNDLE", self.folder.path().join("tls.crt"))
            .env("AWS_ACCESS_KEY_ID", ACCESS_KEY)
            .env("AWS_SECRET_ACCESS_KEY", SECRET_KEY);
    }

    /// Sends a signed request for [`BUCKET`] followed by `target`, and returns the response's body.
    fn request(&self, target: &str, options: &[&str]) -> Result<Vec<u8>> {
        let mut curl = curl(&self.folder.path().join("tls.crt"));
        curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user"]);
        curl.arg(format!("{ACCESS_KEY}:{SECRET_KEY}"));
        curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        curl.arg(format!("https://{}/{BUCKET}{target}", self.address));
        Ok(tools::run(curl.args(options))?.stdout)
    }

    /// Returns an object. `key` is percent-encoded.
    pub fn get(&self, key: &str) -> Result<Vec<u8>> {
        self.request(&format!("/{key}"), &[])
    }

    /// Stores an object. `key` is percent-encoded.
    pub fn put(&self, key: &str, content: &str) -> Result<()> {
        let options = ["-X", "PUT", "--data-raw", content];
        self.request(&format!("/{key}"), &options).map(drop)
    }

    /// Returns the keys of all objects, sorted.
    pub fn objects(&self) -> Result<Vec<String>> {
        self.keys("?list-type=2")
    }

    /// Returns the keys of the uploads that are neither complete nor aborted.
    pub fn uploads(&self) -> Result<Vec<String>> {
        self.keys("?uploads=")
    }

    fn keys(&self, query: &str) -> Result<Vec<String>> {
        let listing = String::from_utf8(self.request(query, &[])?)?;
        let elements = listing.split("<Key>").skip(1);
        let keys = elements.filter_map(|rest| Some(rest.split_once('<')?.0.to_owned()));
        let mut keys: Vec<String> = keys.collect();
        keys.sort();
        Ok(keys)
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        self.process.kill_and_reap();
        for socket in &self.sockets {
            let _absent = fs::remove_file(socket);
        }
    }
}
