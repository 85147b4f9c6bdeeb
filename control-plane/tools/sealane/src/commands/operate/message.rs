//! `sealane message`: the history of a message, both while it is queued and afterwards.
mod forget;
mod handling;
pub(crate) mod letter;
mod link;
pub(crate) mod list;
mod refusal;

use crate::{
    Connection, Output,
    connect::{missing_shards, report_gaps},
    output::{date, last_reply, print, table},
};
use anyhow::bail;
use clap::Subcommand;
use comfy_table::{Table, presets::NOTHING};
use sealane_admin_client::{
    message::{
        AttemptOutcome, bounce_id, failed_attempts, id_text,
        letter::{explain, mail_noun},
        mailbox, parts, recipients, request, reverse_path, summary, tls_text,
    },
    text::{content_check_text, mail_check_text},
};
use sealane_cluster_admin::received_ms;
use sealane_wire::v1::{self, change_link_request::Action};
use serde_json::{Value, json};

#[derive(Subcommand, Debug)]
pub(crate) enum MessageCommand {
    /// Search the queued, finished and refused mail, newest first.
    ///
    ///   sealane message list --from ann@shop.example --to partner.example --since 2d
    ///   sealane message list --state refused --client 192.0.2.0/24 -o csv
    ///   sealane message list invoice 4711
    #[command(verbatim_doc_comment)]
    List(list::ListArgs),
    /// Remove the records of the finished and refused mail from or to an address.
    ///
    /// This cannot be undone, and no proof can be made afterwards for mail from or to the address.
    /// The other recipients of a message that it received keep their records and proofs. Its events,
    /// certified records and pick-up links go too, and it leaves all suppression lists, so that it
    /// gets mail again. Its learnt certificate is deleted, so that this mail may be unencrypted.
    /// The audit trail says who removed how many records, but does not name the address. Queued
    /// mail, the hashes in the trace log, backups and log files are not changed.
    Forget(forget::ForgetArgs),
    /// Show a message's history: who submitted it, every delivery attempt, and each recipient's
    /// outcome.
    ///
    /// Finished messages are remembered for a week, unless the control plane is configured
    /// otherwise.
    Show {
        /// The 26-character id from the Received field, the log or `message list`, or the
        /// message's Message-ID.
        id: String,
    },
    /// Write a proof of delivery: an HTML page signed by the cluster.
    ///
    /// It states the sender, the recipients, the times, the receiving server, the TLS parameters
    /// and the server's reply. Anyone can verify it with `sealane proof verify` or with openssl.
    Proof(crate::commands::protect_and_prove::proof::ProofArgs),
    /// End the pick-up link of one recipient, and say whether the message had been opened there.
    ///
    /// The other recipients keep their links. The sender gets a bounce. This is audited, and cannot be undone.
    ///
    /// Example: sealane message withdraw 01M9ZK3V7Q0000000000000000 --recipient lea@home.example
    Withdraw(link::LinkArgs),
    /// Mail the notice with a pick-up link again, to the same address. This is audited.
    Resend(link::LinkArgs),
}

pub(crate) async fn run(command: MessageCommand, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let id = match command {
        MessageCommand::List(args) => return Box::pin(list::run(&args, connection, output)).await,
        MessageCommand::Forget(args) => {
            return Box::pin(forget::run(args, connection, output)).await;
        }
        MessageCommand::Withdraw(args) => return link::run(Action::Withdraw, args, connection, output).await,
        MessageCommand::Resend(args) => return link::run(Action::Resend, args, connection, output).await,
        MessageCommand::Show { id } => id,
        MessageCommand::Proof(args) => {
            let page = crate::commands::protect_and_prove::proof::run(args, connection, output);
            return Box::pin(page).await;
        }
    };
    let found = find(connection, &id).await?;
    if let Some(record) = &found.refusal {
        refusal::show(record, output);
        return Ok(());
    }
    if found.messages.is_empty() && !missing_shards(found.gaps.as_ref()).is_empty() {
        bail!("{id} is not known to the shards that answer, but a missing one may have it");
    } else if found.messages.is_empty() {
        bail!("{id} is not known: it was never accepted, or its history has expired (history.keep, history.messages)");
    }
    let value = json!({
        "messages": found.messages.iter().map(to_json).collect::<Vec<_>>(),
        "more": found.more,
    });
    print(output, &value, || match found.messages.as_slice() {
        [one] => format_text(one),
        all => list(all, found.more),
    });
    Ok(())
}

