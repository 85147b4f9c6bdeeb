//! A node's entrance to the whole cluster. It forwards each call that names another node, and
//! serves `ClusterAdmin`.
//!
//! Calls are forwarded as HTTP/2 streams, without being decoded or buffered. That works for every
//! method, and flow control reaches from the caller to the node that answers. If either end goes
//! away, or the caller's connection is closed because it was revoked, the other stream is reset.
use crate::{Cluster, NODE_KEY, NodeChannel, cause, channel::code, service::ClusterAdminRpc};
use futures_util::{StreamExt, stream};
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::Frame;
use sealane_runtime::{
    grpc::{self, AccessTable, CALLER_KEY, FORWARDED_ROLES, Handler, Peer},
    identity::{Identity, Role},
};
use sealane_wire::v1::cluster_admin_server::ClusterAdminServer;
use std::{collections::BTreeMap, convert::Infallible, fmt, sync::Arc};
use tonic::{Status, body::Body, service::Routes};
use tower::ServiceExt;

/// What a node needs to answer for the whole cluster.
pub struct Gateway {
    pub node_id: u64,
    pub identity: Identity,
    /// Returns the address of each member by its id, except for lost and removed nodes. Calls are
    /// forwarded to no other address.
    pub members: Box<dyn Fn() -> BTreeMap<u64, String> + Send + Sync>,
    /// The services that answer from this node's state.
    pub local: Routes,
    /// The rules for calls to `local`, which apply also within the process.
    pub access: AccessTable,
}

/// An extension of each request that a node answers, with which its handler can ask the other nodes.
#[derive(Clone)]
pub struct OtherNodes(Arc<Gateway>);

impl OtherNodes {
    /// Returns all members as the caller of the request with these extensions would reach them.
    pub fn of(extensions: &http::Extensions) -> Result<Cluster, Status> {
        let gateway = extensions.get::<Self>();
        let Self(gateway) = gateway.ok_or_else(|| Status::internal("the call has no gateway"))?;
        Ok(gateway.cluster(&Peer::of(extensions)?))
    }
}

impl std::fmt::Debug for OtherNodes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("OtherNodes")
    }
}

/// Which node answers a call.
#[derive(Debug, PartialEq, Eq)]
enum Target {
    Local,
    Peer(u64),
}

impl Gateway {
    /// Returns the handler of all the node's calls.
    pub fn into_handler(self) -> Handler {
        let gateway = Arc::new(self);
        let service = ClusterAdminServer::new(ClusterAdminRpc(gateway.clone()));
        let routes = gateway.local.clone().add_service(service).prepare();
        Handler::new(tower::service_fn(move |request| gateway.clone().handle(routes.clone(), request)))
    }

    async fn handle(self: Arc<Self>, routes: Routes, mut request: Request<Body>) -> Result<Response<Body>, Infallible> {
        request.extensions_mut().insert(OtherNodes(self.clone()));
        let Some(named) = request.headers().get(NODE_KEY).cloned() else {
            return routes.oneshot(request).await;
        };
        let routed = Peer::of(request.extensions()).and_then(|caller| {
            let target = target(self.node_id, caller.workload.role, request.headers())?;
            Ok((caller, target))
        });
        let response = match routed {
            Ok((_, Target::Local)) => Ok(routes.oneshot(request).await?),
            Ok((caller, Target::Peer(id))) => self.forward(caller, id, request).await,
            Err(status) => Err(status),
        };
        let mut response = response.unwrap_or_else(Status::into_http);
        response.headers_mut().insert(NODE_KEY, named);
        Ok(response)
    }

    async fn forward(
        &self,
        caller: Arc<Peer>,
        target: u64,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        // Our list may lag behind the caller's, so a later attempt can succeed.
        let address = (self.members)()
            .remove(&target)
            .ok_or_else(|| Status::unavailable(format!("node {} knows no member {target}", self.node_id)))?;
        let path = request.uri().path();
        tracing::debug!(caller = %caller.workload, node_id = target, path, "forwarding a call");
        request.extensions_mut().clear();
        let response = self.peer(caller, target, &address).send(request).await?;
        Ok(with_final_status(response, target))
    }

    /// Returns all members, this node first, as `caller` would reach them itself.
    pub(crate) fn cluster(self: &Arc<Self>, caller: &Arc<Peer>) -> Cluster {
        let mut members = (self.members)();
        let own = members.remove(&self.node_id).unwrap_or_default();
        let mut nodes = vec![(own, self.clone().own(caller.clone()))];
        for (id, address) in members {
            let channel = self.peer(caller.clone(), id, &address);
            nodes.push((address, channel));
        }
        Cluster::new(nodes)
    }

    /// Returns a channel to this node's own services.
    fn own(self: Arc<Self>, caller: Arc<Peer>) -> NodeChannel {
        NodeChannel::from_fn(move |mut request| {
            request.extensions_mut().insert(caller.clone());
            let allowed = grpc::authorize(self.access, &self.identity, &mut request);
            let local = self.local.clone();
            async move {
                allowed?;
                let Ok(response) = local.oneshot(request).await;
                Ok(response)
            }
        })
    }

