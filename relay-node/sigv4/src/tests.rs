//! The signatures in these tests were made by botocore.
use super::*;

const SECRET: &str = "0123456789abcdef0123456789abcdef01234567";
const SIGNED_AT: &str = "2026-03-01T23:59:30Z";
const CREDENTIAL: &str = "Credential=SEALEXAMPLE/20260301/eu-central-1/ses/aws4_request";
const FORM: &str = "content-type: application/x-www-form-urlencoded; charset=utf-8";
const BODY: &str = "Action=GetSendQuota&Version=2010-12-01";

/// Returns a request as text: its method and target, a line for each header, and its body.
fn request(first_lines: &str, signed_headers: &str, signature: &str, body: &str) -> String {
    format!(
        "{first_lines}\nhost: 127.0.0.1:2443\nauthorization: {ALGORITHM} {CREDENTIAL}, \
         SignedHeaders={signed_headers}, Signature={signature}\n\n{body}"
    )
}

fn post() -> String {
    request(
        &format!("POST /\n{FORM}\nx-amz-date: 20260301T235930Z"),
        "content-type;host;x-amz-date",
        "deedec472c5c724a5e263e14d1d982dffa9d1be20b1139f1d93866584c3e61dd",
        BODY,
    )
}

fn get(target: &str, signature: &str) -> String {
    let first_lines = format!("GET {target}\nx-amz-date: 20260301T235930Z");
    request(&first_lines, "host;x-amz-date", signature, "")
}

fn verify_at(text: &str, secret: &str, now: &str) -> Result<bool, SignatureError> {
    let (head, body) = text.split_once("\n\n").unwrap();
    let mut lines = head.lines();
    let (method, target) = lines.next().unwrap().split_once(' ').unwrap();
    let mut builder = http::Request::builder().method(method).uri(target);
    for (name, value) in lines.map(|line| line.split_once(": ").unwrap()) {
        builder = builder.header(name, value);
    }
    let (parts, ()) = builder.body(()).unwrap().into_parts();
    let signed = SignedRequest::parse((&parts).into(), &["ses"], now.parse().unwrap())?;
    assert_eq!(signed.key_id(), "SEALEXAMPLE");
    let hash = digest::digest(&digest::SHA256, body.as_bytes());
    Ok(signed.is_signed_with(secret, hash.as_ref().try_into().unwrap()))
}

fn verify(text: &str) -> Result<bool, SignatureError> {
    verify_at(text, SECRET, SIGNED_AT)
}

#[test]
fn requests_of_an_sdk_verify_with_their_secret_only() {
    for text in [
        post(),
        get(
            "/v2/email/suppression/addresses/ann%2B1%40b.example",
            "b0e1cb8738cc0294fb556517b90d9bda0e14e4d9f33f08360298a32021115839",
        ),
        get(
            "/v2/email/suppression/addresses?Reason=COMPLAINT&Reason=BOUNCE&NextToken=a%20b%2Bc%2F%3D",
            "559c9f62a915d08f49102c11af639813aff1d1350cf2eb300dbd1d5269bc89e8",
        ),
        request(
            &format!("POST /\n{FORM}\ndate: Sun, 01 Mar 2026 23:59:30 -0000"),
            "content-type;date;host",
            "35ab66b7a2382b37e5dddb4b3470fcd0197e8d2edc127c306d8adffed3e9d447",
            BODY,
        ),
    ] {
        assert_eq!(verify(&text), Ok(true), "{text}");
        assert_eq!(verify_at(&text, &SECRET[1..], SIGNED_AT), Ok(false));
    }
}

#[test]
fn a_change_to_anything_that_is_signed_is_noticed() {
    for (from, to) in [
        ("POST /", "PUT /"),
        ("POST /", "POST /a"),
        ("POST /", "POST /?a"),
        ("utf-8", "utf-7"),
        ("host: ", "content-type: text/plain\nhost: "),
        (":2443", ":2444"),
        ("T235930Z", "T235931Z"),
        ("eu-central-1", "eu-central-2"),
        ("GetSendQuota", "SendRawEmail"),
    ] {
        assert_eq!(verify(&post().replace(from, to)), Ok(false), "{to}");
    }
}

#[test]
fn white_space_and_unsigned_headers_do_not_matter() {
    for (from, to) in [(", S", ",S"), ("; charset", "; \t charset"), ("host: ", "x-forwarded-for: 192.0.2.1\nhost: ")] {
        assert_eq!(verify(&post().replace(from, to)), Ok(true), "{to}");
    }
}

#[test]
fn a_header_cannot_stand_in_for_the_hash_of_the_body() {
    let hash = HEXLOWER.encode(digest::digest(&digest::SHA256, BODY.as_bytes()).as_ref());
    let text = post().replace("host: ", &format!("x-amz-content-sha256: {hash}\nhost: "));
    assert_eq!(verify(&text), Ok(true));
    assert_eq!(verify(&text.replace(BODY, "another")), Ok(false));
}

#[test]
fn clocks_may_differ_by_fifteen_minutes_also_across_midnight() {
    for now in ["2026-03-01T23:44:30Z", "2026-03-02T00:14:30Z"] {
        assert_eq!(verify_at(&post(), SECRET, now), Ok(true), "{now}");
    }
    for now in ["2026-03-01T23:44:29Z", "2026-03-02T00:14:31Z"] {
        let why = verify_at(&post(), SECRET, now).unwrap_err().to_string();
        assert!(why.contains(SIGNED_AT) && why.contains(now), "{why}");
    }
}

#[test]
fn a_malformed_signature_is_refused_with_its_reason() {
    for (from, to, reason) in [
        ("HMAC-SHA256", "ECDSA-P256-SHA256", "must be AWS4-HMAC"),
        (CREDENTIAL, "", "must be AWS4-HMAC"),
        (", Signature", ", Signature=0, Signature", "must be AWS4"),
        ("/aws4_request", "/aws4_request/", "must have the form"),
        ("/eu-central-1", "", "must have the form"),
        ("POST /", "POST /?X-Amz-Credential=a", "A presigned URL"),
        ("POST /", "POST /?X-Amz-%43redential=a", "A presigned URL"),
        ("/ses/", "/s3/", "another service"),
        ("/20260301/", "/20260302/", "not the date of the request"),
        (";host", "", "must include host"),
        (";host", ";host;host", "no header twice"),
        ("=content-type", "=Content-Type", "in lower case"),
        (";host", ";expect;host", "is not in the request"),
        ("=content-type", "=;content-type", "is not in the request"),
        ("=deed", "=", "64 hexadecimal digits"),
        ("T235930Z", "", "needs an X-Amz-Date"),
        ("x-amz-date: ", "x-date: ", "needs an X-Amz-Date"),
    ] {
        let why = verify(&post().replace(from, to)).unwrap_err().to_string();
        assert!(why.contains(reason), "{from} as {to}: {why}");
    }
}
