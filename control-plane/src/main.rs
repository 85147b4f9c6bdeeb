//! `control-plane --config FILE [--name NAME] [--zone ZONE] [--check | salvage --out FILE | force-new-cluster]`
#![forbid(unsafe_code)]

use clap::{CommandFactory, Parser, Subcommand, error::ErrorKind};
use control_plane::{
    config::{ControlPlaneConfig, check_files},
    node, processor, salvage, survivor,
};
use std::{io::Write, path::PathBuf, process::ExitCode};

/// Sealane's control plane: keeps the replicated mail queue, policy and membership.
///
/// Exits with 64 when the configuration is wrong, naming the field, before anything binds.
#[derive(Parser, Debug)]
#[command(version)]
struct Arguments {
    /// YAML configuration; docs/configuration.md describes every field.
    #[arg(long, env = "SEALANE_CONFIG", global = true)]
    config: Option<PathBuf>,
    /// The node's name, in place of `name` in the configuration.
    #[arg(long, env = "SEALANE_NAME", global = true)]
    name: Option<String>,
    /// The node's zone, in place of `zone` in the configuration. An empty value is ignored.
    #[arg(long, env = "SEALANE_ZONE", global = true)]
    zone: Option<String>,
    /// Check the configuration and the files that it names, and start nothing. Exits with 0 and no output,
    /// or with 64 and the error. It is safe beside a running node.
    #[arg(long)]
    check: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Write the intact mail and policy of a damaged volume as a backup, and report what is lost.
    ///
    /// Use it when the node refuses its volume and no other node has the mail. The node must be
    /// stopped. The volume is only read. `sealane restore` puts the backup into a new cluster.
    ///
    /// Example: control-plane salvage --config /etc/sealane/control-plane.yaml --out
    /// /backups/salvaged.sealane
    Salvage(salvage::Arguments),
    /// Make this node a cluster of one, after most nodes are lost for good.
    ///
    /// It keeps the queue, policy, history, proofs and audit trail of this node's volume, which must
    /// be intact. All nodes must be stopped, and the others can never return. Without --yes, the
    /// command only reports what may be lost. See docs/lone-survivor.md.
    ///
    /// Example: control-plane force-new-cluster --config /etc/sealane/control-plane.yaml --hold
    /// recovered --yes
    ForceNewCluster(survivor::Arguments),
}

fn main() -> ExitCode {
    sealane_runtime::panics::abort_unless_contained();
    if let Err(error) = processor::check() {
        eprintln!("control-plane: {error}");
        return ExitCode::FAILURE;
    }
    let Arguments { config, name, zone, check, command } = Arguments::parse();
    // clap cannot require an option that may come before or after the subcommand.
    let Some(config) = config else {
        let missing = "--config <CONFIG> is required, unless SEALANE_CONFIG is set";
        Arguments::command().error(ErrorKind::MissingRequiredArgument, missing).exit()
    };
    let adjust = |c: &mut ControlPlaneConfig| {
        c.rename(name)?;
        c.override_zone(zone.as_deref())
    };
    if check {
        return sealane_runtime::process::check("control-plane", &config, adjust, check_files);
    }
    sealane_runtime::process::run("control-plane", &config, adjust, check_files, |config| async move {
        match command {
            None => Box::pin(node::run(config)).await,
            Some(Command::Salvage(arguments)) => {
                let report = salvage::run(&config, &arguments).await?;
                Ok(write!(std::io::stdout(), "{report}")?)
            }
            Some(Command::ForceNewCluster(arguments)) => {
                Box::pin(survivor::run(&config, arguments, std::io::stdout())).await
            }
        }
    })
}
