//! Checks the final state of all certified deliveries, which must hold after any faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Result, ensure};

/// How a recipient responds to an offer. Each recipient gets one message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Behaviour {
    /// The recipient's domain accepts on its behalf.
    Served,
    Accepts,
    Refuses,
    /// Sends an acceptance and a refusal at once. The first to arrive counts.
    Wavers,
    Silent,
}

impl Behaviour {
    fn may_end(self, state: &str) -> bool {
        match self {
            Self::Served | Self::Accepts => state == "accepted",
            Self::Refuses => state == "refused",
            Self::Wavers => state == "accepted" || state == "refused",
            // Faults can take up most of the short time that this recipient has.
            Self::Silent => state == "not answered" || state == "could not be offered",
        }
    }
}

/// A message that was offered to a relay.
#[derive(Debug, Clone)]
pub(super) struct Offered {
    pub(super) to: String,
    pub(super) behaviour: Behaviour,
    /// Whether the client got 250. Otherwise the outcome is unknown.
    pub(super) accepted: bool,
}

/// A certified delivery, as the cluster lists it.
#[derive(Debug, Clone)]
pub(super) struct Delivery {
    pub(super) tx: String,
    pub(super) to: String,
    pub(super) state: String,
}

/// An entry of the trace log.
#[derive(Debug, Clone)]
pub(super) struct LogEntry {
    pub(super) tx: String,
    pub(super) step: String,
}

impl LogEntry {
    /// Parses the text that follows the first line of an entry.
    pub(super) fn read(text: &str) -> Option<Self> {
        let mut lines = text.lines();
        Some(Self {
            tx: lines.next()?.strip_prefix("tx: ")?.to_owned(),
            step: lines.next()?.strip_prefix("step: ")?.to_owned(),
        })
    }
}

/// The recipients, grouped by the mail that arrived at the sink.
#[derive(Debug, Clone, Default)]
pub(super) struct Mails {
    /// Recipients that received the certified message itself.
    pub(super) readers: BTreeSet<String>,
    /// Recipients for which the sender got a receipt.
    pub(super) receipts: BTreeSet<String>,
    /// Recipients for which the sender got a bounce.
    pub(super) bounced: BTreeSet<String>,
}

/// Everything that was observed by the end of a run.
#[derive(Debug, Clone, Default)]
pub(super) struct Observations {
    pub(super) offered: Vec<Offered>,
    pub(super) deliveries: Vec<Delivery>,
    pub(super) log: Vec<LogEntry>,
    pub(super) mails: Mails,
}

/// The number of deliveries per final state.
#[derive(Debug, Default)]
pub(super) struct Counts(BTreeMap<String, usize>);

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "certified deliveries: {:?}", self.0)
    }
}