    /// Returns a channel to another member. It has a connection of its own, so that a slow caller
    /// delays neither Raft nor other callers.
    fn peer(&self, caller: Arc<Peer>, target: u64, address: &str) -> NodeChannel {
        let channel = match grpc::channel(address, &self.identity) {
            Ok(channel) => NodeChannel::from(channel),
            Err(error) => {
                let status = Status::unavailable(format!("{error:#}"));
                NodeChannel::from_fn(move |_| std::future::ready(Err(status.clone())))
            }
        };
        channel.forwarding(self.node_id, target, move |headers| {
            caller.name_as_caller(headers);
        })
    }
}

impl fmt::Debug for Gateway {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut gateway = f.debug_struct("Gateway");
        gateway.field("node_id", &self.node_id).finish_non_exhaustive()
    }
}

/// Decides which node answers a call that names one, and that has arrived at node `own`.
fn target(own: u64, role: Role, headers: &HeaderMap) -> Result<Target, Status> {
    let mut values = headers.get_all(NODE_KEY).iter();
    let id = match (values.next(), values.next()) {
        (Some(value), None) => value.to_str().ok().and_then(|text| text.parse().ok()),
        _ => None,
    };
    match id {
        None => Err(Status::invalid_argument(format!(
            "{NODE_KEY}: give the id of one node, as `sealane node list` shows it"
        ))),
        Some(id) if id == own => Ok(Target::Local),
        Some(id) if headers.contains_key(CALLER_KEY) => {
            Err(Status::unavailable(format!("node {own} answers at the address of node {id}")))
        }
        Some(id) if FORWARDED_ROLES.contains(&role) => Ok(Target::Peer(id)),
        Some(_) => {
            Err(Status::permission_denied(format!("{NODE_KEY}: calls of role {} are not forwarded", role.as_str())))
        }
    }
}

/// Ends a forwarded response with an error status if it breaks off, so that the caller cannot take
/// a part for the whole.
fn with_final_status(response: Response<Body>, target: u64) -> Response<Body> {
    if code(response.headers()).is_some() {
        return response.map(|_| Body::empty());
    }
    let broken = move |why: &str| {
        let status = Status::unavailable(format!("the reply of node {target} broke off: {why}"));
        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers)?;
        Ok::<_, Status>(Frame::trailers(trailers))
    };
    response.map(|body| {
        let frames = stream::unfold(Some(BodyStream::new(body)), move |frames| async move {
            let mut frames = frames?;
            Some(match frames.next().await {
                Some(Ok(data)) if data.is_data() => (Ok(data), Some(frames)),
                Some(Ok(trailers)) => (Ok(trailers), None),
                Some(Err(status)) => (broken(&cause(&status)), None),
                None => (broken("it has no status"), None),
            })
        });
        Body::new(StreamBody::new(frames.fuse()))
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use bytes::Bytes;
    use http_body_util::BodyExt;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tonic::Code;

    #[test]
    fn a_call_is_forwarded_at_most_once_and_only_for_people_and_the_operator() {
        use Role::{Admin, Control, Operator, Relay, Viewer};
        for (role, named, is_forwarded, expected) in [
            (Admin, &["1"][..], false, Ok(Target::Local)),
            (Admin, &["1"], true, Ok(Target::Local)),
            (Admin, &["2"], false, Ok(Target::Peer(2))),
            (Viewer, &["2"], false, Ok(Target::Peer(2))),
            (Operator, &["2"], false, Ok(Target::Peer(2))),
            (Admin, &["2"], true, Err(Code::Unavailable)),
            (Relay, &["2"], false, Err(Code::PermissionDenied)),
            (Control, &["2"], false, Err(Code::PermissionDenied)),
            (Admin, &["1", "2"], false, Err(Code::InvalidArgument)),
            (Admin, &["node-2:7000"], false, Err(Code::InvalidArgument)),
        ] {
            let mut headers = HeaderMap::new();
            for value in named {
                headers.append(NODE_KEY, value.parse().unwrap());
            }
            if is_forwarded {
                headers.insert(CALLER_KEY, "AA".parse().unwrap());
            }
            let found = target(1, role, &headers).map_err(|status| status.code());
            assert_eq!(found, expected, "{role:?} {named:?} {is_forwarded}");
        }
    }

    fn data() -> Result<Frame<Bytes>, Status> {
        Ok(Frame::data(Bytes::from("data")))
    }

    #[tokio::test]
    async fn a_reply_that_breaks_off_ends_with_an_error() {
        let mut ok = HeaderMap::new();
        Status::ok("").add_header(&mut ok).unwrap();
        for (end, expected) in [
            (Some(Ok(Frame::trailers(ok))), Code::Ok),
            (Some(Err(Status::internal("reset"))), Code::Unavailable),
            (None, Code::Unavailable),
        ] {
            let frames = stream::iter([data()].into_iter().chain(end));
            let response = Response::new(Body::new(StreamBody::new(frames)));
            let body = with_final_status(response, 2).collect().await.unwrap();
            assert_eq!(body.trailers().and_then(code), Some(expected));
            assert_eq!(body.to_bytes(), "data");
        }
    }

    #[tokio::test]
    async fn a_reply_is_read_no_faster_than_the_caller_takes_it() {
        let read = Arc::new(AtomicUsize::new(0));
        let counter = read.clone();
        let endless = stream::repeat_with(move || {
            counter.fetch_add(1, Ordering::SeqCst);
            data()
        });
        let response = Response::new(Body::new(StreamBody::new(endless)));
        let mut body = with_final_status(response, 2).into_body();
        body.frame().await.unwrap().unwrap();
        tokio::task::yield_now().await;
        assert_eq!(read.load(Ordering::SeqCst), 1);
    }
}
