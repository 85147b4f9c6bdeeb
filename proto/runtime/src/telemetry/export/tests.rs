//! Tests of the export against a collector on loopback that demands a client certificate and a
//! token.
use super::{
    counters::Counters,
    transport::{Failure, Request},
    *,
};
use crate::{
    identity::provider,
    telemetry::{TelemetryConfig, attach, child, link, trace_ids::WithTraceIds},
    testing::{Authority, Files},
};
use axum::{body::Bytes, http::StatusCode, routing::post};
use http::HeaderMap;
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
    trace_service_server::{TraceService, TraceServiceServer},
};
use opentelemetry_sdk::trace::Sampler;
use prometheus_client::metrics::counter::Counter;
use prost::Message;
use std::sync::atomic::{AtomicUsize, Ordering};
use tonic::{
    Status,
    service::Routes,
    transport::{Certificate, Identity, Server, ServerTlsConfig, server::TcpIncoming},
};
use tracing_subscriber::{Layer, layer::SubscriberExt};

const PROTOCOLS: [&str; 2] = ["grpc", "http/protobuf"];

#[derive(Clone, Default)]
struct Collector {
    received: Arc<Mutex<Vec<ExportTraceServiceRequest>>>,
    /// How many further requests are answered as by an overloaded collector.
    overloads: Arc<AtomicUsize>,
}

impl Collector {
    /// Accepts a request, but reports one span as rejected.
    fn receive(
        &self,
        headers: &HeaderMap,
        request: ExportTraceServiceRequest,
    ) -> Result<ExportTraceServiceResponse, (StatusCode, Status)> {
        let token = headers.get("authorization").map(|v| v.to_str().unwrap());
        if token != Some("Bearer secret-1") {
            let echo = Status::unauthenticated(format!("{token:?}"));
            return Err((StatusCode::UNAUTHORIZED, echo));
        }
        if self.overloads.load(Ordering::SeqCst) > 0 {
            self.overloads.fetch_sub(1, Ordering::SeqCst);
            return Err((StatusCode::SERVICE_UNAVAILABLE, Status::unavailable("")));
        }
        self.received.lock().unwrap().push(request);
        let partial_success = Some(ExportTracePartialSuccess {
            rejected_spans: 1,
            error_message: String::new(),
        });
        Ok(ExportTraceServiceResponse { partial_success })
    }

    /// Serves both protocols on one port, and returns the port and the files of a client.
    fn start(&self) -> (u16, Files) {
        let _already = Arc::unwrap_or_clone(provider()).install_default();
        let authority = Authority::new();
        let own = authority.issue_for("127.0.0.1");
        let tls = ServerTlsConfig::new()
            .identity(Identity::from_pem(own.certificate, own.key))
            .client_ca_root(Certificate::from_pem(&authority.pem));
        let collector = self.clone();
        let http = post(async move |headers: HeaderMap, body: Bytes| {
            assert_eq!(headers["content-type"], "application/x-protobuf");
            let received = collector.receive(&headers, Message::decode(body).unwrap());
            received
                .map(|response| response.encode_to_vec())
                .map_err(|(code, status)| (code, status.message().to_owned()))
        });
        let routes = Routes::new(TraceServiceServer::new(self.clone()));
        let routes = routes.into_axum_router().route("/v1/traces", http);
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let port = incoming.local_addr().unwrap().port();
        let mut server = Server::builder()
            .accept_http1(true)
            .tls_config(tls)
            .unwrap();
        tokio::spawn(
            server
                .add_routes(routes.into())
                .serve_with_incoming(incoming),
        );
        let files = Files::new(&authority.issue_for("relay.example"), &authority.pem);
        std::fs::write(files.at("headers"), "Authorization=Bearer secret-1\r\n").unwrap();
        (port, files)
    }
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: tonic::Request<ExportTraceServiceRequest>,
    ) -> Result<tonic::Response<ExportTraceServiceResponse>, Status> {
        let (metadata, _, request) = request.into_parts();
        let received = self.receive(&metadata.into_headers(), request);
        received
            .map(tonic::Response::new)
            .map_err(|(_, status)| status)
    }
}

