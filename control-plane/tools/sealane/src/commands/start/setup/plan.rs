//! Generates the contents of the files that setup installs on one machine.
use super::{
    acme::AcmeSettings,
    automation::{CONTROL_FIELDS, OTHER_FIELDS},
    files::{Contents, FileSet, Owner, Target},
    shared_settings::SharedSettings,
    volume_key,
};
use crate::{
    commands::protect_and_prove::pki::{CertificateAndKey, CertificateAuthority, Subject},
    local_config::{self, ControlPlaneConfig},
};
use sealane_runtime::identity::Role;
use sealane_types::AccessScope;
use sealane_wire::IDENTITY_DAYS;
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    path::{Path, PathBuf},
};

pub(crate) const CONFIG: &str = "/etc/sealane/control-plane.yaml";
pub(crate) const RELAY_CONFIG: &str = "/etc/sealane/relay-node.yaml";
pub(crate) const POLICY: &str = "/etc/sealane/policy.yaml";
pub(crate) const CA: &str = "/etc/sealane/ca.crt";
pub(crate) const PKI: &str = "/etc/sealane/pki";
pub(crate) const PUBLIC: &str = "/etc/sealane/mx";
pub(crate) const DATA: &str = "/var/lib/sealane";
pub(crate) const CONTEXTS: &str = "/etc/sealane/contexts.yaml";
/// The control plane's gRPC port, which other nodes and the CLI connect to.
pub(crate) const PORT: u16 = 7000;
/// Where a machine reaches its own node, whatever its address.
pub(super) const LOOPBACK: &str = "127.0.0.1:7000";
/// The loopback ports on which the control plane and the relay node serve metrics and `/readyz`.
pub(crate) const CONTROL_METRICS: u16 = 9090;
pub(crate) const RELAY_METRICS: u16 = 9091;

pub(super) const UNITS: [(&str, &str); 2] = [
    ("sealane-control-plane.service", include_str!("../../../../systemd/sealane-control-plane.service")),
    ("sealane-relay-node.service", include_str!("../../../../systemd/sealane-relay-node.service")),
];

/// One machine of a cluster.
#[derive(Debug, Clone)]
pub(crate) struct Machine {
    /// The suffix of the machine's node names, such as "2" in control-plane-2.
    pub(crate) name: String,
    pub(crate) hostname: String,
    /// The address at which the other machines reach this one.
    pub(crate) address: IpAddr,
    /// Control-plane nodes of other machines, host:port.
    pub(crate) peers: Vec<String>,
    /// Whether this machine bootstraps the cluster.
    pub(crate) bootstraps: bool,
    /// The number of shards with which it does so, if a backup needs them.
    pub(crate) shards: Option<u32>,
    /// Whether this machine encrypts its volume with a key that setup makes.
    pub(crate) encrypts: bool,
    /// Whether the machine renews and heals itself. One from an earlier release does not, until `sealane automate`.
    pub(crate) is_automated: bool,
    /// Whether the machine has a public IPv6 address.
    pub(crate) v6: bool,
    /// How the relay obtains its certificate, if that is not in a file.
    pub(crate) acme: Option<AcmeSettings>,
    /// The address of the pick-up pages, if the relay serves them.
    pub(crate) pickup_url: Option<String>,
    pub(crate) listeners: Listeners,
    /// The folder of its volume.
    pub(crate) data: &'static str,
    /// The further settings, from the administrator or from another machine.
    pub(crate) shared: SharedSettings,
}

/// The SMTP listeners of a machine's relay.
#[derive(Debug, Clone)]
pub(crate) enum Listeners {
    /// Ports 25, 587 and 465.
    All,
    /// Port 25.
    MxOnly,
    /// These addresses, by the listener's name.
    Given(BTreeMap<String, String>),
}

/// Quotes text as a YAML scalar. Every JSON string is one.
pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

