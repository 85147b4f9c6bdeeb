mod collector;

use super::{counters::Counters, sender::Failure, *};
use crate::{
    telemetry::{Compression, TelemetryConfig, attach, child, link, logs, spans, trace_ids::WithTraceIds},
    testing::Files,
};
use collector::{Collector, Refusal};
use http::StatusCode;
use opentelemetry_proto::tonic::{collector::trace::v1::ExportTraceServiceRequest, logs::v1::LogRecord};
use opentelemetry_sdk::trace::Sampler;
use prometheus_client::metrics::counter::Counter;
use prost::Message;
use std::time::Instant;
use tokio::{io::AsyncReadExt, net::TcpListener};
use tonic::Code;
use tracing_subscriber::{Layer, filter::LevelFilter, layer::SubscriberExt, util::SubscriberInitExt};

const PROTOCOLS: [&str; 2] = ["grpc", "http/protobuf"];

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

fn plain_config(protocol: &str, listener: &TcpListener) -> TelemetryConfig {
    let address = listener.local_addr().unwrap();
    let yaml = format!("{{otlpEndpoint: 'http://{address}', otlpProtocol: {protocol}}}");
    sealane_yaml::parse(&yaml).unwrap()
}

/// Returns a sender that pauses only if the collector asks for it.
fn sender(config: &TelemetryConfig) -> (Sender, Counters) {
    let mut settings = settings(config);
    let counters = Counters::default();
    let target = settings.targets.remove(0);
    let stop = CancellationToken::new();
    let mut sender = Sender::new(target, settings.resource, counters.clone(), stop);
    sender.first_pause = Duration::ZERO;
    (sender, counters)
}

async fn batch_of_three(signal: Signal) -> Batch {
    let stop = CancellationToken::new();
    let (span_queue, mut spans) = new_queue(&stop);
    let (log_queue, mut records) = new_queue(&stop);
    let subscriber = tracing_subscriber::registry()
        .with(logs::LogLayer::new(log_queue).with_filter(LevelFilter::INFO))
        .with(spans::layer(span_queue, Sampler::AlwaysOn));
    let mut registry = Registry::default();
    tracing::subscriber::with_default(subscriber, || {
        for name in ["a", "b", "c"] {
            tracing::info_span!("message").in_scope(|| tracing::info!("received"));
            registry.register(name, "", <Counter>::default());
        }
    });
    stop.cancel();
    match signal {
        Signal::Traces => Batch::spans(spans.next().await.unwrap()),
        Signal::Logs => Batch::Logs(records.next().await.unwrap()),
        Signal::Metrics => {
            let mut bridge = Bridge::new(Resource::builder_empty().build());
            let (points, metrics) = bridge.collect(&Mutex::new(registry));
            Batch::Metrics { points, metrics }
        }
    }
}

async fn failure(sender: &mut Sender) -> String {
    match sender.export(&Batch::Spans(Vec::new())).await.unwrap_err() {
        Failure::Temporary(reason) => format!("temporary: {reason}"),
        Failure::Final(reason) => format!("final: {reason}"),
    }
}

#[tokio::test]
async fn spans_reach_a_collector_over_mutual_tls_by_both_protocols() {
    for protocol in PROTOCOLS {
        let collector = Collector::default();
        let (port, files) = collector.start();
        let (pipelines, inputs) = Pipelines::new(&settings(&config(protocol, port, &files)));
        let layer = spans::layer(inputs.spans.unwrap(), Sampler::AlwaysOn);
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            let span = tracing::info_span!("attempt", message_id = "01AB", outcome = "failed");
            drop(child(|| tracing::info_span!("housekeeping")));
            drop(span.in_scope(|| child(|| tracing::info_span!("commit"))));
            link(&span, &format!("00-{}-{}-01", "ab".repeat(16), "cd".repeat(8)));
        });
        pipelines.stop.cancel();
        join_all(pipelines.tasks).await;

        let (_, request) = collector.received.lock().unwrap().pop().unwrap();
        let request = ExportTraceServiceRequest::decode(&request[..]).unwrap();
        let [commit, attempt] = &request.resource_spans[0].scope_spans[0].spans[..] else {
            panic!("{request:?}");
        };
        assert_eq!(commit.parent_span_id, attempt.span_id);
        assert_eq!(attempt.links[0].trace_id, [0xab; 16]);
        assert!(attempt.attributes.iter().any(|a| a.key == "message.id"));
        assert_eq!(attempt.status.as_ref().unwrap().code().as_str_name(), "STATUS_CODE_ERROR");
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
        anonymous.otlp_certificate = None;
        anonymous.otlp_key = None;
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
            ("authorization=Bearer secret-2", "final: "),
            ("Authorization: Bearer secret-2", "headers: entry 1 is invalid"),
        ] {
            std::fs::write(files.at("headers"), "authorization=Bearer%20secret-1").unwrap();
            sender.export(&Batch::Spans(Vec::new())).await.unwrap();
            std::fs::write(files.at("headers"), content).unwrap();
            let reason = failure(&mut sender).await;
            assert!(reason.contains(expected) && !reason.contains("secret"), "{reason}");
        }
    }
}

