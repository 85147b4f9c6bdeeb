//! A first call to the HTTP API.

use serde_json::{Value, json};

use crate::policy;

/// The path of the call SendEmail in version 2 of the API.
pub const SEND_PATH: &str = "/v2/email/outbound-emails";

/// Returns the body of a call to [`SEND_PATH`], for a message from the demo submitter.
#[must_use]
pub fn message(subject: &str) -> Value {
    json!({
        "FromEmailAddress": format!("{}@{}", policy::SUBMITTER, policy::SERVED),
        "Destination": { "ToAddresses": ["you@remote.example"] },
        "Content": { "Simple": {
            "Subject": { "Data": subject },
            "Body": { "Text": { "Data": "Hello over HTTPS" } },
        } },
    })
}
