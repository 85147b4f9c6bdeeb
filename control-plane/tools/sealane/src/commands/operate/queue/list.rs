//! `queue list`.
use super::{reason_name, truncate};
use crate::{
    Connection, Output,
    connect::{report_gaps, with_missing_shards},
    output::{age, date, now_ms, print, table},
};
use clap::{Args, ValueEnum};
use sealane_admin_client::queue::wait_reason;
use sealane_runtime::config::ConfigSpan;
use sealane_wire::v1::{self, queued_recipient::Reason};
use serde_json::{Value, json};

/// Maximum number of characters in the table's REASON column. `queue show` and JSON are not
/// truncated.
const MAX_REASON_CHARS: usize = 110;

#[derive(Args, Debug)]
pub(crate) struct ListArgs {
    /// Only messages with a recipient in this domain.
    #[arg(long, default_value = "", hide_default_value = true)]
    destination: String,
    /// Only messages whose sender contains this text. "<>" selects the null sender, as in bounces.
    #[arg(long, default_value = "", hide_default_value = true)]
    from: String,
    /// Only messages with a recipient that contains this text.
    #[arg(long, default_value = "", hide_default_value = true)]
    to: String,
    /// Only the messages of the Submitter with this name.
    #[arg(long, value_name = "NAME", value_parser = super::submitter_name)]
    submitter: Option<String>,
    /// Only the message with this Message-ID field.
    #[arg(long, default_value = "", hide_default_value = true)]
    message_id: String,
    /// Only messages accepted at least this long ago, such as 30m, 4h or 2d.
    #[arg(long)]
    older_than: Option<ConfigSpan>,
    /// Only messages that are waiting for this reason.
    #[arg(long, value_enum)]
    reason: Option<WaitReason>,
    /// Show at most this many messages.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
}

/// Why a recipient waits.
#[derive(ValueEnum, Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitReason {
    /// Due, and nothing blocks it.
    Ready,
    /// Waiting for its next retry.
    Deferred,
    /// Its destination refused all attempts, and is paused.
    Paused,
    /// Waiting for a connection slot within the policy's limit.
    Connections,
    /// Waiting because of the policy's rate limit.
    Rate,
    /// Waiting for a relay node.
    Relays,
    /// A delivery attempt is in progress.
    Delivering,
    /// Held until an operator releases it.
    Held,
    /// Its shard has no leader.
    Majority,
}

impl From<WaitReason> for Reason {
    fn from(w: WaitReason) -> Self {
        match w {
            WaitReason::Ready => Self::Ready,
            WaitReason::Deferred => Self::Deferred,
            WaitReason::Paused => Self::Paused,
            WaitReason::Connections => Self::Connections,
            WaitReason::Rate => Self::Rate,
            WaitReason::Relays => Self::Relays,
            WaitReason::Delivering => Self::Delivering,
            WaitReason::Held => Self::Held,
            WaitReason::Majority => Self::Majority,
        }
    }
}

pub(super) fn message_json(m: &v1::QueuedMessage) -> Value {
    json!({
        "id": m.id, "reversePath": m.reverse_path, "size": m.size, "acceptedAt": date(m.accepted_at_ms),
        "submitter": m.submitter, "messageId": m.message_id, "brake": m.braked_login.as_ref().map(ToString::to_string),
        "recipients": m.recipients.iter().map(|r| json!({
            "mailbox": r.mailbox, "state": r.state, "attempts": r.attempts, "dueAt": date(r.due_at_ms),
            "leaseHolder": r.lease_holder, "epoch": r.epoch, "silentRelays": r.silent_relays,
            "deadRelays": r.dead_relays,
            "reason": r.reason, "reasonKind": reason_name(r.reason_kind()), "expiresAt": date(r.expires_at_ms),
            "owed": r.owed.as_ref().map(|o| json!({
                "domain": o.domain, "encryption": o.encryption, "signature": o.signature })),
            "plan": r.plan.as_ref().map(|p| json!({
                "via": p.via, "copy": p.is_copy, "unresolved": p.is_unresolved, "forwarded": p.is_forwarded,
                "route": p.route, "tls": p.tls, "bounceTo": p.bounce_to })),
            "lastReply": r.last_reply.as_ref().map(|l| json!({
                "code": l.code, "enhanced": l.enhanced, "text": l.text, "remote": l.remote,
                "tlsRow": l.tls_row })),
        })).collect::<Vec<_>>(),
    })
}

