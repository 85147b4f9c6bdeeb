//! Composed messages.
use super::*;
use data_encoding::BASE64;
use mail_parser::{MessageParser, MimeHeaders};

const SUBJECT: &str = "Content.Simple.Subject.Data";
const TEXT: &str = "Content.Simple.Body.Text.Data";
const HEADERS: &str = "Content.Simple.Headers";
const ATTACHMENTS: &str = "Content.Simple.Attachments";

/// Composes a message, and asserts that any SMTP server can take it.
fn compose(request: &Value) -> Box<Mail> {
    let mail = send(request).unwrap();
    let is_clean = |line: &str| line.len() <= 998 && !line.contains(['\r', '\n', '\0']);
    let text = content(&mail);
    assert!(text.is_ascii() && text.split("\r\n").all(is_clean), "{text}");
    mail
}

fn file(name: &str, bytes: &[u8]) -> Value {
    json!({ "FileName": name, "RawContent": BASE64.encode(bytes) })
}

#[test]
fn plain_text_becomes_a_plain_message_without_bcc() {
    let request = with(simple(), "Destination.BccAddresses", json!(["eve@c.example"]));
    let link = json!([{ "Name": "List-Unsubscribe", "Value": "<https://a.example/u?x=1>" }]);
    let mail = compose(&with(request, HEADERS, link));
    assert_eq!(recipients(&mail), ["bob@b.example", "eve@c.example"]);
    assert_eq!(
        content(&mail),
        "From: ann@a.example\r\nTo: bob@b.example\r\nSubject: Hello\r\n\
         List-Unsubscribe: <https://a.example/u?x=1>\r\nMIME-Version: 1.0\r\n\
         Content-Type: text/plain; charset=utf-8\r\n\r\nText\r\n"
    );
}

#[test]
fn display_names_reach_the_reader_and_not_the_envelope() {
    for (given, name, address) in [
        ("Bob <Bob@b.example>", "Bob", "Bob@b.example"),
        ("\"Lee, Bob\" <bob@b.example>", "Lee, Bob", "bob@b.example"),
        ("Lee, Bob <bob@b.example.>", "Lee, Bob", "bob@b.example"),
        ("Bob :-( <bob@b.example>", "Bob :-(", "bob@b.example"),
        ("=?utf-8?q?J=C3=B6rg?= <j@b.example>", "J\u{f6}rg", "j@b.example"),
        ("\"J\u{f6}rg\" <j@b\u{fc}cher.example>", "J\u{f6}rg", "j@xn--bcher-kva.example"),
    ] {
        let mail = compose(&with(simple(), "Destination.ToAddresses", json!([given])));
        assert_eq!(recipients(&mail), [address]);
        let message = MessageParser::default().parse(&mail.content).unwrap();
        let to = message.to().and_then(|to| to.first()).unwrap();
        assert_eq!((to.name(), to.address()), (Some(name), Some(address)));
    }
}

