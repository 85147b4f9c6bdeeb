//! `relay-node --config FILE [--name NAME] [--check]`
#![forbid(unsafe_code)]

use clap::Parser;
use relay_node::{
    config::{ClientAddress, RelayNodeConfig},
    node::{self, check_files},
};
use std::{path::PathBuf, process::ExitCode};

/// Sealane's relay node: accepts mail over TLS, hands it to the replicated queue, delivers it over
/// TLS.
///
/// Keeps nothing on disk. Exits with 64 when the configuration is wrong, naming the field, before
/// anything binds.
#[derive(Parser, Debug)]
#[command(version)]
struct Arguments {
    /// YAML configuration; docs/configuration.md describes every field.
    #[arg(long, env = "SEALANE_CONFIG")]
    config: PathBuf,
    /// The node's name, in place of `name` in the configuration. Relays with the same certificate
    /// need different ones.
    #[arg(long, env = "SEALANE_NAME")]
    name: Option<String>,
    /// What the source address of a connection says, in place of `listeners.clientAddress`.
    #[arg(long, env = "SEALANE_CLIENT_ADDRESS", value_name = "kept|lost|lostInside|ignored")]
    client_address: Option<ClientAddress>,
    /// Check the configuration and the files that it names, and start nothing. Exits with 0 and no output,
    /// or with 64 and the error. It is safe beside a running node.
    #[arg(long)]
    check: bool,
    /// Deliver one notice from standard input without the cluster, and start nothing. `sealane notices run` uses it.
    #[arg(long, conflicts_with = "check")]
    deliver_notice: bool,
    /// Probe the route on standard input, and start nothing. `sealane setup` uses it.
    #[arg(long, conflicts_with_all = ["check", "deliver_notice"])]
    probe_route: bool,
}

fn main() -> ExitCode {
    sealane_runtime::panics::abort_unless_contained();
    let Arguments { config, name, client_address, check, deliver_notice, probe_route } = Arguments::parse();
    let adjust = |c: &mut RelayNodeConfig| {
        c.listeners.client_address = client_address.unwrap_or(c.listeners.client_address);
        c.rename(name)
    };
    if check {
        return sealane_runtime::process::check("relay-node", &config, adjust, check_files);
    }
    if deliver_notice {
        return sealane_runtime::process::run("relay-node", &config, adjust, |_| Ok(()), node::deliver_notice);
    }
    if probe_route {
        return sealane_runtime::process::run("relay-node", &config, adjust, |_| Ok(()), node::probe_route);
    }
    sealane_runtime::process::run("relay-node", &config, adjust, check_files, node::run)
}
