//! A cluster with records of every kind is backed up, destroyed, and restored into more shards. Its
//! read-only commands answer as before, and what was open goes on.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use sealane_tests::api::{self, Credentials};
use sealane_tests::cluster::{Builder, Cluster};
use sealane_tests::load::{self, ListenerKind};
use sealane_tests::policy::SERVED;
use sealane_tests::sink::{Action, Rule, Stage};
use sealane_tests::wait;
use sealane_tests::webhook::Endpoint;
use serde_json::Value;

use super::letters::{
    NODE, RELAY, REQUEST, TIMEOUT, accept, array, delivery, message_id, reroute, save_keys, small, verify_receipt,
};
use super::{cli, refused, text};
use crate::mail_flows::evidence::signed;
use crate::mail_flows::pickup::{Visitor, expect, mails, submit};
use crate::mail_flows::proofs::{diagnosed, start_authority};

/// The recipient of a certified letter who accepts before the backup.
const BOB: &str = "bob@b.example";
/// The one who accepts after the restore.
const CAROL: &str = "carol@c.example";
/// The recipient of a message that waits for pick-up.
const DAN: &str = "dan@d.example";
const UNKNOWN: &str = "gone@e.example";
const HELD: &str = "held@held.example";
const DELETED: &str = "deleted@held.example";

/// The fields that a restore changes.
const CHANGED_FIELDS: [&str; 9] = [
    // The new cluster, and its signature.
    "clusterId",
    "cursor",
    "issued",
    "signed",
    // Leases.
    "epoch",
    "leaseHolder",
    // The restore's own records, and the new signatures of the log.
    "unknown",
    "changedAt",
    "log",
];

/// What `sealane` printed for each command line. A command may print several JSON values.
type Answers = BTreeMap<String, Vec<Value>>;

fn remove_changed_fields(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !CHANGED_FIELDS.contains(&name.as_str()));
            // An open letter becomes unknown, and gets back the time since the backup.
            let is_offered = fields.get("state").is_some_and(|state| state == "offered");
            fields.retain(|name, value| match name.as_str() {
                "letter" => value["openUntil"].as_str().is_none_or(str::is_empty),
                "letterState" | "answerBy" => !is_offered,
                _ => true,
            });
            fields.values_mut().for_each(remove_changed_fields);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_changed_fields),
        _ => {}
    }
}

pub(super) async fn printed(cluster: &Cluster, line: &str) -> Result<Vec<Value>> {
    let arguments: Vec<&str> = line.split(' ').chain(["-o", "json"]).collect();
    let output = cli(&cluster.layout, &arguments).await?;
    ensure!(output.status.success(), "{line}: {output:?}");
    serde_json::Deserializer::from_slice(&output.stdout).into_iter().collect::<Result<_, _>>().context(line.to_owned())
}

async fn messages(cluster: &Cluster) -> Result<Vec<Value>> {
    let list = cluster.admin_json(&["message", "list", "--limit", "200"]).await?;
    array(&list, "messages").cloned()
}

/// Returns the id of the first message in the list whose first recipient is `to`.
async fn id_of(cluster: &Cluster, to: &str) -> Result<String> {
    let all = messages(cluster).await?;
    let found = all.iter().find(|m| m["recipients"][0]["mailbox"] == to);
    let id = found.and_then(|m| m["id"].as_str());
    Ok(id.with_context(|| format!("no message to {to}"))?.to_owned())
}

