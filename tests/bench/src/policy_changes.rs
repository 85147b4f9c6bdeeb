//! Measures what Expectations add to `sealane policy apply`, and how long a dry run takes with a long history.

use std::fmt::Write;
use std::time::Instant;

use anyhow::{Result, ensure};
use sealane_tests::policy::SERVED;
use serde::Serialize;

use crate::answers::ask;
use crate::run::Testbed;

/// The number of documents for each case.
const DOCUMENTS_PER_CASE: usize = 10;
/// How often each change is applied. The median is reported.
const TIMES: usize = 5;

/// Run times in seconds. Each pair is without cases, and with them.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Figures {
    pub(crate) dry_run: f64,
    pub(crate) cases: usize,
    pub(crate) documents: usize,
    /// An apply of all documents, one of which has changed.
    pub(crate) whole_file: [f64; 2],
    /// An apply of that document alone.
    pub(crate) one_document: [f64; 2],
}

/// Measures on a cluster whose history `crate::searches` has filled.
pub(crate) async fn measure(bed: &Testbed, cases: usize) -> Result<Figures> {
    let path = bed.cluster.layout.root.join("change.yaml");
    let file = path.display().to_string();
    let blocks = format!("kind: Access\nname: blocks\nrules: [{{ name: all, to: '@{SERVED}', then: reject }}]\n");
    std::fs::write(&path, blocks)?;
    let (dry_run, answer) = ask(bed, "dry run", &["policy", "apply", "--dry-run", &file]).await?;
    ensure!(answer["replay"]["changed"].as_u64() > Some(0), "{answer}");

    let documents = cases * DOCUMENTS_PER_CASE;
    let mut domains = String::new();
    let mut expectation = "kind: Expectation\nname: all\ncases:\n".to_owned();
    for n in 0..documents {
        let domain = format!("d{n}.policy.example");
        writeln!(
            domains,
            "kind: Domain\nname: {domain}\nrecipients: [ann, bob]\naliases: {{ sales: ann@{domain} }}\n\
             route: imap.{domain}\n---"
        )?;
        if n % DOCUMENTS_PER_CASE == 0 {
            writeln!(
                expectation,
                "- {{ client: 198.51.100.7, from: x@far.example, to: sales@{domain}, expect: {{ mailboxes: \
                 [ann@{domain}], route: imap.{domain} }} }}"
            )?;
        }
    }
    let mut changes = 1..;
    let mut apply = async |others: &str| {
        let mut seconds = Vec::new();
        for n in changes.by_ref().take(TIMES) {
            std::fs::write(
                &path,
                format!("kind: Destination\nname: changed.example\nlimits: {{ connections: {n} }}\n---\n{others}"),
            )?;
            let began = Instant::now();
            let answer = bed.cluster.admin_json(&["policy", "apply", &file]).await?;
            seconds.push(began.elapsed().as_secs_f64());
            ensure!(answer["warnings"] == serde_json::json!([]), "{}", answer["warnings"]);
            // Let all processes load this revision, so that they do not compete with the next change.
            bed.cluster.apply_policy_and_wait("kind: Destination\nname: unchanged.example\n").await?;
        }
        seconds.sort_by(f64::total_cmp);
        anyhow::Ok(seconds[TIMES / 2])
    };
    let without = (apply(&domains).await?, apply("").await?);
    let with = (apply(&format!("{domains}{expectation}")).await?, apply("").await?);
    Ok(Figures { dry_run, cases, documents, whole_file: [without.0, with.0], one_document: [without.1, with.1] })
}
