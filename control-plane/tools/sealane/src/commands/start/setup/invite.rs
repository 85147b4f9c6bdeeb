//! `sealane node invite`: writes everything that another machine needs to join into one file.
use super::{
    acme::AcmeSettings,
    files::Target,
    full_name, machine, notices,
    plan::{self, CONFIG, CONTEXTS, PKI, PORT, RELAY_CONFIG},
    public_pair,
    shared_settings::SharedSettings,
};
use crate::{
    Connection, Output,
    commands::protect_and_prove::pki::{CertificateAndKey, CertificateAuthority},
    local_config::{self, ControlPlaneConfig, RelayConfig},
    output::print,
    states::NodeState,
};
use anyhow::{Context, bail, ensure};
use clap::Args;
use sealane_runtime::identity::Role;
use sealane_wire::v1::{self, admin_client::AdminClient, node_info::Kind};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::{
    fs::{self, OpenOptions},
    io::Write,
    net::{IpAddr, SocketAddr},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

#[derive(Args, Debug)]
pub(crate) struct InviteArgs {
    /// The suffix of the new machine's node names: 2 gives control-plane-2 and relay-node-2.
    name: String,
    /// The new machine's address within the cluster. Default: it determines the address itself when
    /// it joins.
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    /// The new machine's name as a mail server. Default: that of this one. Without ACME, this
    /// machine's certificate must cover it.
    #[arg(long, value_name = "NAME")]
    hostname: Option<String>,
    /// Give the new machine the settings that you have added here, such as `checks` with its hooks,
    /// but not those in `listeners`. The files and sockets that they name must exist there.
    #[arg(long)]
    with_settings: bool,
    /// The new machine takes mail only on port 25, as it must if logins need a socket of this one.
    #[arg(long)]
    mx_only: bool,
    /// Give a machine of the cluster new identities, because its own have expired. `join` then changes nothing else.
    #[arg(long, conflicts_with_all = ["address", "hostname", "with_settings", "copies", "mx_only"])]
    renew: bool,
    /// The file to write, which must not exist yet; - is standard output. Default: NAME.invitation.
    #[arg(long, alias = "to", value_name = "FILE")]
    out: Option<PathBuf>,
    /// The replication factor to use once there are enough machines: 1, 3, 5 or 7. Default: 3, or
    /// the current or already requested factor if that is higher.
    #[arg(long, value_name = "N")]
    copies: Option<u32>,
    /// Folder of the CA.
    #[arg(long, value_name = "DIR", default_value = PKI)]
    dir: PathBuf,
}

/// The content of an invitation file, which includes private keys.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Invitation {
    /// The version of the invitation format.
    pub(crate) version: u32,
    pub(crate) name: String,
    pub(crate) hostname: String,
    pub(crate) address: Option<IpAddr>,
    /// The existing control-plane nodes, as host:port.
    pub(crate) control: Vec<String>,
    pub(crate) ca: String,
    pub(crate) control_plane: CertificateAndKey,
    pub(crate) relay_node: CertificateAndKey,
    /// The identity of the timer for notices. An older release writes none.
    #[serde(default)]
    pub(crate) doctor: Option<CertificateAndKey>,
    /// The certificate and key for the SMTP listeners, unless the relays use ACME.
    pub(crate) public: Option<CertificateAndKey>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) acme: Option<AcmeSettings>,
    /// The address of the pick-up pages, if the inviting machine serves them on port 443.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pickup_url: Option<String>,
    /// Whether the inviting machine encrypts its volume. The new one then does so too.
    #[serde(default)]
    pub(crate) encrypted: bool,
    /// It is empty without `--with-settings`.
    #[serde(default)]
    pub(crate) shared: SharedSettings,
    /// Whether it is for a machine that has joined before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) renews: bool,
    /// Whether its relay has no ports for submission.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) mx_only: bool,
}

pub(crate) const VERSION: u32 = 1;

fn check_name(name: &str) -> anyhow::Result<()> {
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
    ensure!(
        !name.is_empty() && name.len() <= 60 && name.chars().all(plain),
        "{name:?}: use letters, digits and hyphens, such as 2 or berlin"
    );
    Ok(())
}

