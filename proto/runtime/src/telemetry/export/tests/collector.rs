//! A collector on loopback that demands a client certificate and a token.
use crate::{identity::provider, testing::Files};
use axum::{
    body::Bytes,
    response::{IntoResponse, Response},
    routing::post,
};
use flate2::read::GzDecoder;
use http::{HeaderMap, StatusCode};
use opentelemetry_proto::tonic::collector::{
    logs::v1::{logs_service_server::*, *},
    metrics::v1::{metrics_service_server::*, *},
    trace::v1::{trace_service_server::*, *},
};
use prost::Message;
use sealane_test_kit::pki::Authority;
use std::{
    io::Read,
    sync::{Arc, Mutex},
    time::Duration,
};
use tonic::{
    Code, Status,
    codec::CompressionEncoding::Gzip,
    service::Routes,
    transport::{Certificate, Identity, Server, ServerTlsConfig, server::TcpIncoming},
};
use tonic_types::{ErrorDetails, StatusExt};

/// The status of a refusal in both protocols, and the pause in seconds that it asks for.
pub(super) type Refusal = (StatusCode, Code, Option<u64>);
/// The header fields and the uncompressed message of an accepted request.
type Received = (HeaderMap, Vec<u8>);

#[derive(Clone, Default)]
pub(super) struct Collector {
    pub(super) received: Arc<Mutex<Vec<Received>>>,
    /// The reply to the next request.
    pub(super) refusal: Arc<Mutex<Option<Refusal>>>,
}

impl Collector {
    /// Accepts a request, but reports one item as rejected. All signals encode that alike.
    fn receive(&self, headers: HeaderMap, request: Vec<u8>) -> Result<Vec<u8>, Refusal> {
        if headers["authorization"] != "Bearer secret-1" {
            return Err((StatusCode::UNAUTHORIZED, Code::Unauthenticated, None));
        }
        if let Some(refusal) = self.refusal.lock().unwrap().take() {
            return Err(refusal);
        }
        self.received.lock().unwrap().push((headers, request));
        let partial_success = Some(ExportTracePartialSuccess { rejected_spans: 1, error_message: String::new() });
        Ok(ExportTraceServiceResponse { partial_success }.encode_to_vec())
    }

    fn http(&self, headers: HeaderMap, body: &[u8]) -> Response {
        assert_eq!(headers["content-type"], "application/x-protobuf");
        let mut request = Vec::new();
        if headers.contains_key("content-encoding") {
            GzDecoder::new(body).read_to_end(&mut request).unwrap();
        } else {
            request.extend(body);
        }
        let echo = headers["authorization"].to_str().unwrap().to_owned();
        let refuse = |(status, _, pause): Refusal| (status, pause.map(|seconds| [("retry-after", seconds)]), echo);
        self.receive(headers, request).map_err(refuse).into_response()
    }

    fn grpc<R: Message + Default>(&self, request: tonic::Request<impl Message>) -> Result<R, Status> {
        let (metadata, _, request) = request.into_parts();
        let echo = format!("{:?}", metadata.get("authorization").map(|v| v.to_str()));
        match self.receive(metadata.into_headers(), request.encode_to_vec()) {
            Ok(response) => Ok(R::decode(&response[..]).unwrap()),
            Err((_, code, None)) => Err(Status::new(code, echo)),
            Err((_, code, pause)) => {
                let details = ErrorDetails::with_retry_info(pause.map(Duration::from_secs));
                Err(Status::with_error_details(code, echo, details))
            }
        }
    }

    /// Serves both protocols on one port, and returns the port and the files of a client.
    pub(super) fn start(&self) -> (u16, Files) {
        let _already = Arc::unwrap_or_clone(provider()).install_default();
        let authority = Authority::new();
        let own = authority.issue(&["127.0.0.1"]);
        let tls = ServerTlsConfig::new()
            .identity(Identity::from_pem(own.certificate, own.key))
            .client_ca_root(Certificate::from_pem(&authority.pem));
        let collector = self.clone();
        let http = post(async move |headers: HeaderMap, body: Bytes| collector.http(headers, &body));
        let routes = Routes::new(TraceServiceServer::new(self.clone()).accept_compressed(Gzip))
            .add_service(MetricsServiceServer::new(self.clone()).accept_compressed(Gzip))
            .add_service(LogsServiceServer::new(self.clone()).accept_compressed(Gzip));
        let routes = routes.into_axum_router().route("/v1/{signal}", http);
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let port = incoming.local_addr().unwrap().port();
        let server = Server::builder().accept_http1(true).tls_config(tls);
        let server = server.unwrap().add_routes(routes.into());
        tokio::spawn(server.serve_with_incoming(incoming));
        let files = Files::new(&authority.issue(&["relay.example"]), &authority.pem);
        std::fs::write(files.at("headers"), "Authorization=Bearer secret-1\r\n").unwrap();
        (port, files)
    }
}

macro_rules! serve {
    ($service:ident: $request:ty => $response:ty) => {
        #[tonic::async_trait]
        impl $service for Collector {
            async fn export(&self, request: tonic::Request<$request>) -> Result<tonic::Response<$response>, Status> {
                self.grpc(request).map(tonic::Response::new)
            }
        }
    };
}

serve!(TraceService: ExportTraceServiceRequest => ExportTraceServiceResponse);
serve!(MetricsService: ExportMetricsServiceRequest => ExportMetricsServiceResponse);
serve!(LogsService: ExportLogsServiceRequest => ExportLogsServiceResponse);
