//! The evidence that somebody saves during an upgrade, and verifies after it.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use sealane_tests::cluster::Cluster;
use sealane_tests::ledger::Ledger;
use sealane_tests::load::{self, ListenerKind, Load};
use sealane_tests::{tools, wait};

use super::{Build, NODES, TIMEOUT};

/// A delivered message, and the files with which a third party verifies it.
pub(super) struct SavedEvidence {
    pub(super) id: String,
    pub(super) letter: PathBuf,
    pub(super) keys: PathBuf,
    pub(super) proof: PathBuf,
}

/// Returns the id in a message's trace field. A relay that has no key yet writes no such field.
fn id_of(message: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(message);
    let (_, field) = text.split_once("\r\nRelay-Trace:")?;
    let mut tags = field.split(';');
    Some(tags.find_map(|tag| tag.trim().strip_prefix("id="))?.into())
}

/// Returns the ids of the delivered messages that have a trace field, in the order of delivery.
pub(super) fn ids(cluster: &Cluster) -> Result<Vec<String>> {
    let mut delivered = cluster.sink.store().list()?;
    delivered.sort_by_key(|message| message.envelope.received_at_ms);
    let ids = delivered.iter().map(|one| Ok(id_of(&one.bytes()?)));
    ids.filter_map(Result::transpose).collect()
}

/// Sends a message, and returns it as it was delivered.
async fn deliver(cluster: &Cluster, ledger: &Arc<Ledger>) -> Result<Vec<u8>> {
    let domain = format!("{}.example", load::token());
    let load = Load::new(cluster.targets(ListenerKind::Submission), 1);
    load::run(load.to_domain(&domain).messages(1), ledger).await;
    wait::until("the delivery", TIMEOUT, || async {
        let found = cluster.sink.store().list()?.into_iter().find(|one| one.envelope.recipients[0].contains(&domain));
        found.context("not delivered")?.bytes()
    })
    .await
}

impl SavedEvidence {
    /// Sends a message, and saves its evidence once all nodes have cosigned the log with it.
    pub(super) async fn collect(cluster: &Cluster, ledger: &Arc<Ledger>) -> Result<Self> {
        let (id, message) = wait::until("a signed trace", TIMEOUT, || async {
            let message = deliver(cluster, ledger).await?;
            Ok((id_of(&message).context("no trace field")?, message))
        })
        .await?;
        let shown = wait::until("all cosignatures", TIMEOUT, || async {
            let shown = cluster.admin_json(&["trace", "show", &id]).await?;
            let checkpoint = shown["log"]["checkpoint"].as_str().context("no proof")?;
            // Each signature begins with a dash, and the first is that of the log itself.
            let signatures = checkpoint.matches('\u{2014}').count();
            ensure!(signatures > NODES.len(), "{checkpoint}");
            Ok(shown)
        })
        .await?;
        let keys = tools::run(cluster.layout.admin().args(["trace", "keys"]))?;
        let save = |extension: &str, content: &[u8]| {
            let file = cluster.layout.root.join(format!("{id}.{extension}"));
            fs::write(&file, content).map(|()| file)
        };
        Ok(Self {
            letter: save("eml", &message)?,
            keys: save("keys", &keys.stdout)?,
            proof: save("json", shown["log"].to_string().as_bytes())?,
            id,
        })
    }

    /// Verifies the message with this build's `sealane`: with the saved proof, and with the one that
    /// the cluster gives now.
    pub(super) fn verify(&self, cluster: &Cluster, build: Build) -> Result<()> {
        let shown = tools::run(build.admin(cluster)?.args(["trace", "show", &self.id]))?;
        let current = self.proof.with_extension("current.json");
        fs::write(&current, shown.stdout)?;
        for proof in [&self.proof, &current] {
            let mut verify = build.admin(cluster)?;
            verify.args(["trace", "verify"]).arg(&self.letter);
            verify.args(["--cosigned", &NODES.len().to_string()]);
            tools::run(verify.arg("--keys").arg(&self.keys).arg("--proof").arg(proof))?;
        }
        self.verify_page(cluster, build)
    }

    /// Writes the proof page with this build's `sealane`, and verifies it with the new one.
    fn verify_page(&self, cluster: &Cluster, build: Build) -> Result<()> {
        let folder = tempfile::tempdir()?;
        let page = folder.path().join("proof.html");
        let mut write = build.admin(cluster)?;
        tools::run(write.args(["message", "proof", &self.id, "--to"]).arg(&page))?;
        let mut verify = Build::New.admin(cluster)?;
        verify.args(["proof", "verify", "--keys"]);
        verify.arg(&self.keys).arg(&page);
        let output = verify.arg("--message").arg(&self.letter).output()?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }
}
