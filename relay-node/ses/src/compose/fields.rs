//! Header fields whose values come from a request.
use super::structured::Syntax;
use crate::{Error, Label};
use mail_builder::headers::{Header, raw::Raw, text::Text};

/// Maximum bytes of a line without its CRLF (RFC 5322 section 2.1.1).
pub(super) const MAX_LINE_BYTES: usize = 998;
/// Maximum bytes of a field's name, as in SES.
const MAX_NAME_BYTES: usize = 126;
/// Maximum bytes of a field's value.
const MAX_VALUE_BYTES: usize = 8 << 10;

/// The fields that other parameters set, or that only the last hop may add.
const RESERVED: [&str; 10] = [
    "From",
    "To",
    "Cc",
    "Bcc",
    "Subject",
    "Return-Path",
    "MIME-Version",
    "Content-Type",
    "Content-Disposition",
    "Content-Transfer-Encoding",
];

/// Writes an item of `Headers`.
pub(super) fn custom(out: &mut Vec<u8>, header: &Label) -> Result<(), Error> {
    let name = header.name.as_str();
    let is_printable = name.bytes().all(|b| b.is_ascii_graphic() && b != b':');
    if !is_printable || !(1..=MAX_NAME_BYTES).contains(&name.len()) {
        let problem = format!("must be 1 to {MAX_NAME_BYTES} visible ASCII characters, without ':'");
        return Err(Error::invalid("The name of a header", &problem));
    }
    let parameter = format!("The header {name}");
    if RESERVED.iter().any(|other| other.eq_ignore_ascii_case(name)) {
        return Err(Error::invalid(&parameter, "cannot be set in Headers"));
    }
    let value = one_line(&parameter, &header.value, MAX_VALUE_BYTES)?;
    match Syntax::of(name) {
        Some(syntax) => syntax.write(out, &parameter, name, value),
        None => unstructured(out, &parameter, name, value),
    }
}

/// Writes the field `name` with the value of `parameter`. ASCII that fits into a line is only
/// folded, because clients of SES write their own encoded-words. Other text is encoded (RFC 2047).
pub(super) fn unstructured(out: &mut Vec<u8>, parameter: &str, name: &str, value: &str) -> Result<(), Error> {
    let value = one_line(parameter, value, MAX_VALUE_BYTES)?;
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b": ");
    let column = name.len() + 2;
    if needs_no_encoding(name, value) {
        Raw::new(value).write_header(out, column);
    } else {
        Text::new(value).write_header(out, column);
    }
    Ok(())
}

/// Whether `value` is ASCII that folding alone fits into the lines of the field `name`.
pub(super) fn needs_no_encoding(name: &str, value: &str) -> bool {
    let fits = |word: &str| name.len() + 2 + word.len() <= MAX_LINE_BYTES;
    value.is_ascii() && value.split(' ').all(fits)
}

/// Returns `value` without surrounding white space, if it is one line of at most `max_bytes`.
pub(super) fn one_line<'a>(parameter: &str, value: &'a str, max_bytes: usize) -> Result<&'a str, Error> {
    let value = value.trim();
    if value.len() > max_bytes {
        let problem = format!("is longer than {max_bytes} bytes");
        Err(Error::invalid(parameter, &problem))
    } else if value.contains(|c: char| c.is_control() && c != '\t') {
        let problem = "must not contain a line break or another control character";
        Err(Error::invalid(parameter, problem))
    } else {
        Ok(value)
    }
}
