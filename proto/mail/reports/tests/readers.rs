//! Tests that Python's mail and JSON libraries can read our reports.
#![allow(clippy::unwrap_used, reason = "tests")]

use sealane_records::v1::{self, tls_policy_sessions::PolicyType};
use sealane_reports::{Report, addresses, tls::message};
use std::{
    io::Write,
    process::{Command, Stdio},
};

/// Checks the message by RFC 8460 section 5.3 and its JSON by section 4.4, then prints some of it.
const READER: &str = r#"
import email, email.policy, gzip, json, re, sys
from datetime import datetime
message = email.message_from_binary_file(sys.stdin.buffer, policy=email.policy.default)
assert not message.defects, message.defects
assert message.get_content_type() == "multipart/report"
assert message.get_param("report-type") == "tlsrpt"
text, report = message.iter_parts()
assert text.get_content_type() == "text/plain"
assert report.get_content_type() == "application/tlsrpt+gzip"
read = json.loads(gzip.decompress(report.get_content()))

def fields(value, needed, allowed=()):
    names = set(value)
    assert set(needed) <= names <= set(needed) | set(allowed), names
fields(read, ["organization-name", "date-range", "contact-info", "report-id", "policies"])
for name in ["organization-name", "contact-info", "report-id"]:
    assert isinstance(read[name], str)
fields(read["date-range"], ["start-datetime", "end-datetime"])
begin, end = [datetime.strptime(read["date-range"][n], "%Y-%m-%dT%H:%M:%SZ") for n in ["start-datetime", "end-datetime"]]
assert (end - begin).total_seconds() == 86399 and begin.hour == 0
results = """starttls-not-supported certificate-host-mismatch certificate-expired certificate-not-trusted
    validation-failure tlsa-invalid dnssec-invalid dane-required sts-policy-fetch-error sts-policy-invalid
    sts-webpki-invalid""".split()
for one in read["policies"]:
    fields(one, ["policy", "summary", "failure-details"])
    policy, summary = one["policy"], one["summary"]
    fields(policy, ["policy-type", "policy-domain"], ["policy-string", "mx-host"])
    assert policy["policy-type"] in ["tlsa", "sts", "no-policy-found"]
    for name in ["policy-string", "mx-host"]:
        assert all(isinstance(s, str) for s in policy.get(name, []))
    fields(summary, ["total-successful-session-count", "total-failure-session-count"])
    details = one["failure-details"]
    for failure in details:
        fields(failure, ["result-type", "failed-session-count"], ["sending-mta-ip", "receiving-mx-hostname", "receiving-ip"])
        assert failure["result-type"] in results
    assert summary["total-failure-session-count"] == sum(f["failed-session-count"] for f in details)
print(message["TLS-Report-Domain"], message["TLS-Report-Submitter"], message["Subject"], sep="|")
print(report.get_filename())
print([(p["policy"]["policy-type"], p["summary"]["total-successful-session-count"]) for p in read["policies"]])
"#;

#[test]
fn python_reads_a_report_and_its_json_meets_the_schema() {
    let failure = |result: &str, ip: &str| v1::TlsFailures {
        result: result.into(),
        sending_ip: ip.into(),
        receiving_ip: ip.into(),
        mx_host: "mx.partner.example".into(),
        sessions: 3,
    };
    let sts = v1::TlsPolicySessions {
        r#type: PolicyType::Sts.into(),
        policy: vec!["version: STSv1".into(), "mode: enforce".into()],
        mx_host: vec!["*.partner.example".into()],
        successful: 7,
        failures: vec![failure("certificate-expired", "192.0.2.1"), failure("validation-failure", "")],
    };
    let sessions = v1::TlsSessions {
        domain: "partner.example".into(),
        rua: vec!["mailto:tls@partner.example".into()],
        policies: vec![sts, v1::TlsPolicySessions::default()],
    };
    let report = Report { counts: &sessions, day: 20_000, id: "abc123", submitter: "mail.example.org" };
    let text = message(&report, &addresses(&sessions.rua), 1_728_100_000).unwrap();
    let mut python = Command::new("python3");
    let piped = python.args(["-c", READER]).stdin(Stdio::piped());
    let mut process = piped.stdout(Stdio::piped()).spawn().unwrap();
    let mut input = process.stdin.take().unwrap();
    input.write_all(text.as_bytes()).unwrap();
    drop(input);
    let output = process.wait_with_output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    let expected = "partner.example|mail.example.org|\
        Report Domain: partner.example Submitter: mail.example.org Report-ID: <abc123@mail.example.org>\n\
        mail.example.org!partner.example!1728000000!1728086399!abc123.json.gz\n\
        [('sts', 7), ('no-policy-found', 0)]\n";
    assert_eq!(printed, expected);
}
