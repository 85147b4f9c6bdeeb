//! Packet capture with tcpdump, to check that nothing was sent in plaintext.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;

use crate::process::Running;
use crate::{tools, wait};

/// A running tcpdump.
#[derive(Debug)]
pub struct Capture {
    process: Running,
    file: PathBuf,
    log: PathBuf,
}

impl Capture {
    /// Captures TCP on loopback from and to `ports` until stopped.
    ///
    /// # Errors
    /// When tcpdump is missing or may not capture (it needs root).
    pub async fn start(folder: &Path, ports: &[u16]) -> Result<Self> {
        Self::on("lo", folder, ports).await
    }

    /// Like [`Self::start`], but captures on `interface`.
    ///
    /// # Errors
    /// When tcpdump is missing or may not capture (it needs root).
    pub async fn on(interface: &str, folder: &Path, ports: &[u16]) -> Result<Self> {
        let program = tools::find("tcpdump").context("tcpdump is missing (make packages-test installs it)")?;
        let file = folder.join("capture.pcap");
        let log = folder.join("tcpdump.log");
        let filter: Vec<String> = ports.iter().map(|port| format!("tcp port {port}")).collect();
        let child = Command::new(program)
            .args(["-i", interface, "-s", "0", "-B", "65536", "-U", "-Z", "root", "-w"])
            .arg(&file)
            .arg(filter.join(" or "))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(fs::File::create(&log)?)
            .spawn()
            .context("starting tcpdump")?;
        let capture = Self { process: Running::new(child), file, log };
        wait::until("tcpdump listening", Duration::from_secs(10), || async {
            let log_text = fs::read_to_string(&capture.log)?;
            ensure!(log_text.contains("listening on"), "{log_text}");
            Ok(())
        })
        .await?;
        Ok(capture)
    }

    /// Ends the capture and returns its bytes, including packet headers.
    ///
    /// # Errors
    /// When tcpdump dropped packets, because an incomplete capture proves nothing.
    pub async fn stop(mut self) -> Result<Vec<u8>> {
        // Give tcpdump time to write the packets that the kernel still buffers.
        tokio::time::sleep(Duration::from_millis(500)).await;
        self.process.signal(Signal::SIGINT);
        wait::until("tcpdump ended", Duration::from_secs(10), || {
            let ended = self.process.try_wait();
            async move { ended?.context("still running") }
        })
        .await?;
        let log_text = fs::read_to_string(&self.log)?;
        ensure!(log_text.contains("\n0 packets dropped by kernel"), "incomplete capture: {log_text}");
        Ok(fs::read(&self.file)?)
    }
}

/// Counts the occurrences of the ASCII string `needle` in `bytes`, ignoring case.
#[must_use]
pub fn occurrences(bytes: &[u8], needle: &str) -> usize {
    // This crate is not optimised, so a comparison at every byte would take seconds.
    let first = needle.bytes().next().unwrap_or_default();
    let lower = first.to_ascii_lowercase();
    let upper = first.to_ascii_uppercase();
    memchr::memchr2_iter(lower, upper, bytes)
        .filter_map(|at| bytes.get(at..at + needle.len()))
        .filter(|window| window.eq_ignore_ascii_case(needle.as_bytes()))
        .count()
}