pub(super) fn list(items: &[String]) -> String {
    let items: Vec<String> = items.iter().map(|i| quoted(i)).collect();
    format!("[{}]", items.join(", "))
}

impl Machine {
    pub(crate) fn control_name(&self) -> String {
        format!("control-plane-{}", self.name)
    }
    pub(crate) fn relay_name(&self) -> String {
        format!("relay-node-{}", self.name)
    }

    /// Whether the relay listens on port 443.
    pub(crate) fn has_https(&self) -> bool {
        self.acme.is_some() || self.pickup_url.is_some()
    }

    /// Returns a wildcard listen address, so that the node starts whatever addresses the machine
    /// has.
    fn wildcard_address(&self, port: u16) -> SocketAddr {
        if self.v6 || self.address.is_ipv6() {
            SocketAddr::from((Ipv6Addr::UNSPECIFIED, port))
        } else {
            SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))
        }
    }

    fn identity(name: &str) -> String {
        format!("identity:\n  certificate: /etc/sealane/{name}.crt\n  key: /etc/sealane/{name}.key\n  ca: {CA}\n")
    }

    pub(super) fn advertised(&self) -> String {
        SocketAddr::from((self.address, PORT)).to_string()
    }

    /// Returns the addresses of the control plane, this machine's first.
    pub(super) fn control_addresses(&self) -> Vec<String> {
        let own = if self.is_automated { LOOPBACK.to_owned() } else { self.advertised() };
        std::iter::once(own).chain(self.peers.clone()).collect()
    }

    fn switches(&self, all: &'static [&'static str]) -> &'static [&'static str] {
        if self.is_automated { all } else { &[] }
    }

    /// Returns the field `cluster` of the control plane's configuration.
    pub(super) fn cluster(&self) -> String {
        let bootstraps = if self.bootstraps {
            "  bootstrap: true\n  # One copy of everything. \
             More machines make it three: sealane node invite\n  replicas: 1\n"
        } else {
            ""
        };
        let shards = self.shards.map(|shards| format!("  shards: {shards}\n")).unwrap_or_default();
        format!("cluster:\n{bootstraps}{shards}  peers: {}\n", list(&self.peers))
    }

    pub(super) fn control_plane(&self) -> String {
        let name = self.control_name();
        let encryption = self.encrypts.then(volume_key::configuration).unwrap_or_default();
        format!(
            "# Written by sealane. docs/configuration.md describes every field.\nname: {}\nlisten: \"{}\"\n\
             # Where the other machines reach this one.\nadvertise: \"{}\"\ndataDir: {}\nhostname: {}\n\
             metricsListen: \"127.0.0.1:{CONTROL_METRICS}\"\n{}{}{encryption}",
            quoted(&name),
            self.wildcard_address(PORT),
            self.advertised(),
            self.data,
            quoted(&self.hostname),
            self.cluster(),
            Self::identity(&name)
        ) + &self.shared.control_plane.lines(self.switches(CONTROL_FIELDS))
    }

    /// Returns the lines of the SMTP listeners.
    fn smtp_listeners(&self) -> String {
        let line = |name: &str, address: &str| format!("  {name}: {}\n", quoted(address));
        let usual = |(name, port): (&str, u16)| line(name, &self.wildcard_address(port).to_string());
        match &self.listeners {
            Listeners::All => [("mx", 25), ("submission", 587), ("submissions", 465)].map(usual).concat(),
            Listeners::MxOnly => usual(("mx", 25)),
            Listeners::Given(all) => all.iter().map(|(name, address)| line(name, address)).collect(),
        }
    }

    pub(super) fn relay_node(&self) -> String {
        let name = self.relay_name();
        let https = self.has_https().then(|| format!("  https: \"{}\"\n", self.wildcard_address(443)));
        let pickup = self.pickup_url.as_deref().map(|url| format!("pickup:\n  url: {}\n", quoted(url)));
        let https = https.unwrap_or_default();
        let pickup = pickup.unwrap_or_default();
        let certificate = match &self.acme {
            Some(acme) => acme.configuration(),
            None => format!("  certificate: {PUBLIC}.crt\n  key: {PUBLIC}.key\n"),
        };
        format!(
            "# Written by sealane. docs/configuration.md describes every field.\nname: {}\nhostname: {}\nlisteners:\n\
             {}{https}# What SMTP clients see.\ncertificate:\n\
             {certificate}{pickup}controlPlane: {}\n\
             metricsListen: \"127.0.0.1:{RELAY_METRICS}\"\n{}",
            quoted(&name),
            quoted(&self.hostname),
            self.smtp_listeners(),
            list(&self.control_addresses()),
            Self::identity(&name)
        ) + &self.shared.relay_node.lines(self.switches(OTHER_FIELDS))
    }

    /// Returns the files of a new CA, and of the identities that it issues for the administrator and both nodes.
    pub(super) fn first_identities(&self, root: &Path) -> Vec<FileSet> {
        let of_node =
            |name: String, owner, role| issued(root, &format!("/etc/sealane/{name}"), owner, subject(&name, role));
        let mut parts = Vec::from(authority(root, self.hostname.clone()));
        parts.push(issued(root, &format!("{PKI}/admin"), Owner::Root, subject("admin", Role::Admin)));
        parts.push(of_node(self.control_name(), Owner::Control, Role::Control));
        parts.push(of_node(self.relay_name(), Owner::Relay, Role::Relay));
        parts
    }

    pub(crate) fn configurations(&self) -> [FileSet; 2] {
        [
            FileSet::text(Target::open(CONFIG), self.control_plane()),
            FileSet::text(Target::open(RELAY_CONFIG), self.relay_node()),
        ]
    }
}

