//! Runs `sealane doctor`, and compares what it says with what clients see.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::ledger::{Ledger, Offer};
use crate::policy::SERVED;
use crate::sink::now_ms;

/// The time from the start of a fault after which mail must flow if it can, and `doctor` must know.
pub const ADAPTATION: Duration = Duration::from_secs(30);
/// How long the mail is accepted that shows whether mail flows.
const SAMPLE: Duration = Duration::from_secs(4);
/// The further time within which that mail must arrive.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(8);

/// The result of `sealane doctor`.
#[derive(Debug)]
pub struct Diagnosis {
    pub exit_code: Option<i32>,
    pub report: Value,
}

impl Diagnosis {
    /// # Errors
    /// When the command does not run, or prints no JSON.
    pub async fn of(cluster: &Cluster) -> Result<Self> {
        Self::with(cluster, &["--no-dns"]).await
    }

    /// Like [`Self::of`], with these arguments in place of `--no-dns`.
    ///
    /// # Errors
    /// As [`Self::of`].
    pub async fn with(cluster: &Cluster, arguments: &[&str]) -> Result<Self> {
        let mut command = cluster.layout.admin();
        command.args(["doctor", "-o", "json"]).args(arguments);
        let output = tokio::task::spawn_blocking(move || command.output()).await??;
        Ok(Self { exit_code: output.status.code(), report: serde_json::from_slice(&output.stdout)? })
    }

    /// Returns the findings about `subject`, each as "level: text: help".
    #[must_use]
    pub fn about(&self, subject: &str) -> Vec<String> {
        let checks = self.report["checks"].as_array().into_iter().flatten();
        let line = |check: &Value| {
            let parts = ["level", "text", "help"].map(|f| check[f].as_str().unwrap_or_default());
            parts.join(": ")
        };
        let found = checks.filter(|check| check["subject"] == subject);
        found.map(line).collect()
    }

    /// # Errors
    /// Unless one finding about `subject` contains all of `parts`.
    pub fn shows(&self, subject: &str, parts: &[&str]) -> Result<()> {
        let found = self.about(subject);
        let complete = |line: &String| parts.iter().all(|part| line.contains(part));
        ensure!(found.iter().any(complete), "no {parts:?} in {self:?}");
        Ok(())
    }
}

/// Returns whether mail flows under the load that reports to `ledger`: some is accepted, and all of that
/// arrives.
async fn is_flowing(cluster: &Cluster, ledger: &Ledger) -> Result<bool> {
    let from_ms = now_ms();
    tokio::time::sleep(SAMPLE).await;
    let until_ms = now_ms();
    let deadline = Instant::now() + DELIVERY_TIMEOUT;
    // The chaos load also has recipients that the sink defers on purpose.
    let is_ordinary = |offer: &Offer| {
        let is_plain = |to: &String| to.starts_with("user") && to.ends_with(SERVED);
        offer.recipients.iter().all(is_plain)
    };
    loop {
        ledger.judge(cluster.sink.store())?;
        let delays = ledger.delays(from_ms, until_ms, is_ordinary);
        let flows = !delays.is_empty() && delays.iter().all(|ms| *ms < u64::MAX / 2);
        if flows || Instant::now() >= deadline {
            return Ok(flows);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Waits until a fault that has just begun has lasted [`ADAPTATION`], and returns the diagnosis then.
///
/// # Errors
/// Unless mail flows exactly if it `should_flow`, and a check of `doctor` fails exactly if it does not.
pub async fn compare(cluster: &Cluster, ledger: &Ledger, should_flow: bool) -> Result<Diagnosis> {
    tokio::time::sleep(ADAPTATION).await;
    let (flows, diagnosis) = tokio::try_join!(is_flowing(cluster, ledger), Diagnosis::of(cluster))?;
    ensure!(flows == should_flow, "INV-16: mail flows: {flows}; {}", diagnosis.report);
    let claims_outage = diagnosis.report["level"] == "fail";
    ensure!(claims_outage != flows, "INV-16: mail flows: {flows}, but doctor says {}", diagnosis.report);
    Ok(diagnosis)
}
