//! Whole requests, from their text to the call. mail-parser reads the messages that result.
mod forms;
mod raw_content;
mod responses;
mod simple_content;

use crate::{Call, Error, ErrorKind, Listing, Mail, Reason, Route, SuppressionCall, Version};
use sealane_types::Mailbox;
use serde_json::{Value, json};

const SEND: &str = "/v2/email/outbound-emails";
const ADDRESSES: &str = "/v2/email/suppression/addresses";

fn call(method: &str, target: &str, body: &str) -> Result<Call, Error> {
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    assert!(Version::of(method, path, query).is_some());
    Route::parse(method, path, query)?.call(body.as_bytes().to_vec())
}

fn send(request: &Value) -> Result<Box<Mail>, Error> {
    match call("POST", SEND, &request.to_string())? {
        Call::SendEmail(mail) => Ok(mail),
        other => panic!("{other:?}"),
    }
}

/// Returns a valid request with Simple content.
fn simple() -> Value {
    json!({
        "FromEmailAddress": "ann@a.example",
        "Destination": { "ToAddresses": ["bob@b.example"] },
        "Content": { "Simple": {
            "Subject": { "Data": "Hello" },
            "Body": { "Text": { "Data": "Text" } },
        } },
    })
}

/// Returns `request` with `value` at `path`, whose members are separated by dots.
fn with(mut request: Value, path: &str, value: Value) -> Value {
    let mut member = &mut request;
    for name in path.split('.') {
        member = &mut member[name];
    }
    *member = value;
    request
}

fn content(mail: &Mail) -> &str {
    str::from_utf8(&mail.content).unwrap()
}

fn recipients(mail: &Mail) -> Vec<&str> {
    mail.recipients.iter().map(Mailbox::as_given).collect()
}

#[test]
fn other_paths_are_not_for_the_api() {
    for (method, path) in
        [("GET", "/"), ("GET", "/.well-known/mta-sts.txt"), ("POST", "/v2/email"), ("POST", "/pickup/x")]
    {
        assert_eq!(Version::of(method, path, "a=b"), None, "{method} {path}");
    }
}

#[test]
fn what_is_not_supported_is_refused_by_name() {
    for (path, name) in [
        ("Content.Template", "Content.Template is not supported"),
        ("ListManagementOptions", "ListManagementOptions is not"),
        ("ConfigurationOverrides", "ConfigurationOverrides is not"),
        ("TenantName", "TenantName is not supported"),
        ("EndpointId", "EndpointId is not supported"),
        ("Destination.BccAdresses", "unknown field `BccAdresses`"),
    ] {
        let error = send(&with(simple(), path, json!({}))).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::BadRequest);
        assert!(error.to_string().contains(name), "{error}");
    }
    for (method, target, name) in [
        ("POST", "/v2/email/outbound-bulk-emails", "SendBulkEmail"),
        ("GET", "/v2/email/templates", "GET /v2/email/templates"),
        ("GET", "/v2/email/account?TenantName=x", "TenantName"),
    ] {
        let error = call(method, target, "").unwrap_err().to_string();
        assert_eq!(error, format!("{name} is not supported by Sealane"));
    }
}

#[test]
fn null_members_identities_and_a_byte_order_mark_change_nothing() {
    let request = with(simple(), "Destination.CcAddresses", Value::Null);
    let request = with(request, "Content.Template", Value::Null);
    let request = with(request, "FromEmailAddressIdentityArn", json!("arn:aws:ses"));
    let Ok(Call::SendEmail(mail)) = call("POST", SEND, &format!("\u{feff}{request}")) else {
        panic!("the request is refused");
    };
    assert_eq!(mail.content, send(&simple()).unwrap().content);
}

#[test]
fn lists_nesting_and_the_texts_of_errors_are_bounded() {
    let many = with(simple(), "ReplyToAddresses", json!(vec![""; 10_001]));
    let error = send(&many).unwrap_err().to_string();
    assert!(error.contains("at most 10000 items"), "{error}");
    let deep = format!("{{\"TenantName\": {}", "[".repeat(100_000));
    assert!(call("POST", SEND, &deep).is_err());
    let long = with(simple(), "EmailTags", json!("\u{20ac}".repeat(10_000)));
    assert!(send(&long).unwrap_err().to_string().len() <= 1000);
}

#[test]
fn suppression_calls_are_read_as_botocore_writes_them() {
    let read = |method: &str, suffix: &str, body: &str| match call(method, &format!("{ADDRESSES}{suffix}"), body) {
        Ok(Call::Suppression(call)) => Some(call),
        _ => None,
    };
    let address = || Mailbox::parse("a+1@b.example").unwrap();
    let get = read("GET", "/a%2B1%40b.example", "");
    assert_eq!(get, Some(SuppressionCall::Get(address())));
    let delete = read("DELETE", "/a+1@B.example", "");
    assert_eq!(delete, Some(SuppressionCall::Delete(address())));
    let body = r#"{"EmailAddress": "a+1@b.example", "Reason": "COMPLAINT"}"#;
    let put = SuppressionCall::Put(address(), Reason::Complaint);
    assert_eq!(read("PUT", "", body), Some(put));
    let query = "?Reason=BOUNCE&Reason=COMPLAINT&StartDate=2026-01-01T00%3A00%3A00Z\
                 &PageSize=5&NextToken=a%2Bb";
    let listing = Listing {
        reasons: vec![Reason::Bounce, Reason::Complaint],
        since_ms: Some(1_767_225_600_000),
        until_ms: None,
        page_size: 5,
        next_token: "a+b".into(),
    };
    assert_eq!(read("GET", query, ""), Some(SuppressionCall::List(listing)));
    for bad in ["?Reason=SPAM", "?PageSize=0", "?EndDate=today", "/nobody"] {
        assert_eq!(read("GET", bad, ""), None, "{bad}");
    }
}
