//! Runs every command of docs/tour.md, and checks that it prints what the page shows.

use std::fs;
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use sealane_tests::ports::free_range;
use sealane_tests::{tools, wait};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::make_run::PORTS;

/// The timeout for a command's output, and the time that mail may take to reach the expected state.
const TIMEOUT: Duration = Duration::from_secs(60);
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(15);
/// Read-only commands. They are retried until the mail is in the expected state, as a reader would
/// do.
const READ_ONLY_COMMANDS: [&str; 3] = ["sealane message show", "sealane queue list", "sealane queue summary"];

/// A block of commands, with the output that the page shows for it.
#[derive(Debug, Default, PartialEq, Eq)]
struct CodeBlock {
    commands: String,
    shown: Option<String>,
}

fn steps(page: &str) -> Vec<CodeBlock> {
    let mut steps: Vec<CodeBlock> = Vec::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        if !line.starts_with("```") {
            continue;
        }
        let inside = lines.by_ref().take_while(|l| *l != "```");
        let block = inside.collect::<Vec<_>>().join("\n");
        match (line, steps.last_mut()) {
            ("```sh", _) => steps.push(CodeBlock { commands: block, shown: None }),
            ("```text", Some(step)) => step.shown = Some(block),
            _ => {}
        }
    }
    steps
}

/// Replaces an id, a timestamp or a duration with a placeholder, because these differ in every run.
fn normalise(word: &str) -> &str {
    let letters = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let digits = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_digit());
    if word.len() == 26 && word.chars().all(letters) {
        "ID"
    } else if word.starts_with("20") && word.contains('T') && word.ends_with('Z') {
        "TIME"
    } else if word.strip_suffix(['s', 'm']).is_some_and(digits) {
        "SPAN"
    } else {
        word
    }
}

/// Compares one line. `…` in `shown` matches any text.
fn same_line(shown: &str, printed: &str) -> bool {
    let plain = |line: &str| {
        let words: Vec<_> = line.split_whitespace().map(normalise).collect();
        words.join(" ")
    };
    let shown = plain(shown);
    let printed = plain(printed);
    let mut parts = shown.split('…');
    let Some(mut rest) = parts.next().and_then(|start| printed.strip_prefix(start)) else {
        return false;
    };
    let Some(end) = parts.next_back() else {
        return rest.is_empty();
    };
    for part in parts {
        match rest.split_once(part) {
            Some((_, behind)) => rest = behind,
            None => return false,
        }
    }
    rest.ends_with(end)
}

/// Compares the output. A line that is only `…` matches any number of lines.
fn same(shown: &[&str], printed: &[&str]) -> bool {
    match (shown.split_first(), printed.split_first()) {
        (None, _) => printed.is_empty(),
        (Some((&"…", rest)), _) => (0..=printed.len()).any(|skipped| same(rest, &printed[skipped..])),
        (Some((line, rest)), Some((first, others))) => same_line(line, first) && same(rest, others),
        (Some(_), None) => false,
    }
}

/// A single shell for the whole page, so that variables persist between blocks.
struct Shell {
    _process: Child,
    /// The socket that receives the relays' DNSSEC probes, in place of the machine's name server.
    _name_server: UdpSocket,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Shell {
    /// Starts the shell with a stand-in for `make`, which skips the build and uses free ports.
    async fn open(home: &Path) -> Result<Self> {
        let programs = tools::folder()?;
        let dev = programs.join("sealane-dev");
        let name_server = UdpSocket::bind("127.0.0.1:0")?;
        let mut flags = format!("--name-server {}", name_server.local_addr()?);
        for (flag, count) in PORTS {
            flags += &format!(" {flag} {}", free_range(count)?);
        }
        let script = format!(
            "#!/bin/sh\ncase \"$*\" in\n'run ARGS=--detach') exec '{dev}' run --detach {flags} ;;\n\
             stop) exec '{dev}' stop ;;\nesac\necho \"the test has no make $*\" >&2\nexit 2\n",
            dev = dev.display()
        );
        let tools = home.join("tools");
        fs::create_dir(&tools)?;
        fs::write(tools.join("make"), script)?;
        fs::set_permissions(tools.join("make"), fs::Permissions::from_mode(0o755))?;
        let path = std::env::var("PATH").unwrap_or_default();
        let mut process = Command::new("sh")
            .current_dir(home)
            .env("PATH", format!("{}:{path}", tools.display()))
            // Select the format that a terminal would get.
            .env("SEALANE_OUTPUT", "table")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut input = process.stdin.take().context("standard input")?;
        input.write_all(b"exec 2>&1; set -e\n").await?;
        let output = process.stdout.take().context("standard output")?;
        Ok(Self { _process: process, _name_server: name_server, input, output: BufReader::new(output).lines() })
    }

    async fn run(&mut self, commands: &str) -> Result<String> {
        const END: &str = "-- the end of this block --";
        let script = format!("{{\n{commands}\n}} </dev/null\nprintf '\\n%s\\n' '{END}'\n");
        self.input.write_all(script.as_bytes()).await?;
        let mut printed = String::new();
        loop {
            let line = timeout(TIMEOUT, self.output.next_line()).await;
            let line = line.with_context(|| format!("{commands}\ndoes not end: {printed}"))??;
            match line.with_context(|| format!("{commands}\nfailed: {printed}"))? {
                line if line == END => return Ok(printed.trim_end().to_owned()),
                line => printed += &format!("{line}\n"),
            }
        }
    }
}

/// A guard that stops the cluster, even if the test fails.
struct StopGuard<'a>(&'a Path);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        let mut make = std::process::Command::new(self.0.join("tools/make"));
        let _over = make.arg("stop").current_dir(self.0).output();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tour_of_the_manual_is_true() -> Result<()> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/tour.md");
    let steps = steps(&fs::read_to_string(page)?);
    ensure!(steps.iter().any(|s| s.shown.is_some()), "the page shows nothing");
    let home = tempfile::tempdir()?;
    let shell = Mutex::new(Shell::open(home.path()).await?);
    let _stop = StopGuard(home.path());
    for CodeBlock { commands, shown } in &steps {
        let is_read_only = commands.lines().all(|line| READ_ONLY_COMMANDS.iter().any(|look| line.starts_with(look)));
        let timeout = if is_read_only { DELIVERY_TIMEOUT } else { Duration::ZERO };
        wait::until("docs/tour.md is true", timeout, || async {
            let printed = shell.lock().await.run(commands).await?;
            let Some(shown) = shown else { return Ok(()) };
            let expected: Vec<_> = shown.lines().collect();
            let got: Vec<_> = printed.lines().collect();
            ensure!(same(&expected, &got), "the page shows\n{shown}\nand printed is\n{printed}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[test]
fn only_ids_times_and_elided_text_may_differ() {
    let shown = ["revision 3", "…", "ID  AGE", "04cr9wb2dtk0g4z2mx5yqh7n8e 3s <a@b…> to"];
    let last = "04cr9wb2dtk0g4z2mx5yqh7n8f   12s  <a@b.example> to ";
    assert!(same(&shown, &["revision 3", "x", "y", "ID AGE", last]));
    assert!(same(&shown, &["revision 3", "ID AGE", last]));
    assert!(!same(&shown, &["revision 4", "ID AGE", last]));
    assert!(!same(&shown, &["revision 3", "ID AGE", last, "more"]));
    assert!(!same(&shown, &["revision 3", "ID AGE"]));
}
