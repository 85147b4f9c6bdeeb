//! Follows the current policy (INV-20).
//!
//! The policy comes through a stream from one node, because it may be large. That node may be cut off
//! from the others, and then has no change to send. So the relay also polls all nodes for their
//! revision, and moves its stream to a node that is ahead.
mod survey;

use crate::{
    any_node::AnyNode,
    backoff::Backoff,
    members::{Members, NodeChannel},
};
use futures_util::future::join_all;
use sealane_mutants::mutant;
use sealane_policy::{MAX_RESPONSE_BYTES, PolicyAssembler, PolicySnapshot};
use sealane_runtime::blocking;
use sealane_wire::v1::{self, policy_client::PolicyClient};
use std::{sync::Arc, time::Duration};
use survey::Survey;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::Code;

/// Timeout for a node's first response, after which the next node is tried.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between two polls of all nodes.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout for a node's reply to a poll.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a stream may be silent while the relay has a reason to leave its node. It doubles until a
/// whole policy has arrived, so that one arrives over a slow link too.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// A watcher of the policy. If its stream is lost, it logs that and keeps the last policy.
#[derive(Debug)]
pub struct PolicyWatch {
    /// The policy in force. It is `None` until an operator has applied a policy. Before that, nodes
    /// send the empty revision 0, which is ignored: using it would reject all mail permanently (550)
    /// while the cluster is being set up.
    pub policy: watch::Receiver<Option<Arc<PolicySnapshot>>>,
    /// Whether the relay has failed for 15 seconds to fetch a revision that a node with a majority has.
    pub is_outdated: watch::Receiver<bool>,
}

impl PolicyWatch {
    /// Follows the policy until `stop` is cancelled, and tells `members` which nodes lag.
    pub fn start(name: &str, members: Members, tasks: &TaskTracker, stop: CancellationToken) -> Self {
        let follower = Follower {
            name: name.to_owned(),
            members,
            policy: watch::Sender::default(),
            is_outdated: watch::Sender::default(),
            survey: watch::Sender::default(),
        };
        let watch = Self { policy: follower.policy.subscribe(), is_outdated: follower.is_outdated.subscribe() };
        tasks.spawn(async move { stop.run_until_cancelled(follower.run()).await });
        watch
    }
}

struct Follower {
    name: String,
    members: Members,
    policy: watch::Sender<Option<Arc<PolicySnapshot>>>,
    is_outdated: watch::Sender<bool>,
    survey: watch::Sender<Survey>,
}

impl Follower {
    async fn run(self) {
        loop {
            let generation = self.members.generation();
            tokio::select! {
                biased;
                () = self.members.until_after(generation) => self.update(|survey| *survey = Survey::default()),
                () = self.poll(generation) => {}
                () = Box::pin(self.follow(generation)) => {}
            }
        }
    }

    /// Changes the survey, and publishes what follows from it.
    fn update(&self, change: impl FnOnce(&mut Survey)) {
        self.survey.send_modify(change);
        let survey = self.survey.borrow();
        self.members.set_lagging(survey.lagging());
        let now = survey.is_outdated();
        if self.is_outdated.send_if_modified(|was| std::mem::replace(was, now) != now) {
            if now {
                tracing::warn!("policy outdated: a newer revision cannot be fetched, so this relay handles no mail");
            } else {
                tracing::info!("mail is no longer deferred for an outdated policy");
            }
        }
    }

    /// Returns the revision in force, or 0 if it is that of another incarnation. Their revisions do not
    /// compare: a survivor may have lacked the last.
    fn revision(&self, generation: u16) -> u64 {
        let policy = self.policy.borrow();
        policy.as_ref().filter(|policy| policy.generation() == generation).map_or(0, |policy| policy.revision())
    }

    /// Polls all nodes, without end.
    async fn poll(&self, generation: u16) {
        let nodes = &AnyNode::new(self.members.clone());
        let mut backoff = Backoff::connect();
        loop {
            let addresses = self.members.addresses();
            let calls = addresses.iter().map(|address| async move {
                let holds = self.survey.borrow().holds_for(address);
                let reply = self.confirm(PolicyClient::new(nodes.line(address).ok()?), generation, holds).await?;
                Some((address.clone(), reply))
            });
            let replies = join_all(calls).await.into_iter().flatten().collect();
            self.update(|survey| survey.record(replies, Instant::now()));
            let pause = if self.survey.borrow().is_informed() { POLL_INTERVAL } else { backoff.pause() };
            sleep(pause).await;
        }
    }

