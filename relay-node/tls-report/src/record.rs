//! `_smtp._tls` records (RFC 8460 section 3).
use data_encoding::HEXLOWER_PERMISSIVE;
use sealane_types::Mailbox;

/// Maximum number of report destinations per domain, and maximum bytes of each URI.
const MAX_DESTINATIONS: usize = 5;
const MAX_URI_BYTES: usize = 1024;

/// Returns the `rua` URIs from the TXT records at `_smtp._tls.DOMAIN`, each given with its strings
/// joined. The result is empty unless there is exactly one TLSRPTv1 record.
pub fn destinations(records: &[String]) -> Vec<String> {
    let of_version = |r: &&String| {
        let rest = r.strip_prefix("v=TLSRPTv1");
        rest.is_some_and(|rest| rest.trim_start().starts_with(';'))
    };
    let mut records = records.iter().filter(of_version);
    let (Some(record), None) = (records.next(), records.next()) else {
        return Vec::new();
    };
    let fields = record.split(';').filter_map(|field| field.split_once('='));
    let rua = fields.filter(|(name, _)| name.trim() == "rua");
    rua.flat_map(|(_, uris)| uris.split(','))
        .map(str::trim)
        .filter(|uri| {
            uri.len() <= MAX_URI_BYTES
                && (has_scheme(uri, "mailto:") || has_scheme(uri, "https://"))
        })
        .take(MAX_DESTINATIONS)
        .map(str::to_owned)
        .collect()
}

fn has_scheme(uri: &str, scheme: &str) -> bool {
    uri.get(..scheme.len())
        .is_some_and(|s| s.eq_ignore_ascii_case(scheme))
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
    fn only_one_record_of_the_right_version_counts() {
        let of = |records: &[&str]| {
            let records: Vec<String> = records.iter().map(|r| (*r).to_owned()).collect();
            destinations(&records)
        };
        let good = "v=TLSRPTv1; rua=mailto:a@b.example , https://c.example/x;";
        assert_eq!(of(&[good]), ["mailto:a@b.example", "https://c.example/x"]);
        assert_eq!(of(&["v=spf1 -all", good]).len(), 2);
        for none in [
            &[good, good][..],
            &["v=TLSRPTv10; rua=mailto:a@b.example"],
            &["rua=mailto:a@b.example; v=TLSRPTv1"],
            &["v=TLSRPTv1; rua=http://c.example"],
            &[],
        ] {
            assert!(of(none).is_empty(), "{none:?}");
        }
    }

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
