//! The machine-readable part of a DSN: `message/delivery-status` (RFC 3464).
use crate::{Disposition, Dsn, Outcome, address, date, line};
use jiff::Timestamp;
use sealane_records::v1::{self, reply::Origin};
use sealane_types::EnhancedStatus;
use std::net::IpAddr;

pub(crate) fn part(out: &mut String, r: &Dsn<'_>) {
    line(out, "Content-Type: message/delivery-status");
    line(out, "");
    line(out, &format!("Reporting-MTA: dns; {}", r.reporting_mta));
    if let Some(e) = r.record.envelope.as_ref().filter(|e| !e.envid.is_empty()) {
        line(out, &format!("Original-Envelope-Id: {}", e.envid));
    }
    line(out, &format!("X-Sealane-Message-Id: {}", r.original_id));
    let arrival = date(r.record.enqueued_at_ms);
    line(out, &format!("Arrival-Date: {arrival}"));
    if let Some(by) = deliver_by(r) {
        line(out, &format!("Deliver-By-Date: {}", date(by.at_ms)));
    }
    if let at @ 1.. = r.record.release_at_ms() {
        // The DSN of a future-release message must state the release time (RFC 4865 section 5.1.2).
        let at = i64::try_from(at / 1000).ok();
        let at = at.and_then(|seconds| Timestamp::from_second(seconds).ok());
        line(out, &format!("Future-Release-Request: until;{}", at.unwrap_or_default()));
    }
    for f in r.outcomes {
        line(out, "");
        recipient(out, f, r);
    }
}

/// Returns the sender's DELIVERBY deadline, if there is one (RFC 2852).
pub(crate) fn deliver_by<'a>(r: &Dsn<'a>) -> Option<&'a v1::DeliverBy> {
    r.record.envelope.as_ref()?.deliver_by.as_ref()
}

/// Whether this outcome is reported because the DELIVERBY deadline has passed (RFC 2852 section
/// 4.1.3).
pub(crate) fn is_late(f: &Outcome<'_>, r: &Dsn<'_>) -> bool {
    deliver_by(r).is_some_and(|by| match f.end {
        Disposition::Expired => !by.notify && by.at_ms <= r.now_ms,
        Disposition::Delayed(_) => by.notify,
        _ => false,
    })
}

fn recipient(out: &mut String, f: &Outcome<'_>, r: &Dsn<'_>) {
    let mailbox = &f.recipient.mailbox;
    let orcpt = &f.recipient.orcpt;
    if !orcpt.is_empty() {
        let original = address::original(orcpt);
        line(out, &format!("Original-Recipient: {original}"));
    }
    line(out, &format!("Final-Recipient: {}", address::typed(mailbox)));
    let action = match f.end {
        Disposition::Refused | Disposition::Expired | Disposition::BouncedByAdmin => "failed",
        Disposition::Relayed => "relayed",
        Disposition::Delayed(_) => "delayed",
    };
    line(out, &format!("Action: {action}"));
    let status = match f.end {
        Disposition::Expired if is_late(f, r) => EnhancedStatus(5, 4, 7),
        Disposition::Delayed(_) if is_late(f, r) => EnhancedStatus(4, 4, 7),
        _ => status(f),
    };
    line(out, &format!("Status: {status}"));
    match f.reply.filter(|reply| reply.effective_origin() == Origin::Host) {
        // Remote-MTA marks the Diagnostic-Code as the remote host's, so it is omitted for errors
        // that we generated (RFC 3464 section 2.3.6).
        Some(reply) => {
            if let Some(host) = host(reply) {
                line(out, &format!("Remote-MTA: dns; {host}"));
            }
            line(out, &format!("Diagnostic-Code: smtp; {}", format_reply(reply)));
        }
        None => {
            let own = diagnostic(f);
            line(out, &format!("Diagnostic-Code: X-Sealane; {own}"));
        }
    }
    if f.last_attempt_ms > 0 {
        let last = date(f.last_attempt_ms);
        line(out, &format!("Last-Attempt-Date: {last}"));
    }
    if let Disposition::Delayed(until_ms) = f.end {
        line(out, &format!("Will-Retry-Until: {}", date(until_ms)));
    }
}