/// Returns the suffix of the node names on the machine with this configuration of the control plane.
pub(super) fn machine_name(config: &Path) -> anyhow::Result<String> {
    let node: ControlPlaneConfig = local_config::read(config)?;
    Ok(node.name.as_deref().unwrap_or("1").trim_start_matches("control-plane-").to_owned())
}

/// Returns the CA's private files, and a world-readable copy of its certificate.
pub(crate) fn authority(root: &Path, cluster: String) -> [FileSet; 2] {
    let folder = root.join(PKI.trim_start_matches('/'));
    let make = {
        let folder = folder.clone();
        move || {
            // A new CA would lock out every node that has a certificate of the old one.
            anyhow::ensure!(
                !folder.join("ca.crt").exists() && !folder.join("ca.key").exists(),
                "{}: a part of the CA is missing: put ca.crt, ca.key and cluster back from your copy",
                folder.display()
            );
            let made = CertificateAuthority::make(&cluster)?;
            Ok(vec![made.pair.certificate, made.pair.key, made.cluster])
        }
    };
    let file = |name: &str| Target::secret(format!("{PKI}/{name}"), Owner::Root);
    [
        FileSet::secret(vec![file("ca.crt"), file("ca.key"), file("cluster")], make),
        FileSet::secret(vec![Target::open(CA)], move || {
            Ok(vec![CertificateAuthority::read(&folder)?.pair.certificate])
        }),
    ]
}

/// Describes the files `<stem>.crt` and `<stem>.key`. Only `owner` can read the key.
fn pair_files(stem: &str, owner: Owner) -> Vec<Target> {
    vec![Target::open(format!("{stem}.crt")), Target::secret(format!("{stem}.key"), owner)]
}

pub(crate) fn subject(name: &str, role: Role) -> Subject {
    Subject {
        name: name.to_owned(),
        role: Some(role),
        scope: AccessScope::UNLIMITED,
        dns: Vec::new(),
        ip: Vec::new(),
        days: IDENTITY_DAYS,
    }
}

