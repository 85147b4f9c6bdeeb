//! A reader of `sealane events --follow`, which kills the command every few seconds and starts it
//! again after the cursor of the last line.

use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::judge::Event;
use super::observe;
use crate::cluster::number;
use crate::layout::Layout;

/// The exit code with which the command says that it cannot reach the cluster.
const EXIT_UNAVAILABLE: i32 = 69;
/// The pause before the command is started again.
const PAUSE: Duration = Duration::from_millis(200);

/// What all runs of the command have printed.
#[derive(Debug, Clone, Default)]
pub(super) struct Stream {
    /// The shard and the sequence number of every line, in the order of printing.
    pub(super) places: Vec<(u64, u64)>,
    /// The events of the API's submitters.
    pub(super) events: Vec<Event>,
    /// How often the command was started with a cursor.
    pub(super) resumptions: usize,
    /// The failures of the command, other than an unreachable cluster.
    pub(super) errors: Vec<String>,
    cursor: Option<String>,
}

impl Stream {
    fn add(&mut self, line: &str) -> Result<()> {
        let event: Value = serde_json::from_str(line).with_context(|| line.to_owned())?;
        let cursor = event["cursor"].as_str().context("no cursor")?;
        self.cursor = Some(cursor.to_owned());
        let place = (number(&event, "shard"), number(&event, "sequence"));
        self.places.push(place);
        self.events.extend(observe::printed(&event));
        Ok(())
    }

    /// Returns the argument with which the next run continues.
    fn resume(&mut self) -> Option<String> {
        let cursor = self.cursor.as_ref()?;
        self.resumptions += 1;
        Some(format!("--after={cursor}"))
    }
}

/// A running follower, which stops when it is dropped.
pub(super) struct Follower {
    stream: Arc<Mutex<Stream>>,
    _task: AbortOnDropHandle<()>,
}

impl Follower {
    pub(super) fn start(layout: Layout) -> Self {
        let stream = Arc::new(Mutex::new(Stream::default()));
        let task = tokio::spawn(follow(layout, Arc::clone(&stream)));
        Self { stream, _task: AbortOnDropHandle::new(task) }
    }

    /// Returns what has been printed so far.
    pub(super) fn stream(&self) -> Stream {
        lock(&self.stream).clone()
    }
}

fn lock(stream: &Mutex<Stream>) -> MutexGuard<'_, Stream> {
    stream.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn follow(layout: Layout, stream: Arc<Mutex<Stream>>) {
    loop {
        if let Err(error) = run_once(&layout, &stream).await {
            println!("sealane events: {error:#}");
            lock(&stream).errors.push(format!("{error:#}"));
        }
        sleep(PAUSE).await;
    }
}

/// Runs the command until a random deadline. Lines that were not read by then are lost with it.
async fn run_once(layout: &Layout, stream: &Mutex<Stream>) -> Result<()> {
    let deadline = Instant::now() + Duration::from_millis(rand::random_range(1000..6000));
    let after = lock(stream).resume();
    let mut command = Command::from(layout.admin());
    command.args(["events", "--follow"]).args(after);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn()?;
    let mut lines = BufReader::new(child.stdout.take().context("no pipe")?).lines();
    loop {
        let Ok(line) = timeout_at(deadline, lines.next_line()).await else {
            return Ok(child.kill().await?);
        };
        let Some(line) = line? else { break };
        lock(stream).add(&line)?;
    }
    let output = child.wait_with_output().await?;
    ensure!(
        output.status.code() == Some(EXIT_UNAVAILABLE),
        "ended with {}: {}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
