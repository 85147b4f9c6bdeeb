//! Delay DSNs, which tell a sender once per recipient that its message is still queued.
//!
//! Delayed messages are found by scanning the stored queue, not after delivery attempts, because
//! mail for a paused or rate-limited destination gets no attempts. The log entry that enqueues a
//! delay DSN also records the recipients that it covers, so a change of leader causes no duplicate.
//!
//! The same scan tells letters of the holds that no command names them in, such as a destination's.
use super::ResultRecorder;
use crate::{
    letters::Letters,
    raft::{Committed, Group},
};
use sealane_dsn::Disposition;
use sealane_policy::PolicySnapshot;
use sealane_runtime::clock::Gaps;
use sealane_state_machine::{
    MIN_DELAY_DSN_AGE_MS, TableError,
    letters::certified,
    queries::{self, StoredMessage},
};
use sealane_types::{GroupId, MessageId, Notify};
use sealane_wire::v1::{self, command::Op, command_reply::Result as Answer, recipient_record::State, reply::Origin};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// Pause between two pages of a shard's scan.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// Number of messages examined per step and shard.
const PAGE: usize = 100;

/// A recipient for which a delay DSN is due.
#[derive(Debug, Clone, PartialEq, Eq)]
struct DelayedRecipient {
    number: u32,
    /// When delivery attempts will be given up, in Unix milliseconds.
    until_ms: u64,
    /// The source of the TLS requirement that is not met. Empty if TLS is not the cause, or no rule
    /// demands it.
    rule: String,
}

/// What one page of a scan has found.
#[derive(Debug, Default)]
struct ScannedPage {
    delayed: Vec<(StoredMessage, Vec<DelayedRecipient>)>,
    /// The recipients whose letters are wrong about their hold.
    stale_holds: Vec<(MessageId, Vec<u32>)>,
    /// The cursor for the next page, or `None` to start again at the oldest message.
    next: Option<MessageId>,
}

/// Returns the recipients of a message that qualify for a delay DSN at `now_ms`, whether or not one
/// was already sent.
fn late(m: &StoredMessage, policy: &PolicySnapshot, now_ms: u64, gaps: &Gaps) -> Vec<DelayedRecipient> {
    let Some(envelope) = &m.record.envelope else {
        return Vec::new();
    };
    if envelope.reverse_path.is_empty() {
        return Vec::new();
    }
    let accepted = m.record.begins_at_ms();
    // With DELIVERBY in notify mode, the sender chose the time of the delay DSN (RFC 2852 section
    // 4.1.3).
    let wanted = envelope.deliver_by.as_ref().filter(|by| by.notify);
    let has_age = |age_ms| now_ms >= gaps.after(accepted, age_ms);
    let all = envelope.recipients.iter().zip(&m.recipients).zip(0u32..);
    all.filter_map(|((given, stored), number)| {
        let waits = matches!(stored.state(), State::Waiting | State::Leased | State::Held);
        // A notice would reveal a decryption, as a bounce would.
        let is_secret = stored.last_reply.as_ref().is_some_and(|r| r.is_secret);
        if !waits || is_secret || !Notify::from_bits(given.notify).on_delay() {
            return None;
        }
        let domain = given.domain();
        let retry = policy.retry(&domain);
        let notice = policy.destinations().delay_notice(&domain);
        let last = stored.last_reply.as_ref();
        let tls = last.filter(|reply| reply.effective_origin() == Origin::Tls);
        let (after, lifetime) = match tls {
            Some(_) => (notice.tls_after_ms, retry.tls_lifetime_ms.min(retry.lifetime_ms)),
            None => (notice.after_ms, retry.lifetime_ms),
        };
        let until_ms = gaps.expiry(&m.record).min(gaps.after(accepted, lifetime));
        let until_ms = m.record.steered_expiry(stored, until_ms);
        // A message whose pick-up link is open is not delayed: it stays queued until the link ends.
        let is_offered = last.is_some_and(|reply| reply.is_pickup() && reply.enhanced == "4.7.0");
        let late = match wanted {
            Some(by) => now_ms >= by.at_ms && has_age(MIN_DELAY_DSN_AGE_MS),
            None => !is_offered && after > 0 && has_age(after.max(MIN_DELAY_DSN_AGE_MS)),
        };
        // A recipient that is about to expire gets a bounce instead.
        let due = late && until_ms > now_ms;
        due.then(|| DelayedRecipient {
            number,
            until_ms,
            rule: tls.map_or_else(String::new, |reply| rule(reply, envelope, policy, &domain)),
        })
    })
    .collect()
}

