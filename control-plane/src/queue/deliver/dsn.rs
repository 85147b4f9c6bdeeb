//! Deciding whether a sender gets a DSN, and composing it.
use super::ResultRecorder;
use crate::raft::Group;
use bytes::{Bytes, BytesMut};
use rand::Rng;
use sealane_dsn::Disposition;
use sealane_mutants::mutant;
use sealane_policy::Addressed;
use sealane_state_machine::queries::StoredMessage;
use sealane_types::{DAY_MS, MessageId, Notify};
use sealane_wire::{
    Origin, domain_of,
    v1::{self, Outcome},
};

/// Maximum size of the original header that a DSN quotes, in bytes.
const HEADER_LIMIT: usize = 64 << 10;
/// Maximum size of a message that a bounce returns in full, in bytes.
const WHOLE_LIMIT: u64 = 512 << 10;
/// The lifetime of a bounce that is kept if it cannot be delivered, in milliseconds. Attempts end with the usual one.
const KEPT_LIFETIME_MS: u64 = 30 * DAY_MS;

impl ResultRecorder {
    /// Builds the DSN for those `results` that the sender is to be notified of. Returns `None` if
    /// there are none, or for the null reverse-path. An `epoch` of 0 means that the results do not
    /// come from a delivery attempt.
    pub(super) fn dsn(
        &self,
        group: &Group,
        message: &StoredMessage,
        epoch: u64,
        results: &[v1::RecipientResult],
    ) -> Option<(v1::EnqueueOp, Bytes)> {
        let envelope = message.record.envelope.as_ref()?;
        if !gets_dsns(envelope) || announces_letter(envelope) {
            return None;
        }
        let now = self.groups.clock().wall_ms();
        let outcome = |r: &'_ v1::RecipientResult| {
            let n = usize::try_from(r.recipient).ok()?;
            let recipient = envelope.recipients.get(n)?;
            let stored = message.recipients.get(n)?;
            Some((recipient, stored, end(r, recipient, &message.record)?))
        };
        let outcomes: Vec<sealane_dsn::Outcome<'_>> = results
            .iter()
            .filter_map(|r| outcome(r).map(|found| (r, found)))
            .map(|(r, (recipient, stored, end))| sealane_dsn::Outcome {
                recipient,
                reply: r.reply.as_ref().filter(|reply| !reply.is_secret),
                end,
                rule: "",
                attempts: stored.attempts,
                last_attempt_ms: if epoch == 0 { stored.last_attempt_ms } else { now },
                answer_by_ms: None,
            })
            .collect();
        (!outcomes.is_empty()).then(|| self.compose(group, message, &outcomes, now))
    }

    /// Composes the DSN for `outcomes`, which must not be empty. Returns its enqueue command and
    /// its body.
    pub(super) fn compose(
        &self,
        group: &Group,
        message: &StoredMessage,
        outcomes: &[sealane_dsn::Outcome<'_>],
        now: u64,
    ) -> (v1::EnqueueOp, Bytes) {
        let mut random = [0u8; 9];
        rand::rng().fill(&mut random);
        let id = MessageId::new(message.id.shard(), now, random);
        let kind = match outcomes.first().map(|o| o.end) {
            Some(Disposition::Delayed(_)) => "delay",
            Some(Disposition::Relayed) => "success",
            _ => "failure",
        };
        let policy = self.policy.current().parsed;
        let envelope = message.record.envelope.as_ref();
        // Never return the body of mail that must be encrypted: the queue holds it in clear, and so
        // would the DSN.
        let is_secret = || {
            let submitter = message.record.entry.as_ref().map_or("", |e| &e.submitter);
            envelope.is_some_and(|e| policy.has_to_be_encrypted(e, submitter))
                || message.recipients.iter().any(v1::RecipientRecord::awaits_pickup)
        };
        let whole = (is_returned_whole(&message.record, outcomes) && !is_secret())
            .then(|| self.content(group, message, usize::MAX));
        let notification = sealane_dsn::build(&sealane_dsn::Dsn {
            id,
            original_id: message.id,
            record: &message.record,
            outcomes,
            original_header: &self.content(group, message, HEADER_LIMIT),
            original: whole.as_deref(),
            reporting_mta: &self.hostname,
            style: policy.domains().wording_style(envelope.map_or("", |e| e.reverse_path.as_str())),
            now_ms: now,
        });
        let reverse_path = envelope.map(|e| &e.reverse_path);
        let domain = reverse_path.map_or_else(String::new, |path| domain_of(path));
        let mut lifetime_ms = policy.retry(&domain).lifetime_ms;
        let mut envelope = notification.envelope;
        policy.plan_own_mail(&mut envelope, Addressed::Named);
        let entry = v1::EntryRecord {
            // This must match the Message-ID field in the DSN's header.
            message_id: format!("{id}@{}", self.hostname),
            ..Origin::Dsn.entry(format!("{kind} of {}", message.id), self.node.clone(), now)
        };
        if policy.keeps_bounce(&envelope, &entry) {
            lifetime_ms = lifetime_ms.max(KEPT_LIFETIME_MS);
        }
        let check = sealane_wire::BodyCheck::of(&notification.body);
        let op = v1::EnqueueOp {
            id: Bytes::copy_from_slice(id.as_bytes()),
            envelope: Some(envelope),
            entry: Some(entry),
            trace: message.record.trace.clone(),
            size: notification.body.len() as u64,
            sha256: check.sha256,
            crc32c: check.crc32c,
            idempotency_key: None,
            chunks: 0,
            expires_at_ms: now.saturating_add(lifetime_ms),
            holder: String::new(),
            lease_until_ms: 0,
        };
        (op, notification.body)
    }

    /// Reads the first `limit` bytes of a message's content, for quoting in a DSN.
    fn content(&self, group: &Group, message: &StoredMessage, limit: usize) -> Bytes {
        let mut out = BytesMut::new();
        for part in &message.record.body {
            if out.len() >= limit {
                break;
            }
            match group.store().read_body(part.log_index) {
                Ok(Some(b)) => out.extend_from_slice(b.get(..limit.min(b.len())).unwrap_or(&b)),
                Ok(None) | Err(_) => break,
            }
        }
        out.truncate(limit);
        out.freeze()
    }
}

