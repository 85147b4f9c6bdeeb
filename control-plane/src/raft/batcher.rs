//! The proposal batcher of one group. While one batch is being replicated to a majority, the next
//! one is collected.
//!
//! The cost of a batch (an append, its syncs, a frame to each peer, an apply) hardly depends on its
//! number of proposals. A proposal does not wait if no batch is in flight, so an idle group has no
//! added latency.
//!
//! The clients that a batch answers usually propose again a moment later. If the next batch left at
//! once it would miss them, giving twice as many batches of half the size. So after a crowded batch
//! the batcher pauses for as long as that batch took. It also pauses after small batches between
//! crowded ones.
//!
//! No client waits for delivery results. While new mail keeps arriving, they therefore leave with the
//! next message, instead of causing a batch for which that message would have to wait.
use super::types::{Proposal, TypeConfig};
use openraft::type_config::alias::WriteResponderOf;
use std::{future::Future, time::Duration};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};

/// How long the next batch waits for the previous one to commit. A slow follower or a lost quorum
/// thus delays batches, but never blocks them.
pub(super) const BATCH_TIMEOUT: Duration = Duration::from_millis(50);
/// Maximum number of proposals that are queued or batched. Further proposers wait.
const MAX_QUEUED_PROPOSALS: usize = 1024;
/// Number of proposals with a body from which a batch counts as crowded. Others do not count here,
/// because a lone client's message shares its batch with the result of the one before.
const CROWDED_BODIES: usize = 2;
/// Number of proposals of any kind from which a batch counts as crowded, as when a backlog is delivered.
const CROWDED_BATCH: usize = 6;
/// Average body size in bytes from which the bodies dominate a batch's cost, so that pausing gains
/// nothing.
const LARGE: usize = 256 << 10;
/// How long after a crowded batch the batcher keeps pausing between batches.
const CROWDED_WINDOW: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_millis(15);
/// If two batches with mail began within this time, a third is expected for as long again.
const MAIL_INTERVAL: Duration = Duration::from_millis(100);

/// Whether a proposal is worth a batch of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Urgency {
    /// It starts a batch as soon as possible.
    Immediate,
    /// It waits for new mail if that is expected, for at most [`MAIL_INTERVAL`].
    Deferrable,
}

pub(super) type Responder = WriteResponderOf<TypeConfig>;

struct Waiting {
    proposal: Proposal,
    urgency: Urgency,
    responder: Responder,
    /// Closed when the proposal is committed, refused or abandoned by its proposer.
    settled: oneshot::Receiver<()>,
}

/// A guard that a proposer holds until its proposal is committed. Dropping it lets the next batch
/// go.
#[derive(Debug)]
pub(super) struct InFlight(#[allow(dead_code, reason = "its drop is the signal")] oneshot::Sender<()>);

/// A handle to the proposal batcher of one group.
#[derive(Clone)]
pub(super) struct ProposalBatcher(mpsc::Sender<Waiting>);

impl std::fmt::Debug for ProposalBatcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ProposalBatcher")
    }
}

impl ProposalBatcher {
    /// Spawns the batcher. `propose` appends one proposal to the log of the group's current Raft
    /// instance, and `timeout` limits how long a batch waits for the previous one.
    pub(super) fn new<F>(timeout: Duration, propose: impl Fn(Proposal, Responder) -> F + Send + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (tx, rx) = mpsc::channel(MAX_QUEUED_PROPOSALS);
        tokio::spawn(run(rx, timeout, propose));
        Self(tx)
    }

    /// Queues a proposal. Returns `None` if the group has stopped.
    pub(super) async fn enter(&self, proposal: Proposal, urgency: Urgency, responder: Responder) -> Option<InFlight> {
        let (under_way, settled) = oneshot::channel();
        let waiting = Waiting { proposal, urgency, responder, settled };
        self.0.send(waiting).await.ok()?;
        Some(InFlight(under_way))
    }
}

async fn run<F: Future<Output = ()>>(
    mut gathered: mpsc::Receiver<Waiting>,
    timeout: Duration,
    propose: impl Fn(Proposal, Responder) -> F,
) {
    let mut batch = Vec::new();
    let mut crowded_until = Instant::now();
    let mut last_mail = None;
    let mut mail_expected_until = Instant::now();
    while gathered.recv_many(&mut batch, MAX_QUEUED_PROPOSALS).await > 0 {
        gather_until_urgent(&mut gathered, &mut batch, mail_expected_until).await;
        let began = Instant::now();
        if batch.iter().any(|w| !w.proposal.body.is_empty())
            && let Some(previous) = last_mail.replace(began)
            && began < previous + MAIL_INTERVAL
        {
            mail_expected_until = began + MAIL_INTERVAL;
        }
        if is_crowded(&batch) {
            crowded_until = began + CROWDED_WINDOW;
        }
        let mut last = None;
        for w in batch.drain(..) {
            propose(w.proposal, w.responder).await;
            last = Some(w.settled);
        }
        if let Some(settled) = last {
            let _ = tokio::time::timeout(timeout, settled).await;
        }
        if began < crowded_until {
            tokio::time::sleep(began.elapsed().min(MAX_PAUSE)).await;
        }
    }
}

/// Adds proposals to `batch` until one of them is urgent, the batch is full, or it is `deadline`.
async fn gather_until_urgent(gathered: &mut mpsc::Receiver<Waiting>, batch: &mut Vec<Waiting>, deadline: Instant) {
    while batch.iter().all(|w| w.urgency == Urgency::Deferrable) && Instant::now() < deadline {
        let room = MAX_QUEUED_PROPOSALS - batch.len();
        let added = tokio::time::timeout_at(deadline, gathered.recv_many(batch, room)).await;
        if added.unwrap_or(0) == 0 {
            return;
        }
    }
}

