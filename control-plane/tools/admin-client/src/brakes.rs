//! The brakes that are on, with what the search knows of their logins' mail.
use crate::Count;
use sealane_cluster_admin::{CallError, Cluster, MAX_MESSAGES_PER_PAGE};
use sealane_policy::brake_rate;
use sealane_types::{MessageId, sanitize};
use sealane_wire::v1::{self, MailState};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The time that all searches for one list of brakes may take.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of delivered messages that are counted for one brake.
const MAX_COUNTED: usize = 5000;
const MAX_CLIENTS: usize = 8;
const MAX_NAME_BYTES: usize = 512;

/// A brake that is on.
#[derive(Debug, Clone, Default)]
pub struct Brake {
    pub login: v1::SenderLogin,
    /// The limit that was exceeded, such as `500/1h`.
    pub limit: String,
    /// When it tripped, and when the period of its limit began before that, in Unix milliseconds.
    pub tripped_ms: u64,
    pub period_ms: u64,
    /// The number of held messages, and whether there may be more in shards that were not counted.
    pub held: u64,
    pub has_more_held: bool,
    /// Whether so many are held that further mail is deferred.
    pub is_full: bool,
    /// The number of messages that have been delivered since `period_ms`, and whether there may be more.
    pub delivered: u64,
    pub has_more_delivered: bool,
    /// The addresses from which the latest mail has come.
    pub clients: Vec<String>,
}

/// The newest messages of a search.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) messages: Vec<v1::MessageSummary>,
    pub(crate) is_complete: bool,
}

/// Returns about `max` messages at most, and as many as can be had until the `deadline`.
pub(crate) async fn search(cluster: &Cluster, filter: v1::MessageFilter, max: usize, deadline: Instant) -> Found {
    let mut request =
        v1::ListMessagesRequest { filter: Some(filter), limit: MAX_MESSAGES_PER_PAGE, ..Default::default() };
    let mut found = Found::default();
    let mut has_gaps = false;
    while found.messages.len() < max
        && let Ok(Ok(page)) = timeout_at(deadline, Box::pin(cluster.list_messages(&request))).await
    {
        found.messages.extend(page.messages);
        has_gaps |= page.gaps.is_some_and(|gaps| !gaps.missing_shards.is_empty());
        if page.next_page_token.is_empty() {
            found.is_complete = !has_gaps;
            break;
        }
        request.page_token = page.next_page_token;
    }
    found
}

impl Brake {
    fn new(status: v1::BrakeStatus) -> Self {
        let record = status.brake.unwrap_or_default();
        let trip = record.trip.unwrap_or_default();
        let tripped_ms = MessageId::from_slice(&trip.id).map_or(trip.since_ms, MessageId::time_ms);
        Self {
            login: record.login.unwrap_or_default(),
            limit: trip.limit.as_ref().map(brake_rate).unwrap_or_default(),
            tripped_ms,
            period_ms: tripped_ms.saturating_sub(trip.limit.unwrap_or_default().per_ms),
            held: status.held,
            is_full: trip.limit.is_some_and(|limit| status.held >= limit.effective_max_held()),
            ..Self::default()
        }
    }

    async fn add_mail(&mut self, cluster: &Cluster, deadline: Instant) {
        let find = async |states: &[MailState], max| {
            let filter = v1::MessageFilter {
                submitter: self.login.to_string(),
                since_ms: self.period_ms,
                states: states.iter().map(|state| (*state).into()).collect(),
                ..Default::default()
            };
            let mut found = search(cluster, filter, max, deadline).await;
            found.messages.retain(|m| v1::SenderLogin::new(&m.submitter, &m.user).as_ref() == Some(&self.login));
            found
        };
        let (latest, delivered) = tokio::join!(find(&[], 1), find(&[MailState::Delivered], MAX_COUNTED));
        (self.delivered, self.has_more_delivered) = (delivered.messages.len() as u64, !delivered.is_complete);
        for message in latest.messages.into_iter().chain(delivered.messages) {
            if self.clients.len() < MAX_CLIENTS && !self.clients.contains(&message.client) {
                self.clients.push(message.client);
            }
        }
    }

    /// Returns the login as it can be printed.
    pub fn name(&self) -> String {
        sanitize(self.login.to_string().as_bytes(), MAX_NAME_BYTES)
    }

    /// Returns the number of delivered messages, such as "12" or "at least 5,000".
    pub fn delivered_text(&self) -> String {
        at_least(self.delivered, self.has_more_delivered)
    }

    /// Like [`Self::delivered_text`], for held messages.
    pub fn held_text(&self) -> String {
        at_least(self.held, self.has_more_held) + if self.is_full { " (further mail is deferred)" } else { "" }
    }
}

fn at_least(count: u64, may_be_more: bool) -> String {
    format!("{}{}", if may_be_more { "at least " } else { "" }, Count(count))
}

/// Returns the brakes that are on.
pub async fn list(cluster: &Cluster) -> Result<Vec<Brake>, CallError> {
    let list = cluster.brakes().await?;
    if list.brakes.is_empty() {
        return Ok(Vec::new());
    }
    let has_more_held = !cluster.has_all_shards(&list.shards).await;
    let mut all = Vec::from_iter(list.brakes.into_iter().map(|status| Brake { has_more_held, ..Brake::new(status) }));
    let deadline = Instant::now() + SEARCH_TIMEOUT;
    for brake in &mut all {
        Box::pin(brake.add_mail(cluster, deadline)).await;
    }
    Ok(all)
}

/// Returns the one login among the brakes that are on which has this name, or whose user has. The error says what to write.
pub fn named(list: &v1::BrakeList, name: &str) -> Result<v1::SenderLogin, String> {
    let name = name.trim().trim_start_matches("Submitter/");
    let logins = || list.brakes.iter().filter_map(|status| status.brake.as_ref()?.login.as_ref());
    let mut found = Vec::from_iter(logins().filter(|login| login.to_string() == name));
    if found.is_empty() {
        let name = name.to_lowercase();
        found.extend(logins().filter(|login| [&login.to_string().to_lowercase(), &login.user].contains(&&name)));
    }
    match found[..] {
        [login] if !name.is_empty() => Ok(login.clone()),
        [] | [_] => Err(format!("no brake is on for {name:?}: `sealane queue brakes` lists those that are")),
        _ => Err(format!("several brakes are on for {name:?}: write the login as `sealane queue brakes` does")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_is_named_in_full_or_by_a_user_that_only_it_has() {
        let status = |(submitter, user)| v1::BrakeStatus {
            brake: Some(v1::BrakeRecord { login: v1::SenderLogin::new(submitter, user), ..Default::default() }),
            held: 0,
        };
        let brakes = [("app", ""), ("users", "app"), ("users", "ann"), ("users", "bob"), ("guests", "bob")].map(status);
        let list = v1::BrakeList { brakes: brakes.into(), ..Default::default() };
        for (name, expected) in
            [("Submitter/app", Some("app")), ("Ann", Some("users/ann")), ("users/BOB", Some("users/bob"))]
                .into_iter()
                .chain(["bob", "users", ""].map(|name| (name, None)))
        {
            assert_eq!(named(&list, name).ok().map(|login| login.to_string()).as_deref(), expected, "{name}");
        }
    }
}
