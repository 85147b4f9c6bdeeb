//! The rows of the page's tables, in words for people who do not run mail servers.
use crate::{Section, statement::certified_status};
use jiff::Timestamp;

/// The names of a statement's lines with their labels. Other lines are only in the file.
type Labels = &'static [(&'static str, &'static str)];

const MESSAGE: Labels = &[
    ("from", "Sender"),
    ("subject", "Subject"),
    ("accepted", "Taken from the sender"),
    ("message-id", "Message-ID"),
    ("size", "Size in bytes"),
    (
        "forgotten-recipients",
        "Further recipients, whose records were removed",
    ),
    ("clock", "The server's clock"),
    ("restored", "The server's records were restored"),
];
const OUTCOME: Labels = &[("to", "Recipient"), ("state", "Outcome")];
const ATTEMPTS: Labels = &[
    ("taken-by", "Server that answered"),
    ("reply", "Reply"),
    ("over", "Connection encrypted with"),
    ("verification", "Identity of that server"),
    ("protection", "Protection that was applied"),
    ("attempts", "Attempts"),
    ("attempt-at", "Attempt that did not deliver"),
    ("attempt-taken-by", "\u{2013} server"),
    ("attempt-over", "\u{2013} encrypted with"),
    ("attempt-reply", "\u{2013} reason"),
];
/// A pick-up has no attempts to show: the queue only looks at its link from time to time.
const PICKUP: Labels = &[("reply", "State of the pick-up"), ("at", "Recorded at")];
const ARRIVAL: Labels = &[
    ("id", "Queue id"),
    ("accepted-over", "Connection encrypted with"),
    ("check", "Check of the message"),
    ("content", "Signature and encryption"),
    ("access-rule", "Rule that let it pass"),
];

#[derive(Debug, Clone)]
pub(super) struct Row {
    pub(super) label: &'static str,
    pub(super) value: String,
}

impl Row {
    /// Creates a row. Characters that override the direction of writing are replaced, because a reader
    /// would see another text than the one that is signed.
    pub(super) fn new(label: &'static str, value: &str) -> Self {
        let is_override = |c: char| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        let value = value.replace(is_override, "\u{fffd}");
        Self { label, value }
    }
}

fn readable(at: Timestamp) -> String {
    at.strftime("%-d %B %Y, %H:%M:%S UTC").to_string()
}

/// Formats seconds since 1970 as "23 November 2026, 12:00:04 UTC".
pub(super) fn date(seconds: u64) -> String {
    let at = i64::try_from(seconds).ok();
    let at = at.and_then(|seconds| Timestamp::from_second(seconds).ok());
    at.map(readable).unwrap_or_default()
}

/// Returns the row for a line of the statement.
fn row(label: &'static str, name: &str, value: &str) -> Row {
    let is_time = matches!(name, "accepted" | "at" | "attempt-at");
    let address = value.strip_prefix('<').and_then(|v| v.strip_suffix('>'));
    match (value.parse::<Timestamp>(), address) {
        (Ok(at), _) if is_time => Row::new(label, &readable(at)),
        (_, Some("")) if name == "from" => Row::new(label, "none: the message is a notification"),
        (_, Some(address)) if name == "from" => Row::new(label, address),
        _ if name == "verification" => Row::new(label, &identity(value)),
        _ => Row::new(label, value),
    }
}

/// Describes the result of checking the certificate of the server that answered.
fn identity(verification: &str) -> String {
    match verification.strip_prefix("failed:") {
        Some(cause) => format!(
            "not confirmed: its certificate does not prove whose server it is ({cause}). By itself, this \
             does not mean that the delivery failed"
        ),
        None if verification == "none" => "not checked".to_owned(),
        None => format!("confirmed by its certificate (method: {verification})"),
    }
}

/// Returns a row for each line that has a label, in the order of the labels.
fn by_label(section: &Section, labels: Labels) -> Vec<Row> {
    let mut rows = Vec::new();
    for &(name, label) in labels {
        rows.extend(section.all(name).into_iter().map(|v| row(label, name, v)));
    }
    rows
}

pub(super) fn of_message(message: &Section) -> Vec<Row> {
    by_label(message, MESSAGE)
}

/// Returns the technical details of how the message arrived.
pub(super) fn of_arrival(message: &Section) -> Vec<Row> {
    by_label(message, ARRIVAL)
}

/// Returns a recipient's lines without the attempts in which the queue only looked at the answer to an
/// offer. If there are any, the number of attempts is left out too, because it includes them.
fn without_waits(recipient: &Section) -> Vec<(&str, &str)> {
    let mut kept = Vec::new();
    let (mut attempt_start, mut has_waits) = (0, false);
    for (name, value) in recipient.lines() {
        if name == "attempt-at" {
            attempt_start = kept.len();
        }
        // The reply is the last line of an attempt.
        if name == "attempt-reply" && certified_status(value).is_some() {
            kept.truncate(attempt_start);
            has_waits = true;
        } else {
            kept.push((name, value));
        }
    }
    kept.retain(|(name, _)| !has_waits || *name != "attempts");
    kept
}

/// Returns the rows about a recipient. `added` follows the outcome and its time.
pub(super) fn of_recipient(recipient: &Section, added: Vec<Row>) -> Vec<Row> {
    let time: Labels = match recipient.get("state") {
        "delivered" => &[("at", "Delivered at")],
        _ if certified_status(recipient.get("reply")).is_some() => &[("at", "Recorded at")],
        _ => &[("at", "Last attempt at")],
    };
    let mut rows = by_label(recipient, OUTCOME);
    if recipient.is_pickup() {
        let way = "pick-up on a web page of this server, instead of mail";
        rows.push(Row::new("Way of delivery", way));
        rows.extend(by_label(recipient, PICKUP));
        rows.extend(added);
        return rows;
    }
    rows.extend(by_label(recipient, time));
    rows.extend(added);
    // Failed attempts keep the order of the statement, because each has several lines.
    for (name, value) in without_waits(recipient) {
        let label = ATTEMPTS.iter().find(|(known, _)| *known == name);
        rows.extend(label.map(|&(_, label)| row(label, name, value)));
    }
    rows
}
