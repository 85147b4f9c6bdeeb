//! `sealane webhook`: the state of the webhooks, and test events.
use crate::{
    Connection, Output,
    connect::{Unreachable, call_error, missing_shards, report_gaps},
    output::{date, now_ms, print, table},
};
use anyhow::ensure;
use clap::Subcommand;
use sealane_admin_client::webhooks::{self, problems};
use sealane_cluster_admin::{Answers, Cluster, access};
use sealane_wire::v1;
use serde_json::{Value, json};

#[derive(Subcommand, Debug)]
pub(crate) enum WebhookCommand {
    /// List the webhooks, with what they have received, what waits for them, and why.
    List,
    /// Post a test event from every control-plane node, and show how the endpoint answers.
    Test {
        /// The name of the Webhook document.
        name: String,
    },
}

pub(crate) async fn run(command: WebhookCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    // All nodes are asked, so their refusals would read as if they were down.
    let path = match command {
        WebhookCommand::List => "/sealane.v1.Webhooks/ListWebhooks",
        WebhookCommand::Test { .. } => "/sealane.v1.Webhooks/TestWebhook",
    };
    let identity = connection.identity()?;
    let role = identity.workload().role;
    let allowed = access::TABLE.check(path, role, &identity.scope());
    allowed.map_err(|denial| anyhow::anyhow!(denial.explain(role, path)))?;

    let cluster = connection.cluster().await?;
    let overview = cluster.list_webhooks().await.map_err(call_error)?;
    match command {
        WebhookCommand::List => list(&overview, output),
        WebhookCommand::Test { name } => {
            let mut known = overview.webhooks.iter().filter_map(|w| w.webhook.as_ref());
            ensure!(
                known.any(|webhook| webhook.name == name),
                "the policy has no Webhook {name:?}: see sealane webhook list"
            );
            test(&cluster, &name, output).await?;
        }
    }
    Ok(())
}

fn list(overview: &v1::WebhookOverview, output: Output) {
    report_gaps(overview.gaps.as_ref());
    let all = overview.webhooks.iter().filter_map(|w| w.webhook.as_ref().zip(w.state.as_ref()));
    let rows: Vec<Value> = all.clone().map(|(w, state)| as_json(w, state)).collect();
    let missing = missing_shards(overview.gaps.as_ref());
    let value = json!({ "webhooks": rows, "missingShards": missing });
    print(output, &value, || {
        if rows.is_empty() {
            return "the policy has no Webhook".to_owned();
        }
        let mut t = table(&["NAME", "URL", "DELIVERED", "WAITING", "LOST", "STATE"]);
        for (webhook, state) in all {
            let totals = state.totals.clone().unwrap_or_default();
            let problems = described(state).join("\n");
            t.add_row([
                webhook.name.clone(),
                webhook.url.clone(),
                totals.delivered.to_string(),
                state.backlog.to_string(),
                (totals.given_up + totals.overtaken).to_string(),
                if problems.is_empty() { "ok".to_owned() } else { problems },
            ]);
        }
        t.to_string()
    });
}

fn described(state: &v1::WebhookState) -> Vec<String> {
    let all = problems(state, now_ms());
    all.iter().map(ToString::to_string).collect()
}

fn as_json(webhook: &v1::WebhookDocument, state: &v1::WebhookState) -> Value {
    let totals = state.totals.clone().unwrap_or_default();
    let time = |ms: u64| (ms > 0).then(|| date(ms));
    let format = match webhook.format() {
        v1::WebhookFormat::Ses => "ses",
        v1::WebhookFormat::Sns => "sns",
    };
    let failure = time(totals.last_failure_ms);
    let failure = failure.map(|at| json!({ "at": at, "error": totals.last_failure }));
    json!({
        "name": webhook.name, "url": webhook.url, "format": format,
        "events": webhook.events, "submitters": webhook.submitters,
        "delivered": totals.delivered, "waiting": state.backlog, "oldestAgeMs": state.oldest_age_ms,
        "givenUp": totals.given_up, "expired": totals.overtaken,
        "lastDeliveryAt": time(totals.last_delivery_ms), "lastLossAt": time(totals.last_loss_ms),
        "lastFailure": failure, "problems": described(state),
    })
}

async fn test(cluster: &Cluster, name: &str, output: Output) -> anyhow::Result<()> {
    let Answers { replies, unreached } = webhooks::test(cluster, name).await;
    if replies.is_empty() {
        return Err(Unreachable::new(&unreached).into());
    }
    let replies = results(replies, unreached);
    let row = |reply: &v1::TestWebhookReply| {
        let error = Some(&reply.failure).filter(|failure| !failure.is_empty());
        json!({ "node": reply.node, "delivered": error.is_none(), "error": error })
    };
    let nodes: Vec<Value> = replies.iter().map(row).collect();
    print(output, &json!({ "name": name, "nodes": nodes }), || {
        let mut t = table(&["NODE", "RESULT"]);
        for reply in &replies {
            let result = match reply.failure.as_str() {
                "" => "delivered",
                failure => failure,
            };
            t.add_row([reply.node.as_str(), result]);
        }
        t.to_string()
    });
    let failed = replies.iter().filter(|r| !r.failure.is_empty()).count();
    ensure!(failed == 0, "the test event of {failed} of {} nodes was not delivered", replies.len());
    Ok(())
}

/// Returns a result for every node. One that was not reached has failed, and is named by its address.
fn results(mut replies: Vec<v1::TestWebhookReply>, unreached: Vec<v1::UnreachedNode>) -> Vec<v1::TestWebhookReply> {
    replies.extend(unreached.into_iter().map(|node| v1::TestWebhookReply {
        node: node.address,
        failure: format!("the node was not reached: {}", node.cause),
    }));
    replies
}