#[test]
fn names_with_special_characters_are_quoted() {
    for (name, written) in [
        ("[Staging] Shop", r#""[Staging] Shop""#),
        (r"CORP\ann", r#""CORP\\ann""#),
        ("Shop: Orders", r#""Shop: Orders""#),
        (r#""[a]" Shop ([b])"#, r#""[a]" Shop ([b])"#),
        ("[a] =?utf-8?q?b?=", r#""[a]" =?utf-8?q?b?="#),
    ] {
        let from = json!(format!("{name} <ann@a.example>"));
        let mail = compose(&with(simple(), "FromEmailAddress", from));
        let text = content(&mail).replace("\r\n ", " ");
        let expected = format!("From: {written} <ann@a.example>\r\n");
        assert!(text.starts_with(&expected), "{text}");
    }
    let field = json!([{ "Name": "Reply-To", "Value": "[a] <ann@a.example>" }]);
    let mail = compose(&with(simple(), HEADERS, field));
    assert!(content(&mail).contains("Reply-To: \"[a]\" <ann@a.example>"));
}

#[test]
fn a_mistyped_address_never_becomes_another_one() {
    let to = |text: &str| send(&with(simple(), "Destination.ToAddresses", json!([text])));
    for typo in [":", ": ", ";", ",", " ", "\\", "@", ">", "()"] {
        let address = format!("ann{typo}lee@x.example");
        assert!(to(&address).is_err(), "{address}");
        assert!(to(&format!("Ann <{address}>")).is_err(), "{address}");
    }
    assert!(to("<ann@x.example> <lee@x.example>").is_err());
    for valid in ["\"ann:lee\"@x.example", "a@[IPv6:2001:db8::1]"] {
        assert_eq!(recipients(&to(valid).unwrap()), [valid]);
    }
}

#[test]
fn an_international_local_part_needs_smtputf8() {
    let request = with(simple(), "ReplyToAddresses", json!(["j\u{f6}rg@a.example"]));
    assert!(send(&request).unwrap().needs_smtputf8);
}

#[test]
fn any_subject_and_any_text_arrive_as_they_were_given() {
    for (subject, text) in [
        ("Gr\u{fc}\u{df}e".to_owned(), "sch\u{f6}ne Gr\u{fc}\u{df}e an alle, die dies lesen".to_owned()),
        ("\u{65e5}".repeat(300), "\u{672c}".repeat(2000)),
        ("x".repeat(2000), "y".repeat(2000)),
        ("word ".repeat(400) + "end", "a\r\n--=_alternative--\r\nand more text".to_owned()),
        ("Controls".to_owned(), "a\u{1}b\0c".to_owned()),
    ] {
        let request = with(with(simple(), SUBJECT, json!(subject)), TEXT, json!(text));
        let request = with(request, "Content.Simple.Body.Html.Data", json!("<p>x</p>"));
        let mail = compose(&request);
        let message = MessageParser::default().parse(&mail.content).unwrap();
        assert_eq!(message.subject(), Some(subject.as_str()));
        assert_eq!(message.body_text(0).unwrap(), text);
        assert_eq!(message.body_html(0).unwrap(), "<p>x</p>");
    }
}

#[test]
fn attachments_keep_their_names_and_bytes_and_images_stay_with_the_html() {
    let bytes: Vec<u8> = (0..=255).collect();
    let logo = with(file("logo.PNG", b"png"), "ContentId", json!("logo"));
    let logo = with(logo, "ContentDisposition", json!("INLINE"));
    let files = json!([file("M\u{e4}rz \"1\".pdf", &bytes), logo]);
    let request = with(simple(), "Content.Simple.Body.Html.Data", json!("<img>"));
    let mail = compose(&with(request, ATTACHMENTS, files));
    let message = MessageParser::default().parse(&mail.content).unwrap();
    let types = message.parts.iter().map(|part| part.content_type().unwrap());
    let subtypes: Vec<&str> = types.map(|t| t.subtype().unwrap()).collect();
    let expected = ["mixed", "related", "alternative", "plain", "html", "png", "pdf"];
    assert_eq!(subtypes, expected);
    assert_eq!(message.parts[5].content_id(), Some("logo"));
    assert_eq!(message.parts[6].attachment_name(), Some("M\u{e4}rz \"1\".pdf"));
    assert_eq!(message.parts[6].contents(), bytes.as_slice());
}

#[test]
fn an_attached_message_cannot_add_a_part() {
    let attach = |text: &str| {
        let files = json!([file("a.eml", text.as_bytes())]);
        compose(&with(simple(), ATTACHMENTS, files))
    };
    let plain = attach("Subject: x\n\ny\n");
    assert!(content(&plain).contains("message/rfc822\r\n\r\nSubject: x\r\n\r\ny\r\n"));
    let tricky = attach("Subject: x\n\n--=_mixed\n\ninjected\n");
    assert!(!content(&tricky).contains("injected"));
    assert!(content(&tricky).contains("application/octet-stream"));
}

#[test]
fn no_text_can_add_a_header_field() {
    for line_end in ["\r\n", "\n", "\r", "\0"] {
        let evil = |start: &str| json!(format!("{start}{line_end}Bcc: eve@c.example"));
        let in_file = |member: &str, start: &str| json!([with(file("a", b""), member, evil(start))]);
        let name = format!("Ann{line_end}X: y <ann@a.example>");
        for (path, value) in [
            (SUBJECT, evil("Hello")),
            ("FromEmailAddress", json!(name)),
            ("Destination.CcAddresses", json!([evil("c@c.example")])),
            ("ReplyToAddresses", json!([name])),
            (HEADERS, json!([{ "Name": "X-A", "Value": evil("a") }])),
            (HEADERS, json!([{ "Name": evil("X-A"), "Value": "a" }])),
            (ATTACHMENTS, in_file("FileName", "a.txt")),
            (ATTACHMENTS, in_file("ContentType", "text/plain;")),
            (ATTACHMENTS, in_file("ContentId", "id")),
            (ATTACHMENTS, in_file("ContentDescription", "text")),
        ] {
            let error = send(&with(simple(), path, value)).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::BadRequest, "{path}");
            assert!(!error.to_string().contains(char::is_control), "{error}");
        }
    }
}

#[test]
fn an_incomplete_or_ambiguous_request_is_refused() {
    for (path, value, expected) in [
        ("FromEmailAddress", Value::Null, "FromEmailAddress or Source is required"),
        ("Destination", json!({}), "recipient is required"),
        ("Destination.ToAddresses", json!(["a@a.example, b@b.example"]), "expected local@domain"),
        (HEADERS, json!([{ "Name": "bcc", "Value": "a" }]), "cannot be set in Headers"),
        ("Content.Raw.Data", json!(""), "either Raw or Simple"),
    ] {
        let error = send(&with(simple(), path, value)).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

fn with_header(name: &str, value: &str) -> Value {
    with(simple(), HEADERS, json!([{ "Name": name, "Value": value }]))
}

#[test]
fn only_the_phrases_of_a_structured_field_are_encoded() {
    let list = "J\u{f6}, A <r@a.example>, \"b@, c\" <s@a.example>";
    let mail = compose(&with_header("reply-to", list));
    let message = MessageParser::default().parse(&mail.content).unwrap();
    let found: Vec<_> =
        message.reply_to().unwrap().iter().map(|to| (to.name().unwrap(), to.address().unwrap())).collect();
    assert_eq!(found, [("J\u{f6}, A", "r@a.example"), ("b@, c", "s@a.example")]);
    for (name, target) in
        [("Sender", "<r@a.example>"), ("Disposition-Notification-To", "<r@a.example>"), ("List-Id", "<news.a.example>")]
    {
        let mail = compose(&with_header(name, &format!("J\u{f6} {target}")));
        assert!(content(&mail).contains(&format!(" {target}\r\n")), "{name}");
    }
}

#[test]
fn a_structured_field_that_cannot_be_sent_is_refused_with_the_way_out() {
    let long = format!("<https://a.example/{}>", "a".repeat(1200));
    for (name, value, expected) in [
        ("List-Unsubscribe", long.as_str(), "shorten"),
        ("List-Unsubscribe", "<https://a.example/\u{fc}>", "percent-encode"),
        ("List-Id", "<\u{fc}.example>", "ASCII between"),
        ("Reply-To", "j\u{f6}@a.example", "ReplyToAddresses"),
        ("Date", "junk", "a date such as"),
        ("message-id", "nobrackets", "<unique@example.org>"),
    ] {
        let error = send(&with_header(name, value)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::BadRequest);
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn a_date_and_a_message_id_may_be_given_once() {
    for (name, value) in [("Date", "Sun, 1 Mar 2026 14:30:00 +0100"), ("Message-ID", "<1@a.example>")] {
        let mail = compose(&with_header(name, value));
        assert!(content(&mail).contains(&format!("{name}: {value}\r\n")));
        let twice = json!([{ "Name": name, "Value": value }, { "Name": name.to_lowercase(), "Value": value }]);
        let error = send(&with(simple(), HEADERS, twice)).unwrap_err();
        assert!(error.to_string().contains("only once"), "{error}");
    }
}
