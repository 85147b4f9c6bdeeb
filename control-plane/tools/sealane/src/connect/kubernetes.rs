//! `kubectl sealane`: this program under the name `kubectl-sealane`, which finds its own way into a
//! RelayCluster.
//!
//! ```text
//!  flags ─► target ─────────► certificate ──────────► port_forward ─► the command
//!           RelayCluster, pod  signed by the operator
//! ```
//!
//! All requests to Kubernetes are made by running `kubectl`, which a plugin can rely on. Every
//! kubeconfig, credential plugin and proxy thus works as it does for kubectl itself, and `sealane`
//! needs no Kubernetes client, which would lengthen every build.
mod certificate;
mod flags;
mod kubectl;
mod port_forward;
mod target;

pub(crate) use flags::{Flags, parse};
pub(crate) use port_forward::{SUPERVISOR, supervise};

use crate::{
    Cli, Command,
    commands::{
        operate::{backup::BackupCommand, node::NodeCommand},
        protect_and_prove::{certified::CertifiedCommand, pki::PkiCommand, trace::TraceCommand},
        receive_and_send::policy::PolicyCommand,
    },
    connect::Unreachable,
};
use anyhow::ensure;
use kubectl::Kubectl;
use port_forward::PortForward;
use sealane_runtime::{grpc, identity::Identity};
use tonic::transport::Channel;

/// The file name under which kubectl finds this program.
pub(crate) const PLUGIN: &str = "kubectl-sealane";
/// The label with a RelayCluster's name, on its pods and on requests for certificates.
const CLUSTER_LABEL: &str = "sealane.io/cluster";

/// The error when a part of Kubernetes or of the cluster is down, so that a retry may succeed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unavailable(String);

/// A connection to one control-plane pod through a forwarded port.
#[derive(Debug, Clone)]
pub(crate) struct Tunnel {
    pub(crate) identity: Identity,
    /// The local address, and the channel that all calls share. kubectl stops forwarding when one
    /// of its connections is reset, which can happen whenever one is closed.
    pub(crate) node: (String, Channel),
    /// What the operator finds wrong with the Secret of the volume key. Pods see a change of it only
    /// after a while, and never see its deletion.
    pub(crate) volume_key_problem: Option<String>,
}

/// Whether a command talks to the control plane.
fn needs_cluster(command: &Command) -> bool {
    use CertifiedCommand::{Accept, Open, Refuse, Verify};
    use PolicyCommand::{Lint, Schema, Verifier};
    !matches!(
        command,
        Command::Setup(_)
            | Command::Join(_)
            | Command::Import(_)
            | Command::Sendmail(_)
            | Command::Sidecar(_)
            | Command::Container(_)
            | Command::Console(crate::commands::operate::console::ConsoleArgs { config: Some(_), .. })
            | Command::Context(_)
            | Command::Completion { .. }
            | Command::Man { .. }
            | Command::Content(_)
            | Command::Proof(_)
            | Command::Statement(crate::commands::protect_and_prove::statement::StatementArgs { command: Some(_), .. })
            | Command::Node(NodeCommand::Invite(_))
            | Command::Pki(PkiCommand::Authority(_))
            | Command::Policy(Lint { .. } | Schema | Verifier { .. })
            | Command::Backup(BackupCommand::Inspect { .. } | BackupCommand::List { .. })
            | Command::Trace(TraceCommand::Verify(_))
            | Command::Certified(Verify { .. } | Accept(_) | Refuse(_) | Open { .. })
    )
}

/// Runs a command in the RelayCluster that `flags` select. It blocks its thread while it connects.
pub(crate) async fn run(mut cli: Cli, flags: Flags) -> anyhow::Result<()> {
    ensure!(
        cli.connection.control.is_empty(),
        "--control: kubectl sealane finds the control plane itself. To give addresses, run sealane"
    );
    if !needs_cluster(&cli.command) {
        return Box::pin(crate::commands::run(cli)).await;
    }
    let kubectl = Kubectl::new(flags.kubectl);
    let cluster = target::cluster(&kubectl, flags.relay_cluster.as_deref())?;
    let pod = target::pod(&kubectl, &cluster)?;
    let given = &cli.connection;
    let identity = match (&given.cert, &given.key, &given.ca) {
        (None, None, None) => {
            given.enforcing_revocations(certificate::request(&kubectl, &cluster, certificate::TIMEOUT)?)
        }
        _ => given.identity()?,
    };
    let (forward, address) = PortForward::start(&kubectl, &pod)?;
    let address = address.to_string();
    let node = (address.clone(), grpc::channel(&address, &identity)?);
    cli.connection.control = vec![address];
    cli.connection.tunnel = Some(Tunnel { identity, node, volume_key_problem: cluster.volume_key_problem });
    let result = Box::pin(crate::commands::run(cli)).await;
    let messages = forward.stop();
    match result {
        Err(e) if e.is::<Unreachable>() && !messages.is_empty() => {
            Err(e.context(format!("kubectl port-forward to {pod}: {messages}")))
        }
        other => other,
    }
}
