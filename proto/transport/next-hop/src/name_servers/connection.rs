//! The connection to one name server, as hickory's pool of servers uses it.
//!
//! Left alone, the pool asks two servers at once and takes the first answer, even from one that does
//! not know our private names. With one at a time it goes on to the next only after a failure of the
//! connection, not after SERVFAIL or REFUSED (`NameServerPool::try_send`). So [`Connection`] turns
//! these into failures.
use super::liveness::Liveness;
use futures_util::{StreamExt, future::BoxFuture, stream, stream::BoxStream};
use hickory_resolver::{
    ConnectionProvider, PoolContext,
    config::{ConnectionConfig, ResolverConfig},
    net::{
        NetError,
        runtime::TokioRuntimeProvider,
        xfer::{DnsExchange, DnsHandle, FirstAnswer},
    },
    proto::{
        dnssec::Proof,
        op::{DnsRequest, DnsResponse, Message, ResponseCode},
        rr::RecordType,
    },
};
use std::{
    collections::HashMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::time;

/// The interval at which a datagram without an answer is sent again.
const RETRANSMIT: Duration = Duration::from_secs(1);

/// A factory of name server connections for hickory's pool.
#[derive(Clone)]
pub(crate) struct Connector {
    tokio: TokioRuntimeProvider,
    /// The timeout for one query to one server.
    timeout: Duration,
    /// Whether the servers' AD bit is believed.
    trusts_ad_bit: bool,
    /// The liveness state of each server but the last, which has no successor to fail over to.
    liveness: HashMap<SocketAddr, Arc<Liveness>>,
}

impl Connector {
    pub(super) fn new(config: &ResolverConfig, timeout: Duration, trusts_ad_bit: bool) -> Self {
        let servers = config.name_servers().iter().rev().skip(1);
        let addresses = servers.flat_map(|s| s.connections.iter().map(|c| (s.ip, c.port).into()));
        Self {
            tokio: TokioRuntimeProvider::default(),
            timeout,
            trusts_ad_bit,
            liveness: addresses.map(|address| (address, Arc::default())).collect(),
        }
    }
}

#[derive(Clone)]
pub(crate) struct Connection {
    exchange: DnsExchange<TokioRuntimeProvider>,
    timeout: Duration,
    trusts_ad_bit: bool,
    liveness: Option<Arc<Liveness>>,
}

impl ConnectionProvider for Connector {
    type Conn = Connection;
    type FutureConn = BoxFuture<'static, Result<Connection, NetError>>;
    type RuntimeProvider = TokioRuntimeProvider;

    fn new_connection(
        &self,
        ip: IpAddr,
        config: &ConnectionConfig,
        context: &PoolContext,
    ) -> Result<Self::FutureConn, NetError> {
        let timeout = self.timeout;
        let trusts_ad_bit = self.trusts_ad_bit;
        let liveness = self.liveness.get(&(ip, config.port).into()).cloned();
        let connecting = self.tokio.new_connection(ip, config, context)?;
        Ok(Box::pin(async move {
            let exchange = time::timeout(timeout, connecting).await;
            let exchange = exchange.map_err(|_| NetError::Timeout)??;
            Ok(Connection { exchange, timeout, trusts_ad_bit, liveness })
        }))
    }

    fn runtime_provider(&self) -> &TokioRuntimeProvider {
        &self.tokio
    }
}

impl DnsHandle for Connection {
    type Response = BoxStream<'static, Result<DnsResponse, NetError>>;
    type Runtime = TokioRuntimeProvider;

    fn send(&self, request: DnsRequest) -> Self::Response {
        stream::once(self.clone().query(request)).boxed()
    }
}

impl Connection {
    /// Sends a query. Fails on a timeout, and on a response that says nothing about the name.
    async fn query(self, mut request: DnsRequest) -> Result<DnsResponse, NetError> {
        // Use a fixed interval. The pool's own grows with every failure of the server, until a
        // single lost datagram causes a timeout.
        request.options_mut().retry_interval = RETRANSMIT;
        // Set AD in the query to request it in the response (RFC 6840 section 5.7).
        request.metadata.authentic_data |= self.trusts_ad_bit;
        let found_down = async {
            match &self.liveness {
                Some(liveness) => liveness.found_down(&self.exchange, self.timeout).await,
                None => std::future::pending().await,
            }
        };
        let mut response = tokio::select! {
            biased;
            response = self.exchange.send(request).first_answer() => response?,
            _ = time::timeout(self.timeout, found_down) => return Err(NetError::Timeout),
        };
        if !is_definitive(&response) {
            let code = response.response_code;
            return Err(io::Error::other(format!("the name server gave no usable response: {code}")).into());
        }
        if self.trusts_ad_bit {
            let secure = response.metadata.authentic_data;
            set_security_status(&mut response, secure);
        }
        Ok(response)
    }
}

/// Gives each record the security status of the whole response.
pub(crate) fn set_security_status(response: &mut Message, secure: bool) {
    let proof = if secure { Proof::Secure } else { Proof::Insecure };
    for record in response.answers.iter_mut().chain(&mut response.authorities) {
        record.proof = proof;
    }
}

/// Whether a response is a real answer, including NXDOMAIN and NODATA. Server errors are not, and
/// neither are referrals (RFC 2308 section 2.2), which we do not follow.
fn is_definitive(response: &DnsResponse) -> bool {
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
    fn an_empty_answer_is_definitive_and_a_referral_is_not() {
        let response = |referral: bool| {
            let mut message = Message::new(7, MessageType::Response, OpCode::Query);
            if referral {
                let server = RData::NS(NS(Name::from_ascii("a.root.example.").unwrap()));
                let record = Record::from_rdata(Name::root(), 60, server);
                message.authorities.push(record);
            }
            DnsResponse::from_message(message).unwrap()
        };
        assert!(!is_definitive(&response(true)));
        assert!(is_definitive(&response(false)));
    }
}
