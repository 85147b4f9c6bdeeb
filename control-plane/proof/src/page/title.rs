//! The title of a page, which claims no more than is true of all recipients.
use crate::{Section, Statement};

/// Returns the title. `received` are the recipients whose receipt is in the page.
pub(super) fn title(statement: &Statement, received: &[&str]) -> String {
    let (copies, asked): (Vec<_>, Vec<_>) = statement.recipients.iter().partition(|r| r.has("copy"));
    let is_restored = statement.message.has("restored");
    if asked.is_empty() && !copies.is_empty() {
        return format!("Proof of {} (of a copy only)", claim(&copies, received, is_restored));
    }
    format!("Proof of {}", claim(&asked, received, is_restored))
}

fn claim(recipients: &[&Section], received: &[&str], is_restored: bool) -> String {
    let any = |name: &str, value: &str| recipients.iter().any(|r| r.get(name) == value);
    let is_opened = recipients.iter().any(|r| r.has("letter-opened"));
    let claim = if any("state", "delivered") {
        if recipients.iter().any(|r| r.get("state") != "delivered") {
            "delivery to some recipients"
        } else if recipients.iter().all(|r| received.contains(&r.get("to"))) {
            "certified delivery"
        } else {
            "delivery"
        }
    } else if !is_opened && (is_restored || any("letter-state", "unknown")) {
        // The lost cluster may have delivered it after the backup.
        "submission: no delivery is known"
    } else if let Some(outcomes) = letter_outcomes(recipients) {
        return if any("letter-kind", "certified") {
            format!("certified mail: {outcomes}")
        } else {
            format!("pick-up: {outcomes}")
        };
    } else if is_opened {
        "pick-up by some recipients"
    } else if any("state", "waiting") {
        "submission: not delivered yet"
    } else if any("state", "failed") || any("state", "expired") {
        "failed delivery"
    } else {
        "submission: not delivered"
    };
    claim.to_owned()
}

/// Lists what became of the letters, if every recipient has one that is past its offer.
fn letter_outcomes(recipients: &[&Section]) -> Option<String> {
    let mut outcomes = Vec::new();
    for recipient in recipients {
        if matches!(recipient.get("letter-state"), "" | "offer-queued" | "offer-delivered") {
            return None;
        }
        outcomes.push(recipient.get("letter"));
    }
    outcomes.sort_unstable_by(|a, b| b.cmp(a));
    outcomes.dedup();
    // In "withdrawn or opened, then withdrawn", nobody could tell where one outcome ends.
    if outcomes.len() > 1 && outcomes.iter().any(|outcome| outcome.contains(',')) {
        return Some(format!("different outcomes ({})", outcomes.join("; ")));
    }
    (!outcomes.is_empty()).then(|| outcomes.join(" or "))
}
