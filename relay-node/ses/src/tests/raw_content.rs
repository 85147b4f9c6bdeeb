//! Raw content, its envelope and its labels.
use super::*;
use crate::{Label, Limits};
use data_encoding::BASE64;

const LIMITS: Limits = Limits { max_size: 200, max_recipients: 2 };
const HEADER: &str = "From: ann@a.example\r\nTo: bob@b.example\r\n";

fn raw(message: &str) -> Value {
    json!({ "Content": { "Raw": { "Data": BASE64.encode(message.as_bytes()) } } })
}

#[test]
fn a_message_with_crlf_stays_the_same_byte_for_byte() {
    let message = format!("{HEADER}X-Odd :  \u{e4}\r\n\t folded\r\n\r\n.\r\nBcc: text \r\n\r\n");
    let request = with(raw(&message), "FromEmailAddress", json!("other@a.example"));
    let mail = send(&request).unwrap();
    assert_eq!(content(&mail), message);
    assert_eq!(mail.sender.to_string(), "other@a.example");
    assert!(mail.labels.is_empty() && !mail.needs_smtputf8);
}

#[test]
fn line_ends_a_byte_order_mark_and_wrapped_base64_give_the_same_message() {
    let clean = format!("{HEADER}\r\none\r\n\r\ntwo\r\n");
    for message in [
        clean.replace("\r\n", "\n"),
        clean.replacen("\r\n", "\n", 3),
        clean.trim_end().to_owned(),
        format!("\u{feff}{clean}"),
    ] {
        assert_eq!(content(&send(&raw(&message)).unwrap()), clean);
    }
    let wrapped = data_encoding::BASE64_MIME.encode(clean.as_bytes());
    let request = json!({ "Content": { "Raw": { "Data": wrapped } } });
    assert_eq!(content(&send(&request).unwrap()), clean);
}

#[test]
fn bcc_names_recipients_and_is_never_delivered() {
    let message = format!("BCC: Eve\r\n <eve@c.example>\r\n{HEADER}Cc: team: c@c.example;\r\n\r\n");
    let mail = send(&raw(&message)).unwrap();
    let expected = ["bob@b.example", "c@c.example", "eve@c.example"];
    assert_eq!(recipients(&mail), expected);
    assert!(content(&mail).starts_with(HEADER));
    let request = with(raw(&message), "Destination.ToAddresses", json!(["d@d.example"]));
    let mail = send(&request).unwrap();
    assert_eq!(recipients(&mail), ["d@d.example"]);
    assert!(!content(&mail).contains("eve@"));
}

#[test]
fn parameters_supply_from_and_replace_reply_to() {
    let request = raw("To: bob@b.example\nReply-To: old@a.example\n\nx\n");
    let error = send(&request).unwrap_err().to_string();
    assert_eq!(error, "FromEmailAddress or Source is required");
    let request = with(request, "FromEmailAddress", json!("ann@a.example"));
    let request = with(request, "ReplyToAddresses", json!(["new@a.example"]));
    assert_eq!(
        content(&send(&request).unwrap()),
        "From: ann@a.example\r\nReply-To: new@a.example\r\nTo: bob@b.example\r\n\r\nx\r\n"
    );
}

