//! `queue show`: one message.
use super::list::message_json;
use crate::{
    Connection, Output,
    connect::call_error,
    output::{age, date, last_reply, now_ms, print, table},
    states::RecipientState,
};
use comfy_table::{Table, presets::NOTHING};
use sealane_admin_client::tls::text::rule as rule_name;
use sealane_wire::v1;
use serde_json::json;
use std::collections::BTreeMap;

pub(super) async fn run(connection: &Connection, output: Output, id: String) -> anyhow::Result<()> {
    let cluster = connection.cluster().await?;
    let reply = cluster.show_message(&id).await.map_err(call_error)?;
    let entry = reply.entry.clone().unwrap_or_default();
    let tls = entry.tls.clone().unwrap_or_default();
    let value = json!({
        "message": reply.message.as_ref().map(message_json),
        "shard": reply.shard, "hold": reply.hold, "expiresAt": date(reply.expires_at_ms),
        "sha256": data_encoding::HEXLOWER.encode(&reply.sha256),
        "traceparent": reply.trace.as_ref().map(|t| &t.traceparent),
        "bodyParts": reply.body.len(),
        "entry": { "listener": entry.listener, "peer": entry.peer, "helo": entry.helo, "submitter": entry.submitter,
            "user": entry.user,
            "rule": entry.rule, "accessRules": entry.access_rules, "policyRevision": entry.policy_revision,
            "flowRules": entry.flow_rules(),
            "relay": entry.relay,
            "acceptedAt": date(entry.accepted_at_ms), "tls": format!("{} {} {}", tls.version, tls.cipher, tls.group) },
    });
    print(output, &value, || format_text(&reply));
    Ok(())
}

/// Formats the expiry time, as a range if the recipients differ. Those whose TLS fails may expire
/// earlier.
fn expires(reply: &v1::ShowMessageReply) -> String {
    let first = date(reply.expires_at_ms);
    let recipients = reply.message.iter().flat_map(|m| &m.recipients);
    let open = recipients.filter(|r| RecipientState::of(r).is_pending());
    match open.map(|r| r.expires_at_ms).max() {
        Some(last) if last > reply.expires_at_ms => {
            format!("{first} the first recipient, {} the last", date(last))
        }
        _ => first,
    }
}

/// Formats one queued message as text.
fn format_text(reply: &v1::ShowMessageReply) -> String {
    let message = reply.message.clone().unwrap_or_default();
    let entry = reply.entry.clone().unwrap_or_default();
    let tls = entry.tls.clone().unwrap_or_default();
    let mut facts = Table::new();
    facts.load_preset(NOTHING);
    let mut fact = |name: &str, value: String| {
        facts.add_row([name.to_owned(), value]);
    };
    fact("message", format!("{} (shard {})", message.id, reply.shard));
    if !message.message_id.is_empty() {
        fact("Message-ID", format!("<{}>", message.message_id));
    }
    fact("from", format!("<{}>", message.reverse_path));
    let parts = match reply.body.len() {
        0 | 1 => String::new(),
        n => format!(" in {n} parts"),
    };
    fact("size", format!("{} bytes{parts}", message.size));
    fact(
        "accepted",
        format!("{} ({} ago)", date(message.accepted_at_ms), age(now_ms().saturating_sub(message.accepted_at_ms))),
    );
    fact("expires", expires(reply));
    if !reply.hold.is_empty() {
        fact("held", reply.hold.clone());
    }
    fact("came in", format!("{} of {} from {} (HELO {})", entry.listener, entry.relay, entry.peer, entry.helo));
    if !entry.submitter.is_empty() {
        fact("submitter", entry.submitter.clone());
    }
    if !entry.user.is_empty() {
        fact("user", entry.user.clone());
    }
    fact("let in by", format!("{} (policy revision {})", entry.rule, entry.policy_revision));
    if !entry.flow_rules().is_empty() {
        fact("flow rules", entry.flow_rules().join(", "));
    }
    fact("TLS", format!("{} {} {}", tls.version, tls.cipher, tls.group));
    if !reply.sha256.is_empty() {
        fact("sha256", data_encoding::HEXLOWER.encode(&reply.sha256));
    }
    if let Some(trace) = reply.trace.as_ref().filter(|t| !t.traceparent.is_empty()) {
        fact("trace", trace.traceparent.clone());
    }
    let mut recipients = table(&["TO", "STATE", "TRIES", "REASON", "LAST REPLY"]);
    for r in &message.recipients {
        let mut last = r.last_reply.as_ref().map_or(String::new(), |l| {
            let rule = rule_name(&l.tls_row);
            let about = [("", &l.remote), ("TLS rule ", &rule)];
            let about: Vec<_> = about
                .iter()
                .filter(|(_, value)| !value.is_empty())
                .map(|(what, value)| format!("{what}{value}"))
                .collect();
            match about.join("; ").as_str() {
                "" => last_reply(l),
                about => format!("{} ({about})", last_reply(l)),
            }
        });
        // Older control planes give no reason, so show the due time. The last reply is omitted if
        // the reason already quotes it.
        let reason = if r.reason.is_empty() { date(r.due_at_ms) } else { r.reason.clone() };
        if r.last_reply.as_ref().is_some_and(|l| reason.contains(&l.text) || reason == last) {
            last.clear();
        }
        if r.silent_relays > 0 {
            last += &format!("\n{} relay nodes went silent since", r.silent_relays);
        }
        if r.dead_relays > 0 {
            last += &format!("\n{} relay nodes died with its lease", r.dead_relays);
        }
        recipients.add_row([
            r.mailbox.clone(),
            r.state.clone(),
            r.attempts.to_string(),
            reason,
            last.trim_start().to_owned(),
        ]);
    }
    format!("{facts}\n\n{recipients}{}", format_plans(&message))
}

/// Formats the plans, each once for all recipients that share it.
fn format_plans(message: &v1::QueuedMessage) -> String {
    let mut groups: BTreeMap<Vec<String>, Vec<&str>> = BTreeMap::new();
    for r in &message.recipients {
        let owed = r.owed.iter().map(v1::OwedProtection::text);
        let lines: Vec<_> = owed.chain(r.plan.iter().flat_map(v1::RecipientPlan::lines)).collect();
        if !lines.is_empty() {
            groups.entry(lines).or_default().push(&r.mailbox);
        }
    }
    if groups.is_empty() {
        return String::new();
    }
    let mut plans = table(&["TO", "PLAN"]);
    for (lines, mailboxes) in groups {
        plans.add_row([mailboxes.join("\n"), lines.join("\n")]);
    }
    format!("\n\n{plans}")
}
