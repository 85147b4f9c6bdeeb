//! Marks the mail that is past the limit of its login's `brake`, so that the queue holds it.
use super::check::{Check, Context, Message, Verdict};
use crate::{accept::Refused, metrics::Refusal};
use sealane_wire::v1;

#[derive(Debug, Default)]
pub(super) struct Brake;

fn limited_login(cx: Context<'_>) -> Option<(v1::SenderLogin, v1::BrakeLimit)> {
    let client = &cx.envelope.client;
    let submitter = client.submitter.as_deref()?;
    let limit = cx.envelope.policy.submitters().brake(submitter)?;
    Some((v1::SenderLogin::new(submitter, client.user_name())?, limit))
}

impl Check for Brake {
    async fn mail(&mut self, cx: Context<'_>) -> Result<(), Refused> {
        match limited_login(cx) {
            Some((login, limit)) if cx.acceptor.brakes.held(&login) >= limit.effective_max_held() => {
                let text = "Too much mail of this login is held for an administrator, try again later";
                Err(Refused::new(Refusal::Quota, 452, (4, 7, 1), text))
            }
            _ => Ok(()),
        }
    }

    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        if let Some((login, limit)) = limited_login(cx) {
            let recipients = u32::try_from(cx.envelope.draft.recipients().len()).unwrap_or(u32::MAX);
            message.entry.over_limit_since_ms = cx.acceptor.brakes.count(login, limit, recipients);
        }
        Ok(Verdict::Accept)
    }
}
