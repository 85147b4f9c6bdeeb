//! Makes certificates and messages with the `openssl` program.
use std::{fs, path::Path, process::Command};
use tempfile::TempDir;

const CONFIG: &str = "
[req]
distinguished_name = none
[none]
[root]
basicConstraints = critical, CA:TRUE
keyUsage = critical, keyCertSign, cRLSign
subjectKeyIdentifier = hash
[mail]
basicConstraints = critical, CA:FALSE
keyUsage = critical, digitalSignature
subjectKeyIdentifier = hash
extendedKeyUsage = emailProtection
subjectAltName = email:$ENV::ADDRESS
[web]
extendedKeyUsage = serverAuth
subjectAltName = email:$ENV::ADDRESS
[encipher]
keyUsage = critical, keyEncipherment
subjectAltName = email:$ENV::ADDRESS
[agree]
keyUsage = critical, keyAgreement
subjectKeyIdentifier = hash
subjectAltName = email:$ENV::ADDRESS
[narrow]
basicConstraints = critical, CA:TRUE
keyUsage = critical, keyCertSign
subjectKeyIdentifier = hash
nameConstraints = permitted;email:evil.example
[nameless]
extendedKeyUsage = emailProtection
";

/// A temporary directory with a root CA and the certificates that it issued.
pub(super) struct Openssl(TempDir);

impl Openssl {
    pub(super) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("config"), CONFIG).unwrap();
        let this = Self(directory);
        this.certify("root", "ec:P-256", "root", &[]);
        this
    }

    pub(super) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(super) fn read(&self, file: &str) -> Vec<u8> {
        fs::read(self.path().join(file)).unwrap()
    }

    pub(super) fn write(&self, file: &str, bytes: &[u8]) {
        fs::write(self.path().join(file), bytes).unwrap();
    }

    /// Runs openssl in the directory, and returns whether it succeeded.
    pub(super) fn try_run(&self, address: &str, arguments: &str) -> bool {
        let mut command = Command::new("openssl");
        command.args(arguments.split_whitespace()).current_dir(self.path());
        command.env("ADDRESS", address).output().unwrap().status.success()
    }

    pub(super) fn run(&self, arguments: &str) {
        assert!(self.try_run("x@x.example", arguments), "openssl {arguments}");
    }

    /// Writes `name.key` and `name.pem`.
    pub(super) fn certify(&self, name: &str, key: &str, extensions: &str, more: &[&str]) {
        let (kind, option) = match key.split_once(':') {
            Some(("ec", curve)) => ("EC", format!("-pkeyopt ec_paramgen_curve:{curve}")),
            Some(("rsa", bits)) => ("RSA", format!("-pkeyopt rsa_keygen_bits:{bits}")),
            _ => ("ED25519", String::new()),
        };
        self.run(&format!("genpkey -algorithm {kind} {option} -out {name}.key"));
        let request = format!(
            "req -x509 -new -config config -extensions {extensions} -key {name}.key -out {name}.pem -days \
             3650 -subj /CN={name} {}",
            more.join(" ")
        );
        let address = format!("{}@law.example", name.split('-').next().unwrap());
        assert!(self.try_run(&address, &request), "openssl {request}");
    }

    /// Issues a certificate from the root. The name `alice-x` gives the address alice@law.example.
    pub(super) fn person(&self, name: &str, key: &str, extensions: &str) {
        self.certify(name, key, extensions, &["-CA root.pem", "-CAkey root.key"]);
    }

    /// Writes `name.pem` with these extensions, for the key in `key.key`, issued by `issuer`.
    pub(super) fn issue(&self, name: &str, key: &str, issuer: &str, extensions: &str, more: &str) {
        let config = format!("[req]\ndistinguished_name = none\n[none]\n[it]\n{extensions}\n");
        self.write("issue", config.as_bytes());
        self.write(&format!("{name}.key"), &self.read(&format!("{key}.key")));
        let by = if issuer == name { String::new() } else { format!("-CA {issuer}.pem -CAkey {issuer}.key") };
        self.run(&format!(
            "req -x509 -new -config issue -extensions it -key {name}.key -out {name}.pem -days 365 -subj \
             /O=Law/CN={name} {by} {more}"
        ));
    }

    /// Returns a message with `text`, signed or encrypted by `openssl cms`.
    pub(super) fn cms(&self, text: &str, arguments: &str) -> Vec<u8> {
        self.write("text", text.as_bytes());
        self.run(&format!("cms -in text -out message {arguments}"));
        self.read("message")
    }
}
