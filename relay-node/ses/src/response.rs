//! Responses: JSON for version 2, and XML for version 1.
use crate::{Error, Suppressed, Version};
use sealane_types::MessageId;
use serde_json::{Value, json};

const XML_NAMESPACE: &str = "http://ses.amazonaws.com/doc/2010-12-01/";
/// The `MaxSendRate` of every submitter, in messages per second. The API has no rate limit of its
/// own, but no value says so: django-ses would sleep after every message for -1 or 0.
const MAX_SEND_RATE: u32 = 10_000;

/// The result of a [`Call`](crate::Call) that succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// SendEmail has queued this message.
    Email(MessageId),
    /// SendRawEmail has queued this message.
    RawEmail(MessageId),
    /// The result of GetAccount and GetSendQuota.
    Account(Account),
    /// The result of GetSuppressedDestination.
    Entry(Suppressed),
    /// The result of ListSuppressedDestinations, with the token of the next page if there is one.
    Page(Vec<Suppressed>, Option<String>),
    /// The suppression list was changed.
    Changed,
}

/// What a submitter can learn about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Account {
    /// How many of its messages may wait in the queue, if its quota limits that.
    pub max_waiting: Option<u64>,
    /// How many messages count against its quota.
    pub waiting: u64,
    /// Whether it has a suppression list.
    pub suppresses: bool,
}

impl Account {
    /// Returns `Max24HourSend`, for which -1 means that there is no limit.
    fn limit(&self) -> Value {
        self.max_waiting.map_or(json!(-1), Value::from)
    }
}

/// An HTTP response. The transport adds the request id as `x-amzn-RequestId`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The value of `Content-Type`.
    pub content_type: &'static str,
    /// The value of `x-amzn-ErrorType`, if the request failed.
    pub error_type: Option<&'static str>,
    /// The JSON or XML document.
    pub body: String,
}

impl Response {
    /// Writes the result of a request.
    pub fn new(version: Version, request_id: &str, result: &Result<Answer, Error>) -> Self {
        let kind = result.as_ref().err().map(Error::kind);
        let body = match (version, result) {
            (Version::V1, Ok(answer)) => xml(answer, request_id),
            (Version::V1, Err(error)) => xml_error(error, request_id),
            (Version::V2, Ok(answer)) => to_json(answer).to_string(),
            (Version::V2, Err(error)) => json!({ "message": error.to_string() }).to_string(),
        };
        Self {
            status: kind.map_or(200, |kind| kind.status()),
            content_type: match version {
                Version::V1 => "text/xml",
                Version::V2 => "application/json",
            },
            error_type: kind.map(|kind| kind.code(version)),
            body,
        }
    }
}

fn to_json(answer: &Answer) -> Value {
    match answer {
        Answer::Email(id) | Answer::RawEmail(id) => json!({ "MessageId": id.to_string() }),
        Answer::Account(account) => {
            let reasons: &[&str] = if account.suppresses { &["BOUNCE", "COMPLAINT"] } else { &[] };
            json!({
                "DedicatedIpAutoWarmupEnabled": false,
                "EnforcementStatus": "HEALTHY",
                "ProductionAccessEnabled": true,
                "SendingEnabled": true,
                "SendQuota": {
                    "Max24HourSend": account.limit(),
                    "MaxSendRate": MAX_SEND_RATE,
                    "SentLast24Hours": account.waiting,
                },
                "SuppressionAttributes": { "SuppressedReasons": reasons },
            })
        }
        Answer::Entry(entry) => {
            let mut destination = summary(entry);
            if let Some(id) = entry.message {
                destination["Attributes"] = json!({ "MessageId": id.to_string() });
            }
            json!({ "SuppressedDestination": destination })
        }
        Answer::Page(entries, next_token) => {
            let summaries: Vec<Value> = entries.iter().map(summary).collect();
            let mut page = json!({ "SuppressedDestinationSummaries": summaries });
            if let Some(token) = next_token {
                page["NextToken"] = json!(token);
            }
            page
        }
        Answer::Changed => json!({}),
    }
}

fn summary(entry: &Suppressed) -> Value {
    json!({
        "EmailAddress": entry.address,
        "Reason": entry.reason.as_str(),
        "LastUpdateTime": entry.at_ms / 1000,
    })
}

fn xml(answer: &Answer, request_id: &str) -> String {
    let (action, result) = match answer {
        Answer::Email(id) => ("SendEmail", format!("<MessageId>{id}</MessageId>")),
        Answer::RawEmail(id) => ("SendRawEmail", format!("<MessageId>{id}</MessageId>")),
        Answer::Account(account) => {
            let limit = account.limit();
            let waiting = account.waiting;
            let quota = format!(
                "<Max24HourSend>{limit}</Max24HourSend><MaxSendRate>{MAX_SEND_RATE}</MaxSendRate>\
                 <SentLast24Hours>{waiting}</SentLast24Hours>"
            );
            ("GetSendQuota", quota)
        }
        // Version 1 has no suppression calls.
        Answer::Entry(_) | Answer::Page(..) | Answer::Changed => return String::new(),
    };
    format!(
        "<{action}Response xmlns=\"{XML_NAMESPACE}\"><{action}Result>{result}</{action}Result>\
         <ResponseMetadata><RequestId>{request_id}</RequestId></ResponseMetadata>\
         </{action}Response>"
    )
}

fn xml_error(error: &Error, request_id: &str) -> String {
    let code = error.kind().code(Version::V1);
    let status = error.kind().status();
    let fault = if status < 500 { "Sender" } else { "Receiver" };
    // The text has no control characters, which XML cannot express.
    let text = error.to_string().replace('&', "&amp;");
    let text = text.replace('<', "&lt;").replace('>', "&gt;");
    format!(
        "<ErrorResponse xmlns=\"{XML_NAMESPACE}\"><Error><Type>{fault}</Type><Code>{code}</Code>\
         <Message>{text}</Message></Error><RequestId>{request_id}</RequestId></ErrorResponse>"
    )
}