/// Names the source of the TLS requirement that a host failed to meet, based on the row of the TLS
/// decision table.
fn rule(reply: &v1::Reply, envelope: &v1::Envelope, policy: &PolicySnapshot, domain: &str) -> String {
    match reply.tls_row.as_str() {
        _ if envelope.require_tls => "the sender, by REQUIRETLS".to_owned(),
        "D4" | "D5" | "D8" | "D12" => format!("{domain}, by TLSA records (DANE)"),
        "D9" | "D13" | "D22" => format!("{domain}, by its MTA-STS policy"),
        _ => policy.destinations().tls_document(domain).unwrap_or_default(),
    }
}

impl ResultRecorder {
    /// Scans the shards that this node leads and sends the delay DSNs that are due, until `stop`.
    pub(crate) async fn send_delay_dsns(self: Arc<Self>, stop: CancellationToken) {
        let mut walks: BTreeMap<GroupId, MessageId> = BTreeMap::new();
        loop {
            tokio::select! {
                () = tokio::time::sleep(SCAN_INTERVAL) => {}
                () = stop.cancelled() => return,
            }
            let led = self.dispatch.led();
            walks.retain(|id, _| led.iter().any(|(group, _)| group == id));
            // Do not judge the age of mail by a clock that the other nodes have not confirmed.
            if !self.groups.may_expire() {
                continue;
            }
            for (id, floor) in led {
                let Some(group) = self.groups.group(id) else {
                    continue;
                };
                let after = walks.remove(&id);
                let look = || self.page(&group, after, floor);
                match sealane_runtime::blocking::in_place(look) {
                    Ok(found) => {
                        walks.extend(found.next.map(|next| (id, next)));
                        self.follow_holds(&found.stale_holds).await;
                        for (message, late) in found.delayed {
                            self.send_delay_dsn(&group, &message, &late).await;
                        }
                    }
                    Err(e) => {
                        tracing::error!(shard = %id, error = %e, "cannot look for delayed mail");
                    }
                }
            }
        }
    }

    async fn follow_holds(&self, stale: &[(MessageId, Vec<u32>)]) {
        for (id, recipients) in stale {
            let letters = Letters::of(&self.proposer, *id);
            if let Err(e) = Box::pin(letters.follow_holds(recipients)).await {
                tracing::debug!(message_id = %id, error = %e, "a hold waits for the next scan");
                return;
            }
        }
    }

    /// Scans the next page of a shard.
    fn page(
        &self,
        group: &Group,
        after: Option<MessageId>,
        floor: Option<MessageId>,
    ) -> Result<ScannedPage, TableError> {
        let reader = group.store().reader();
        let now = self.groups.clock().wall_ms();
        let mut page = queries::list(&reader, after.or(floor), PAGE, None)?;
        // Ids sort by time, so the scan can restart once it reaches a message that is too young.
        let old = |m: &StoredMessage| m.record.enqueued_at_ms.saturating_add(MIN_DELAY_DSN_AGE_MS) <= now;
        let full = page.len() == PAGE;
        let next = page.last().filter(|m| full && old(m)).map(|m| m.id);
        if let (None, Some(floor)) = (after, floor) {
            // `list` starts after the given id, so read the message at `floor` separately.
            page.extend(queries::message(&reader, floor)?);
        }
        let policy = self.policy.current().parsed;
        let gaps = self.groups.clock().gaps();
        let brakes = self.dispatch.brakes();
        let mut found = ScannedPage { next, ..Default::default() };
        for message in page {
            let stale = Letters::of(&self.proposer, message.id).stale_holds(&message);
            if !stale.is_empty() {
                found.stale_holds.push((message.id, stale));
            }
            if brakes.holding(message.record.entry.as_ref()).is_some() {
                continue;
            }
            let mut late = late(&message, &policy, now, &gaps);
            if !late.is_empty() {
                let notified = queries::delay_notified(&reader, message.id)?;
                late.retain(|l| !notified.contains(&l.number));
                late.truncate(sealane_dsn::MAX_RECIPIENTS);
            }
            if !late.is_empty() {
                found.delayed.push((message, late));
            }
        }
        Ok(found)
    }