fn config(protocol: &str, port: u16, files: &Files) -> TelemetryConfig {
    TelemetryConfig {
        otlp_endpoint: Some(format!("https://127.0.0.1:{port}")),
        otlp_protocol: Some(sealane_yaml::parse(protocol).unwrap()),
        otlp_headers_file: Some(files.at("headers")),
        otlp_ca: Some(files.at("ca.crt")),
        otlp_certificate: Some(files.at("tls.crt")),
        otlp_key: Some(files.at("tls.key")),
        ..TelemetryConfig::default()
    }
}

fn settings(config: &TelemetryConfig) -> Settings {
    Settings::resolve("test", "1", config, &|_| None)
}

fn sender(config: &TelemetryConfig) -> (Sender, Counters) {
    let (target, counters) = (settings(config).targets.remove(0), Counters::default());
    (
        Sender::new(target, counters.clone(), CancellationToken::new()),
        counters,
    )
}

fn batch_of_three() -> Batch {
    Batch::new(3, &spans::encode(Resource::default(), Vec::new()))
}

async fn failure(sender: &mut Sender) -> String {
    match sender.attempt(Request::default()).await.unwrap_err() {
        Failure::Temporary { reason, .. } => format!("temporary: {reason}"),
        Failure::Permanent { reason } => format!("permanent: {reason}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn spans_reach_a_collector_over_mutual_tls_by_both_protocols() {
    for protocol in PROTOCOLS {
        let collector = Collector::default();
        let (port, files) = collector.start();
        let (pipelines, inputs) = Pipelines::new(&settings(&config(protocol, port, &files)));
        let counters = inputs.publisher.metrics.of(Signal::Traces);
        let layer = spans::layer(inputs.spans.unwrap(), Sampler::AlwaysOn);
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            let span = tracing::info_span!("attempt", message_id = "01AB", outcome = "failed");
            drop(child(|| tracing::info_span!("housekeeping")));
            drop(span.in_scope(|| child(|| tracing::info_span!("commit"))));
            link(
                &span,
                &format!("00-{}-{}-01", "ab".repeat(16), "cd".repeat(8)),
            );
        });
        pipelines.stop.cancel();
        join_all(pipelines.tasks).await;

        let request = collector.received.lock().unwrap().pop().unwrap();
        let [commit, attempt] = &request.resource_spans[0].scope_spans[0].spans[..] else {
            panic!("{request:?}");
        };
        assert_eq!(commit.parent_span_id, attempt.span_id);
        assert_eq!(attempt.links[0].trace_id, [0xab; 16]);
        assert!(attempt.attributes.iter().any(|a| a.key == "message.id"));
        assert_eq!(
            attempt.status.as_ref().unwrap().code().as_str_name(),
            "STATUS_CODE_ERROR"
        );
        assert_eq!((counters.exported.get(), counters.rejected.get()), (1, 1));
    }
}

#[tokio::test]
async fn both_ends_must_prove_their_identity() {
    for protocol in PROTOCOLS {
        let collector = Collector::default();
        let (port, files) = collector.start();
        let mut public_cas = config(protocol, port, &files);
        public_cas.otlp_ca = None;
        let reason = failure(&mut sender(&public_cas).0).await;
        assert!(reason.contains("UnknownIssuer"), "{reason}");

        let mut anonymous = config(protocol, port, &files);
        (anonymous.otlp_certificate, anonymous.otlp_key) = (None, None);
        failure(&mut sender(&anonymous).0).await;
        assert_eq!(collector.received.lock().unwrap().len(), 0);
    }
}

