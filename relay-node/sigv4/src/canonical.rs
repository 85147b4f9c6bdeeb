//! The canonical request, which is the form of a request that its signature covers.
use crate::{RequestHead, SignatureError, presigned::SIGNATURE};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

/// All but the unreserved characters of RFC 3986 section 2.3.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Returns the canonical request without its last line, which is the hash of the body.
pub(crate) fn head(request: RequestHead<'_>, signed_headers: &str) -> Result<Vec<u8>, SignatureError> {
    let path = path(request.path);
    let query = query(request.query);
    let mut out = format!("{}\n{path}\n{query}\n", request.method).into_bytes();
    for name in signed_headers.split(';') {
        if !request.headers.contains_key(name) {
            return Err(SignatureError::Malformed(
                "A header in SignedHeaders is not in the request. A proxy may have removed it",
            ));
        }
        out.extend_from_slice(name.as_bytes());
        for (n, value) in request.headers.get_all(name).iter().enumerate() {
            out.push(if n == 0 { b':' } else { b',' });
            push_trimmed(&mut out, value.as_bytes());
        }
        out.push(b'\n');
    }
    out.push(b'\n');
    out.extend_from_slice(signed_headers.as_bytes());
    out.push(b'\n');
    Ok(out)
}

/// Removes empty and dot segments from a path, and encodes it. A path arrives encoded, so this
/// encodes it a second time, as every service but S3 requires: `%40` becomes `%2540`.
fn path(received: &str) -> String {
    let mut segments = Vec::new();
    for segment in received.split('/') {
        match segment {
            "" | "." => {}
            ".." => segments.truncate(segments.len().saturating_sub(1)),
            name => segments.push(name),
        }
    }
    let mut out = String::with_capacity(received.len() + 1);
    for segment in segments {
        out.push('/');
        out.extend(percent_encode(segment.as_bytes(), ENCODED));
    }
    if out.is_empty() || received.ends_with('/') {
        out.push('/');
    }
    out
}

/// Encodes the parameters of a query uniformly, and sorts them by name and then by value.
fn query(received: &str) -> String {
    // A `+` is a space, as it is for whoever reads the parameters.
    let encoded = |text: &str| {
        let bytes: Vec<u8> = percent_decode_str(&text.replace('+', " ")).collect();
        percent_encode(&bytes, ENCODED).to_string()
    };
    let mut parameters: Vec<(String, String)> = received
        .split('&')
        .filter(|parameter| !parameter.is_empty())
        .map(|parameter| parameter.split_once('=').unwrap_or((parameter, "")))
        .filter(|(name, _)| *name != SIGNATURE)
        .map(|(name, value)| (encoded(name), encoded(value)))
        .collect();
    parameters.sort_unstable();
    let joined: Vec<String> = parameters.iter().map(|(name, value)| format!("{name}={value}")).collect();
    joined.join("&")
}

/// Appends a header's value without surrounding white space, and with one space for each run of it.
fn push_trimmed(out: &mut Vec<u8>, value: &[u8]) {
    let words = value.split(u8::is_ascii_whitespace);
    for (n, word) in words.filter(|word| !word.is_empty()).enumerate() {
        if n > 0 {
            out.push(b' ');
        }
        out.extend_from_slice(word);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_normalized_and_encoded_a_second_time() {
        for (received, canonical) in [
            ("", "/"),
            ("/", "/"),
            ("//a//", "/a/"),
            ("/a/./b/../c", "/a/c"),
            ("/../..", "/"),
            ("/a/ann%40b.example", "/a/ann%2540b.example"),
            ("/a/ann+1@b.example", "/a/ann%2B1%40b.example"),
            ("/-._~", "/-._~"),
        ] {
            assert_eq!(path(received), canonical, "{received}");
        }
    }

    #[test]
    fn a_query_is_encoded_once_and_sorted_by_name_before_value() {
        for (received, canonical) in [
            ("", ""),
            ("b=2&a=2&a=1", "a=1&a=2&b=2"),
            ("a-b=1&a=2", "a=2&a-b=1"),
            ("flag&&x=", "flag=&x="),
            ("a=%3a:%7E", "a=%3A%3A~"),
            ("a=b+c%2Bd==", "a=b%20c%2Bd%3D%3D"),
            ("a=%zz%ff", "a=%25zz%FF"),
        ] {
            assert_eq!(query(received), canonical, "{received}");
        }
    }
}
