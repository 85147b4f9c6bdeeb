//! The section Messages: the search, its export, and the history and proof of one message.
mod events;
mod history;
pub(super) mod labels;
mod link;
mod results;
mod search;
#[cfg(test)]
mod tests;

use super::queue::ActionButton;
use crate::{
    page::{Query, StatusPage, Visit},
    ui::Gaps,
};
use askama::Template;
use axum::{
    Router,
    extract::Path,
    response::{IntoResponse, Response},
    routing::{get, post},
};
use history::History;
use http::{
    StatusCode,
    header::{CONTENT_DISPOSITION, CONTENT_TYPE},
};
use results::Results;
use sealane_admin_client::message::{self, timeline::Timeline};
use sealane_cluster_admin::{CallError, Cluster, access::Ability, cause, messages_csv};
use sealane_proof::FetchError;
use sealane_types::MessageId;
use sealane_wire::v1;
use search::{Search, SearchForm};
use serde::Deserialize;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Code;

const PATH: &str = "/messages";
const PAGE_SIZE: usize = 50;
/// Maximum number of messages in a CSV file.
const MAX_EXPORTED: usize = 10_000;
/// How long further calls are made to fill a page, and to fill a CSV file.
const PAGE_TIMEOUT: Duration = Duration::from_secs(2);
const EXPORT_TIMEOUT: Duration = Duration::from_secs(30);
const UPDATE_INTERVAL: Duration = Duration::from_secs(3);

pub(super) fn routes() -> Router {
    Router::new()
        .route(PATH, get(search_page))
        .route("/messages/live", get(live_results))
        .route("/messages/export", get(export))
        .route("/messages/{id}", get(message_page))
        .route("/messages/{id}/live", get(live_history))
        .route("/messages/{id}/proof", get(proof))
        .route("/messages/{id}/link", post(link::change))
        .route("/messages/{id}/link/confirm", post(link::confirm))
}

#[derive(Template)]
#[template(path = "messages/search.html")]
struct SearchPage {
    form: SearchForm,
    live_url: String,
    export_url: String,
    /// `None` if the search is not valid, for the reason in `mistake`.
    results: Option<Results>,
    mistake: String,
}

/// Shows a mistake in the search below its form, where it can be corrected.
async fn search_page(visit: Visit, Query(search): Query<Search>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeMessage)?;
    let found = find(&visit.cluster, &search, PAGE_SIZE, PAGE_TIMEOUT).await;
    let (status, results, mistake) = match found {
        Ok(page) => {
            let results = Results::new(&page, &search);
            (StatusCode::OK, Some(results), String::new())
        }
        Err(CallError::Refused(status)) if status.code() == Code::InvalidArgument => {
            (StatusCode::BAD_REQUEST, None, cause(&status))
        }
        Err(error) => return Err(error.into()),
    };
    let page = SearchPage {
        live_url: search.url("/messages/live", &search.page),
        export_url: search.url("/messages/export", ""),
        form: SearchForm::new(search),
        results,
        mistake,
    };
    Ok((status, visit.page("Messages", &page)).into_response())
}

async fn live_results(visit: Visit, Query(search): Query<Search>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeMessage)?;
    visit.live(UPDATE_INTERVAL, move |visit| fetch_results(visit, search.clone()))
}

async fn fetch_results(visit: Visit, search: Search) -> Result<Results, StatusPage> {
    let page = find(&visit.cluster, &search, PAGE_SIZE, PAGE_TIMEOUT).await?;
    Ok(Results::new(&page, &search))
}

/// Lists up to `limit` matches. A reply may be short without being the last, so this continues
/// until `timeout`. It stops at a missing shard, so that the last reply's gaps cover the result.
async fn find(
    cluster: &Cluster,
    search: &Search,
    limit: usize,
    timeout: Duration,
) -> Result<v1::MessagePage, CallError> {
    let deadline = Instant::now() + timeout;
    let mut request = v1::ListMessagesRequest {
        filter: Some(search.filter().map_err(CallError::Refused)?),
        limit: 0,
        page_token: search.page.clone(),
    };
    let mut messages = Vec::new();
    loop {
        request.limit = u32::try_from(limit - messages.len()).unwrap_or(u32::MAX);
        let mut page = Box::pin(cluster.list_messages(&request)).await?;
        messages.append(&mut page.messages);
        let is_done = page.next_page_token.is_empty() || messages.len() >= limit;
        if is_done || lacks_shards(page.gaps.as_ref()) || Instant::now() >= deadline {
            return Ok(v1::MessagePage { messages, ..page });
        }
        request.page_token = page.next_page_token;
    }
}

