//! Decides what is exported where, from the configuration and the `OTEL_*` variables. A field of
//! the configuration wins over its variables, and a signal's variable over the general one.
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests;
mod variables;

use super::{Compression, Endpoint, Protocol, Signal, TelemetryConfig, pairs};
use http::HeaderMap;
use opentelemetry::KeyValue;
use opentelemetry_sdk::{Resource, resource::TelemetryResourceDetector, trace::Sampler};
use sealane_config::telemetry::is_ratio;
use std::{path::PathBuf, time::Duration};
use variables::{Environment, Variables};

/// The settings of the export.
#[derive(Debug)]
pub(super) struct Settings {
    /// One target for each signal that is exported.
    pub(super) targets: Vec<Target>,
    pub(super) resource: Resource,
    pub(super) sampler: Sampler,
    /// What the operator should correct.
    pub(super) warnings: Vec<String>,
}

/// Where and how one signal is exported.
#[derive(Debug, Clone)]
pub(super) struct Target {
    pub(super) signal: Signal,
    pub(super) protocol: Protocol,
    pub(super) compression: Option<Compression>,
    /// The collector. For HTTP it has the complete path.
    pub(super) endpoint: Endpoint,
    pub(super) headers: Headers,
    pub(super) ca: Option<PathBuf>,
    pub(super) client: Option<ClientFiles>,
    /// The timeout of one request.
    pub(super) timeout: Duration,
    pub(super) batching: Batching,
}

/// The source of the header fields of each request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Headers {
    File(PathBuf),
    Fixed(HeaderMap),
}

/// The PEM files of a client certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ClientFiles {
    pub(super) certificate: PathBuf,
    pub(super) key: PathBuf,
}

/// When a signal is sent. Metrics have no queue, and use only the interval.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Batching {
    /// The time after which a batch is sent, even if it is not full.
    pub(super) interval: Duration,
    /// The capacity of the queue, in spans or log records.
    pub(super) max_queued: usize,
    /// The size of a full batch, which is at most `max_queued`.
    pub(super) max_batch: usize,
}

impl Settings {
    pub(super) fn resolve(
        service: &str,
        instance: &str,
        config: &TelemetryConfig,
        environment: Environment<'_>,
    ) -> Self {
        let mut variables = Variables::new(environment);
        let targets = if variables.is_true("OTEL_SDK_DISABLED") {
            Vec::new()
        } else {
            let target = |signal| target(signal, config, &mut variables);
            Signal::ALL.into_iter().filter_map(target).collect()
        };
        Self {
            targets,
            resource: resource(service, instance, &mut variables),
            sampler: sampler(config, &mut variables),
            warnings: variables.warnings,
        }
    }
}

/// Whether a signal is exported.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    No,
    /// Yes, if an endpoint is set.
    WithEndpoint,
    /// Yes, and without an endpoint to a collector on this machine.
    Always,
}

fn wanted(signal: Signal, config: &TelemetryConfig, variables: &mut Variables<'_>) -> Wanted {
    let is_wanted = if let Some(signals) = &config.otlp_signals {
        signals.contains(&signal)
    } else {
        let name = format!("OTEL_{}_EXPORTER", signal.as_str().to_ascii_uppercase());
        let choices = [("otlp", Wanted::Always), ("none", Wanted::No)];
        if let Some(wanted) = variables.choice(&name, &choices) {
            return wanted;
        }
        // Logs name senders and recipients, so a general endpoint alone does not export them.
        let own_endpoint = variables.text(&variables::of_signal(signal, "ENDPOINT"));
        signal == Signal::Traces || (own_endpoint.is_some() && config.otlp_endpoint.is_none())
    };
    if is_wanted { Wanted::WithEndpoint } else { Wanted::No }
}

fn target(signal: Signal, config: &TelemetryConfig, vars: &mut Variables<'_>) -> Option<Target> {
    let wanted = wanted(signal, config, vars);
    if wanted == Wanted::No {
        return None;
    }
    let protocols = [("grpc", Protocol::Grpc), ("http/protobuf", Protocol::HttpProtobuf)];
    let protocol = config
        .otlp_protocol
        .or_else(|| vars.choice(&vars.exporter(signal, "PROTOCOL"), &protocols))
        .unwrap_or_default();
    let endpoint = endpoint(signal, protocol, wanted, config, vars)?;
    if endpoint.is_exposed() {
        let collector = endpoint.authority();
        vars.warn(format!("telemetry goes to {collector} without TLS"));
    }
    let headers = match &config.otlp_headers_file {
        Some(path) => Headers::File(path.clone()),
        None => {
            let fixed = vars.parse(&vars.exporter(signal, "HEADERS"), pairs::headers);
            Headers::Fixed(fixed.unwrap_or_default())
        }
    };
    let file = |field: &Option<PathBuf>, option| {
        let variable = || vars.text(&vars.exporter(signal, option)).map(PathBuf::from);
        field.clone().or_else(variable).filter(|_| endpoint.is_tls)
    };
    let ca = file(&config.otlp_ca, "CERTIFICATE");
    let certificate = file(&config.otlp_certificate, "CLIENT_CERTIFICATE");
    let client = match (certificate, file(&config.otlp_key, "CLIENT_KEY")) {
        (Some(certificate), Some(key)) => Some(ClientFiles { certificate, key }),
        (None, None) => None,
        _ => {
            let both = "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY";
            vars.warn(format!("no client certificate is used: set both {both}"));
            None
        }
    };
    let compressions = [("gzip", Some(Compression::Gzip)), ("none", None)];
    let compression =
        config.otlp_compression.or_else(|| vars.choice(&vars.exporter(signal, "COMPRESSION"), &compressions)?);
    let timeout = vars.number(&vars.exporter(signal, "TIMEOUT"));
    Some(Target {
        signal,
        protocol,
        compression,
        endpoint,
        headers,
        ca,
        client,
        timeout: Duration::from_millis(timeout.unwrap_or(10_000).into()),
        batching: batching(signal, vars),
    })
}

