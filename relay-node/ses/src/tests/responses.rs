//! Responses and errors.
use super::*;
use crate::{Account, Answer, Response};
use sealane_types::Reply;

#[test]
fn only_a_refusal_that_a_retry_can_overcome_gets_a_status_that_the_sdks_retry() {
    for (code, enhanced, status) in [
        (550, (5, 7, 1), 400),
        (452, (4, 5, 3), 400),
        (450, (4, 7, 1), 429),
        // A reached quota.
        (452, (4, 7, 1), 429),
        (452, (4, 3, 1), 503),
        (451, (4, 3, 0), 503),
    ] {
        let error = Error::refusal("Message", &Reply::new(code, enhanced, "text"));
        assert_eq!(error.kind().status(), status, "{error}");
    }
}

#[test]
fn the_text_of_an_error_stays_text() {
    let error = Err(Error::new(ErrorKind::Rejected, "<a> & \"b\"\r\n"));
    let json = Response::new(Version::V2, "id", &error);
    assert_eq!((json.status, json.error_type), (400, Some("MessageRejected")));
    assert_eq!(json.body, r#"{"message":"<a> & \"b\"  "}"#);
    assert_eq!(
        Response::new(Version::V1, "id", &error).body,
        "<ErrorResponse xmlns=\"http://ses.amazonaws.com/doc/2010-12-01/\"><Error><Type>Sender</Type>\
         <Code>MessageRejected</Code><Message>&lt;a&gt; &amp; \"b\"  </Message></Error>\
         <RequestId>id</RequestId></ErrorResponse>"
    );
}

#[test]
fn a_submitter_without_a_quota_has_no_daily_limit_and_a_positive_rate() {
    let answer = Ok(Answer::Account(Account { max_waiting: None, waiting: 0, suppresses: false }));
    let body = Response::new(Version::V2, "id", &answer).body;
    let body: Value = serde_json::from_str(&body).unwrap();
    let quota = json!({ "Max24HourSend": -1, "MaxSendRate": 10_000, "SentLast24Hours": 0 });
    assert_eq!(body["SendQuota"], quota);
    let body = Response::new(Version::V1, "id", &answer).body;
    let quota = "<GetSendQuotaResult><Max24HourSend>-1</Max24HourSend><MaxSendRate>10000<";
    assert!(body.contains(quota), "{body}");
}
