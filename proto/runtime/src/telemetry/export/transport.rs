//! Configures the exporters of opentelemetry-otlp, and gives them connections that follow our rules
//! for TLS.
//!
//! The library lets `OTEL_EXPORTER_OTLP_HEADERS` override the header fields that it is given, and we
//! promise the opposite. So both transports replace the fields of each request.
use super::{credentials::Credentials, outcome};
use crate::{
    https::{self, Route, Server},
    telemetry::{Compression, Protocol, settings::Target},
    world::Socket,
};
use bytes::Bytes;
use http::{
    HeaderMap, Request, Response,
    header::{CONTENT_ENCODING, CONTENT_TYPE, HOST},
};
use http_body_util::Full;
use hyper_util::rt::TokioIo;
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_otlp::{self as otlp, RetryPolicy, WithExportConfig, WithHttpConfig, WithTonicConfig};
use rustls::{ClientConfig, pki_types::ServerName};
use std::{io, sync::Arc, time::Duration};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_util::either::Either;
use tonic::{metadata::MetadataMap, transport::Channel};

/// The time after which the library begins no further retry of a batch. It calls this its timeout.
pub(super) const RETRY_DEADLINE: Duration = Duration::from_secs(150);
/// The maximum size of a collector's HTTP response in bytes.
const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// A client that connects when it is first used.
#[derive(Debug)]
pub(super) enum Transport {
    Grpc(Grpc),
    Http(Http),
}

impl Transport {
    pub(super) fn new(target: &Arc<Target>, credentials: &Credentials) -> anyhow::Result<Self> {
        let headers = credentials.headers(target)?;
        let tls = credentials.tls()?;
        Ok(match target.protocol {
            Protocol::Grpc => Self::Grpc(Grpc { channel: channel(target, tls)?, target: target.clone(), headers }),
            Protocol::HttpProtobuf => {
                Self::Http(Http { client: https::Client::new(Arc::new(tls)), target: target.clone(), headers })
            }
        })
    }
}

#[derive(Debug)]
pub(super) struct Grpc {
    channel: Channel,
    target: Arc<Target>,
    headers: HeaderMap,
}

impl Grpc {
    pub(super) fn configure<B>(&self, builder: B, retries: RetryPolicy) -> B
    where
        B: WithExportConfig + WithTonicConfig,
    {
        let metadata = MetadataMap::from_headers(self.headers.clone());
        let builder = builder
            .with_channel(self.channel.clone())
            .with_interceptor(move |mut request: tonic::Request<()>| {
                *request.metadata_mut() = metadata.clone();
                Ok(request)
            })
            .with_retry_policy(retries)
            .with_timeout(RETRY_DEADLINE);
        match self.target.compression {
            Some(Compression::Gzip) => builder.with_compression(otlp::Compression::Gzip),
            None => builder,
        }
    }
}

fn channel(target: &Target, mut tls: ClientConfig) -> anyhow::Result<Channel> {
    let endpoint = &target.endpoint;
    let limit = target.timeout;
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
        .user_agent(concat!("sealane/", env!("CARGO_PKG_VERSION")))?
        .timeout(limit)
        // Without pings, all retries of a batch could use the same dead connection.
        .http2_keep_alive_interval(limit)
        .keep_alive_timeout(limit);
    let connect = tower::service_fn(move |_| {
        let address = address.clone();
        let tls = tls.clone();
        let connected = async move {
            let socket = Socket::connect(&address).await?;
            let stream = match tls {
                Some((tls, name)) => Either::Left(tls.connect(name, socket).await?),
                None => Either::Right(socket),
            };
            io::Result::Ok(TokioIo::new(stream))
        };
        async move { timeout(limit, connected).await? }
    });
    Ok(builder.connect_with_connector_lazy(connect))
}

#[derive(Debug, Clone)]
pub(super) struct Http {
    client: https::Client,
    target: Arc<Target>,
    headers: HeaderMap,
}

impl Http {
    pub(super) fn configure<B>(&self, builder: B, retries: RetryPolicy) -> B
    where
        B: WithExportConfig + WithHttpConfig,
    {
        let builder = builder
            .with_http_client(self.clone())
            .with_protocol(otlp::Protocol::HttpBinary)
            .with_endpoint(self.target.endpoint.to_string())
            .with_retry_policy(retries)
            .with_timeout(RETRY_DEADLINE);
        match self.target.compression {
            Some(Compression::Gzip) => builder.with_compression(otlp::Compression::Gzip),
            None => builder,
        }
    }

    async fn post(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let endpoint = &self.target.endpoint;
        let limit = self.target.timeout;
        let mut headers = self.headers.clone();
        headers.insert(HOST, endpoint.authority().try_into()?);
        for name in [CONTENT_TYPE, CONTENT_ENCODING] {
            if let Some(value) = request.headers_mut().remove(&name) {
                headers.insert(name, value);
            }
        }
        *request.headers_mut() = headers;
        *request.uri_mut() = endpoint.path.parse()?;
        let route = if endpoint.is_tls { Route::Configured } else { Route::ConfiguredPlain };
        let host = endpoint.host();
        let port = endpoint.port();
        let server = Server { host, port, route };
        let request = request.map(Full::new);
        let sent = timeout(limit, self.client.send(server, request, MAX_RESPONSE_BYTES)).await;
        let response = sent.map_err(|_| format!("no response within {limit:?}"))??;
        // The status decides, even if the body cannot be read.
        Ok(response.map(Result::unwrap_or_default))
    }
}

#[tonic::async_trait]
impl HttpClient for Http {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let response = self.post(request).await;
        outcome::set_network_error(response.as_ref().err());
        response
    }
}