/// Returns whether the DSN includes the full message. That requires RET=FULL, a failure among the
/// outcomes (RFC 3461 section 6.2), and a message that is small and needs no SMTP extension. Mail
/// with REQUIRETLS is never returned in full (RFC 8689 section 5).
fn is_returned_whole(m: &v1::MessageRecord, outcomes: &[sealane_dsn::Outcome<'_>]) -> bool {
    let failed = |o: &sealane_dsn::Outcome<'_>| {
        matches!(o.end, Disposition::Refused | Disposition::Expired | Disposition::BouncedByAdmin)
    };
    m.envelope.as_ref().is_some_and(|e| {
        let simple = !e.require_tls && !e.smtputf8 && !e.long_lines && !e.binary;
        e.dsn_return() == v1::DsnReturn::Full && simple
    }) && m.size <= WHOLE_LIMIT
        && outcomes.iter().any(failed)
}

/// Returns the status to report for a recipient, or `None` if its result calls for no DSN (RFC 3461
/// section 5.2).
fn end(result: &v1::RecipientResult, recipient: &v1::Recipient, message: &v1::MessageRecord) -> Option<Disposition> {
    let notify = Notify::from_bits(recipient.notify);
    let envelope = message.envelope.as_ref();
    let notified = envelope.map_or(notify.on_success(), |e| e.wants_relayed_dsn(recipient));
    // A bounce would tell the sender that the decryption has succeeded, which lets an attacker decrypt
    // captured mail. Only an operator may decide to send one.
    let is_secret = result.reply.as_ref().is_some_and(|reply| reply.is_secret) && !message.returned;
    let letter = result.reply.as_ref().and_then(|r| r.letter.as_deref());
    let is_returned = message.returned || letter.is_some_and(|letter| letter.is_withdrawn);
    match result.outcome() {
        Outcome::Failed if !notify.on_failure() || is_secret => None,
        Outcome::Failed if !result.expired => Some(Disposition::Refused),
        Outcome::Failed if is_returned => Some(Disposition::BouncedByAdmin),
        Outcome::Failed => Some(Disposition::Expired),
        Outcome::Delivered if notified && !result.dsn_passed_on => Some(Disposition::Relayed),
        Outcome::Delivered | Outcome::Deferred | Outcome::Unspecified => None,
    }
}