    /// Returns the deadline of the offer to a recipient in Unix milliseconds, if this node has it.
    fn answer_deadline(&self, id: MessageId, recipient: u32) -> Option<u64> {
        let meta = self.groups.meta().store().reader();
        let find = || certified::find(&meta, id, recipient);
        let record = sealane_runtime::blocking::in_place(find).ok()??;
        Some(record.to_letter().deadline_ms(self.groups.clock().wall_ms()))
    }

    async fn send_delay_dsn(&self, group: &Group, message: &StoredMessage, late: &[DelayedRecipient]) {
        let Some(envelope) = &message.record.envelope else {
            return;
        };
        let is_certified = envelope.certified() == v1::CertifiedMail::Request;
        let outcomes: Vec<sealane_dsn::Outcome<'_>> = late
            .iter()
            .filter_map(|l| {
                let n = usize::try_from(l.number).ok()?;
                let recipient = envelope.recipients.get(n)?;
                let stored = message.recipients.get(n)?;
                Some(sealane_dsn::Outcome {
                    recipient,
                    reply: stored.last_reply.as_ref(),
                    end: Disposition::Delayed(l.until_ms),
                    rule: &l.rule,
                    attempts: stored.attempts,
                    last_attempt_ms: stored.last_attempt_ms,
                    answer_by_ms: if is_certified { self.answer_deadline(message.id, l.number) } else { None },
                })
            })
            .collect();
        let now = self.groups.clock().wall_ms();
        let (report, body) = self.compose(group, message, &outcomes, now);
        let op = Op::Notice(v1::NoticeOp {
            id: report_id(message.id),
            recipients: late.iter().map(|l| l.number).collect(),
            report: Some(report),
        });
        match group.propose(op, body).await {
            Ok(Committed { reply, .. }) => match reply.result {
                Some(Answer::Counted(c)) if c.effective > 0 => {
                    self.metrics.dsn();
                    tracing::info!(message_id = %message.id, recipients = c.effective, "delay DSN enqueued");
                }
                Some(Answer::Refused(r)) => {
                    tracing::warn!(message_id = %message.id, field = r.field, reason = r.reason, "delay DSN refused");
                }
                _ => {}
            },
            Err(e) => {
                tracing::debug!(message_id = %message.id, error = %e, "delay DSN not committed")
            }
        }
    }
}