#[test]
fn labels_come_from_parameters_and_from_the_header() {
    let label = |name: &str, value: &str| Label { name: name.into(), value: value.into() };
    let kept = "x-tag: one\r\nX-Metadata: {\"a\":\r\n 1}\r\n";
    let removed = "X-SES-CONFIGURATION-SET: set\r\nX-SES-MESSAGE-TAGS: a=1, b=2\r\n\
                   X-SES-MESSAGE-TAGS: d=4\r\n";
    let request = raw(&format!("{HEADER}{removed}{kept}\r\n"));
    let mail = send(&request).unwrap();
    assert_eq!(content(&mail), format!("{HEADER}{kept}\r\n"));
    assert_eq!(mail.labels.configuration_set, "set");
    assert_eq!(mail.labels.tags, [label("a", "1"), label("b", "2"), label("d", "4")]);
    let fields = [label("X-Tag", "one"), label("X-Metadata", "{\"a\": 1}")];
    assert_eq!(mail.labels.fields, fields);

    let request = with(request, "EmailTags", json!([{ "Name": "c", "Value": "3" }]));
    assert_eq!(send(&request).unwrap().labels.tags, [label("c", "3")]);
    for fields in [
        "X-Tag: x\r\n".repeat(101),
        format!("X-SES-MESSAGE-TAGS: {}\r\n", "a=1,".repeat(101)),
        format!("X-Tag: {:9000}x\r\n", "x"),
    ] {
        let error = send(&raw(&format!("{HEADER}{fields}"))).unwrap_err();
        assert!(error.to_string().contains("are limited to"), "{error}");
    }
}

#[test]
fn further_tag_fields_are_ignored_if_they_are_invalid_or_too_many() {
    let field = "X-SES-MESSAGE-TAGS: a=1\r\n";
    for (further, expected) in
        [(field.repeat(99), 100), (field.repeat(100), 1), ("X-SES-MESSAGE-TAGS: =2\r\n".to_owned(), 1)]
    {
        let mail = send(&raw(&format!("{HEADER}{field}{further}\r\n"))).unwrap();
        assert_eq!(mail.labels.tags.len(), expected);
    }
}

#[test]
fn the_limits_of_smtp_submission_apply() {
    for (rest, expected) in [
        ("Cc: c@c.example\r\n\r\n".to_owned(), None),
        ("Cc: c@c.example, d@d.example\r\n\r\n".to_owned(), Some(550)),
        ("Cc: root@localhost\r\n\r\n".to_owned(), Some(554)),
        ("\r\n".repeat(100), Some(552)),
        ("\r\na\rb\r\n".to_owned(), Some(550)),
        ("\r\na\0b\r\n".to_owned(), Some(550)),
    ] {
        let mail = send(&raw(&format!("{HEADER}{rest}"))).unwrap();
        let code = mail.check(LIMITS).err().map(|reply| reply.code);
        assert_eq!(code, expected, "{rest:?}");
    }
}

#[test]
fn the_probe_of_nodemailer_gets_message_rejected() {
    let probe = raw("From: <invalid@invalid>\r\nTo: <invalid@invalid>\r\n Subject: Invalid\r\n\r\nInvalid");
    let probe = with(probe, "FromEmailAddress", json!("invalid@invalid"));
    let probe = with(probe, "Destination.ToAddresses", json!(["invalid@invalid"]));
    let reply = send(&probe).unwrap().check(LIMITS).unwrap_err();
    let kind = Error::refusal("Message", &reply).kind();
    assert_eq!(kind.code(Version::V2), "MessageRejected");
}

#[test]
fn a_field_with_an_arn_is_not_delivered() {
    let message = format!("{HEADER}\r\ntext\r\n");
    let request = raw(&format!("X-SES-SOURCE-ARN: arn:aws:ses:r:1:identity/a\r\n{message}"));
    assert_eq!(content(&send(&request).unwrap()), message);
}

#[test]
fn data_without_a_header_is_refused() {
    for data in ["", "just text", "\nbody\n", "Dear Bob,\nNote: text\n"] {
        let request = with(raw(data), "FromEmailAddress", json!("ann@a.example"));
        let request = with(request, "Destination.ToAddresses", json!(["bob@b.example"]));
        let error = send(&request).unwrap_err();
        assert!(error.to_string().contains("has no header"), "{error}");
    }
}

#[test]
fn a_colon_in_an_address_of_the_header_is_refused() {
    let error = send(&raw(&format!("{HEADER}Cc: ann:lee@x.example\r\n"))).unwrap_err();
    assert!(error.to_string().contains("has a colon"), "{error}");
}