async fn answers(cluster: &Cluster, traced: &str) -> Result<Answers> {
    let mut lines = vec![format!("trace show {traced}")];
    lines.extend(
        [
            "message list --limit 200",
            "events",
            "statement --day today",
            "certified list",
            "policy get",
            "policy history",
            "policy show 1",
            "suppression list",
            "webhook list",
            "api-key list",
            "dkim list",
            "tls report",
            "tls refused",
            "pki revocations",
        ]
        .map(str::to_owned),
    );
    for message in messages(cluster).await? {
        lines.push(format!("message show {}", message["id"].as_str().context("id")?));
    }
    for message in array(&cluster.admin_json(&["queue", "list"]).await?, "messages")? {
        lines.push(format!("queue show {}", message["id"].as_str().context("id")?));
    }
    let mut answers = Answers::new();
    for line in lines {
        let mut values = printed(cluster, &line).await?;
        values.iter_mut().for_each(remove_changed_fields);
        answers.insert(line, values);
    }
    Ok(answers)
}

/// Leaves mail in every state, and records of every kind. Returns the visitors Carol and Dan.
async fn use_every_feature(cluster: &Cluster, endpoint: &Endpoint) -> Result<[Visitor; 2]> {
    let policy = format!(
        "kind: DkimKey\nname: {SERVED}\nkeys: [{{ selector: a, algorithm: ed25519 }}]\n---\n\
         kind: Protection\nname: {SERVED}\n\
         encrypt: {{ require: '@d.example', lookUp: false, otherwise: pickup }}\n---\n\
         kind: Submitter\nname: shop\npassword: shop-secret\nsenders: '*'\nsuppress: true\n---\n{}",
        endpoint.document("app")
    );
    cluster.apply_policy_and_wait(&policy).await?;
    cluster.sink.script().add(Rule {
        stage: Stage::Rcpt,
        containing: UNKNOWN.to_owned(),
        act: Action::Reply("550 5.1.1 User unknown".to_owned()),
        times: None,
    });
    printed(cluster, "suppression add shop ann@a.example").await?;
    printed(cluster, "queue hold --destination held.example --new --reason test").await?;
    let (status, body) = api::send(&cluster.layout, Credentials::DEMO, "Over HTTPS").await?;
    ensure!(status == 200, "{body}");
    for to in [BOB, CAROL] {
        submit(cluster, &[to], REQUEST).await?;
    }
    for to in [DAN, UNKNOWN, HELD, DELETED] {
        submit(cluster, &[to], "\r\nThe diagnosis\r\n").await?;
    }
    let deleted = wait::until("a listed message", TIMEOUT, || id_of(cluster, DELETED)).await?;
    printed(cluster, &format!("queue delete {deleted} --yes")).await?;
    let mut stranger = load::connect(cluster.targets(ListenerKind::Mx)[0], "", "").await?;
    stranger.command("MAIL FROM:<eve@client.example>").await?;
    stranger.command("RCPT TO:<relayed@elsewhere.example>").await?;
    stranger.quit().await;
    accept(cluster, &Visitor::new(cluster, BOB).await?).await?;
    Ok([Visitor::new(cluster, CAROL).await?, Visitor::new(cluster, DAN).await?])
}

/// Waits until only the mail of Carol, Dan and the held destination is queued, and all else is recorded.
async fn settle(cluster: &Cluster) -> Result<()> {
    wait::until("a cluster at rest", TIMEOUT, || async {
        let queue = cluster.admin_json(&["queue", "list"]).await?;
        ensure!(queue["totalWaiting"] == 3 && !queue.to_string().contains("\"state\":\"leased\""), "{queue}");
        let all = messages(cluster).await?;
        ensure!(all.iter().any(|m| m["state"] == "refused"), "no refusal yet");
        let webhooks = cluster.admin_json(&["webhook", "list"]).await?;
        ensure!(webhooks["webhooks"][0]["waiting"] == 0, "{webhooks}");
        Ok(())
    })
    .await
}

