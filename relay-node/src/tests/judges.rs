//! openssl and gpg, which write the mail that the relay reads, and read the mail that it writes.
use super::Identity;
use std::{fs, process::Command};
use tempfile::TempDir;

/// The folder in which both programs run.
pub(super) struct Judges(TempDir);

impl Judges {
    pub(super) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Runs a command with `input` in the file `in`. Returns its output with CRLF line ends, unless it fails.
    pub(super) fn run(&self, command: &str, input: &str) -> Option<String> {
        self.write("in", input);
        let mut words = command.split_whitespace();
        let mut command = Command::new(words.next().unwrap());
        command.args(words).current_dir(&self.0).env("GNUPGHOME", self.0.path());
        let output = command.output().unwrap();
        eprint!("{}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8_lossy(&output.stdout).replace("\r\n", "\n");
        output.status.success().then(|| text.replace('\n', "\r\n"))
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    fn openssl(&self, arguments: &str, input: &str, identity: &Identity) -> Option<String> {
        self.write("own.pem", &format!("{}{}", identity.certificate, identity.key));
        self.run(&format!("openssl cms -in in {arguments}"), input)
    }

    pub(super) fn encrypt(&self, entity: &str, recipients: &[&Identity]) -> String {
        let mut command = "openssl cms -encrypt -binary -aes256 -in in".to_owned();
        for (number, recipient) in recipients.iter().enumerate() {
            self.write(&format!("{number}.pem"), &recipient.certificate);
            command += &format!(" {number}.pem");
        }
        self.run(&command, entity).unwrap()
    }

    pub(super) fn sign(&self, entity: &str, signer: &Identity, options: &str) -> String {
        self.openssl(&format!("-sign -signer own.pem {options}"), entity, signer).unwrap()
    }

    pub(super) fn decrypt(&self, message: &str, recipient: &Identity) -> Option<String> {
        self.openssl("-decrypt -recip own.pem", message, recipient)
    }

    /// Whether `signer` has signed the message.
    pub(super) fn verifies(&self, message: &str, signer: &Identity) -> bool {
        self.openssl("-verify -noverify -nointern -certfile own.pem", message, signer).is_some()
    }

    pub(super) fn gpg(&self, arguments: &str, input: &str) -> String {
        let options = "--batch --yes --pinentry-mode loopback --passphrase= --trust-model always --armor -o -";
        self.run(&format!("gpg {options} {arguments}"), input).unwrap()
    }

    /// Generates an OpenPGP key, and returns its fingerprint.
    pub(super) fn openpgp_key(&self, address: &str) -> String {
        self.gpg(&format!("--quick-generate-key {address} future-default default 0"), "");
        let listed = self.gpg(&format!("--list-keys --with-colons {address}"), "");
        let line = listed.lines().find_map(|line| line.strip_prefix("fpr:"));
        line.unwrap().trim_matches(':').to_owned()
    }
}

impl Drop for Judges {
    fn drop(&mut self) {
        if self.0.path().join("pubring.kbx").exists() {
            self.run("gpgconf --kill all", "");
        }
    }
}
