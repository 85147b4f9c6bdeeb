//! A tree of zones from its root, signed by ldns and served by NSD (packages `ldnsutils` and
//! `nsd`).
use crate::{TrustAnchors, anchors};
use std::{
    collections::BTreeMap,
    fmt::Write as _,
    fs,
    io::{BufRead, BufReader},
    net::{SocketAddr, TcpListener, UdpSocket},
    path::Path,
    process::{Child, Command, Stdio},
    sync::Arc,
};
use tempfile::TempDir;

/// How a zone is signed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signed {
    /// As it should be.
    Well,
    /// By signatures that are over.
    Expired,
    /// Not at all, and its parent says so.
    Not,
    /// Its parent names it, and no server knows it.
    Lost,
}

/// Zones below the root, and who serves them.
pub struct SignedTree {
    /// For queries.
    pub address: SocketAddr,
    /// The key of its root.
    pub anchors: Arc<TrustAnchors>,
    /// The same as a line of a zone file.
    pub anchor: String,
    server: Child,
    _folder: TempDir,
}

impl std::fmt::Debug for SignedTree {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SignedTree at {}", self.address)
    }
}

impl Drop for SignedTree {
    fn drop(&mut self) {
        let _ = self.server.kill();
        let _ = self.server.wait();
    }
}

/// Standard output of a program in a folder.
fn run(folder: &Path, program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program)
        .args(arguments)
        .current_dir(folder)
        .output();
    let output = output.unwrap_or_else(|e| panic!("{program}: {e}. `make test` installs it"));
    assert!(
        output.status.success(),
        "{program} {arguments:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    String::from_utf8(output.stdout).unwrap()
}

/// A port of 127.0.0.1 that is free for both protocols.
fn free_port() -> u16 {
    loop {
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = tcp.local_addr().unwrap();
        if UdpSocket::bind(address).is_ok() {
            return address.port();
        }
    }
}

impl SignedTree {
    /// Each zone has a name without the final dot, and records with absolute names.
    pub fn start(zones: &[(&str, Signed, String)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let port = free_port();
        let mut records: BTreeMap<&str, String> =
            zones.iter().map(|(n, _, r)| (*n, r.clone())).collect();
        records.insert("", String::new());
        let mut all: Vec<_> = zones.iter().map(|(n, s, _)| (*n, *s)).collect();
        all.push(("", Signed::Well));
        // Children first: their parents have a digest of their keys.
        all.sort_by_key(|(name, _)| std::cmp::Reverse(name.len()));
        let mut config = format!(
            "server:\n  ip-address: 127.0.0.1\n  port: {port}\n  username: \"\"\n  zonesdir: \"{0}\"\n  database: \"\"\n  \
             pidfile: \"{0}/pid\"\n  zonelistfile: \"{0}/list\"\n  xfrdfile: \"{0}/xfrd\"\n  xfrdir: \"{0}\"\n  \
             server-count: 1\n  rrl-ratelimit: 0\nremote-control:\n  control-enable: no\n",
            folder.path().display()
        );
        let mut root_key = String::new();
        for (name, signed) in all {
            let (ds, key) = sign(folder.path(), name, signed, &records[name]);
            if name.is_empty() {
                root_key = key;
            } else {
                let parents = records.keys().filter(|p| {
                    p.is_empty()
                        || name
                            .strip_suffix(**p)
                            .is_some_and(|rest| rest.ends_with('.'))
                });
                let parent = *parents.max_by_key(|p| p.len()).unwrap();
                let parent = records.get_mut(parent).unwrap();
                write!(
                    parent,
                    "{name}. 60 IN NS ns.{name}.\nns.{name}. 60 IN A 127.0.0.1\n{ds}"
                )
                .unwrap();
            }
            if signed != Signed::Lost {
                write!(
                    config,
                    "zone:\n  name: \"{name}.\"\n  zonefile: \"zone.{name}.signed\"\n"
                )
                .unwrap();
            }
        }
        fs::write(folder.path().join("nsd.conf"), config).unwrap();
        let mut server = Command::new("nsd")
            .args(["-d", "-c", "nsd.conf"])
            .current_dir(folder.path())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap_or_else(|e| panic!("nsd: {e}. `make test` installs it"));
        let mut said = BufReader::new(server.stderr.take().unwrap()).lines();
        let started = said.by_ref().map(Result::unwrap).find(|l| {
            assert!(!l.contains("error"), "{l}");
            l.contains("nsd started")
        });
        assert!(started.is_some(), "nsd does not start");
        // It must not write into a pipe that nobody reads.
        std::thread::spawn(move || said.for_each(drop));
        Self {
            address: SocketAddr::from(([127, 0, 0, 1], port)),
            anchors: Arc::new(anchors(Some(&root_key)).unwrap()),
            anchor: root_key,
            server,
            _folder: folder,
        }
    }
}

/// Writes the file of a zone; its DS record and its key.
fn sign(folder: &Path, name: &str, signed: Signed, records: &str) -> (String, String) {
    let dot = if name.is_empty() { "" } else { "." };
    let zone = format!(
        "{name}. 60 IN SOA ns{dot}{name}. admin{dot}{name}. 1 3600 600 86400 60\n{name}. 60 IN NS ns{dot}{name}.\n\
         ns{dot}{name}. 60 IN A 127.0.0.1\n{records}"
    );
    let (plain, done) = (format!("zone.{name}"), format!("zone.{name}.signed"));
    fs::write(folder.join(&plain), &zone).unwrap();
    if matches!(signed, Signed::Not | Signed::Lost) {
        fs::write(folder.join(&done), &zone).unwrap();
        return Default::default();
    }
    let origin = format!("{name}.");
    let key = run(
        folder,
        "ldns-keygen",
        &["-a", "ECDSAP256SHA256", "-k", &origin],
    );
    let key = key.trim();
    let mut arguments = vec!["-o", &origin, "-f", &done];
    if signed == Signed::Expired {
        arguments.extend(["-i", "20200101", "-e", "20200201"]);
    }
    arguments.extend([plain.as_str(), key]);
    run(folder, "ldns-signzone", &arguments);
    let read = |end: &str| fs::read_to_string(folder.join(format!("{key}.{end}"))).unwrap();
    (read("ds"), read("key"))
}
