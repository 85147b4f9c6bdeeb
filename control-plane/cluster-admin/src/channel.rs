//! The way to one control-plane node.
use crate::cause;
use futures_util::{FutureExt, future::BoxFuture};
use http::{HeaderMap, Request, Response};
use sealane_runtime::identity::{PERSON_KEY, Person};
use std::{
    fmt,
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{Code, Status, body::Body, transport::Channel};
use tower::{Service, ServiceExt};

/// The gRPC metadata key for the id of the node that must answer a call. A node that understands
/// it repeats it in the response. An older node ignores it, and answers the call itself.
pub const NODE_KEY: &str = "sealane-node";

type Call = BoxFuture<'static, Result<Response<Body>, Status>>;

/// A channel for generated gRPC clients, whose calls are all answered by the same node.
#[derive(Clone)]
pub struct NodeChannel(Arc<dyn Fn(Request<Body>) -> Call + Send + Sync>);

impl NodeChannel {
    pub(crate) fn from_fn<F>(call: impl Fn(Request<Body>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Response<Body>, Status>> + Send + 'static,
    {
        Self(Arc::new(move |request| call(request).boxed()))
    }

    pub(crate) fn send(&self, request: Request<Body>) -> Call {
        (self.0)(request)
    }

    /// Returns a channel on which a console calls in the name of `person`. It shares the connection
    /// of `self`, and is cheap enough to be made for each request.
    pub fn acting_for(&self, person: &Person) -> Self {
        let channel = self.clone();
        let person = person.header_value();
        Self::from_fn(move |mut request| {
            request.headers_mut().insert(PERSON_KEY, person.clone());
            channel.send(request)
        })
    }

    /// Returns a channel to node `target`, to which the node at the end of `self` forwards.
    pub(crate) fn through_to(self, target: u64) -> Self {
        Self::from_fn(move |mut request| {
            request.headers_mut().insert(NODE_KEY, target.into());
            self.send(request).map(|response| {
                let response = response?;
                // Behind a load balancer, a new connection may lead to an older node.
                let refuses_caller =
                    matches!(code(response.headers()), Some(Code::Unauthenticated | Code::PermissionDenied));
                if refuses_caller || response.headers().contains_key(NODE_KEY) {
                    return Ok(response);
                }
                Err(Status::unavailable("the node that was asked runs an older version, which does not forward calls"))
            })
        })
    }

    /// Returns the channel on which node `own` forwards to node `target`, which is at the end of
    /// `self`. `name_caller` adds the caller to the headers of each request.
    pub(crate) fn forwarding(
        self,
        own: u64,
        target: u64,
        name_caller: impl Fn(&mut HeaderMap) + Send + Sync + 'static,
    ) -> Self {
        Self::from_fn(move |mut request| {
            request.headers_mut().insert(NODE_KEY, target.into());
            name_caller(request.headers_mut());
            self.send(request).map(move |response| {
                let response = response.map_err(|status| {
                    let why = cause(&status);
                    Status::unavailable(format!("node {own} cannot reach node {target}: {why}"))
                })?;
                let is_revoked = code(response.headers()) == Some(Code::Unauthenticated);
                if is_revoked || response.headers().contains_key(NODE_KEY) {
                    return Ok(response);
                }
                // Our own node has allowed the call. An older one refuses it to the role `control`.
                Err(Status::unavailable(format!(
                    "node {target} runs an older version, which does not accept forwarded calls: upgrade it, \
                     or connect to it directly"
                )))
            })
        })
    }
}

/// Returns the status of a response that consists only of headers, as a refusal does.
pub(crate) fn code(headers: &HeaderMap) -> Option<Code> {
    let value = headers.get(Status::GRPC_STATUS)?;
    Some(Code::from_bytes(value.as_bytes()))
}

impl From<Channel> for NodeChannel {
    fn from(channel: Channel) -> Self {
        Self::from_fn(move |request| {
            let response = channel.clone().oneshot(request);
            response.map(|response| response.map_err(|e| Status::from_error(e.into())))
        })
    }
}

impl Service<Request<Body>> for NodeChannel {
    type Response = Response<Body>;
    type Error = Status;
    type Future = Call;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Call {
        self.send(request)
    }
}

impl fmt::Debug for NodeChannel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeChannel").finish_non_exhaustive()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::testing::{answered_by, dead, new_node, old_node, refusing};

    #[tokio::test]
    async fn the_answer_of_an_older_node_is_not_taken_for_that_of_the_target() {
        assert_eq!(answered_by(new_node(&[1, 2]).through_to(2)).await.unwrap(), 2);
        let error = answered_by(old_node(1).through_to(2)).await.unwrap_err();
        assert_eq!(error.code(), Code::Unavailable);
        let viewer = answered_by(refusing(Code::PermissionDenied).through_to(2));
        assert_eq!(viewer.await.unwrap_err().code(), Code::PermissionDenied);
    }

    #[tokio::test]
    async fn an_older_or_dead_peer_is_unavailable_and_a_revocation_is_final() {
        for (peer, code, text) in [
            (refusing(Code::PermissionDenied), Code::Unavailable, "node 2 runs an older version"),
            (dead(), Code::Unavailable, "node 1 cannot reach node 2: refused"),
            (refusing(Code::Unauthenticated), Code::Unauthenticated, "no"),
        ] {
            let error = answered_by(peer.forwarding(1, 2, |_| {})).await.unwrap_err();
            assert_eq!(error.code(), code);
            assert!(error.message().starts_with(text), "{error}");
        }
    }
}
