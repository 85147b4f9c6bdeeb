//! The local cluster's console: `sealane console` with the admin identity.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::hint;
use super::state::{RunFolder, State};
use crate::process::Spec;

/// The name of its process.
pub(super) const NAME: &str = "console";

/// The request that the button "Print a new link" makes.
const LINK_REQUEST: &[u8] =
    b"POST /login/link HTTP/1.1\r\nHost: localhost\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn spec(state: &State) -> Spec {
    let layout = &state.layout;
    let mut args = ["console", "--output", "json"].map(str::to_owned).to_vec();
    args.extend(state.console_port.map(|port| format!("--port={port}")));
    args.extend(state.name_server.map(|server| format!("--name-server={server}")));
    args.push(format!("--control={}", layout.control_addresses()));
    args.push(format!("--cert={}", layout.certificate("admin").display()));
    args.push(format!("--key={}", layout.key("admin").display()));
    args.push(format!("--ca={}", layout.ca().display()));
    Spec {
        namespace: None,
        environment: Vec::new(),
        name: NAME.to_owned(),
        program: layout.sealane(),
        args,
        log: layout.log(NAME),
        folder: state.data(NAME),
    }
}

/// Empties the log, whose links died with the last process. Only its owner may read it, because a
/// link gives the rights of the admin identity.
pub(super) fn start_log(state: &State) -> Result<()> {
    let mut options = File::options();
    options.create(true).write(true).truncate(true).mode(0o600);
    options.open(state.layout.log(NAME))?;
    Ok(())
}

/// Returns the last link that the console has printed.
pub(super) fn link(state: &State) -> Result<String> {
    let log = fs::read_to_string(state.layout.log(NAME))?;
    let link = log.lines().rev().find_map(|line| {
        let printed: serde_json::Value = serde_json::from_str(line).ok()?;
        printed["url"].as_str().map(str::to_owned)
    });
    link.context("the console has printed no link")
}

/// Asks the console for a valid link, and prints it.
pub(super) fn print_link(dir: &Path) -> Result<ExitCode> {
    let state = RunFolder::open(dir, false)?.state()?;
    ensure!(
        state.processes.contains_key(NAME),
        "the console does not run: `{}` starts it",
        hint::command(dir, "start", Some(NAME))
    );
    // The link has the form http://NAME:PORT/PATH.
    let last = link(&state)?;
    let port = last.split([':', '/']).nth(4).unwrap_or_default();
    let port: u16 = port.parse().context("the port of the console's link")?;
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(LINK_REQUEST)?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let status = response.lines().next().unwrap_or_default();
    ensure!(status.contains(" 200 "), "the console replied {status:?}");
    println!("{}", link(&state)?);
    Ok(ExitCode::SUCCESS)
}