/// Follows "Endpoint URLs for OTLP/HTTP" in the specification of the exporter: a signal's own URL
/// is used as it is, and any other gets the signal's path appended.
fn endpoint(
    signal: Signal,
    protocol: Protocol,
    wanted: Wanted,
    config: &TelemetryConfig,
    variables: &mut Variables<'_>,
) -> Option<Endpoint> {
    let name = variables.exporter(signal, "ENDPOINT");
    let base: Endpoint = if let Some(url) = &config.otlp_endpoint {
        // The operator's command line is not validated beforehand.
        let warn = |e: &_| variables.warn(format!("the OTLP endpoint is ignored: {e}"));
        url.parse().inspect_err(warn).ok()?
    } else if variables.text(&name).is_some() {
        // Only gRPC allows a target without a scheme.
        let is_insecure = variables.is_true(&variables.exporter(signal, "INSECURE"));
        let scheme = match protocol {
            Protocol::Grpc if is_insecure => "http://",
            Protocol::Grpc => "https://",
            Protocol::HttpProtobuf => "",
        };
        let endpoint = variables.parse(&name, |url| {
            let scheme = if url.contains("://") { "" } else { scheme };
            format!("{scheme}{url}").parse::<Endpoint>()
        })?;
        if name == variables::of_signal(signal, "ENDPOINT") {
            return Some(endpoint);
        }
        endpoint
    } else if wanted == Wanted::Always {
        let local = match protocol {
            Protocol::Grpc => "http://localhost:4317",
            Protocol::HttpProtobuf => "http://localhost:4318",
        };
        local.parse().ok()?
    } else {
        if config.otlp_signals.is_some() {
            let signal = signal.as_str();
            variables.warn(format!("{signal} are not exported: set telemetry.otlpEndpoint"));
        }
        return None;
    };
    Some(match protocol {
        Protocol::Grpc => base,
        Protocol::HttpProtobuf => base.join(&format!("v1/{}", signal.as_str())),
    })
}

/// The defaults are those of the specification.
fn batching(signal: Signal, variables: &mut Variables<'_>) -> Batching {
    let (prefix, interval, default_ms) = match signal {
        Signal::Traces => ("OTEL_BSP", "SCHEDULE_DELAY", 5_000),
        Signal::Metrics => ("OTEL_METRIC", "EXPORT_INTERVAL", 60_000),
        Signal::Logs => ("OTEL_BLRP", "SCHEDULE_DELAY", 1_000),
    };
    let mut number = |option| variables.number(&format!("{prefix}_{option}"));
    let max_queued = number("MAX_QUEUE_SIZE").unwrap_or(2048);
    let max_batch = number("MAX_EXPORT_BATCH_SIZE").unwrap_or(512);
    Batching {
        interval: Duration::from_millis(number(interval).unwrap_or(default_ms).into()),
        max_queued: max_queued as usize,
        max_batch: max_batch.min(max_queued) as usize,
    }
}

fn resource(service: &str, instance: &str, variables: &mut Variables<'_>) -> Resource {
    let ours = [
        KeyValue::new("service.name", service.to_owned()),
        KeyValue::new("service.instance.id", instance.to_owned()),
        KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
    ];
    let attributes = variables.parse("OTEL_RESOURCE_ATTRIBUTES", pairs::parse);
    let attributes = attributes.into_iter().flatten();
    let name = variables.text("OTEL_SERVICE_NAME");
    // Later attributes replace earlier ones.
    Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_attributes(ours)
        .with_attributes(attributes.map(|(key, value)| KeyValue::new(key, value)))
        .with_attributes(name.map(|name| KeyValue::new("service.name", name)))
        .build()
}

fn sampler(config: &TelemetryConfig, variables: &mut Variables<'_>) -> Sampler {
    let parent_based = |root| Sampler::ParentBased(Box::new(root));
    if let Some(ratio) = config.sample_ratio {
        return parent_based(Sampler::TraceIdRatioBased(ratio));
    }
    let ratio = variables.parse("OTEL_TRACES_SAMPLER_ARG", |text| {
        let ratio = text.parse().ok().filter(|ratio| is_ratio(*ratio));
        ratio.ok_or("write a number from 0 to 1")
    });
    let by_ratio = Sampler::TraceIdRatioBased(ratio.unwrap_or(1.0));
    let samplers = [
        ("always_on", Sampler::AlwaysOn),
        ("always_off", Sampler::AlwaysOff),
        ("traceidratio", by_ratio.clone()),
        ("parentbased_always_on", parent_based(Sampler::AlwaysOn)),
        ("parentbased_always_off", parent_based(Sampler::AlwaysOff)),
        ("parentbased_traceidratio", parent_based(by_ratio)),
    ];
    let chosen = variables.choice("OTEL_TRACES_SAMPLER", &samplers);
    chosen.unwrap_or_else(|| parent_based(Sampler::AlwaysOn))
}
