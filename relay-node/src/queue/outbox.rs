//! The one way into the queue for the mail that a relay writes itself: letters, reports and answers.
//!
//! Such mail passes no checks, but it is planned like a bounce, so that aliases, directories and Flow rules apply.
use anyhow::Context;
use bytes::Bytes;
use sealane_client::{Submission, SubmitClient, SubmitError, UploadError};
use sealane_policy::{Addressed, PolicySnapshot};
use sealane_runtime::{blocking, world};
use sealane_types::{MessageId, TraceContext};
use sealane_wire::{BodyCheck, Origin, v1};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};

const SUBMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A message that this relay has written.
#[derive(Debug)]
pub(crate) struct OwnMail {
    pub(crate) id: MessageId,
    pub(crate) origin: Origin,
    /// What the message is about, for its entry record.
    pub(crate) rule: String,
    /// The Message-ID by which a search finds it, or an empty string.
    pub(crate) message_id: String,
    /// The envelope, without its body type, its priority and its plan.
    pub(crate) envelope: v1::Envelope,
    pub(crate) addressed: Addressed,
    pub(crate) content: Bytes,
}

/// Why a message is not known to be queued.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PostError {
    #[error(transparent)]
    Upload(#[from] UploadError),
    #[error(transparent)]
    Submit(#[from] SubmitError),
}

/// What a relay needs to write and to queue its own mail.
#[derive(Debug, Clone)]
pub(crate) struct Outbox {
    /// The name of this relay in the cluster.
    pub(crate) relay: String,
    pub(crate) hostname: String,
    pub(crate) submit: SubmitClient,
    pub(crate) policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
}

impl Outbox {
    pub(crate) fn current_policy(&self) -> anyhow::Result<Arc<PolicySnapshot>> {
        self.policy.borrow().clone().context("there is no policy yet")
    }

    /// Returns an id in a shard that takes mail.
    pub(crate) fn new_id(&self) -> anyhow::Result<MessageId> {
        Ok(self.submit.new_id(self.submit.choose_shard().context("no shard has a leader")?))
    }

    /// Plans `mail` under `policy`, and returns once it is durable.
    pub(crate) async fn post(&self, mail: OwnMail, policy: &PolicySnapshot) -> Result<(), PostError> {
        let OwnMail { id, origin, rule, message_id, mut envelope, addressed, content } = mail;
        envelope.set_body_type(v1::BodyType::BodyType7bit);
        if origin.is_bulk() {
            envelope.priority = Origin::BULK_PRIORITY.into();
        }
        policy.plan_own_mail(&mut envelope, addressed);
        let deadline = Instant::now() + SUBMIT_TIMEOUT;
        let submission = Submission {
            id,
            envelope,
            entry: v1::EntryRecord { message_id, ..origin.entry(rule, self.relay.clone(), world::now_ms()) },
            trace: TraceContext::default(),
            size: content.len() as u64,
            check: blocking::if_large(content.len(), || BodyCheck::of(&content)),
            content: self.submit.upload(id, content, deadline).await?,
            lease: false,
        };
        // It has no idempotency key, so the queue cannot answer with another message.
        let _durable = self.submit.submit(submission, deadline).await?;
        Ok(())
    }
}
