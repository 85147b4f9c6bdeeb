//! Texts and domain names, in the form in which reports are stored and compared.
use psl::Type;
use sealane_types::{Mailbox, sanitize};

/// Maximum bytes that are kept of a text value.
const MAX_TEXT_BYTES: usize = 255;

/// Returns a text in printable form, unless it is empty.
pub(crate) fn printable(text: &str) -> Option<String> {
    let text = text.trim();
    (!text.is_empty()).then(|| sanitize(text.as_bytes(), MAX_TEXT_BYTES))
}

/// Returns a domain as the policy has it: in lower case and A-labels, without a final dot.
pub(crate) fn domain_name(name: &str) -> Option<String> {
    // Parse it as an address, because `Mailbox` converts U-labels and `DomainName` does not.
    let mailbox = Mailbox::parse(&format!("postmaster@{}", name.trim())).ok()?;
    Some(mailbox.domain()?.as_str().to_owned())
}

/// Returns the domain that somebody had to register to own `name`, which is in lower case.
///
/// This goes by the ICANN part of the Public Suffix List, and not by DMARC's tree walk: with `psd=y`, or
/// with a record for each subdomain, the owner of one domain can make any number of organizational domains.
pub fn registered_domain(name: &str) -> &str {
    let mut searched = name;
    let suffix = loop {
        match psl::suffix(searched.as_bytes()) {
            Some(suffix) if suffix.typ() == Some(Type::Private) => match searched.split_once('.') {
                Some((_, parent)) => searched = parent,
                None => return name,
            },
            Some(suffix) => break suffix.as_bytes().len(),
            None => return name,
        }
    };
    let labels = name.get(..name.len().saturating_sub(suffix + 1));
    let dot = labels.and_then(|labels| labels.rfind('.'));
    dot.and_then(|dot| name.get(dot + 1..)).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subdomains_belong_to_the_domain_that_was_registered() {
        for (name, registered) in [
            ("dmarc.yahoo.com", "yahoo.com"),
            ("a.b.shop.co.uk", "shop.co.uk"),
            ("a.free.duckdns.org", "duckdns.org"),
            ("mx.partner.example", "partner.example"),
            ("partner.example", "partner.example"),
            ("co.uk", "co.uk"),
            ("", ""),
        ] {
            assert_eq!(registered_domain(name), registered);
        }
    }
}
