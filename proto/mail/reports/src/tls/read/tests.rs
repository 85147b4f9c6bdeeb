mod cost;

use super::*;
use crate::{Report, tls::message};
use data_encoding::BASE64;
use flate2::{Compression, write::GzEncoder};
use serde_json::json;
use std::io::Write;

const HEADER: &str = "TLS-Report-Domain: a.example\r\nTLS-Report-Submitter: b.example\r\n";
/// What [`shown`] returns for [`document`]. Day 20513 is 1 March 2026.
const SHOWN: &str = "a.example 20513 B Inc. 7: Sts 5 [certificate-expired mx.a.example 2]";

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn part(content_type: &str, content: &[u8]) -> String {
    let content = BASE64.encode(content);
    format!("Content-Type: {content_type}\r\nContent-Transfer-Encoding: base64\r\n\r\n{content}\r\n")
}

fn mail(header: &str, document: &Value) -> String {
    let content = gzip(document.to_string().as_bytes());
    header.to_owned() + &part("application/tlsrpt+gzip", &content)
}

/// A report that follows RFC 8460.
fn document() -> Value {
    json!({
        "organization-name": "B Inc.",
        "date-range": { "start-datetime": "2026-03-01T00:00:00Z", "end-datetime": "2026-03-02T00:00:00Z" },
        "contact-info": "tls@b.example",
        "report-id": "7",
        "policies": [{
            "policy": { "policy-type": "sts", "policy-domain": "a.example", "mx-host": ["*.a.example"] },
            "summary": { "total-successful-session-count": 5, "total-failure-session-count": 2 },
            "failure-details": [{
                "result-type": "certificate-expired",
                "receiving-mx-hostname": "mx.a.example",
                "failed-session-count": 2,
            }],
        }],
    })
}

/// Returns [`document`] with these policy entries.
fn with_policies(policies: Value) -> Value {
    let mut document = document();
    document["policies"] = policies;
    document
}

fn entry(policy: Value, successful: u64) -> Value {
    json!({ "policy": policy, "summary": { "total-successful-session-count": successful } })
}