/// Looks up a message by queue id or Message-ID.
pub(crate) async fn find(connection: &Connection, id: &str) -> anyhow::Result<v1::FoundMessages> {
    let request = request(id);
    if request.id.is_empty() && request.message_id.is_empty() {
        bail!("the id is empty: give the 26 characters of the log, or a Message-ID");
    }
    let found = connection.cluster().await?.find_message(&request).await?;
    report_gaps(found.gaps.as_ref());
    Ok(found)
}

/// Formats a time in milliseconds, or returns an empty string for 0, which means never.
fn when(ms: u64) -> String {
    if ms == 0 { String::new() } else { date(ms) }
}

fn reply_text(reply: Option<&v1::Reply>) -> String {
    reply.map(last_reply).unwrap_or_default()
}

fn letter_mail(m: &v1::MessageHistory) -> Option<&v1::LetterMail> {
    m.envelope.as_ref()?.letter.as_deref()
}

fn list(all: &[v1::MessageHistory], more: bool) -> String {
    let mut t = table(&["ID", "RECEIVED", "FROM", "TO", "STATE"]);
    for m in all {
        let recipients = m.envelope.as_ref().map_or(&[][..], |e| &e.recipients);
        let first = recipients.iter().find(|r| !r.is_forgotten());
        let others = match recipients.len() {
            0 | 1 => String::new(),
            n => format!(" and {} more", n - 1),
        };
        t.add_row([
            id_text(&m.id),
            when(received_ms(m)),
            format!("<{}>", reverse_path(m)),
            format!("{}{others}", first.map_or("", |r| &r.mailbox)),
            summary(m),
        ]);
    }
    let cut = if more { " There are more." } else { "" };
    format!("{t}\n\nSeveral messages have this Message-ID.{cut} Run sealane message show ID for the details of one.")
}

/// Formats one message's history as text.
fn format_text(m: &v1::MessageHistory) -> String {
    let entry = m.entry.clone().unwrap_or_default();
    let tls = entry.tls.clone().unwrap_or_default();
    let mut facts = Table::new();
    facts.load_preset(NOTHING);
    let mut fact = |name: &str, value: String| {
        if !value.is_empty() {
            facts.add_row([name.to_owned(), value]);
        }
    };
    fact("message", id_text(&m.id));
    fact("Message-ID", entry.message_id.clone());
    fact("from", format!("<{}>", reverse_path(m)));
    fact("author", entry.author.clone());
    fact("subject", entry.subject.clone());
    if let Some(mail) = letter_mail(m) {
        fact(&format!("{} for", mail_noun(mail.kind())), id_text(&mail.message));
    }
    fact("size", format!("{} bytes", m.size));
    fact("received", when(received_ms(m)));
    let through = format!("{} of {}", entry.listener, entry.relay);
    if entry.peer.is_empty() {
        fact("came in", through);
    } else {
        let from = format!("{through} from {} (HELO {})", entry.peer, entry.helo);
        fact("came in", from);
    }
    fact("submitter", entry.submitter.clone());
    fact("user", entry.user.clone());
    let session = format!("{} {} {}", tls.version, tls.cipher, tls.group);
    fact("TLS", session.trim().to_owned());
    let rule = format!("{} (policy revision {})", entry.rule, entry.policy_revision);
    fact("let in by", rule);
    fact("access rules", entry.access_rules.join(", "));
    fact("flow rules", entry.flow_rules().join(", "));
    fact("withheld", entry.withheld_actions().join(", "));
    fact("sent as", entry.original_sender().unwrap_or_default().to_owned());
    let checks: Vec<String> = entry.checks.iter().map(mail_check_text).collect();
    fact("checks at acceptance", checks.join(", "));
    let content = m.content_checks().map(|(check, is_planned)| content_check_text(check, is_planned));
    fact("content at acceptance", content.collect::<Vec<_>>().join("\n"));
    fact("state", summary(m));
    if m.forgotten_recipients() > 0 {
        fact("forgotten recipients", m.forgotten_recipients().to_string());
    }
    fact("ended", when(m.ended_at_ms));
    fact("expires", when(m.expires_at_ms));
    fact("trace", m.trace.clone().unwrap_or_default().traceparent);
    format!("{facts}\n\n{}", deliveries(m))
}

