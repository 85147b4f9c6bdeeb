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
    /// Correctly, with the default algorithm and NSEC.
    Well,
    /// With this algorithm, as `ldns-keygen` names it, and this denial of existence.
    With(&'static str, Denial),
    /// With expired signatures.
    Expired,
    /// With a key that does not match the parent's DS record.
    WrongKey,
    /// Not at all, although the parent has a DS record.
    Stripped,
    /// Not at all, and the parent has no DS record.
    Not,
    /// Not at all: the parent delegates the zone, but no server serves it.
    Lost,
}

/// How a zone proves that a name or a record does not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Denial {
    Nsec,
    /// NSEC3 with this many additional iterations.
    Nsec3(u16),
    /// NSEC3 whose chain leaves out unsigned delegations, and the empty non-terminals above them.
    OptOut,
}

/// The algorithm of most zones.
pub const P256: &str = "ECDSAP256SHA256";

/// A tree of test zones, and the name server that serves it.
pub struct SignedTree {
    /// The name server's address.
    pub address: SocketAddr,
    /// The root zone's key, as trust anchors.
    pub anchors: Arc<TrustAnchors>,
    /// The root zone's key, as a line of a zone file.
    pub anchor: String,
    /// The absolute names of the zones that are served.
    pub(super) zones: Vec<String>,
    _server: Server,
}

/// A name server that runs in a folder of its own until it is dropped.
pub(super) struct Server {
    pub(super) address: SocketAddr,
    process: Child,
    _folder: TempDir,
}

impl Server {
    /// Runs `program` in the foreground on a free port of 127.0.0.1, and waits for a line of its log
    /// that contains `ready`. `config` goes on in the section `server:`.
    pub(super) fn start(program: &str, folder: TempDir, config: &str, ready: &str) -> Self {
        let path = folder.path().join("server.conf");
        loop {
            let port = free_port();
            fs::write(&path, format!("server:\n  interface: 127.0.0.1\n  port: {port}\n{config}")).unwrap();
            let mut process = Command::new(program)
                .args(["-d", "-c"])
                .arg(&path)
                .current_dir(folder.path())
                .stderr(Stdio::piped())
                .spawn()
                .unwrap_or_else(|e| panic!("{program}: {e}. `make packages-test` installs it"));
            let mut log = BufReader::new(process.stderr.take().unwrap()).lines();
            let mut lines = log.by_ref().map(Result::unwrap);
            let last = lines.find(|line| line.contains(ready) || line.contains("error"));
            let last = last.unwrap_or_default();
            if last.contains(ready) {
                // Keep draining the log, so that the server never blocks on a full pipe.
                std::thread::spawn(move || log.for_each(drop));
                return Self { address: SocketAddr::from(([127, 0, 0, 1], port)), process, _folder: folder };
            }
            let _ = process.kill();
            let _ = process.wait();
            // Another test may have taken the port in the meantime.
            assert!(last.contains("already in use"), "{program} does not start: {last}");
        }
    }
}

