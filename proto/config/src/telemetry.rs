//! The section `telemetry` of a configuration file.
mod endpoint;

pub use endpoint::{Endpoint, InvalidEndpoint};

use crate::ConfigError;
use serde::Deserialize;
use std::path::PathBuf;

/// The telemetry settings of a process. An absent field of the export falls back on its `OTEL_*`
/// variable.
#[derive(Debug, Clone, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct TelemetryConfig {
    /// The collector's URL, such as `https://host:4317`. With HTTP, `/v1/traces`, `/v1/metrics` or
    /// `/v1/logs` is appended to its path.
    pub otlp_endpoint: Option<String>,
    /// `grpc`, usually on port 4317, or `http/protobuf`, usually on port 4318 or 443. Default:
    /// `grpc`.
    pub otlp_protocol: Option<Protocol>,
    /// `gzip`, the only value, compresses each request. Default: no compression.
    pub otlp_compression: Option<Compression>,
    /// What is exported. Default: `[traces]`.
    pub otlp_signals: Option<Vec<Signal>>,
    /// A file of `name=value` pairs, separated by line ends or commas. In a value, write a comma as
    /// `%2C` and a percent sign as `%25`. The values are never logged.
    pub otlp_headers_file: Option<PathBuf>,
    /// A PEM file with the CAs that may issue the collector's certificate. The public CAs are built
    /// in, and the system's store is not read. Default: the public CAs.
    pub otlp_ca: Option<PathBuf>,
    /// A PEM file with a client certificate for the collector.
    pub otlp_certificate: Option<PathBuf>,
    /// A PEM file with the private key of `otlpCertificate`.
    pub otlp_key: Option<PathBuf>,
    /// The fraction of messages that is traced. The relay node that accepts a message decides, and
    /// all other processes follow it. Logs and metrics are not sampled. Default: `1`.
    pub sample_ratio: Option<f64>,
    /// The format of the log. Default: `text`.
    pub log_format: LogFormat,
    /// Log levels, in the syntax of `RUST_LOG`. The filter also applies to the export. Default:
    /// `info,openraft=error,opentelemetry=off`.
    pub log_filter: Option<String>,
}

impl TelemetryConfig {
    /// Checks all fields but `logFilter`, whose syntax is that of the logging library.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let endpoint = self.otlp_endpoint.as_deref().map(str::parse::<Endpoint>);
        let endpoint = endpoint.transpose().map_err(|e| ConfigError::field("telemetry.otlpEndpoint", e))?;
        let has_tls_files = self.otlp_ca.is_some() || self.otlp_certificate.is_some();
        if has_tls_files && endpoint.is_some_and(|e| !e.is_tls) {
            let reason = "write https://, because otlpCa and otlpCertificate need TLS";
            return Err(ConfigError::field("telemetry.otlpEndpoint", reason));
        }
        if self.otlp_certificate.is_some() != self.otlp_key.is_some() {
            let reason = "set both otlpCertificate and otlpKey, or neither";
            return Err(ConfigError::field("telemetry.otlpKey", reason));
        }
        if !self.sample_ratio.is_none_or(is_ratio) {
            let reason = "write a number from 0 to 1, such as 0.1 for one message in ten";
            return Err(ConfigError::field("telemetry.sampleRatio", reason));
        }
        Ok(())
    }
}

/// Whether a number can be a `sampleRatio`.
pub fn is_ratio(number: f64) -> bool {
    (0.0..=1.0).contains(&number)
}

/// The format of the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// A transport of OTLP.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub enum Protocol {
    /// gRPC, usually on port 4317.
    #[default]
    #[serde(rename = "grpc")]
    Grpc,
    /// Protobuf in HTTP POST requests, usually on port 4318.
    #[serde(rename = "http/protobuf")]
    HttpProtobuf,
}

/// A compression of OTLP requests. There is no value `none`, because opentelemetry-otlp would not
/// let it win over `OTEL_EXPORTER_OTLP_COMPRESSION`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Compression {
    /// gzip, which every collector has to accept.
    Gzip,
}

/// A kind of telemetry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Signal {
    /// The spans of each message.
    Traces,
    /// The metrics of the Prometheus endpoint.
    Metrics,
    /// The records of the log.
    Logs,
}

impl Signal {
    /// All signals.
    pub const ALL: [Self; 3] = [Self::Traces, Self::Metrics, Self::Logs];

    /// Returns the name in the configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Traces => "traces",
            Self::Metrics => "metrics",
            Self::Logs => "logs",
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn validate(yaml: &str) -> Result<(), String> {
        let config: TelemetryConfig = sealane_yaml::parse(yaml).unwrap();
        config.validate().map_err(|e| e.to_string())
    }

    #[test]
    fn an_invalid_setting_names_its_field() {
        for good in [
            "{}",
            "{logFilter: 'info,sealane=debug', otlpEndpoint: 'http://collector:4317'}",
            "{otlpEndpoint: 'https://c', otlpCa: a, otlpCertificate: b, otlpKey: c}",
            "{otlpProtocol: http/protobuf, otlpSignals: [traces, metrics, logs]}",
            "{sampleRatio: 0}",
            "{sampleRatio: 1}",
        ] {
            assert_eq!(validate(good), Ok(()), "{good}");
        }
        for (bad, field) in [
            ("otlpEndpoint: collector:4317", "otlpEndpoint"),
            ("otlpEndpoint: ''", "otlpEndpoint"),
            ("{otlpEndpoint: 'http://c', otlpCa: a}", "otlpEndpoint"),
            ("otlpCertificate: a", "otlpKey"),
            ("otlpKey: a", "otlpKey"),
            ("sampleRatio: 10", "sampleRatio"),
            ("sampleRatio: -0.1", "sampleRatio"),
        ] {
            let e = validate(bad).unwrap_err();
            assert!(e.contains(&format!(": telemetry.{field}: ")), "{bad}: {e}");
        }
    }
}
