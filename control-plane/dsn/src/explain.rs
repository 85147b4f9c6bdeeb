//! The human-readable part of a DSN. It tells the sender in non-technical words what happened and
//! what to do. Diagnostics for administrators follow at its end.
use crate::{
    Disposition, Dsn, Outcome,
    address::ascii,
    date, line,
    status::{deliver_by, diagnostic, is_late, status},
};
use sealane_records::v1::reply::Origin;
use sealane_types::EnhancedStatus;

/// Maximum number of recipients whose diagnostic is quoted in this part. The delivery-status part
/// has the diagnostics of all recipients.
const MAX_QUOTED_RECIPIENTS: usize = 50;

pub(crate) fn part(out: &mut String, r: &Dsn<'_>) {
    line(out, "Content-Type: text/plain; charset=us-ascii");
    line(out, "");
    let here = format!("This is the mail system at {}.", r.reporting_mta);
    line(out, &here);
    for (recipients, explanation) in group_by_explanation(r) {
        line(out, "");
        line(out, explanation.0);
        line(out, "");
        for mailbox in recipients {
            line(out, &format!("    <{}>", ascii(mailbox)));
        }
        line(out, "");
        explanation.1.lines().for_each(|l| line(out, l));
    }
    line(out, "");
    line(out, "For administrators of mail systems:");
    line(out, "");
    line(out, &format!("message {}", r.original_id));
    for f in r.outcomes.iter().take(MAX_QUOTED_RECIPIENTS) {
        line(out, &format!("<{}>", ascii(&f.recipient.mailbox)));
        if f.end == Disposition::BouncedByAdmin && f.reply.is_some() {
            line(out, "    returned by the administrator; before that:");
        }
        line(out, &format!("    {}", diagnostic(f)));
        if !f.rule.is_empty() {
            line(out, &format!("    asked for by {}", f.rule));
        }
    }
    if r.outcomes.len() > MAX_QUOTED_RECIPIENTS {
        line(out, "and more");
    }
    line(out, "");
    line(
        out,
        "The details and the header of your message are attached.",
    );
}

/// The heading above a list of recipients, and the explanation below it.
type Explanation = (&'static str, String);

/// Groups the recipients that have the same heading and explanation.
fn group_by_explanation<'a>(r: &Dsn<'a>) -> Vec<(Vec<&'a str>, Explanation)> {
    let mut all: Vec<(Vec<&str>, Explanation)> = Vec::new();
    for f in r.outcomes {
        let title = match f.end {
            Disposition::Refused | Disposition::Expired | Disposition::BouncedByAdmin => {
                "Your message could not be delivered to"
            }
            Disposition::Relayed => "Your message was passed on to the next mail server for",
            Disposition::Delayed(_) => "Your message could not be delivered yet to",
        };
        let explanation = (title, explain(f, r));
        let mailbox = f.recipient.mailbox.as_str();
        match all.iter_mut().find(|(_, known)| *known == explanation) {
            Some((recipients, _)) => recipients.push(mailbox),
            None => all.push((vec![mailbox], explanation)),
        }
    }
    all
}

/// Explains one recipient's outcome to the sender, in lines of at most 78 characters (RFC 5322
/// section 2.1.1).
fn explain(f: &Outcome<'_>, r: &Dsn<'_>) -> String {
    let problem_and_advice = f
        .reply
        .map(|reply| problem_and_advice(status(f), reply.effective_origin()));
    let (what, advice) = problem_and_advice.unwrap_or((
        "This mail system had no opportunity to send the message on.",
        LATER,
    ));
    match f.end {
        Disposition::Relayed if deliver_by(r).is_some_and(|by| by.at_ms > r.now_ms) => {
            "It left this mail system in time. You hear no more of the message,\n\
             unless it comes back."
                .to_owned()
        }
        Disposition::Relayed => {
            "That one does not report deliveries. You hear no more of the message,\n\
                         unless it comes back."
                .to_owned()
        }
        Disposition::Delayed(until_ms) => {
            let until = date(until_ms);
            format!("{what}\nYou need not send it again: it is tried until\n{until}.")
        }
        Disposition::Refused => format!("{what}\n{advice}"),
        Disposition::Expired => {
            let accepted = r.record.enqueued_at_ms;
            let (time, since) = (span(r.now_ms.saturating_sub(accepted)), date(accepted));
            let tried = match f.attempts {
                0 => "The message waited for".to_owned(),
                1 => "We tried once in".to_owned(),
                n => format!("We tried {n} times in"),
            };
            let late = match deliver_by(r).filter(|_| is_late(f, r)) {
                Some(by) => format!("\nIt was to come back on {}.", date(by.at_ms)),
                None => String::new(),
            };
            format!("{what}\n{tried} {time}, since {since}.{late}\n{advice}")
        }
        Disposition::BouncedByAdmin => {
            let before = problem_and_advice.map_or(String::new(), |_| {
                format!("Before that it could not be delivered:\n{what}\n")
            });
            format!(
                "It was returned by the administrator of this mail system.\n{before}\
                 Ask the administrator before you send it again."
            )
        }
    }
}

const LATER: &str = "Send the message again later, or reach the recipient in another way.";

/// Returns a description of the problem and advice for the sender. An enhanced status means the
/// same whoever generated it (RFC 3463 section 3), except for X.7.X (security): from our relay it
/// means a TLS failure, and from a remote host a refusal by policy.
fn problem_and_advice(status: EnhancedStatus, of: Origin) -> (&'static str, &'static str) {
    match (of, status.1, status.2) {
        (_, 1, 1) => (
            "The receiving mail server does not know this address.",
            "Check it for typing errors, or ask the recipient for the right one.",
        ),
        (_, 1, 2 | 10) | (Origin::Unreachable, 4, 4) => (
            "There is no mail server for the part of the address behind the @.",
            "Check it for typing errors, or ask the recipient for the right one.",
        ),
        (_, 2, 1) => (
            "The recipient's mailbox takes no mail.",
            "Reach the recipient in another way.",
        ),
        (_, 2, 2) => ("The recipient's mailbox is full.", LATER),
        (_, 2, 3) | (_, 3, 4) => (
            "The message is larger than the receiving mail server takes.",
            "Send a smaller one, for example with a link in the place of an attachment.",
        ),
        (Origin::Unreachable | Origin::Broken, ..) => {
            ("The receiving mail server could not be reached.", LATER)
        }
        (Origin::Tls, ..) => (
            "There was no secure connection to the receiving mail server,\n\
             and this mail system sends nothing without one.",
            "Ask the recipient to show this report to the administrator there.",
        ),
        (Origin::Host, 7, _) => (
            "The receiving mail server refused the message by its rules.",
            "Its answer is below. The administrator there can say more.",
        ),
        (Origin::Host, ..) => (
            "The receiving mail server did not take the message.",
            "Its answer is below, and may say what to change.",
        ),
        (Origin::Relay | Origin::Unspecified, ..) => (
            "This mail system could not send the message on.",
            "The reason is below. The administrator can say more.",
        ),
    }
}

/// Formats a duration for people, such as "5 days".
fn span(ms: u64) -> String {
    let seconds = ms / 1000;
    let (unit, name) = match seconds {
        172_800.. => (86_400, "days"),
        7_200.. => (3_600, "hours"),
        120.. => (60, "minutes"),
        _ => (1, "seconds"),
    };
    // Round to the nearest unit, so that slight clock skew does not turn five days into four.
    format!("{} {name}", (seconds + unit / 2) / unit)
}