/// Returns the files of an identity that this machine's CA will issue.
pub(crate) fn issued(root: &Path, stem: &str, owner: Owner, subject: Subject) -> FileSet {
    let folder: PathBuf = root.join(PKI.trim_start_matches('/'));
    FileSet::secret(pair_files(stem, owner), move || {
        let made = CertificateAuthority::read(&folder)?.issue(&subject)?;
        Ok(vec![made.certificate, made.key])
    })
}

/// Returns the files of an existing certificate and key.
pub(crate) fn given(stem: &str, owner: Owner, pair: &CertificateAndKey) -> FileSet {
    FileSet {
        files: pair_files(stem, owner),
        make: Contents::Texts(vec![pair.certificate.clone(), pair.key.clone()]),
        replaces: false,
    }
}

/// Describes the self-signed SMTP certificate.
pub(crate) fn public_subject(hostname: &str) -> Subject {
    Subject { role: None, dns: vec![hostname.to_owned()], ..subject(hostname, Role::Relay) }
}

/// Returns the files of a self-signed SMTP certificate, for use until a publicly trusted one is
/// installed.
pub(crate) fn self_signed(hostname: &str) -> FileSet {
    let subject = public_subject(hostname);
    FileSet::secret(pair_files(PUBLIC, Owner::Relay), move || {
        let made = subject.self_signed()?;
        Ok(vec![made.certificate, made.key])
    })
}

/// Returns the systemd units, adjusted to run the binaries in the directory `programs`.
pub(crate) fn units(units: [(&str, &str); 2], programs: &str) -> Vec<FileSet> {
    let unit = |(name, text): (&str, &str)| {
        let text = text.replace("/usr/bin", programs.trim_end_matches('/'));
        FileSet::text(Target::open(format!("/etc/systemd/system/{name}")), text)
    };
    units.into_iter().map(unit).collect()
}

pub(crate) fn unit_names() -> [&'static str; 2] {
    UNITS.map(|(name, _)| name)
}

/// Returns the sysusers.d and tmpfiles.d files that create the accounts and give them their keys
/// when an image boots.
pub(crate) fn accounts(machine: &Machine) -> [FileSet; 2] {
    let sysusers = include_str!("../../../../systemd/sysusers.conf").to_owned();
    let line = |path: &str, user: &str| format!("z {path} 0600 {user} {user} - -\n");
    let mut tmpfiles = vec![
        line(&format!("/etc/sealane/{}.key", machine.control_name()), "sealane-control"),
        line(&format!("/etc/sealane/{}.key", machine.relay_name()), "sealane-relay"),
        line(&format!("{PUBLIC}.key"), "sealane-relay"),
    ];
    tmpfiles.extend(machine.encrypts.then(|| line(volume_key::PATH, "sealane-control")));
    [
        FileSet::text(Target::open("/etc/sysusers.d/sealane.conf"), sysusers),
        FileSet::text(Target::open("/etc/tmpfiles.d/sealane.conf"), tmpfiles.concat()),
    ]
}

/// Returns the system-wide context, which lets the CLI on this machine find the cluster without
/// flags.
pub(crate) fn context(machine: &Machine) -> FileSet {
    let text = format!(
        "# Written by sealane. `sealane context list` shows it.\ncurrent: {name}\n\
         contexts:\n  {name}:\n    control: {}\n    cert: {PKI}/admin.crt\n    key: {PKI}/admin.key\n    ca: {CA}\n",
        list(&machine.control_addresses()),
        name = quoted(&machine.hostname),
    );
    FileSet::text(Target::open(CONTEXTS), text)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn units_use_the_given_program_directory() {
        let parts = units(UNITS, "/opt/sealane/bin/");
        let Contents::Texts(texts) = &parts[0].make else { panic!("a unit is a text") };
        let start = "ExecStart=/opt/sealane/bin/control-plane --config /etc/sealane/control-plane.yaml\n";
        assert!(texts[0].contains(start), "{}", texts[0]);
        assert!(!texts[0].contains("/usr/bin"));
    }
}