/// Formats the table of recipients, their letters, and the table of unsuccessful attempts.
pub(crate) fn deliveries(m: &v1::MessageHistory) -> String {
    let mut states = table(&["TO", "STATE", "TRIES", "LAST TRY", "HOST", "TLS", "REPLY"]);
    for r in recipients(m) {
        let p = r.part;
        let reply = r.part.reply.as_ref();
        states.add_row([
            r.mailbox.to_owned(),
            r.description,
            p.attempts.to_string(),
            when(p.last_attempt_ms),
            reply.map(|r| r.remote.clone()).unwrap_or_default(),
            tls_text(p.tls.as_ref(), reply),
            explain(r.letter, reply_text(reply)),
        ]);
    }
    let states = format!("{states}{}{}", handling::paragraph(m), letter::paragraphs(m));
    if failed_attempts(m).next().is_none() {
        return states;
    }
    let mut steps = table(&["WHEN", "RELAY", "TO", "HOST", "TLS", "REPLY", "NEXT TRY"]);
    for (s, p) in failed_attempts(m) {
        let first = p.recipients.first().map_or("", |n| mailbox(m, *n));
        let others = match p.recipients.len() {
            0 | 1 => String::new(),
            n => format!(" and {} more", n - 1),
        };
        let reply = p.reply.as_ref();
        steps.add_row([
            when(s.at_ms),
            s.relay.clone(),
            format!("{first}{others}"),
            reply.map(|r| r.remote.clone()).unwrap_or_default(),
            tls_text(p.tls.as_ref(), reply),
            reply_text(reply),
            when(p.due_ms),
        ]);
    }
    let cut = if m.more_steps { ", some left out" } else { "" };
    format!("{states}\n\nWhat did not deliver{cut}:\n{steps}")
}

pub(crate) fn reply_json(reply: Option<&v1::Reply>) -> Value {
    reply.map_or(Value::Null, |r| {
        json!({
            "code": r.code,
            "enhanced": r.enhanced,
            "text": r.text,
            "remote": r.remote,
            "tlsRow": r.tls_row,
            "protection": r.protection,
            "quarantine": r.quarantine,
            "handling": r.handling.as_deref().map(handling::to_json),
        })
    })
}

fn tls_json(tls: Option<&v1::TlsFacts>) -> Value {
    tls.map_or(Value::Null, |t| {
        json!({ "version": t.version, "cipher": t.cipher, "group": t.group, "serverName": t.server_name,
            "verification": t.verification,
            "certificateSha256": data_encoding::HEXLOWER.encode(&t.peer_certificate_sha256) })
    })
}

fn entry_json(entry: &v1::EntryRecord) -> Value {
    let content = entry.content.iter().map(|c| handling::content_json(c, entry.is_planned(c)));
    json!({
        "listener": entry.listener,
        "peer": entry.peer,
        "helo": entry.helo,
        "submitter": entry.submitter,
        "user": entry.user,
        "rule": entry.rule,
        "accessRules": entry.access_rules,
        "policyRevision": entry.policy_revision,
        "flowRules": entry.flow_rules(),
        "withheld": entry.withheld_actions(),
        "originalSender": entry.original_sender(),
        "relay": entry.relay,
        "tls": tls_json(entry.tls.as_ref()),
        "checks": entry.checks.iter().map(handling::check_json).collect::<Vec<_>>(),
        "content": content.collect::<Vec<_>>(),
    })
}

