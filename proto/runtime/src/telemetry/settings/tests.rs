use super::*;

/// Resolves a configuration, and variables that are written as `NAME=value NAME=value`. `_X` is
/// short for `OTEL_EXPORTER_OTLP_X`.
fn resolve(yaml: &str, variables: &str) -> Settings {
    let environment = |name: &str| {
        let name = name.strip_prefix("OTEL_EXPORTER_OTLP").unwrap_or(name);
        let mut all = variables.split(' ').filter_map(|v| v.split_once('='));
        all.find(|v| v.0 == name).map(|v| v.1.to_owned())
    };
    let config = sealane_yaml::parse(yaml).unwrap();
    Settings::resolve("relay-node", "relay-1", &config, &environment)
}

fn targets(yaml: &str, variables: &str) -> String {
    let show = |t: &Target| format!("{} {}", t.signal.as_str(), t.endpoint);
    let all: Vec<String> = resolve(yaml, variables).targets.iter().map(show).collect();
    all.join(", ")
}

#[test]
fn only_traces_are_exported_unless_more_is_asked_for() {
    let config = "otlpEndpoint: https://c";
    let traces = "traces https://c/";
    for (yaml, variables, expected) in [
        ("{}", "", ""),
        ("{}", "_ENDPOINT=", ""),
        (config, "", traces),
        ("{}", "_ENDPOINT=https://c", traces),
        (config, "OTEL_SDK_DISABLED=TRUE", ""),
        (config, "OTEL_SDK_DISABLED=false", traces),
        (config, "OTEL_TRACES_EXPORTER=none", ""),
        (config, "OTEL_LOGS_EXPORTER=otlp", "traces https://c/, logs https://c/"),
        (config, "_LOGS_ENDPOINT=https://l", traces),
        ("{}", "_LOGS_ENDPOINT=https://l", "logs https://l/"),
        ("{}", "_LOGS_ENDPOINT=https://l OTEL_LOGS_EXPORTER=none", ""),
        ("{}", "OTEL_METRICS_EXPORTER=otlp", "metrics http://localhost:4317/"),
        ("otlpSignals: [metrics]", "_ENDPOINT=https://c OTEL_LOGS_EXPORTER=otlp", "metrics https://c/"),
    ] {
        assert_eq!(targets(yaml, variables), expected, "{yaml} {variables}");
    }
}

#[test]
fn urls_are_built_as_the_specification_says() {
    let http = "otlpProtocol: http/protobuf";
    for (yaml, variables, expected) in [
        (http, "_ENDPOINT=http://c:4318", "http://c:4318/v1/traces"),
        (http, "_ENDPOINT=https://c/otlp", "https://c/otlp/v1/traces"),
        (http, "_ENDPOINT=https://c/otlp/", "https://c/otlp/v1/traces"),
        (http, "_ENDPOINT=https://c _TRACES_ENDPOINT=https://t", "https://t/"),
        (http, "_TRACES_ENDPOINT=https://t/in/", "https://t/in/"),
        (http, "OTEL_TRACES_EXPORTER=otlp", "http://localhost:4318/v1/traces"),
        ("{}", "_ENDPOINT=https://c _PROTOCOL=HTTP/protobuf", "https://c/v1/traces"),
        ("{}", "_ENDPOINT=https://c _PROTOCOL=http/protobuf _TRACES_PROTOCOL=grpc", "https://c/"),
        ("{}", "_ENDPOINT=c:4317", "https://c:4317/"),
        ("{}", "_ENDPOINT=c:4317 _INSECURE=true", "http://c:4317/"),
        ("{}", "_ENDPOINT=https://c _INSECURE=true", "https://c/"),
        ("otlpEndpoint: https://file", "_TRACES_ENDPOINT=https://t", "https://file/"),
    ] {
        assert_eq!(targets(yaml, variables), format!("traces {expected}"), "{variables}");
    }
}

