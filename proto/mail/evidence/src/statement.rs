//! The delivery statement: a human-readable history of a message, which the control plane signs.
mod letter;

pub use letter::describe_step;

use crate::{PublicKey, hex, plain, record};
use sealane_records::{
    v1::{self, recipient_record::State},
    with_reason,
};
use sealane_smtp::xtext;
use sealane_types::clock;
use std::fmt::Write;

/// Approximate limit in bytes on the listed attempts of all recipients, so that the statement fits
/// in one gRPC response.
const MAX_ATTEMPTS_BYTES: usize = 2 << 20;

/// What stands in place of a hook's text that names a recipient whom the statement must not reveal.
const NAMES_OTHER: &str = "not shown, because it names another recipient";

/// Writes a delivery statement as "name: value" lines. Each `to` line begins the section of one
/// recipient. `field` is the value of the message's trace field, or empty.
///
/// If `only` is not empty, the statement names only the recipients that [`select`] returns, so that it
/// does not reveal Bcc recipients. `jumps` are the accepted jumps ahead of the cluster's clock.
/// `earlier_keys` may have signed the trace field of a copy, apart from the key that signs the statement.
pub fn delivery(
    id: &str,
    server: &str,
    field: &str,
    only: &str,
    m: &v1::MessageHistory,
    jumps: &[v1::ClockJump],
    earlier_keys: &[PublicKey],
) -> String {
    let entry = m.entry.clone().unwrap_or_default();
    let envelope = m.envelope.clone().unwrap_or_default();
    let is_meant = select(&envelope, only);
    let recipients = (0..).zip(&envelope.recipients);
    let (meant, others): (Vec<_>, Vec<_>) = recipients.partition(|(_, r)| is_meant(r));
    let others = others.iter().map(|(_, r)| r.mailbox.to_ascii_lowercase());
    let mut s = Statement { text: "sealane-delivery/v1\n".to_owned(), hidden: others.collect() };
    s.line("server", server);
    s.line("id", id);
    s.line("message-id", &entry.message_id);
    s.line("from", &format!("<{}>", envelope.reverse_path));
    s.rewritten_sender(&envelope, &entry);
    if entry.is_pickup_answer() {
        s.line("pickup-answer", &entry.author);
    }
    if entry.is_workload {
        s.line("workload", &entry.user);
    }
    if let Some(rule) = entry.redirecting_rule() {
        s.line("redirected-by", rule);
    }
    s.line("size", &m.size.to_string());
    for (name, value) in manifest(&entry) {
        s.line(name, &value);
    }
    s.line("accepted", &date(entry.accepted_at_ms));
    s.line("accepted-by", &entry.relay);
    s.line("accepted-over", &record::tls(entry.tls.as_ref(), " "));
    s.line("relay-trace", field);
    for key in earlier_keys {
        s.line("trace-key", &key.line());
    }
    for jump in jumps {
        s.clock(m, jump);
    }
    s.clock_difference(entry.accepted_at_ms, m.enqueued_at_ms);
    if let Some(period) = entry.backup.as_ref().and_then(|backup| backup.unknown) {
        s.line("restored", &restore_caveat(period));
    }
    s.checks(m, &entry);
    // A statement about all recipients must not look complete when it is not.
    if only.is_empty() && m.forgotten_recipients() > 0 {
        s.line("forgotten-recipients", &m.forgotten_recipients().to_string());
    }
    let room = MAX_ATTEMPTS_BYTES / meant.len().max(1);
    for (n, recipient) in meant {
        s.line("to", &recipient.mailbox);
        if envelope.is_copy(n) && !recipient.is_forgotten() {
            s.line("copy", "added by a rule of the server, not by the sender");
        } else if !recipient.is_forgotten() {
            s.line("addressed-as", &alias(recipient).unwrap_or_default());
        }
        let Some(part) = m.recipients.iter().find(|p| p.recipients.contains(&n)) else {
            continue;
        };
        s.line("state", state_name(m, part.state()));
        s.line("at", &date(part.last_attempt_ms));
        s.hop("", part.reply.as_ref(), part.tls.as_ref());
        s.handling(part);
        let end = s.text.len() + room;
        if let Some(letter) = m.letter(n) {
            // Its number of attempts would include those that only looked for an answer.
            s.letter(letter, m, part.state(), end);
        } else if part.attempts > 0 {
            s.line("attempts", &part.attempts.to_string());
        }
        s.failed_attempts(m, n, end);
    }
    s.text
}

