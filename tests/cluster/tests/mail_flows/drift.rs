//! A policy file and the cluster do not drift apart in silence, and a release does not free what a rule has held.
use super::*;
use serde_json::{Value, json};
use std::fs;

/// Runs `sealane`, and returns its JSON and its standard error.
fn sealane(cluster: &Cluster, words: &[&str]) -> Result<(Value, String)> {
    let output = tokio::task::block_in_place(|| tools::run(cluster.layout.admin().args(words)))?;
    Ok((serde_json::from_slice(&output.stdout)?, String::from_utf8(output.stderr)?))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_apply_names_what_its_file_has_lost_and_what_it_undoes() -> Result<()> {
    let cluster = Cluster::builder().relays(1).start().await?;
    let submitter = |name: &str| format!("kind: Submitter\nname: {name}\npassword: secret\nsenders: ['@a.example']\n");
    let dkim = "kind: DkimKey\nname: a.example\nkeys: [{ selector: one, state: active }]\n".to_owned();
    let case = "{ client: 198.51.100.7, from: a@b.example, to: c@d.example, expect: refused }";
    let expectation = format!("kind: Expectation\nname: own\ncases: [{case}]\n");
    let apply = |name: &str, documents: &[String], options: &[&str]| {
        let path = cluster.layout.root.join(name);
        fs::write(&path, documents.join("---\n"))?;
        sealane(&cluster, &[&["policy", "apply", path.to_str().context("a path")?], options].concat())
    };
    apply("one.yaml", &[dkim.clone(), submitter("gone"), submitter("moved"), expectation], &[])?;
    apply("two.yaml", &[submitter("moved")], &[])?;

    let rest = [dkim];
    let (_, warned) = apply("./one.yaml", &rest, &[])?;
    ensure!(warned.contains("Submitter/gone is no longer in its file") && !warned.contains("moved"), "{warned}");
    let (preview, _) = apply("one.yaml", &rest, &["--prune", "--dry-run"])?;
    let (pruned, warned) = apply("one.yaml", &rest, &["--prune"])?;
    ensure!(pruned["removed"] == json!(["Submitter/gone"]) && preview["removed"] == pruned["removed"], "{pruned}");
    ensure!(warned.contains("--remove Expectation/own"), "{warned}");

    // It adds the new keys, and then finds no name server.
    drop(sealane(&cluster, &["dkim", "rotate", "a.example", "--no-wait", "--name-server", "127.0.0.1:9"]));
    for is_undone in [true, false] {
        let (_, warned) = apply("one.yaml", &rest, &[])?;
        ensure!(warned.contains("DkimKey/a.example has been changed") == is_undone, "{warned}");
    }
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manual_release_leaves_what_a_rule_has_held_before_the_repairs() -> Result<()> {
    let cluster = Cluster::builder().relays(1).start().await?;
    let rule = "{ name: fraud, listener: submission, to: fraud@b.example, hold: look first }";
    cluster.apply_policy_and_wait(&format!("kind: Flow\nname: f\nrules: [{rule}]\n")).await?;
    let queue = |words: &[&str]| sealane(&cluster, &[&["queue"], words, &["--destination", "b.example"]].concat());
    queue(&["hold", "--new", "--reason", "repairs"])?;
    for to in ["fraud@b.example", "ann@b.example"] {
        pickup::submit(&cluster, &[to], "\r\nHello.\r\n").await?;
    }
    queue(&["hold", "--reason", "repairs"])?;

    let (released, _) = queue(&["release", "--manual"])?;
    ensure!(released["changed"].as_array().map(Vec::len) == Some(1), "{released}");
    pickup::gets(&cluster, "ann@b.example", "Contract", "Hello.").await?;
    ensure!(queue(&["list"])?.0.to_string().contains("look first"));
    let (_, warned) = queue(&["release"])?;
    ensure!(warned.contains("includes 1 message") && warned.contains("--manual"), "{warned}");

    let id = released["changed"][0].as_str().context("an id")?;
    cluster.drained(TIMEOUT).await?;
    ensure!(sealane(&cluster, &["queue", "retry", id])?.1.contains("is not in the queue"));
    ensure!(queue(&["retry", "--submitter", "nobody"])?.1.contains("no Submitter \"nobody\""));
    cluster.pass()
}
