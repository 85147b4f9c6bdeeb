//! The text that `run` prints once the cluster is up.

use std::fmt::Write;
use std::net::SocketAddr;
use std::path::Path;

use data_encoding::BASE64;

use super::env_file::{self, quoted};
use super::hint;
use super::state::State;
use crate::api::{self, SEND_PATH};
use crate::policy::{API_KEY_ID, API_SECRET, PASSWORD, SERVED, SUBMITTER};

/// Returns the welcome text, with addresses, credentials and example commands.
pub(super) fn welcome(state: &State, folder: &Path, detached: bool) -> String {
    let layout = &state.layout;
    let list = |addresses: Vec<SocketAddr>| addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join("  ");
    let mx = list(layout.relays.iter().map(|relay| relay.mx).collect());
    let submission = list(layout.relays.iter().map(|relay| relay.submission).collect());
    let submissions = list(layout.relays.iter().map(|relay| relay.submissions).collect());
    let https = list(layout.relays.iter().filter_map(|r| r.https).collect());
    let token = BASE64.encode(format!("\0{SUBMITTER}\0{PASSWORD}").as_bytes());
    let first = layout.relays.first();
    let one = |address: Option<SocketAddr>| address.map_or_else(String::new, |address| address.to_string());
    let first_submission = one(first.map(|r| r.submission));
    let first_submissions = one(first.map(|r| r.submissions));
    let first_mx = one(first.map(|r| r.mx));
    let goes = if state.destination == state.sink {
        format!("the sink {}: one file per message in {}", state.sink, state.sink_folder().join("messages").display())
    } else {
        format!("{} (--destination), always over TLS", state.destination)
    };
    let end = if detached {
        format!("`{}` ends it.", hint::command(folder, "stop", None))
    } else {
        "Ctrl-C stops all of it. A line per message delivered to the sink follows.".to_owned()
    };
    format!(
        "
Sealane runs: {control} control-plane nodes, {relays} relay nodes, a mail sink, the console.

  submission   STARTTLS, AUTH      {submission}
  submissions  TLS at once, AUTH   {submissions}
  MX           STARTTLS            {mx}   (mail for {SERVED})
  API, pick-up HTTPS               {https}
  user {SUBMITTER}   password {PASSWORD}
  API key {API_KEY_ID}   secret {API_SECRET}
  all mail goes to {goes}

Send a message, from another terminal in this folder:

  {send}

Or with swaks or openssl, if you have them:

  swaks --server {first_submission} --tls --auth PLAIN --auth-user {SUBMITTER} --auth-password {PASSWORD} \\
    --from {SUBMITTER}@{SERVED} --to you@remote.example --header 'Subject: hello' --body 'Hello over STARTTLS'

  swaks --server {first_mx} --tls --from someone@elsewhere.example --to you@{SERVED} --body 'Hello to the MX'

  (sleep 1; printf 'EHLO me.example\\r\\n'; sleep 1; printf 'AUTH PLAIN {token}\\r\\n'; sleep 1
   printf 'MAIL FROM:<{SUBMITTER}@{SERVED}>\\r\\nRCPT TO:<you@remote.example>\\r\\nDATA\\r\\n'; sleep 1
   printf 'Subject: hello\\r\\n\\r\\nHello over TLS\\r\\n.\\r\\n'; sleep 2; printf 'QUIT\\r\\n'; sleep 1) |
    openssl s_client -quiet -connect {first_submissions}

Or with curl and the API of Amazon SES:

  curl --cacert {ca} --oauth2-bearer {API_SECRET} \\
    {api_url}{SEND_PATH} --json '{message}'

Look inside:

  . {env}
  sealane cluster status
  sealane queue list

Open the console. The link works once; `{console}` prints another:

  {link}

Break it, and repair it:

  {kill}
  {start}

Logs: {logs}

{end}",
        control = layout.control_planes.len(),
        relays = layout.relays.len(),
        ca = quoted(&layout.ca().display().to_string()),
        api_url = layout.api_url().unwrap_or_default(),
        message = api::message("hello"),
        env = quoted(&folder.join(env_file::NAME).display().to_string()),
        send = hint::command(folder, "send", None),
        console = hint::command(folder, "console", None),
        kill = hint::command(folder, "kill", Some("control-plane-1")),
        start = hint::command(folder, "start", Some("control-plane-1")),
        link = super::console::link(state).unwrap_or_default(),
        logs = folder.join("log").display(),
    )
}

/// Returns one status line per process.
pub(super) fn processes(state: &State) -> String {
    let mut out = String::new();
    for name in state.names() {
        let what = state.processes.get(&name).map_or_else(|| "does not run".to_owned(), |id| format!("pid {}", id.pid));
        let _infallible = writeln!(out, "  {name:<17} {what}");
    }
    out
}