/// Returns whether the sender can get DSNs. The null reverse-path never does, which prevents bounce
/// loops (RFC 5321 section 4.5.5).
fn gets_dsns(envelope: &v1::Envelope) -> bool {
    !envelope.reverse_path.is_empty() || mutant!(ReportsToNullPath)
}

/// Returns whether the mail is an offer or a notice, whose failure the bounce of its letter reports.
fn announces_letter(envelope: &v1::Envelope) -> bool {
    let kind = envelope.letter.as_ref().map(|letter| letter.kind());
    matches!(kind, Some(v1::LetterMailKind::Offer | v1::LetterMailKind::Notice))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_null_reverse_path_gets_no_bounce() {
        let from = |reverse_path: &str| v1::Envelope { reverse_path: reverse_path.into(), ..v1::Envelope::default() };
        assert!(gets_dsns(&from("sender@client.example")));
        assert!(!gets_dsns(&from("")));
    }

    #[test]
    fn what_an_administrator_returned_did_not_expire_but_a_refusal_stays_one() {
        let end = |expired, returned| {
            let result =
                v1::RecipientResult { outcome: Outcome::Failed.into(), expired, ..v1::RecipientResult::default() };
            let message = v1::MessageRecord { returned, ..v1::MessageRecord::default() };
            super::end(&result, &v1::Recipient::default(), &message)
        };
        assert_eq!(end(true, false), Some(Disposition::Expired));
        assert_eq!(end(true, true), Some(Disposition::BouncedByAdmin));
        assert_eq!(end(false, true), Some(Disposition::Refused));
    }

    #[test]
    fn dsns_follow_notify() {
        let end = |notify: &str, outcome: Outcome, dsn_passed_on| {
            let recipient =
                v1::Recipient { notify: Notify::parse(notify).map_or(0, Notify::bits), ..v1::Recipient::default() };
            let result =
                v1::RecipientResult { outcome: outcome.into(), dsn_passed_on, ..v1::RecipientResult::default() };
            super::end(&result, &recipient, &v1::MessageRecord::default())
        };
        for (notify, outcome, passed_on, expected) in [
            ("", Outcome::Failed, false, Some(Disposition::Refused)),
            ("FAILURE", Outcome::Failed, false, Some(Disposition::Refused)),
            ("SUCCESS,DELAY", Outcome::Failed, false, None),
            ("NEVER", Outcome::Failed, false, None),
            ("SUCCESS", Outcome::Delivered, false, Some(Disposition::Relayed)),
            ("SUCCESS", Outcome::Delivered, true, None),
            ("", Outcome::Delivered, false, None),
            ("NEVER", Outcome::Delivered, false, None),
            ("SUCCESS,FAILURE,DELAY", Outcome::Deferred, false, None),
        ] {
            let got = end(notify, outcome, passed_on);
            assert_eq!(got, expected, "{notify} {outcome:?} {passed_on}");
        }
    }

    #[test]
    fn a_dsn_goes_to_the_mailboxes_behind_an_alias() {
        let domain = v1::DomainDocument {
            name: "served.example".into(),
            aliases: vec![v1::Alias {
                local_part: "sales".into(),
                mailboxes: vec!["ann@served.example".into(), "bob@partner.example".into()],
            }],
            ..Default::default()
        };
        let policy = sealane_policy::PolicySnapshot::from_wire(&v1::PolicySet {
            revision: 1,
            documents: vec![v1::Document { kind: Some(v1::document::Kind::Domain(domain)) }],
        });
        let policy = policy.expect("a good policy");
        let readers = |of: &str| -> Vec<String> {
            let mut envelope = v1::Envelope {
                recipients: vec![v1::Recipient { mailbox: of.into(), orcpt: String::new(), ..Default::default() }],
                ..Default::default()
            };
            policy.plan_own_mail(&mut envelope, Addressed::Named);
            envelope.recipients.into_iter().map(|r| r.mailbox).collect()
        };
        assert_eq!(readers("Sales@served.example"), ["ann@served.example", "bob@partner.example"]);
        for itself in ["Ann@Served.example", "x@elsewhere.example"] {
            assert_eq!(readers(itself), [itself]);
        }
    }
}