/// Formats the summary line below the table.
fn summary_line(shown: usize, total: u64, limit: usize, filtered: bool) -> String {
    let more = "--limit shows more";
    match (filtered, shown < limit) {
        (false, false) if (shown as u64) < total => {
            format!("{total} waiting; {shown} shown, {more}")
        }
        (false, _) => format!("{total} waiting"),
        (true, true) if shown == 0 => format!("none of {total} waiting messages is like that"),
        (true, true) => format!("{shown} of {total} waiting messages"),
        (true, false) => format!("the first {shown} like that, of {total} waiting; {more}"),
    }
}

pub(super) async fn run(args: ListArgs, connection: &Connection, output: Output) -> anyhow::Result<()> {
    let limit = usize::try_from(args.limit).unwrap_or(usize::MAX);
    let older = args.older_than.map_or(0, |span| span.0.as_millis());
    let filter = v1::ListQueueRequest {
        destination: args.destination,
        from: args.from,
        to: args.to,
        submitter: args.submitter.unwrap_or_default(),
        message_id: args.message_id,
        older_than_ms: u64::try_from(older).unwrap_or(u64::MAX),
        reason: args.reason.map_or(0, |r| Reason::from(r).into()),
        ..Default::default()
    };
    let filtered = filter != v1::ListQueueRequest::default();
    let cluster = connection.cluster().await?;
    connection.warn_of_unknown_submitter(&filter.submitter).await;
    // An older node ignores the submitter.
    let is_wanted = |m: &v1::QueuedMessage| [&m.submitter[..], ""].contains(&&filter.submitter[..]);
    let reply = cluster.find_queued(&filter, limit, is_wanted).await?;
    report_gaps(reply.gaps.as_ref());
    let total = (!connection.is_limited()).then_some(reply.total_waiting);
    let value = json!({
        "totalWaiting": total,
        "messages": reply.messages.iter().map(message_json).collect::<Vec<_>>(),
        "limitReached": reply.messages.len() >= limit,
    });
    let value = with_missing_shards(value, reply.gaps.as_ref());
    print(output, &value, || {
        let mut t = table(&["ID", "AGE", "SIZE", "FROM", "TO", "STATE", "TRIES", "REASON"]);
        for m in &reply.messages {
            for r in &m.recipients {
                t.add_row([
                    m.id.clone(),
                    age(now_ms().saturating_sub(m.accepted_at_ms)),
                    m.size.to_string(),
                    format!("<{}>", m.reverse_path),
                    r.mailbox.clone(),
                    r.state.clone(),
                    r.attempts.to_string(),
                    truncate(&wait_reason(r), MAX_REASON_CHARS),
                ]);
            }
        }
        let shown = reply.messages.len();
        let line = match total {
            Some(total) => summary_line(shown, total, limit, filtered),
            None if shown < limit => format!("{shown} waiting within your limits"),
            None => format!("the first {shown} within your limits; --limit shows more"),
        };
        if reply.messages.is_empty() {
            return line;
        }
        format!("{t}\n{line}")
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_line_gives_shown_and_total_counts() {
        for (shown, total, filtered, expected) in [
            (0, 0, false, "0 waiting"),
            (3, 3, false, "3 waiting"),
            (9, 12, false, "12 waiting; 9 shown, --limit shows more"),
            (1, 10, true, "1 of 10 waiting messages"),
            (0, 10, true, "none of 10 waiting messages is like that"),
            (9, 10, true, "the first 9 like that, of 10 waiting; --limit shows more"),
        ] {
            assert_eq!(summary_line(shown, total, 9, filtered), expected);
        }
    }

    #[test]
    fn every_reason_flag_value_matches_its_displayed_name() {
        for wait in WaitReason::value_variants() {
            let name = wait.to_possible_value().map(|v| v.get_name().to_owned());
            assert_eq!(name, Some(reason_name(Reason::from(*wait))));
        }
    }
}
