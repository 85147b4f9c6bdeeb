//! The bodies of requests to the HTTP API.
use sealane_message::Header;
use sealane_ses::{Call, Route};

pub(crate) const REQUESTS: &[&[u8]] = &[
    br#"{"FromEmailAddress":"Lee, Ann <a@a.example>","Destination":{"ToAddresses":["b@b.example"],"BccAddresses":["c@c.example"]},"EmailTags":[{"Name":"k","Value":"v"}],"Content":{"Simple":{"Subject":{"Data":"\u00e4"},"Body":{"Text":{"Data":"a\nb"},"Html":{"Data":"<p>"}},"Headers":[{"Name":"X-Tag","Value":"t"}],"Attachments":[{"FileName":"a.eml","RawContent":"YTogYgoKYwo=","ContentId":"i","ContentDisposition":"INLINE"}]}}}"#,
    br#"{"Content":{"Raw":{"Data":"RnJvbTogYUBhLmV4YW1wbGUKQmNjOiBiQGIuZXhhbXBsZQoKeAo="}}}"#,
    b"Action=SendEmail&Source=a%40a.example&Destination.ToAddresses.member.1=B+%3Cb%40b.example%3E&Message.Subject.Data=x&Message.Body.Text.Data=a%0Ab",
];

/// Whatever is accepted has CRLF line ends, a recipient, and no Bcc field.
pub(crate) fn request(bytes: &[u8]) {
    for route in [Route::Form, Route::SendEmail, Route::Suppress] {
        let Ok(Call::SendEmail(mail) | Call::SendRawEmail(mail)) = route.call(bytes.to_vec()) else {
            continue;
        };
        let mut lines = mail.content.split_inclusive(|b| *b == b'\n');
        assert!(lines.all(|line| line.ends_with(b"\r\n")));
        assert!(!mail.recipients.is_empty());
        assert!(Header::parse(&mail.content).first("Bcc").is_none());
    }
}
