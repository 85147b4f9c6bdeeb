//! Turns findings into entries of the ledger: one for each key, and without the addresses of correspondents.
use crate::{Concern, Finding, Severity};
use sealane_types::sanitize;
use sealane_wire::v1::LedgerEntry;
use std::collections::BTreeMap;

/// Maximum number of entries with one subject. If it has more findings, all of them share one entry.
const MAX_INSTANCES: usize = 8;
/// Maximum number of checks that are remembered as passed.
const MAX_ONCE_OK: usize = 10_000;
const MAX_KEY_BYTES: usize = 200;
const MAX_TEXT_BYTES: usize = 1000;
const MAX_HELP_BYTES: usize = 500;

/// Returns the faults among the `findings` of `machine`. It adds to `once_ok`, which is sorted, the checks that have
/// passed and would be faults from now on.
pub fn sightings(findings: &[Finding], machine: &str, once_ok: &mut Vec<String>) -> Vec<LedgerEntry> {
    let mut all: Vec<LedgerEntry> = Vec::new();
    for finding in findings {
        let subject =
            if finding.is_local { format!("machine {machine}: {}", finding.subject) } else { finding.subject.clone() };
        let subject = clean(&subject, MAX_KEY_BYTES / 2);
        let own_key = key(&subject, &finding.instance);
        match (finding.concern, finding.severity, once_ok.binary_search(&own_key)) {
            (Concern::FaultIfLost, Severity::Ok, Err(at)) if once_ok.len() < MAX_ONCE_OK => {
                once_ok.insert(at, own_key);
                continue;
            }
            (_, Severity::Ok, _) | (Concern::Advice, ..) | (Concern::FaultIfLost, _, Err(_)) => continue,
            _ => {}
        }
        let is_confidential = finding.concern == Concern::Confidential;
        // The reason for a quarantine may quote the decrypted content.
        let text =
            if is_confidential { format!("{} is in quarantine", finding.instance) } else { finding.text.clone() };
        let is_failure = finding.severity == Severity::Fail;
        match all.iter_mut().find(|entry| entry.key == own_key) {
            Some(entry) => {
                entry.text = clean(&format!("{}\n{text}", entry.text), MAX_TEXT_BYTES);
                entry.is_failure |= is_failure;
            }
            None => all.push(LedgerEntry {
                key: own_key,
                subject,
                text: clean(&text, MAX_TEXT_BYTES),
                help: clean(&finding.help, MAX_HELP_BYTES),
                runbook: finding.runbook.to_owned(),
                is_failure,
                is_confidential,
                is_quiet: finding.concern == Concern::Quiet,
                ..Default::default()
            }),
        }
    }
    fold(all)
}

/// Replaces the entries of each subject that has too many with one, which quotes the first.
fn fold(entries: Vec<LedgerEntry>) -> Vec<LedgerEntry> {
    let mut by_kind: BTreeMap<String, Vec<&LedgerEntry>> = BTreeMap::new();
    entries.iter().for_each(|entry| by_kind.entry(key_of_many(entry)).or_default().push(entry));
    let mut all = Vec::new();
    for entry in &entries {
        let key = key_of_many(entry);
        let alike = &by_kind[&key];
        if alike.len() <= MAX_INSTANCES {
            all.push(entry.clone());
        } else if alike[0].key == entry.key {
            let text = clean(&format!("at least {} findings, such as: {}", alike.len(), entry.text), MAX_TEXT_BYTES);
            all.push(LedgerEntry {
                key,
                text,
                is_failure: alike.iter().any(|entry| entry.is_failure),
                ..entry.clone()
            });
        }
    }
    all
}

/// Returns the key of the entry that stands for `entry` while its subject has too many.
pub(super) fn key_of_many(entry: &LedgerEntry) -> String {
    key(&entry.subject, if entry.is_confidential { "many in quarantine" } else { "many" })
}

/// Returns a key that needs no quotes in a shell, because a notice offers it in a command.
fn key(subject: &str, instance: &str) -> String {
    let text = clean(&format!("{} {}", subject.replace(':', ""), instance.replace('*', "all")), MAX_KEY_BYTES);
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"./:_".contains(c));
    Vec::from_iter(words.filter(|word| !word.is_empty())).join("-")
}

/// Returns at most `max_bytes` of `text`, as lines of printable ASCII without any mail address.
fn clean(text: &str, max_bytes: usize) -> String {
    let lines = text.lines().map(|line| sanitize(without_addresses(line).as_bytes(), max_bytes));
    let mut cleaned = Vec::from_iter(lines).join("\n");
    cleaned.truncate(cleaned.floor_char_boundary(max_bytes));
    cleaned
}

/// Replaces the local part of each address. The domain stays, because it tells a route's host or a provider.
fn without_addresses(line: &str) -> String {
    let mut parts = line.split('@');
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let start = match out.strip_suffix('"') {
            Some(quoted) => quoted.rfind('"'),
            None => out.rfind([' ', '<', '(', '"']).map(|at| at + 1),
        };
        out.truncate(start.unwrap_or(0));
        out = format!("{out}[someone] at {part}");
    }
    out
}
