//! Defers the mail of a submitter that has as much waiting in the queue as its `quota` allows.
use super::check::{Check, Context};
use crate::{accept::Refused, metrics::Refusal};

#[derive(Debug, Default)]
pub(super) struct SubmitterQuota;

impl Check for SubmitterQuota {
    async fn mail(&mut self, cx: Context<'_>) -> Result<(), Refused> {
        let Some(name) = cx.envelope.client.submitter.as_deref() else {
            return Ok(());
        };
        let Some(quota) = cx.envelope.policy.submitters().quota(name) else {
            return Ok(());
        };
        if cx.acceptor.quotas.usage(name, quota).await.is_reached() {
            let text = format!("Quota of waiting mail reached ({quota}), try again later");
            return Err(Refused::new(Refusal::Quota, 452, (4, 7, 1), &text));
        }
        Ok(())
    }
}