/// Returns the address that the sender gave for a recipient, if it is not the recipient's own.
fn alias(recipient: &v1::Recipient) -> Option<String> {
    let given = xtext::original_address(&recipient.orcpt);
    given.filter(|given| !given.eq_ignore_ascii_case(&recipient.mailbox))
}

/// Returns the test for the recipient with the address `only`, or else for the members of that alias.
/// If `only` is empty, all recipients pass.
pub fn select(envelope: &v1::Envelope, only: &str) -> impl Fn(&v1::Recipient) -> bool {
    let is_own = move |r: &v1::Recipient| only.is_empty() || r.mailbox.eq_ignore_ascii_case(only);
    let is_alias = !envelope.recipients.iter().any(is_own);
    move |r| is_own(r) || (is_alias && alias(r).is_some_and(|a| a.eq_ignore_ascii_case(only)))
}

/// Returns what a statement says about anything that was open when a backup was made.
pub fn restore_caveat(period: v1::UnknownPeriod) -> String {
    let from = date(period.from_ms);
    let until = date(period.until_ms);
    format!("from a backup: it is unknown what happened between {from} and {until}")
}

/// Returns the names and values of the lines about a message's subject and attachments.
pub(crate) fn manifest(entry: &v1::EntryRecord) -> Vec<(&'static str, String)> {
    let Some(manifest) = &entry.manifest else {
        return Vec::new();
    };
    let mut lines = vec![("subject", manifest.subject.clone())];
    for a in &manifest.attachments {
        let value = format!("{} {} {}", hex(&a.sha256), a.size, a.name);
        lines.push(("attachment", value));
    }
    let extent = if manifest.incomplete { "incomplete" } else { "complete" };
    lines.push(("attachments", extent.to_owned()));
    lines
}

/// A delivery statement under construction.
struct Statement {
    text: String,
    /// The recipients that the statement must not reveal, in lower case. A forgotten one is empty.
    hidden: Vec<String>,
}

