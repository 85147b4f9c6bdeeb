//! Has promtool evaluate the chart's alerts, with its default values, on metrics that real processes have given.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::cluster::{Cluster, http_get};
use crate::sink::now_ms;

const RULES: &str = include_str!("../../../charts/sealane/monitoring/alerts.yaml");
const VALUES: &str = include_str!("../../../charts/sealane/values.yaml");
/// For how many minutes the first state has lasted when the second begins.
const HISTORY: u32 = 70;
/// A process that answers later is down for Prometheus too.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the names of the alerts in the chart's groups whose names are `wanted`.
pub fn names(wanted: impl Fn(&str) -> bool) -> Vec<&'static str> {
    let groups = RULES.split("\n  - name: ").filter(|group| group.lines().next().is_some_and(&wanted));
    groups.flat_map(str::lines).filter_map(|line| line.trim().strip_prefix("- alert: ")).collect()
}

/// The value of each series at one moment, with the labels that the chart's PodMonitors add.
#[derive(Debug, Clone, Default)]
pub struct Scrape(BTreeMap<String, f64>);

impl Scrape {
    /// Reads all processes that answer.
    pub async fn of(cluster: &Cluster) -> Self {
        let mut scrape = Self::default();
        for name in cluster.layout.names() {
            if let Some(address) = cluster.layout.metrics(&name) {
                scrape.read(&name, address).await;
            }
        }
        scrape
    }

    /// Adds the metrics of one process, if it answers.
    pub async fn read(&mut self, pod: &str, address: SocketAddr) {
        let Ok(Ok(text)) = tokio::time::timeout(SCRAPE_TIMEOUT, http_get(address, "/metrics")).await else { return };
        let samples = text.lines().filter(|line| line.starts_with("sealane_")).filter_map(|line| line.rsplit_once(' '));
        for (series, value) in samples {
            let (name, labels) = series.trim_end_matches('}').split_once('{').unwrap_or((series, ""));
            let namespace = if labels.contains("namespace=") { "" } else { "namespace=\"mail\"," };
            let mut value = value.parse().unwrap_or(f64::NAN);
            // promtool's time begins at 0.
            if name.ends_with("_not_after_seconds") {
                value -= (now_ms() / 1000) as f64;
            }
            if RULES.contains(name) {
                self.0
                    .insert(format!("{name}{{{namespace}pod=\"{pod}\",sealane_io_cluster=\"mail\",{labels}}}"), value);
            }
        }
    }

    /// Returns a copy in which the series that contain all of `parts` have this value.
    ///
    /// # Errors
    /// When no process has given such a series.
    pub fn with(&self, parts: &[&str], value: f64) -> Result<Self> {
        let mut changed = self.clone();
        let found = changed.0.iter_mut().filter(|(series, _)| parts.iter().all(|part| series.contains(part)));
        ensure!(found.map(|(_, old)| *old = value).count() > 0, "no series has {parts:?}");
        Ok(changed)
    }

    /// Returns a copy in which each series that has the label value `old` also exists with `new`.
    #[must_use]
    pub fn also(&self, old: &str, new: &str) -> Self {
        let copies =
            self.0.iter().map(|(series, value)| (series.replace(&format!("{old:?}"), &format!("{new:?}")), *value));
        Self(copies.chain(self.0.clone()).collect())
    }

    /// Checks that no alert fires in this state, and that `alert` does once the state `after` has lasted for `minutes`.
    /// With `None`, no alert may fire then either.
    ///
    /// # Errors
    /// With the output of promtool.
    pub fn expect(&self, after: &Self, minutes: u32, alert: Option<&str>) -> Result<()> {
        let inputs = after.0.keys().chain(self.0.keys().filter(|series| !after.0.contains_key(*series)));
        let inputs = inputs.map(|series| json!({ "series": series, "values": self.course(after, series, minutes) }));
        let test = |minute: u32, alert: Option<&str>| {
            let selector = alert.map(|name| format!(",alertname=\"{name}\"")).unwrap_or_default();
            let expected = alert.map(|name| json!({ "labels": format!("{{alertname=\"{name}\"}}"), "value": 1 }));
            json!({
                "expr": format!("group by (alertname) (ALERTS{{alertstate=\"firing\"{selector}}})"),
                "eval_time": format!("{minute}m"), "exp_samples": Vec::from_iter(expected),
            })
        };
        let tests = [test(HISTORY, None), test(HISTORY + minutes, alert)];
        let file = json!({
            "rule_files": ["rules.yaml"], "evaluation_interval": "1m",
            "tests": [{ "interval": "1m", "input_series": Vec::from_iter(inputs), "promql_expr_test": tests }],
        });
        let folder = tempfile::tempdir()?;
        std::fs::write(folder.path().join("rules.yaml"), rules()?)?;
        std::fs::write(folder.path().join("test.yaml"), file.to_string())?;
        let mut promtool = Command::new("promtool");
        let output = promtool.args(["test", "rules", "test.yaml"]).current_dir(folder.path()).output();
        let output = output.context("promtool: `make packages-test` installs it")?;
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(output.status.success(), "{text}");
        Ok(())
    }

    /// Returns a series in promtool's notation. In the second state, a counter grows each minute by what it has between
    /// the two scrapes, and an age that is not 0 grows with the time.
    fn course(&self, after: &Self, series: &str, minutes: u32) -> String {
        let old = self.0.get(series);
        let before = old.map_or_else(|| format!("_x{}", HISTORY + 1), |value| format!("{value}+0x{HISTORY}"));
        let Some(new) = after.0.get(series) else { return format!("{before} stale") };
        let name = series.split('{').next().unwrap_or_default();
        let step = match () {
            () if name.ends_with("_total") || name.ends_with("_bucket") => (new - old.unwrap_or(&0.0)).max(0.0),
            () if name.ends_with("_age_seconds") && *new > 0.0 => 60.0,
            () => 0.0,
        };
        format!("{before} {new}+{step}x{minutes}")
    }
}

/// Returns the rules as the chart's template makes them from its default values.
fn rules() -> Result<String> {
    let value = |name: &str| VALUES.lines().find_map(|line| line.trim().strip_prefix(name)?.strip_prefix(": "));
    let hours: u64 = value("queueOldestHours").context("queueOldestHours")?.parse()?;
    Ok(RULES
        .replace("QUEUE_OLDEST_SECONDS", &(hours * 3600).to_string())
        .replace("QUEUE_MESSAGES", value("queueMessages").context("queueMessages")?)
        .replace("SYNC_SECONDS", value("syncSeconds").context("syncSeconds")?))
}
