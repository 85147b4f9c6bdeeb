//! Answers CRL retrieval requests that arrive by mail (RFC 1424 sections 3.5 and 3.6, RFC 1421
//! section 4.6).
use crate::{
    Trust,
    armor::{self, PRIVACY_ENHANCED},
    base64,
    certificate::Name,
    mime::Entity,
    pem,
};
use data_encoding::BASE64;

/// The maximum number of issuers in one request. Further ones are ignored.
const MAX_ISSUERS: usize = 20;
/// The maximum number of certificates from an issuer to a root.
const MAX_PATH_LENGTH: usize = 10;

/// Returns the reply to `message`, or `None` if it is not a CRL request or was sent automatically
/// (RFC 3834 section 2). Issuers without a CRL are left out.
pub fn answer_revocation_request(message: &[u8], trust: &Trust) -> Option<String> {
    let message = Entity::parse(message);
    let by_program = |value: &String| !value.eq_ignore_ascii_case("no");
    if message.all("auto-submitted").iter().any(by_program) || !message.all("list-id").is_empty() {
        return None;
    }
    let issuers = requested(&message)?;
    let mut fields = String::new();
    for (n, issuer) in issuers.iter().enumerate().take(MAX_ISSUERS) {
        // A list can have megabytes, so it is sent once however often it is asked for.
        if issuers.iter().take(n).any(|earlier| earlier == issuer) {
            continue;
        }
        let Some(list) = trust.revocations.iter().find(|l| l.issuer == *issuer) else {
            continue;
        };
        push_field(&mut fields, "CRL", &list.der);
        for (at, certificate) in path(issuer, trust).into_iter().enumerate() {
            let name = if at == 0 { "Originator-Certificate" } else { "Issuer-Certificate" };
            push_field(&mut fields, name, certificate);
        }
    }
    if fields.is_empty() {
        let text = "There is no list of revoked certificates here for the issuers that you named.\r\n";
        return Some(text.to_owned());
    }
    Some(format!(
        "-----BEGIN {PRIVACY_ENHANCED}-----\r\nProc-Type: 4,CRL\r\n{fields}-----END {PRIVACY_ENHANCED}-----\r\n"
    ))
}

/// Returns the issuers that a request names. There may be text around the PEM block.
fn requested(message: &Entity<'_>) -> Option<Vec<Name>> {
    if message.content_type().ok()?.kind != "text/plain" {
        return None;
    }
    let text = message.decoded()?;
    let mut block = Vec::new();
    let from_begin = armor::lines(&text).skip_while(|line| !armor::is_mark(line, "BEGIN", PRIVACY_ENHANCED));
    for line in from_begin {
        block.extend_from_slice(line);
        block.extend_from_slice(b"\r\n");
        if armor::is_mark(line, "END", PRIVACY_ENHANCED) {
            break;
        }
    }
    let request = pem::read(&block)?;
    let kind = request.single_field("proc-type")?.to_ascii_uppercase();
    (kind == "4,CRL-RETRIEVAL-REQUEST").then_some(())?;
    let names = request.all("issuer");
    Some(names.filter_map(|name| Name::parse(&base64::decode(name.as_bytes())?).ok()).collect())
}

/// Returns the certificate of an issuer and of the issuers above it, as far as they are known.
fn path<'a>(issuer: &Name, trust: &'a Trust) -> Vec<&'a [u8]> {
    let mut wanted = issuer;
    let mut path = Vec::new();
    while path.len() < MAX_PATH_LENGTH {
        let Some(found) = trust.roots.iter().find(|root| root.subject == *wanted) else {
            break;
        };
        path.push(&found.der[..]);
        let above = &found.issuer;
        if above == wanted {
            break;
        }
        wanted = above;
    }
    path
}

/// Writes a field in lines of 64 characters. Continuation lines begin with a space (RFC 1421
/// section 4.3.2.4).
fn push_field(out: &mut String, name: &str, bytes: &[u8]) {
    out.push_str(name);
    out.push_str(":\r\n");
    for line in bytes.chunks(48) {
        out.push(' ');
        BASE64.encode_append(line, out);
        out.push_str("\r\n");
    }
}
