//! Forms and query strings. serde_urlencoded is not used, because it replaces bytes that are not
//! UTF-8, and so would silently damage a message.
use crate::Error;
use percent_encoding::percent_decode_str;

/// Returns the decoded names and values of `application/x-www-form-urlencoded` text.
pub(crate) fn pairs(text: &str) -> impl Iterator<Item = Result<(String, String), Error>> {
    text.split('&').filter(|pair| !pair.is_empty()).map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let name = decode("The name of a parameter", &name.replace('+', " "))?;
        let value = if value.contains('+') { decode(&name, &value.replace('+', " "))? } else { decode(&name, value)? };
        Ok((name, value))
    })
}

/// Undoes the percent-encoding of `parameter`.
pub(crate) fn decode(parameter: &str, encoded: &str) -> Result<String, Error> {
    let mut bytes = Vec::with_capacity(encoded.len());
    bytes.extend(percent_decode_str(encoded));
    String::from_utf8(bytes).map_err(|_| Error::invalid(parameter, "is not UTF-8"))
}