impl Statement {
    fn line(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            let _ = writeln!(self.text, "{name}: {}", plain(value, &[]));
        }
    }

    /// Writes a caveat if the message has a time from the period in which `jump` was unconfirmed.
    fn clock(&mut self, m: &v1::MessageHistory, jump: &v1::ClockJump) {
        let last_attempts = m.recipients.iter().map(|part| part.last_attempt_ms);
        let letters = m.letters.iter().flat_map(|l| &l.letter);
        let of_letters = letters.flat_map(|l| &l.steps).map(|step| step.at_ms);
        let mut times = last_attempts.chain(m.steps.iter().map(|step| step.at_ms)).chain(of_letters);
        if times.any(|at| (jump.noticed_ms..jump.to_ms).contains(&at)) {
            let from = date(jump.noticed_ms);
            let to = date(jump.to_ms);
            let text = format!("was behind from {from}: an attempt dated since then may have been as late as {to}");
            self.line("clock", &text);
        }
    }

    /// Writes a caveat if the queue's clock contradicts the time of acceptance, which is the relay's.
    fn clock_difference(&mut self, accepted_ms: u64, enqueued_ms: u64) {
        let are_known = accepted_ms > 0 && enqueued_ms > 0;
        if are_known && !clock::agree(accepted_ms, enqueued_ms) {
            let at = date(enqueued_ms);
            let text = format!("may have been wrong at acceptance: by the queue's clock, that was at {at}");
            self.line("clock", &text);
        }
    }

    /// Writes the sender and the author that the client gave, if a Flow rule has replaced them.
    fn rewritten_sender(&mut self, envelope: &v1::Envelope, entry: &v1::EntryRecord) {
        let given = entry.original_sender();
        if let Some(given) = given.filter(|given| *given != envelope.reverse_path) {
            self.line("given-from", &format!("<{given}>"));
        }
        let written = envelope.flow.as_ref().map_or("", |flow| &flow.author);
        if given.is_some() || !written.is_empty() {
            self.line("given-author", &entry.author);
            self.line("written-author", written);
        }
    }

    /// Writes what the relay did in a recipient's last attempt, and what operators have decided.
    fn handling(&mut self, part: &v1::MessageHistoryPart) {
        if let Some(mut handling) = part.reply.as_ref().and_then(|reply| reply.handling.clone()) {
            if !self.hidden.is_empty() {
                handling.hide_other_recipients();
            }
            for (name, value) in handling.lines() {
                let value = if self.names_other(&value) { NAMES_OTHER } else { &value };
                self.line(name, value);
            }
        }
        for decision in &part.decisions {
            self.line("decision", &format!("{} {}", date(decision.at_ms), decision.text()));
        }
    }

    fn names_other(&self, text: &str) -> bool {
        let lower = text.to_ascii_lowercase();
        self.hidden.iter().any(|other| !other.is_empty() && lower.contains(other))
    }

    /// Writes the results of the acceptance checks, and the rules that applied to the message.
    fn checks(&mut self, m: &v1::MessageHistory, entry: &v1::EntryRecord) {
        // Omit reasons and rules if any recipient is hidden. The record does not say which
        // recipient a rule was for, and a hook's reason may name any of them.
        let names_all = self.hidden.is_empty();
        if !entry.checks.is_empty() || (names_all && m.content_checks().next().is_some()) {
            self.line("checked", "at acceptance");
        }
        for c in &entry.checks {
            let reason = if names_all { c.reason.as_str() } else { "" };
            self.line("check", &with_reason(&[&c.method, &c.result, &c.about], reason));
        }
        if !names_all {
            return;
        }
        for (check, is_planned) in m.content_checks() {
            if is_planned { self.line("planned", &plan(check)) } else { self.line("content", &check.line()) }
        }
        for rule in &entry.access_rules {
            self.line("access-rule", rule);
        }
    }

    /// Writes the remote server, TLS details and reply of one attempt. Line names get `prefix`.
    fn hop(&mut self, prefix: &str, reply: Option<&v1::Reply>, session: Option<&v1::TlsFacts>) {
        let reply = reply.cloned().unwrap_or_default();
        let tls = session.cloned().unwrap_or_default();
        let code = (reply.code > 0).then(|| reply.code.to_string());
        // The reply to the end of DATA is shared by all recipients, and may name a hidden one.
        let names_other = self.names_other(&reply.text);
        let protection = reply.stated_protection().to_owned();
        let reply_text = if names_other { "" } else { reply.text.as_str() };
        let reply_text = with_reason(&[&code.unwrap_or_default(), &reply.enhanced, reply_text], "");
        let over = if reply.is_from_unix_socket() { "unix-socket".to_owned() } else { record::tls(session, " ") };
        for (name, value) in [
            ("taken-by", reply.remote),
            ("over", over),
            ("verification", tls.verification),
            ("certificate-sha256", hex(&tls.peer_certificate_sha256)),
            ("tls-decision", reply.tls_row),
            ("protection", protection),
            ("reply", reply_text),
        ] {
            self.line(&format!("{prefix}{name}"), &value);
        }
    }

    /// Writes one recipient's failed attempts, oldest first, until the text exceeds `end` bytes.
    fn failed_attempts(&mut self, m: &v1::MessageHistory, recipient: u32, end: usize) {
        for step in m.steps.iter().filter(|step| !step.relay.is_empty()) {
            if self.text.len() > end {
                return;
            }
            let mut parts = step.parts.iter();
            if let Some(part) = parts.find(|p| p.recipients.contains(&recipient))
                && !part.reply.as_ref().is_some_and(letter::is_wait)
            {
                self.line("attempt-at", &date(step.at_ms));
                self.hop("attempt-", part.reply.as_ref(), part.tls.as_ref());
            }
        }
    }
}

/// Describes a finding about what the relay was going to do, in words that claim no result.
fn plan(check: &v1::ContentCheck) -> String {
    let what = match (check.signed.as_str(), check.encrypted) {
        ("none", _) => "encryption",
        (_, false) => "signature",
        (_, true) => "signature and encryption",
    };
    format!("{} {what}, for the rule {}", check.kind, check.rule)
}

/// Parses "name: value" lines into pairs.
pub fn lines(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.lines().filter_map(|line| line.split_once(": "))
}

fn state_name(m: &v1::MessageHistory, state: State) -> &'static str {
    match state {
        State::Delivered => "delivered",
        State::Failed => "failed",
        State::Expired => "expired",
        _ if m.ended_at_ms > 0 => "deleted",
        _ => "waiting",
    }
}

