//! The delivery result of an attempt: one outcome per recipient.
use super::{Envelope, LeaseKey};
use crate::tls::CertificateFault;
use prometheus_client::encoding::EncodeLabelValue;
use sealane_policy::Members;
use sealane_smtp::client::Failure;
use sealane_tls_policy::DecidedBy;
use sealane_types::{EnhancedStatus, Reply, TlsFacts, classifier::Stage, sanitize};
use sealane_wire::v1::{self, reply::Origin};

/// The delivery result for some or all recipients of one lease.
#[derive(Debug, Clone, PartialEq)]
pub struct DeliveryResult {
    /// The lease under which the attempt ran.
    pub key: LeaseKey,
    /// The outcomes. There is at least one.
    pub recipients: Vec<RecipientOutcome>,
}

/// How an attempt ended for one recipient.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
pub enum OutcomeKind {
    /// The next hop accepted the message with a 2yz reply.
    Delivered,
    /// A temporary failure: delivery will be retried.
    Deferred,
    /// A permanent failure: the message bounces.
    Failed,
}

/// What the queue is to do with a deferred recipient.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum Deferral {
    /// Try it again on its schedule.
    #[default]
    Retry,
    /// Hold it without telling the sender, because its decrypted content was refused for these reasons.
    Quarantine(String),
    /// Try it again without telling the sender, because a hook has deferred its decrypted content.
    RetryInSecret,
    /// Replace it with the mailboxes that a directory has given for it.
    Replace(Box<Members>),
}

/// What happened to one recipient.
#[derive(Debug, Clone, PartialEq)]
pub struct RecipientOutcome {
    /// The recipient's index in the message's envelope.
    pub number: u32,
    /// Whether the recipient was delivered, deferred or failed.
    pub kind: OutcomeKind,
    /// What follows if it was deferred.
    pub deferral: Deferral,
    /// The server's final reply, or a locally generated one with code 0. Its text is printable
    /// ASCII.
    pub reply: Reply,
    /// The part of the session in which the attempt failed. It is unknown for a delivery, so that
    /// its record stays small.
    pub stage: Stage,
    /// Whether the one reply has failed several recipients.
    pub is_shared: bool,
    /// The remote host, as in `mx.example [192.0.2.1]:25`. Empty if no host was tried.
    pub remote: String,
    /// The parameters of the TLS session, if one was established.
    pub tls: Option<TlsFacts>,
    /// Whether TLS caused the failure, in which case the shorter queue lifetime for TLS failures
    /// applies.
    pub tls_caused: bool,
    /// Whether the host requires authentication or rejected our credentials.
    pub login_caused: bool,
    /// Whether we need not send a success DSN, because the next hop has taken over that duty or
    /// none was requested.
    pub dsn_passed_on: bool,
    /// The row of the decision table in `sealane_tls_policy` that set the TLS requirement, or
    /// `None` if the attempt ended before that decision.
    pub tls_row: Option<DecidedBy>,
    /// A description of how this relay signed, encrypted or decrypted the content. Empty if it did
    /// not.
    pub protection: String,
    /// What this relay did to the content. `None` if no transaction began.
    pub handling: Option<Box<v1::Handling>>,
}

/// A failure that prevented or interrupted a transaction with a hop. It applies to all remaining
/// recipients.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct HopFailure {
    pub(crate) kind: OutcomeKind,
    pub(crate) reply: Reply,
    pub(crate) stage: Stage,
    pub(crate) remote: String,
    pub(crate) tls: Option<TlsFacts>,
    pub(crate) tls_caused: bool,
    pub(crate) login_caused: bool,
    pub(crate) tls_row: Option<DecidedBy>,
    /// What is wrong with the server's certificate, if that is the cause.
    pub(crate) certificate_fault: Option<CertificateFault>,
    /// Whether the host failed to respond before a timeout.
    pub(crate) timed_out: bool,
}

