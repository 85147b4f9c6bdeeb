//! The section Webhooks: how far each endpoint has got, and test events.
mod listing;
#[cfg(test)]
mod tests;

use crate::{
    page::{Form, StatusPage, Visit},
    ui::Tone,
};
use askama::Template;
use axum::{
    Router,
    response::Response,
    routing::{get, post},
};
use listing::Listing;
use sealane_admin_client::webhooks;
use sealane_cluster_admin::{Answers, CallError, access::Ability};
use sealane_runtime::world::now_ms;
use sealane_wire::v1;
use std::{collections::BTreeMap, time::Duration};

const PATH: &str = "/webhooks";
const UPDATE_INTERVAL: Duration = Duration::from_secs(3);

pub(super) fn routes() -> Router {
    Router::new().route(PATH, get(show)).route("/webhooks/live", get(live)).route("/webhooks/test", post(send_test))
}

#[derive(Template)]
#[template(path = "webhooks/page.html")]
struct WebhooksPage {
    listing: Listing,
}

async fn show(visit: Visit) -> Result<Response, StatusPage> {
    let listing = fetch(visit.clone()).await?;
    Ok(visit.page("Webhooks", &WebhooksPage { listing }))
}

async fn live(visit: Visit) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeWebhooks)?;
    visit.live(UPDATE_INTERVAL, fetch)
}

async fn fetch(visit: Visit) -> Result<Listing, StatusPage> {
    visit.require(Ability::SeeWebhooks)?;
    let overview = Box::pin(visit.cluster.list_webhooks()).await?;
    let token = visit.may(Ability::TestWebhook).then_some(visit.csrf());
    Ok(Listing::new(&overview, now_ms(), token))
}

/// Has every node post a test event, and says on the next page how the endpoint has answered.
async fn send_test(visit: Visit, form: Form) -> Result<Response, StatusPage> {
    // All nodes are asked, so their refusals of the role or of the name would read as an outage.
    visit.require(Ability::TestWebhook)?;
    let name = form.get("name");
    let overview = Box::pin(visit.cluster.list_webhooks()).await?;
    let is_named = |w: &v1::WebhookStatus| w.webhook.as_ref().is_some_and(|w| w.name == name);
    if !overview.webhooks.iter().any(is_named) {
        let page = StatusPage::not_found(format!("The policy has no Webhook {name}."));
        return Err(page.with_link("All webhooks", PATH));
    }
    let answers = Box::pin(webhooks::test(&visit.cluster, name)).await;
    if answers.replies.is_empty() {
        return Err(CallError::Unreachable(answers.unreached).into());
    }
    let (tone, text) = report(name, &answers);
    Ok(visit.redirect(PATH, tone, text))
}

/// Accounts for the test event of every node. Nodes with the same result share a sentence.
fn report(name: &str, answers: &Answers<v1::TestWebhookReply>) -> (Tone, String) {
    let mut by_failure: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for reply in &answers.replies {
        let nodes = by_failure.entry(reply.failure.as_str()).or_default();
        nodes.push(reply.node.as_str());
    }
    let mut sentences = Vec::new();
    for (failure, nodes) in &by_failure {
        let nodes = nodes.join(", ");
        sentences.push(match *failure {
            "" => format!("The test event for {name} was delivered from {nodes}."),
            why => format!("The test event for {name} failed from {nodes}: {why}."),
        });
    }
    for node in &answers.unreached {
        sentences.push(format!("No result from {}: {}.", node.address, node.cause));
    }
    let tone = if by_failure.keys().any(|failure| !failure.is_empty()) {
        Tone::Bad
    } else if answers.unreached.is_empty() {
        Tone::Good
    } else {
        Tone::Warning
    };
    (tone, sentences.join(" "))
}
