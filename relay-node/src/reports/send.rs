//! Sends the reports that are due, by HTTPS or through the queue.
use super::{Context, store::Store};
use crate::{
    queue::outbox::{OwnMail, PostError},
    resolve::WebAddress,
};
use bytes::Bytes;
use data_encoding::HEXLOWER;
use sealane_client::SubmitError;
use sealane_mail_checks::report_addresses;
use sealane_policy::Addressed;
use sealane_reports::{Report, addresses, dmarc, tls, web_addresses};
use sealane_runtime::blocking;
use sealane_types::{Mailbox, MessageId, Notify};
use sealane_wire::{
    Origin,
    v1::{self, ReportKind},
};
use sha2::{Digest, Sha256};

/// The number of HTTPS attempts, ten minutes apart, after which a TLS report is sent by mail instead,
/// if the domain also publishes a mail address.
const MAX_POST_ATTEMPTS: u32 = 3;

/// What an attempt has done with a report.
#[derive(Debug, PartialEq, Eq)]
enum Attempt {
    /// It is sent, or it never will be.
    Finished,
    /// It becomes due again later.
    Deferred,
}

/// Sends the reports of one kind that are due, one after the other.
pub(crate) async fn send_due(context: &Context, store: &impl Store, kind: ReportKind) -> anyhow::Result<()> {
    // Another relay may have a key for TLS reports. DMARC reports are switched off for all, and are then discarded.
    while kind == ReportKind::Dmarc || context.submitter(kind).is_some() {
        let id = context.outbox.new_id()?;
        let request = v1::TakeTlsReportRequest { message_id: id.as_bytes().to_vec().into(), kind: kind.into() };
        let Some(record) = store.take(request).await? else {
            break;
        };
        // An older control plane answers with a TLS report whatever was asked for.
        let attempt = match (context.submitter(record.kind()), &record.dmarc, &record.sessions) {
            (Some(submitter), Some(counts), _) => send_dmarc(context, &record, counts, &submitter).await?,
            (Some(submitter), _, Some(sessions)) => send_tls(context, &record, sessions, &submitter).await?,
            (None, None, Some(_)) => Attempt::Deferred,
            _ => Attempt::Finished,
        };
        if attempt == Attempt::Finished {
            let request = v1::FinishTlsReportRequest {
                day: record.day,
                domain: record.domain().to_owned(),
                kind: record.kind().into(),
            };
            store.finish(request).await?;
        }
    }
    Ok(())
}

async fn send_tls(
    context: &Context,
    record: &v1::OutgoingReportRecord,
    sessions: &v1::TlsSessions,
    submitter: &str,
) -> anyhow::Result<Attempt> {
    let report = Report {
        counts: sessions,
        day: record.day,
        id: &MessageId::from_slice(&record.message_id)?.to_string(),
        submitter,
    };
    let to = addresses(&sessions.rua);
    if web_addresses(&sessions.rua).next().is_some() {
        if post(context, &report).await? {
            return Ok(Attempt::Finished);
        }
        if record.taken < MAX_POST_ATTEMPTS || to.is_empty() {
            return Ok(Attempt::Deferred);
        }
    }
    mail(context, record, &to, |date| tls::message(&report, &to, date)).await
}

async fn send_dmarc(
    context: &Context,
    record: &v1::OutgoingReportRecord,
    counts: &v1::DmarcCounts,
    submitter: &str,
) -> anyhow::Result<Attempt> {
    let Some(to) = report_addresses(&context.resolver, &counts.domain, &counts.rua).await else {
        return Ok(Attempt::Deferred);
    };
    // A retry after the queue has forgotten the message id still has this id, so receivers count it once.
    let hash = Sha256::digest(format!("{} {} {submitter}", record.day, counts.domain));
    let report = Report { counts, day: record.day, id: &HEXLOWER.encode(&hash[..12]), submitter };
    mail(context, record, &to, |date| dmarc::message(&report, &to, date)).await
}

/// Posts a TLS report to the domain's HTTPS destinations until one accepts it (RFC 8460 section 3).
/// Returns false if none does.
async fn post(context: &Context, report: &Report<'_, v1::TlsSessions>) -> anyhow::Result<bool> {
    let body = Bytes::from(blocking::in_place(|| tls::compressed(report))?);
    let domain = &report.counts.domain;
    for url in web_addresses(&report.counts.rua) {
        match post_to(context, url, body.clone()).await {
            Ok(()) => {
                tracing::info!(domain, url, report_id = report.id, "TLS report sent");
                return Ok(true);
            }
            Err(error) => {
                let error = format!("{error:#}");
                tracing::info!(domain, url, error, "TLS report not taken");
            }
        }
    }
    Ok(false)
}

async fn post_to(context: &Context, url: &str, body: Bytes) -> anyhow::Result<()> {
    let to: WebAddress = url.parse()?;
    let addresses = context.resolver.host_addresses(to.host()).await?;
    Ok(context.web.post(&to, &addresses, tls::MEDIA_TYPE, body).await?)
}

/// Queues the message that `write` returns for a date in seconds since 1970.
async fn mail(
    context: &Context,
    record: &v1::OutgoingReportRecord,
    to: &[Mailbox],
    write: impl FnOnce(i64) -> std::io::Result<String>,
) -> anyhow::Result<Attempt> {
    let domain = record.domain();
    let (kind, origin) = match record.kind() {
        ReportKind::Tls => ("TLS", Origin::TlsReport),
        ReportKind::Dmarc => ("DMARC", Origin::DmarcReport),
    };
    if to.is_empty() {
        tracing::info!(domain, "no {kind} report: the domain takes none by mail");
        return Ok(Attempt::Finished);
    }
    // Take the date from the message id, so that another relay that retries the report produces
    // identical content.
    let id = MessageId::from_slice(&record.message_id)?;
    let date = i64::try_from(id.time_ms() / 1000)?;
    let mail = OwnMail {
        id,
        origin,
        rule: format!("{kind} report for {domain}"),
        message_id: String::new(),
        envelope: envelope(record.kind(), to),
        addressed: Addressed::Named,
        content: blocking::in_place(|| write(date))?.into(),
    };
    let policy = context.outbox.current_policy()?;
    match context.outbox.post(mail, &policy).await {
        Ok(()) => tracing::info!(domain, message_id = %id, "{kind} report sent"),
        Err(error @ PostError::Submit(SubmitError::Rejected(_))) => {
            tracing::error!(domain, %error, "{kind} report dropped")
        }
        Err(error) => return Err(error.into()),
    }
    Ok(Attempt::Finished)
}

/// Returns the envelope of a report. It has the null sender, so that it cannot bounce.
fn envelope(kind: ReportKind, to: &[Mailbox]) -> v1::Envelope {
    let recipients = to.iter().map(|mailbox| v1::Recipient {
        mailbox: mailbox.as_given().to_owned(),
        notify: Notify::NEVER.bits(),
        ..Default::default()
    });
    v1::Envelope {
        recipients: recipients.collect(),
        // This matches a TLS report's own `TLS-Required: No` field.
        tls_optional: kind == ReportKind::Tls,
        ..Default::default()
    }
}
