//! `sealane`, the admin command line. It is a gRPC client of the control plane, and holds no
//! cluster state.
#![forbid(unsafe_code)]

/// Like `println!`, but exits quietly if standard output is a closed pipe.
macro_rules! say {
    ($($text:tt)*) => {
        $crate::output::write_line(format_args!($($text)*))
    };
}

mod commands;
mod connect;
mod help;
mod input;
mod local_config;
mod output;
mod x509;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use commands::{
    operate::{
        audit, backup, confirm_time, console, doctor, events, message, node, queue, restore,
    },
    protect_and_prove::{certified, content, encryption, pki, proof, statement, tls, trace},
    receive_and_send::{api_key, dkim, explain, policy, suppression, webhook},
    reference,
    start::{certificate, context, dns, import, roles, setup},
};
use connect::{kubernetes, revoked_nodes};
use sealane_cluster_admin::states;
use sealane_wire::v1::change_node_request::Action as Change;
use std::{ffi::OsString, io::IsTerminal, path::PathBuf, process::ExitCode};
use tokio::runtime::Builder;

/// Administers a Sealane cluster.
///
/// Tell it once where the cluster is and who you are:
///
///   export SEALANE_CONTROL=127.0.0.1:7001,127.0.0.1:7002
///   export SEALANE_CERT=pki/me.crt SEALANE_KEY=pki/me.key SEALANE_CA=pki/ca.crt
///
/// Or keep this under a name: sealane context add NAME
///
/// Then: sealane cluster status · sealane queue list · sealane policy apply -f policy.yaml
///
/// On a new server begin with: sealane setup --help. When something is wrong: sealane doctor
#[derive(Parser, Debug)]
#[command(version, verbatim_doc_comment, after_help = EXIT_CODES)]
struct Cli {
    #[command(flatten)]
    connection: Connection,
    /// Use this saved context: see `sealane context`.
    #[arg(long, global = true, env = "SEALANE_CONTEXT", value_name = "NAME")]
    context: Option<String>,
    /// Output format. Default: table on a terminal, json otherwise. Only `message list` writes csv.
    #[arg(short, long, global = true, value_enum, env = "SEALANE_OUTPUT")]
    output: Option<Format>,
    #[command(subcommand)]
    command: Command,
}

/// The exit codes listed in `--help`. Scripts rely on them, so they must not change.
const EXIT_CODES: &str = "Exit codes:
  0   done
  1   refused or failed; `doctor`: a check failed
  2   wrong command line
  64  wrong input file
  69  no control-plane node answered: try again later
`statement`, `content check` and the `verify` commands have their own: see their --help.";

#[derive(Args, Debug, Clone, Default)]
struct Connection {
    /// Control-plane gRPC addresses, comma-separated; tried in turn.
    #[arg(
        long,
        global = true,
        env = "SEALANE_CONTROL",
        value_name = "ADDRESS",
        value_delimiter = ','
    )]
    control: Vec<String>,
    /// Your client certificate (role admin, viewer, helpdesk or backup).
    #[arg(long, global = true, env = "SEALANE_CERT", value_name = "FILE")]
    cert: Option<PathBuf>,
    /// The private key of your certificate.
    #[arg(long, global = true, env = "SEALANE_KEY", value_name = "FILE")]
    key: Option<PathBuf>,
    /// The cluster's CA certificate.
    #[arg(long, global = true, env = "SEALANE_CA", value_name = "FILE")]
    ca: Option<PathBuf>,
    /// The connection of `kubectl sealane`, which takes the place of the addresses and files.
    #[arg(skip)]
    tunnel: Option<kubernetes::Tunnel>,
    #[arg(skip)]
    preflight: sealane_cluster_admin::Preflight,
    #[arg(skip)]
    revoked_nodes: revoked_nodes::Memory,
}

/// The values of `--output`.
#[derive(ValueEnum, Debug, Clone, Copy, PartialEq, Eq)]
enum Format {
    Table,
    Json,
    Csv,
}

