//! Events in the JSON that Amazon SES publishes.
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;

use sealane_records::v1::{self, event::Kind};
use sealane_types::{
    Mailbox, MessageId,
    classifier::{Bounce, Cause},
};
use serde_json::{Map, Value, json};
use std::{collections::BTreeMap, net::IpAddr};

/// What stands for the id of an AWS account, which has twelve digits.
pub(crate) const ACCOUNT_ID: &str = "000000000000";

/// Converts an event whose [`event_id`](crate::event_id) is `id`. `hostname` is the Reporting-MTA
/// of the cluster's DSNs.
pub(crate) fn event(event: &v1::Event, id: &str, hostname: &str) -> Value {
    let (event_type, key, mut details) = match event.kind() {
        Kind::Accepted => ("Send", "send", json!({})),
        Kind::Delivered => ("Delivery", "delivery", delivery(event)),
        Kind::Delayed => ("DeliveryDelay", "deliveryDelay", delay(event)),
        Kind::Bounced | Kind::Suppressed => ("Bounce", "bounce", bounce(event, id)),
        Kind::Complained => ("Complaint", "complaint", complaint(event, id)),
        // SES has no such event.
        Kind::Braked => ("Brake", "brake", json!({})),
        // No webhook wants an event without a kind.
        Kind::Deleted | Kind::Unspecified => ("Reject", "reject", json!({ "reason": event.reason })),
    };
    match event.kind() {
        Kind::Delivered | Kind::Delayed => details["reportingMTA"] = hostname.into(),
        Kind::Bounced | Kind::Suppressed => details["reportingMTA"] = format!("dns; {hostname}").into(),
        _ => {}
    }
    let letter = event.reply.as_ref().and_then(|r| r.letter.as_deref());
    without_nulls(json!({
        "eventType": event_type, "mail": mail(event), key: details,
        "letter": letter.map(letter_state),
    }))
}

/// Describes a certified or pick-up message, for which SES has no field.
fn letter_state(letter: &v1::Letter) -> Value {
    let time = |ms: u64| (ms > 0).then(|| timestamp(ms));
    without_nulls(json!({
        "state": letter.state().name(),
        "certified": letter.is_certified,
        "acceptedAt": time(letter.accepted_at_ms),
        "openedAt": time(letter.opened_at_ms),
    }))
}

/// Formats a time as SES does: in UTC, and always with three decimals.
pub(crate) fn timestamp(ms: u64) -> String {
    let at = i64::try_from(ms).ok();
    let at = at.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    format!("{:.3}", at.unwrap_or(jiff::Timestamp::MAX))
}

fn mail(event: &v1::Event) -> Value {
    let no_mail = v1::EventMail::default();
    let no_labels = v1::MessageLabels::default();
    let mail = event.mail.as_ref().unwrap_or(&no_mail);
    let labels = mail.labels.as_deref().unwrap_or(&no_labels);
    let header = |name: &str, value: &str| json!({ "name": name, "value": value });
    let mut headers = Vec::new();
    let mut common_headers = Map::new();
    if !mail.message_id.is_empty() {
        let value = format!("<{}>", mail.message_id);
        headers.push(header("Message-ID", &value));
        common_headers.insert("messageId".to_owned(), value.into());
    }
    headers.extend(labels.fields.iter().map(|f| header(&f.name, &f.value)));
    let mut tags: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for tag in &labels.tags {
        tags.entry(&tag.name).or_default().push(&tag.value);
    }
    // These come last, so that a client cannot name another submitter with a tag of its own.
    for (name, value) in
        [("ses:caller-identity", &mail.submitter), ("ses:configuration-set", &labels.configuration_set)]
    {
        tags.remove(name);
        tags.extend((!value.is_empty()).then(|| (name, vec![value.as_str()])));
    }
    // The application knows the sender that it gave, and not one that a Flow rule put in its place.
    let source = match mail.original_sender.as_str() {
        "" => mail.sender.as_str(),
        original => original,
    };
    let (from, to) = if labels.from.is_empty() && labels.to.is_empty() {
        (addresses(&[source.to_owned()]), addresses(&event.recipients))
    } else {
        (addresses(&labels.from), addresses(&labels.to))
    };
    common_headers.extend([("from".to_owned(), from), ("to".to_owned(), to)]);
    // Only a test event has no id.
    let id = MessageId::from_slice(&event.id);
    json!({
        "timestamp": timestamp(mail.accepted_at_ms),
        "messageId": id.map_or_else(|_| "test".to_owned(), |id| id.to_string()),
        "source": source,
        "sendingAccountId": ACCOUNT_ID,
        "destination": event.recipients,
        "headersTruncated": true,
        "headers": headers,
        "commonHeaders": common_headers,
        "tags": tags,
    })
}

