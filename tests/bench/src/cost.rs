//! `make cost`: counts the work that one message causes. Counts vary far less than times do, and need
//! no release build.
mod callgrind;
mod probe;

use std::fmt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use comfy_table::{CellAlignment, Table};
use sealane_tests::{cluster::number, wait};
use serde::Serialize;

use crate::cases::{self, Case, Tier};
use crate::run::{self, Testbed};
use crate::sender::Sender;
use probe::Probe;

/// The cases that are counted unless others are named. Neighbours with the same cluster share one.
const DEFAULT_CASES: [&str; 5] = ["base", "1-connection", "1m", "16k-signed", "mx"];
/// A case sends its usual number of messages divided by this.
const DIVISOR: usize = 200;
/// More connections would keep the nodes so busy that their calls to each other time out.
const MAX_CONNECTIONS: usize = 8;
/// So would more bytes in flight, because Valgrind emulates the instructions for AES.
const MAX_BYTES_IN_FLIGHT: usize = 1 << 20;
const STATUS_TIMEOUT: Duration = Duration::from_secs(120);
/// Three shards keep an idle node less busy than eight, and a message meets only one anyway.
const SHARDS: u32 = 3;
/// Timeouts that outlast the pauses in which Valgrind translates code. Heartbeats are rarer than usual,
/// because far fewer messages share each.
const RAFT: &str = "raft: { heartbeat: 1s, electionMin: 10s, electionMax: 20s }\n";

/// What the processes of one program have done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
struct Counts {
    /// Bytes that went through SHA-1 or SHA-2.
    hashed: f64,
    /// Bytes that AES-GCM encrypted or decrypted, for TLS or for a volume.
    ciphered: f64,
    /// Bytes that `memcpy` and `memmove` copied.
    copied: f64,
    allocations: f64,
    system_calls: f64,
    /// Entries that the leaders appended to their logs.
    raft_entries: f64,
    /// Messages that were sent, as requests or as replies.
    grpc_messages: f64,
    instructions: f64,
}