/// The formats that every command can write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Output {
    Table,
    Json,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Set up this server: certificates, configuration, services and a first policy.
    ///
    /// Running it again creates what is missing and changes nothing else. It stops if it would have
    /// to overwrite a file that it did not write.
    ///
    ///   sealane setup --hostname mx.example.org --domain example.org --route imap.example.org
    ///   sealane setup --hostname mx.example.org --domain example.org --dry-run
    #[command(verbatim_doc_comment)]
    Setup(setup::SetupArgs),
    /// Add this server to a cluster, using the invitation from `sealane node invite`.
    Join(setup::join::JoinArgs),
    /// Translate the configuration of Postfix into a policy.
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Check for problems with certificates, processes, ports, disks, the cluster, its policy and
    /// DNS.
    Doctor(doctor::DoctorArgs),
    /// Serve the web console: for yourself on this machine, or with --config for a team.
    Console(console::ConsoleArgs),
    /// Manage contexts: saved cluster addresses and identities.
    #[command(subcommand)]
    Context(context::ContextCommand),
    /// Show your name and role, and the domains and submitters that it is limited to.
    Whoami,
    /// Print a shell completion script.
    ///
    /// Example: sealane completion bash > /etc/bash_completion.d/sealane
    Completion {
        /// The shell to generate the script for.
        shell: clap_complete::Shell,
    },
    /// Write manual pages.
    Man {
        /// The folder to write to, such as /usr/local/share/man/man1.
        dir: PathBuf,
    },
    /// Create a CA and identities for clusters outside Kubernetes, or revoke an identity.
    #[command(subcommand)]
    Pki(pki::PkiCommand),
    /// Show the cluster's status, raise its replication factor, or confirm its time.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Manage control-plane and relay nodes.
    #[command(subcommand)]
    Node(NodeCommand),
    /// Show whether the volumes are encrypted, or rotate their key.
    #[command(subcommand)]
    Encryption(encryption::EncryptionCommand),
    /// Inspect and manage queued mail.
    #[command(subcommand)]
    Queue(queue::QueueCommand),
    /// Find queued, finished and refused mail, prove its delivery, or remove its records.
    #[command(subcommand)]
    Message(message::MessageCommand),
    /// Print what happened to mail as JSON lines, oldest first, for a SIEM or a script.
    ///
    ///   sealane events --since 1h --type bounced
    ///   sealane events --follow --cursor-file events.cursor
    #[command(verbatim_doc_comment)]
    Events(events::EventsArgs),
    /// Manage the policy: served domains, submitters, destinations and rules.
    #[command(subcommand)]
    Policy(policy::PolicyCommand),
    /// Manage the addresses to which a submitter's mail is refused after a bounce or a complaint.
    #[command(subcommand)]
    Suppression(suppression::SuppressionCommand),
    /// Explain to which hosts and with which TLS mail for a domain would be delivered.
    #[command(subcommand)]
    Explain(explain::ExplainCommand),
    /// Manage DKIM signing keys.
    #[command(subcommand)]
    Dkim(dkim::DkimCommand),
    /// Manage the keys with which programs send through the HTTP API.
    #[command(subcommand)]
    ApiKey(api_key::ApiKeyCommand),
    /// Show whether events reach the webhooks, or send a test event.
    #[command(subcommand)]
    Webhook(webhook::WebhookCommand),
    /// Print the DNS records to publish.
    #[command(subcommand)]
    Dns(dns::DnsCommand),
    /// Show or renew the certificate that the relays obtain by ACME.
    #[command(subcommand)]
    Certificate(certificate::CertificateCommand),
    /// Review TLS with other domains: reports, refused clients and stricter policies.
    #[command(subcommand)]
    Tls(tls::TlsCommand),
    /// Show who changed nodes, the policy or messages, and who made backups.
    Audit(audit::AuditArgs),
    /// Check a message's S/MIME or OpenPGP protection, or import S/MIME keys.
    #[command(subcommand)]
    Content(content::ContentCommand),
    /// Verify a message's signed trace, show its evidence, or manage the signing keys.
    #[command(subcommand)]
    Trace(trace::TraceCommand),
    /// Verify the proof page of a message.
    #[command(subcommand)]
    Proof(proof::ProofCommand),
    /// Show the signed statement of a day: what became of the mail of each submitter.
    ///
    /// The exit status is 3 if an account does not balance.
    Statement(statement::StatementArgs),
    /// Certified delivery: receipts that a court can check, and answers to offers.
    #[command(subcommand)]
    Certified(certified::CertifiedCommand),
    /// Create, rotate, list or inspect backups of the queue, the policy and the records.
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    /// Restore a backup into a fresh cluster.
    ///
    /// The whole file is verified first, and a damaged one is refused before anything is sent. The
    /// cluster must never have had a policy or accepted a message, and needs at least as many
    /// shards as the backup. If a restore is interrupted, run it again to resume.
    ///
    /// A backup made with --encrypt also gives back the audit trail, history, events, books and
    /// evidence. Revocations, withdrawals and `message forget` since the backup must be repeated.
    ///
    /// Mail that was delivered after the backup was made is delivered again. To review the mail
    /// before any of it is sent, restore it on hold and then release it:
    ///
    ///   sealane restore nightly.backup --hold "restored, not checked yet" --yes
    ///   sealane queue list
    ///   sealane queue release 0c3d...     (or --all)
    #[command(verbatim_doc_comment)]
    Restore(restore::RestoreArgs),
}

