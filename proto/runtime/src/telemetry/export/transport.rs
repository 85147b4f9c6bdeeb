//! One request to a collector, by OTLP/gRPC or OTLP/HTTP.
use super::credentials::Credentials;
use crate::{
    https::{self, Route, Server},
    telemetry::{Endpoint, Protocol, Signal, settings::Target},
    world::Socket,
};
use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Method, StatusCode,
    header::{CONTENT_TYPE, HOST, RETRY_AFTER},
    uri::PathAndQuery,
};
use http_body_util::Full;
use hyper_util::rt::TokioIo;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceResponse;
use prost::Message;
use rustls::{ClientConfig, pki_types::ServerName};
use std::{error::Error, io, sync::Arc, time::Duration};
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;
use tonic::{Code, Status, client::Grpc, metadata::MetadataMap, transport::Channel};
use tonic_prost::ProstCodec;

/// The maximum size of a collector's response in bytes.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// The request of any signal. All three consist of a list of resources in field 1. Ours has one
/// resource, which is encoded once for all attempts.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Request {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) resource: Bytes,
}

/// The response to any request: those of the three signals differ only in their names.
type Response = ExportTraceServiceResponse;

/// Why a request failed. The reason never quotes the collector, which may echo our credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Failure {
    /// The request may be repeated, but not before `retry_after`.
    Temporary {
        reason: String,
        retry_after: Duration,
    },
    Permanent {
        reason: String,
    },
}

impl Failure {
    pub(super) fn temporary(reason: impl ToString) -> Self {
        Self::Temporary {
            reason: reason.to_string(),
            retry_after: Duration::ZERO,
        }
    }
}

/// A client that connects when it is first used.
#[derive(Debug)]
pub(super) struct Transport {
    client: Client,
    headers: HeaderMap,
}

#[derive(Debug)]
enum Client {
    Grpc(Grpc<Channel>),
    Http(https::Client),
}

impl Transport {
    pub(super) fn new(target: &Target, credentials: &Credentials) -> anyhow::Result<Self> {
        let (mut headers, tls) = (credentials.headers(target)?, credentials.tls()?);
        let client = match target.protocol {
            Protocol::Grpc => {
                let client = Grpc::new(channel(&target.endpoint, tls)?);
                Client::Grpc(client.max_decoding_message_size(MAX_RESPONSE_BYTES))
            }
            Protocol::HttpProtobuf => {
                headers.insert(HOST, target.endpoint.authority().try_into()?);
                let protobuf = HeaderValue::from_static("application/x-protobuf");
                headers.insert(CONTENT_TYPE, protobuf);
                Client::Http(https::Client::new(Arc::new(tls)))
            }
        };
        Ok(Self { client, headers })
    }

    /// Sends `request`, and returns how many of its items the collector rejected. The caller sets
    /// the deadline.
    pub(super) async fn send(&mut self, target: &Target, request: Request) -> Result<u64, Failure> {
        let headers = self.headers.clone();
        let response = match &mut self.client {
            Client::Grpc(client) => call(client, target.signal, headers, request).await?,
            Client::Http(client) => post(client, &target.endpoint, headers, request).await?,
        };
        let rejected = response.partial_success.map_or(0, |p| p.rejected_spans);
        Ok(u64::try_from(rejected).unwrap_or(0))
    }
}

fn channel(endpoint: &Endpoint, mut tls: ClientConfig) -> anyhow::Result<Channel> {
    tls.alpn_protocols = vec![b"h2".to_vec()];
    let tls = if endpoint.is_tls {
        let name = ServerName::try_from(endpoint.host().to_owned())?;
        Some((TlsConnector::from(Arc::new(tls)), name))
    } else {
        None
    };
    let address = endpoint.socket_address();
    // With `https` tonic would insist on its own TLS, so only the origin has the real scheme.
    let builder = tonic::transport::Endpoint::from_shared(format!("http://{address}"))?
        .origin(endpoint.to_string().parse()?)
        .user_agent(concat!("sealane/", env!("CARGO_PKG_VERSION")))?;
    let connect = tower::service_fn(move |_| {
        let (address, tls) = (address.clone(), tls.clone());
        async move {
            let socket = Socket::connect(&address).await?;
            let stream = match tls {
                Some((tls, name)) => Either::Left(tls.connect(name, socket).await?),
                None => Either::Right(socket),
            };
            io::Result::Ok(TokioIo::new(stream))
        }
    });
    Ok(builder.connect_with_connector_lazy(connect))
}