#[test]
fn a_field_wins_over_a_signals_variable_and_that_over_the_general_one() {
    let variables = "_ENDPOINT=https://c OTEL_LOGS_EXPORTER=otlp _CERTIFICATE=all _LOGS_CERTIFICATE=logs \
        _HEADERS=a=1 _LOGS_HEADERS=b=2 _CLIENT_CERTIFICATE=crt _CLIENT_KEY=key _LOGS_TIMEOUT=250 \
        OTEL_BSP_MAX_QUEUE_SIZE=100";
    let settings = resolve("{}", variables);
    let [traces, logs] = &settings.targets[..] else {
        panic!("{settings:?}");
    };
    let fixed = |text| Headers::Fixed(pairs::headers(text).unwrap());
    assert_eq!((&traces.ca, &traces.headers), (&Some("all".into()), &fixed("a=1")));
    assert_eq!((&logs.ca, &logs.headers), (&Some("logs".into()), &fixed("b=2")));
    assert_eq!(logs.client.as_ref().unwrap().key, PathBuf::from("key"));
    assert_eq!((traces.timeout.as_millis(), logs.timeout.as_millis()), (10_000, 250));
    assert_eq!((traces.batching.max_batch, logs.batching.max_batch), (100, 512));
    assert_eq!(settings.warnings, [""; 0]);

    let logs = &resolve("{otlpCa: ca, otlpHeadersFile: h}", variables).targets[1];
    assert_eq!((&logs.ca, &logs.headers), (&Some("ca".into()), &Headers::File("h".into())));
}

#[test]
fn an_invalid_variable_is_named_once_and_its_value_is_not_shown() {
    for (variable, warning) in [
        ("_HEADERS=secret", "OTEL_EXPORTER_OTLP_HEADERS is ignored: entry 1"),
        ("_PROTOCOL=http/json", "write one of grpc, http/protobuf"),
        ("_COMPRESSION=zstd", "write one of gzip, none"),
        ("_TIMEOUT=secret", "OTEL_EXPORTER_OTLP_TIMEOUT is ignored"),
        ("_CLIENT_KEY=secret", "no client certificate is used"),
        ("_LOGS_ENDPOINT=ftp://u:secret@c", "OTEL_EXPORTER_OTLP_LOGS_ENDPOINT is ignored"),
        ("_LOGS_ENDPOINT=http://u:secret@c", "telemetry goes to c without TLS"),
        ("OTEL_BSP_MAX_QUEUE_SIZE=0", "OTEL_BSP_MAX_QUEUE_SIZE is ignored"),
        ("OTEL_SDK_DISABLED=1", "write one of true, false"),
        ("OTEL_TRACES_SAMPLER=xray", "OTEL_TRACES_SAMPLER is ignored"),
        ("OTEL_TRACES_SAMPLER_ARG=NaN", "from 0 to 1"),
    ] {
        let variables = format!("_ENDPOINT=https://c {variable}");
        let settings = resolve("otlpSignals: [traces, logs]", &variables);
        assert_eq!(settings.targets[0].signal, Signal::Traces, "{variable}");
        let [only] = &settings.warnings[..] else {
            panic!("{variable}: {:?}", settings.warnings);
        };
        assert!(only.contains(warning) && !only.contains("secret"), "{only}");
    }
}

#[test]
fn requests_are_compressed_only_on_request() {
    let gzip = Some(Compression::Gzip);
    for (yaml, variables, expected) in [
        ("{}", "", None),
        ("{}", "_COMPRESSION=gzip", gzip),
        ("{}", "_COMPRESSION=gzip _TRACES_COMPRESSION=none", None),
        ("otlpCompression: gzip", "_COMPRESSION=none", gzip),
    ] {
        let settings = resolve(yaml, &format!("_ENDPOINT=https://c {variables}"));
        assert_eq!(settings.targets[0].compression, expected, "{variables}");
    }
}

#[test]
fn variables_override_the_resource() {
    let get = |variables, key: &'static str| {
        let value = resolve("{}", variables).resource.get(&key.into());
        value.unwrap().to_string()
    };
    let attributes = "OTEL_RESOURCE_ATTRIBUTES=service.name=mail,site=K%C3%B6ln";
    assert_eq!(get("", "service.name"), "relay-node");
    assert_eq!(get(attributes, "service.name"), "mail");
    assert_eq!(get(attributes, "site"), "Köln");
    assert_eq!(get(attributes, "service.instance.id"), "relay-1");
    let both = format!("{attributes} OTEL_SERVICE_NAME=mx");
    assert_eq!(get(&both, "service.name"), "mx");
}

#[test]
fn the_sampler_comes_from_the_field_or_else_from_the_variables() {
    let ratio = "OTEL_TRACES_SAMPLER=TraceIdRatio OTEL_TRACES_SAMPLER_ARG=0.25";
    for (yaml, variables, expected) in [
        ("{}", "", "ParentBased(AlwaysOn)"),
        ("{}", ratio, "TraceIdRatioBased(0.25)"),
        ("{}", "OTEL_TRACES_SAMPLER=parentbased_traceidratio", "ParentBased(TraceIdRatioBased(1.0))"),
        ("sampleRatio: 0.5", ratio, "ParentBased(TraceIdRatioBased(0.5))"),
    ] {
        assert_eq!(format!("{:?}", resolve(yaml, variables).sampler), expected);
    }
}
