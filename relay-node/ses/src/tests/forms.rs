//! Version 1. The valid forms were written by botocore.
use super::*;

const SEND_EMAIL: &str = "Action=SendEmail&Version=2010-12-01&Source=Ann%20%3Cann%40a.example%3E\
    &Destination.ToAddresses.member.1=bob%2B1%40b.example&Destination.CcAddresses=\
    &Destination.BccAddresses.member.1=eve%40c.example&Message.Subject.Data=Gr%C3%BC%C3%9Fe\
    &Message.Subject.Charset=UTF-8&Message.Body.Text.Data=a%20b%0A&Tags.member.1.Name=k\
    &Tags.member.1.Value=v&ReturnPath=bounces%40a.example";
const SEND_RAW_EMAIL: &str = "Action=SendRawEmail&Version=2010-12-01\
    &Destinations.member.1=Bob%20%3Cbob%40b.example%3E\
    &RawMessage.Data=RnJvbTogYW5uQGEuZXhhbXBsZQoKPz8%2FPj4%2BCg%3D%3D";

#[test]
fn send_email_composes_a_message() {
    // Other SDKs write a space as a plus sign.
    for form in [SEND_EMAIL.to_owned(), SEND_EMAIL.replace("%20", "+")] {
        let Ok(Call::SendEmail(mail)) = call("POST", "/", &form) else {
            panic!("{form} is refused");
        };
        assert_eq!(mail.sender.to_string(), "bounces@a.example");
        assert_eq!(recipients(&mail), ["bob+1@b.example", "eve@c.example"]);
        assert_eq!(mail.labels.tags[0].value, "v");
        let text = content(&mail);
        let start = "From: Ann <ann@a.example>\r\nTo: bob+1@b.example\r\nSubject: =?";
        assert!(text.starts_with(start), "{text}");
        assert!(text.ends_with("\r\n\r\na b\r\n"), "{text}");
    }
}

#[test]
fn send_raw_email_takes_its_sender_from_the_message() {
    let Ok(Call::SendRawEmail(mail)) = call("POST", "/", SEND_RAW_EMAIL) else {
        panic!("the form is refused");
    };
    assert_eq!(mail.sender.to_string(), "ann@a.example");
    assert_eq!(recipients(&mail), ["bob@b.example"]);
    assert_eq!(content(&mail), "From: ann@a.example\r\n\r\n???>>>\r\n");
}

#[test]
fn a_bad_form_is_refused_with_the_name_of_its_parameter() {
    let raw = |more: &str| format!("{SEND_RAW_EMAIL}&{more}");
    for (form, expected) in [
        (String::new(), "Action is required"),
        ("Action=SendTemplatedEmail".to_owned(), "SendTemplatedEmail is not supported"),
        ("Action=SendRawEmail&RawMessage.Data=*".to_owned(), "RawMessage.Data is not Base64"),
        (raw("Destinations.member.3=c%40d.example"), "Destinations.member.3 is not"),
        (raw("Action=GetSendQuota"), "Action is given twice"),
        (raw("Source=%FC"), "Source is not UTF-8"),
    ] {
        let error = call("POST", "/", &form).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
    let quota = call("POST", "/", "Action=GetSendQuota&Version=2010-12-01");
    assert!(matches!(quota, Ok(Call::Account)));
}