#[tokio::test]
async fn a_changed_file_is_used_at_once_and_no_error_shows_its_content() {
    for protocol in PROTOCOLS {
        let (port, files) = Collector::default().start();
        let (mut sender, _) = sender(&config(protocol, port, &files));
        for (content, expected) in [
            (
                "authorization=Bearer secret-2",
                "permanent: the collector returned",
            ),
            (
                "Authorization: Bearer secret-2",
                "headers: entry 1 is invalid",
            ),
        ] {
            std::fs::write(files.at("headers"), "authorization=Bearer%20secret-1").unwrap();
            assert_eq!(sender.attempt(Request::default()).await, Ok(1));
            std::fs::write(files.at("headers"), content).unwrap();
            let reason = failure(&mut sender).await;
            assert!(
                reason.contains(expected) && !reason.contains("secret"),
                "{reason}"
            );
        }
    }
}

#[tokio::test]
async fn a_batch_is_sent_again_after_a_temporary_failure() {
    for protocol in PROTOCOLS {
        let collector = Collector::default();
        collector.overloads.store(1, Ordering::SeqCst);
        let (port, files) = collector.start();
        let (mut sender, counters) = sender(&config(protocol, port, &files));
        sender.backoff.fill(Duration::ZERO);
        sender.send(batch_of_three()).await;
        assert_eq!((counters.exported.get(), counters.failed.get()), (2, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_for_a_silent_collector_is_dropped_and_counted() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    for protocol in PROTOCOLS {
        let address = silent.local_addr().unwrap();
        let yaml = format!("{{otlpEndpoint: 'http://{address}', otlpProtocol: {protocol}}}");
        let (mut sender, counters) = sender(&sealane_yaml::parse(&yaml).unwrap());
        sender.send(batch_of_three()).await;
        assert_eq!((counters.exported.get(), counters.failed.get()), (0, 3));
    }
}

fn new_queue<T>(stop: &CancellationToken) -> (Queue<T>, queue::Batches<T>) {
    let batching = crate::telemetry::settings::Batching {
        interval: Duration::from_secs(1),
        max_queued: 8,
        max_batch: 8,
    };
    queue::new(batching, Counter::default(), stop.clone())
}

#[tokio::test]
async fn log_lines_and_records_carry_the_trace_id_even_if_it_is_not_sampled() {
    let stop = CancellationToken::new();
    let ((span_queue, mut spans), (log_queue, mut records)) = (new_queue(&stop), new_queue(&stop));
    let file = tempfile::NamedTempFile::new().unwrap();
    let out = Arc::new(file.reopen().unwrap());
    let format = || {
        tracing_subscriber::fmt::layer()
            .with_ansi(false)
            .with_writer(out.clone())
    };
    let text = format().map_event_format(WithTraceIds::text);
    let json = format().json().map_event_format(WithTraceIds::json);
    let subscriber = tracing_subscriber::registry()
        .with(text.and_then(json).and_then(logs::LogLayer::new(log_queue)))
        .with(spans::layer(span_queue, Sampler::AlwaysOff));
    tracing::subscriber::with_default(subscriber, || {
        let span = tracing::info_span!("message");
        let trace = attach(&span);
        tracing::info!(size = 5, "received");
        drop(trace);
        tracing::warn!("outside");
        IS_EXPORTER.set(true);
        tracing::warn!("telemetry export failed");
        IS_EXPORTER.set(false);
    });
    stop.cancel();
    assert!(spans.next().await.is_none());

    let message = logs::encode(Resource::default(), records.next().await.unwrap());
    let [inside, outside] = &message.scope_logs[0].log_records[..] else {
        panic!("{message:?}");
    };
    assert_eq!(
        (inside.attributes[0].key.as_str(), inside.severity_number),
        ("size", 9)
    );
    assert!(outside.trace_id.is_empty());
    let trace = format!(
        "{:032x}",
        u128::from_be_bytes(inside.trace_id[..].try_into().unwrap())
    );
    let log = std::fs::read_to_string(file.path()).unwrap();
    let lines: Vec<&str> = log.lines().collect();
    assert!(
        lines[0].contains(&format!("received size=5 trace_id={trace} span_id=")),
        "{log}"
    );
    let json: serde_json::Value = serde_json::from_str(lines[1]).unwrap();
    assert_eq!(json["trace_id"], trace);
    assert_eq!(log.matches("trace_id").count(), 2, "{log}");
}
