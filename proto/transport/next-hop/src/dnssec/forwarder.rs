//! The only name server that libunbound knows: a socket on loopback that passes each query to our
//! own name servers.
//!
//! Given those servers directly, libunbound would choose among them at random, and would count a
//! server as down after a few slow domains. Through the forwarder, validated look-ups have the same
//! order of servers, timeouts and fallback to TCP as all others. It also means that the C library
//! reads only messages that hickory has parsed and written again.
use crate::name_servers::Pool;
use futures_util::{StreamExt, stream::FuturesUnordered};
use hickory_resolver::proto::op::{Edns, Message, MessageType, OpCode, ResponseCode};
use std::{
    io,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
};
use tokio::net::UdpSocket;

/// The maximum number of unanswered queries, counting those that libunbound has repeated.
const MAX_QUERIES: usize = 8192;

/// The largest UDP payload in bytes. Loopback carries it whole, so libunbound needs no TCP.
const MAX_DATAGRAM: u16 = 65_507;

pub(super) struct Forwarder {
    socket: UdpSocket,
    pool: Pool,
}

impl Forwarder {
    /// Binds a free port of 127.0.0.1, and returns it too.
    pub(super) fn bind(pool: Pool) -> io::Result<(Self, SocketAddrV4)> {
        let socket = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        socket.set_nonblocking(true)?;
        let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, socket.local_addr()?.port());
        let socket = UdpSocket::from_std(socket)?;
        Ok((Self { socket, pool }, address))
    }

    /// Answers queries until it is dropped.
    pub(super) async fn serve(self) {
        let mut pending = FuturesUnordered::new();
        let mut buffer = [0; 512];
        loop {
            tokio::select! {
                // Prefer reading, because the socket drops datagrams when its buffer is full.
                biased;
                received = self.socket.recv_from(&mut buffer), if pending.len() < MAX_QUERIES => {
                    if let Ok((length, client)) = received
                        && let Ok(request) = Message::from_vec(&buffer[..length])
                    {
                        pending.push(self.answer(request, client));
                    }
                }
                Some(()) = pending.next() => {}
            }
        }
    }

    async fn answer(&self, request: Message, client: SocketAddr) {
        let Some(query) = request.queries.first() else {
            return;
        };
        let checking_disabled = request.metadata.checking_disabled;
        let mut response = Message::new(request.metadata.id, MessageType::Response, OpCode::Query);
        response.metadata.recursion_desired = true;
        response.metadata.recursion_available = true;
        response.metadata.checking_disabled = checking_disabled;
        response.add_query(query.clone());
        let edns = response.edns.insert(Edns::new());
        edns.set_max_payload(MAX_DATAGRAM).set_dnssec_ok(true);

        let upstream = self.pool.query(query.clone(), checking_disabled).await;
        let encoded = upstream.ok().and_then(|upstream| {
            let mut response = response.clone();
            response.metadata.response_code = upstream.metadata.response_code;
            response.answers = upstream.answers;
            response.authorities = upstream.authorities;
            let encoded = response.to_vec().ok()?;
            (encoded.len() <= MAX_DATAGRAM.into()).then_some(encoded)
        });
        response.metadata.response_code = ResponseCode::ServFail;
        if let Some(encoded) = encoded.or_else(|| response.to_vec().ok()) {
            // If this is lost, libunbound asks again.
            let _ = self.socket.send_to(&encoded, client).await;
        }
    }
}
