//! Hands the DSNs and feedback reports that arrive by mail to the shard of the message that they
//! return, which decides whether they prove anything. The report is queued like other mail.
//!
//! This happens before the reply, so that no crash can lose the event. If the report is deferred
//! afterwards and comes again, the shard recognises the repetition.
use super::check::{Check, Chunk, Context, Message, Needs, Verdict};
use crate::{
    accept::Refused,
    letters::pickup::{NOTICE_TOKEN_FIELD, hide_links},
    metrics::Refusal,
};
use data_encoding::HEXLOWER_PERMISSIVE;
use sealane_client::{SuppressionClient, SuppressionError};
use sealane_content::report::{Collector, Failure, Report};
use sealane_evidence::field;
use sealane_message::Header;
use sealane_runtime::blocking;
use sealane_types::MessageId;
use sealane_wire::v1;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The bytes that a report may keep in memory without a slot.
const SMALL_REPORT_BYTES: usize = 16 << 10;
/// The number of larger reports that may arrive at once, with up to 256 KiB each. Further ones are
/// deferred. They do not use the body budget, so that slow ones cannot take memory from other mail.
const LARGE_REPORT_SLOTS: usize = 64;
/// Maximum number of trace fields of a returned header that are tried. A message has several if it
/// has passed several clusters, or this one twice.
const MAX_TRACE_FIELDS: usize = 4;

/// The slots for large reports, which all transactions share.
#[derive(Debug)]
pub(crate) struct ReportSlots(Arc<Semaphore>);

impl Default for ReportSlots {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(LARGE_REPORT_SLOTS)))
    }
}

#[derive(Debug, Default)]
pub(super) struct Reports {
    /// `None` unless the policy has a use for reports.
    collector: Option<Box<Collector>>,
    slot: Option<OwnedSemaphorePermit>,
}

impl Check for Reports {
    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        let policy = &cx.envelope.policy;
        let may_return_notice = policy.protections().has_pickup() && cx.envelope.reverse_path.mailbox().is_none();
        if !policy.reads_reports() && !may_return_notice {
            return Needs::Envelope;
        }
        self.collector = Some(Box::default());
        Needs::Stream
    }

    async fn stream(&mut self, cx: Context<'_>, chunk: &Chunk<'_>) -> Result<(), Refused> {
        let Some(collector) = &mut self.collector else {
            return Ok(());
        };
        collector.push(chunk.bytes);
        if collector.kept_bytes() > SMALL_REPORT_BYTES && self.slot.is_none() {
            let slot = cx.acceptor.report_slots.0.clone().try_acquire_owned();
            self.slot = Some(slot.map_err(|_| Refused::no_space())?);
        }
        Ok(())
    }

    async fn finish(&mut self, cx: Context<'_>, _: &mut Message<'_>) -> Result<Verdict, Refused> {
        if let Some(collector) = self.collector.take() {
            let size = collector.kept_bytes();
            let read = || {
                let report = collector.finish()?;
                let mut all = claims(&report, NOTICE_TOKEN_FIELD);
                if cx.envelope.policy.reads_reports() {
                    all.extend(claims(&report, field::NAME));
                }
                Some(all)
            };
            for claim in blocking::if_large(size, read).unwrap_or_default() {
                Box::pin(hand_over(&cx.acceptor.suppressions, &claim)).await?;
            }
        }
        Ok(Verdict::Accept)
    }
}

async fn hand_over(cluster: &SuppressionClient, claim: &v1::Feedback) -> Result<(), Refused> {
    match cluster.record_feedback(claim).await {
        Ok(is_new) => tracing::debug!(is_new, "a report was handed to its shard"),
        Err(SuppressionError::Unavailable(error)) => {
            tracing::warn!(%error, "a report is deferred, because its shard does not answer");
            let text = "The report cannot be recorded now, try again later";
            return Err(Refused::new(Refusal::Queue, 451, (4, 3, 0), text));
        }
        Err(error) => tracing::debug!(%error, "a report is not recorded"),
    }
    Ok(())
}

/// Returns what a report claims about each message that a field `name` of its returned header names.
fn claims(report: &Report, name: &str) -> Vec<v1::Feedback> {
    let claim = |mut value: String| {
        value.retain(|c| !c.is_ascii_whitespace());
        let id: MessageId = field::tag(&value, "id")?.parse().ok()?;
        let hash = field::tag(&value, "rec").filter(|hash| hash.len() == 64)?;
        Some(v1::Feedback {
            id: id.as_bytes().to_vec().into(),
            record_hash: HEXLOWER_PERMISSIVE.decode(hash.as_bytes()).ok()?.into(),
            failures: report.failures.iter().map(to_wire).collect(),
            feedback_type: report.feedback_type.clone(),
        })
    };
    let header = Header::parse(&report.returned_header);
    let fields = header.all(name).take(MAX_TRACE_FIELDS);
    fields.filter_map(|field| claim(field.text())).collect()
}

fn to_wire(failure: &Failure) -> v1::FailedRecipient {
    v1::FailedRecipient {
        address: failure.recipient.as_given().to_owned(),
        reply: Some(v1::Reply {
            code: failure.code,
            enhanced: failure.enhanced.clone(),
            text: hide_links(&failure.text),
            remote: failure.remote.clone(),
            origin: v1::reply::Origin::Host.into(),
            ..Default::default()
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_types::ShardId;

    #[test]
    fn only_trace_fields_with_an_id_and_a_hash_make_a_claim() {
        let id = MessageId::new(ShardId::new(2).expect("in range"), 5, [9; 9]);
        let claims_of = |header: String| {
            claims(
                &Report { feedback_type: "abuse".into(), returned_header: header.into_bytes(), ..Report::default() },
                field::NAME,
            )
        };
        let hash = "ab".repeat(16);
        let trace = format!("relay-trace: v=1;\r\n\tid={id};\r\n\trec={hash}\r\n {hash}; s=x\r\n");
        let found = claims_of(trace.clone());
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].id[..], id.as_bytes()[..]);
        assert_eq!(found[0].record_hash[..], [0xab; 32]);
        assert_eq!(claims_of(trace.repeat(50)).len(), MAX_TRACE_FIELDS);
        assert!(claims_of(trace.replace("rec=", "rec=0")).is_empty());
        assert!(claims_of(format!("Message-ID: <{id}@relay.example>\r\n")).is_empty());
    }
}
