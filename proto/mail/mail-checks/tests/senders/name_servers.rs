//! Answers that are too long for UDP, from two name servers.
use crate::{
    ELSEWHERE, MESSAGE, OWN, check, record, session, signed, signer, words,
    zone::{self, Zone},
};
use hickory_resolver::proto::{
    op::{Message, MessageType, OpCode},
    rr::Record,
};
use std::{io, net::SocketAddr};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
};

/// The response from `zone`, truncated if it is longer than `max_bytes`.
fn respond(zone: &Zone, request: &[u8], max_bytes: usize) -> Vec<u8> {
    let request = Message::from_vec(request).unwrap();
    let query = &request.queries[0];
    let mut response = Message::new(request.metadata.id, MessageType::Response, OpCode::Query);
    response.metadata.recursion_available = true;
    response.add_query(query.clone());
    match zone.answer(&zone::key(&query.name().to_ascii()), query.query_type()) {
        Ok(records) => {
            for data in records {
                response.add_answer(Record::from_rdata(query.name().clone(), 60, data));
            }
        }
        Err(code) => response.metadata.response_code = code,
    }
    if response.to_vec().unwrap().len() > max_bytes {
        response.answers.clear();
        response.metadata.truncation = true;
    }
    response.to_vec().unwrap()
}

async fn serve_tcp(zone: Zone, mut stream: TcpStream) -> io::Result<()> {
    loop {
        let mut request = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut request).await?;
        let response = respond(&zone, &request, u16::MAX.into());
        let length = u16::try_from(response.len()).unwrap().to_be_bytes();
        stream.write_all(&[&length[..], &response].concat()).await?;
    }
}

/// Binds one port for both protocols. A free TCP port may be taken for UDP.
async fn bind() -> (TcpListener, UdpSocket) {
    for _ in 0..20 {
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()).await {
            return (tcp, udp);
        }
    }
    panic!("no port is free for both TCP and UDP");
}

/// Serves `zone` over UDP and TCP until the test ends.
async fn name_server(zone: Zone) -> SocketAddr {
    let (tcp, udp) = bind().await;
    let address = tcp.local_addr().unwrap();
    tokio::spawn(async move {
        let mut buffer = [0; 1500];
        loop {
            tokio::select! {
                Ok((length, from)) = udp.recv_from(&mut buffer) => {
                    let response = respond(&zone, &buffer[..length], 1232);
                    udp.send_to(&response, from).await.unwrap();
                }
                Ok((stream, _)) = tcp.accept() => {
                    tokio::spawn(serve_tcp(zone.clone(), stream));
                }
            }
        }
    });
    address
}

#[tokio::test]
async fn with_two_name_servers_txt_answers_that_need_tcp_are_read() {
    let bank = signer("bank.example");
    let mut zone = Zone::default();
    for (owner, text) in [
        ("bank.example", format!("v=spf1 ip4:{OWN} -all")),
        ("_dmarc.bank.example", "v=DMARC1; p=reject".to_owned()),
        ("e1._domainkey.bank.example", record(&bank.key)),
    ] {
        zone = zone.txt(owner, &"x".repeat(5000)).txt(owner, &text);
    }
    let servers = vec![name_server(zone.clone()).await, name_server(zone).await];
    let checker = zone::checker(servers);
    let session = session(ELSEWHERE, "ann@bank.example");

    let forged = check(&checker, &session, MESSAGE, &[]).await;
    assert_eq!(words(&forged), "spf=fail dkim=none dmarc=fail arc=none");
    assert!(forged.refusal().is_some());
    let genuine = check(&checker, &session, &signed(&bank, MESSAGE), &[]).await;
    assert_eq!(words(&genuine), "spf=fail dkim=pass dmarc=pass arc=none");
}
