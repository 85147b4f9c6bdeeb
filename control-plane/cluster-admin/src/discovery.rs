//! Finds a client's way to a node whose address it was not given.
//!
//! The client prefers to go through the nodes that it was given, because the address that a node
//! advertises may mean nothing outside the cluster. It dials that address if those nodes are too
//! old to forward, cannot reach the node, or are slow.
use crate::{NODE_KEY, NodeChannel, cluster::is_transient};
use futures_util::{
    StreamExt,
    future::{Either, select},
    stream::FuturesUnordered,
};
use http::HeaderMap;
use sealane_runtime::identity::PERSON_KEY;
use sealane_wire::v1::{self, admin_client::AdminClient};
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::{sync::OnceCell, time::timeout};
use tonic::{Request, Status, metadata::MetadataMap};

/// How long to wait for a forwarded answer before the advertised address is tried as well.
const HEAD_START: Duration = Duration::from_millis(500);

impl NodeChannel {
    /// Returns a channel to node `target`, either through one of the `entries` or on the `direct`
    /// channel. The first call finds out which way works, and later calls keep it.
    pub fn discover(target: u64, entries: Vec<Self>, direct: Self) -> Self {
        let state = Arc::new((OnceCell::new(), entries, direct));
        Self::from_fn(move |request| {
            let state = state.clone();
            // A console may probe only in a person's name. The way that it finds serves everybody.
            let mut caller = HeaderMap::new();
            if let Some(person) = request.headers().get(PERSON_KEY) {
                caller.insert(PERSON_KEY, person.clone());
            }
            async move {
                let (found, entries, direct) = &*state;
                let channel = found.get_or_try_init(|| find(target, entries, direct, &caller));
                channel.await?.send(request).await
            }
        })
    }
}

/// Returns a request for a node's status, with `caller` as its metadata.
fn status_request(caller: &HeaderMap) -> Request<v1::ClusterStatusRequest> {
    let mut request = Request::new(v1::ClusterStatusRequest {});
    *request.metadata_mut() = MetadataMap::from_headers(caller.clone());
    request
}

async fn find(
    target: u64,
    entries: &[NodeChannel],
    direct: &NodeChannel,
    caller: &HeaderMap,
) -> Result<NodeChannel, Status> {
    let mut forwarded = pin!(probe_entries(target, entries, caller));
    let direct = pin!(async {
        let mut client = AdminClient::new(direct.clone());
        match client.cluster_status(status_request(caller)).await {
            Err(status) if is_transient(&status) => Err(status),
            // A refusal also shows that the node answers, and the real call may be allowed.
            _ => Ok(direct.clone()),
        }
    });
    let first = match timeout(HEAD_START, &mut forwarded).await {
        Ok(outcome) => Either::Left((outcome, direct)),
        Err(_) => select(forwarded, direct).await,
    };
    // If both ways fail, a node inside the cluster knows better why.
    match first {
        Either::Left((Ok(channel), _)) | Either::Right((Ok(channel), _)) => Ok(channel),
        Either::Left((Err(theirs), direct)) => direct.await.map_err(|ours| theirs.unwrap_or(ours)),
        Either::Right((Err(ours), forwarded)) => forwarded.await.map_err(|theirs| theirs.unwrap_or(ours)),
    }
}

/// Returns the way through the entry that answers first. The error is that of an entry which has
/// tried to forward, if any has.
async fn probe_entries(
    target: u64,
    entries: &[NodeChannel],
    caller: &HeaderMap,
) -> Result<NodeChannel, Option<Status>> {
    let mut probes = FuturesUnordered::new();
    for entry in entries {
        probes.push(probe(target, entry.clone(), status_request(caller)));
    }
    let mut failure = None;
    while let Some(outcome) = probes.next().await {
        match outcome {
            Ok(channel) => return Ok(channel),
            Err(status) => failure = failure.or(status),
        }
    }
    Err(failure)
}

async fn probe(
    target: u64,
    entry: NodeChannel,
    mut request: Request<v1::ClusterStatusRequest>,
) -> Result<NodeChannel, Option<Status>> {
    request.metadata_mut().insert(NODE_KEY, target.into());
    match AdminClient::new(entry.clone()).cluster_status(request).await {
        Ok(reply) if reply.metadata().contains_key(NODE_KEY) => Ok(entry.through_to(target)),
        // An older node does not forward, but it may be the target under another address.
        Ok(reply) if reply.get_ref().answered_by == target => Ok(entry),
        Ok(_) => Err(None),
        Err(status) => Err(status.metadata().contains_key(NODE_KEY).then_some(status)),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::testing::{answered_by, dead, hanging, new_node, old_node, refusing};
    use tonic::Code;

    #[tokio::test(start_paused = true)]
    async fn a_node_is_reached_if_any_way_leads_to_it() {
        let never = || NodeChannel::from_fn(|_| async { unreachable!("needlessly dialled") });
        for (case, entries, direct) in [
            ("forwarded", vec![new_node(&[1, 2])], never()),
            ("by the second entry", vec![hanging(), new_node(&[2, 3])], never()),
            ("an old entry is the target", vec![old_node(2)], never()),
            ("an old entry", vec![old_node(1)], old_node(2)),
            ("an old or cut-off target", vec![new_node(&[1])], old_node(2)),
            ("an entry hangs", vec![hanging()], old_node(2)),
        ] {
            let found = answered_by(NodeChannel::discover(2, entries, direct)).await;
            assert_eq!(found.ok(), Some(2), "{case}");
        }
    }

    #[tokio::test]
    async fn a_caller_who_may_not_ask_for_the_status_connects_directly() {
        let node = || refusing(Code::PermissionDenied);
        assert!(find(2, &[node()], &node(), &HeaderMap::new()).await.is_ok());
    }

    #[tokio::test]
    async fn a_console_finds_the_way_in_the_name_of_a_person_and_shares_it() {
        let named = Arc::new(std::sync::Mutex::new(Vec::new()));
        let seen = named.clone();
        let entry = NodeChannel::from_fn(move |request| {
            let person = request.headers()[PERSON_KEY].clone();
            seen.lock().unwrap().push(person);
            new_node(&[2]).send(request)
        });
        let shared = NodeChannel::discover(2, vec![entry], dead());
        for person in ["admin/ann", "viewer/bob"] {
            let channel = shared.acting_for(&person.parse().unwrap());
            assert_eq!(answered_by(channel).await.unwrap(), 2);
        }
        assert_eq!(*named.lock().unwrap(), ["admin/ann", "admin/ann", "viewer/bob"]);
    }

    #[tokio::test]
    async fn the_error_is_that_of_a_forwarding_node_or_else_our_own() {
        for (entry, text) in [(new_node(&[1]), "cannot reach 2"), (old_node(1), "refused")] {
            let found = answered_by(NodeChannel::discover(2, vec![entry], dead())).await;
            assert_eq!(found.unwrap_err().message(), text);
        }
    }
}