    /// Keeps a stream open to one node, without end.
    async fn follow(&self, generation: u16) {
        // The first node that answers may have a password that was removed long ago.
        let _ = self.survey.subscribe().wait_for(Survey::is_informed).await;
        let mut attempt = Attempt { address: String::new(), backoff: Backoff::connect(), stall_timeout: STALL_TIMEOUT };
        loop {
            attempt.address = self.survey.borrow().source_after(&attempt.address, &self.members.addresses());
            let ended = self.watch_one(&mut attempt, generation).await;
            let address = &attempt.address;
            match ended {
                Ok(()) => tracing::info!(%address, "policy stream ended; the last policy stays in force"),
                Err(e) => tracing::info!(%address, error = %e, "no policy stream; the last policy stays in force"),
            }
            sleep(attempt.backoff.pause()).await;
        }
    }

    async fn watch_one(&self, attempt: &mut Attempt, generation: u16) -> anyhow::Result<()> {
        let Attempt { address, backoff, stall_timeout } = attempt;
        // Older nodes send the whole policy set in one message, so allow a large one.
        let mut client = PolicyClient::new(self.members.dial(address)?).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let request = v1::PolicyWatchRequest { watcher: self.name.clone(), pieces: true, webhooks: true };
        let mut sets = timeout(FIRST_RESPONSE_TIMEOUT, client.watch(request)).await??.into_inner();
        let mut next = timeout(FIRST_RESPONSE_TIMEOUT, sets.message()).await??;
        let mut pieces = PolicyAssembler::default();
        while let Some(piece) = next {
            backoff.reset();
            if let Some(set) = pieces.add(piece) {
                *stall_timeout = STALL_TIMEOUT;
                self.adopt(set, address, generation);
                self.confirm(client.clone(), generation, None).await;
            }
            next = tokio::select! {
                biased;
                piece = sets.message() => piece?,
                () = self.until_stalled(address, *stall_timeout), if !mutant!(FollowsStaleNode) => {
                    *stall_timeout = stall_timeout.saturating_mul(2);
                    anyhow::bail!("the node lacks a majority, or does not send the latest revision");
                }
            };
        }
        Ok(())
    }

    /// Completes `limit` after the relay has got a reason to leave the node, if it still has one then.
    async fn until_stalled(&self, address: &str, limit: Duration) {
        loop {
            let _ = self.survey.subscribe().wait_for(|survey| survey.should_leave(address)).await;
            sleep(limit).await;
            if self.survey.borrow().should_leave(address) {
                return;
            }
        }
    }

    /// Puts `set` in force, unless it is an old one from a lagging node, or cannot be parsed.
    fn adopt(&self, set: v1::PolicySet, address: &str, generation: u16) {
        let revision = set.revision;
        let known = self.revision(generation);
        if revision > known {
            match blocking::in_place(|| PolicySnapshot::new(revision, set.documents)) {
                Ok(snapshot) => {
                    tracing::info!(revision, "policy in force");
                    self.policy.send_replace(Some(Arc::new(snapshot.in_generation(generation))));
                }
                Err(e) => tracing::error!(revision, error = %e, "policy not understood; the last one stays"),
            }
        } else if known == 0 {
            tracing::info!(%address, "nobody applied a policy yet: not ready, no mail is taken");
        }
        self.update(|survey| survey.note_fetched(revision));
    }

    /// Tells a node which revision is in force here, and returns its reply.
    async fn confirm(
        &self,
        mut client: PolicyClient<NodeChannel>,
        generation: u16,
        holds: Option<v1::HeldDestinations>,
    ) -> Option<v1::PolicyConfirmed> {
        let request = v1::PolicyConfirmation { watcher: self.name.clone(), revision: self.revision(generation), holds };
        match timeout(POLL_TIMEOUT, Box::pin(client.confirm(request))).await.ok()? {
            Ok(reply) => Some(reply.into_inner()),
            // An older node lacks the call, or has no access rule for it.
            Err(status) if matches!(status.code(), Code::Unimplemented | Code::PermissionDenied) => {
                Some(v1::PolicyConfirmed::default())
            }
            Err(_) => None,
        }
    }
}

/// The node of the current stream, and the delays that grow from one stream to the next.
struct Attempt {
    address: String,
    backoff: Backoff,
    stall_timeout: Duration,
}