fn is_crowded(batch: &[Waiting]) -> bool {
    let bytes: usize = batch.iter().map(|w| w.proposal.body.len()).sum();
    let bodies = batch.iter().filter(|w| !w.proposal.body.is_empty()).count();
    (bodies >= CROWDED_BODIES || batch.len() >= CROWDED_BATCH) && bytes < bodies.max(1) * LARGE
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use std::sync::{Arc, Mutex};

    type Written = Arc<Mutex<Vec<Bytes>>>;

    fn batcher(timeout: Duration) -> (ProposalBatcher, Written) {
        let written = Written::default();
        let log = written.clone();
        let batcher = ProposalBatcher::new(timeout, move |proposal, _| {
            log.lock().expect("not poisoned").push(proposal.header);
            std::future::ready(())
        });
        (batcher, written)
    }

    async fn enter(batcher: &ProposalBatcher, header: &'static str) -> InFlight {
        enter_with(batcher, header, 0, Urgency::Immediate).await
    }

    async fn enter_with(batcher: &ProposalBatcher, header: &'static str, bytes: usize, urgency: Urgency) -> InFlight {
        let proposal = Proposal { header: header.into(), body: vec![0; bytes].into() };
        let (responder, _answer) = Responder::complete_only();
        let under_way = batcher.enter(proposal, urgency, responder).await;
        under_way.expect("the gate is open")
    }

    async fn until(written: &Written, headers: &[&str]) {
        while *written.lock().expect("not poisoned") != headers {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn what_comes_while_a_batch_is_under_way_goes_together_after_it() {
        let (batcher, written) = batcher(Duration::from_secs(3600));
        let first = enter(&batcher, "a").await;
        until(&written, &["a"]).await;
        let _later = [enter(&batcher, "b").await, enter(&batcher, "c").await];
        tokio::task::yield_now().await;
        assert_eq!(*written.lock().expect("not poisoned"), ["a"]);
        drop(first);
        until(&written, &["a", "b", "c"]).await;
    }

    /// Measures the batcher's pause after a batch of `proposals` bodies of `bytes` bytes that
    /// `took` so long to commit.
    async fn rest_after(
        (batcher, written): &(ProposalBatcher, Written),
        proposals: usize,
        bytes: usize,
        took: Duration,
    ) -> Duration {
        written.lock().expect("not poisoned").clear();
        let mut batch = Vec::new();
        for _ in 0..proposals {
            batch.push(enter_with(batcher, "a", bytes, Urgency::Immediate).await);
        }
        tokio::time::sleep(took).await;
        let _next = enter(batcher, "b").await;
        drop(batch);
        let committed = Instant::now();
        while written.lock().expect("not poisoned").len() == proposals {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        committed.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_crowded_batch_of_small_proposals_is_followed_by_a_pause() {
        let ms = Duration::from_millis;
        for (proposals, bytes, took, rest) in [
            (CROWDED_BATCH - 1, 0, ms(8), ms(0)),
            (1, 100, ms(8), ms(0)),
            (CROWDED_BODIES, LARGE - 1, ms(8), ms(8)),
            (CROWDED_BATCH, LARGE, ms(8), ms(0)),
            (CROWDED_BATCH, 0, ms(8), ms(8)),
            (CROWDED_BATCH, 0, ms(500), MAX_PAUSE),
        ] {
            let found = rest_after(&batcher(Duration::from_secs(3600)), proposals, bytes, took).await;
            assert!((rest..=rest + ms(1)).contains(&found), "{found:?} for {rest:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_small_batch_is_followed_by_a_pause_only_soon_after_a_crowded_one() {
        let batcher = batcher(Duration::from_secs(3600));
        let took = Duration::from_millis(8);
        rest_after(&batcher, CROWDED_BATCH, 0, took).await;
        tokio::time::sleep(MAX_PAUSE).await;
        assert!(rest_after(&batcher, 1, 0, took).await >= took);
        tokio::time::sleep(CROWDED_WINDOW).await;
        assert!(rest_after(&batcher, 1, 0, took).await < took);
    }

    #[tokio::test(start_paused = true)]
    async fn results_wait_for_the_next_message_only_while_mail_keeps_arriving() {
        let (batcher, written) = batcher(BATCH_TIMEOUT);
        let mail = (1, Urgency::Immediate);
        let results = (0, Urgency::Deferrable);
        let moment = Duration::from_millis(1);
        for ((bytes, urgency), wait, proposed) in [
            (mail, moment, 1),
            (results, moment, 2),
            (mail, moment, 3),
            (results, moment, 3),
            (mail, moment, 5),
            (results, MAIL_INTERVAL, 6),
            (results, moment, 7),
        ] {
            drop(enter_with(&batcher, "a", bytes, urgency).await);
            tokio::time::sleep(wait).await;
            assert_eq!(written.lock().expect("not poisoned").len(), proposed);
        }
    }

    #[tokio::test]
    async fn a_batch_that_is_never_committed_makes_the_next_one_late_not_stuck() {
        let (batcher, written) = batcher(Duration::from_millis(1));
        let _first = enter(&batcher, "a").await;
        let _second = enter(&batcher, "b").await;
        until(&written, &["a", "b"]).await;
    }
}
