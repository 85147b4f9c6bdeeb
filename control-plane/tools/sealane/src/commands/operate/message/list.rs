//! `sealane message list`: the search over queued, finished and refused mail.
use super::letter;
use crate::{
    Connection, Output,
    commands::operate::queue::truncate,
    connect::{call_error, report_gaps, with_missing_shards},
    output::{date, print, table},
};
use clap::Args;
use sealane_admin_client::message::{detail, distinct_author, letter::mail_noun, period};
use sealane_cluster_admin::messages_csv;
use sealane_wire::v1::{self, LetterState, MailEncryption, MailState};
use serde_json::{Value, json};

/// The keywords that `--state` takes.
const STATES: [&str; 8] = ["waiting", "held", "deferred", "queued", "bounced", "deleted", "delivered", "refused"];
/// Maximum number of characters in the table's columns. JSON and CSV are not truncated.
const MAX_AUTHOR_CHARS: usize = 60;
const MAX_SUBJECT_CHARS: usize = 40;
const MAX_DETAIL_CHARS: usize = 110;

#[derive(Args, Debug)]
pub(crate) struct ListArgs {
    /// Words that must all match. Each is a part of an address, of the author's name or of the
    /// subject, or an id, a Message-ID, a submitter, a client's IP address, "today" or "yesterday".
    words: Vec<String>,
    /// Only mail whose envelope sender or From field contains this text. "Ann <ann@example.org>"
    /// selects exactly that address, "*@example.org" a domain, and "<>" the null sender, as in bounces.
    #[arg(long, default_value = "", hide_default_value = true)]
    from: String,
    /// Only mail with a recipient that contains this text, or is exactly this "<address>".
    #[arg(long, default_value = "", hide_default_value = true)]
    to: String,
    /// Only mail whose subject contains this text. It needs history.subjects in the configuration
    /// of the control plane.
    #[arg(long, default_value = "", hide_default_value = true)]
    subject: String,
    /// Only mail from this submitter, or from this user of a directory.
    #[arg(long, default_value = "", hide_default_value = true)]
    submitter: String,
    /// Only mail from this IP address, or from a network such as 192.0.2.0/24.
    #[arg(long, default_value = "", hide_default_value = true)]
    client: String,
    /// Only mail with a recipient in one of these states, comma-separated. "waiting" stands for
    /// held, deferred and queued.
    #[arg(long, value_delimiter = ',', ignore_case = true, value_parser = STATES)]
    state: Vec<String>,
    /// Only mail that has left in this form for a recipient outside your domains. With "none", it had only TLS.
    #[arg(long, ignore_case = true, value_parser = MailEncryption::ALL.map(MailEncryption::name))]
    encryption: Option<String>,
    /// Only mail that arrived since then: 2h, yesterday, 2026-03-01 or "2026-03-01 14:30" in UTC, or
    /// 2026-03-01T14:30+01:00.
    #[arg(long, value_name = "TIME", value_parser = period::since)]
    since: Option<u64>,
    /// Only mail that arrived before this time, or up to the end of this day.
    #[arg(long, value_name = "TIME", value_parser = period::until)]
    until: Option<u64>,
    /// Show at most this many messages.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Continue after an earlier page, with the token that it gave and the same conditions.
    #[arg(long, default_value = "", hide_default_value = true)]
    page_token: String,
}

impl ListArgs {
    fn filter(&self) -> v1::MessageFilter {
        let states = self.state.iter().flat_map(|name| MailState::named(name));
        v1::MessageFilter {
            with_reception: false,
            from: self.from.clone(),
            to: self.to.clone(),
            subject: self.subject.clone(),
            submitter: self.submitter.clone(),
            client: self.client.clone(),
            states: states.map(i32::from).collect(),
            encryption: self.encryption.as_deref().and_then(MailEncryption::named).unwrap_or_default().into(),
            since_ms: self.since.unwrap_or(0),
            until_ms: self.until.unwrap_or(0),
            text: self.words.join(" "),
            today_ms: period::today_ms(),
        }
    }
}

/// Fetches pages until there are `--limit` messages, or no more. Says on standard error what the
/// result does not cover.
async fn search(args: &ListArgs, connection: &Connection) -> anyhow::Result<v1::MessagePage> {
    let cluster = connection.cluster().await?;
    let mut request =
        v1::ListMessagesRequest { filter: Some(args.filter()), limit: args.limit, page_token: args.page_token.clone() };
    let mut messages = Vec::new();
    let mut gaps = v1::Gaps::default();
    let dropped_refusals = loop {
        let page = cluster.list_messages(&request).await.map_err(call_error)?;
        let listed = u32::try_from(page.messages.len()).unwrap_or(u32::MAX);
        request.limit = request.limit.saturating_sub(listed);
        request.page_token = page.next_page_token;
        messages.extend(page.messages);
        let missed = page.gaps.unwrap_or_default();
        add_new(&mut gaps.missing_shards, missed.missing_shards);
        add_new(&mut gaps.unreached, missed.unreached);
        if request.limit == 0 || request.page_token.is_empty() {
            break page.dropped_refusals;
        }
    };
    report_gaps(Some(&gaps));
    if dropped_refusals > 0 {
        eprintln!("{dropped_refusals} refusals were not recorded: see the logs of the relay nodes");
    }
    Ok(v1::MessagePage { messages, next_page_token: request.page_token, dropped_refusals, gaps: Some(gaps) })
}