fn report_id(id: MessageId) -> bytes::Bytes {
    bytes::Bytes::copy_from_slice(id.as_bytes())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn policy(yaml: &str) -> PolicySnapshot {
        let documents = sealane_policy::parse_yaml(yaml, "t", &mut || [9; 16]).unwrap();
        let documents = documents.iter().map(|d| d.wire().clone()).collect();
        PolicySnapshot::from_wire(&v1::PolicySet { revision: 1, documents }).unwrap()
    }

    /// Builds a message with one recipient, accepted at time 0.
    fn message(notify: Notify, origin: Option<Origin>, row: &str) -> StoredMessage {
        let mut stored = v1::RecipientRecord {
            last_reply: origin.map(|origin| v1::Reply {
                origin: origin.into(),
                tls_row: row.into(),
                ..Default::default()
            }),
            ..Default::default()
        };
        stored.set_state(State::Waiting);
        StoredMessage {
            id: MessageId::from_slice(&[1; 16]).unwrap(),
            record: v1::MessageRecord {
                envelope: Some(v1::Envelope {
                    reverse_path: "ann@near.example".into(),
                    recipients: vec![v1::Recipient {
                        mailbox: "bob@far.example".into(),
                        notify: notify.bits(),
                        ..Default::default()
                    }],
                    ..Default::default()
                }),
                expires_at_ms: 120 * HOUR,
                ..Default::default()
            },
            recipients: vec![stored],
        }
    }

    #[test]
    fn mail_that_waits_for_pickup_is_delayed_only_if_its_notice_is() {
        for (status, expected) in [("4.7.0", 0), ("4.3.0", 1)] {
            let mut message = message(Notify::UNSPECIFIED, None, "");
            message.recipients[0].last_reply = Some(v1::Reply {
                enhanced: status.into(),
                protection: sealane_wire::PICKUP_PROTECTION.into(),
                ..Default::default()
            });
            let found = late(&message, &PolicySnapshot::default(), 5 * HOUR, &Gaps::default());
            assert_eq!(found.len(), expected, "{status}");
        }
    }

    #[test]
    fn a_delay_dsn_is_due_after_four_hours_or_earlier_for_tls() {
        let default = PolicySnapshot::default();
        let other = policy(
            "kind: Destination\nname: far.example\nretry: {delayNotice: never, tlsDelayNotice: 30m}\n\
             tls: {level: secure}\n",
        );
        let tls = Some(Origin::Tls);
        let host_reply = Some(Origin::Host);
        for (policy, origin, minutes, until) in [
            (&default, None, 239, None),
            (&default, None, 240, Some(120)),
            (&default, host_reply, 240, Some(120)),
            (&default, tls, 59, None),
            (&default, tls, 60, Some(24)),
            // At this moment the message is bounced instead.
            (&default, tls, 24 * 60, None),
            (&other, host_reply, 600, None),
            (&other, tls, 29, None),
            (&other, tls, 30, Some(24)),
        ] {
            let found = late(&message(Notify::UNSPECIFIED, origin, ""), policy, minutes * HOUR / 60, &Gaps::default());
            let got = found.first().map(|l| l.until_ms / HOUR);
            assert_eq!(got, until, "{origin:?} after {minutes} minutes");
        }
    }

    #[test]
    fn rfc2852_4_1_3_deliver_by_sets_the_time_of_the_delay_dsn() {
        let mut m = message(Notify::UNSPECIFIED, None, "");
        for (at_ms, notify, minutes, notified) in [
            (HOUR, true, 59, false),
            (HOUR, true, 60, true),
            // The sender's time also applies when it is later than the policy's.
            (6 * HOUR, true, 300, false),
            (6 * HOUR, true, 360, true),
            // No delay DSN is sent in the first ten minutes, even if requested.
            (1, true, 9, false),
            (1, true, 10, true),
            (6 * HOUR, false, 300, true),
        ] {
            m.record.envelope.as_mut().unwrap().deliver_by = Some(v1::DeliverBy { at_ms, notify, trace: false });
            let found = late(&m, &PolicySnapshot::default(), minutes * HOUR / 60, &Gaps::default());
            assert_eq!(!found.is_empty(), notified, "{at_ms} after {minutes} minutes");
        }
    }

    #[test]
    fn delay_dsns_follow_notify() {
        let policy = PolicySnapshot::default();
        let notified = |m: &StoredMessage| !late(m, &policy, 5 * HOUR, &Gaps::default()).is_empty();
        for (notify, expected) in [
            (Notify::UNSPECIFIED, true),
            (Notify::parse("DELAY").unwrap(), true),
            (Notify::parse("SUCCESS,FAILURE").unwrap(), false),
            (Notify::NEVER, false),
            // An older relay stores no NOTIFY bits.
            (Notify::default(), false),
        ] {
            assert_eq!(notified(&message(notify, None, "")), expected, "{notify:?}");
        }
        let mut report = message(Notify::UNSPECIFIED, None, "");
        report.record.envelope.as_mut().unwrap().reverse_path.clear();
        assert!(!notified(&report));
        let mut delivered = message(Notify::UNSPECIFIED, None, "");
        delivered.recipients[0].set_state(State::Delivered);
        assert!(!notified(&delivered));
    }

    #[test]
    fn a_notice_names_who_asked_for_tls() {
        let policy = policy("kind: Destination\nname: .example\ntls: {level: secure}\n");
        for (row, expected) in [
            ("D19", "Destination/.example"),
            ("", "Destination/.example"),
            ("D13", "far.example, by its MTA-STS policy"),
            ("D4", "far.example, by TLSA records (DANE)"),
        ] {
            let m = message(Notify::UNSPECIFIED, Some(Origin::Tls), row);
            assert_eq!(late(&m, &policy, 2 * HOUR, &Gaps::default())[0].rule, expected, "{row}");
        }
    }
}