/// Lists addresses, without a null sender and those that `message forget` has replaced.
fn addresses(texts: &[String]) -> Value {
    let texts = texts.iter().map(String::as_str);
    texts.filter(|text| Mailbox::parse(text).is_ok()).collect()
}

fn delivery(event: &v1::Event) -> Value {
    let accepted_at_ms = event.mail.as_ref().map_or(0, |mail| mail.accepted_at_ms);
    let reply = event.reply.as_ref();
    without_nulls(json!({
        "timestamp": timestamp(event.at_ms),
        "processingTimeMillis": event.at_ms.saturating_sub(accepted_at_ms),
        "recipients": event.recipients,
        "smtpResponse": reply.map(reply_line).unwrap_or_default(),
        "remoteMtaIp": reply.and_then(remote_ip),
    }))
}

fn delay(event: &v1::Event) -> Value {
    let reply = event.reply.as_ref();
    let delay_type = match (reply.map(|reply| reply.code), event.cause()) {
        (None, _) => "Undetermined",
        (Some(0), _) => "TransientCommunicationFailure",
        (_, Some(Cause::MailboxFull)) => "MailboxFull",
        _ => "General",
    };
    let expires_at_ms = reply.map(|reply| reply.expires_at_ms).filter(|ms| *ms > 0);
    without_nulls(json!({
        "timestamp": timestamp(event.at_ms),
        "delayType": delay_type,
        "expirationTime": expires_at_ms.map(timestamp),
        "delayedRecipients": recipients(event, None),
    }))
}

fn bounce(event: &v1::Event, id: &str) -> Value {
    // Handlers stop writing to an address after a permanent bounce. As in SES, a bounce for any
    // other cause is transient, even after a 5xx reply.
    let (bounce_type, sub_type) = match event.cause() {
        _ if event.kind() == Kind::Suppressed => ("Permanent", "OnAccountSuppressionList"),
        Some(Cause::UnknownRecipient) if is_permanent(event) => ("Permanent", "NoEmail"),
        _ if is_permanent(event) => ("Permanent", "General"),
        Some(Cause::MailboxFull) => ("Transient", "MailboxFull"),
        Some(Cause::TooLarge) => ("Transient", "MessageTooLarge"),
        Some(Cause::Content) => ("Transient", "ContentRejected"),
        _ => ("Transient", "General"),
    };
    without_nulls(json!({
        "timestamp": timestamp(event.at_ms),
        "feedbackId": id,
        "bounceType": bounce_type,
        "bounceSubType": sub_type,
        "bouncedRecipients": recipients(event, Some("failed")),
        "remoteMtaIp": event.reply.as_ref().and_then(remote_ip),
    }))
}

/// Whether later mail to every recipient of the event would fail too.
fn is_permanent(event: &v1::Event) -> bool {
    let fails = |recipient: &String| event.bounce_of(recipient) != Bounce::Transient;
    !event.recipients.is_empty() && event.recipients.iter().all(fails)
}

fn complaint(event: &v1::Event, id: &str) -> Value {
    let recipient = |address: &String| json!({ "emailAddress": address });
    let recipients: Vec<Value> = event.recipients.iter().map(recipient).collect();
    without_nulls(json!({
        "timestamp": timestamp(event.at_ms),
        "feedbackId": id,
        "complainedRecipients": recipients,
        "complaintFeedbackType": Some(&event.reason).filter(|reason| !reason.is_empty()),
    }))
}

/// Describes each recipient with the fields of a DSN (RFC 3464 section 2.3).
fn recipients(event: &v1::Event, action: Option<&str>) -> Vec<Value> {
    let reply = event.reply.as_ref();
    let status = reply.map(|r| &r.enhanced).filter(|s| !s.is_empty());
    let diagnostic = reply.map(|reply| match reply.code {
        0 => reply_line(reply),
        _ => format!("smtp; {}", reply_line(reply)),
    });
    let describe = |address: &String| {
        without_nulls(json!({
            "emailAddress": address,
            "action": action,
            "status": status,
            "diagnosticCode": diagnostic,
        }))
    };
    event.recipients.iter().map(describe).collect()
}

/// Formats a reply as the server sent it. A local error has no code.
fn reply_line(reply: &v1::Reply) -> String {
    let code = (reply.code != 0).then(|| reply.code.to_string());
    let parts = [code.as_deref().unwrap_or(""), &reply.enhanced, &reply.text];
    let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    parts.join(" ")
}

/// Returns the address in "mx.example [192.0.2.1]:25".
fn remote_ip(reply: &v1::Reply) -> Option<String> {
    let (_, rest) = reply.remote.rsplit_once('[')?;
    let address: IpAddr = rest.split_once(']')?.0.parse().ok()?;
    Some(address.to_string())
}

/// Removes the fields that have no value, which SES omits.
fn without_nulls(mut object: Value) -> Value {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    object
}