pub(crate) fn to_json(m: &v1::MessageHistory) -> Value {
    let entry = m.entry.clone().unwrap_or_default();
    let recipients = recipients(m).into_iter().map(|r| {
        let p = r.part;
        json!({ "mailbox": r.mailbox, "state": r.state.as_str(), "attempts": p.attempts,
            "lastAttemptAt": when(p.last_attempt_ms), "dueAt": when(p.due_ms), "relay": p.holder,
            "reply": reply_json(p.reply.as_ref()), "tls": tls_json(p.tls.as_ref()),
            "report": r.bounce_id.unwrap_or_default(), "letter": r.letter.map(letter::to_json),
            "decisions": p.decisions.iter().map(handling::decision_json).collect::<Vec<_>>() })
    });
    let attempts = parts(m).map(|(s, p)| {
        let to = p.recipients.iter().map(|n| mailbox(m, *n));
        let outcome = AttemptOutcome::of(p.state());
        let dsn_id = bounce_id(s, p).unwrap_or_default();
        json!({ "at": when(s.at_ms), "relay": s.relay, "recipients": to.collect::<Vec<_>>(),
            "outcome": outcome.as_str(), "nextTryAt": when(p.due_ms), "report": dsn_id,
            "reply": reply_json(p.reply.as_ref()), "tls": tls_json(p.tls.as_ref()) })
    });
    json!({
        "id": id_text(&m.id), "messageId": entry.message_id, "reversePath": reverse_path(m), "size": m.size,
        "state": summary(m), "receivedAt": when(received_ms(m)), "endedAt": when(m.ended_at_ms),
        "expiresAt": when(m.expires_at_ms), "hold": m.hold,
        "endedBy": m.ended_by.as_ref().map(|a| json!({ "actor": a.actor, "action": a.action })),
        "traceparent": m.trace.as_ref().map(|t| &t.traceparent),
        "entry": entry_json(&entry),
        "recipients": recipients.collect::<Vec<_>>(),
        "notDelivered": attempts.collect::<Vec<_>>(), "moreLeftOut": m.more_steps,
        "subject": entry.subject, "forgottenRecipients": m.forgotten_recipients(),
        "author": entry.author, "letterMail": letter_mail(m).map(letter::mail_json),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_wire::v1::recipient_record::State;

    fn part(n: u32, state: State) -> v1::MessageHistoryPart {
        v1::MessageHistoryPart { recipients: vec![n], state: state.into(), attempts: 1, ..Default::default() }
    }

    /// A finished message with three recipients: one delivered, one bounced, and one deleted by an
    /// administrator.
    fn ended() -> v1::MessageHistory {
        let recipients = ["a@x.example", "b@x.example", "c@x.example"]
            .map(|mailbox| v1::Recipient { mailbox: mailbox.into(), ..Default::default() });
        v1::MessageHistory {
            id: vec![1; 16].into(),
            ended_at_ms: 9,
            envelope: Some(v1::Envelope { recipients: recipients.into(), ..Default::default() }),
            recipients: vec![part(0, State::Delivered), part(1, State::Failed), part(2, State::Held)],
            steps: vec![v1::MessageHistoryStep {
                parts: vec![part(1, State::Failed)],
                report: vec![2; 16].into(),
                ..Default::default()
            }],
            ended_by: Some(v1::AuditRecord { actor: "admin/ann".into(), ..Default::default() }),
            ..Default::default()
        }
    }

    #[test]
    fn each_recipient_shows_its_outcome_and_failures_name_the_dsn() {
        let m = ended();
        let ends: Vec<String> = recipients(&m).into_iter().map(|r| r.description).collect();
        let dsn_id = id_text(&[2; 16]);
        assert_eq!(
            ends,
            ["delivered".to_owned(), format!("returned, report {dsn_id}"), "deleted by admin/ann".to_owned()]
        );
        assert_eq!(summary(&m), "1 deleted, 1 delivered, 1 failed");
        let json = to_json(&m);
        assert_eq!(json["recipients"][1]["report"], dsn_id);
        let refused = &json["notDelivered"][0];
        assert_eq!(refused["recipients"][0], "b@x.example");
        assert_eq!((&refused["outcome"], &refused["report"]), (&json!("failed"), &json!(dsn_id)));
    }
}
