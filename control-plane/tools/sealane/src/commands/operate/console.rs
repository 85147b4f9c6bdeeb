//! `sealane console`: the web console, for one person or as a service.
use crate::{Connection, Output, output::print};
use clap::Args;
use sealane_console::{DnsSettings, Hostname};
use sealane_runtime::{config, exit_code, shutdown};
use serde_json::json;
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

#[derive(Args, Debug)]
pub(crate) struct ConsoleArgs {
    /// The port on loopback. Default: any free port.
    #[arg(long, conflicts_with = "config")]
    port: Option<u16>,
    /// A host name of the relays, for the Domains page; may be given several times. Default: those
    /// of all relays if they use ACME.
    #[arg(long, value_name = "NAME", conflicts_with = "config")]
    hostname: Vec<Hostname>,
    /// The DNS server that the Domains page queries, as address:port. Default: this machine's name
    /// servers.
    #[arg(long, value_name = "ADDRESS", conflicts_with = "config")]
    name_server: Option<SocketAddr>,
    /// Serve a team over HTTPS, with logins by OpenID Connect, as this file describes.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
}

pub(crate) async fn run(args: ConsoleArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    match &args.config {
        Some(file) => Box::pin(service(file)).await,
        None => Box::pin(local(&args, connection, output)).await,
    }
}

async fn service(file: &Path) -> anyhow::Result<()> {
    let config = config::load(file, |_| Ok(()), sealane_console::check_files);
    let config = config.unwrap_or_else(|error| {
        eprintln!("sealane: {error}");
        std::process::exit(exit_code::CONFIG.into())
    });
    sealane_console::run_service(config, shutdown::token()).await
}

async fn local(args: &ConsoleArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let nodes = connection.channels()?.into_iter().map(|(address, channel)| (address, channel.into()));
    let print_link = move |link: &str| {
        print(output, &json!({ "url": link }), || {
            format!("Open the console with this link, which works once. Ctrl-C ends it.\n\n  {link}\n")
        });
    };
    let port = args.port.unwrap_or(0);
    let dns = DnsSettings { hostnames: args.hostname.clone(), name_server: args.name_server };
    let identity = connection.identity()?;
    let stop = shutdown::token();
    sealane_console::run_local(identity, nodes.collect(), port, dns, print_link, stop).await
}
