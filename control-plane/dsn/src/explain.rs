//! The facts for the human-readable part of a DSN. `sealane-wording` puts them into words.
mod letter;

use crate::{
    Disposition, Dsn, Outcome,
    address::ascii,
    line,
    status::{deliver_by, diagnostic, is_late, status},
};
use sealane_records::v1::reply::Origin;
use sealane_types::{EnhancedStatus, classifier::Cause};
use sealane_wording::{Event, Problem, Report};

/// Maximum number of recipients whose diagnostic is quoted in the classic form. The delivery-status
/// part has the diagnostics of all recipients.
const MAX_QUOTED_RECIPIENTS: usize = 50;
/// The same for a composed mail, which has the text twice, and encoded.
const MAX_QUOTED_IN_LETTER: usize = 5;

/// The pieces of a DSN that depend on its wording. Each ends with CRLF.
pub(crate) struct Explanation {
    pub(crate) from_field: String,
    pub(crate) subject_field: String,
    /// The first MIME part, with its header.
    pub(crate) part: String,
}

pub(crate) fn explanation(r: &Dsn<'_>) -> Explanation {
    let recipients = |form: fn(&str) -> String| -> Vec<(String, Event)> {
        r.outcomes.iter().map(|f| (form(&f.recipient.mailbox), event(f, r))).collect()
    };
    let report = Report {
        host: r.reporting_mta,
        recipients: &recipients(str::to_owned),
        is_about_offer: r.is_about_own_offer(),
        diagnostics: &diagnostics(r, MAX_QUOTED_IN_LETTER),
    };
    let daemon = format!("MAILER-DAEMON@{}", r.reporting_mta);
    if report.needs_composing(r.style) {
        let mail = report.compose(r.style);
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        return Explanation {
            from_field: text(mail.author_field(&daemon)),
            subject_field: text(mail.subject_field()),
            part: text(mail.readable_part()),
        };
    }
    let report = Report {
        recipients: &recipients(|mailbox| ascii(mailbox).into_owned()),
        diagnostics: &diagnostics(r, MAX_QUOTED_RECIPIENTS),
        ..report
    };
    let mut from_field = String::new();
    let mut subject_field = String::new();
    let mut part = String::new();
    line(&mut from_field, &format!("From: Mail Delivery System <{daemon}>"));
    line(&mut subject_field, &format!("Subject: {}", report.classic_subject()));
    line(&mut part, "Content-Type: text/plain; charset=us-ascii");
    line(&mut part, "");
    for text in report.classic_lines() {
        line(&mut part, &text);
    }
    Explanation { from_field, subject_field, part }
}

/// Returns the lines for administrators about the first `limit` recipients.
fn diagnostics(r: &Dsn<'_>, limit: usize) -> Vec<String> {
    let mut lines = vec![format!("message {}", r.original_id)];
    for f in r.outcomes.iter().take(limit) {
        lines.push(format!("<{}>", ascii(&f.recipient.mailbox)));
        if f.end == Disposition::BouncedByAdmin && f.reply.is_some() {
            lines.push("    returned by the administrator; before that:".to_owned());
        }
        lines.push(format!("    {}", diagnostic(f)));
        if !f.rule.is_empty() {
            lines.push(format!("    asked for by {}", f.rule));
        }
    }
    if r.outcomes.len() > limit {
        lines.push("and more".to_owned());
    }
    lines
}

fn event(f: &Outcome<'_>, r: &Dsn<'_>) -> Event {
    if let Some(event) = letter::event(f) {
        return Event::Letter(event);
    }
    let origin = f.reply.map(|reply| reply.effective_origin());
    let handling = f.reply.and_then(|reply| reply.handling.as_ref());
    let is_encrypted = handling.is_some_and(|handling| handling.encryption.is_some());
    // Many servers give no enhanced status for the size, or that of a policy.
    let is_about_size = f.reply.is_some_and(|reply| reply.cause == Cause::TooLarge.name());
    let problem = match origin.map_or(Problem::NotTried, |origin| problem(status(f), origin)) {
        problem if is_encrypted && (is_about_size || problem == Problem::TooLarge) => Problem::TooLargeEncrypted,
        problem => problem,
    };
    match f.end {
        Disposition::Relayed if deliver_by(r).is_some_and(|by| by.at_ms > r.now_ms) => Event::RelayedInTime,
        Disposition::Relayed => Event::Relayed,
        Disposition::Delayed(until_ms) => Event::Delayed { problem, until: until_ms / 1000 },
        Disposition::Refused => Event::Failed(problem),
        Disposition::Expired => Event::Expired {
            problem,
            attempts: f.attempts,
            since: r.record.enqueued_at_ms / 1000,
            waited: r.now_ms.saturating_sub(r.record.enqueued_at_ms) / 1000,
            deliver_by: deliver_by(r).filter(|_| is_late(f, r)).map(|by| by.at_ms / 1000),
        },
        Disposition::BouncedByAdmin => Event::Returned(problem),
    }
}

/// Classifies a failed attempt. An enhanced status means the same whoever generated it (RFC 3463
/// section 3), except for X.7.X (security): from our relay it means a TLS failure, and from a remote
/// host a refusal by policy.
fn problem(status: EnhancedStatus, of: Origin) -> Problem {
    match (of, status.1, status.2) {
        (_, 1, 1) => Problem::UnknownAddress,
        (_, 1, 2 | 10) | (Origin::Unreachable, 4, 4) => Problem::NoServer,
        (_, 2, 1) => Problem::MailboxDisabled,
        (_, 2, 2) => Problem::MailboxFull,
        (_, 2, 3) | (_, 3, 4) => Problem::TooLarge,
        (Origin::Unreachable | Origin::Broken, ..) => Problem::Unreachable,
        (Origin::Tls, ..) => Problem::NoTls,
        (Origin::Host, 7, _) => Problem::RemotePolicy,
        (Origin::Host, ..) => Problem::RemoteRefusal,
        (Origin::Relay | Origin::Unspecified, ..) => Problem::Local,
    }
}