/// Returns the enhanced status to report, normally that of the last attempt. An expired message may
/// keep a class 4 status, which tells the sender that resending may help (RFC 3464 section 2.3.3).
/// X.4.7, "delivery time expired", is used only if there is no more specific status (RFC 3463
/// section 3.5).
pub(crate) fn status(f: &Outcome<'_>) -> EnhancedStatus {
    let fits = |s: &EnhancedStatus| match f.end {
        Disposition::Relayed => s.0 == 2,
        _ => matches!(s.0, 4 | 5),
    };
    let given = f.reply.and_then(|reply| {
        let status = reply.enhanced.parse().ok().filter(fits);
        status.or(match reply.code {
            400..=499 => Some(EnhancedStatus(4, 0, 0)),
            500..=599 => Some(EnhancedStatus(5, 0, 0)),
            _ => None,
        })
    });
    if let (Disposition::Delayed(_), Some(given)) = (f.end, given) {
        // A delay is always transient (class 4), even if the host replied with class 5.
        return EnhancedStatus(4, given.1, given.2);
    }
    given.unwrap_or(match f.end {
        Disposition::Relayed => EnhancedStatus(2, 0, 0),
        Disposition::Delayed(_) => EnhancedStatus(4, 4, 7),
        Disposition::Refused => EnhancedStatus(5, 0, 0),
        Disposition::Expired => EnhancedStatus(4, 4, 7),
        // Use class 4: the address may well be valid, and mailing lists should not unsubscribe it.
        Disposition::BouncedByAdmin => EnhancedStatus(4, 0, 0),
    })
}

/// Describes the result of the last attempt for administrators. The form "HOST said:" is used only
/// for a reply that really came from the remote host.
pub(crate) fn diagnostic(f: &Outcome<'_>) -> String {
    let Some(reply) = f.reply else {
        let end = match f.end {
            Disposition::Refused => "no reason is known",
            Disposition::Expired => "delivery time expired",
            Disposition::BouncedByAdmin => "returned by the administrator",
            Disposition::Relayed => "taken by the next mail server",
            Disposition::Delayed(_) => "it waits for its first attempt",
        };
        return end.to_owned();
    };
    let remote = &reply.remote;
    let text = format_reply(reply);
    match reply.effective_origin() {
        _ if remote.is_empty() => text,
        Origin::Host => format!("{remote} said: {text}"),
        Origin::Unreachable => format!("could not reach {remote}: {text}"),
        Origin::Broken => format!("lost the connection to {remote}: {text}"),
        Origin::Tls => format!("no secure connection to {remote}: {text}"),
        Origin::Relay | Origin::Unspecified => format!("not sent to {remote}: {text}"),
    }
}

/// Formats a remote SMTP reply with its codes. For a local error (code 0), returns only the text,
/// because its status is in the Status field.
fn format_reply(reply: &v1::Reply) -> String {
    let code = match reply.code {
        0 => return reply.text.clone(),
        code => code.to_string(),
    };
    let parts = [&code, &reply.enhanced, &reply.text];
    let parts: Vec<&str> = parts.iter().map(|p| p.as_str()).filter(|p| !p.is_empty()).collect();
    parts.join(" ")
}

/// Returns the remote host for the Remote-MTA field. An IP address is written as an address literal
/// (RFC 3461 section 9.3). A Unix socket has no name in DNS.
fn host(reply: &v1::Reply) -> Option<String> {
    if reply.is_from_unix_socket() {
        return None;
    }
    let host = reply.remote.split(' ').next().filter(|h| !h.is_empty())?;
    Some(match host.parse::<IpAddr>() {
        Ok(IpAddr::V4(ip)) => format!("[{ip}]"),
        Ok(IpAddr::V6(ip)) => format!("[IPv6:{ip}]"),
        Err(_) => host.to_owned(),
    })
}