impl std::fmt::Debug for SignedTree {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SignedTree at {}", self.address)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Standard output of a program in a folder.
fn run(folder: &Path, program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).current_dir(folder).output();
    let output = output.unwrap_or_else(|e| panic!("{program}: {e}. `make packages-test` installs it"));
    assert!(output.status.success(), "{program} {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns a port of 127.0.0.1 that is free for both TCP and UDP.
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
    /// Each zone has a name without the final dot, and records with absolute names. MX and TLSA
    /// records at or below a label `forged` get a wrong signature, and below `stripped` none.
    pub fn start(zones: &[(&str, Signed, String)]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut records: BTreeMap<&str, String> = zones.iter().map(|(n, _, r)| (*n, r.clone())).collect();
        records.insert("", String::new());
        let mut all: Vec<_> = zones.iter().map(|(n, s, _)| (*n, *s)).collect();
        all.push(("", Signed::Well));
        // Sign children first, because each parent needs their DS records.
        all.sort_by_key(|(name, _)| std::cmp::Reverse(name.len()));
        let mut config = format!(
            "  username: \"\"\n  zonesdir: \"{0}\"\n  database: \"\"\n  \
             pidfile: \"{0}/pid\"\n  zonelistfile: \"{0}/list\"\n  xfrdfile: \"{0}/xfrd\"\n  xfrdir: \"{0}\"\n  \
             server-count: 1\n  rrl-ratelimit: 0\nremote-control:\n  control-enable: no\n",
            folder.path().display()
        );
        let mut root_key = String::new();
        let mut served = Vec::new();
        let mut unsigned_delegations: BTreeMap<&str, String> = BTreeMap::new();
        for (name, signed) in all {
            let delegations = unsigned_delegations.remove(name).unwrap_or_default();
            let (ds, key) = sign(folder.path(), name, signed, &records[name], &delegations);
            if name.is_empty() {
                root_key = key;
            } else {
                let parents = records
                    .keys()
                    .filter(|p| p.is_empty() || name.strip_suffix(**p).is_some_and(|rest| rest.ends_with('.')));
                let parent = *parents.max_by_key(|p| p.len()).unwrap();
                let parent = if ds.is_empty() {
                    unsigned_delegations.entry(parent).or_default()
                } else {
                    records.get_mut(parent).unwrap()
                };
                write!(parent, "{name}. 60 IN NS ns.{name}.\nns.{name}. 60 IN A 127.0.0.1\n{ds}").unwrap();
            }
            if signed != Signed::Lost {
                served.push(format!("{name}."));
                write!(config, "zone:\n  name: \"{name}.\"\n  zonefile: \"zone.{name}.signed\"\n").unwrap();
            }
        }
        let server = Server::start("nsd", folder, &config, "nsd started");
        Self {
            address: server.address,
            anchors: Arc::new(anchors(Some(&root_key)).unwrap()),
            anchor: root_key,
            zones: served,
            _server: server,
        }
    }
}

/// Writes the file of a zone, and returns its DS record and its key.
fn sign(folder: &Path, name: &str, signed: Signed, records: &str, unsigned_delegations: &str) -> (String, String) {
    let (algorithm, denial) = match signed {
        Signed::With(algorithm, denial) => (algorithm, denial),
        _ => (P256, Denial::Nsec),
    };
    // Add opted-out delegations after signing, because ldns would put them into the NSEC3 chain.
    let (in_chain, opted_out) = match denial {
        Denial::OptOut => ("", unsigned_delegations),
        _ => (unsigned_delegations, ""),
    };
    let dot = if name.is_empty() { "" } else { "." };
    let zone = format!(
        "{name}. 60 IN SOA ns{dot}{name}. admin{dot}{name}. 1 3600 600 86400 60\n{name}. 60 IN NS ns{dot}{name}.\n\
         ns{dot}{name}. 60 IN A 127.0.0.1\n{records}{in_chain}"
    );
    let plain = format!("zone.{name}");
    let done = format!("zone.{name}.signed");
    fs::write(folder.join(&plain), &zone).unwrap();
    fs::write(folder.join(&done), &zone).unwrap();
    if matches!(signed, Signed::Not | Signed::Lost) {
        return Default::default();
    }
    let origin = format!("{name}.");
    let new_key = || {
        // The size counts only for RSA, where 1,024 bits are still common.
        let arguments = ["-a", algorithm, "-b", "1024", "-k", &origin];
        run(folder, "ldns-keygen", &arguments).trim().to_owned()
    };
    let key = new_key();
    let read = |file: &str| fs::read_to_string(folder.join(file)).unwrap();
    if signed != Signed::Stripped {
        let mut options = match denial {
            Denial::Nsec => String::new(),
            Denial::Nsec3(iterations) => format!("-n -s 5ea1 -t {iterations}"),
            Denial::OptOut => "-n -p -t 0".to_owned(),
        };
        if signed == Signed::Expired {
            options.push_str(" -i 20200101 -e 20200201");
        }
        let signer = (signed == Signed::WrongKey).then(new_key);
        let mut arguments: Vec<&str> = options.split_whitespace().collect();
        arguments.extend(["-o", &origin, "-f", &done, &plain, signer.as_ref().unwrap_or(&key)]);
        run(folder, "ldns-signzone", &arguments);
        let zone: String = read(&done).lines().map(tamper).collect();
        fs::write(folder.join(&done), zone + opted_out).unwrap();
    }
    (read(&format!("{key}.ds")), read(&format!("{key}.key")))
}

/// Returns a line of a signed zone, damaged if its owner's name asks for that.
fn tamper(line: &str) -> String {
    let mut fields: Vec<&str> = line.split_whitespace().collect();
    if let [owner, _, _, "RRSIG", "MX" | "TLSA", _, _, original_ttl, ..] = &mut fields[..] {
        let has_label = |wanted| owner.split('.').any(|label| label == wanted);
        if has_label("stripped") {
            return String::new();
        }
        if has_label("forged") {
            // Changing the original TTL, which is signed, invalidates the signature.
            *original_ttl = "61";
        }
    }
    fields.join(" ") + "\n"
}
