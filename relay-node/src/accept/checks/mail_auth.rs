//! SPF, DKIM, DMARC and ARC, for mail that is not a submission.
use super::check::{Check, Chunk, Context, Message, Needs, Verdict};
use crate::{
    accept::{
        Refused,
        envelope::{Envelope, Recipient},
    },
    memory::budget::Reservation,
    metrics::Refusal,
};
use sealane_mail_checks::{Evidence, Session};
use sealane_runtime::blocking;
use sealane_types::MessageId;
use sealane_wire::v1::ReportKind;

/// Bytes of a header that the verifier may keep without a reservation from the budget.
const FREE_BYTES: usize = 16 << 10;
/// Beyond `FREE_BYTES`, memory is reserved in steps of this many bytes.
const RESERVATION_STEP: usize = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct MailAuth {
    /// The header and the body hashes so far. `None` if the message is not verified.
    evidence: Option<Evidence>,
    reservation: Option<Reservation>,
    /// The number of bytes that the reservation `reservation` covers.
    reserved: usize,
}

impl Check for MailAuth {
    /// Defers a recipient whose DMARC rule differs from the first recipient's, because SMTP has
    /// only one reply for the whole message.
    async fn rcpt(&mut self, cx: Context<'_>, recipient: &mut Recipient) -> Result<(), Refused> {
        let envelope = cx.envelope;
        if !envelope.client.is_submission()
            && let Some(first) = envelope.first_recipient()
            && envelope.policy.domains().dmarc(first) != envelope.policy.domains().dmarc(&recipient.named)
        {
            return Err(Refused::send_separately(
                "This domain has other rules for DMARC than the one before, send to it separately",
            ));
        }
        Ok(())
    }

    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        if cx.acceptor.inspector.checker(&cx.envelope.client).is_none() {
            return Needs::Envelope;
        }
        self.evidence = Some(Evidence::default());
        // Verification works on the stream, but Authentication-Results can be added only to a
        // staged message.
        Needs::BodyIfItFits
    }

    async fn stream(&mut self, cx: Context<'_>, chunk: &Chunk<'_>) -> Result<(), Refused> {
        let Some(evidence) = &mut self.evidence else {
            return Ok(());
        };
        // Only parsing a large header is expensive. The body is just hashed, one read at a time.
        let parsed = if evidence.is_in_header() { evidence.kept() } else { 0 };
        blocking::if_large(parsed, || evidence.push(chunk.received))
            .map_err(|e| Refused::new(Refusal::Size, 552, (5, 3, 4), &e.to_string()))?;
        let covered = FREE_BYTES + self.reserved;
        if evidence.kept() > covered {
            let more = evidence.kept().next_multiple_of(RESERVATION_STEP) - covered;
            let reservation = cx.acceptor.budget.reserve(more).await?;
            reservation.add_to(&mut self.reservation);
            self.reserved += more;
        }
        Ok(())
    }

    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        let Context { acceptor, envelope } = cx;
        let client = &envelope.client;
        let checker = acceptor.inspector.checker(client);
        let (Some(checker), Some(evidence)) = (checker, &mut self.evidence) else {
            return Ok(Verdict::Accept);
        };
        let session = Session {
            client: client.ip().map(|ip| ip.to_canonical()),
            helo: client.helo.clone(),
            reverse_path: envelope.sender_address(),
        };
        let rule = envelope.first_recipient().map(|to| envelope.policy.domains().dmarc(to));
        let rule = rule.unwrap_or_default();
        // If the header never ended, it has not been searched for signatures yet, so assume that it
        // has some.
        let is_costly =
            evidence.has_costly_signatures() || evidence.is_in_header() || evidence.kept() > blocking::MAX_INLINE_BYTES;
        let checking = Box::pin(checker.check(evidence, &session, &rule.sealers));
        let report = if is_costly { blocking::poll_in_place(checking).await } else { checking.await };
        let refusal = report.refusal().filter(|_| !rule.observes);
        if is_reported(envelope) {
            let feedback = checker.feedback(evidence, &session, &report, refusal.is_some());
            message.results.dmarc_counts = Box::pin(feedback).await.map(Box::new);
        }
        // Free the evidence now: later checks may wait for a long time.
        *self = Self::default();
        for (name, result) in report.facts.named() {
            acceptor.metrics.checked(name, result);
        }
        if let Some(reply) = refusal {
            let why = Refusal::Authentication;
            return Err(Refused { reply, why });
        }
        let is_for_reports = |to| envelope.policy.domains().takes_reports(to, ReportKind::Dmarc);
        if report.facts.dmarc == "temperror" && envelope.only_recipient().is_some_and(is_for_reports) {
            let text = "A report counts only if it passes DMARC, and DNS does not answer: try again later";
            return Err(Refused::new(Refusal::Authentication, 451, (4, 7, 26), text));
        }
        message.results.sender = Some(report.facts);
        message.results.findings.extend(report.findings);
        Ok(Verdict::Accept)
    }
}

/// Whether a message is counted for DMARC reports. Mail that goes only to a report address is not.
fn is_reported(envelope: &Envelope) -> bool {
    let domains = envelope.policy.domains();
    let takes_reports = |to| domains.takes_reports(to, ReportKind::Dmarc) || domains.takes_reports(to, ReportKind::Tls);
    envelope.first_recipient().is_some_and(|to| domains.sends_dmarc_reports(to))
        && !envelope.only_recipient().is_some_and(takes_reports)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::accept::tests::mx_client;
    use sealane_policy::{PolicySnapshot, parse_with_passwords};
    use sealane_types::{Mailbox, ReversePath};
    use std::sync::Arc;

    #[test]
    fn a_report_address_among_the_recipients_keeps_no_message_out_of_the_reports() {
        let yaml = "kind: Domain\nname: a.example\ndmarcReports: dmarc\nsendDmarcReports: true\n";
        let policy = Arc::new(PolicySnapshot::new(1, parse_with_passwords(yaml, "t").unwrap().0).unwrap());
        let mut envelope = Envelope::new(policy, mx_client(), ReversePath::NULL, Default::default());
        for (to, expected) in [("dmarc@a.example", false), ("bob@a.example", true)] {
            let mut recipient = Recipient::new(Mailbox::parse(to).unwrap());
            recipient.mailboxes = vec![recipient.named.clone()];
            envelope.add(recipient, &Default::default()).unwrap();
            assert_eq!(is_reported(&envelope), expected, "{to}");
        }
    }
}
