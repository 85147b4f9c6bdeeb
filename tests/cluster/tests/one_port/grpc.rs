//! A gRPC client that, like `grpcurl`, shares no code with the product. Its messages have only the
//! fields that the checks need.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, bail, ensure};
use prost::Message;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Identity};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, ServerReflectionResponse, server_reflection_request::MessageRequest,
    server_reflection_response::MessageResponse,
};

use super::Laptop;

/// Any message whose first field is a text, such as `QueuedMessage` or `CertificateFacts`.
#[derive(Clone, PartialEq, Message)]
struct Named {
    #[prost(string, tag = "1")]
    name: String,
}

#[derive(Clone, PartialEq, Message)]
struct ListQueueRequest {
    #[prost(uint32, tag = "1")]
    limit: u32,
    #[prost(string, tag = "2")]
    page_token: String,
}

#[derive(Clone, PartialEq, Message)]
struct QueuePage {
    #[prost(message, repeated, tag = "1")]
    messages: Vec<Named>,
    #[prost(string, tag = "2")]
    next_page_token: String,
}

#[derive(Clone, PartialEq, Message)]
struct ChangeQueueRequest {
    #[prost(int32, tag = "1")]
    action: i32,
    #[prost(bool, tag = "5")]
    all: bool,
}

const RELEASE_ALL: ChangeQueueRequest = ChangeQueueRequest { action: 2, all: true };

#[derive(Clone, PartialEq, Message)]
struct ChangeQueueReply {
    #[prost(uint64, tag = "2")]
    selected: u64,
}

#[derive(Clone, PartialEq, Message)]
struct ClusterStatusReply {
    #[prost(uint64, tag = "3")]
    answered_by: u64,
}

/// An `EventBatch`, or `RecentEvents`.
#[derive(Clone, PartialEq, Message)]
struct Events {
    #[prost(message, repeated, tag = "1")]
    events: Vec<ListedEvent>,
}

#[derive(Clone, PartialEq, Message)]
struct ListedEvent {
    #[prost(string, tag = "3")]
    id: String,
}

struct Client(Channel);

impl Client {
    async fn connect(laptop: &Laptop, identity: &str) -> Result<Self> {
        let (certificate, key) = laptop.identity(identity);
        let tls = ClientTlsConfig::new()
            .domain_name("control.sealane.internal")
            .ca_certificate(Certificate::from_pem(fs::read(laptop.file("ca.crt"))?))
            .identity(Identity::from_pem(fs::read(certificate)?, fs::read(key)?));
        let endpoint = Channel::from_shared(format!("https://{}", laptop.port))?;
        Ok(Self(endpoint.tls_config(tls)?.connect().await?))
    }

    /// Sends one message to a method of any kind, and returns all its replies.
    async fn call<T, U>(&self, method: &str, request: Request<T>) -> Result<Vec<U>, Status>
    where
        T: Message + 'static,
        U: Message + Default + 'static,
    {
        let mut grpc = Grpc::new(self.0.clone());
        grpc.ready().await.map_err(|e| Status::from_error(e.into()))?;
        let path = format!("/{method}").parse().expect("a path");
        let call = grpc.server_streaming(request, path, ProstCodec::default());
        let mut stream = call.await?.into_inner();
        let mut replies = Vec::new();
        while let Some(reply) = stream.message().await? {
            replies.push(reply);
        }
        Ok(replies)
    }

    async fn refusal<T: Message + 'static>(&self, method: &str, request: Request<T>) -> Result<Status> {
        let status = self.call::<T, ()>(method, request).await.err();
        status.with_context(|| format!("{method} was not refused"))
    }

    /// Both versions of the reflection service have the same messages.
    async fn reflect(&self, version: &str, question: MessageRequest) -> Result<MessageResponse> {
        let request = Request::new(ServerReflectionRequest { host: String::new(), message_request: Some(question) });
        let method = format!("grpc.reflection.{version}.ServerReflection/ServerReflectionInfo");
        let mut replies: Vec<ServerReflectionResponse> = self.call(&method, request).await?;
        replies.pop().and_then(|reply| reply.message_response).context("no reply")
    }
}