impl HopFailure {
    /// Creates a failure that we detected locally. It is permanent if the class of `status` is 5.
    pub(crate) fn own(status: (u8, u16, u16), text: impl Into<String>) -> Self {
        let (class, subject, detail) = status;
        let kind = if class == 5 { OutcomeKind::Failed } else { OutcomeKind::Deferred };
        let reply = Reply { code: 0, enhanced: Some(EnhancedStatus(class, subject, detail)), text: text.into() };
        Self {
            kind,
            reply,
            stage: Stage::Unknown,
            remote: String::new(),
            tls: None,
            tls_caused: false,
            login_caused: false,
            tls_row: None,
            certificate_fault: None,
            timed_out: false,
        }
    }
    /// Creates the failure for a server that ended the session before MAIL. Only a rejection in the
    /// greeting can be permanent.
    pub(crate) fn session_refused(why: Failure) -> Self {
        let kind = if why.permanent { OutcomeKind::Failed } else { OutcomeKind::Deferred };
        Self { kind, stage: Stage::Connect, login_caused: why.login_caused, ..Self::refused(why.reply) }
    }
    /// Creates a temporary failure from `reply`, whatever its code, because the reply does not
    /// concern this message.
    pub(crate) fn refused(reply: Reply) -> Self {
        Self {
            kind: OutcomeKind::Deferred,
            reply,
            stage: Stage::Unknown,
            remote: String::new(),
            tls: None,
            tls_caused: false,
            login_caused: false,
            tls_row: None,
            certificate_fault: None,
            timed_out: false,
        }
    }
    pub(crate) fn within(mut self, tls: &TlsFacts) -> Self {
        self.tls = Some(tls.clone());
        self
    }
    pub(crate) fn at(mut self, remote: &str) -> Self {
        remote.clone_into(&mut self.remote);
        self
    }
    /// Records the row of the TLS decision table that applied.
    pub(crate) fn by_row(mut self, row: DecidedBy) -> Self {
        self.tls_row = Some(row);
        self
    }
    pub(crate) fn tls_caused(mut self) -> Self {
        self.tls_caused = true;
        self
    }
    pub(crate) fn timed_out(mut self) -> Self {
        self.timed_out = true;
        self
    }
    /// Describes the failure to an operator. The text may quote the server.
    pub(crate) fn describe(&self) -> String {
        let what = if self.reply.code == 0 { self.reply.text.clone() } else { self.reply.to_string() };
        if self.remote.is_empty() { what } else { format!("{}: {what}", self.remote) }
    }
    /// The same failure for every recipient of the lease.
    pub(crate) fn for_all(&self, envelope: &Envelope) -> Vec<RecipientOutcome> {
        let is_shared = envelope.recipients.len() > 1 && self.stage != Stage::Unknown;
        let outcome = |number| RecipientOutcome { is_shared, ..self.for_recipient(number) };
        envelope.recipients.iter().map(|r| outcome(r.number)).collect()
    }
    /// Returns this failure as the outcome of the recipient with this index in the envelope.
    pub(crate) fn for_recipient(&self, number: u32) -> RecipientOutcome {
        RecipientOutcome {
            number,
            kind: self.kind,
            deferral: Deferral::Retry,
            reply: self.reply.clone(),
            stage: self.stage,
            is_shared: false,
            remote: self.remote.clone(),
            tls: self.tls.clone(),
            tls_caused: self.tls_caused,
            login_caused: self.login_caused,
            dsn_passed_on: false,
            tls_row: self.tls_row,
            protection: String::new(),
            handling: None,
        }
    }
}

impl From<DeliveryResult> for v1::Report {
    fn from(r: DeliveryResult) -> Self {
        Self {
            id: r.key.id.as_bytes().to_vec().into(),
            epoch: r.key.epoch,
            recipients: r.recipients.into_iter().map(Into::into).collect(),
            // The client fills in these fields from its own record of the lease.
            destination: String::new(),
            trace: None,
            is_ordinary: false,
        }
    }
}

/// The maximum length of a stored reply text, in bytes. The server controls the text, and it is
/// stored once per recipient.
const MAX_REPLY_BYTES: usize = 512;

/// Classifies where a reply came from. A non-zero code comes from the host. For a locally generated
/// reply, the enhanced status code gives the cause (RFC 3463 section 3.5).
fn origin(r: &RecipientOutcome) -> Origin {
    match r.reply.enhanced {
        _ if r.reply.code != 0 => Origin::Host,
        _ if r.tls_caused => Origin::Tls,
        Some(EnhancedStatus(_, 4, 2)) => Origin::Broken,
        // X.4.0 to X.4.5 are network and routing failures. Higher details are not: X.4.6, for
        // example, is a mail loop.
        Some(EnhancedStatus(_, 4, 0..=5)) => Origin::Unreachable,
        // A proxy has failed to connect.
        Some(EnhancedStatus(4, 3, 5)) if r.stage == Stage::Connect => Origin::Unreachable,
        _ => Origin::Relay,
    }
}

