//! Hostile messages at two sizes, n and 10 n. Cost is counted in allocations.
use super::{SHOWN, document, entry, mail, part, read, shown, with_policies};
use allocation_counter::measure;
use serde_json::json;

const FORWARDED: &str = "Content-Type: message/rfc822\r\n\r\n";
const MULTIPART: &str = "Content-Type: multipart/mixed; boundary=b\r\n\r\n";

/// Asserts that both sizes are refused with `cause`, and that the larger allocates no more often.
#[track_caller]
fn assert_refused(cause: &str, shape: impl Fn(usize) -> String) {
    let [(small, first), (large, second)] = [300, 3000].map(|n| {
        let message = shape(n);
        let mut error = String::new();
        let cost = measure(|| error = read(message.as_bytes()).unwrap_err().to_string());
        (cost, error)
    });
    let costs = format!("{small:?}, then {large:?}");
    assert!(large.count_total < 2 * small.count_total, "{costs}");
    assert!(large.bytes_total <= 12 * small.bytes_total, "{costs}");
    assert!(first.contains(cause), "{first}");
    assert_eq!(first, second);
}

#[test]
fn nested_messages_are_refused() {
    assert_refused("forwarded", |n| FORWARDED.repeat(n) + "\r\nx");
}

#[test]
fn nested_messages_are_refused_inside_an_encoded_one() {
    let nested = |n| FORWARDED.repeat(n) + "\r\nx";
    assert_refused("forwarded", |n| part("message/rfc822", nested(n).as_bytes()));
}

#[test]
fn nested_multiparts_are_refused() {
    let level = |n| format!("Content-Type: multipart/mixed; boundary={n}x\r\n\r\n--{n}x\r\n");
    assert_refused("levels", |n| (0..n).map(level).collect());
}

#[test]
fn too_many_parts_are_refused() {
    // The second kind makes a MIME parser search the rest of the message for each part.
    for part in ["", "Content-Type: multipart/mixed; boundary=missing\r\n"] {
        let part = format!("--b\r\n{part}\r\n");
        assert_refused("parts", |n| MULTIPART.to_owned() + &part.repeat(n));
    }
}

#[test]
fn long_fields_are_not_parsed() {
    // mail-parser takes quadratic time for encoded-words that never end, and for continuations.
    assert_refused("field", |n| format!("Subject:{}\r\n\r\n", " =?aa?q?".repeat(n)));
    assert_refused("field", |n| format!("Content-Type: a/b{}\r\n\r\n", ";name*1=xy".repeat(n)));
}

#[test]
fn fields_that_are_not_needed_take_no_memory() {
    let [small, large] = [3000, 30_000].map(|n| {
        let message = mail(&"To: a@a.example\r\nSubject: x\r\n".repeat(n), &document());
        measure(|| assert_eq!(shown(&message), SHOWN)).bytes_max
    });
    assert!(large < 2 * small, "{small} bytes, then {large}");
}

#[test]
fn a_report_is_read_when_forwarded_twice_or_beside_what_is_refused() {
    let report = mail("", &document());
    let deep = FORWARDED.repeat(3000);
    for message in [
        FORWARDED.repeat(2) + &report,
        part("message/rfc822", report.as_bytes()),
        format!("{MULTIPART}--b\r\n{deep}\r\n--b \r\n{report}--b--\r\n"),
        format!("{MULTIPART}--b\r\n{report}").replace("\r\n", "\n"),
        format!("Content-Type: multipart/digest;\r\n boundary=b\r\n\r\n--b\r\n\r\n{report}--b--"),
    ] {
        assert_eq!(shown(&message), SHOWN, "{message:.200}");
    }
}

#[test]
fn a_report_about_too_many_domains_is_refused() {
    let domains = |n: usize| {
        let policy = |n| entry(json!({ "policy-domain": format!("d{n}.example") }), 1);
        let message = mail("", &with_policies((0..n).map(policy).collect()));
        read(message.as_bytes()).map(|reports| reports.len())
    };
    assert_eq!(domains(300), Ok(300));
    assert!(domains(3000).unwrap_err().to_string().contains("domains"));
}
