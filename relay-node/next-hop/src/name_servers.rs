//! Name servers are asked one after the other, as `resolv.conf` has it, and the first one that
//! knows is believed.
//!
//! Left alone, hickory's pool asks two at once and takes the first answer, be it of a server that
//! does not know our own names. With one at a time it goes on to the next only after a failure of
//! the connection, not after SERVFAIL or REFUSED (`NameServerPool::try_send`): [`Asked`] makes
//! failures of these.
use futures_util::{StreamExt, TryFutureExt, future::BoxFuture, stream, stream::BoxStream};
use hickory_resolver::{
    ConnectionProvider, PoolContext, Resolver,
    config::{
        ConnectionConfig, NameServerConfig, ResolverConfig, ResolverOpts, ServerOrderingStrategy,
    },
    net::{
        NetError,
        runtime::TokioRuntimeProvider,
        xfer::{DnsExchange, DnsHandle, FirstAnswer},
    },
    proto::{
        dnssec::{Proof, TrustAnchors},
        op::{DnsRequest, DnsResponse, Message, ResponseCode},
        rr::RecordType,
    },
    system_conf::read_system_conf,
};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::time::timeout;

/// A datagram without an answer is sent again after this.
const AGAIN: Duration = Duration::from_secs(1);

/// That there is no such record is believed for at least this time, also where the answer does not
/// say how long: hickory drops that of validated answers.
const ABSENT: Duration = Duration::from_secs(30);
/// And for no longer than this.
const ABSENT_MOST: Duration = Duration::from_secs(3600);

/// All of them, with a cache.
pub(super) type NameServers = Resolver<Patient>;

/// Whose word makes an answer secure.
#[derive(Clone)]
pub(super) enum Trust {
    /// Nobody's.
    Nobody,
    /// Signatures that lead to these keys.
    Signatures(Arc<TrustAnchors>),
    /// The servers', all of which have to be on this machine: anybody on the way could set the AD
    /// bit (RFC 4035 section 4.9.3).
    Server,
}

/// These servers, or those of the system. Each has `patience` to answer a query.
pub(super) fn open(
    servers: &[SocketAddr],
    patience: Duration,
    trust: Trust,
) -> Result<NameServers, NetError> {
    let (config, mut options) = if servers.is_empty() {
        read_system_conf()?
    } else {
        let servers = servers.iter().copied().map(name_server).collect();
        let config = ResolverConfig::from_parts(None, Vec::new(), servers);
        (config, ResolverOpts::default())
    };
    options.edns0 = true;
    options.server_ordering_strategy = ServerOrderingStrategy::UserProvidedOrder;
    options.num_concurrent_reqs = 1;
    options.negative_min_ttl = Some(ABSENT);
    options.negative_max_ttl = Some(ABSENT_MOST);
    let by_server = matches!(trust, Trust::Server);
    let remote = config.name_servers().iter().find(|s| !s.ip.is_loopback());
    if let Some(remote) = remote.filter(|_| by_server) {
        let why = format!(
            "resolver.dnssec: \"server\" needs name servers on this machine, and {} is none",
            remote.ip
        );
        return Err(NetError::from(why));
    }
    // The pool's time is for all servers together.
    let servers = u32::try_from(config.name_servers().len()).unwrap_or(u32::MAX);
    options.timeout = patience.saturating_mul(servers.max(1));
    let mut builder = Resolver::builder_with_config(
        config,
        Patient {
            tokio: TokioRuntimeProvider::default(),
            patience,
            by_server,
        },
    );
    *builder.options_mut() = options;
    if let Trust::Signatures(anchors) = trust {
        builder = builder.with_trust_anchor(anchors);
    }
    builder.build()
}

fn name_server(address: SocketAddr) -> NameServerConfig {
    let connections = [ConnectionConfig::udp(), ConnectionConfig::tcp()]
        .into_iter()
        .map(|mut c| {
            c.port = address.port();
            c
        })
        .collect();
    // That it knows no such name is an answer: the next one is not asked.
    let trusted = true;
    NameServerConfig::new(address.ip(), trusted, connections)
}