#[derive(Subcommand, Debug)]
enum ClusterCommand {
    /// Show the Raft groups with their leaders, voters and queued mail.
    Status,
    /// Raise the replication factor, as soon as there are enough nodes. Mail keeps flowing.
    Copies {
        /// The number of replicas: 3, 5 or 7. It cannot be lowered again.
        copies: u32,
    },
    /// Confirm that the nodes' clocks are right, after a jump or a long downtime.
    ///
    /// Until then, or for 30 minutes by default, the nodes go by their old time. Their clocks must be
    /// within an hour of this machine's.
    ConfirmTime,
}

#[derive(Subcommand, Debug)]
enum NodeCommand {
    /// Write an invitation file with which another machine joins the cluster.
    ///
    /// It contains that machine's identities, the cluster's addresses and the SMTP certificate.
    /// Run this as root on the machine that has the cluster's CA.
    ///
    ///   sealane node invite 2 --address 10.0.0.2
    #[command(verbatim_doc_comment)]
    Invite(setup::invite::InviteArgs),
    /// List all nodes with their states, and how many shards each holds and leads (actual/planned).
    List,
    /// Put a spare node into service. Replicas and leadership move to it one at a time.
    Add {
        /// The node's name from `node list`.
        node: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Move a node's replicas to the other nodes, then remove it permanently. It keeps working
    /// until then.
    Remove {
        /// The node's name from `node list`, or its id if the name was used twice.
        node: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Replace a node whose volume is lost. The old node id never becomes valid again.
    Replace {
        /// The lost node's name from `node list`, or its id if the name was used twice.
        node: String,
        /// The spare that takes over its replicas. Default: the oldest spare in the zone with the
        /// fewest active nodes, or the next node that joins.
        #[arg(long)]
        with: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
}

#[derive(Args, Debug, Clone, Copy)]
struct Wait {
    /// Return as soon as the change is committed, without waiting for the replicas to move.
    #[arg(long)]
    no_wait: bool,
}

fn main() -> ExitCode {
    sealane_runtime::panics::abort_unless_contained();
    let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    if program.ends_with(kubernetes::SUPERVISOR) {
        return kubernetes::supervise();
    }
    let (cli, plugin, mut runtime) = if program.ends_with(kubernetes::PLUGIN) {
        let (cli, flags) =
            kubernetes::parse(std::env::args_os()).unwrap_or_else(|e| exit_unparsed(&e));
        // A worker keeps the one connection alive while a command waits for an editor or an answer.
        (cli, Some(flags), Builder::new_multi_thread())
    } else {
        let cli = help::grouped(Cli::command())
            .try_get_matches()
            .and_then(|matches| Cli::from_arg_matches(&matches))
            .unwrap_or_else(|e| exit_unparsed(&e));
        (cli, None, Builder::new_current_thread())
    };
    let runtime = match runtime.worker_threads(1).enable_all().build() {
        Ok(r) => r,
        Err(e) => {
            eprintln!("sealane: {e}");
            return ExitCode::FAILURE;
        }
    };
    let result = match plugin {
        Some(flags) => runtime.block_on(kubernetes::run(cli, flags)),
        None => runtime.block_on(run(cli)),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("sealane: {e:#}");
            ExitCode::from(exit_code(&e))
        }
    }
}

/// Prints the help, the version or the mistake at which parsing has stopped, and exits.
fn exit_unparsed(error: &clap::Error) -> ! {
    if !error.use_stderr() {
        error.exit();
    }
    // There is nowhere to report that standard error cannot be written.
    let _ = error.print();
    let arguments: Vec<OsString> = std::env::args_os().collect();
    std::process::exit(UsageError::exit_code(&arguments).into())
}

/// A mistake in the command line that is found only after it has been parsed.
#[derive(Debug)]
struct UsageError(String);

impl UsageError {
    /// The usual exit code, which is the one that clap uses.
    const EXIT_CODE: u8 = 2;

    /// Returns the exit code for a mistake in `arguments`. For `statement verify`, 2 is a verdict.
    fn exit_code(arguments: &[OsString]) -> u8 {
        if statement::verify::is_called_by(arguments) {
            sealane_runtime::exit_code::CONFIG
        } else {
            Self::EXIT_CODE
        }
    }
}

impl std::fmt::Display for UsageError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for UsageError {}

fn exit_code(error: &anyhow::Error) -> u8 {
    if error.is::<sealane_policy::PolicyError>()
        || error.is::<sealane_postfix_import::ImportError>()
    {
        sealane_runtime::exit_code::CONFIG
    } else if error.is::<connect::Unreachable>() || error.is::<kubernetes::Unavailable>() {
        sealane_runtime::exit_code::UNAVAILABLE
    } else if error.is::<UsageError>() {
        UsageError::exit_code(&std::env::args_os().collect::<Vec<_>>())
    } else if error.is::<statement::Unbalanced>() {
        statement::EXIT_UNBALANCED
    } else {
        1
    }
}

async fn run(mut cli: Cli) -> anyhow::Result<()> {
    let default = if std::io::stdout().is_terminal() {
        Output::Table
    } else {
        Output::Json
    };
    let chosen = match (cli.output, &cli.command) {
        (Some(Format::Table), _) => Some(Output::Table),
        (Some(Format::Json), _) => Some(Output::Json),
        (None, _) | (_, Command::Message(message::MessageCommand::List(_))) => None,
        (Some(Format::Csv), _) => {
            let why = "only `message list` writes csv: use -o table or -o json";
            return Err(UsageError(why.to_owned()).into());
        }
    };
    let output = chosen.unwrap_or(default);
    let needs_no_cluster = matches!(
        cli.command,
        Command::Pki(pki::PkiCommand::Authority(_))
            | Command::Setup(_)
            | Command::Join(_)
            | Command::Import(_)
            | Command::Proof(_)
            | Command::Statement(statement::StatementArgs {
                command: Some(_),
                ..
            })
            | Command::Console(console::ConsoleArgs {
                config: Some(_),
                ..
            })
            | Command::Context(_)
            | Command::Completion { .. }
            | Command::Man { .. }
    );
    if !needs_no_cluster && cli.connection.tunnel.is_none() {
        cli.connection = context::resolve(cli.connection, cli.context.as_deref())?;
    }
    roles::check(&cli.command, &cli.connection)?;
    let result = match cli.command {
        Command::Setup(args) => Box::pin(setup::run(args, &cli.connection, output)).await,
        Command::Join(args) => Box::pin(setup::join::run(args, output)).await,
        Command::Import(c) => import::run(c, chosen),
        Command::Doctor(args) => Box::pin(doctor::run(&args, &cli.connection, output)).await,
        Command::Console(args) => Box::pin(console::run(args, &cli.connection, output)).await,
        Command::Context(c) => context::run(c, &cli.connection, output),
        Command::Whoami => roles::whoami(&cli.connection, output).await,
        Command::Completion { shell } => reference::completion(shell),
        Command::Man { dir } => reference::manual(&dir),
        Command::Pki(pki::PkiCommand::Authority(c)) => pki::run(c),
        Command::Pki(pki::PkiCommand::Revocation(c)) => {
            pki::revocations::run(c, &cli.connection, output).await
        }
        Command::Suppression(c) => Box::pin(suppression::run(c, &cli.connection, output)).await,
        Command::Encryption(c) => encryption::run(c, &cli.connection, output).await,
        Command::Cluster(ClusterCommand::ConfirmTime) => {
            confirm_time::run(&cli.connection, output).await
        }
        Command::Cluster(ClusterCommand::Status) => {
            output::cluster_status(&cli.connection, output).await
        }
        Command::Cluster(ClusterCommand::Copies { copies }) => {
            node::set_replication_factor(&cli.connection, output, copies).await
        }
        Command::Node(NodeCommand::Invite(args)) => {
            Box::pin(setup::invite::run(args, &cli.connection, output)).await
        }
        Command::Node(NodeCommand::List) => node::list(&cli.connection, output).await,
        Command::Node(NodeCommand::Add { node, wait }) => {
            node::change(
                &cli.connection,
                output,
                Change::Add,
                node,
                String::new(),
                wait,
            )
            .await
        }
        Command::Node(NodeCommand::Remove { node, wait }) => {
            node::change(
                &cli.connection,
                output,
                Change::Remove,
                node,
                String::new(),
                wait,
            )
            .await
        }
        Command::Node(NodeCommand::Replace { node, with, wait }) => {
            let with = with.unwrap_or_default();
            node::change(&cli.connection, output, Change::Replace, node, with, wait).await
        }
        Command::Queue(c) => queue::run(c, &cli.connection, output).await,
        Command::Dns(c) => Box::pin(dns::run(c, &cli.connection, chosen)).await,
        Command::Webhook(c) => Box::pin(webhook::run(c, &cli.connection, output)).await,
        Command::Certificate(c) => Box::pin(certificate::run(c, &cli.connection, output)).await,
        Command::Message(message::MessageCommand::List(args))
            if cli.output == Some(Format::Csv) =>
        {
            Box::pin(message::list::export(&args, &cli.connection)).await
        }
        Command::Message(c) => message::run(c, &cli.connection, output).await,
        Command::Events(args) => Box::pin(events::run(&args, &cli.connection, chosen)).await,
        Command::Explain(c) => Box::pin(explain::run(c, &cli.connection, output)).await,
        Command::Audit(args) => audit::run(&args, &cli.connection, output).await,
        Command::Policy(c) => policy::run(c, &cli.connection, chosen, output).await,
        Command::Content(c) => match content::run(&c, chosen, output) {
            0 => Ok(()),
            status => std::process::exit(status.into()),
        },
        Command::Dkim(c) => Box::pin(dkim::run(c, &cli.connection, chosen, output)).await,
        Command::ApiKey(c) => Box::pin(api_key::run(c, &cli.connection, output)).await,
        Command::Tls(c) => tls::run(c, &cli.connection, chosen, output).await,
        Command::Trace(c) => match Box::pin(trace::run(c, &cli.connection, output)).await? {
            0 => Ok(()),
            status => std::process::exit(status.into()),
        },
        Command::Proof(c) => match proof::check(&c, output) {
            0 => Ok(()),
            status => std::process::exit(status.into()),
        },
        Command::Statement(args) => match &args.command {
            None => Box::pin(statement::run(&args, &cli.connection, output)).await,
            Some(statement::StatementCommand::Verify(args)) => {
                std::process::exit(statement::verify::run(args, output).into())
            }
        },
        Command::Certified(c) => {
            match Box::pin(certified::run(c, &cli.connection, output)).await? {
                0 => Ok(()),
                status => std::process::exit(status.into()),
            }
        }
        Command::Backup(c) => Box::pin(backup::run(c, &cli.connection, output)).await,
        Command::Restore(args) => Box::pin(restore::run(args, &cli.connection, output)).await,
    };
    cli.connection.remember_revoked_nodes();
    result.map_err(|error| roles::explain(error, &cli.connection))
}

#[cfg(test)]
mod tests {
    use super::{Cli, connect, exit_code};
    use clap::{Command, CommandFactory, Parser};

    fn assert_documented(command: &Command, path: &str) {
        assert!(command.get_about().is_some(), "{path} has no help text");
        for a in command.get_arguments() {
            assert!(
                a.get_help().is_some(),
                "{path}: {} has no help text",
                a.get_id()
            );
        }
        for c in command.get_subcommands() {
            assert_documented(c, &format!("{path} {}", c.get_name()));
        }
    }

    #[test]
    fn every_command_and_flag_has_help_text() {
        Cli::command().debug_assert();
        assert_documented(&Cli::command(), "sealane");
    }

    #[test]
    fn the_file_to_write_is_named_by_out_or_its_alias_to() {
        for command in [
            "backup create",
            "certified evidence TX",
            "message proof ID",
            "node invite 2",
            "statement",
        ] {
            for flag in ["--out", "--to"] {
                let line = format!("sealane {command} {flag} a.file");
                let parsed = Cli::try_parse_from(line.split(' ')).map(|cli| cli.command);
                assert!(parsed.is_ok(), "{line}: {parsed:?}");
            }
        }
    }

    #[test]
    fn an_unreachable_cluster_exits_with_69_and_a_refusal_with_1() {
        let unreachable = anyhow::Error::from(connect::Unreachable("  a:1: no answer".into()));
        assert_eq!(exit_code(&unreachable), 69);
        assert_eq!(exit_code(&unreachable.context("node list")), 69);
        assert_eq!(exit_code(&anyhow::anyhow!("refused")), 1);
    }
}
