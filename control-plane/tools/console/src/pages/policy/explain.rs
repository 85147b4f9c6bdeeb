//! Answers "where would this mail go?", as `sealane policy explain` does.
use super::{current, document_url};
use crate::{
    page::{Query, StatusPage, Visit},
    ui::Tone,
};
use askama::Template;
use axum::response::Response;
use sealane_admin_client::policy::explain::{Inquiry, explain};
use sealane_cluster_admin::{Cluster, access::Ability};
use sealane_wire::v1;
use serde::Deserialize;
use std::{collections::BTreeSet, net::IpAddr};

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Question {
    pub(super) from: String,
    pub(super) to: String,
    pub(super) user: String,
    pub(super) client: String,
}

#[derive(Template)]
#[template(path = "policy/explain.html")]
struct ExplainPage {
    question: Question,
    /// `None` until there is a recipient. An error says what is wrong with the question.
    answer: Option<Result<Outcome, String>>,
}

pub(super) struct Outcome {
    tone: Tone,
    pub(super) verdict: &'static str,
    reason: String,
    details: String,
    /// The documents that decide the acceptance and the routes.
    documents: Vec<Link>,
}

struct Link {
    key: String,
    href: String,
}

pub(super) async fn show(visit: Visit, Query(question): Query<Question>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeePolicy)?;
    let answer = if question.to.is_empty() {
        None
    } else {
        let policy = current(&visit).await?;
        Some(evaluate(Some(&visit.cluster), policy, &question).await)
    };
    Ok(visit.page("Where would this mail go?", &ExplainPage { question, answer }))
}

pub(super) async fn evaluate(
    cluster: Option<&Cluster>,
    policy: v1::PolicySet,
    question: &Question,
) -> Result<Outcome, String> {
    let client = (!question.client.is_empty()).then(|| question.client.parse::<IpAddr>());
    let advice = "the client: write an IP address, such as 192.0.2.1";
    let inquiry = Inquiry {
        from: question.from.clone(),
        to: question.to.clone(),
        user: (!question.user.is_empty()).then(|| question.user.clone()),
        client: client.transpose().map_err(|_| advice.to_owned())?,
        ..Inquiry::default()
    };
    let explanation = explain(cluster, policy, inquiry).await.map_err(|error| error.to_string())?;
    let decided_by = &explanation.decided_by;
    let (tone, verdict, reason) = match &explanation.refused {
        Some(reply) => (Tone::Bad, "Refused", format!("{reply} ({decided_by})")),
        None => (Tone::Good, "Accepted", format!("Decided by {decided_by}")),
    };
    let routes = explanation.deliveries.iter().map(|delivery| &delivery.route);
    let keys: BTreeSet<&str> = routes.chain([decided_by]).map(|s| s.document.as_str()).collect();
    let documents =
        keys.into_iter().filter(|key| !key.is_empty()).map(|key| Link { key: key.to_owned(), href: document_url(key) });
    Ok(Outcome { tone, verdict, reason, details: explanation.to_string(), documents: documents.collect() })
}
