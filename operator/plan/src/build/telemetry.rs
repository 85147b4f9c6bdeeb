//! What `spec.telemetry` adds to the pods of both components: configuration, and Secrets as files.
use super::pod::{read_only, secret_volume};
use k8s_openapi::api::core::v1::{KeyToPath, PodSpec, Volume};
use sealane_crd::Telemetry;
use serde_json::{Map, Value, json};

/// The names of the volumes, and of their directories.
const HEADERS: &str = "otlp-headers";
const CA: &str = "otlp-ca";
const CERTIFICATE: &str = "otlp-certificate";

fn directory(volume: &str) -> String {
    format!("/etc/sealane/{volume}")
}

/// Builds the section `telemetry`. Absent fields are left out, because older images refuse them.
pub(super) fn config(t: &Telemetry) -> Value {
    let file =
        |secret: &Option<String>, volume, key| json!(secret.as_ref().map(|_| format!("{}/{key}", directory(volume))));
    let client = &t.otlp_certificate_secret;
    let fields = [
        ("logFormat", json!(t.log_format)),
        ("otlpEndpoint", json!(t.otlp_endpoint)),
        ("logFilter", json!(t.log_filter)),
        ("otlpProtocol", json!(t.otlp_protocol)),
        ("otlpCompression", json!(t.otlp_compression)),
        ("otlpSignals", json!(t.otlp_signals)),
        ("otlpHeadersFile", file(&t.otlp_headers_secret, HEADERS, "headers")),
        ("otlpCa", file(&t.otlp_ca_secret, CA, "ca.crt")),
        ("otlpCertificate", file(client, CERTIFICATE, "tls.crt")),
        ("otlpKey", file(client, CERTIFICATE, "tls.key")),
        ("sampleRatio", json!(t.sample_ratio)),
    ];
    let present = fields.into_iter().filter(|(_, value)| !value.is_null());
    let section: Map<_, _> = present.map(|(name, value)| (name.to_owned(), value)).collect();
    section.into()
}

/// Mounts the Secrets in the first container of `pod`, which is ours.
pub(super) fn mount_secrets(mut pod: PodSpec, t: &Telemetry) -> PodSpec {
    for (name, secret, keys) in [
        (HEADERS, &t.otlp_headers_secret, &["headers"][..]),
        (CA, &t.otlp_ca_secret, &["ca.crt"]),
        (CERTIFICATE, &t.otlp_certificate_secret, &["tls.crt", "tls.key"]),
    ] {
        if let (Some(secret), Some(container)) = (secret, pod.containers.first_mut()) {
            let mounts = container.volume_mounts.get_or_insert_default();
            mounts.push(read_only(name, &directory(name)));
            let volumes = pod.volumes.get_or_insert_default();
            volumes.push(volume(name, secret, keys));
        }
    }
    pod
}

/// The volume is optional, so that a missing Secret stops the export and not the mail. It has only
/// `keys`, because the Secret with a CA may also hold the collector's private key.
fn volume(name: &str, secret: &str, keys: &[&str]) -> Volume {
    let item = |key: &&str| KeyToPath { key: (*key).to_owned(), path: (*key).to_owned(), mode: None };
    let mut volume = secret_volume(name, secret.to_owned());
    if let Some(source) = &mut volume.secret {
        source.optional = Some(true);
        source.items = Some(keys.iter().map(item).collect());
    }
    volume
}

/// Returns the TCP port of the collector.
pub(super) fn port(t: &Telemetry) -> Option<u16> {
    let (scheme, rest) = t.otlp_endpoint.as_ref()?.split_once("://")?;
    let authority = rest.split('/').next()?;
    let named = authority.rsplit_once(':').and_then(|(_, p)| p.parse().ok());
    Some(named.unwrap_or(if scheme == "https" { 443 } else { 80 }))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::Container;

    #[test]
    fn every_file_of_the_configuration_comes_from_an_optional_secret() {
        let t: Telemetry = serde_json::from_value(json!({
            "otlpEndpoint": "https://c", "otlpProtocol": "http/protobuf", "otlpSignals": ["logs"],
            "otlpHeadersSecret": "token", "otlpCaSecret": "ca", "otlpCertificateSecret": "client",
            "sampleRatio": 0.1, "otlpCompression": "gzip",
        }))
        .unwrap();
        let bare = PodSpec { containers: vec![Container::default()], ..PodSpec::default() };
        assert_eq!(mount_secrets(bare.clone(), &Telemetry::default()), bare);
        let pod = mount_secrets(bare, &t);
        let mounts = pod.containers[0].volume_mounts.iter().flatten();
        let mut files = Vec::new();
        for (mount, volume) in mounts.zip(pod.volumes.iter().flatten()) {
            let secret = volume.secret.as_ref().unwrap();
            assert_eq!((&mount.name, secret.optional), (&volume.name, Some(true)));
            let items = secret.items.iter().flatten();
            files.extend(items.map(|item| format!("{}/{}", mount.mount_path, item.path)));
        }
        let expected = json!({
            "otlpEndpoint": "https://c", "otlpProtocol": "http/protobuf", "otlpSignals": ["logs"],
            "otlpHeadersFile": files[0], "otlpCa": files[1], "otlpCertificate": files[2],
            "otlpKey": files[3], "sampleRatio": 0.1, "logFormat": "json", "otlpCompression": "gzip",
        });
        assert_eq!(config(&t), expected);
    }

    #[test]
    fn the_port_is_that_of_the_url_or_of_its_scheme() {
        for (url, expected) in
            [("http://c:4317/", 4317), ("https://c:4318/otlp", 4318), ("https://c/a:1", 443), ("http://[::1]", 80)]
        {
            let t = serde_json::from_value(json!({ "otlpEndpoint": url })).unwrap();
            assert_eq!(port(&t), Some(expected), "{url}");
        }
    }
}
