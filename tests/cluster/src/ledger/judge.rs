//! Compares the messages sent and their replies with what arrived at the sink.

use std::collections::{BTreeSet, HashMap};

use super::arrival::{Arrival, Dsn};
use super::{Entry, Outcome, Records, Verdict};

/// Deliveries of one message, by recipient.
type Deliveries<'a> = HashMap<&'a str, usize>;

pub(super) fn judge(records: &Records) -> Verdict {
    let mut verdict = Verdict { offered: records.entries.len(), ..Verdict::default() };
    let mut deliveries: HashMap<&str, Deliveries<'_>> = HashMap::new();
    let mut dsns: HashMap<&str, Vec<&Dsn>> = HashMap::new();
    let mut queue_ids: HashMap<&str, BTreeSet<&str>> = HashMap::new();
    let mut known = BTreeSet::new();
    for (file, arrival) in &records.files {
        match arrival {
            Arrival::Dsn(dsn) => {
                verdict.dsns += 1;
                if dsn.id.is_empty() || known.insert(dsn.id.as_str()) {
                    dsns.entry(&dsn.token).or_default().push(dsn);
                } else {
                    verdict.duplicates += 1;
                }
            }
            Arrival::NoToken | Arrival::Message { .. } => {
                verdict.phantoms.push(file.display().to_string());
            }
            Arrival::Checked { token, queue_id, recipients, problem, .. } => {
                if !queue_id.is_empty() {
                    queue_ids.entry(token).or_default().insert(queue_id);
                }
                if let Some(problem) = problem {
                    let damage = format!("{}: {problem}", file.display());
                    verdict.damaged.push(damage);
                }
                let of_token = deliveries.entry(token).or_default();
                for recipient in recipients {
                    *of_token.entry(recipient).or_default() += 1;
                }
            }
        }
    }
    for (token, entry) in &records.entries {
        let arrived = deliveries.remove(token.as_str()).unwrap_or_default();
        let reported = dsns.remove(token.as_str()).unwrap_or_default();
        let stored = queue_ids.get(token.as_str()).map_or(0, BTreeSet::len);
        one(entry, &arrived, &reported, stored, &mut verdict);
    }
    let unmatched = dsns.values().flatten().map(|dsn| format!("{dsn:?}: of nothing that was offered"));
    verdict.false_dsns.extend(unmatched);
    let phantoms = deliveries.keys().map(|token| (*token).to_owned());
    verdict.phantoms.extend(phantoms);
    verdict
}

/// Checks one message. `stored` is the number of distinct queue ids under which it arrived.
fn one(entry: &Entry, arrived: &Deliveries<'_>, reported: &[&Dsn], stored: usize, verdict: &mut Verdict) {
    let offer = &entry.offer;
    let unknown = verdict.unknown;
    let accepted = count_outcomes(entry, verdict);
    let unknown = verdict.unknown - unknown;
    let deliverable = |one: &&String| !offer.failing.contains(one);
    let complete = {
        let mut all = offer.recipients.iter().filter(deliverable);
        all.all(|one| arrived.contains_key(one.as_str()))
    };
    let mut missing = accepted > 0 && !complete;
    for failing in &offer.failing {
        // Every 250 created a separate queued message that needs its own bounce. An attempt with an
        // unknown outcome may have created one too.
        let naming = || reported.iter().filter(|one| one.failed.contains(failing));
        let originals: BTreeSet<&str> = naming().map(|one| one.original.as_str()).collect();
        missing |= originals.len() < accepted;
        verdict.reported += originals.len();
        if naming().count() > originals.len() {
            let text = format!("{}: <{failing}> is reported twice", offer.token);
            verdict.false_dsns.push(text);
        }
        if entry.is_answered() && originals.len() > accepted + unknown {
            let text = format!("{}: <{failing}> failed more often than it was accepted", offer.token);
            verdict.false_dsns.push(text);
        }
        if arrived.contains_key(failing.as_str()) {
            verdict.phantoms.push(offer.token.clone());
        }
    }
    if accepted > 0 && entry.is_answered() && stored > accepted + unknown {
        // The client retried after a refusal, but the refused copy was delivered as well.
        verdict.refused_arrivals.push(offer.token.clone());
    }
    for dsn in reported {
        if dsn.to != [offer.reverse_path.as_str()] {
            let text = format!("{}: reported to {:?}", offer.token, dsn.to);
            verdict.false_dsns.push(text);
        }
        let wrong = |one: &&String| !offer.failing.contains(one);
        for recipient in dsn.failed.iter().filter(wrong) {
            let text = format!("{}: <{recipient}> did not fail", offer.token);
            verdict.false_dsns.push(text);
        }
    }
    verdict.delivered += usize::from(complete && !arrived.is_empty());
    let beyond = |times: &usize| times.saturating_sub(accepted.max(1));
    verdict.duplicates += arrived.values().map(beyond).sum::<usize>();
    if missing {
        verdict.lost.push(offer.token.clone());
    }
    if accepted == 0 && !(arrived.is_empty() && reported.is_empty()) {
        let all = |is: fn(&Outcome) -> bool| entry.is_answered() && entry.outcomes.iter().all(is);
        if all(|o| matches!(o, Outcome::Permanent(_))) {
            verdict.phantoms.push(offer.token.clone());
        } else if all(|o| !matches!(o, Outcome::Unknown(_))) {
            verdict.refused_arrivals.push(offer.token.clone());
        } else {
            verdict.unanswered_arrivals += 1;
        }
    }
}

/// Adds an entry's outcomes to the verdict, and returns its number of 250 replies.
fn count_outcomes(entry: &Entry, verdict: &mut Verdict) -> usize {
    let mut accepted = 0;
    for outcome in &entry.outcomes {
        verdict.attempts += 1;
        let text = match outcome {
            Outcome::Accepted => {
                accepted += 1;
                verdict.accepted += 1;
                continue;
            }
            Outcome::Temporary(text) => {
                verdict.temporary += 1;
                text
            }
            Outcome::Permanent(text) => {
                verdict.permanent += 1;
                text
            }
            Outcome::Unknown(text) => {
                verdict.unknown += 1;
                text
            }
            Outcome::Broken(text) => {
                verdict.broken += 1;
                text
            }
        };
        *verdict.refusals.entry(text.clone()).or_default() += 1;
    }
    accepted
}