/// Formats Unix milliseconds as RFC 3339, in UTC. 0 gives an empty text.
pub fn date(ms: u64) -> String {
    let at = i64::try_from(ms).ok().filter(|ms| *ms > 0);
    let at = at.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    at.map(|at| at.to_string()).unwrap_or_default()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_statement_has_one_line_per_fact_and_a_reply_cannot_inject_one() {
        let recipient = |mailbox: &str| v1::Recipient { mailbox: mailbox.to_owned(), ..Default::default() };
        let m = v1::MessageHistory {
            envelope: Some(v1::Envelope {
                reverse_path: "ann@a.example".into(),
                recipients: vec![recipient("bob@b.example"), recipient("eve@e.example")],
                ..Default::default()
            }),
            size: 7,
            ended_at_ms: 5,
            recipients: vec![
                v1::MessageHistoryPart {
                    recipients: vec![0],
                    state: State::Delivered.into(),
                    last_attempt_ms: 1_700_000_000_000,
                    reply: Some(v1::Reply {
                        code: 250,
                        enhanced: "2.0.0".into(),
                        text: "ok\nstate: forged".into(),
                        remote: "mx.b.example [192.0.2.1]:25".into(),
                        tls_row: "D15".into(),
                        ..Default::default()
                    }),
                    tls: Some(v1::TlsFacts {
                        version: "TLSv1.3".into(),
                        verification: "webpki".into(),
                        ..Default::default()
                    }),
                    ..Default::default()
                },
                v1::MessageHistoryPart { recipients: vec![1], state: State::Failed.into(), ..Default::default() },
            ],
            ..Default::default()
        };
        assert_eq!(
            delivery("0abc", "mail.example", "", "", &m, &[], &[]),
            "sealane-delivery/v1\nserver: mail.example\nid: 0abc\nfrom: <ann@a.example>\nsize: 7\n\
             to: bob@b.example\nstate: delivered\nat: 2023-11-14T22:13:20Z\n\
             taken-by: mx.b.example [192.0.2.1]:25\nover: TLSv1.3\nverification: webpki\ntls-decision: D15\n\
             reply: 250 2.0.0 ok?state: forged\nto: eve@e.example\nstate: failed\n"
        );
        let only = delivery("0abc", "mail.example", "", "Eve@e.example", &m, &[], &[]);
        assert!(only.ends_with("size: 7\nto: eve@e.example\nstate: failed\n"));
    }

    #[test]
    fn a_delivery_to_a_unix_socket_claims_no_tls() {
        let mut m = delivered(&["bob@b.example"]);
        m.recipients[0].tls = None;
        m.recipients[0].reply = Some(v1::Reply { code: 250, remote: "unix:/run/lmtp".into(), ..Default::default() });
        let text = delivery("0abc", "mail.example", "", "", &m, &[], &[]);
        let expected = "\ntaken-by: unix:/run/lmtp\nover: unix-socket\nreply: 250\n";
        assert!(text.contains(expected), "{text}");
    }

    /// Returns the history of a message that was delivered to each mailbox at the second attempt.
    fn delivered(mailboxes: &[&str]) -> v1::MessageHistory {
        let recipients =
            mailboxes.iter().map(|mailbox| v1::Recipient { mailbox: (*mailbox).to_owned(), ..Default::default() });
        v1::MessageHistory {
            envelope: Some(v1::Envelope { recipients: recipients.collect(), ..Default::default() }),
            recipients: vec![v1::MessageHistoryPart {
                recipients: (0..).take(mailboxes.len()).collect(),
                state: State::Delivered.into(),
                attempts: 2,
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    fn attempt(recipients: Vec<u32>, code: u32, text: &str) -> v1::MessageHistoryStep {
        v1::MessageHistoryStep {
            at_ms: 1_700_000_000_000,
            relay: "relay-1".into(),
            parts: vec![v1::MessageHistoryPart {
                recipients,
                reply: Some(v1::Reply { code, text: text.into(), ..Default::default() }),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    #[test]
    fn checks_rules_and_failed_attempts_are_listed_without_revealing_bcc_recipients() {
        let mut m = delivered(&["bob@b.example", "eve@e.example"]);
        m.entry = Some(v1::EntryRecord {
            access_rules: vec!["strangers/eve".into()],
            checks: vec![v1::MailCheck {
                method: "spf".into(),
                result: "pass".into(),
                about: "a.example".into(),
                reason: "for eve".into(),
            }],
            content: vec![v1::ContentCheck {
                rule: "eve".into(),
                kind: "smime".into(),
                signed: "pass".into(),
                signer: "ann@a.example".into(),
                encrypted: true,
                ..Default::default()
            }],
            ..Default::default()
        });
        m.steps = vec![
            attempt(vec![1], 0, "no STARTTLS"),
            attempt(vec![0, 1], 452, "<Eve@e.example> is full"),
            // A step without a relay is not a delivery attempt, and is not listed.
            v1::MessageHistoryStep { relay: String::new(), ..attempt(vec![0, 1], 0, "out of time") },
        ];
        let head = "sealane-delivery/v1\nfrom: <>\nsize: 0\nchecked: at acceptance\ncheck: spf pass a.example";
        let end = "state: delivered\nattempts: 2\n";
        let tried = "attempt-at: 2023-11-14T22:13:20Z\nattempt-reply:";
        assert_eq!(
            delivery("", "", "", "", &m, &[], &[]),
            format!(
                "{head} (for eve)\ncontent: eve smime encrypted signed=pass ann@a.example\n\
                 access-rule: strangers/eve\n\
                 to: bob@b.example\n{end}{tried} 452 <Eve@e.example> is full\n\
                 to: eve@e.example\n{end}{tried} no STARTTLS\n{tried} 452 <Eve@e.example> is full\n"
            )
        );
        assert_eq!(
            delivery("", "", "", "bob@b.example", &m, &[], &[]),
            format!("{head}\nto: bob@b.example\n{end}{tried} 452\n")
        );
    }

    #[test]
    fn a_forgotten_recipient_is_only_counted_and_hides_no_reply() {
        let mut m = delivered(&["", "bob@b.example"]);
        m.recipients[0].recipients = vec![1];
        m.steps = vec![attempt(vec![1], 452, "full")];
        let head = "sealane-delivery/v1\nfrom: <>\nsize: 0\n";
        let bob = "to: bob@b.example\nstate: delivered\nattempts: 2\n\
                   attempt-at: 2023-11-14T22:13:20Z\nattempt-reply: 452 full\n";
        let all = delivery("", "", "", "", &m, &[], &[]);
        assert_eq!(all, format!("{head}forgotten-recipients: 1\n{bob}"));
        let only = delivery("", "", "", "bob@b.example", &m, &[], &[]);
        assert_eq!(only, format!("{head}{bob}"));
    }

    #[test]
    fn many_attempts_for_many_recipients_fit_into_one_answer() {
        let mailboxes: Vec<String> = (0..1000).map(|n| format!("{n}@b.example")).collect();
        let mut m = delivered(&mailboxes.iter().map(String::as_str).collect::<Vec<_>>());
        m.steps = vec![attempt((0..1000).collect(), 451, &"x".repeat(500)); 64];
        let all = delivery("", "", "", "", &m, &[], &[]);
        assert!(all.len() < 2 * MAX_ATTEMPTS_BYTES, "{}", all.len());
        assert!(all.split("\nto: ").skip(1).all(|r| r.contains("attempt-at")));
        let one = delivery("", "", "", "7@b.example", &m, &[], &[]);
        assert_eq!(one.matches("attempt-at").count(), 64);
    }

    #[test]
    fn a_time_of_acceptance_that_the_queue_contradicts_is_stated_with_a_caveat() {
        for (accepted_at_ms, expected) in [(0, false), (7_100_000, false), (1, true), (1 << 40, true)] {
            let m = v1::MessageHistory {
                entry: Some(v1::EntryRecord { accepted_at_ms, ..Default::default() }),
                enqueued_at_ms: 7_200_000,
                ..Default::default()
            };
            let text = delivery("", "", "", "", &m, &[], &[]);
            let caveat = "by the queue's clock, that was at 1970-01-01T02:00:00Z\n";
            assert_eq!(text.contains(caveat), expected, "{text}");
        }
    }

    #[test]
    fn a_time_from_an_unconfirmed_clock_is_stated_with_a_caveat() {
        let jump = v1::ClockJump { noticed_ms: 2000, from_ms: 4000, to_ms: 9000 };
        let caveat = "clock: was behind from 1970-01-01T00:00:02Z: an attempt dated since then may have been \
                      as late as 1970-01-01T00:00:09Z\n";
        for (last_attempt_ms, expected) in [(1000, false), (3000, true), (9000, false)] {
            let part = v1::MessageHistoryPart { last_attempt_ms, ..Default::default() };
            let m = v1::MessageHistory { recipients: vec![part], ..Default::default() };
            let text = delivery("", "", "", "", &m, &[jump], &[]);
            assert_eq!(text.contains(caveat), expected, "{text}");
        }
    }
}
