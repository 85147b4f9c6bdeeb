//! Reads the next hop's mail, the events and the statements into the terms of the judge.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context, Result};
use jiff::{Timestamp, civil::Date, tz::TimeZone};
use serde_json::Value;
use tokio::process::Command;

use super::clients::SUBMITTERS;
use super::judge::{Account, Event, Kind, Statement};
use crate::cluster::{Cluster, number};
use crate::sink::Store;
use crate::webhook::Endpoint;

/// The `type` of an event in the stream, its `eventType` at a webhook, and its kind.
const TYPES: [(&str, &str, Kind); 5] = [
    ("accepted", "Send", Kind::Accepted),
    ("delayed", "DeliveryDelay", Kind::Delayed),
    ("delivered", "Delivery", Kind::Delivered),
    ("bounced", "Bounce", Kind::Bounced),
    ("deleted", "Reject", Kind::Deleted),
];

/// Returns the date in UTC.
pub(super) fn today() -> Date {
    TimeZone::UTC.to_datetime(Timestamp::now()).date()
}

/// Returns the deliveries and the bounces that the next hop has received.
pub(super) fn arrivals(store: &Store) -> Result<Vec<Event>> {
    let mut arrivals = Vec::new();
    for received in store.list()? {
        let text = String::from_utf8(received.bytes()?)?;
        let values = |name: &str| -> Vec<String> {
            let values = text.lines().filter_map(|line| line.strip_prefix(name));
            let trimmed = values.map(|value| value.trim().trim_end_matches(';'));
            trimmed.map(str::to_owned).collect()
        };
        let (kind, ids, recipients) = if received.envelope.reverse_path.is_empty() {
            let failed = values("Final-Recipient: rfc822;");
            (Kind::Bounced, values("X-Sealane-Message-Id:"), failed)
        } else {
            // The id has a line of its own in the Received field.
            let recipients = received.envelope.recipients.clone();
            (Kind::Delivered, values("\tid "), recipients)
        };
        let id = ids.first();
        let id = id.with_context(|| format!("no id in {}", received.file.display()))?;
        arrivals.extend(recipients.iter().map(|to| Event::new(id, to, kind)));
    }
    Ok(arrivals)
}

/// Splits an event by its recipients.
fn by_recipient(id: &Value, recipients: &Value, kind: Kind, reason: &Value) -> Vec<Event> {
    let id = id.as_str().unwrap_or_default();
    let is_withdrawn = kind == Kind::Deleted && *reason == "withdrawn";
    let kind = if is_withdrawn { Kind::Withdrawn } else { kind };
    let recipients = recipients.as_array().into_iter().flatten().filter_map(Value::as_str);
    recipients.map(|to| Event::new(id, to, kind)).collect()
}

/// Returns the events in a line of `sealane events`, if it is about a submitter of the API.
pub(super) fn printed(line: &Value) -> Vec<Event> {
    let is_ours = SUBMITTERS.iter().any(|name| line["submitter"] == *name);
    match TYPES.iter().find(|(name, ..)| line["type"] == *name) {
        Some((_, _, kind)) if is_ours => by_recipient(&line["id"], &line["recipients"], *kind, &line["reason"]),
        _ => Vec::new(),
    }
}

/// Returns the events that the endpoint has accepted, once for each `webhook-id`.
pub(super) fn posted(endpoint: &Endpoint) -> Vec<Event> {
    let mut events = Vec::new();
    for (_, event_type, kind) in TYPES {
        for event in endpoint.events(event_type) {
            let mail = &event["mail"];
            let reason = &event["reject"]["reason"];
            let id = &mail["messageId"];
            let recipients = &mail["destination"];
            events.extend(by_recipient(id, recipients, kind, reason));
        }
    }
    events
}

/// Fetches and verifies the statement of every day since `first_day`.
pub(super) async fn statements(cluster: &Cluster, first_day: Date) -> Result<Vec<Statement>> {
    let mut statements = Vec::new();
    let mut day = first_day;
    while day <= today() {
        statements.push(statement(cluster, day.to_string()).await?);
        day = day.tomorrow()?;
    }
    Ok(statements)
}

async fn statement(cluster: &Cluster, day: String) -> Result<Statement> {
    let layout = &cluster.layout;
    let file = layout.root.join("statement");
    let keys = layout.root.join("trace-keys");
    let shown = cluster.admin_json(&["statement", "--day", &day]).await?;
    fs::write(&file, shown.to_string())?;
    let mut list_keys = Command::from(layout.admin());
    let listed = list_keys.args(["trace", "keys"]).output().await?;
    fs::write(&keys, listed.stdout)?;
    // This also checks that the figures in the JSON are the signed ones.
    let mut verify = Command::from(layout.admin());
    verify.args(["statement", "verify"]).arg(&file);
    let verified = verify.arg("--keys").arg(&keys).output().await?;
    let all = shown["accounts"].as_array().context("no accounts")?;
    let mut accounts = BTreeMap::new();
    for name in SUBMITTERS {
        let found = all.iter().find(|one| one["submitter"] == name);
        accounts.extend(found.map(|one| (name.to_owned(), account(one))));
    }
    Ok(Statement { day, is_verified: verified.status.success(), accounts })
}

fn account(json: &Value) -> Account {
    Account {
        waiting_before: number(json, "waitingBefore"),
        accepted: number(json, "accepted"),
        delivered: number(json, "delivered"),
        bounced: number(json, "bounced"),
        deleted: number(json, "deleted"),
        withdrawn: number(json, "withdrawn"),
        waiting_after: number(json, "waitingAfter"),
    }
}
