//! The addresses of the control plane.
use crate::incarnation::Followed;
use anyhow::Context;
use sealane_runtime::{
    grpc,
    identity::{self, INSTANCE_KEY, Identity},
};
use sealane_types::ClusterIncarnation;
use sealane_wire::{
    v1,
    versions::{CLUSTER_VERSION, RELAY_VERSION_KEY},
};
use std::{
    fmt,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{sync::watch, time::Instant};
use tonic::{
    Request, Status,
    metadata::{Ascii, MetadataValue},
    service::{Interceptor, interceptor::InterceptedService},
    transport::Channel,
};

/// A function that creates a lazily connecting channel to an address (`host:port`).
pub type Dial = Arc<dyn Fn(&str) -> anyhow::Result<Channel> + Send + Sync>;

/// Returns a [`Dial`] that connects with mutual TLS.
pub fn mtls(identity: Identity) -> Dial {
    Arc::new(move |address| grpc::channel(address, &identity))
}

/// A gRPC channel that adds the relay's instance name to every call.
pub type NodeChannel = InterceptedService<Channel, NodeInterceptor>;

/// An interceptor that sends the relay's instance name and cluster version, and fails calls to a
/// node that is not known to belong to its cluster.
#[derive(Debug, Clone, Default)]
pub struct NodeInterceptor {
    /// The name that distinguishes relays which share a certificate.
    instance: Option<MetadataValue<Ascii>>,
    /// The node's address, and what must admit it.
    guard: Option<(Arc<str>, watch::Receiver<Followed>)>,
}

/// How long a node must have been out of reach to be reported, so that a restart is not.
const UNREACHED_AFTER: Duration = Duration::from_secs(10);

impl Interceptor for NodeInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some((address, followed)) = &self.guard {
            followed.borrow().check(address).map_err(Status::unavailable)?;
        }
        if let Some(name) = &self.instance {
            request.metadata_mut().insert(INSTANCE_KEY, name.clone());
        }
        request.metadata_mut().insert(RELAY_VERSION_KEY, CLUSTER_VERSION.into());
        Ok(request)
    }
}

/// The addresses of the control plane: the configured ones, and those that its nodes report.
#[derive(Clone)]
pub struct Members {
    seeds: Arc<[String]>,
    all: watch::Sender<Arc<[String]>>,
    /// Cluster id and registry revision of the most recently adopted address list.
    latest: Arc<Mutex<(String, u64)>>,
    /// Its subscribers are notified only when the generation changes.
    followed: watch::Sender<Followed>,
    /// The nodes whose replica of group 0 was behind at the latest poll.
    lagging: Arc<Mutex<Vec<String>>>,
    dial: Dial,
    caller: NodeInterceptor,
}

impl fmt::Debug for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Members").field("all", &*self.all.borrow()).finish_non_exhaustive()
    }
}