fn lacks_shards(gaps: Option<&v1::Gaps>) -> bool {
    gaps.is_some_and(|gaps| !gaps.missing_shards.is_empty())
}

async fn export(visit: Visit, Query(search): Query<Search>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeMessage)?;
    let page = find(&visit.cluster, &search, MAX_EXPORTED, EXPORT_TIMEOUT).await?;
    // Without the byte order mark, Excel does not read the file as UTF-8.
    let csv = format!("\u{feff}{}", messages_csv(&page.messages));
    Ok(download(&export_name(&page), "text/csv; charset=utf-8", csv))
}

/// Returns the name of a CSV file, which is its only place to say that it lacks something.
fn export_name(page: &v1::MessagePage) -> String {
    if lacks_shards(page.gaps.as_ref()) {
        "messages-incomplete.csv".to_owned()
    } else if page.next_page_token.is_empty() {
        "messages.csv".to_owned()
    } else {
        format!("messages-newest-{}.csv", page.messages.len())
    }
}

fn download(name: &str, content_type: &str, content: String) -> Response {
    let disposition = format!("attachment; filename=\"{name}\"");
    let fields = [(CONTENT_TYPE, content_type.to_owned()), (CONTENT_DISPOSITION, disposition)];
    (fields, content).into_response()
}

#[derive(Template)]
#[template(path = "messages/message.html")]
struct MessagePage {
    history: History,
    live_url: String,
}

async fn message_page(visit: Visit, Path(id): Path<String>) -> Result<Response, StatusPage> {
    let id = parse_id(&id)?;
    let page = MessagePage { history: fetch_history(visit.clone(), id).await?, live_url: format!("{PATH}/{id}/live") };
    // The subject stays out of the title, which browsers keep in their history.
    Ok(visit.page(&format!("Message {id}"), &page))
}

async fn live_history(visit: Visit, Path(id): Path<String>) -> Result<Response, StatusPage> {
    let id = parse_id(&id)?;
    visit.live(UPDATE_INTERVAL, move |visit| fetch_history(visit, id))
}

async fn fetch_history(visit: Visit, id: MessageId) -> Result<History, StatusPage> {
    visit.require(Ability::SeeMessage)?;
    let request = message::request(&id.to_string());
    let found = Box::pin(visit.cluster.find_message(&request)).await?;
    let mut history = if let Some(refusal) = &found.refusal {
        History::of_refusal(id, refusal)
    } else if let Some(message) = found.messages.first() {
        let timeline = Box::pin(Timeline::load(&visit.cluster, message)).await;
        let buttons = ActionButton::allowed(&visit);
        History::of_message(id, message, timeline, buttons, visit.may(Ability::SeeProof))
    } else if lacks_shards(found.gaps.as_ref()) {
        let unreached = found.gaps.map(|gaps| gaps.unreached);
        return Err(CallError::Unreachable(unreached.unwrap_or_default()).into());
    } else {
        return Err(unknown_message());
    };
    history.gaps = Gaps::new(found.gaps.as_ref());
    history.may_change_links = visit.may(Ability::ChangeLink);
    history.token = visit.csrf().to_owned();
    Ok(history)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ProofOptions {
    /// The only recipient that the proof names. Empty: all of them.
    recipient: String,
}

/// Serves the proof as a download, because any change to it would break its signature.
async fn proof(
    visit: Visit,
    Path(id): Path<String>,
    Query(options): Query<ProofOptions>,
) -> Result<Response, StatusPage> {
    visit.require(Ability::SeeProof)?;
    let id = parse_id(&id)?;
    match Box::pin(sealane_proof::fetch(&visit.cluster, id, &options.recipient, false)).await {
        Ok(fetched) => {
            let name = format!("proof-{id}.html");
            Ok(download(&name, "text/html; charset=utf-8", fetched.html))
        }
        Err(FetchError::Call(error)) => Err(error.into()),
        Err(FetchError::Unknown(_)) => Err(unknown_message()),
        Err(error @ FetchError::NotARecipient(_)) => Err(StatusPage::not_found(error.to_string())),
        Err(error @ FetchError::Invalid(_)) => {
            let title = "The proof is not valid";
            let advice = "Tell an administrator.";
            let page = StatusPage::new(StatusCode::BAD_GATEWAY, title, advice);
            Err(page.with_detail(error.to_string()))
        }
    }
}

fn parse_id(text: &str) -> Result<MessageId, StatusPage> {
    text.trim().parse().map_err(|_| unknown_message())
}

/// Returns the page for a message that does not exist, and equally for one of another team.
fn unknown_message() -> StatusPage {
    StatusPage::not_found("No message has this id, or its history has expired.").with_link("Search for messages", PATH)
}
