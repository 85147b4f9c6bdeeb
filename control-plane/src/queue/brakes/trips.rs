//! The task that stores the trips which this node finds in its shards, and tells of them by an event and by metrics.
use crate::{
    members::proposer::Proposer,
    metrics::Metrics,
    policy_view::PolicyView,
    queue::dispatch::{BrakedMail, Dispatch},
};
use bytes::Bytes;
use sealane_state_machine::{history::reported, queries};
use sealane_types::{GroupId, MessageId};
use sealane_wire::v1::{self, brake_op::Change, command::Op, event::Kind};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// The interval between two rounds. Meanwhile the mail that is past a limit is held already.
const INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct Trips {
    pub(crate) proposer: Proposer,
    pub(crate) policy: PolicyView,
    pub(crate) dispatch: Dispatch,
    pub(crate) metrics: Arc<Metrics>,
}

impl Trips {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut rounds = self.proposer.groups.metronome().interval(INTERVAL);
        let following = async {
            loop {
                rounds.tick().await;
                if let Err(error) = Box::pin(self.round()).await {
                    tracing::debug!(error = error.message(), "a brake is not recorded yet");
                }
            }
        };
        stop.run_until_cancelled(following).await;
    }

    async fn round(&self) -> Result<(), Status> {
        let brakes = self.dispatch.brakes();
        let held = self.dispatch.braked_mail();
        self.metrics.findings.set_brakes(brakes.tripped().count(), held.values().map(|mail| mail.messages).sum());
        for (login, mail) in held.into_iter().filter(|(login, _)| brakes.of(login).is_none()) {
            self.trip(login, mail).await?;
        }
        for (_, record) in brakes.tripped() {
            if let Some(Ok(id)) = record.trip.as_ref().map(|trip| MessageId::from_slice(&trip.id)) {
                self.record_event(id).await?;
            }
        }
        Ok(())
    }

    async fn trip(&self, login: v1::SenderLogin, mail: BrakedMail) -> Result<(), Status> {
        let limit = self.policy.current().parsed.submitters().brake(&login.submitter);
        let trip = v1::BrakeTrip { id: Bytes::copy_from_slice(mail.first.as_bytes()), since_ms: mail.since_ms, limit };
        let name = login.to_string();
        let op = Op::Brake(Box::new(v1::BrakeOp { login: Some(login), change: Some(Change::Trip(trip)) }));
        if self.proposer.ask::<v1::Counted>(GroupId::META, op).await?.effective > 0 {
            tracing::warn!(login = name, message_id = %mail.first, "a brake has tripped: the mail of this login is held");
        }
        Ok(())
    }

    /// Records the event of the message that has tripped a brake, if this node leads its shard and that has none yet.
    async fn record_event(&self, id: MessageId) -> Result<(), Status> {
        let groups = &self.proposer.groups;
        let Some(shard) = groups.group(id.shard().group()).filter(|shard| shard.leading().is_some()) else {
            return Ok(());
        };
        if !shard.read(|tables| reported::is_new(tables, Kind::Braked, id, groups.clock().wall_ms()))? {
            return Ok(());
        }
        let Some(message) = shard.read(|tables| queries::message(tables, id))? else { return Ok(()) };
        let entry = message.record.entry.unwrap_or_default();
        let reason = entry.login().unwrap_or_default().to_string();
        let mail = v1::EventMail {
            submitter: entry.submitter,
            sender: message.record.envelope.unwrap_or_default().reverse_path,
            message_id: entry.message_id,
            accepted_at_ms: entry.accepted_at_ms,
            ..Default::default()
        };
        let id = Bytes::copy_from_slice(id.as_bytes());
        let event = v1::Event { kind: Kind::Braked.into(), id, mail: Some(mail), reason, ..Default::default() };
        let op = Op::RecordEvent(v1::RecordEventOp { event: Some(event) });
        self.proposer.propose(shard.id(), op).await.map(drop)
    }
}
