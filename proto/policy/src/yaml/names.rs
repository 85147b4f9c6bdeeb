//! Converts names between their written and stored forms: internationalised domains, and local
//! parts that need quotes.
use sealane_types::Mailbox;
use sealane_yaml::{closest_name, is_odd_space};
use std::{collections::BTreeSet, fmt::Write};

/// Converts a domain to A-labels (UTS 46, non-transitional): `zürich.example` becomes
/// `xn--zrich-kva.example`. ASCII text and a leading dot are kept as they are.
pub(crate) fn stored_domain(text: &str) -> Result<String, String> {
    if text.is_ascii() {
        return Ok(text.to_owned());
    }
    let (dot, name) = match text.strip_prefix('.') {
        Some(name) => (".", name),
        None => ("", text),
    };
    match idna::domain_to_ascii_cow(name.as_bytes(), idna::AsciiDenyList::EMPTY) {
        Ok(ascii) => Ok(format!("{dot}{ascii}")),
        Err(_) => Err(format!("{text:?} is no domain name")),
    }
}

/// Converts the domain of an address to A-labels, if it has one.
pub(crate) fn stored_mailbox(text: &str) -> Result<String, String> {
    match text.rsplit_once('@') {
        Some((local, domain)) => Ok(format!("{local}@{}", stored_domain(domain)?)),
        None => Ok(text.to_owned()),
    }
}

/// Converts a domain name in `Kind/name` to A-labels, to match
/// [`document_key`](crate::document_key).
pub fn stored_key(key: &str) -> String {
    match key.split_once('/') {
        Some((kind @ ("Domain" | "Destination" | "Protection" | "DkimKey"), name)) => {
            let name = stored_domain(name).unwrap_or_else(|_| name.to_owned());
            format!("{kind}/{name}")
        }
        Some(("UserKey", name)) => {
            crate::user_key_name(name).map_or_else(|| key.to_owned(), |name| format!("UserKey/{name}"))
        }
        _ => key.to_owned(),
    }
}

/// Like [`stored_key`], but for user input: checks the syntax and that the kind exists.
pub fn parse_key(key: &str) -> Result<String, String> {
    let names = crate::yaml::kinds();
    let any = || format!("write one of {}", names.join(", "));
    let Some((kind, name)) = key.split_once('/') else {
        return Err(if names.contains(&key) {
            format!("names no {key}: write {key}/name")
        } else {
            format!("write Kind/name, such as {}/{key}", names[0])
        });
    };
    if !names.contains(&kind) {
        let suggestion = closest_name(kind, names.iter().copied()).map_or_else(any, |k| format!("write {k}/{name}"));
        return Err(format!("kind {kind:?} is unknown: {suggestion}"));
    }
    if name.is_empty() {
        return Err(format!("names no {kind}: write {kind}/name"));
    }
    Ok(stored_key(key))
}

/// Returns a YAML comment line with the Unicode form of each A-label domain in `yaml`.
pub(crate) fn unicode_domain_comments(yaml: &str) -> String {
    let of_a_domain = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    let names: BTreeSet<&str> = yaml
        .split(|c| !of_a_domain(c))
        .map(|word| word.trim_matches('.'))
        .filter(|word| word.split('.').any(|label| label.starts_with("xn--")))
        .collect();
    let mut lines = String::new();
    for name in names {
        if let (shown, Ok(())) = idna::domain_to_unicode(name) {
            // Writing to a String cannot fail.
            let _ = writeln!(lines, "# {name} is {shown}");
        }
    }
    lines
}

/// Whether a local part needs no quotes (RFC 5321 section 4.1.2, RFC 6531 section 3.3).
fn is_plain(local_part: &str) -> bool {
    local_part.chars().all(|c| {
        let typographic = "‘’‚“”„«»".contains(c);
        c.is_ascii_alphanumeric()
            || "!#$%&'*+-/=?^_`{|}~.".contains(c)
            || !(c.is_ascii() || c.is_control() || typographic || is_odd_space(c))
    })
}

