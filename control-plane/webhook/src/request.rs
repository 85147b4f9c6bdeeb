//! The header fields and the body with which an event is posted.
use crate::ses;
use aws_lc_rs::{digest, hmac};
use data_encoding::{BASE64, HEXLOWER};
use sealane_records::v1::{self, WebhookFormat, event::Kind};
use serde_json::json;

/// One attempt to post an event.
pub struct Request {
    /// The header fields, by their names in lower case. They may include a password.
    pub fields: Vec<(&'static str, String)>,
    /// JSON, which is the same in every attempt.
    pub body: String,
}

impl std::fmt::Debug for Request {
    /// Omits the password and the addresses.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Request").finish_non_exhaustive()
    }
}

impl Request {
    /// Builds the request for the event with this [`event_id`], and signs it with `key` at `now_ms`.
    /// `hostname` is reported as the MTA.
    pub fn new(
        webhook: &v1::WebhookDocument,
        key: &[u8],
        id: &str,
        event: &v1::Event,
        hostname: &str,
        now_ms: u64,
    ) -> Self {
        let message = ses::event(event, id, hostname).to_string();
        let (mut fields, body) = match webhook.format() {
            WebhookFormat::Ses => (vec![("content-type", "application/json".into())], message),
            WebhookFormat::Sns => notification(&webhook.name, id, event.at_ms, &message),
        };
        let timestamp = (now_ms / 1000).to_string();
        fields.extend([
            ("webhook-id", id.to_owned()),
            ("webhook-signature", signature(key, id, &timestamp, &body)),
            ("webhook-timestamp", timestamp),
        ]);
        if let Some(credentials) = &webhook.credentials {
            let encoded = BASE64.encode(credentials.as_bytes());
            fields.push(("authorization", format!("Basic {encoded}")));
        }
        Self { fields, body }
    }
}

/// Wraps a message as Amazon SNS does. It lacks the signature of SNS, which only Amazon can make.
fn notification(name: &str, id: &str, at_ms: u64, message: &str) -> (Vec<(&'static str, String)>, String) {
    // Handlers expect the six parts of an ARN.
    let topic = format!("arn:aws:sns:sealane:{}:{name}", ses::ACCOUNT_ID);
    let body = json!({
        "Type": "Notification",
        "MessageId": id,
        "TopicArn": topic,
        "Subject": "Amazon SES Email Event Notification",
        "Message": message,
        "Timestamp": ses::timestamp(at_ms),
    });
    let fields = vec![
        ("content-type", "text/plain; charset=UTF-8".to_owned()),
        ("x-amz-sns-message-type", "Notification".to_owned()),
        ("x-amz-sns-message-id", id.to_owned()),
        ("x-amz-sns-topic-arn", topic),
    ];
    (fields, body.to_string())
}

/// Returns the symmetric signature of Standard Webhooks.
fn signature(key: &[u8], id: &str, timestamp: &str, body: &str) -> String {
    let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, key));
    for part in [id, ".", timestamp, ".", body] {
        mac.update(part.as_bytes());
    }
    format!("v1,{}", BASE64.encode(mac.sign().as_ref()))
}

/// Returns the id by which receivers recognise a repetition of an event. It is a UUID of version 8
/// (RFC 9562 section 5.8), because handlers of SNS may store it as a UUID.
pub fn event_id(cluster_id: &str, shard: u32, sequence: u64) -> String {
    let name = format!("{cluster_id}/{shard}/{sequence}");
    let hash = digest::digest(&digest::SHA256, name.as_bytes());
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&hash.as_ref()[..16]);
    bytes[6] = (bytes[6] & 0x0f) | 0x80;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    let groups = [0..4, 4..6, 6..8, 8..10, 10..16];
    groups.map(|range| HEXLOWER.encode(&bytes[range])).join("-")
}

/// Returns a delivery that never happened, between addresses that cannot exist (RFC 2606).
pub fn test_event(now_ms: u64) -> v1::Event {
    v1::Event {
        kind: Kind::Delivered.into(),
        at_ms: now_ms,
        mail: Some(v1::EventMail {
            sender: "test@sealane.invalid".to_owned(),
            accepted_at_ms: now_ms,
            ..Default::default()
        }),
        recipients: vec!["test@sealane.invalid".to_owned()],
        reply: Some(v1::Reply { code: 250, text: "This is a test event".to_owned(), ..Default::default() }),
        ..Default::default()
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use serde_json::Value;
    use std::collections::{BTreeMap, BTreeSet};

    #[test]
    fn the_signature_is_that_of_the_python_package_standardwebhooks() {
        let key = BASE64.decode(b"MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
        let id = "msg_p5jXN8AQM9LWM0D4loKWxJek";
        let body = r#"{"test": 2432232314}"#;
        assert_eq!(signature(&key, id, "1614265330", body), "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn a_retry_has_the_same_id_and_body_and_a_new_signature() {
        let webhook = v1::WebhookDocument::default();
        let attempt = |now_ms| Request::new(&webhook, b"key", "id", &test_event(7), "mx", now_ms);
        let first = attempt(1_999);
        let second = attempt(60_000);
        assert_eq!(first.body, second.body);
        assert_eq!(
            second.fields,
            [
                ("content-type", "application/json".to_owned()),
                ("webhook-id", "id".to_owned()),
                ("webhook-signature", signature(b"key", "id", "60", &first.body)),
                ("webhook-timestamp", "60".to_owned()),
            ]
        );
        assert_ne!(first.fields, second.fields);
    }

    #[test]
    fn a_notification_of_sns_agrees_with_its_header_and_wraps_the_event() {
        let webhook = v1::WebhookDocument {
            name: "app".into(),
            format: WebhookFormat::Sns.into(),
            credentials: Some("Aladdin:open sesame".into()),
            ..Default::default()
        };
        let event = test_event(1_500);
        let request = Request::new(&webhook, b"key", "id", &event, "mx", 9_000);
        let body: Value = serde_json::from_str(&request.body).unwrap();
        let fields: BTreeMap<_, _> = request.fields.into_iter().collect();
        for (field, key) in [
            ("x-amz-sns-message-type", "Type"),
            ("x-amz-sns-message-id", "MessageId"),
            ("x-amz-sns-topic-arn", "TopicArn"),
        ] {
            assert_eq!(body[key].as_str(), Some(fields[field].as_str()));
        }
        assert_eq!(body["Timestamp"], "1970-01-01T00:00:01.500Z");
        let inner: Value = serde_json::from_str(body["Message"].as_str().unwrap()).unwrap();
        assert_eq!(inner, ses::event(&event, "id", "mx"));
        let expected = signature(b"key", "id", "9", &request.body);
        assert_eq!(fields["webhook-signature"], expected);
        // The example of RFC 7617 section 2.
        assert_eq!(fields["authorization"], "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==");
    }

    #[test]
    fn an_id_is_a_uuid_that_differs_between_clusters_shards_and_events() {
        let ids = [("a", 1, 12), ("b", 1, 12), ("a", 11, 2), ("a", 1, 13)];
        let ids = ids.map(|(cluster, shard, sequence)| event_id(cluster, shard, sequence));
        assert_eq!(ids[0], "33696d53-4983-8f87-8380-e3fb98b6ed21");
        assert_eq!(BTreeSet::from(ids).len(), 4);
    }
}
