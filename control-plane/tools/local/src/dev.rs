//! The local cluster of `make run`: real processes that outlive the command that started them.
//!
//! One folder (`.run`) holds everything: the files of [`crate::layout`], `state.json` (the process
//! ids), `cluster.env` (the same for shell scripts), and the sink's mail. Every command locks the
//! folder, so `make kill` is safe while `make run` runs in the foreground.
//!
//! The release archive has this program too, so it must need neither the source tree, nor root, nor
//! a package beyond a minimal Debian. `make test-archive` checks that.

mod banner;
mod console;
mod env_file;
mod hint;
mod send;
mod start;
mod state;
mod stop;
mod supervise;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};

use crate::sink::{Sink, SinkConfig};

const DEFAULT_DIR: &str = ".run";

/// A local Sealane cluster: 3 control-plane nodes, 2 relay nodes, a TLS mail sink, the console, a
/// demo policy.
#[derive(Debug, Parser)]
#[command(name = "sealane-dev", version)]
pub struct Cli {
    /// Where the cluster keeps its files.
    #[arg(long, global = true, default_value = DEFAULT_DIR, value_name = "DIR")]
    dir: PathBuf,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a fresh cluster. Mail of an earlier, stopped run is removed.
    Run(RunArgs),
    /// Send a test message through the cluster.
    Send,
    /// SIGKILL one process.
    Kill {
        /// control-plane-1..3, relay-node-1..2, sink, console
        name: String,
    },
    /// Start a process that does not run, with the data it had.
    Start {
        /// control-plane-1..3, relay-node-1..2, sink, console
        name: String,
    },
    /// Stop the whole cluster, or shut down one process gracefully (SIGTERM).
    Stop {
        /// control-plane-1..3, relay-node-1..2, sink, console; omit it to stop all
        name: Option<String>,
    },
    /// Show which processes are running.
    Status,
    /// Print a new one-time link to the console.
    Console,
    /// Run only the mail sink.
    Sink(SinkArgs),
}

/// Options of `run`. A port is that of the first node of its kind; further nodes use the following
/// ports.
#[derive(Debug, Args)]
struct RunArgs {
    /// Route all mail here instead of to the sink. The server there must offer STARTTLS.
    #[arg(long, value_name = "HOST:PORT")]
    destination: Option<String>,
    /// Run in the background, and return once the cluster accepts mail. `stop` ends it.
    #[arg(long)]
    detach: bool,
    /// Where the listeners are opened.
    #[arg(long, default_value = "127.0.0.1", value_name = "ADDRESS")]
    host: std::net::IpAddr,
    /// MX listener (STARTTLS) of relay-node-1.
    #[arg(long, default_value_t = 2525, value_name = "PORT")]
    mx_port: u16,
    /// Submission listener (STARTTLS, AUTH) of relay-node-1.
    #[arg(long, default_value_t = 2587, value_name = "PORT")]
    submission_port: u16,
    /// Submissions listener (TLS from the start, AUTH) of relay-node-1.
    #[arg(long, default_value_t = 2465, value_name = "PORT")]
    submissions_port: u16,
    /// HTTPS listener of relay-node-1, with the HTTP API and the pick-up pages.
    #[arg(long, default_value_t = 2443, value_name = "PORT")]
    https_port: u16,
    /// gRPC of control-plane-1.
    #[arg(long, default_value_t = 7001, value_name = "PORT")]
    control_port: u16,
    /// Metrics and probes of control-plane-1. The relay nodes use the ports after those of the
    /// control plane.
    #[arg(long, default_value_t = 7101, value_name = "PORT")]
    metrics_port: u16,
    /// Port of the mail sink.
    #[arg(long, default_value_t = 2625, value_name = "PORT")]
    sink_port: u16,
    /// Port of the console, which listens only on loopback. Default: any free port.
    #[arg(long, value_name = "PORT")]
    console_port: Option<u16>,
    /// Added to every port above, so that a second cluster can run beside the first.
    #[arg(long, default_value_t = 0, value_name = "N")]
    port_offset: u16,
    /// The DNS server of the relay nodes and the console, as address:port. The relays probe it for
    /// DNSSEC when they start. Default: this machine's name servers.
    #[arg(long, value_name = "ADDRESS")]
    name_server: Option<SocketAddr>,
    /// OTLP collector (gRPC) for traces, for example http://127.0.0.1:4317
    #[arg(long, value_name = "URL")]
    otlp: Option<String>,
    /// Log filter of all processes.
    #[arg(long, default_value = "info,openraft=error", value_name = "FILTER")]
    log: String,
}

#[derive(Debug, Args)]
struct SinkArgs {
    #[arg(long, default_value = "127.0.0.1:2625")]
    listen: SocketAddr,
    /// Messages go to FOLDER/messages, one file each.
    #[arg(long)]
    folder: PathBuf,
}

/// Runs the subcommand.
///
/// # Errors
/// When it fails. The message is meant for the user.
pub fn main(cli: Cli) -> Result<ExitCode> {
    match cli.command {
        Command::Run(args) => start::run(&cli.dir, &args),
        Command::Send => send::send(&cli.dir),
        Command::Kill { name } => stop::kill(&cli.dir, &name),
        Command::Start { name } => start::start_one(&cli.dir, &name),
        Command::Stop { name: None } => stop::stop(&cli.dir),
        Command::Stop { name: Some(name) } => stop::stop_one(&cli.dir, &name),
        Command::Status => stop::status(&cli.dir),
        Command::Console => console::print_link(&cli.dir),
        Command::Sink(args) => sink(args),
    }
}

fn sink(args: SinkArgs) -> Result<ExitCode> {
    let runtime = runtime()?;
    runtime.block_on(async {
        let mut config = SinkConfig::at(args.listen, args.folder);
        config.verbose = true;
        let sink = Sink::start(config).await?;
        println!("sink listens on {}", sink.address());
        sink.forever().await
    })?;
    Ok(ExitCode::SUCCESS)
}

fn runtime() -> Result<tokio::runtime::Runtime> {
    Ok(tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?)
}
