//! One page of search results.
use super::{
    PATH,
    labels::{Badge, counted, encryption_label, letter_mail_title, message_url, others, sender, with_unicode},
    search::Search,
};
use crate::ui::{Count, Gaps, Time};
use askama::Template;
use sealane_admin_client::message::{detail, distinct_author};
use sealane_wire::v1::{self, MailState};

#[derive(Template)]
#[template(path = "messages/results.html")]
pub(super) struct Results {
    gaps: Gaps,
    rows: Vec<Row>,
    has_subjects: bool,
    has_encryptions: bool,
    has_conditions: bool,
    /// Whether the search has words that could be meant for a subject.
    may_mean_subject: bool,
    summary: String,
    since: Option<Time>,
    until: Option<Time>,
    dropped_refusals: Option<Count>,
    newest_url: Option<String>,
    older_url: Option<String>,
}

struct Row {
    url: String,
    at: Time,
    badge: Badge,
    sender: String,
    author: Option<String>,
    recipient: String,
    /// Such as "and 2 more".
    others: String,
    /// What mail from the null sender or for a letter is.
    kind: Option<String>,
    subject: String,
    /// Why the message has its state.
    detail: String,
    encryption: String,
}

impl Results {
    pub(super) fn new(page: &v1::MessagePage, search: &Search) -> Self {
        let time = |ms: Option<u64>| ms.filter(|ms| *ms > 0).map(Time::from_ms);
        let token = page.next_page_token.as_str();
        let is_whole = token.is_empty() && search.page.is_empty();
        let place = if is_whole { "" } else { " on this page" };
        let may_be_refused = search.state.is_empty() || search.state.eq_ignore_ascii_case(MailState::Refused.name());
        let dropped = page.dropped_refusals;
        Self {
            gaps: Gaps::new(page.gaps.as_ref()),
            rows: page.messages.iter().map(row).collect(),
            has_subjects: page.messages.iter().any(|m| !m.subject.is_empty()),
            has_encryptions: page.messages.iter().any(|m| !m.encryptions.is_empty()),
            has_conditions: search.has_conditions(),
            may_mean_subject: !search.q.is_empty() || !search.subject.is_empty(),
            summary: format!("{}{place}", counted(page.messages.len(), "message")),
            since: time(search.since_ms()),
            until: time(search.until_ms()),
            dropped_refusals: (may_be_refused && dropped > 0).then_some(Count(dropped)),
            newest_url: (!search.page.is_empty()).then(|| search.url(PATH, "")),
            older_url: (!token.is_empty()).then(|| search.url(PATH, token)),
        }
    }
}

/// Describes mail from the null sender. Mail that the cluster wrote has no client.
fn report_kind(m: &v1::MessageSummary) -> &'static str {
    if m.client.is_empty() && m.state() != MailState::Refused {
        "Bounce or other report from Sealane"
    } else {
        "Bounce or other report"
    }
}

fn row(m: &v1::MessageSummary) -> Row {
    let letter = m.reply.as_ref().and_then(|reply| reply.letter.as_deref());
    let kind = match &m.letter_mail {
        Some(mail) => Some(letter_mail_title(mail)),
        None => m.reverse_path.is_empty().then(|| report_kind(m).to_owned()),
    };
    let recipient = m.recipients.first().map_or("–", |r| r.mailbox.as_str());
    Row {
        url: message_url(&m.id),
        at: Time::from_ms(m.at_ms),
        badge: Badge::of_recipient(m.state(), letter),
        sender: sender(&m.reverse_path),
        author: distinct_author(&m.author, &m.reverse_path).map(str::to_owned),
        recipient: with_unicode(recipient),
        others: others(m.recipient_count as usize),
        kind,
        subject: m.subject.clone(),
        detail: detail(m),
        encryption: m.encryptions().map(encryption_label).collect::<Vec<_>>().join(", "),
    }
}
