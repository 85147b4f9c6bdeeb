//! DNS servers for tests, and a web server.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]
use hickory_resolver::proto::{
    op::{Message, MessageType, OpCode, Query, ResponseCode},
    rr::{
        Name, RData, Record, RecordType,
        rdata::{MX, TXT},
    },
};
use std::net::{IpAddr, SocketAddr};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
};

pub mod internet;
pub mod signed;
pub mod unbound;
mod web;

#[cfg(test)]
pub(crate) use web::tls;
pub use web::{WebServer, web_server};

/// Names below this one are answered with the AD bit, as a server does that checked their
/// signatures.
const CHECKED: &str = ".checked.example";

/// A pseudo response code that makes the test server drop the query.
pub const SILENCE: ResponseCode = ResponseCode::Unknown(0xfff);

/// Answers each query from a function; runs until the test ends.
pub async fn dns_server(
    answer: impl Fn(&str, RecordType) -> Result<Vec<RData>, ResponseCode> + Send + 'static,
) -> SocketAddr {
    serve(None, move |name, kind| Some(answer(name, kind))).await
}

/// Starts a name server with names of its own, as a company has one. Where the function returns
/// `None`, the query goes to `upstream`.
pub async fn split_horizon(
    upstream: SocketAddr,
    answer: impl Fn(&str, RecordType) -> Option<Result<Vec<RData>, ResponseCode>> + Send + 'static,
) -> SocketAddr {
    serve(Some(upstream), answer).await
}

async fn serve(
    upstream: Option<SocketAddr>,
    answer: impl Fn(&str, RecordType) -> Option<Result<Vec<RData>, ResponseCode>> + Send + 'static,
) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    tokio::spawn(async move {
        let mut buffer = [0; 4096];
        while let Ok((n, from)) = socket.recv_from(&mut buffer).await {
            let request = Message::from_vec(&buffer[..n]).unwrap();
            let query: Query = request.queries[0].clone();
            let mut response = Message::new(request.metadata.id, MessageType::Response, OpCode::Query);
            response.metadata.recursion_available = true;
            response.add_query(query.clone());
            let name = query.name().to_ascii().to_ascii_lowercase();
            response.metadata.authentic_data =
                request.metadata.authentic_data && name.trim_end_matches('.').ends_with(CHECKED);
            match answer(name.trim_end_matches('.'), query.query_type()) {
                Some(Ok(records)) => {
                    for data in records {
                        response.add_answer(Record::from_rdata(query.name().clone(), 60, data));
                    }
                }
                Some(Err(SILENCE)) => continue,
                Some(Err(code)) => response.metadata.response_code = code,
                None => response = exchange(upstream.unwrap(), &request).await,
            }
            socket.send_to(&response.to_vec().unwrap(), from).await.unwrap();
        }
    });
    address
}

/// Sends one request by TCP, and returns the response.
async fn exchange(server: SocketAddr, request: &Message) -> Message {
    let request = request.to_vec().unwrap();
    let length = u16::try_from(request.len()).unwrap().to_be_bytes();
    let mut stream = TcpStream::connect(server).await.unwrap();
    stream.write_all(&[&length, &request[..]].concat()).await.unwrap();
    let mut response = vec![0; stream.read_u16().await.unwrap().into()];
    stream.read_exact(&mut response).await.unwrap();
    Message::from_vec(&response).unwrap()
}

pub fn mx(preference: u16, host: &str) -> RData {
    RData::MX(MX::new(preference, Name::from_ascii(host).unwrap()))
}

/// A TXT record, in as many strings as the text needs.
pub fn txt(text: &str) -> RData {
    RData::TXT(TXT::try_new(text.as_bytes().chunks(255)).unwrap())
}

pub fn ip(text: &str) -> RData {
    RData::from(text.parse::<IpAddr>().unwrap())
}

/// A domain with these exchanges, named `m<preference>.<domain>`.
pub async fn exchange_server(domain: &'static str, exchanges: Vec<(u16, &'static str)>) -> SocketAddr {
    dns_server(move |name, kind| {
        let host = |preference: u16| format!("m{preference}.{domain}");
        Ok(match kind {
            RecordType::MX if name == domain => {
                exchanges.iter().map(|(p, _)| mx(*p, &format!("{}.", host(*p)))).collect()
            }
            RecordType::A => exchanges.iter().filter(|(p, _)| host(*p) == name).map(|(_, a)| ip(a)).collect(),
            _ => vec![],
        })
    })
    .await
}