fn for_node<T>(node: u64, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("sealane-node", node.into());
    request
}

/// Checks reflection, `ClusterAdmin` and forwarding, and releases all `queued` messages.
pub(super) async fn check(laptop: &Laptop, leader: u64, queued: &[String]) -> Result<()> {
    let alice = Client::connect(laptop, "alice").await?;
    let victor = Client::connect(laptop, "victor").await?;
    for version in ["v1", "v1alpha"] {
        describes_the_services(&victor, version).await?;
    }

    let mut listed = BTreeSet::new();
    let mut page_token = String::new();
    loop {
        let request = Request::new(ListQueueRequest { limit: 3, page_token });
        let pages = victor.call("sealane.v1.ClusterAdmin/ListQueue", request);
        let page: QueuePage = pages.await?.pop().context("no page")?;
        for message in page.messages {
            ensure!(listed.insert(message.name), "a message is listed twice");
        }
        page_token = page.next_page_token;
        if page_token.is_empty() {
            break;
        }
    }
    ensure!(listed == queued.iter().cloned().collect(), "{listed:?}");

    for method in ["ListEvents", "ListRecentEvents"] {
        let method = format!("sealane.v1.ClusterAdmin/{method}");
        let replies: Vec<Events> = victor.call(&method, Request::new(())).await?;
        let events = replies.into_iter().flat_map(|reply| reply.events);
        let ids: BTreeSet<String> = events.map(|event| event.id).collect();
        ensure!(!ids.is_disjoint(&listed), "{method}: {ids:?}");
    }

    let status = victor.call("sealane.v1.Admin/ClusterStatus", for_node(leader, ()));
    let status: Vec<ClusterStatusReply> = status.await?;
    let answered_by = leader;
    ensure!(status == [ClusterStatusReply { answered_by }]);

    // A viewer gains nothing by going through a follower, or by naming another caller.
    const CHANGE: &str = "sealane.v1.ClusterAdmin/ChangeQueue";
    let mut posing = Request::new(RELEASE_ALL);
    let name = "admin/alice".to_owned();
    let caller = MetadataValue::from_bytes(&Named { name }.encode_to_vec());
    posing.metadata_mut().insert_bin("sealane-caller-bin", caller);
    for request in [Request::new(RELEASE_ALL), for_node(leader, RELEASE_ALL), posing] {
        let refusal = victor.refusal(CHANGE, request).await?;
        ensure!(refusal.code() == Code::PermissionDenied, "{refusal}");
    }

    let replies: Vec<ChangeQueueReply> = alice.call(CHANGE, Request::new(RELEASE_ALL)).await?;
    // The first reply counts the messages, and one follows for each shard.
    let selected: Vec<u64> = replies.iter().map(|reply| reply.selected).collect();
    ensure!(selected == [queued.len() as u64, 0, 0, 0, 0], "{selected:?}");

    // The leader knows the caller's certificate, and not only its name.
    let name = "alice".to_owned();
    let revoke = for_node(leader, Named { name });
    let refusal = alice.refusal("sealane.v1.Pki/Revoke", revoke).await?;
    ensure!(refusal.message().contains("would lock you out"), "{refusal}");
    Ok(())
}

async fn describes_the_services(client: &Client, version: &str) -> Result<()> {
    let list = client.reflect(version, MessageRequest::ListServices(String::new()));
    let MessageResponse::ListServicesResponse(list) = list.await? else {
        bail!("{version}: no list of services");
    };
    for name in ["sealane.v1.ClusterAdmin", "sealane.v1.Policy", "grpc.health.v1.Health"] {
        ensure!(list.service.iter().any(|s| s.name == name), "{list:?}");
    }
    let symbol = MessageRequest::FileContainingSymbol("sealane.v1.Policy.Apply".into());
    let MessageResponse::FileDescriptorResponse(files) = client.reflect(version, symbol).await? else {
        bail!("{version}: Policy.Apply is not described");
    };
    let file = Named::decode(&**files.file_descriptor_proto.first().context("no file")?)?;
    ensure!(file.name == "sealane/v1/policy.proto", "{file:?}");
    Ok(())
}