impl Members {
    /// Creates the list from the configured `seeds`, which are never removed. At least one of them
    /// must reach a running node at startup.
    pub fn new(seeds: Vec<String>, dial: Dial) -> Self {
        let seeds: Arc<[String]> = seeds.into();
        Self {
            all: watch::Sender::new(seeds.clone()),
            seeds,
            latest: Arc::default(),
            lagging: Arc::default(),
            followed: watch::Sender::new(Followed::default()),
            dial,
            caller: NodeInterceptor::default(),
        }
    }
    /// Sets the instance name that is sent with every call. Relays may share a certificate, but
    /// each needs its own name.
    pub fn called(mut self, name: &str) -> anyhow::Result<Self> {
        identity::check_instance(name).map_err(|e| anyhow::anyhow!("{name:?} {e}"))?;
        let value = name.parse::<MetadataValue<Ascii>>().with_context(|| format!("{name:?}"))?;
        self.caller.instance = Some(value);
        Ok(self)
    }
    /// Creates a channel to the node at `address`.
    pub fn dial(&self, address: &str) -> anyhow::Result<NodeChannel> {
        let interceptor =
            NodeInterceptor { guard: Some((address.into(), self.followed.subscribe())), ..self.caller.clone() };
        Ok(InterceptedService::new((self.dial)(address)?, interceptor))
    }
    /// Like [`Self::dial`], for a node of any incarnation. The caller must pass the node's hello to
    /// [`Self::learn`] before it relies on the node.
    pub(crate) fn dial_unchecked(&self, address: &str) -> anyhow::Result<NodeChannel> {
        let channel = (self.dial)(address)?;
        Ok(InterceptedService::new(channel, self.caller.clone()))
    }
    /// Returns all known addresses, the configured ones first.
    pub fn addresses(&self) -> Arc<[String]> {
        self.all.borrow().clone()
    }
    pub(crate) fn set_lagging(&self, addresses: Vec<String>) {
        *self.lagging.lock().unwrap_or_else(PoisonError::into_inner) = addresses;
    }
    /// Returns whether the node at `address` is known to lack changes of group 0.
    pub(crate) fn is_lagging(&self, address: &str) -> bool {
        self.lagging.lock().unwrap_or_else(PoisonError::into_inner).iter().any(|node| node == address)
    }
    /// Subscribes to changes of the address list.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<[String]>> {
        self.all.subscribe()
    }
    /// Returns how often the relay has changed over to another incarnation of the cluster.
    pub(crate) fn generation(&self) -> u16 {
        self.followed.borrow().generation
    }
    /// Completes when [`Self::generation`] is no longer `generation`.
    pub(crate) async fn until_after(&self, generation: u16) {
        let mut followed = self.followed.subscribe();
        // This cannot fail, because `self` holds the sender.
        let _ = followed.wait_for(|now| now.generation != generation).await;
    }
    /// Runs `stream`, and drops it if another node reveals that the one at `address` is superseded.
    pub(crate) async fn while_admitted<T>(
        &self,
        address: &str,
        stream: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let mut followed = self.followed.subscribe();
        let superseded = async { while followed.changed().await.is_ok() && followed.borrow().admits(address) {} };
        tokio::select! {
            biased;
            () = superseded => anyhow::bail!("a later incarnation of the cluster has superseded the node"),
            ended = stream => ended,
        }
    }
    /// Records that the Submit stream to `address` has broken, or could not be opened.
    pub(crate) fn lose(&self, address: &str, cause: String) {
        self.update(|followed| followed.lose(address, cause, Instant::now()));
    }
    /// Returns whether the last hello from `address` named another cluster or incarnation.
    pub(crate) fn is_foreign(&self, address: &str) -> bool {
        self.followed.borrow().is_foreign(address)
    }
    /// Returns the advertised addresses of the nodes that this relay has not reached for a while.
    pub fn unreached(&self) -> Vec<String> {
        let before = Instant::now().checked_sub(UNREACHED_AFTER);
        before.map_or_else(Vec::new, |before| self.followed.borrow().unreached(before))
    }
    /// Changes what is followed, and returns whether that is now another cluster or incarnation.
    fn update(&self, change: impl FnOnce(&mut Followed)) -> bool {
        self.followed.send_if_modified(|followed| {
            let before = followed.generation;
            change(followed);
            followed.generation != before
        })
    }
    /// Records the hello of the node at `address`. Fails if the relay follows another cluster or incarnation.
    pub(crate) fn learn(&self, address: &str, hello: &v1::ServerHello) -> anyhow::Result<()> {
        let mut is_news = false;
        let other = &hello.cluster_id;
        if self.update(|followed| is_news = followed.note(address, hello)) {
            tracing::info!(cluster = %other, "following this incarnation of the cluster, and no earlier one");
        }
        let cluster = self.followed.borrow().cluster_id.clone();
        if is_news && !ClusterIncarnation::of(&cluster).is_related_to(other) {
            tracing::error!(
                %address,
                %cluster,
                %other,
                "this node belongs to another cluster, and is ignored. \
                 To change over to that one, restore a backup into it, or restart this relay"
            );
        }
        self.followed.borrow().check(address).map_err(anyhow::Error::msg)?;
        self.learn_addresses(address, hello);
        Ok(())
    }
    /// Adopts the address list from a node's hello: new nodes are added, and removed nodes are
    /// dropped unless they are configured. An older list from a lagging node is ignored.
    fn learn_addresses(&self, address: &str, hello: &v1::ServerHello) {
        // The only node of a cluster is this machine's, and needs no other address. The one that it
        // advertises may have changed.
        let is_loopback = address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback());
        let own = vec![address.to_owned()];
        let reported = if is_loopback && hello.control_addresses.len() == 1 { &own } else { &hello.control_addresses };
        {
            let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
            let old = latest.0 == hello.cluster_id && hello.registry_revision < latest.1;
            if old || reported.is_empty() {
                return;
            }
            *latest = (hello.cluster_id.clone(), hello.registry_revision);
        }
        let mut all: Vec<String> = self.seeds.to_vec();
        for address in reported {
            if !address.is_empty() && !all.contains(address) {
                all.push(address.clone());
            }
        }
        self.update(|followed| {
            followed.nodes.clone_from(reported);
            followed.retain(&all);
        });
        self.all.send_if_modified(|known| {
            let changed = known.len() != all.len() || all.iter().any(|a| !known.contains(a));
            if changed {
                *known = all.into();
            }
            changed
        });
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn hello(registry_revision: u64, addresses: &[&str]) -> v1::ServerHello {
        v1::ServerHello {
            registry_revision,
            control_addresses: addresses.iter().map(ToString::to_string).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn the_only_node_is_reached_by_loopback_whatever_it_advertises() {
        let members = Members::new(vec!["127.0.0.1:1".into()], Arc::new(|_| anyhow::bail!("no")));
        members.learn_addresses("127.0.0.1:1", &hello(1, &["a:1"]));
        assert_eq!(*members.addresses(), ["127.0.0.1:1"]);
        members.learn_addresses("127.0.0.1:1", &hello(2, &["a:1", "b:1"]));
        assert_eq!(*members.addresses(), ["127.0.0.1:1", "a:1", "b:1"]);
    }

    #[test]
    fn every_call_says_the_name_if_there_is_one() {
        let members = Members::new(vec!["a:1".into()], Arc::new(|_| anyhow::bail!("no")));
        let instance_sent = |members: &Members| {
            let request = members.caller.clone().call(Request::new(())).unwrap();
            let name = request.metadata().get(INSTANCE_KEY).cloned();
            name.map(|n| n.to_str().unwrap().to_owned())
        };
        assert_eq!(instance_sent(&members), None);
        let members = members.called("mail-relay-5d7f-x2").unwrap();
        assert_eq!(instance_sent(&members), Some("mail-relay-5d7f-x2".into()));
        assert!(members.called("a b").is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_successors_hello_ends_the_streams_to_superseded_nodes_only() {
        let members = Members::new(Vec::new(), Arc::new(|_| anyhow::bail!("no")));
        let greet = |address, cluster_id: &str| {
            let mut hello = hello(1, &[address]);
            hello.cluster_id = cluster_id.into();
            members.learn(address, &hello)
        };
        let stream = async |address, cluster_id| {
            greet(address, cluster_id)?;
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
            anyhow::Ok(())
        };
        let (old, new) = tokio::join!(
            members.while_admitted("old:1", stream("old:1", "c")),
            members.while_admitted("new:1", stream("new:1", "c~2.1"))
        );
        assert!(old.is_err() && new.is_ok());
        assert!(greet("old:1", "c").is_err());
        assert_eq!(*members.addresses(), ["new:1"]);
    }

    #[test]
    fn growth_and_shrinkage_are_followed_and_a_lagging_node_is_not() {
        let members = Members::new(vec!["a:1".into()], Arc::new(|_| anyhow::bail!("no")));
        members.learn_addresses("a:1", &hello(5, &["a:1", "b:1", "c:1"]));
        assert_eq!(*members.addresses(), ["a:1", "b:1", "c:1"]);
        members.learn_addresses("a:1", &hello(9, &["b:1", "c:1", "d:1"]));
        let now = ["a:1", "b:1", "c:1", "d:1"];
        assert_eq!(*members.addresses(), now, "the configured one stays");
        members.learn_addresses("a:1", &hello(7, &["a:1", "b:1"]));
        assert_eq!(*members.addresses(), now);
        members.learn_addresses("a:1", &hello(11, &["c:1", "d:1"]));
        assert_eq!(*members.addresses(), ["a:1", "c:1", "d:1"]);
        members.learn_addresses("a:1", &hello(12, &[]));
        assert_eq!(members.addresses().len(), 3, "nobody is not a list");
    }
}