impl Counts {
    /// Returns each count with the heading of its column.
    fn columns(&mut self) -> [(&'static str, &mut f64); 8] {
        [
            ("bytes hashed", &mut self.hashed),
            ("bytes encrypted or decrypted", &mut self.ciphered),
            ("bytes copied", &mut self.copied),
            ("allocations", &mut self.allocations),
            ("system calls", &mut self.system_calls),
            ("Raft entries", &mut self.raft_entries),
            ("gRPC messages", &mut self.grpc_messages),
            ("instructions", &mut self.instructions),
        ]
    }

    /// Adds the share that one of so many `messages` has in `total`.
    fn add_share(&mut self, mut total: Self, messages: f64) {
        for ((_, sum), (_, count)) in self.columns().into_iter().zip(total.columns()) {
            *sum += *count / messages;
        }
    }
}

/// The counts of one case, for one message.
#[derive(Debug, Default, Serialize)]
struct Row {
    case: &'static str,
    /// The size of a message, in bytes.
    size: usize,
    relay_node: Counts,
    control_plane: Counts,
}

/// The counts of all cases that ran.
#[derive(Debug, Serialize)]
pub(crate) struct Report {
    rows: Vec<Row>,
}

/// Counts the cases with these `names` on the programs in the folder `build`. Each process's profile goes
/// into `folder`. With `bytes_only`, all that Callgrind itself counts is 0.
///
/// # Errors
/// When a case is unknown, Valgrind is missing, or mail is lost.
pub(crate) fn run(names: &[String], percent: u16, bytes_only: bool, build: &Path, folder: &Path) -> Result<Report> {
    let defaults = DEFAULT_CASES.map(str::to_owned);
    let names = if names.is_empty() { &defaults } else { names };
    let cases = names.iter().map(|name| Ok(shortened(name)?.scaled(percent))).collect::<Result<Vec<_>>>()?;
    let probe = Probe::new(build)?;
    std::fs::create_dir_all(folder)?;
    let mut rows = Vec::new();
    for sharing in cases.chunk_by(Case::leaves_cluster_for) {
        let senders = sharing.iter().map(Sender::new).collect::<Result<Vec<_>>>()?;
        let bed = run::start(&sharing[0], probe.programs(), &senders[0], RAFT)?;
        if !bytes_only {
            bed.pids()?.into_values().try_for_each(Probe::instrument)?;
        }
        for (case, sender) in sharing.iter().zip(&senders) {
            eprintln!("== {}", case.name);
            let row = count(&bed, &probe, case, sender, folder);
            rows.push(row.with_context(|| format!("case {}", case.name))?);
        }
        bed.cluster.pass()?;
    }
    Ok(Report { rows })
}

/// Returns the case of this name, with as little load as Callgrind needs. It has one relay node, which
/// therefore delivers every message from its cache.
fn shortened(name: &str) -> Result<Case> {
    let case = cases::all()
        .into_iter()
        .find(|case| case.name == name)
        .with_context(|| format!("no case of the main table is called {name:?}"))?;
    ensure!(case.limited.is_none(), "{name} is too slow to be counted");
    Ok(Case {
        messages: case.messages / DIVISOR,
        connections: case.connections.min(MAX_BYTES_IN_FLIGHT / case.size).clamp(1, MAX_CONNECTIONS),
        relays: 1,
        shards: case.shards.min(SHARDS),
        ..case
    })
}

fn count(bed: &Testbed, probe: &Probe, case: &Case, sender: &Sender, folder: &Path) -> Result<Row> {
    bed.install(case, sender)?;
    if !case.hold {
        // What happens only once is left out, such as the check of a password and the parsing of a key.
        let first = Case { messages: 1, connections: 1, ..case.clone() };
        bed.send(&first, sender.messages(case)?)?;
    }
    let pids = bed.pids()?;
    let entries_before = entries(bed)?;
    for pid in pids.values() {
        probe.reset(*pid)?;
    }
    bed.send(case, sender.messages(case)?)?;
    let messages = case.messages as f64;
    let mut row = Row { case: case.name, size: case.size, ..Row::default() };
    for (name, pid) in &pids {
        let program = if Tier::Relays.has(name) { &mut row.relay_node } else { &mut row.control_plane };
        let profile = folder.join(format!("{}.{name}.callgrind", case.name));
        program.add_share(probe.read(*pid, &profile)?, messages);
    }
    row.control_plane.raft_entries = (entries(bed)? - entries_before) as f64 / messages;
    Ok(row)
}

/// Returns the number of entries that have been appended to the logs of all groups.
fn entries(bed: &Testbed) -> Result<u64> {
    let status = || bed.cluster.admin_json(&["cluster", "status"]);
    let status = bed.main.block_on(wait::until("the status", STATUS_TIMEOUT, status))?;
    let groups = status["groups"].as_array().context("no groups")?;
    Ok(groups.iter().map(|group| number(group, "lastLogIndex")).sum())
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = Table::new();
        table.load_preset(comfy_table::presets::ASCII_MARKDOWN);
        let headings = Counts::default().columns().map(|(heading, _)| heading);
        table.set_header(["case", "program"].into_iter().chain(headings));
        for row in &self.rows {
            let programs = [("relay-node", row.relay_node), ("control-plane", row.control_plane)];
            for (program, mut counts) in programs {
                let cells = counts.columns().map(|(_, count)| abbreviated(*count));
                table.add_row([row.case, program].map(str::to_owned).into_iter().chain(cells));
            }
        }
        for column in table.column_iter_mut().skip(2) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        writeln!(f, "{table}\n")?;
        write!(f, "Counts are for one message. Those of the control plane are summed over its nodes.")
    }
}

/// Formats a count with three digits, and `k` for thousands or `M` for millions.
fn abbreviated(count: f64) -> String {
    let (count, unit) = match count {
        1e6.. => (count / 1e6, " M"),
        1e3.. => (count / 1e3, " k"),
        _ => (count, ""),
    };
    let decimals = usize::from(count < 100.0) + usize::from(count < 10.0);
    format!("{count:.decimals$}{unit}")
}
