//! The URIs at which domains ask for reports.
use data_encoding::HEXLOWER_PERMISSIVE;
use sealane_types::Mailbox;

pub(crate) fn has_scheme(uri: &str, scheme: &str) -> bool {
    uri.get(..scheme.len()).is_some_and(|s| s.eq_ignore_ascii_case(scheme))
}

/// Returns the mailboxes of the `mailto:` destinations (RFC 6068).
pub fn addresses(destinations: &[String]) -> Vec<Mailbox> {
    destinations
        .iter()
        .filter(|uri| has_scheme(uri, "mailto:"))
        .filter_map(|uri| {
            let (_, address) = uri.split_once(':')?;
            let address = address.split('?').next()?;
            let mailbox = Mailbox::parse(&decoded(address)?).ok()?;
            mailbox.domain().is_some().then_some(mailbox)
        })
        .collect()
}

/// Returns the `https:` destinations.
pub fn web_addresses(destinations: &[String]) -> impl Iterator<Item = &str> {
    let all = destinations.iter().map(String::as_str);
    all.filter(|uri| has_scheme(uri, "https://"))
}

/// Percent-decodes text.
fn decoded(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut out = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        out.extend(HEXLOWER_PERMISSIVE.decode(digits.as_bytes()).ok()?);
        out.extend_from_slice(rest.as_bytes());
    }
    String::from_utf8(out).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mailto_uri_is_a_mailbox() {
        let uris = [
            "mailto:tls%2Dreports@a.example?subject=x",
            "MAILTO:a@b.example",
            "https://c.example",
            "mailto:a@b.example%0d%0aBcc:x@y",
            "mailto:nobody",
            "mailto:%",
        ];
        let found = addresses(&uris.map(str::to_owned));
        let found: Vec<&str> = found.iter().map(Mailbox::as_given).collect();
        assert_eq!(found, ["tls-reports@a.example", "a@b.example"]);
    }
}