async fn call(
    client: &mut Grpc<Channel>,
    signal: Signal,
    headers: HeaderMap,
    request: Request,
) -> Result<Response, Failure> {
    let path = PathAndQuery::from_static(match signal {
        Signal::Traces => "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
        Signal::Metrics => "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export",
        Signal::Logs => "/opentelemetry.proto.collector.logs.v1.LogsService/Export",
    });
    let mut request = tonic::Request::new(request);
    *request.metadata_mut() = MetadataMap::from_headers(headers);
    client.ready().await.map_err(|e| connection_failure(&e))?;
    match client.unary(request, path, ProstCodec::default()).await {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => Err(grpc_failure(&status)),
    }
}

/// Applies the table of retryable codes in "Failures" of OTLP/gRPC.
fn grpc_failure(status: &Status) -> Failure {
    // Only a status that tonic made from a local error has a source.
    if let Some(cause) = status.source() {
        return connection_failure(cause);
    }
    let reason = format!("the collector returned the gRPC status {:?}", status.code());
    match status.code() {
        Code::Cancelled
        | Code::DeadlineExceeded
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unavailable
        | Code::DataLoss => Failure::temporary(reason),
        _ => Failure::Permanent { reason },
    }
}

/// Reports the root cause, because the outer errors only say "transport error".
fn connection_failure(mut error: &dyn Error) -> Failure {
    while let Some(cause) = error.source() {
        error = cause;
    }
    Failure::temporary(error)
}

async fn post(
    client: &https::Client,
    endpoint: &Endpoint,
    headers: HeaderMap,
    request: Request,
) -> Result<Response, Failure> {
    let route = if endpoint.is_tls {
        Route::Configured
    } else {
        Route::ConfiguredPlain
    };
    let (host, port) = (endpoint.host(), endpoint.port());
    let mut request = http::Request::new(Full::from(request.encode_to_vec()));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = endpoint.path.parse().expect("the path comes from a URI");
    *request.headers_mut() = headers;
    let sent = client.send(Server { host, port, route }, request, MAX_RESPONSE_BYTES);
    let (head, body) = sent.await.map_err(|e| connection_failure(&e))?.into_parts();
    if !head.status.is_success() {
        return Err(http_failure(head.status, &head.headers));
    }
    // The status decides. Some services answer with a body that is not protobuf.
    Ok(Response::decode(body.unwrap_or_default()).unwrap_or_default())
}

/// Applies "Retryable Response Codes" and "Throttling" of OTLP/HTTP.
fn http_failure(status: StatusCode, headers: &HeaderMap) -> Failure {
    let reason = format!("the collector returned the HTTP status {status}");
    if !matches!(status.as_u16(), 429 | 502..=504) {
        return Failure::Permanent { reason };
    }
    let seconds = headers
        .get(RETRY_AFTER)
        .and_then(|v| v.to_str().ok()?.parse().ok());
    let retry_after = Duration::from_secs(seconds.unwrap_or(0));
    Failure::Temporary {
        reason,
        retry_after,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_failures_that_otlp_lists_are_temporary() {
        let wait = |failure| match failure {
            Failure::Temporary { retry_after, .. } => Some(retry_after.as_secs()),
            Failure::Permanent { .. } => None,
        };
        let headers = HeaderMap::from_iter([(RETRY_AFTER, HeaderValue::from(7))]);
        for (status, expected) in [
            (StatusCode::TOO_MANY_REQUESTS, Some(7)),
            (StatusCode::SERVICE_UNAVAILABLE, Some(7)),
            (StatusCode::BAD_REQUEST, None),
            (StatusCode::INTERNAL_SERVER_ERROR, None),
        ] {
            assert_eq!(wait(http_failure(status, &headers)), expected, "{status}");
        }
        assert_eq!(wait(grpc_failure(&Status::unavailable(""))), Some(0));
        assert_eq!(wait(grpc_failure(&Status::invalid_argument(""))), None);
    }
}
