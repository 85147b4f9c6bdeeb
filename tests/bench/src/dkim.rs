//! The DKIM key of the sender's domain. dkimpy signs and verifies with it, so that neither system
//! under test checks its own work.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use data_encoding::BASE64;
use sealane_tests::tools;
use tempfile::TempDir;

/// The domain of the benchmark's sender, in the envelope and in the From field.
pub(crate) const DOMAIN: &str = "client.example";
pub(crate) const SELECTOR: &str = "bench";
/// The longest string in a TXT record, in bytes (RFC 1035 section 3.3).
const MAX_STRING: usize = 255;

/// A Python script that signs files in place. Its arguments are the key file, the selector, the
/// domain, and the files.
const SIGN: &str = r"
import sys, pathlib, dkim
key, selector, domain, *files = sys.argv[1:]
key = pathlib.Path(key).read_bytes()
relaxed = (b'relaxed', b'relaxed')
for file in map(pathlib.Path, files):
    message = file.read_bytes()
    field = dkim.sign(message, selector.encode(), domain.encode(), key, canonicalize=relaxed)
    file.write_bytes(field + message)
";

/// A Python script that fails unless each file's signature verifies. Its arguments are the key's
/// TXT record and the files.
const VERIFY: &str = r"
import sys, pathlib, dkim
record, *files = sys.argv[1:]
for file in map(pathlib.Path, files):
    message = file.read_bytes()
    if not dkim.verify(message, dnsfunc=lambda name, timeout=5: record.encode()):
        sys.exit(message.partition(b'\r\n\r\n')[0].decode())
";

/// A fresh RSA key of 2048 bits.
#[derive(Debug)]
pub(crate) struct Key {
    folder: TempDir,
    /// The value of its TXT record.
    record: String,
}

impl Key {
    /// Generates a key in a temporary folder.
    ///
    /// # Errors
    /// When openssl is missing.
    pub(crate) fn generate() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let openssl = |args: &[&str]| {
            let mut command = Command::new("openssl");
            tools::run(command.args(args).current_dir(folder.path()))
        };
        // dkimpy reads RSA keys only in the traditional format, PKCS #1.
        openssl(&["genrsa", "-traditional", "-out", "key", "2048"])?;
        let public = openssl(&["rsa", "-in", "key", "-pubout", "-outform", "DER"])?.stdout;
        let record = format!("v=DKIM1; k=rsa; p={}", BASE64.encode(&public));
        Ok(Self { folder, record })
    }

    /// Returns the path of the private key, which is in PEM format.
    pub(crate) fn file(&self) -> PathBuf {
        self.folder.path().join("key")
    }

    /// Returns the line of a zone file that publishes the key.
    pub(crate) fn zone_line(&self) -> String {
        let (first, rest) = self.record.split_at(MAX_STRING);
        format!("{SELECTOR}._domainkey.{DOMAIN}. 3600 IN TXT \"{first}\" \"{rest}\"\n")
    }

    /// Returns the policy document that makes Sealane sign with the key.
    ///
    /// # Errors
    /// When the key file cannot be read.
    pub(crate) fn document(&self) -> Result<String> {
        // A JSON string is a valid YAML scalar.
        let pem = serde_json::to_string(&fs::read_to_string(self.file())?)?;
        Ok(format!("kind: DkimKey\nname: {DOMAIN}\nkeys: [{{ selector: {SELECTOR}, privateKey: {pem} }}]\n"))
    }

    /// Returns the messages, each with a signature in front.
    ///
    /// # Errors
    /// When dkimpy is missing.
    pub(crate) fn sign(&self, messages: &[Vec<u8>]) -> Result<Vec<Vec<u8>>> {
        let files = self.write(messages)?;
        let mut python = python(SIGN);
        python.arg(self.file()).args([SELECTOR, DOMAIN]);
        tools::run(python.args(&files))?;
        files.iter().map(|file| Ok(fs::read(file)?)).collect()
    }

    /// Verifies that each message is signed with this key.
    ///
    /// # Errors
    /// When one is not. The error shows its header.
    pub(crate) fn verify(&self, messages: &[Vec<u8>]) -> Result<()> {
        let files = self.write(messages)?;
        tools::run(python(VERIFY).arg(&self.record).args(&files))
            .context("dkimpy does not verify the signature of a delivered message")?;
        Ok(())
    }

    /// Writes each message into a file, and returns the paths.
    fn write(&self, messages: &[Vec<u8>]) -> Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for (n, message) in messages.iter().enumerate() {
            let file = self.folder.path().join(format!("{n}.eml"));
            fs::write(&file, message)?;
            files.push(file);
        }
        Ok(files)
    }
}

/// Returns a command that runs `script` with Debian's Python, which has the module `dkim`.
fn python(script: &str) -> Command {
    let mut command = Command::new("/usr/bin/python3");
    command.args(["-c", script]);
    command
}
