//! Debian's slapd on loopback, with a CA of its own.
use crate::pki::{Authority, Issued};
use std::{
    fs,
    io::{BufRead, BufReader},
    net::{TcpListener, TcpStream},
    path::Path,
    process::{Child, Command, Stdio},
    sync::mpsc,
    time::Duration,
};

/// The attributes of Active Directory that the schema `activeDirectory` reads.
const ACTIVE_DIRECTORY_SCHEMA: &str = include_str!("slapd/active_directory.schema");
/// The entries of every server. Each password is the entry's first name followed by `-pw`.
const ENTRIES: &str = include_str!("slapd/entries.ldif");
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a Directory document, in YAML, for the entries of [`Slapd`]. `more` are further lines.
pub fn document(name: &str, urls: &[&str], ca: &str, more: &str) -> String {
    format!(
        "kind: Directory\nname: {name}\nurl: {urls:?}\nbase: dc=clinic,dc=example\n\
         bind: {{ dn: 'cn=relay,dc=clinic,dc=example', password: relay-pw }}\n\
         tls: {{ rootsPem: {ca:?} }}\n{more}\n"
    )
}

/// A running slapd process, which is killed when this is dropped.
#[derive(Debug)]
pub struct Slapd {
    /// The URL for implicit TLS.
    pub ldaps: String,
    /// The URL for StartTLS.
    pub ldap: String,
    /// The certificate of its CA, as PEM.
    pub ca: String,
    process: Child,
    folder: tempfile::TempDir,
}

impl Slapd {
    /// Starts a server with the common entries and those in `ldif`, and blocks until it serves.
    pub fn start(ldif: &str) -> Self {
        let authority = Authority::new();
        Self::presenting(authority.issue(&["127.0.0.1"]), &authority, ldif)
    }

    /// Like [`Self::start`], with a certificate that `authority` has issued.
    pub fn presenting(own: Issued, authority: &Authority, ldif: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in [
            ("certificate.pem", own.certificate),
            ("key.pem", own.key),
            ("ad.schema", ACTIVE_DIRECTORY_SCHEMA.to_owned()),
            ("entries.ldif", format!("{ENTRIES}\n{ldif}")),
            ("slapd.conf", configuration(folder.path())),
        ] {
            fs::write(folder.path().join(name), text).unwrap();
        }
        let loaded = Command::new("/usr/sbin/slapadd")
            .args(["-q", "-f", "slapd.conf", "-l", "entries.ldif"])
            .current_dir(folder.path())
            .output()
            .expect("slapd is installed: run make packages-test");
        let errors = String::from_utf8_lossy(&loaded.stderr);
        assert!(loaded.status.success(), "{errors}");
        let free = ["ldaps", "ldap"].map(|s| (s, TcpListener::bind("127.0.0.1:0").unwrap()));
        let [ldaps, ldap] = free.map(|(s, port)| format!("{s}://{}", port.local_addr().unwrap()));
        Self { process: serve(folder.path(), &ldaps, &ldap), ldaps, ldap, ca: authority.pem.clone(), folder }
    }

    /// Returns a Directory document named `corp` for this server. `more` are further lines of YAML.
    pub fn document(&self, more: &str) -> String {
        document("corp", &[&self.ldaps], &self.ca, more)
    }

    /// Kills the server.
    pub fn stop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    /// Kills the server if it runs, and starts it again on the same ports.
    pub fn restart(&mut self) {
        self.stop();
        self.process = serve(self.folder.path(), &self.ldaps, &self.ldap);
    }
}

impl Drop for Slapd {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Returns a configuration that, like Active Directory, lets a bind with an empty password succeed.
fn configuration(folder: &Path) -> String {
    let schemas = ["core", "cosine", "inetorgperson", "nis", "misc"];
    let includes = schemas.map(|name| format!("include /etc/ldap/schema/{name}.schema\n"));
    format!(
        "{}include {folder}/ad.schema\nmodulepath /usr/lib/ldap\nmoduleload back_mdb\n\
         TLSCertificateFile {folder}/certificate.pem\nTLSCertificateKeyFile {folder}/key.pem\n\
         allow bind_anon_dn\nsizelimit 500 size.prtotal=unlimited\n\
         database mdb\nsuffix dc=clinic,dc=example\ndirectory {folder}\nmaxsize 100000000\ndbnosync\n\
         access to attrs=userPassword by * auth\n\
         access to dn.exact=uid=hidden,dc=clinic,dc=example attrs=mail,uid by * search\n\
         access to * by dn.exact=cn=relay,dc=clinic,dc=example read\n",
        includes.concat(),
        folder = folder.display(),
    )
}

fn serve(folder: &Path, ldaps: &str, ldap: &str) -> Child {
    // The debug level `none` keeps slapd in the foreground, and prints only the important lines.
    let mut process = Command::new("/usr/sbin/slapd")
        .args(["-d", "none", "-f", "slapd.conf", "-h", &format!("{ldaps} {ldap}")])
        .current_dir(folder)
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let log = BufReader::new(process.stderr.take().unwrap());
    let (sender, lines) = mpsc::channel();
    // The thread reads to the end, so that slapd never blocks on its log.
    std::thread::spawn(move || {
        for line in log.lines().map_while(Result::ok) {
            let _ = sender.send(line);
        }
    });
    let mut log = String::new();
    while !log.ends_with("slapd starting") {
        match lines.recv_timeout(START_TIMEOUT) {
            Ok(line) => log.extend(["\n", &line]),
            Err(e) => {
                let _ = process.kill();
                let _ = process.wait();
                panic!("slapd did not start: {e}{log}");
            }
        }
    }
    // slapd begins to listen just after that line, on the last URL last.
    let address = ldap.trim_start_matches("ldap://");
    while TcpStream::connect(address).is_err() && process.try_wait().unwrap().is_none() {
        std::thread::yield_now();
    }
    process
}