/// Returns the addresses of the cluster's members. Fails if one has a loopback address, or if
/// `name` is already taken.
fn members(nodes: &[v1::NodeInfo], name: &str) -> anyhow::Result<Vec<String>> {
    let own = format!("control-plane-{name}");
    let gone = |n: &v1::NodeInfo| NodeState::of(n).is_gone();
    let members = nodes.iter().filter(|n| n.kind() != Kind::Relay && !gone(n));
    let mut control = Vec::new();
    for node in members {
        ensure!(
            node.name != own,
            "{own} belongs to the cluster already: choose another name. \
             If its machine is lost, this brings a new one in its place: sealane node replace {own}\n\
             If its identities have expired, add --renew"
        );
        let here = node.address.parse::<SocketAddr>();
        if here.is_ok_and(|a| a.ip().is_loopback()) {
            bail!(
                "{} is known to the cluster as {}, which no other machine reaches. A node's address cannot be changed: \
                 bootstrap a new cluster with --address, and take policy and mail along as docs/operations.md says \
                 (backup and restore)",
                node.name,
                node.address
            );
        }
        control.push(node.address.clone());
    }
    Ok(control)
}

/// The lists of control-plane addresses in this machine's configuration: each file, and the prefix
/// of the list's line.
const LISTS: [(&str, &str); 3] = [
    // With peers listed, a node that loses its volume asks them, and does not bootstrap a second
    // cluster.
    (CONFIG, "  peers: ["),
    // These let the relay and the CLI reach other nodes while the local one is down.
    (RELAY_CONFIG, "controlPlane: ["),
    (CONTEXTS, "    control: ["),
];

/// Adds `peer` to the list on the line that begins with `start`. Returns `None` if no line has the
/// form that setup writes.
fn with_peer(text: &str, start: &str, peer: &str) -> Option<String> {
    let line = text.lines().find(|l| l.starts_with(start) && l.ends_with(']'))?;
    let old = line.strip_prefix(start)?.strip_suffix(']')?;
    let quoted = format!("\"{peer}\"");
    if old.contains(&quoted) {
        return Some(text.to_owned());
    }
    let comma = if old.is_empty() { "" } else { ", " };
    Some(text.replacen(line, &format!("{start}{old}{comma}{quoted}]"), 1))
}

/// Adds `peer` to the list in `file`. Returns false if the file cannot be read or has no such list.
fn remember_peer(file: &str, start: &str, peer: &str) -> anyhow::Result<bool> {
    let Ok(text) = fs::read_to_string(file) else {
        return Ok(false);
    };
    let Some(new) = with_peer(&text, start, peer) else {
        return Ok(false);
    };
    if new != text {
        fs::write(file, new).with_context(|| file.to_owned())?;
    }
    Ok(true)
}

/// Returns the default replication factor: at least 3, and never less than is in use or already
/// requested.
fn default_replication_factor(status: &v1::ClusterStatusReply) -> u32 {
    status.replicas.max(status.wanted_replicas).max(3)
}

fn write(to: &Path, text: &str) -> anyhow::Result<()> {
    if to == Path::new("-") {
        say!("{text}");
        return Ok(());
    }
    let name = || format!("{} (an old invitation? delete it, or name another file with --out)", to.display());
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(Target::secret("", super::Owner::Root).mode)
        .open(to)
        .with_context(name)?;
    file.write_all(text.as_bytes()).with_context(name)
}

fn handover(file: &Path, place: &str) -> String {
    let file = file.display();
    format!(
        "{file} contains private keys: copy it over a secure channel, and delete it afterwards. \
         {place}:\n\n  sealane join {file}\n"
    )
}

