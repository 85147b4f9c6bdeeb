//! The texts that explain to operators why mail is still queued.
use jiff::Timestamp;
use sealane_policy::Limits;
use sealane_runtime::clock::Now;
use sealane_scheduler::{BlockReason, LastError};
use sealane_wire::v1::{self, queued_recipient::Reason, reply::Origin};

/// Distance from now at which a time is shown with its date, in milliseconds.
const SHOW_DATE_AFTER_MS: u64 = 20 * 3_600_000;

/// The reason why mail is waiting, as a category and as a text.
pub(crate) type WaitReason = (Reason, String);

/// Whether TLS has failed under the requirement of a message's REQUIRETLS, which other mail does not have.
pub(super) fn failed_for_requiretls(reply: &v1::Reply) -> bool {
    reply.effective_origin() == Origin::Tls && reply.tls_row.starts_with("D16:")
}

/// Formats a remote host's SMTP reply, or our own error about that host.
pub(super) fn format_reply(reply: &v1::Reply) -> String {
    let v1::Reply { code, enhanced, text, remote, .. } = reply;
    match (code, enhanced.as_str(), remote.as_str()) {
        (0, ..) if failed_for_requiretls(reply) => {
            format!("the sender demands REQUIRETLS: {remote}: {text}")
        }
        (0, _, "") => text.clone(),
        (0, _, remote) => format!("{remote}: {text}"),
        (code, "", remote) => format!("{code} {text} ({remote})"),
        (code, enhanced, remote) => format!("{code} {enhanced} {text} ({remote})"),
    }
}

/// Appends `last_error` to `what` after a colon, if it is present and not empty.
pub(super) fn with(what: String, last_error: Option<&str>) -> String {
    match last_error {
        Some(last_error) if !last_error.is_empty() => format!("{what}: {last_error}"),
        _ => what,
    }
}

/// Returns the reason for mail whose next attempt is at `at_ms`, and where it quotes `last_error`.
pub(super) fn deferred(at_ms: u64, now_ms: u64, last_error: Option<&str>) -> (WaitReason, u32) {
    let text = with(format!("next try {}", time(at_ms, now_ms)), last_error);
    let offset = text.len() - last_error.map_or(0, str::len);
    ((Reason::Deferred, text), u32::try_from(offset).unwrap_or(0))
}

pub(super) fn time(at_ms: u64, now_ms: u64) -> String {
    let at = i64::try_from(at_ms).ok();
    let at = at.and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let format = if at_ms.abs_diff(now_ms) < SHOW_DATE_AFTER_MS { "%H:%M:%S UTC" } else { "%Y-%m-%d %H:%M:%S UTC" };
    at.map_or_else(String::new, |at| at.strftime(format).to_string())
}

/// Returns the reason for mail whose whole destination is held.
pub(super) fn held(domain: &str, reason: &str) -> WaitReason {
    let text = format!("all mail for {domain} is held by an operator: {reason}");
    (Reason::Held, text)
}

/// Describes the `block` of a pause that holds back only some of a destination's mail.
pub(super) fn explain_pause(block: BlockReason, error: &LastError, now: Now) -> WaitReason {
    match block {
        // Only a pause for attempts without a greeting has no failure.
        BlockReason::Full if error.text.is_empty() => {
            let text = "waits for connections that the host has not greeted yet";
            (Reason::Connections, text.to_owned())
        }
        BlockReason::Full => {
            let text = "resumes slowly after a pause".to_owned();
            (Reason::Paused, with(text, Some(&error.text)))
        }
        _ => explain_block(block, Some(&error.text), Limits::default(), now),
    }
}

/// Describes the scheduler's `block` on a destination's due mail. `last_error` is the destination's
/// last reply, if known.
pub(super) fn explain_block(block: BlockReason, last_error: Option<&str>, limits: Limits, now: Now) -> WaitReason {
    match block {
        BlockReason::Nothing => (Reason::Ready, "due now".to_owned()),
        BlockReason::Paused(until) => {
            let left = until.saturating_sub(now.steady_ms);
            let until = time(now.wall_ms.saturating_add(left), now.wall_ms);
            (Reason::Paused, with(format!("paused until {until}"), last_error))
        }
        BlockReason::Probing => {
            let text = "one message asks whether the destination takes mail again";
            (Reason::Paused, with(text.to_owned(), last_error))
        }
        BlockReason::Full => {
            let text = match limits.connections {
                1 => "waits for the one connection that is allowed".to_owned(),
                n => format!("waits for one of {n} connections"),
            };
            (Reason::Connections, text)
        }
        BlockReason::Tokens => {
            let rate = limits.messages_per_minute.unwrap_or_default();
            let text = format!("waits for its turn: {rate} messages a minute");
            (Reason::Rate, text)
        }
        BlockReason::NoRelay => (Reason::Relays, "no relay node is connected".to_owned()),
        BlockReason::Busy => (Reason::Relays, "all relay nodes are busy".to_owned()),
        BlockReason::Stranded => {
            let text = "no relay node can send from the address that this mail has to come from";
            (Reason::Relays, text.to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_formatted_reply_names_its_host() {
        let reply = |code, enhanced: &str, remote: &str| v1::Reply {
            code,
            enhanced: enhanced.into(),
            text: "later".into(),
            remote: remote.into(),
            ..v1::Reply::default()
        };
        for (reply, expected) in [
            (reply(451, "4.7.1", "mx [::1]:25"), "451 4.7.1 later (mx [::1]:25)"),
            (reply(451, "", "mx [::1]:25"), "451 later (mx [::1]:25)"),
            (reply(0, "4.4.1", "mx [::1]:25"), "mx [::1]:25: later"),
            (reply(0, "4.4.4", ""), "later"),
        ] {
            assert_eq!(format_reply(&reply), expected);
        }
    }

    #[test]
    fn blocked_mail_has_an_explanation() {
        // The wall clock reads 2026-11-23 18:18:30 UTC, ten seconds after the process started.
        let now = Now { wall_ms: 1_795_457_910_000, steady_ms: 10_000 };
        let limits = Limits { connections: 20, messages_per_minute: Some(30), ..Limits::default() };
        let last_error = Some("mx.example:25: connection refused");
        for (block, kind, text) in [
            (BlockReason::Nothing, Reason::Ready, "due now"),
            (
                BlockReason::Paused(16_000),
                Reason::Paused,
                "paused until 18:18:36 UTC: mx.example:25: connection refused",
            ),
            (BlockReason::Full, Reason::Connections, "waits for one of 20 connections"),
            (BlockReason::Tokens, Reason::Rate, "waits for its turn: 30 messages a minute"),
            (BlockReason::NoRelay, Reason::Relays, "no relay node is connected"),
        ] {
            let why = explain_block(block, last_error, limits, now);
            assert_eq!(why, (kind, text.to_owned()));
        }
        let tomorrow = now.wall_ms + 86_400_000;
        assert_eq!(time(tomorrow, now.wall_ms), "2026-11-24 18:18:30 UTC");
    }
}
