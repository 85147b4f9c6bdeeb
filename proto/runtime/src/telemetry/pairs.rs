//! Lists of `name=value` pairs, in the syntax of `OTEL_EXPORTER_OTLP_HEADERS` and
//! `OTEL_RESOURCE_ATTRIBUTES`: commas separate the pairs, and values are percent-encoded. So that
//! a file can use the same syntax, line ends separate pairs too.
use http::{HeaderMap, HeaderName, HeaderValue};
use percent_encoding::percent_decode_str;

/// The maximum number of pairs in a list.
const MAX_PAIRS: usize = 128;

/// A fault in a list. The error does not quote the list, because it may hold credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidPairs {
    #[error("entry {0} is invalid: write name=value, with a comma in the value as %2C")]
    Entry(usize),
    #[error("it has more than {MAX_PAIRS} entries")]
    TooMany,
}

pub(super) fn parse(text: &str) -> Result<Vec<(String, String)>, InvalidPairs> {
    let entries = text.trim_start_matches('\u{feff}').split([',', '\n']);
    let entries = entries.filter(|entry| !entry.trim().is_empty());
    let mut pairs = Vec::new();
    for (entry, number) in entries.zip(1..) {
        if number > MAX_PAIRS {
            return Err(InvalidPairs::TooMany);
        }
        pairs.push(pair(entry).ok_or(InvalidPairs::Entry(number))?);
    }
    Ok(pairs)
}

fn pair(entry: &str) -> Option<(String, String)> {
    let (name, value) = entry.split_once('=')?;
    let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
    let name = name.trim();
    (!name.is_empty()).then(|| (name.to_owned(), value.into_owned()))
}

/// Parses a list of header fields. The values are marked as sensitive, so `Debug` hides them.
pub(super) fn headers(text: &str) -> Result<HeaderMap, InvalidPairs> {
    let mut headers = HeaderMap::new();
    for ((name, value), number) in parse(text)?.into_iter().zip(1..) {
        let (Ok(name), Ok(mut value)) = (HeaderName::try_from(name), HeaderValue::try_from(value)) else {
            return Err(InvalidPairs::Entry(number));
        };
        value.set_sensitive(true);
        headers.insert(name, value);
    }
    Ok(headers)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_file_and_a_variable_give_the_same_headers() {
        for text in [
            "authorization=Basic%20c2VjcmV0==,x-tenant=a%2Cb",
            " Authorization = Basic c2VjcmV0== , X-Tenant=a%2Cb,",
            "\u{feff}Authorization=Basic c2VjcmV0==\r\n\r\nX-Tenant=a%2Cb\r\n",
        ] {
            let headers = headers(text).unwrap();
            assert_eq!(headers.len(), 2, "{text}");
            assert_eq!(headers["authorization"], "Basic c2VjcmV0==");
            assert_eq!(headers["x-tenant"], "a,b");
            assert!(!format!("{headers:?}").contains("c2VjcmV0"));
        }
    }

    #[test]
    fn an_invalid_entry_is_named_by_its_number() {
        for bad in ["secret", "=secret", "Key: Basic secret==", "k=a%0D%0Ab", "k=%FF"] {
            let text = format!("a=b\n{bad}\n");
            assert_eq!(headers(&text), Err(InvalidPairs::Entry(2)), "{bad}");
        }
        let long = "a=b,".repeat(MAX_PAIRS + 1);
        assert_eq!(headers(&long), Err(InvalidPairs::TooMany));
    }
}