/// Returns a local part without its quotes. Text that needs quotes and has none is refused, because
/// it is usually several names in one string.
pub(crate) fn stored_local_part(text: &str) -> Result<String, String> {
    if is_plain(text) {
        return Ok(text.to_owned());
    }
    if text.starts_with('"')
        && let Ok(mailbox) = Mailbox::parse(&format!("{text}@a"))
    {
        return Ok(mailbox.local_part_unquoted());
    }
    Err(match text.split_once('@') {
        Some((local, _)) => format!("{text:?}: write {local:?}, without the domain"),
        None => format!("{text:?} is no local part: write one each, as in [ann, bob], and one with a space in quotes"),
    })
}

/// Quotes a stored local part if necessary, so that it parses back to the same value.
pub(crate) fn written_local_part(stored: &str) -> String {
    // Quotes are for ASCII only (RFC 5321 section 4.1.2).
    if is_plain(stored) || !stored.is_ascii() {
        stored.to_owned()
    } else {
        let escaped = stored.replace('\\', r"\\").replace('"', r#"\""#);
        format!("\"{escaped}\"")
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn domains_are_stored_as_dns_has_them() {
        for (text, stored) in [
            ("a.example", "a.example"),
            ("A_b.Example", "A_b.Example"),
            ("*", "*"),
            ("zürich-post.example", "xn--zrich-post-9db.example"),
            ("ZÜRICH-Post.example", "xn--zrich-post-9db.example"),
            // Transitional processing would make it strasse.example.
            ("straße.example", "xn--strae-oqa.example"),
            (".bücher.example", ".xn--bcher-kva.example"),
            ("почта.рф", "xn--80a1acny.xn--p1ai"),
        ] {
            assert_eq!(stored_domain(text).as_deref(), Ok(stored));
        }
        assert!(stored_domain("a\u{2028}b.example").is_err());
        let of = |text| stored_mailbox(text).unwrap();
        assert_eq!(of("ann@bücher.example"), "ann@xn--bcher-kva.example");
        assert_eq!(of("@bücher.example"), "@xn--bcher-kva.example");
        assert_eq!(of("*"), "*");
        assert_eq!(stored_key("Domain/bücher.example"), "Domain/xn--bcher-kva.example");
        assert_eq!(stored_key("Submitter/bücher"), "Submitter/bücher");
    }

    #[test]
    fn a_key_that_names_nothing_says_what_to_write() {
        let key = parse_key("Domain/bücher.example");
        assert_eq!(key.as_deref(), Ok("Domain/xn--bcher-kva.example"));
        for (key, expected) in [
            ("domain/a.example", "write Domain/a.example"),
            ("Server/a.example", "write one of Domain, Submitter, Destination"),
            ("a.example", "write Kind/name"),
            ("Domain/", "names no Domain"),
        ] {
            let e = parse_key(key).unwrap_err();
            assert!(e.contains(expected), "{e}");
        }
    }

    #[test]
    fn stored_domains_are_shown_in_words() {
        let yaml =
            "name: .xn--bcher-kva.example\nsenders:\n- ann@a.xn--p1ai\n- '@xn--bcher-kva.example'\n- b@c.example\n";
        assert_eq!(unicode_domain_comments(yaml), "# a.xn--p1ai is a.рф\n# xn--bcher-kva.example is bücher.example\n");
        assert_eq!(unicode_domain_comments("name: xn--.example\n"), "");
    }

    #[test]
    fn a_local_part_with_a_space_has_quotes() {
        for (text, stored) in [
            ("ann", "ann"),
            ("o'brien+x", "o'brien+x"),
            ("---", "---"),
            ("zoë", "zoë"),
            ("\"ann b\"", "ann b"),
            (r#""a\"b\\""#, r#"a"b\"#),
        ] {
            assert_eq!(stored_local_part(text).as_deref(), Ok(stored));
            assert_eq!(written_local_part(stored), text);
        }
        for several in ["ann bob", "ann - bob", "ann, bob", "ann;bob", "ann\u{a0}", "“ann”", "\"ann"] {
            let e = stored_local_part(several).unwrap_err();
            assert!(e.contains("[ann, bob]"), "{e}");
        }
        let e = stored_local_part("ann@a.example").unwrap_err();
        assert!(e.contains("write \"ann\", without the domain"), "{e}");
    }
}