async fn write_page(cluster: &Cluster, id: &str, page: &Path) -> Result<()> {
    let output = cli(&cluster.layout, &["message", "proof", id, "--to", text(page)]).await?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

/// Writes the page of the message in `letter.eml`, and verifies it and its time stamp with `KEYS`.
async fn prove(cluster: &Cluster, folder: &Path, id: &str) -> Result<()> {
    let file = |name: &str| folder.join(name);
    let page = file("proof.html");
    let keys = file("KEYS");
    let letter = file("letter.eml");
    let ca = file("authority/authority.pem");
    let _ = fs::remove_file(&page);
    write_page(cluster, id, &page).await?;
    let verify = [
        "proof",
        "verify",
        text(&page),
        "--keys",
        text(&keys),
        "--message",
        text(&letter),
        "--timestamp-ca",
        text(&ca),
    ];
    cluster.admin_json(&verify).await.map(drop)
}

/// Checks that the keys and the receipt from before the backup still do their work.
async fn old_evidence_holds(cluster: &Cluster, folder: &Path, traced: &str) -> Result<()> {
    let file = |name: &str| folder.join(name);
    let old_keys = file("OLD-KEYS");
    let log = file("log.json");
    let letter = file("letter.eml");
    let shown = cluster.admin_json(&["trace", "show", traced]).await?;
    fs::write(&log, shown["log"].to_string())?;
    let verify =
        ["trace", "verify", text(&letter), "--keys", text(&old_keys), "--proof", text(&log), "--cosigned", "1"];
    cluster.admin_json(&verify).await?;
    let found = verify_receipt(cluster, BOB, &file("again.json"), &old_keys).await?;
    ensure!(found["outcome"] == "received", "{found}");
    ensure!(fs::read(file("again.json"))? == fs::read(file("receipt.json"))?);

    save_keys(cluster, &file("KEYS")).await?;
    let old = fs::read_to_string(old_keys)?;
    let new = fs::read_to_string(file("KEYS"))?;
    ensure!(old.lines().all(|key| new.contains(key)) && new.contains("/trace/restored."), "{new}");
    prove(cluster, folder, traced).await
}

/// Lets Carol and Dan use the links that the lost cluster sent them.
async fn open_mail_goes_on(cluster: &mut Cluster, folder: &Path, [carol, dan]: &[Visitor; 2]) -> Result<()> {
    let file = |name: &str| folder.join(name);
    reroute(cluster).await?;
    let open = delivery(cluster, CAROL).await?;
    ensure!(open["letterState"] == "unknown", "{open}");
    let id = message_id(&open)?.to_owned();
    cluster.admin_json(&["queue", "retry", &id]).await?;
    accept(cluster, carol).await?;
    let offers = mails(cluster, CAROL)?;
    ensure!(offers.iter().all(|(_, text)| !text.contains("/pickup/")), "{offers:?}");
    let found = verify_receipt(cluster, CAROL, &file("carol.json"), &file("KEYS")).await?;
    ensure!(found["outcome"] == "received" && found["unknown"].is_object(), "{found}");
    let found = verify_receipt(cluster, CAROL, &file("untrusted.json"), &file("OLD-KEYS")).await?;
    ensure!(found["status"] == 1, "{found}");
    let page = file("carol.html");
    write_page(cluster, &id, &page).await?;
    expect(&fs::read_to_string(page)?, "it is unknown what happened")?;

    let form = format!("action=open&code={}", dan.code(cluster).await?);
    expect(&dan.post(cluster, 0, &form)?, "The diagnosis")?;
    let statement = cluster.admin_json(&["statement", "--day", "today"]).await?;
    ensure!(statement["balanced"] == true && array(&statement, "unknown")?.len() == 1, "{statement}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_record_is_restored_into_more_shards_and_open_mail_goes_on() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let folder = folder.path();
    let file = |name: &str| folder.join(name);
    fs::create_dir(file("authority"))?;
    let (_authority, line) = start_authority(&file("authority")).await?;
    let cluster = |shards| -> Builder {
        small(shards).api().settings(|s| s.control_lines = [(NODE.to_owned(), line.clone())].into())
    };
    let endpoint = Endpoint::start(SocketAddr::from(([127, 0, 0, 1], 0))).await?;
    let backup = file("backup");
    let passphrase = file("passphrase");
    fs::write(&passphrase, "correct horse\n")?;
    let with_passphrase = ["--passphrase-file", text(&passphrase)];

    let mut source = cluster(2).start().await?;
    signed(&source).await?;
    let visitors = Box::pin(use_every_feature(&source, &endpoint)).await?;
    // `doctor` warns until all shards log outcomes, without which a message gets no time stamp.
    diagnosed(&source, folder, "ok", "").await?;
    let letter = signed(&source).await?;
    fs::write(file("letter.eml"), &letter)?;
    save_keys(&source, &file("KEYS")).await?;
    let trace = ["trace", "verify", text(&file("letter.eml")), "--keys", text(&file("KEYS"))].map(str::to_owned);
    let verified = source.admin_json(&trace.each_ref().map(String::as_str)).await?;
    let traced = verified["hops"][0]["id"].as_str().context("id")?;
    wait::until("a time stamp", TIMEOUT, || prove(&source, folder, traced)).await?;
    settle(&source).await?;
    wait::until("a cosignature", TIMEOUT, || async {
        let shown = source.admin_json(&["trace", "show", traced]).await?;
        let checkpoint = shown["log"]["checkpoint"].as_str().context("a checkpoint")?;
        ensure!(checkpoint.contains(NODE), "{checkpoint}");
        Ok(())
    })
    .await?;
    printed(&source, "trace keys rotate").await?;
    save_keys(&source, &file("OLD-KEYS")).await?;
    verify_receipt(&source, BOB, &file("receipt.json"), &file("OLD-KEYS")).await?;
    let create = ["backup", "create", "--encrypt", "--to", text(&backup)];
    let made = source.admin_json(&[&create[..], &with_passphrase].concat()).await?;
    ensure!(made["allRecords"] == true, "{made}");
    let before = answers(&source, traced).await?;
    let audit = source.admin_json(&["audit", "--limit", "1000"]).await?;
    let events = printed(&source, "events").await?;
    let cursor = events.last().and_then(|event| event["cursor"].as_str());
    // Its sink stays, and shows whether the restored cluster sends anything again.
    source.kill(RELAY)?;
    source.kill(NODE)?;
    let sent = source.sink.store().count()?;
    let posted = endpoint.requests();

    let mut target = cluster(3).bare().start().await?;
    let restore = ["restore", text(&backup), "--yes"];
    let done = target.admin_json(&[&restore[..], &with_passphrase].concat()).await?;
    let warning = done["warning"].as_str().context("a warning")?;
    ensure!(["revocation", "withdrawal", "forget"].iter().all(|word| warning.contains(word)), "{done}");
    target.ready(RELAY, TIMEOUT).await?;
    // The new shard's leader has yet to begin the webhook, and the search indexes are being built.
    wait::until("the same answers", TIMEOUT, || async {
        let after = answers(&target, traced).await?;
        for (line, expected) in &before {
            ensure!(after.get(line) == Some(expected), "{line}\nwas {expected:?}\nis  {:?}", after.get(line));
        }
        ensure!(after.len() == before.len(), "{:?}", after.keys());
        Ok(())
    })
    .await?;
    let trail = target.admin_json(&["audit", "--limit", "1000"]).await?;
    for record in array(&audit, "records")? {
        ensure!(array(&trail, "records")?.contains(record), "{record} is not in {trail}");
    }
    let resume = ["events", "--after", cursor.context("a cursor")?];
    refused(&target.layout, &resume, "another cluster").await?;
    Box::pin(old_evidence_holds(&target, folder, traced)).await?;
    ensure!((sent, posted) == (source.sink.store().count()?, endpoint.requests()), "something was sent again");

    Box::pin(open_mail_goes_on(&mut target, folder, &visitors)).await?;
    wait::until("the webhook's new events", TIMEOUT, || async {
        ensure!(endpoint.requests() > posted);
        Ok(())
    })
    .await?;
    source.pass()?;
    target.pass()
}