/// Reads a message, and returns its reports in one line.
fn shown(message: &str) -> String {
    let failure = |f: &v1::TlsFailures| format!(" [{} {} {}]", f.result, f.mx_host, f.sessions);
    let policy = |p: &v1::TlsPolicySessions| {
        let failures: String = p.failures.iter().map(failure).collect();
        format!(" {:?} {}{failures}", p.r#type(), p.successful)
    };
    let report = |r: v1::ReceivedTlsReport| {
        let sessions = r.sessions.unwrap();
        let policies: String = sessions.policies.iter().map(policy).collect();
        let domain = sessions.domain;
        let from = r.organization;
        format!("{domain} {} {from} {}:{policies}", r.day, r.report_id)
    };
    let reports = read(message.as_bytes()).unwrap().into_iter().map(report);
    reports.collect::<Vec<_>>().join("; ")
}

#[test]
fn a_value_may_be_written_in_another_type_or_spelling() {
    let policy = document()["policies"][0].clone();
    let detail = policy["failure-details"][0].clone();
    for (pointer, value) in [
        ("/report-id", json!(7)),
        ("/contact-info", json!(null)),
        ("/date-range/start-datetime", json!("2026-03-01T00:00:00")),
        ("/date-range/start-datetime", json!("2026-03-01 00:00:00.000+00:00")),
        ("/date-range/start-datetime", json!("2026-03-01")),
        ("/date-range/start-datetime", json!(1_772_323_200)),
        ("/date-range/start-datetime", json!(null)),
        ("/policies", json!([null, policy])),
        ("/policies", policy.clone()),
        ("/policies/0/policy/policy-type", json!("STS")),
        ("/policies/0/policy/policy-domain", json!("A.example.")),
        ("/policies/0/policy/policy-domain", json!("")),
        ("/policies/0/policy/mx-host", json!("*.a.example")),
        ("/policies/0/summary/total-successful-session-count", json!("5")),
        ("/policies/0/summary/total-successful-session-count", json!(5.0)),
        ("/policies/0/summary/total-failure-session-count", json!(-1)),
        ("/policies/0/failure-details", detail),
        ("/policies/0/failure-details/0/receiving-mx-hostname", json!(["mx.a.example"])),
    ] {
        let mut document = document();
        *document.pointer_mut(pointer).unwrap() = value;
        assert_eq!(shown(&mail(HEADER, &document)), SHOWN, "{document}");
    }
}

#[test]
fn no_single_field_that_is_missing_or_null_costs_the_report() {
    let name = "application/tlsrpt+json; name=\"b.example!a.example!1772323200!1772409599.json\"";
    for object in
        ["", "/date-range", "/policies/0", "/policies/0/policy", "/policies/0/summary", "/policies/0/failure-details/0"]
    {
        let whole = document();
        let fields = whole.pointer(object).unwrap().as_object().unwrap().keys();
        for field in fields.filter(|field| *field != "policies") {
            let mut null = document();
            let mut missing = document();
            null.pointer_mut(object).unwrap()[field] = Value::Null;
            let fields = missing.pointer_mut(object).unwrap().as_object_mut();
            fields.unwrap().remove(field);
            for document in [null, missing] {
                let shown = shown(&part(name, document.to_string().as_bytes()));
                let start = shown.to_lowercase();
                assert!(start.starts_with("a.example 20513 b"), "{field}: {shown}");
                assert!(shown.ends_with(" 2]"), "{field}: {shown}");
            }
        }
    }
}

#[test]
fn entries_without_a_domain_and_those_for_dane_belong_to_the_domain_of_the_report() {
    let nameless = entry(json!({ "policy-type": "no-policy-found" }), 1);
    let dane = entry(json!({ "policy-type": "tlsa", "policy-domain": "mx.host.example" }), 2);
    let sts = |domain: &str| entry(json!({ "policy-type": "sts", "policy-domain": domain }), 3);
    let subject = "Subject: Report Domain: a.example\r\n Submitter: b.example\r\n";
    for (header, policies, expected) in [
        (HEADER, json!([nameless, dane]), "a.example: NoPolicyFound 1 Tlsa 2"),
        (subject, json!([nameless, dane]), "a.example: NoPolicyFound 1 Tlsa 2"),
        ("", json!([nameless, dane, sts("a.example")]), "a.example: NoPolicyFound 1 Tlsa 2 Sts 3"),
        (HEADER, json!([nameless, sts("c.example")]), "a.example: NoPolicyFound 1; c.example: Sts 3"),
        ("", json!([sts("b\u{fc}cher.example")]), "xn--bcher-kva.example: Sts 3"),
        ("", json!([nameless]), ": NoPolicyFound 1"),
    ] {
        let shown = shown(&mail(header, &with_policies(policies)));
        assert_eq!(shown.replace(" 20513 B Inc. 7", ""), expected);
    }
}

#[test]
fn a_report_is_found_in_other_mime_wrappings() {
    let plain = document().to_string().into_bytes();
    let packed = gzip(&plain);
    let multipart = |subtype: &str, parts: &[&str]| {
        let parts: String = parts.iter().map(|p| format!("--{subtype}\r\n{p}")).collect();
        format!("Content-Type: multipart/{subtype}; boundary={subtype}\r\n\r\n{parts}--{subtype}--\r\n")
    };
    let note = part("text/plain", b"A report.");
    let logo = part("application/octet-stream", b"logo");
    let report = part("Application/TLSRPT+GZIP", &packed);
    let forwarded = format!("Content-Type: message/rfc822\r\n\r\n{}", multipart("report", &[&note, &report]));
    for message in [
        multipart("report", &[&note, &report]),
        multipart("mixed", &[&logo, &logo, &logo, &logo, &report]),
        multipart("mixed", &[&logo, &part("application/octet-stream", &packed)]),
        multipart("mixed", &[&note, &forwarded]),
        part("application/gzip", &packed),
        part("application/tlsrpt+json", &packed),
        part("application/tlsrpt+gzip", &plain),
        part("text/plain; name=report.JSON", &plain),
        part("application/json", &[b"\xef\xbb\xbf", &plain[..], b"\r\n\0"].concat()),
        part("application/tlsrpt+gzip", &[&packed[..], b"\r\n"].concat()),
    ] {
        assert_eq!(shown(&message), SHOWN, "{message}");
    }
}

#[test]
fn a_session_that_is_listed_under_several_reason_codes_counts_once() {
    let detail = |code: &str| {
        json!({
            "result-type": "sts-policy-fetch-error",
            "failure-reason-code": code,
            "failed-session-count": 2,
        })
    };
    let mut document = document();
    document["policies"][0]["failure-details"] = json!([detail("404"), detail("timeout")]);
    let shown = shown(&mail(HEADER, &document));
    assert!(shown.ends_with(": Sts 5 [sts-policy-fetch-error  2]"), "{shown}");
}

#[test]
fn sessions_beyond_the_limits_on_policies_and_details_are_still_counted() {
    let policy = |host: u32| {
        let detail = |n| json!({ "receiving-mx-hostname": format!("{host}.{n}"), "failed-session-count": 1 });
        let mut entry = entry(json!({ "policy-type": "tlsa" }), 1);
        entry["failure-details"] = (0..150).map(detail).collect();
        entry
    };
    let message = mail(HEADER, &with_policies((0..20).map(policy).collect()));
    let report = read(message.as_bytes()).unwrap().remove(0);
    let policies = report.sessions.unwrap().policies;
    assert_eq!(policies.len(), MAX_POLICIES);
    assert!(policies.iter().all(|p| p.failures.len() == MAX_FAILURES + 1));
    assert_eq!(policies.iter().map(|p| p.successful).sum::<u64>(), 20);
    let failures = policies.iter().flat_map(|p| &p.failures);
    assert_eq!(failures.map(|f| f.sessions).sum::<u64>(), 20 * 150);
}

#[test]
fn our_own_reports_round_trip() {
    let failure = v1::TlsFailures {
        result: "certificate-expired".into(),
        sending_ip: "192.0.2.1".into(),
        mx_host: "mx.a.example".into(),
        receiving_ip: "192.0.2.2".into(),
        sessions: 3,
    };
    let policy = v1::TlsPolicySessions {
        r#type: PolicyType::Sts.into(),
        successful: 7,
        failures: vec![failure],
        ..Default::default()
    };
    let sessions = v1::TlsSessions { domain: "a.example".into(), rua: Vec::new(), policies: vec![policy] };
    let report = Report { counts: &sessions, day: 20_000, id: "x", submitter: "b.example" };
    let text = message(&report, &[], 0).unwrap();
    let expected = v1::ReceivedTlsReport {
        organization: "b.example".into(),
        report_id: "x".into(),
        day: 20_000,
        sessions: Some(sessions),
    };
    assert_eq!(read(text.as_bytes()), Ok(vec![expected]));
}

#[test]
fn bad_reports_are_refused_with_a_cause() {
    let mail = |kind: &str, bytes: &[u8]| {
        let text = BASE64.encode(bytes);
        let head = format!("Content-Type: application/{kind}\r\nContent-Transfer-Encoding: base64");
        read(format!("{head}\r\n\r\n{text}\r\n").as_bytes())
    };
    assert_eq!(mail("pdf", b"x"), Err(ReadError::NoReport));
    assert!(matches!(mail("tlsrpt+gzip", b"\x1f\x8bx"), Err(ReadError::Decompression(_))));
    assert!(matches!(mail("tlsrpt+json", b"{}"), Err(ReadError::Invalid(_))));
    let refused = mail("tlsrpt+gzip", &gzip(&vec![b' '; 5 << 20]));
    assert_eq!(refused, Err(Limit::Unpacked(4).into()));
    for element in ["{},", "0,0,0,0,0,0,0,0,"] {
        let wide = format!("[{}0]", element.repeat(40_000));
        let refused = ReadError::Invalid("it has too many values".into());
        assert_eq!(mail("tlsrpt+json", wide.as_bytes()), Err(refused));
    }
    assert!(mail("tlsrpt+json", &[b'['; 10_000]).is_err());
    // Fields that RFC 8460 does not know, no details, and line ends in a name.
    let text = br#"{"organization-name": "a\r\nb", "date-range": {"start-datetime": "2026-03-01T00:00:00Z",
            "end-datetime": "2026-03-01T23:59:59Z"}, "report-id": "1", "x": 1, "policies": [{"policy": {"policy-type":
            "sts", "policy-domain": "A.example"}, "summary": {"total-failure-session-count": 2}}]}"#;
    let read = mail("tlsrpt+json", text).unwrap();
    assert_eq!(read[0].organization, "a??b");
    let sessions = read[0].sessions.as_ref().unwrap();
    assert_eq!(sessions.domain, "a.example");
    assert_eq!(sessions.policies[0].failures[0].sessions, 2);
}
