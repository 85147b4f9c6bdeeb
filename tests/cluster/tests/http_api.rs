//! The API of Amazon SES in a real cluster. The client is curl, with its own SigV4.

use std::io::{Read, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use data_encoding::BASE64;
use sealane_tests::api::{SEND_PATH, message};
use sealane_tests::cluster::{Cluster, http_get, http_ok};
use sealane_tests::policy::{API_KEY_ID, API_SECRET};
use sealane_tests::{tools, wait};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(60);
const ADDRESSES: &str = "/v2/email/suppression/addresses";

const SHOP_SECRET: &str = "the-secret-of-the-shop-for-this-test-only";
const SHOP: &str = "kind: Submitter
name: shop
senders: ['*']
suppress: true
quota: { messages: 500 }
apiKeys: [{ id: SEALSHOP, secret: the-secret-of-the-shop-for-this-test-only }]
";

/// Returns a curl command for `path` at the relay with this index. It prints the body, and the
/// status on a line of its own.
fn curl(cluster: &Cluster, relay: usize, path: &str) -> Result<Command> {
    let address = cluster.layout.relays[relay].https.context("no HTTPS port")?;
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--noproxy", "*", "--max-time", "50"]);
    curl.args(["--write-out", "\n%{http_code}", "--cacert"]);
    curl.arg(cluster.layout.ca());
    curl.arg(format!("https://{address}{path}"));
    Ok(curl)
}

/// Like [`curl`], with the signature of the demo submitter.
fn signed(cluster: &Cluster, relay: usize, path: &str) -> Result<Command> {
    let mut curl = curl(cluster, relay, path)?;
    curl.args(["--aws-sigv4", "aws:amz:eu-central-1:ses", "--user"]);
    curl.arg(format!("{API_KEY_ID}:{API_SECRET}"));
    Ok(curl)
}

/// Runs `curl`, and returns the body of a response that has this status.
fn expect(status: u16, curl: &mut Command) -> Result<String> {
    let output = String::from_utf8(tools::run(curl)?.stdout)?;
    let body = output.strip_suffix(&format!("\n{status}"));
    Ok(body.with_context(|| format!("expected {status}: {output}"))?.to_owned())
}

fn expect_json(status: u16, curl: &mut Command) -> Result<Value> {
    Ok(serde_json::from_str(&expect(status, curl)?)?)
}

/// Waits until the queue is empty, and returns the messages that have arrived.
async fn delivered(cluster: &Cluster) -> Result<Vec<String>> {
    cluster.drained(TIMEOUT).await?;
    let all = cluster.sink.store().list()?;
    all.iter().map(|one| Ok(String::from_utf8(one.bytes()?)?)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn both_versions_deliver_and_a_retry_at_another_relay_sends_once() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(2);
    let cluster = builder.api().start().await?;
    let send = |relay: usize, status: u16, request: &Value| -> Result<Value> {
        let mut curl = signed(&cluster, relay, SEND_PATH)?;
        curl.args(["--header", "Idempotency-Key: order-1"]);
        expect_json(status, curl.arg("--json").arg(request.to_string()))
    };
    let mut request = message("by version 2");
    request["Destination"]["BccAddresses"] = json!(["hidden@remote.example"]);
    let first = wait::until("keys can be stored", TIMEOUT, || async { send(0, 200, &request) }).await?;
    ensure!(send(1, 200, &request)? == first, "another id than {first}");
    send(1, 409, &message("something else"))?;

    let raw = "From: demo@served.example\nTo: you@remote.example\nSubject: by version 1\n\n.\nend";
    let mut form = signed(&cluster, 1, "/")?;
    form.args(["--data", "Action=SendRawEmail", "--data-urlencode"]);
    form.arg(format!("RawMessage.Data={}", BASE64.encode(raw.as_bytes())));
    let xml = expect(200, &mut form)?;
    ensure!(xml.contains("<SendRawEmailResult><MessageId>"), "{xml}");

    let all = delivered(&cluster).await?;
    ensure!(all.len() == 2, "{all:?}");
    let id = first["MessageId"].as_str().context("no MessageId")?;
    let simple = all.iter().find(|text| text.contains("by version 2"));
    let simple = simple.context("the first message is missing")?;
    ensure!(simple.contains(&format!("with HTTPS\r\n\tid {id}")), "{simple}");
    ensure!(!simple.contains("hidden@"), "{simple}");
    let converted = format!("{}\r\n", raw.replace('\n', "\r\n"));
    ensure!(all.iter().any(|text| text.ends_with(&converted)), "{all:?}");
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_submitter_sees_its_quota_and_manages_its_own_suppression_list() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(1);
    let cluster = builder.api().start().await?;
    cluster.apply_policy(SHOP).await?;
    let shop = |status: u16, method: &str, path: &str, body: Option<Value>| -> Result<Value> {
        let mut curl = curl(&cluster, 0, path)?;
        curl.args(["--oauth2-bearer", SHOP_SECRET, "--request", method]);
        if let Some(body) = body {
            curl.arg("--json").arg(body.to_string());
        }
        expect_json(status, &mut curl)
    };
    let account =
        wait::until("the relay has the key", TIMEOUT, || async { shop(200, "GET", "/v2/email/account", None) }).await?;
    ensure!(account["SendQuota"]["Max24HourSend"] == 500, "{account}");

    let with_key = || -> Result<Value> {
        let mut curl = curl(&cluster, 0, SEND_PATH)?;
        curl.args(["--oauth2-bearer", SHOP_SECRET]);
        curl.args(["--header", "Idempotency-Key: order-1", "--json"]);
        expect_json(200, curl.arg(message("before the entry").to_string()))
    };
    let first = wait::until("keys can be stored", TIMEOUT, || async { with_key() }).await?;

    let entry = json!({ "EmailAddress": "You@remote.example", "Reason": "COMPLAINT" });
    shop(200, "PUT", ADDRESSES, Some(entry))?;
    let one = format!("{ADDRESSES}/you%40remote.example");
    let found = shop(200, "GET", &one, None)?;
    ensure!(found["SuppressedDestination"]["Reason"] == "COMPLAINT", "{found}");
    let page = shop(200, "GET", ADDRESSES, None)?;
    let listed = &page["SuppressedDestinationSummaries"][0]["EmailAddress"];
    ensure!(*listed == "you@remote.example", "{page}");
    let other = expect(200, &mut signed(&cluster, 0, ADDRESSES)?)?;
    ensure!(!other.contains("you@"), "another submitter sees {other}");

    ensure!(with_key()? == first, "a retry got another id than {first}");
    let refused = shop(400, "POST", SEND_PATH, Some(message("suppressed")))?;
    ensure!(refused.to_string().contains("Recipient you@remote.example"), "{refused}");
    shop(200, "DELETE", &one, None)?;
    shop(404, "DELETE", &one, None)?;
    shop(200, "POST", SEND_PATH, Some(message("allowed")))?;
    ensure!(delivered(&cluster).await?.len() == 2);
    cluster.pass()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_in_progress_is_answered_during_a_shutdown() -> Result<()> {
    let builder = Cluster::builder().control_planes(1).relays(1);
    let mut cluster = builder.api().start().await?;
    let relay = cluster.layout.relays[0].clone();
    let body = message("during the drain").to_string();
    // The body comes from a pipe, so the request stays open until the test writes it.
    let mut command = curl(&cluster, 0, SEND_PATH)?;
    command.args(["--oauth2-bearer", API_SECRET, "--request", "POST"]);
    command.args(["--upload-file", "-", "--header", "Transfer-Encoding:", "--header"]);
    command.arg(format!("Content-Length: {}", body.len()));
    let mut client = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    wait::until("memory is reserved for the body", TIMEOUT, || async {
        let metrics = http_get(relay.metrics, "/metrics").await?;
        ensure!(metrics.contains("\nsealane_relay_body_bytes 1024\n"));
        Ok(())
    })
    .await?;

    let mut input = client.stdin.take().context("no pipe")?;
    let finish = async {
        wait::until("the relay drains", TIMEOUT, || async {
            let ready = http_ok(relay.metrics, "/readyz").await;
            ensure!(ready.is_err());
            Ok(())
        })
        .await?;
        input.write_all(body.as_bytes())?;
        drop(input);
        anyhow::Ok(())
    };
    tokio::try_join!(cluster.terminate(&relay.name, TIMEOUT), finish)?;
    let mut output = String::new();
    client.stdout.take().context("no pipe")?.read_to_string(&mut output)?;
    client.wait()?;
    ensure!(output.ends_with("\n200"), "{output}");
    cluster.pass()
}
