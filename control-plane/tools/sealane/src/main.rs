//! `sealane`, the admin command line. It is a gRPC client of the control plane, and holds no
//! cluster state.
#![forbid(unsafe_code)]

/// Like `println!`, but exits quietly if standard output is a closed pipe.
macro_rules! say {
    ($($text:tt)*) => {
        $crate::output::write_line(format_args!($($text)*))
    };
}

mod atomic_file;
mod commands;
mod connect;
mod help;
mod input;
mod local_config;
mod output;
mod prompt;
mod x509;

use clap::{Args, CommandFactory, FromArgMatches, Parser, ValueEnum};
use commands::{Command, protect_and_prove::statement, receive_and_send::sendmail};
use connect::{kubernetes, revoked_nodes};
use sealane_cluster_admin::states;
use std::{ffi::OsString, path::PathBuf, process::ExitCode};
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
`sendmail`, `statement`, `content check` and the `verify` commands have their own: see their --help.";

#[derive(Args, Debug, Clone, Default)]
struct Connection {
    /// Control-plane gRPC addresses, comma-separated; tried in turn.
    #[arg(long, global = true, env = "SEALANE_CONTROL", value_name = "ADDRESS", value_delimiter = ',')]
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

fn main() -> ExitCode {
    sealane_runtime::panics::abort_unless_contained();
    let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
    if program.ends_with(kubernetes::SUPERVISOR) {
        return kubernetes::supervise();
    }
    if let Some(exit_code) = sendmail::run_if_called(&program) {
        return exit_code;
    }
    let (cli, plugin, mut runtime) = if program.ends_with(kubernetes::PLUGIN) {
        let (cli, flags) = kubernetes::parse(std::env::args_os()).unwrap_or_else(|e| exit_unparsed(&e));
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
        None => runtime.block_on(commands::run(cli)),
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
        if statement::verify::is_called_by(arguments) { sealane_runtime::exit_code::CONFIG } else { Self::EXIT_CODE }
    }
}

impl std::fmt::Display for UsageError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for UsageError {}

fn exit_code(error: &anyhow::Error) -> u8 {
    if error.is::<sealane_policy::PolicyError>() || error.is::<sealane_postfix_import::ImportError>() {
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

#[cfg(test)]
mod tests {
    use super::{Cli, connect, exit_code};
    use clap::{Command, CommandFactory, Parser};

    fn assert_documented(command: &Command, path: &str) {
        assert!(command.get_about().is_some(), "{path} has no help text");
        for a in command.get_arguments() {
            assert!(a.get_help().is_some(), "{path}: {} has no help text", a.get_id());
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
        for command in ["backup create", "certified evidence TX", "message proof ID", "node invite 2", "statement"] {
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
