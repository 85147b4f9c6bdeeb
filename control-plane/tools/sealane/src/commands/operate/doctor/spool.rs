//! Checks the spool of `sendmail` on this machine. Programs such as cron believe that its mail has been sent.
use super::{Finding, warn};
use crate::output::{date, now_ms};
use sealane_doctor::messages_are;
use sealane_sendmail::{Others, SpoolState, Spooled};
use sealane_types::sanitize;
use std::path::PathBuf;

const SUBJECT: &str = "spool";
/// Maximum length of a relay's reply in a finding, in bytes.
const MAX_REASON_BYTES: usize = 400;

/// A message may wait for `grace_ms`, which covers the restart of a relay node.
pub(super) async fn check(grace_ms: u64) -> Vec<Finding> {
    match sealane_sendmail::backlog().await {
        Ok(backlog) => {
            let mut findings = evaluate(&backlog.messages, grace_ms, now_ms());
            findings.extend(of_others(backlog.others, grace_ms, now_ms()));
            findings.extend(of_forward_files(&backlog.forward_files));
            findings
        }
        Err(cause) => {
            let help = "the mail of cron and other programs cannot leave. Read: journalctl -u sealane-sendmail -n 50";
            vec![warn(SUBJECT, cause, help)]
        }
    }
}

fn of_others(others: Others, grace_ms: u64, now_ms: u64) -> Option<Finding> {
    let is_late = |arrived_s: i64| arrived_s.unsigned_abs().saturating_mul(1000) + grace_ms <= now_ms;
    (others.refused > 0 || others.oldest_s.is_some_and(is_late)).then(|| {
        let text =
            format!("{} in the spool for other accounts, and not all can leave", messages_are(others.messages as u64));
        warn(SUBJECT, text, "run mailq as root").about("others")
    })
}

fn of_forward_files(paths: &[PathBuf]) -> Option<Finding> {
    let names =
        Vec::from_iter(paths.iter().map(|path| sanitize(path.as_os_str().as_encoded_bytes(), MAX_REASON_BYTES)));
    let text = format!("sendmail does not follow these .forward files: {}", names.join(", "));
    let help = "give each of these accounts an alias in /etc/aliases, and remove its file";
    (!paths.is_empty()).then(|| warn(SUBJECT, text, help).about("forward"))
}

/// Returns one finding for each state in which mail is stuck. `messages` are the oldest first.
fn evaluate(messages: &[Spooled], grace_ms: u64, now_ms: u64) -> Vec<Finding> {
    let is_stuck = |m: &&Spooled| m.state != SpoolState::Waiting || m.arrived_ms + grace_ms <= now_ms;
    let finding = |state| {
        let mut stuck = messages.iter().filter(|m| m.state == state).filter(is_stuck);
        let oldest = stuck.next()?;
        let since = date(oldest.arrived_ms);
        let (what, help) = match state {
            SpoolState::Waiting => (
                format!("deferred, the oldest since {since}"),
                "start a relay node, or correct /etc/sealane/sendmail.yaml; then: sendmail -q",
            ),
            SpoolState::Refused => (
                format!("kept as refused, the oldest since {since}"),
                "mailq lists them. Correct the cause, and run sendmail --retry refused, or else --delete refused",
            ),
            SpoolState::Unreadable => ("unreadable".to_owned(), "check the disk; to remove one: sendmail --delete ID"),
        };
        let count = messages_are(stuck.count() as u64 + 1);
        // The quotes show where the relay's words end, so that they cannot pose as our advice.
        let reason = sanitize(oldest.reason.as_bytes(), MAX_REASON_BYTES);
        Some(
            warn(SUBJECT, format!("{count} {what}\n{}: {reason:?}", oldest.id), help)
                .about(format!("{state:?}").to_lowercase()),
        )
    };
    [SpoolState::Waiting, SpoolState::Refused, SpoolState::Unreadable].into_iter().filter_map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GRACE_MS: u64 = 600_000;

    #[test]
    fn deferred_mail_is_a_finding_after_ten_minutes_and_refused_mail_at_once() {
        let message =
            |id: &str, state, arrived_ms| Spooled { id: id.into(), state, arrived_ms, reason: "no\r\n→ x".into() };
        let all = [
            message("a", SpoolState::Waiting, 0),
            message("b", SpoolState::Waiting, 60_000),
            message("c", SpoolState::Refused, 120_000),
        ];
        let texts =
            |now_ms| evaluate(&all, GRACE_MS, now_ms).into_iter().map(|finding| finding.text).collect::<Vec<_>>();
        let refused = "1 message is kept as refused, the oldest since 1970-01-01T00:02:00Z\nc: \"no????? x\"";
        assert_eq!(texts(GRACE_MS - 1), [refused]);
        let deferred = "2 messages are deferred, the oldest since 1970-01-01T00:00:00Z\na: \"no????? x\"";
        assert_eq!(texts(GRACE_MS + 60_000), [deferred, refused]);
    }
}