fn add_new<T: PartialEq>(all: &mut Vec<T>, more: Vec<T>) {
    for item in more {
        if !all.contains(&item) {
            all.push(item);
        }
    }
}

fn how_to_continue(token: &str) -> String {
    format!("there are more: raise --limit, or continue with --page-token {token}")
}

/// Writes the result as CSV.
pub(crate) async fn export(args: &ListArgs, connection: &Connection) -> anyhow::Result<()> {
    let found = search(args, connection).await?;
    // `say!` ends the last line.
    say!("{}", messages_csv(&found.messages).trim_end_matches('\n'));
    if !found.next_page_token.is_empty() {
        eprintln!("{}", how_to_continue(&found.next_page_token));
    }
    Ok(())
}

pub(super) async fn run(args: &ListArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let found = search(args, connection).await?;
    // A name with an at sign or a slash is rather that of a directory's user.
    if found.messages.is_empty() && !args.submitter.contains(['@', '/']) {
        connection.warn_of_unknown_submitter(&args.submitter).await;
    }
    let value = json!({
        "messages": found.messages.iter().map(to_json).collect::<Vec<_>>(),
        "nextPageToken": found.next_page_token,
        "droppedRefusals": found.dropped_refusals,
    });
    let value = with_missing_shards(value, found.gaps.as_ref());
    print(output, &value, || match found.messages.as_slice() {
        [] if args.subject.is_empty() => "no mail matches".to_owned(),
        [] => "no mail matches; subjects are kept only with history.subjects: true".to_owned(),
        all if found.next_page_token.is_empty() => format_table(all),
        all => {
            let more = how_to_continue(&found.next_page_token);
            format!("{}\n{more}", format_table(all))
        }
    });
    Ok(())
}

fn to_json(m: &v1::MessageSummary) -> Value {
    let recipients = m.recipients.iter().map(|r| {
        let letter = (r.letter() != LetterState::Unspecified).then(|| r.letter().name());
        json!({
            "mailbox": r.mailbox, "state": r.state().name(), "original": r.original, "letterState": letter,
            "encryption": Some(r.encryption().name()).filter(|name| !name.is_empty()),
        })
    });
    json!({
        "id": m.id, "time": date(m.at_ms), "state": m.state().name(), "reversePath": m.reverse_path,
        "recipients": recipients.collect::<Vec<_>>(), "recipientCount": m.recipient_count,
        "subject": m.subject, "messageId": m.message_id, "size": m.size,
        "submitter": m.submitter, "user": m.user, "client": m.client,
        "reply": super::reply_json(m.reply.as_ref()), "rule": m.rule, "reason": m.reason,
        "author": m.author, "letter": letter::of_reply(m.reply.as_ref()),
        "letterMail": m.letter_mail.as_ref().map(letter::mail_json),
    })
}

/// Formats the table. It has the columns AUTHOR, SUBJECT and ENCRYPTION only if a message needs them.
fn format_table(messages: &[v1::MessageSummary]) -> String {
    let has_subjects = messages.iter().any(|m| !m.subject.is_empty());
    let mut header = vec!["ID", "TIME", "STATE", "FROM", "TO"];
    let has_authors = messages.iter().any(|m| distinct_author(&m.author, &m.reverse_path).is_some());
    header.extend(has_authors.then_some("AUTHOR"));
    header.extend(has_subjects.then_some("SUBJECT"));
    header.push("DETAIL");
    let has_left = messages.iter().any(|m| !m.encryptions.is_empty());
    header.extend(has_left.then_some("ENCRYPTION"));
    let mut t = table(&header);
    for m in messages {
        let first = m.recipients.first().map_or("", |r| r.mailbox.as_str());
        let mut row = vec![
            m.id.clone(),
            date(m.at_ms - m.at_ms % 1000),
            m.state().name().to_owned(),
            format!("<{}>", m.reverse_path),
            match m.recipient_count {
                0 | 1 => first.to_owned(),
                count => format!("{first} and {} more", count - 1),
            },
        ];
        row.extend(has_authors.then(|| truncate(&m.author, MAX_AUTHOR_CHARS)));
        row.extend(has_subjects.then(|| truncate(&m.subject, MAX_SUBJECT_CHARS)));
        let purpose = m.letter_mail.as_ref().map(|mail| format!("({}) ", mail_noun(mail.kind())));
        let text = purpose.unwrap_or_default() + &detail(m);
        row.push(truncate(&text, MAX_DETAIL_CHARS));
        row.extend(has_left.then(|| m.encryption_text()));
        t.add_row(row);
    }
    t.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_state_can_be_selected() {
        assert_eq!(STATES[1..], MailState::ALL.map(MailState::name));
        assert_eq!(MailState::named(STATES[0]), MailState::WAITING);
    }

    #[test]
    fn a_refusal_shows_its_reply_and_names_its_rule_once() {
        for (rule, text, expected) in [
            ("", "No", "550 No"),
            ("hook av", "No", "hook av: 550 No"),
            ("in/x", "No (rule in/x)", "550 No (rule in/x)"),
        ] {
            let refusal = v1::MessageSummary {
                state: MailState::Refused.into(),
                rule: rule.into(),
                reply: Some(v1::Reply { code: 550, text: text.into(), ..Default::default() }),
                ..Default::default()
            };
            assert_eq!(detail(&refusal), expected);
        }
    }
}
