//! `sealane sendmail`, and the same under the names `sendmail`, `mailq` and `newaliases`.
use clap::Args;
use sealane_sendmail::Program;
use std::{ffi::OsString, path::Path, process::ExitCode};

/// EX_OSERR of sysexits.h.
const EXIT_NO_RUNTIME: u8 = 71;

#[derive(Args, Debug)]
pub(crate) struct SendmailArgs {
    /// The options and recipients. The options of other commands, such as --output, do not apply.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

pub(crate) async fn run(args: &SendmailArgs) -> u8 {
    sealane_sendmail::run(Program::Sendmail, &args.arguments).await
}

/// Runs the command if this process is called as one of sendmail's. That has to be decided before clap sees the
/// arguments, because it would take `-oi` for an output format.
pub(crate) fn run_if_called(path: &Path) -> Option<ExitCode> {
    let arguments: Vec<OsString> = std::env::args_os().skip(1).collect();
    let (program, arguments) = match (Program::named(path), &arguments[..]) {
        (Some(program), all) => (program, all),
        (None, [_, only]) if only == "--help" || only == "-h" => return None,
        (None, [command, rest @ ..]) if command == "sendmail" => (Program::Sendmail, rest),
        (None, _) => return None,
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let exit_code = match runtime.enable_all().build() {
        Ok(runtime) => {
            let exit_code = runtime.block_on(sealane_sendmail::run(program, arguments));
            // A DNS look-up that has timed out may still occupy its thread.
            runtime.shutdown_background();
            exit_code
        }
        Err(error) => {
            eprintln!("sendmail: {error}");
            EXIT_NO_RUNTIME
        }
    };
    Some(exit_code.into())
}
