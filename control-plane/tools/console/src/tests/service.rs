//! The service on real sockets, and the calls that a console makes.
use super::{pki::Pki, provider::Provider};
use crate::{members::Members, service, session::lock};
use axum::Router;
use bytes::Bytes;
use http::{HeaderMap, Request, header::HOST};
use http_body_util::Full;
use sealane_runtime::{
    https::{Client, Route, Server},
    identity::{PERSON_KEY, Person},
};
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{net::TcpListener, task::yield_now, time::timeout};
use tokio_util::sync::CancellationToken;
use tonic::{
    Status,
    service::Routes,
    transport::{Endpoint, server::TcpIncoming},
};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the status of a GET request, which is repeated until the server listens.
async fn status(client: &Client, address: SocketAddr, route: Route<'_>, path: &str) -> u16 {
    let server = Server { host: "127.0.0.1", port: address.port(), route };
    loop {
        let request = Request::get(path).header(HOST, "console.example");
        let request = request.body(Full::new(Bytes::new())).unwrap();
        match Box::pin(client.send(server, request, 1 << 20)).await {
            Ok(response) => return response.status().as_u16(),
            Err(_) => yield_now().await,
        }
    }
}

#[tokio::test]
async fn the_service_is_ready_without_its_provider_and_stops_when_asked() {
    let provider = Provider::start().await;
    provider.behaviour().is_down = true;
    let free = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let [https, probes] = free.map(|listener| listener.local_addr().unwrap());
    let mut config = provider.config();
    config.listen = https;
    config.metrics_listen = Some(probes);
    let client = Client::with_roots(crate::config::provider_roots(&config.oidc).unwrap());
    let identity = provider.pki.identity("web");
    let stop = CancellationToken::new();
    let running = tokio::spawn(Box::pin(service::serve(config, identity, stop.clone())));
    for (address, route, path, expected) in [
        (probes, Route::ConfiguredPlain, "/readyz", 200),
        (https, Route::Configured, "/cluster", 303),
        (https, Route::Configured, "/login", 503),
    ] {
        let found = timeout(TIMEOUT, status(&client, address, route, path)).await;
        assert_eq!(found.unwrap(), expected, "{path}");
    }
    stop.cancel();
    running.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_service_names_the_person_in_every_call_and_a_persons_own_console_in_none() {
    let named = Arc::new(Mutex::new(Vec::new()));
    let seen = named.clone();
    let node = Router::new().fallback(move |headers: HeaderMap| async move {
        lock(&seen).push(headers.get(PERSON_KEY).cloned());
        Status::permission_denied("no").into_http::<axum::body::Body>()
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = tonic::transport::Server::builder().add_routes(Routes::from(node));
    tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();

    let pki = Pki::new();
    for (identity, is_service) in [("web", true), ("admin", false)] {
        let nodes = vec![(address.clone(), endpoint.connect_lazy().into())];
        let members = Members::new(pki.identity(identity), nodes);
        for person in ["helpdesk/ann", "admin/bob"] {
            let person: Person = person.parse().unwrap();
            let cluster = members.cluster(&person).await;
            Box::pin(cluster.survey(TIMEOUT)).await;
            let calls = std::mem::take(&mut *lock(&named));
            let expected = is_service.then(|| person.header_value());
            assert!(!calls.is_empty() && calls.iter().all(|call| *call == expected));
        }
    }
}
