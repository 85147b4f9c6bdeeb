//! The rows of the page's tables, in words for people who do not run mail servers.
use crate::Section;
use jiff::Timestamp;

/// The names of a statement's lines with their labels. Other lines are only in the file.
type Labels = &'static [(&'static str, &'static str)];

const SENDER: Labels = &[("from", "Sender")];
const ANSWERER: Labels = &[("pickup-answer", "Answer on the pick-up page from")];
const MESSAGE: Labels = &[
    ("workload", "Handed in by the Kubernetes workload"),
    ("redirected-by", "Sent to other recipients than the sender gave, by the rule"),
    ("given-from", "Handed in under the address"),
    ("given-author", "Author that the sender gave"),
    ("written-author", "Author that a rule of the server wrote"),
    ("subject", "Subject"),
    ("accepted", "Taken from the sender"),
    ("message-id", "Message-ID"),
    ("size", "Size in bytes"),
    ("forgotten-recipients", "Further recipients, whose records were removed"),
    ("clock", "The server's clock"),
    ("restored", "The server's records were restored"),
];
const RECIPIENT: Labels = &[
    ("addressed-as", "Address that the sender gave"),
    ("copy", "Copy"),
    ("letter-obstacle", "What was in the way"),
    ("letter-time", "Time that the recipient had"),
    ("letter-opened", "First opened"),
    ("letter-deadline", "Open until"),
    ("decision", "Decision of an operator"),
];
const SHORT_FORM: &str = "Protection that was applied";
const LAST_ATTEMPT: Labels = &[
    ("taken-by", "Server that answered"),
    ("reply", "Reply"),
    ("over", "Connection encrypted with"),
    ("verification", "Identity of that server"),
    ("protection", SHORT_FORM),
    ("decryption", "Decryption"),
    ("decrypted-check", "Verdict after decryption"),
    ("decrypted-content", "Signature inside the encryption"),
    ("overruled", "Reason for the quarantine"),
    ("signature", "Signature"),
    ("encryption", "Encryption"),
    ("dkim", "DKIM signature"),
    ("arc", "ARC seal"),
    ("attempts", "Attempts"),
];
const HISTORY: Labels = &[
    ("step", "Step"),
    ("step-id", "\u{2013} queue id"),
    ("step-taken-by", "\u{2013} server"),
    ("step-over", "\u{2013} encrypted with"),
    ("step-verification", "\u{2013} identity of that server"),
    ("step-reply", "\u{2013} reply"),
    ("steps-missing", "Steps that are not listed"),
    ("attempt-at", "Attempt that did not deliver"),
    ("attempt-taken-by", "\u{2013} server"),
    ("attempt-over", "\u{2013} encrypted with"),
    ("attempt-reply", "\u{2013} reason"),
];
/// The last attempt of a pick-up whose steps were not recorded.
const PICKUP: Labels = &[("reply", "State of the pick-up"), ("at", "Recorded at")];
const ARRIVAL: Labels = &[
    ("id", "Queue id"),
    ("accepted-over", "Connection encrypted with"),
    ("check", "Verdict at acceptance"),
    ("content", "Signature and encryption at acceptance"),
    ("planned", "Only planned at acceptance"),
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
    let is_time = matches!(name, "accepted" | "at" | "attempt-at" | "letter-opened" | "letter-deadline");
    if let Some((at, what)) = value.split_once(' ').filter(|_| matches!(name, "step" | "decision"))
        && let Ok(at) = at.parse()
    {
        return Row::new(label, &format!("{}: {what}", readable(at)));
    }
    let address = value.strip_prefix('<').and_then(|v| v.strip_suffix('>'));
    match (value.parse::<Timestamp>(), address) {
        (Ok(at), _) if is_time => Row::new(label, &readable(at)),
        (_, Some("")) if name == "from" => Row::new(label, "none: the message is a notification"),
        (_, Some(address)) if matches!(name, "from" | "given-from" | "given-author") => Row::new(label, address),
        _ if name == "pickup-answer" => Row::new(label, &answerer(value).unwrap_or_else(|| value.to_owned())),
        _ if name.ends_with("verification") => Row::new(label, &identity(value)),
        _ => Row::new(label, value),
    }
}

/// Returns the address behind the reply address in the From field of an answer.
fn answerer(author: &str) -> Option<String> {
    let address = author.strip_suffix('>')?.rsplit_once('<')?.1;
    Some(sealane_policy::address_inside(&sealane_types::Mailbox::parse(address).ok()?)?.to_string())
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
    // An answer has the null sender too, and is no notification.
    let sender = if message.has("pickup-answer") { ANSWERER } else { SENDER };
    [by_label(message, sender), by_label(message, MESSAGE)].concat()
}

/// Returns the technical details of how the message arrived.
pub(super) fn of_arrival(message: &Section) -> Vec<Row> {
    by_label(message, ARRIVAL)
}

/// Returns the rows about a recipient. `added` follows the outcome.
pub(super) fn of_recipient(recipient: &Section, added: Vec<Row>) -> Vec<Row> {
    let outcome = if recipient.has("letter") { "letter" } else { "state" };
    let mut rows = vec![Row::new("Recipient", recipient.get("to")), Row::new("Outcome", recipient.get(outcome))];
    rows.extend(by_label(recipient, RECIPIENT));
    if recipient.is_pickup() {
        let way = "pick-up on a web page of this server, instead of mail";
        rows.push(Row::new("Way of delivery", way));
    }
    let (time, details): (Labels, Labels) = match recipient.get("state") {
        _ if !recipient.has_attempt() => (&[], &[]),
        _ if recipient.is_pickup() => (PICKUP, &[]),
        "delivered" => (&[("at", "Delivered at")], LAST_ATTEMPT),
        _ => (&[("at", "Last attempt at")], LAST_ATTEMPT),
    };
    rows.extend(by_label(recipient, time));
    rows.extend(added);
    // The lines about each kind of protection say more than their short form.
    let is_repeated = |row: &Row| recipient.has("dkim") && row.label == SHORT_FORM;
    rows.extend(by_label(recipient, details).into_iter().filter(|row| !is_repeated(row)));
    // The attempts of a pick-up only record its result. A refusal that led to it is among the steps.
    let has_attempts = !recipient.is_pickup();
    let is_shown = |(name, _): &(&str, &str)| has_attempts || !name.starts_with("attempt-");
    // Steps and attempts keep the order of the statement, because each has several lines.
    for (name, value) in recipient.lines().filter(is_shown) {
        let label = HISTORY.iter().find(|(known, _)| *known == name);
        rows.extend(label.map(|&(_, label)| row(label, name, value)));
    }
    rows
}
