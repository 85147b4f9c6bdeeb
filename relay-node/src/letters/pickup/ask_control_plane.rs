//! One request of a browser, as a step in the control plane.
use super::{
    Link, Pickups,
    link::{new_code, new_secret},
};
use bytes::Bytes;
use sealane_client::PickupError;
use sealane_policy::PolicySnapshot;
use sealane_runtime::{
    panics::{Scope, contain},
    world,
};
use sealane_wire::{
    PICKUP_CODE_VALIDITY_MS,
    v1::{self, PickupAction, PickupKind, PickupState, PickupVerdict, pickup_op::Step},
};
use sealane_wording::Code;
use std::{num::NonZeroU64, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};
use tracing::{Instrument, debug_span};

/// The maximum number of concurrent visits. Each takes at least [`MIN_VISIT_DURATION`], so a relay
/// passes at most 320 a second to the control plane, however many requests it gets.
pub(super) const MAX_CONCURRENT_VISITS: usize = 16;
const MIN_VISIT_DURATION: Duration = Duration::from_millis(50);
/// How long a request waits for its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

/// What a visitor asks for.
pub(crate) enum Action {
    /// To see the page, with the session token from its cookie, which may be empty.
    Look(Bytes),
    SendCode,
    /// This and the next two have the code that the visitor entered.
    Open(String),
    Accept(String),
    Refuse(String),
    /// To send an answer, with the session token.
    Reply(Bytes),
}

/// The result of a visit.
#[derive(Debug)]
pub(crate) struct Visit {
    pub(crate) reply: v1::PickupReply,
    /// The size in bytes of the message, if the link is for reading one and it is available.
    pub(crate) size: Option<u64>,
}

impl Pickups {
    /// Carries out what a visitor of `link` asks for.
    ///
    /// # Cancel safety
    /// Once begun, the visit runs to its end. A double click drops the first request, and its code
    /// must still be mailed, or its accepted message retried.
    pub(crate) async fn visit(
        self: &Arc<Self>,
        link: &Link,
        action: Action,
        policy: Arc<PolicySnapshot>,
    ) -> Result<Visit, PickupError> {
        let unavailable = |why: &str| PickupError::Unavailable(why.to_owned());
        let turn = timeout(TURN_TIMEOUT, self.visits.clone().acquire_owned()).await;
        let turn = turn.map_err(|_| unavailable("too many visits"))?;
        let this = self.clone();
        let link = link.clone();
        let visiting = async move {
            let _turn = turn;
            let work = contain(Scope::Connection, Box::pin(this.act(&link, action, &policy)));
            tokio::join!(work, sleep(MIN_VISIT_DURATION)).0
        };
        match self.context.tasks.spawn(visiting.instrument(debug_span!("pickup.visit"))).await {
            Ok(Ok(visit)) => visit,
            _ => Err(unavailable("the visit failed")),
        }
    }

    async fn act(&self, link: &Link, action: Action, policy: &PolicySnapshot) -> Result<Visit, PickupError> {
        let (session, change) = match action {
            Action::Look(session) => (session, None),
            Action::Reply(session) => (session, Some((PickupAction::Reply, String::new()))),
            Action::SendCode => (Bytes::new(), Some((PickupAction::SendCode, new_code()))),
            Action::Open(code) => (Bytes::new(), Some((PickupAction::Open, code))),
            Action::Accept(code) => (Bytes::new(), Some((PickupAction::Accept, code))),
            Action::Refuse(code) => (Bytes::new(), Some((PickupAction::Refuse, code))),
        };
        let subject = link.subject;
        let mut reply = self.step(link, PickupAction::Look, String::new(), session.clone()).await?;
        let is_kept = reply.letter.as_deref().is_some_and(v1::Letter::is_readable);
        let is_open = is_kept || matches!(reply.state(), PickupState::Waiting | PickupState::Opened);
        let mut size = None;
        // A message that an administrator has removed or held must not count as opened.
        if is_kept || (is_open && subject.kind == PickupKind::Message) {
            match self.client.size(subject.id, subject.recipient).await {
                Err(PickupError::Gone) => return Ok(Visit { reply, size }),
                found => size = Some(found?),
            }
        }
        let Some((action, code)) = change.filter(|_| is_open) else {
            return Ok(Visit { reply, size });
        };
        let session = if action == PickupAction::Reply { session } else { new_secret() };
        reply = self.step(link, action, code, session).await?;
        let state = reply.state();
        let verdict = reply.verdict();
        if action == PickupAction::SendCode && verdict == PickupVerdict::Granted {
            let mailing = self.mail_code(link, &reply, policy).await;
            mailing.map_err(|e| PickupError::Unavailable(format!("{e:#}")))?;
        }
        if verdict == PickupVerdict::Granted {
            tracing::info!(message_id = %subject.id, recipient = subject.recipient, ?action, ?state, "pick-up");
        } else {
            tracing::debug!(
                message_id = %subject.id,
                recipient = subject.recipient,
                ?action,
                ?verdict,
                "pick-up refused"
            );
        }
        Ok(Visit { reply, size })
    }

    async fn step(
        &self,
        link: &Link,
        action: PickupAction,
        code: String,
        session: Bytes,
    ) -> Result<v1::PickupReply, PickupError> {
        let op = link.subject.op(Step::Visit(v1::PickupVisit {
            secret: link.secret.clone(),
            action: action.into(),
            request: rand::random::<NonZeroU64>().get(),
            code,
            session,
            tracks_code: action == PickupAction::SendCode,
            is_reply: action == PickupAction::Reply,
        }));
        self.client.advance(&op).await
    }

    async fn mail_code(&self, link: &Link, reply: &v1::PickupReply, policy: &PolicySnapshot) -> anyhow::Result<()> {
        let registration = reply.registration.clone().unwrap_or_default();
        let valid_until_ms = registration.deadline_ms.min(world::now_ms() + PICKUP_CODE_VALIDITY_MS);
        let (sender, style) = super::sender_of(&registration, policy);
        let code = Code { sender, code: &reply.code, valid_until: valid_until_ms / 1000 };
        let mail = code.compose(style);
        // With the null sender there is no bounce, which would show the code to the message's sender.
        self.mail(v1::LetterMailKind::Code, link.subject, &registration, "", mail).await
    }
}
