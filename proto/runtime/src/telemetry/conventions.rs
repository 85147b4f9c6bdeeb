//! Adds the attributes of OpenTelemetry's semantic conventions to a finished span.
//!
//! They are derived here, and are no fields of the span, because the log repeats the fields of a
//! span in each line, and because this runs on the exporter's thread.
use opentelemetry::{
    KeyValue,
    trace::{SpanKind, Status},
};
use opentelemetry_sdk::trace::SpanData;
use std::net::{IpAddr, SocketAddr};

pub(super) fn apply(span: &mut SpanData) {
    keep_last_values(&mut span.attributes);
    let mut added = Vec::new();
    for KeyValue { key, value, .. } in &span.attributes {
        derive(key.as_str(), &value.as_str(), &mut added);
    }
    // Only the two ends of a mail transaction have a kind.
    if matches!(span.span_kind, SpanKind::Server | SpanKind::Client) {
        let protocol = if span.name.starts_with("http.") { "http" } else { "smtp" };
        added.push(KeyValue::new("network.protocol.name", protocol));
    }
    if added.iter().any(|a| a.key.as_str() == "error.type") {
        span.status = Status::error("");
    }
    span.attributes.append(&mut added);
}

/// A field that was recorded twice is listed twice, but OTLP demands unique keys.
fn keep_last_values(attributes: &mut Vec<KeyValue>) {
    attributes.reverse();
    attributes.sort_by(|a, b| a.key.cmp(&b.key));
    attributes.dedup_by(|a, b| a.key == b.key);
}

fn derive(key: &str, value: &str, added: &mut Vec<KeyValue>) {
    let text = |key: &'static str, value: &str| KeyValue::new(key, value.to_owned());
    match (key, value) {
        (_, "") => {}
        // The spans of delivery share their field with the log.
        ("message_id", id) => added.push(text("message.id", id)),
        ("peer", address) => {
            if let Ok(address) = address.parse::<SocketAddr>() {
                added.push(text("client.address", &address.ip().to_string()));
                added.push(KeyValue::new("client.port", i64::from(address.port())));
            }
        }
        ("remote", remote) => {
            if let Some((host, ip, port)) = next_hop(remote) {
                added.push(text("server.address", host));
                added.push(KeyValue::new("server.port", i64::from(port)));
                added.push(text("network.peer.address", &ip.to_string()));
            }
        }
        ("tls.version", version) => {
            added.push(KeyValue::new("tls.protocol.name", "tls"));
            added.push(text("tls.protocol.version", version.trim_start_matches("TLSv")));
        }
        ("tls.group", group) => added.push(text("tls.curve", group)),
        // Like a 4xx status of an HTTP server, a message that we refuse is no error of ours.
        ("outcome", "unknown" | "deferred" | "failed" | "lease lost") => {
            added.push(text("error.type", value));
        }
        _ => {}
    }
}

/// Parses `mx.example [192.0.2.1]:25`.
fn next_hop(remote: &str) -> Option<(&str, IpAddr, u16)> {
    let (host, address) = remote.split_once(" [")?;
    let (ip, port) = address.split_once("]:")?;
    Some((host, ip.parse().ok()?, port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_that_was_recorded_twice_keeps_its_last_value() {
        let pair = |(key, value): (&'static str, i64)| KeyValue::new(key, value);
        let mut attributes = Vec::from([("b", 1), ("a", 2), ("b", 3)].map(pair));
        keep_last_values(&mut attributes);
        assert_eq!(attributes, [("a", 2), ("b", 3)].map(pair));
    }

    #[test]
    fn our_fields_give_the_conventional_attributes() {
        for (key, value, expected) in [
            ("message_id", "01AB", "message.id=01AB"),
            ("peer", "[2001:db8::1]:4000", "client.address=2001:db8::1 client.port=4000"),
            (
                "remote",
                "mx.example [2001:db8::2]:25",
                "server.address=mx.example server.port=25 network.peer.address=2001:db8::2",
            ),
            ("remote", "mx.example", ""),
            ("tls.version", "TLSv1.3", "tls.protocol.name=tls tls.protocol.version=1.3"),
            ("tls.group", "X25519", "tls.curve=X25519"),
            ("tls.group", "", ""),
            ("outcome", "deferred", "error.type=deferred"),
            ("outcome", "delivered", ""),
            ("outcome", "refused", ""),
        ] {
            let mut added = Vec::new();
            derive(key, value, &mut added);
            let added: Vec<String> = added.iter().map(|a| format!("{}={}", a.key, a.value)).collect();
            assert_eq!(added.join(" "), expected);
        }
    }
}