/// Connects to name servers, each of which has its own time.
#[derive(Clone)]
pub(super) struct Patient {
    tokio: TokioRuntimeProvider,
    patience: Duration,
    by_server: bool,
}

/// A name server.
#[derive(Clone)]
pub(super) struct Asked {
    exchange: DnsExchange<TokioRuntimeProvider>,
    patience: Duration,
    /// Its AD bit is believed.
    by_server: bool,
}

impl ConnectionProvider for Patient {
    type Conn = Asked;
    type FutureConn = BoxFuture<'static, Result<Asked, NetError>>;
    type RuntimeProvider = TokioRuntimeProvider;

    fn new_connection(
        &self,
        ip: IpAddr,
        config: &ConnectionConfig,
        context: &PoolContext,
    ) -> Result<Self::FutureConn, NetError> {
        let (patience, by_server) = (self.patience, self.by_server);
        let connecting = self.tokio.new_connection(ip, config, context)?;
        Ok(Box::pin(async move {
            let exchange = timeout(patience, connecting).await;
            let exchange = exchange.map_err(|_| NetError::Timeout)??;
            Ok(Asked {
                exchange,
                patience,
                by_server,
            })
        }))
    }

    fn runtime_provider(&self) -> &TokioRuntimeProvider {
        &self.tokio
    }
}

impl DnsHandle for Asked {
    type Response = BoxStream<'static, Result<DnsResponse, NetError>>;
    type Runtime = TokioRuntimeProvider;

    fn send(&self, mut request: DnsRequest) -> Self::Response {
        // The pool's own interval grows with every failure of the server, until one lost datagram
        // is the next one.
        request.options_mut().retry_interval = AGAIN;
        let by_server = self.by_server;
        // Asks for the bit in the answer (RFC 6840 section 5.7).
        request.metadata.authentic_data |= by_server;
        let answer = self.exchange.send(request).first_answer();
        let answer = helpful(answer, self.patience);
        let marked = answer.map_ok(move |response| {
            if by_server {
                marked(response)
            } else {
                response
            }
        });
        stream::once(marked).boxed()
    }
}

/// The records say what the AD bit says of all of them.
fn marked(mut response: DnsResponse) -> DnsResponse {
    let proof = if response.metadata.authentic_data {
        Proof::Secure
    } else {
        Proof::Insecure
    };
    let Message {
        answers,
        authorities,
        ..
    } = &mut *response;
    for record in answers.iter_mut().chain(authorities) {
        record.proof = proof;
    }
    response
}

/// The answer, if it comes in time and is one.
async fn helpful(
    answer: impl Future<Output = Result<DnsResponse, NetError>>,
    patience: Duration,
) -> Result<DnsResponse, NetError> {
    let answer = timeout(patience, answer).await;
    let response = answer.map_err(|_| NetError::Timeout)??;
    if knows(&response) {
        return Ok(response);
    }
    let code = response.response_code;
    Err(io::Error::other(format!("the name server does not help: {code}")).into())
}

/// Whether a response says something of the name, if only that it does not exist. Others say
/// something of the server; so does a referral to other servers (RFC 2308 section 2.2), which we do
/// not ask.
fn knows(response: &DnsResponse) -> bool {
    let has = |kind| response.authorities.iter().any(|r| r.record_type() == kind);
    match response.response_code {
        ResponseCode::NXDomain => true,
        ResponseCode::NoError => {
            let referral = response.answers.is_empty() && has(RecordType::NS);
            !referral || has(RecordType::SOA)
        }
        _ => false,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use hickory_resolver::proto::{
        op::{MessageType, OpCode},
        rr::{Name, RData, Record, rdata::NS},
    };

    #[test]
    fn a_referral_says_nothing_of_a_name_and_an_empty_answer_does() {
        let response = |referral: bool| {
            let mut message = Message::new(7, MessageType::Response, OpCode::Query);
            if referral {
                let server = RData::NS(NS(Name::from_ascii("a.root.example.").unwrap()));
                let record = Record::from_rdata(Name::root(), 60, server);
                message.authorities.push(record);
            }
            DnsResponse::from_message(message).unwrap()
        };
        assert!(!knows(&response(true)));
        assert!(knows(&response(false)));
    }
}
