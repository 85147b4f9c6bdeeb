//! Formats addresses for the different parts of a DSN.
use std::borrow::Cow;

/// Formats an address for a header field, quoting a local part that is not a dot-atom (RFC 5322
/// section 3.4.1). An envelope may hold such a local part unquoted.
pub(crate) fn quoted(mailbox: &str) -> Cow<'_, str> {
    let is_atext = |b: u8| !b.is_ascii() || b.is_ascii_alphanumeric() || b"!#$%&'*+-/=?^_`{|}~".contains(&b);
    let is_atom = |s: &str| !s.is_empty() && s.bytes().all(is_atext);
    match mailbox.rsplit_once('@') {
        Some((local, domain)) if !local.starts_with('"') && !local.split('.').all(is_atom) => {
            let local = local.replace('\\', r"\\").replace('"', r#"\""#);
            format!("\"{local}\"@{domain}").into()
        }
        _ => mailbox.into(),
    }
}

/// Builds the To field of the DSN. Non-ASCII characters are not escaped, because the escaped
/// address would be undeliverable.
pub(crate) fn to(mailbox: &str) -> String {
    let safe = quoted(mailbox).replace(char::is_control, "?");
    format!("To: <{safe}>\r\n")
}

/// Returns an ASCII address unchanged, and escapes any other in the `\x{HEX}` form of RFC 6533
/// section 3.
pub(crate) fn ascii(mailbox: &str) -> Cow<'_, str> {
    if mailbox.is_ascii() {
        return mailbox.into();
    }
    let one = |c: char| match c {
        '!'..='~' if !r"\+=".contains(c) => c.to_string(),
        _ => format!("\\x{{{:02X}}}", u32::from(c)),
    };
    mailbox.chars().map(one).collect::<String>().into()
}

/// Prefixes an address with its address type, as the recipient fields of RFC 3464 require.
pub(crate) fn typed(mailbox: &str) -> String {
    let kind = if mailbox.is_ascii() { "rfc822" } else { "utf-8" };
    format!("{kind}; {}", ascii(mailbox))
}

/// Decodes the xtext of an ORCPT parameter, in which `+` and two hex digits stand for a byte (RFC
/// 3461 section 4). Returns the value unchanged if it is not valid xtext, or if it encodes a byte
/// that is not printable ASCII.
pub(crate) fn original(orcpt: &str) -> Cow<'_, str> {
    let mut parts = orcpt.split('+');
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let byte = |(hex, rest)| Some((u8::from_str_radix(hex, 16).ok()?, rest));
        match part.split_at_checked(2).and_then(byte) {
            Some((byte @ b' '..=b'~', rest)) => {
                out.push(char::from(byte));
                out.push_str(rest);
            }
            _ => return orcpt.into(),
        }
    }
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_field_quotes_what_is_no_dot_atom() {
        for (given, expected) in [
            ("Bob.B+x@Near.example", "Bob.B+x@Near.example"),
            (r#""a b\"@c"@near.example"#, r#""a b\"@c"@near.example"#),
            ("a,b;(c)@near.example", "\"a,b;(c)\"@near.example"),
            ("taro..y.@near.example", "\"taro..y.\"@near.example"),
        ] {
            assert_eq!(quoted(given), expected);
        }
    }

    #[test]
    fn a_status_field_has_the_address_as_it_was_given() {
        for (given, expected) in [
            ("Bob@Far.Example", "rfc822; Bob@Far.Example"),
            (r#""a b\"(c;"@far.example"#, r#"rfc822; "a b\"(c;"@far.example"#),
            ("a,b;(c)..@far.example", "rfc822; a,b;(c)..@far.example"),
            ("j\u{fc}+\u{65e5}@far.example", r"utf-8; j\x{FC}\x{2B}\x{65E5}@far.example"),
        ] {
            assert_eq!(typed(given), expected);
        }
    }

    #[test]
    fn orcpt_is_decoded_where_it_is_encoded() {
        for (given, expected) in [
            ("rfc822;Bob@Alias.example", "rfc822;Bob@Alias.example"),
            ("rfc822;a+2Bb+3Dc+20@d.example", "rfc822;a+b=c @d.example"),
            ("rfc822;a+b@d.example", "rfc822;a+b@d.example"),
            ("rfc822;a+0D+0AX:+20y", "rfc822;a+0D+0AX:+20y"),
            ("rfc822;a+2", "rfc822;a+2"),
        ] {
            assert_eq!(original(given), expected);
        }
    }
}