/// Sends a compressed batch of each signal by each protocol to a collector that refuses it once.
/// `expected` has the numbers of exported, rejected and failed items.
async fn send_after(refusal: Refusal, expected: [u64; 3]) {
    let _log = tracing_subscriber::registry().with(rejections()).set_default();
    let send = async |protocol, signal| {
        let case = format!("{protocol} {signal:?} {refusal:?}");
        let collector = Collector::default();
        *collector.refusal.lock().unwrap() = Some(refusal);
        let (port, files) = collector.start();
        let (mut sender, counters) = sender(&TelemetryConfig {
            otlp_signals: Some(vec![signal]),
            otlp_compression: Some(Compression::Gzip),
            ..config(protocol, port, &files)
        });
        let began = Instant::now();
        sender.send(batch_of_three(signal).await).await;
        let pause = Duration::from_secs(refusal.2.unwrap_or(0));
        assert!(began.elapsed() >= pause, "{case}");
        let counters = [counters.exported, counters.rejected, counters.failed];
        assert_eq!(counters.map(|counter| counter.get()), expected, "{case}");
        for (headers, _) in collector.received.lock().unwrap().iter() {
            let encoding = headers.get("grpc-encoding").or(headers.get("content-encoding"));
            assert_eq!(encoding.unwrap(), "gzip", "{case}");
        }
    };
    let cases = PROTOCOLS.map(|protocol| Signal::ALL.map(|signal| Box::pin(send(protocol, signal))));
    join_all(cases.into_iter().flatten()).await;
}

#[tokio::test]
async fn a_batch_is_sent_again_after_the_pause_that_the_collector_asks_for() {
    for refusal in [
        (StatusCode::TOO_MANY_REQUESTS, Code::ResourceExhausted, Some(1)),
        (StatusCode::SERVICE_UNAVAILABLE, Code::Unavailable, Some(1)),
        (StatusCode::TOO_MANY_REQUESTS, Code::Unavailable, None),
    ] {
        send_after(refusal, [2, 1, 0]).await;
    }
}

#[tokio::test]
async fn a_batch_is_dropped_after_a_permanent_refusal() {
    for refusal in [
        (StatusCode::PAYLOAD_TOO_LARGE, Code::ResourceExhausted, None),
        (StatusCode::INTERNAL_SERVER_ERROR, Code::Internal, None),
    ] {
        send_after(refusal, [0, 0, 3]).await;
    }
}

#[tokio::test]
async fn a_batch_is_sent_again_if_the_connection_breaks_before_the_response() {
    for protocol in PROTOCOLS {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (mut sender, counters) = sender(&plain_config(protocol, &listener));
        let mut requests = 0;
        let hang_up = async {
            loop {
                let (mut socket, _) = listener.accept().await.unwrap();
                socket.read_exact(&mut [0; 400]).await.unwrap();
                requests += 1;
            }
        };
        let batch = batch_of_three(Signal::Traces).await;
        tokio::select! {
            () = sender.send(batch) => {}
            () = hang_up => {}
        }
        assert_eq!((requests, counters.failed.get()), (5, 3), "{protocol}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_for_a_silent_collector_is_dropped_and_counted() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    for protocol in PROTOCOLS {
        let (mut sender, counters) = sender(&plain_config(protocol, &silent));
        sender.send(batch_of_three(Signal::Traces).await).await;
        assert_eq!((counters.exported.get(), counters.failed.get()), (0, 3));
    }
}

fn new_queue<T>(stop: &CancellationToken) -> (Queue<T>, queue::Batches<T>) {
    let batching =
        crate::telemetry::settings::Batching { interval: Duration::from_secs(1), max_queued: 8, max_batch: 8 };
    queue::new(batching, Counter::default(), stop.clone())
}

#[tokio::test]
async fn log_lines_and_records_carry_the_trace_id_even_if_it_is_not_sampled() {
    let stop = CancellationToken::new();
    let (span_queue, mut spans) = new_queue(&stop);
    let (log_queue, mut records) = new_queue(&stop);
    let file = tempfile::NamedTempFile::new().unwrap();
    let out = Arc::new(file.reopen().unwrap());
    let format = || tracing_subscriber::fmt::layer().with_ansi(false).with_writer(out.clone());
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

    let records = records.next().await.unwrap();
    let records: Vec<LogRecord> = records.iter().map(LogRecord::from).collect();
    let [inside, outside] = &records[..] else {
        panic!("{records:?}");
    };
    assert_eq!((inside.attributes[0].key.as_str(), inside.severity_number), ("size", 9));
    assert!(outside.trace_id.is_empty());
    let trace = format!("{:032x}", u128::from_be_bytes(inside.trace_id[..].try_into().unwrap()));
    let log = std::fs::read_to_string(file.path()).unwrap();
    let lines: Vec<&str> = log.lines().collect();
    assert!(lines[0].contains(&format!("received size=5 trace_id={trace} span_id=")), "{log}");
    let json: serde_json::Value = serde_json::from_str(lines[1]).unwrap();
    assert_eq!(json["trace_id"], trace);
    assert_eq!(log.matches("trace_id").count(), 2, "{log}");
}
