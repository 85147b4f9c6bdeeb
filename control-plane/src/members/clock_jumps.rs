//! The driver of the guard against clock jumps in [`sealane_runtime::clock`]. It saves the guard's
//! state, reports a jump, and accepts the new time once that has lasted long enough.
use super::{peer_check::CLOCK_SAMPLE_LIFETIME, proposer::Proposer};
use crate::metrics::Metrics;
use anyhow::Context;
use prost::Message;
use sealane_evidence::statement::date;
use sealane_runtime::{blocking, clock::Clock};
use sealane_store::{Store, StoreError};
use sealane_types::GroupId;
use sealane_wire::v1::{self, command::Op};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;
use tonic::Status;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often the time is saved, in milliseconds, so that an idle period is not taken for downtime.
const SAVE_INTERVAL_MS: u64 = 60_000;

/// Returns the node's clock, which continues from the state on its volume.
pub(crate) fn resume(store: &Store) -> anyhow::Result<Clock> {
    let saved = store.clock()?.map(v1::ClockState::decode).transpose();
    let saved = saved.context("the volume's record of the time")?;
    Ok(Clock::guarded(CLOCK_SAMPLE_LIFETIME, saved.as_ref()))
}

/// Makes a joining node share the doubt of the `member` that admitted it. It would otherwise believe
/// its own clock, and the others would follow it.
pub(super) fn inherit(store: &Store, member: Option<v1::ClockState>) -> Result<(), StoreError> {
    let in_doubt = member.filter(|state| state.unconfirmed.is_some());
    in_doubt.map_or(Ok(()), |state| store.set_clock(&state.encode_to_vec()))
}

/// Audits a jump, and then follows it. The audit needs a quorum, so a node that is cut off accepts
/// no time on its own.
pub(crate) async fn accept(proposer: &Proposer, jump: v1::ClockJump, actor: String) -> Result<(), Status> {
    let from = date(jump.from_ms);
    let to = date(jump.to_ms);
    let op = Op::Audit(v1::AuditOp {
        actor,
        action: "clock.confirm".to_owned(),
        detail: format!("node {}: from {from} to {to}", proposer.groups.node_id()),
    });
    proposer.propose(GroupId::META, op).await?;
    proposer.groups.clock().accept(jump.to_ms);
    Ok(())
}

/// The task that watches a node's clock.
pub(crate) struct ClockWatch {
    pub(crate) proposer: Proposer,
    pub(crate) store: Arc<Store>,
    pub(crate) metrics: Arc<Metrics>,
    /// How long a new time must last before it is accepted without an administrator.
    pub(crate) accept_after: Duration,
}

impl ClockWatch {
    pub(crate) async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(self.watch()).await;
        self.save(&self.proposer.groups.clock().state());
    }

    async fn watch(&self) {
        let groups = &self.proposer.groups;
        let mut saved = v1::ClockState::default();
        loop {
            let state = groups.clock().state();
            let jump = state.unconfirmed;
            self.metrics.clock_unconfirmed(jump.is_some());
            let has_changed = jump.is_some() != saved.unconfirmed.is_some();
            if has_changed {
                self.log(&state);
            }
            let is_due = state.now_ms.abs_diff(saved.now_ms) >= SAVE_INTERVAL_MS;
            if has_changed || is_due || state.gaps != saved.gaps {
                self.save(&state);
                saved = state;
            }
            if let Some((jump, lasted)) = jump.zip(groups.clock().unconfirmed_for())
                && lasted >= self.accept_after
                && let Err(e) = accept(&self.proposer, jump, "control-plane".to_owned()).await
            {
                tracing::debug!(error = %e, "the new time is not accepted yet, will retry");
            }
            groups.metronome().sleep(POLL_INTERVAL).await;
        }
    }

    fn log(&self, state: &v1::ClockState) {
        match state.unconfirmed {
            Some(jump) => tracing::warn!(
                from = date(jump.from_ms),
                to = date(jump.to_ms),
                accept_after = ?self.accept_after,
                "the clock has jumped, or this node was down for long: it goes by its old time for now. \
                 Correct the clock or, if it is right, run: sealane cluster confirm-time"
            ),
            None => tracing::info!(now = date(state.now_ms), "the clock is followed again"),
        }
    }

    fn save(&self, state: &v1::ClockState) {
        if let Err(e) = blocking::in_place(|| self.store.set_clock(&state.encode_to_vec())) {
            tracing::warn!(error = %e, "could not store the time");
        }
    }
}
