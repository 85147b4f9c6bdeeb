//! The end of a transaction: the final checks, the submission, and the record of the result.
use super::{SCOPE, Transaction, author, contained, subject};
use crate::{
    accept::{
        IdempotencyKey, Refused,
        accounting::{self, Finished},
        body::Body,
        checks::{Checks, Context, Message},
        submit::Submitted,
    },
    metrics::Refusal,
};
use bytes::Bytes;
use sealane_runtime::panics::contain;
use sealane_smtp::server::BodyOutcome;
use std::{mem, pin::pin};
use tokio::time::Instant;
use tracing::Instrument;

impl Transaction {
    /// Runs the final checks and submits the message: it is durable, refused, or its fate is
    /// unknown.
    pub(crate) async fn finish(mut self) -> BodyOutcome {
        let started = Instant::now();
        if self.phase.body().is_some_and(|body| body.summary().needs_line_end()) {
            Box::pin(self.write(Bytes::from_static(b"\r\n"), None)).await;
        }
        let refusal = self.phase.refusal();
        let Some(mut body) = mem::take(&mut self.phase).into_body() else {
            return refusal.map_or_else(Self::lost, |refused| self.refuse_without_body(refused));
        };
        let key = self
            .deduplication
            .take()
            .and_then(|deduplication| deduplication.finish(!body.summary().fields.message_id().is_empty()));
        let result = match refusal {
            Some(refused) => Err(refused),
            None => {
                let span = self.span.clone();
                self.submit(&mut body, key.clone()).instrument(span).await
            }
        };
        let result = match (result, &key) {
            (Err(refused), Some(key)) => Box::pin(self.recall(&mut body, key, refused)).await,
            (result, _) => result,
        };
        // A deferred message comes again, and must count once.
        let is_final = match &result {
            Ok(submitted) => matches!(submitted, Submitted::Durable(_)),
            Err(refused) => refused.reply.code >= 500,
        };
        if let Some(counts) = self.dmarc_counts.take().filter(|_| is_final) {
            self.acceptor.inspector.dmarc_counter.add(*counts);
        }
        let finished = Finished {
            id: match &result {
                Ok(Submitted::Repeated(first)) => first.id(),
                _ => body.id(),
            },
            size: body.size(),
            message_id_field: body.message_id_field(),
            elapsed: started.elapsed(),
            result,
        };
        accounting::link(&self.span, &self.envelope.client, body.summary());
        accounting::record(&self.acceptor, &self.span, &self.envelope, &finished);
        match finished.result {
            Ok(Submitted::Durable(durable) | Submitted::Repeated(durable)) => BodyOutcome::Durable(durable),
            Ok(Submitted::Unknown) => BodyOutcome::Unknown,
            Err(refused) => {
                self.note_refusal(Some(body.summary()), &refused.reply, refused.why);
                BodyOutcome::Reply(refused.reply)
            }
        }
    }

    /// Records a refusal that came while a stage in front still buffered the content.
    fn refuse_without_body(self, Refused { reply, why }: Refused) -> BodyOutcome {
        self.note_refusal(None, &reply, why);
        self.abort(why);
        BodyOutcome::Reply(reply)
    }

    async fn submit(&mut self, body: &mut Body, key: Option<IdempotencyKey>) -> Result<Submitted, Refused> {
        let staged = body.take_staged();
        let mut message = Message {
            summary: body.summary(),
            prefix: body.prefix(),
            streamed_size: body.size(),
            staged,
            envelope: self.envelope.to_record(body.summary()),
            entry: self.envelope.entry(&self.acceptor.relay),
            results: Default::default(),
        };
        let cx = Context::new(&self.acceptor, &self.envelope);
        let checked = contained(pin!(self.checks.finish(cx, &mut message))).await;
        self.refusing_rule = mem::take(&mut message.results.refusing_rule);
        self.dmarc_counts = message.results.dmarc_counts.take();
        checked?;
        if let Some(late) = &self.late {
            late.add_rejected(&mut message.envelope)?;
        }
        message.entry.subject = subject(message.summary);
        message.entry.author = author(message.summary);
        message.entry.labels = message.summary.labels(message.entry.labels.take());
        let Message { staged, envelope, entry, .. } = message;
        // Drop the checks, so that their memory is returned to the budget before we wait for the
        // queue.
        self.checks = Checks::default();
        let submitted = contain(SCOPE, pin!(body.submit(staged, envelope, entry, key))).await;
        submitted.unwrap_or(Ok(Submitted::Unknown))
    }

    /// Returns the first answer in place of a refusal, if the message was accepted before.
    async fn recall(&mut self, body: &mut Body, key: &IdempotencyKey, refused: Refused) -> Result<Submitted, Refused> {
        // The queue has just been asked.
        if matches!(refused.why, Refusal::Queue | Refusal::KeyConflict) {
            return Err(refused);
        }
        // Return the memory to the budget before we wait.
        self.checks = Checks::default();
        body.discard();
        let recalled = self.acceptor.queue.recall(key, &refused.reply).await;
        recalled.unwrap_or(Err(refused)).map(Submitted::Repeated)
    }
}
