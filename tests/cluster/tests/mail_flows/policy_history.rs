//! The history of the policy: diffs, dry runs, `policy explain` and rollback.
use super::*;
use std::collections::HashSet;

/// Checks that `value` has all the fields of `expected`, with equal values.
fn has_fields(value: &serde_json::Value, expected: &serde_json::Value) -> Result<()> {
    for (field, wanted) in expected.as_object().context("an object")? {
        ensure!(value[field] == *wanted, "{field}: {wanted} is not in {value}");
    }
    Ok(())
}

async fn reply_to(client: &mut Client, command: &str) -> Result<String> {
    Ok(client.command(command).await?.to_string())
}

/// Checks that a policy with 50,000 domains reaches the relay and is returned by `policy get`.
async fn a_large_policy_arrives(cluster: &Cluster) -> Result<()> {
    let long = format!("{0}.{0}.{0}.example", "x".repeat(55));
    let names: Vec<String> = (0..50_000).map(|n| format!("d{n:05}.{long}")).collect();
    ensure!(names.iter().map(String::len).sum::<usize>() > 8 << 20);
    let document = |name| format!("kind: Domain\nname: {name}\nrecipients: any\n");
    let documents: Vec<String> = names.iter().map(document).collect();
    let file = cluster.layout.root.join("large.yaml");
    std::fs::write(&file, documents.join("---\n"))?;
    let file = file.to_str().context("a path")?;
    let apply = ["policy", "apply", "--wait", "-f", file];
    let revision = cluster.admin_json(&apply).await?["revision"].take();

    let mut client = load::connect(cluster.targets(ListenerKind::Mx)[0], "", "").await?;
    reply_to(&mut client, "MAIL FROM:<a@client.example>").await?;
    let last = format!("RCPT TO:<ann@{}>", names.last().context("a name")?);
    client.command_expecting(&last, 250).await?;
    client.quit().await;

    // The node that answers may be a follower that has not applied the policy yet.
    let policy = wait::until("the revision", TIMEOUT, || async {
        let policy = cluster.admin_json(&["policy", "get"]).await?;
        ensure!(policy["revision"] == revision, "{}", policy["revision"]);
        Ok(policy)
    })
    .await?;
    let documents = policy["documents"].as_array().context("documents")?;
    let got: HashSet<&str> = documents.iter().filter_map(|d| d["name"].as_str()).collect();
    let missing = names.iter().find(|name| !got.contains(name.as_str()));
    ensure!(missing.is_none(), "{missing:?} is missing");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_has_a_history_and_explains_itself() -> Result<()> {
    use serde_json::json;
    let cluster = Cluster::builder().relays(1).start().await?;
    let first = std::fs::read_to_string(cluster.layout.config("policy"))?;
    let run = |args: &'static [&'static str]| cluster.admin_json(args);
    let start = run(&["policy", "get"]).await?["revision"].clone();

    // Applying the same file makes no new revision, because its password matches the stored hash.
    cluster.apply_policy(&first).await?;
    ensure!(run(&["policy", "get"]).await?["revision"] == start);

    let second = first.replace("recipients: any", "recipients: [ann]").replace(PASSWORD, "other-secret");
    let file = cluster.layout.root.join("second.yaml");
    std::fs::write(&file, second)?;
    let file = file.to_str().context("a path")?;
    let linted = cluster.admin_json(&["policy", "lint", file]).await?;
    has_fields(&linted, &json!({ "documents": 3 }))?;
    let wrong = cluster.layout.root.join("wrong.yaml");
    std::fs::write(&wrong, first.replace("recipients:", "recipents:"))?;
    let linted = tools::run(cluster.layout.admin().args(["policy", "lint"]).arg(wrong));
    let why = linted.err().context("a wrong field passes")?.to_string();
    ensure!(why.contains("recipents"), "{why}");

    // The warnings of `lint` go to standard error, and standard output stays JSON.
    let risky = cluster.layout.root.join("risky.yaml");
    let text = "kind: Submitter\nname: lan\nnetworks: [10.0.0.0/24]\nsenders: ['*']\n";
    std::fs::write(&risky, text)?;
    let apply = ["policy", "apply", "--dry-run", "-o", "json", "-f"];
    let warned = tools::run(cluster.layout.admin().args(apply).arg(risky))?;
    let stderr = String::from_utf8_lossy(&warned.stderr);
    let warning = "sealane: Submitter/lan: senders: everybody in these networks";
    ensure!(stderr.contains(warning), "{stderr}");
    let result: serde_json::Value = serde_json::from_slice(&warned.stdout)?;
    has_fields(&result, &json!({ "dryRun": true }))?;

    let dry = cluster.admin_json(&["policy", "apply", "--dry-run", "-f", file]).await?;
    ensure!(run(&["policy", "get"]).await?["revision"] == start);
    let reply = cluster.admin_json(&["policy", "apply", "--wait", "-f", file]).await?;
    let changes = json!([
        { "document": format!("Domain/{SERVED}"), "field": "recipients", "old": "any", "new": "[ann]", "items": false },
        {
            "document": format!("Submitter/{SUBMITTER}"),
            "field": "password",
            "old": "(hidden)",
            "new": "(hidden)",
            "items": false,
        },
    ]);
    has_fields(&reply, &json!({ "changes": changes }))?;
    has_fields(&dry, &json!({ "changes": changes, "dryRun": true }))?;

    // The relay enforces the new policy, with the reply that `policy explain` predicts.
    let to = format!("eve@{SERVED}");
    let explained = cluster.admin_json(&["policy", "explain", "--from", "a@client.example", "--to", &to]).await?;
    let expected = json!({ "document": format!("Domain/{SERVED}"), "field": "recipients" });
    has_fields(&explained, &json!({ "decidedBy": expected }))?;
    let mut client = load::connect(cluster.targets(ListenerKind::Mx)[0], "", "").await?;
    reply_to(&mut client, "MAIL FROM:<a@client.example>").await?;
    let response = reply_to(&mut client, &format!("RCPT TO:<{to}>")).await?;
    let predicted = explained["refused"].as_str().context("refused")?;
    ensure!(response.contains(predicted), "{response} is not {predicted}");

    let old = start.to_string();
    let shown = cluster.admin_json(&["policy", "show", &old]).await?;
    has_fields(&shown, &json!({ "revision": start }))?;
    let documents = shown["documents"].as_array().context("documents")?;
    let domain = documents.iter().find(|d| d["name"] == SERVED);
    has_fields(domain.context(SERVED)?, &json!({ "recipients": "any" }))?;

    let back = cluster.admin_json(&["policy", "rollback", &old, "--yes"]).await?;
    ensure!(back["updated"].as_array().map(Vec::len) == Some(2), "{back}");
    let diff = cluster.admin_json(&["policy", "diff", &old]).await?;
    has_fields(&diff, &json!({ "updated": [], "created": [], "removed": [] }))?;
    let history = run(&["policy", "history"]).await?;
    let reason = json!(format!("back to revision {old}"));
    has_fields(&history["changes"][0], &json!({ "reason": reason }))?;
    let gone = run(&["policy", "apply", "--remove", "Domain/nobody.example"]).await?;
    has_fields(&gone, &json!({ "missing": ["Domain/nobody.example"], "revision": back["revision"] }))?;

    let mut edit = cluster.layout.admin();
    edit.args(["policy", "edit", "-o", "json"])
        .env_remove("VISUAL")
        .env("EDITOR", "sed -i s/recipients:.any/recipients:\\x20[bob]/");
    let edited = tools::run(&mut edit)?;
    let edited = serde_json::from_slice(&edited.stdout)?;
    has_fields(&edited, &json!({ "updated": [format!("Domain/{SERVED}")], "removed": [] }))?;

    let audit = run(&["audit"]).await?;
    let change = format!("Domain/{SERVED}: recipients: any → [ann]");
    ensure!(audit.to_string().contains(&change), "{audit}");
    for secret in [PASSWORD, "other-secret", "argon2"] {
        for page in [&history, &diff, &reply, &dry, &shown, &audit] {
            ensure!(!page.to_string().contains(secret), "{secret}: {page}");
        }
    }
    a_large_policy_arrives(&cluster).await?;
    cluster.pass()
}