/// # Errors
/// Lists the lost messages and the contradictions.
pub(super) fn judge(observations: &Observations) -> Result<Counts> {
    let mut wrong = Vec::new();
    let mut counts = Counts::default();
    let by_recipient: BTreeMap<&str, &Delivery> = observations.deliveries.iter().map(|d| (d.to.as_str(), d)).collect();
    let mails = &observations.mails;
    for offered in &observations.offered {
        let Some(delivery) = by_recipient.get(offered.to.as_str()) else {
            // A message for a silent recipient may expire and bounce before its offer is made.
            let bounced = offered.behaviour == Behaviour::Silent && mails.bounced.contains(&offered.to);
            if offered.accepted && !bounced {
                wrong.push(format!("lost: {offered:?}"));
            }
            continue;
        };
        if !offered.behaviour.may_end(&delivery.state) {
            wrong.push(format!("{offered:?} ended as {delivery:?}"));
        }
    }
    for delivery in &observations.deliveries {
        let to = &delivery.to;
        let state = delivery.state.as_str();
        *counts.0.entry(state.to_owned()).or_default() += 1;
        if !observations.offered.iter().any(|o| o.to == *to) {
            wrong.push(format!("nobody sent {delivery:?}"));
        }
        let accepted = state == "accepted";
        for (what, found, expected) in [
            ("message", &mails.readers, accepted),
            ("receipt", &mails.receipts, accepted),
            ("report", &mails.bounced, !accepted),
        ] {
            if found.contains(to) != expected {
                let has = if expected { "no" } else { "a" };
                wrong.push(format!("{has} {what} of {delivery:?}"));
            }
        }
        let mut steps: Vec<&str> =
            observations.log.iter().filter(|step| step.tx == delivery.tx).map(|step| step.step.as_str()).collect();
        // An offer can be replaced until it is sent, so the log may have several in a row.
        steps.dedup();
        let expected: &[&str] = match state {
            "accepted" => &["offer", "accept", "release"],
            "refused" => &["offer", "refuse"],
            "could not be offered" => &["offer", "undeliverable"],
            _ if steps.contains(&"lapse") => &["offer", "lapse"],
            _ => &["offer", "expire"],
        };
        if steps != expected {
            wrong.push(format!("{delivery:?} has {steps:?} in the log"));
        }
    }
    let known: BTreeSet<&String> = observations.deliveries.iter().map(|d| &d.tx).collect();
    let strange = observations.log.iter().filter(|step| !known.contains(&step.tx));
    wrong.extend(strange.map(|step| format!("nobody knows {step:?}")));
    ensure!(wrong.is_empty(), "{counts}:\n{}", wrong.join("\n"));
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn observations(behaviour: Behaviour, state: &str, steps: &[&str]) -> Observations {
        let to = "a@b.example".to_owned();
        let tx = "0-1".to_owned();
        let mut observations = Observations {
            offered: vec![Offered { to: to.clone(), behaviour, accepted: true }],
            deliveries: vec![Delivery { tx: tx.clone(), to: to.clone(), state: state.to_owned() }],
            ..Observations::default()
        };
        let step = |step: &&str| LogEntry { tx: tx.clone(), step: (*step).to_owned() };
        observations.log = steps.iter().map(step).collect();
        let mails = &mut observations.mails;
        if state == "accepted" {
            mails.readers.insert(to.clone());
            mails.receipts.insert(to);
        } else {
            mails.bounced.insert(to);
        }
        observations
    }

    const ACCEPTED: [&str; 3] = ["offer", "accept", "release"];

    #[test]
    fn consistent_evidence_passes() {
        for (behaviour, state, steps) in [
            (Behaviour::Served, "accepted", &ACCEPTED[..]),
            (Behaviour::Wavers, "accepted", &["offer", "offer", "accept", "release"]),
            (Behaviour::Wavers, "refused", &["offer", "refuse"]),
            (Behaviour::Silent, "not answered", &["offer", "expire"]),
        ] {
            assert!(judge(&observations(behaviour, state, steps)).is_ok(), "{behaviour:?}");
        }
    }

    #[test]
    fn lost_and_contradictory_evidence_is_seen() {
        type Change = fn(&mut Observations);
        let changes: [(&str, Change); 8] = [
            ("lost", |f| f.deliveries.clear()),
            ("ended as", |f| f.offered[0].behaviour = Behaviour::Refuses),
            ("no message", |f| f.mails.readers.clear()),
            ("no receipt", |f| f.mails.receipts.clear()),
            ("a report", |f| f.mails.bounced = f.mails.receipts.clone()),
            ("in the log", |f| f.log.swap(1, 2)),
            ("in the log", |f| f.log[2].step = "refuse".to_owned()),
            ("nobody sent", |f| f.offered.clear()),
        ];
        for (why, change) in changes {
            let mut observations = observations(Behaviour::Accepts, "accepted", &ACCEPTED);
            change(&mut observations);
            let message = judge(&observations).err().map(|e| e.to_string());
            assert!(message.as_ref().is_some_and(|s| s.contains(why)), "{why}: {message:?}");
        }
    }
}