impl RecipientOutcome {
    /// Whether the next hop or the way to it has caused the outcome, and not a rule of this cluster.
    pub(crate) fn is_from_next_hop(&self) -> bool {
        !self.remote.is_empty() || origin(self) != Origin::Relay
    }
}

impl From<RecipientOutcome> for v1::RecipientReport {
    fn from(r: RecipientOutcome) -> Self {
        let origin = origin(&r);
        let (mailboxes, paths) = match &r.deferral {
            Deferral::Replace(members) => {
                let mailboxes = members.mailboxes.iter().map(|m| m.as_given().to_owned());
                (mailboxes.collect(), members.paths.clone())
            }
            Deferral::Retry | Deferral::Quarantine(_) | Deferral::RetryInSecret => Default::default(),
        };
        let outcome = match r.kind {
            OutcomeKind::Delivered => v1::Outcome::Delivered,
            OutcomeKind::Deferred => v1::Outcome::Deferred,
            OutcomeKind::Failed => v1::Outcome::Failed,
        };
        Self {
            recipient: r.number,
            outcome: outcome.into(),
            reply: Some(v1::Reply {
                code: u32::from(r.reply.code),
                enhanced: r.reply.enhanced.map(|e| e.to_string()).unwrap_or_default(),
                text: sanitize(r.reply.text.replace('\n', " ").as_bytes(), MAX_REPLY_BYTES),
                remote: r.remote,
                origin: origin.into(),
                tls_row: r.tls_row.map(|row| row.to_string()).unwrap_or_default(),
                protection: r.protection,
                handling: r.handling,
                is_secret: matches!(r.deferral, Deferral::Quarantine(_) | Deferral::RetryInSecret),
                quarantine: match &r.deferral {
                    Deferral::Quarantine(reasons) => sanitize(reasons.as_bytes(), MAX_REPLY_BYTES),
                    _ => String::new(),
                },
                stage: v1::reply::Stage::from(r.stage).into(),
                is_shared: r.is_shared,
                // The shard's leader classifies the reply.
                ..Default::default()
            }),
            tls: r.tls.map(Into::into),
            tls_caused: r.tls_caused,
            dsn_passed_on: r.dsn_passed_on,
            mailboxes,
            paths,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_of_the_session_is_reported_with_its_stage_and_without_a_verdict() {
        let refusal = HopFailure::session_refused(Failure::temporary((4, 4, 2), "closed", false));
        let report = v1::RecipientReport::from(refusal.for_recipient(0));
        let reply = report.reply.unwrap_or_default();
        assert_eq!(reply.stage(), v1::reply::Stage::Connect);
        assert!(reply.cause.is_empty() && !reply.is_shared);
    }

    #[test]
    fn a_delivery_result_names_the_origin_of_its_reply() {
        let origin_of = |failure: HopFailure| {
            let outcome = RecipientOutcome {
                deferral: Deferral::Retry,
                number: 0,
                kind: failure.kind,
                reply: failure.reply,
                stage: failure.stage,
                is_shared: false,
                remote: "mx.example [192.0.2.1]:25".into(),
                tls: None,
                tls_caused: failure.tls_caused,
                login_caused: failure.login_caused,
                dsn_passed_on: false,
                tls_row: failure.tls_row,
                protection: String::new(),
                handling: None,
            };
            let reply = v1::RecipientReport::from(outcome).reply;
            reply.unwrap_or_default().origin()
        };
        let own = |status| HopFailure::own(status, "ours");
        for (failure, expected) in [
            (HopFailure::refused(Reply::bare(450, "later")), Origin::Host),
            (own((4, 4, 1)), Origin::Unreachable),
            (own((5, 4, 4)), Origin::Unreachable),
            (own((4, 4, 2)), Origin::Broken),
            (own((4, 7, 5)).tls_caused(), Origin::Tls),
            // 4.7.8 is a local problem, such as our password for the host being wrong.
            (own((4, 7, 8)), Origin::Relay),
            (own((5, 4, 6)), Origin::Relay),
            (own((5, 3, 4)), Origin::Relay),
        ] {
            assert_eq!(origin_of(failure.clone()), expected, "{failure:?}");
        }
    }
}