pub(crate) async fn run(args: InviteArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    check_name(&args.name)?;
    let authority = CertificateAuthority::read(&args.dir).context(
        "an invitation is signed by the cluster's CA: run this on the machine that has it, \
         or name its folder with --dir",
    )?;
    let relay: RelayConfig = local_config::read(Path::new(RELAY_CONFIG))
        .context("the new machine gets the hostname and the certificate of this one")?;
    let text = |path: &Path| fs::read_to_string(path).with_context(|| path.display().to_string());
    let acme = relay.certificate.acme().map(AcmeSettings::of).transpose()?;
    let hostname = args.hostname.as_deref().map(|name| full_name("--hostname", name)).transpose()?;
    let settings = SharedSettings::read()?;
    let public = match (relay.certificate.all().first(), &hostname) {
        (Some(shown), Some(name)) => Some(public_pair(&shown.certificate, Some(&shown.key), name)?),
        (Some(shown), None) => {
            Some(CertificateAndKey { certificate: text(&shown.certificate)?, key: text(&shown.key)? })
        }
        (None, _) if acme.is_some() => None,
        (None, _) => bail!("relay-node.yaml: certificate: none"),
    };
    let nodes = connection.first(|c| async move { AdminClient::new(c).list_nodes(v1::ListNodesRequest {}).await });
    let nodes = nodes.await?.nodes;
    let own = format!("control-plane-{}", args.name);
    let is_member = nodes.iter().any(|node| node.name == own && !NodeState::of(node).is_gone());
    ensure!(is_member || !args.renew, "--renew: there is no node {own}: sealane node list");
    let control = if args.renew { Vec::new() } else { members(&nodes, &args.name)? };
    let issue = |name: String, role| authority.issue(&plan::subject(&name, role));
    let invitation = Invitation {
        version: VERSION,
        hostname: hostname.unwrap_or(relay.hostname),
        address: args.address,
        control,
        ca: authority.pair.certificate.clone(),
        control_plane: issue(own, Role::Control)?,
        relay_node: issue(format!("relay-node-{}", args.name), Role::Relay)?,
        doctor: Some(authority.issue(&notices::subject(&args.name))?),
        public,
        acme,
        pickup_url: relay.pickup.url.filter(|_| relay.listeners.https.is_some_and(|address| address.port() == 443)),
        name: args.name.clone(),
        encrypted: local_config::read(Path::new(CONFIG))
            .is_ok_and(|c: ControlPlaneConfig| c.data_dir.join("KEY").exists()),
        shared: if args.with_settings { settings.clone() } else { SharedSettings::default() },
        renews: args.renew,
        mx_only: args.mx_only,
    };
    let to = args.out.unwrap_or_else(|| PathBuf::from(format!("{}.invitation", args.name)));
    // This needs no quorum, which the cluster may lack until the machine is back.
    if args.renew {
        write(&to, &serde_json::to_string_pretty(&invitation)?)?;
        if to != Path::new("-") {
            print(output, &json!({ "file": to.display().to_string() }), || handover(&to, "On that machine"));
        }
        return Ok(());
    }
    let status =
        connection.first(|c| async move { AdminClient::new(c).cluster_status(v1::ClusterStatusRequest {}).await });
    let replicas = args.copies.unwrap_or(default_replication_factor(&status.await?));
    let request = v1::WantCopiesRequest { copies: replicas };
    let replication = connection.first(|c| async move { AdminClient::new(c).want_copies(request).await }).await?;
    write(&to, &serde_json::to_string_pretty(&invitation)?)?;
    if !args.with_settings && !settings.names().is_empty() {
        eprintln!(
            "warning: the new machine will lack these settings of this one: {}. \
             Add them there before it gets mail, or invite it with --with-settings",
            settings.names().join(", ")
        );
    }
    if let [only] = invitation.control.as_slice()
        && only.parse().is_ok_and(|only: SocketAddr| !machine::addresses().contains(&only.ip()))
    {
        eprintln!("warning: the new machine will look for the cluster at {only}, which is no address of this machine");
    }
    let peer = args.address.map(|a| SocketAddr::from((a, PORT)).to_string());
    let mut missing = Vec::new();
    for (file, start) in LISTS {
        let noted = match &peer {
            Some(peer) => remember_peer(file, start, peer)?,
            None => false,
        };
        if !noted {
            missing.push(format!("{} in {file}", start.trim_matches([' ', ':', '['])));
        }
    }
    if to == Path::new("-") {
        return Ok(());
    }
    let value =
        json!({ "file": to.display().to_string(), "copies": replication.replicas, "wantedCopies": replication.wanted });
    print(output, &value, || {
        let peer = peer.unwrap_or_else(|| format!("ADDRESS:{PORT}"));
        let more = if missing.is_empty() {
            String::new()
        } else {
            format!(
                "\nAfter that add {peer} here, for the case that the node of this machine fails, to:\n  {}\n",
                missing.join("\n  ")
            )
        };
        let then = if replication.replicas < replication.wanted {
            format!(
                "The cluster has {} of {} requested replicas. The others are created as soon as there are {} machines.",
                replication.replicas, replication.wanted, replication.wanted
            )
        } else {
            format!(
                "The cluster has its {} replicas: to move some to the new machine run sealane node \
                 add control-plane-{}",
                replication.replicas, args.name
            )
        };
        format!("{}{more}\n{then}", handover(&to, "On the new machine, with the same programs"))
    });
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::{super::files::Contents, *};

    fn node(name: &str, address: &str, state: &str) -> v1::NodeInfo {
        v1::NodeInfo {
            kind: Kind::ControlPlane.into(),
            name: name.into(),
            address: address.into(),
            state: state.into(),
            ..Default::default()
        }
    }

    #[test]
    fn an_invitation_lists_only_current_reachable_members() {
        let mut nodes = vec![
            node("control-plane-1", "10.0.0.1:7000", "active"),
            node("control-plane-2", "10.0.0.2:7000", "removed"),
        ];
        assert_eq!(members(&nodes, "2").unwrap(), ["10.0.0.1:7000"]);
        let error_text = members(&nodes, "1").unwrap_err().to_string();
        assert!(error_text.contains("belongs to the cluster already"), "{error_text}");
        nodes.push(node("control-plane-3", "127.0.0.1:7000", "active"));
        let error_text = members(&nodes, "2").unwrap_err().to_string();
        assert!(error_text.contains("no other machine reaches"), "{error_text}");
    }

    #[test]
    fn the_default_replication_factor_is_at_least_three() {
        let usual = |replicas, wanted_replicas| {
            default_replication_factor(&v1::ClusterStatusReply { replicas, wanted_replicas, ..Default::default() })
        };
        assert_eq!([usual(1, 1), usual(1, 5), usual(5, 5)], [3, 5, 5]);
    }

    #[test]
    fn a_peer_is_added_once_and_only_to_a_line_that_setup_wrote() {
        let text = "cluster:\n  bootstrap: true\n  peers: []\nidentity:\n";
        let start = "  peers: [";
        let one = with_peer(text, start, "10.0.0.2:7000").unwrap();
        assert!(one.contains("\n  peers: [\"10.0.0.2:7000\"]\n"), "{one}");
        assert_eq!(with_peer(&one, start, "10.0.0.2:7000").unwrap(), one);
        let two = with_peer(&one, start, "10.0.0.3:7000").unwrap();
        assert!(two.contains("[\"10.0.0.2:7000\", \"10.0.0.3:7000\"]"), "{two}");
        assert_eq!(with_peer("cluster: { peers: [] }\n", start, "a:1"), None);
    }

    #[test]
    fn a_peer_can_be_added_to_every_generated_address_list() {
        let machine = plan::Machine {
            data: plan::DATA,
            name: "1".into(),
            hostname: "mx.example.org".into(),
            address: "10.0.0.1".parse().unwrap(),
            peers: Vec::new(),
            bootstraps: true,
            shards: None,
            encrypts: true,
            is_automated: true,
            v6: false,
            acme: None,
            pickup_url: None,
            listeners: plan::Listeners::All,
            shared: SharedSettings::default(),
        };
        let mut parts = Vec::from(machine.configurations());
        parts.push(plan::context(&machine));
        for (file, start) in LISTS {
            let part = parts.iter().find(|p| p.files[0].path == file).unwrap();
            let Contents::Texts(texts) = &part.make else { panic!("{file} is a text") };
            let new = with_peer(&texts[0], start, "10.0.0.2:7000").expect(file);
            assert!(new.contains("\"10.0.0.2:7000\"]\n"), "{new}");
        }
    }
}
