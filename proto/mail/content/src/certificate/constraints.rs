//! The names that an issuer may certify (RFC 5280 section 4.2.1.10).
use super::{Certificate, name::GeneralName};
use crate::ber::{self, Malformed, Value};

/// The value of the extension nameConstraints.
#[derive(Debug, Clone)]
pub(super) struct NameConstraints {
    permitted: Vec<GeneralName>,
    excluded: Vec<GeneralName>,
}

impl NameConstraints {
    pub(super) fn parse(value: Value<'_>) -> Result<Self, Malformed> {
        let mut fields = value.inside();
        let permitted = subtrees(fields.optional(ber::context(0))?)?;
        let excluded = subtrees(fields.optional(ber::context(1))?)?;
        if !fields.is_empty() {
            return Err(Malformed);
        }
        Ok(Self { permitted, excluded })
    }

    /// Returns how many comparisons one name takes at most.
    pub(super) fn len(&self) -> usize {
        self.permitted.len() + self.excluded.len()
    }

    /// Whether the issuer may certify `name`. A name that cannot be compared with a constraint of
    /// its form is neither permitted by it, nor known to be outside of it.
    pub(super) fn allow(&self, name: &GeneralName) -> bool {
        let applies = |base: &&GeneralName| name.has_form_of(base);
        let mut permitted = self.permitted.iter().filter(applies).peekable();
        let mut excluded = self.excluded.iter().filter(applies);
        (permitted.peek().is_none() || permitted.any(|base| is_within(name, base) == Some(true)))
            && excluded.all(|base| is_within(name, base) == Some(false))
    }
}

/// Returns every name of a certificate to which constraints apply. That includes each address
/// that could be matched with From, wherever it stands.
pub(super) fn constrained_names(certificate: &Certificate) -> Vec<GeneralName> {
    let addresses = certificate.addresses.iter().map(|address| GeneralName::Email(address.to_lowercase()));
    let subject = Some(certificate.subject.clone()).filter(|name| !name.is_empty());
    let alternatives = certificate.extensions.alternative_names.iter().cloned();
    let subject = subject.map(GeneralName::Directory);
    addresses.chain(subject).chain(alternatives).collect()
}

fn subtrees(list: Option<Value<'_>>) -> Result<Vec<GeneralName>, Malformed> {
    let base = |subtree: Result<Value<'_>, Malformed>| {
        let mut fields = subtree?.inside();
        let base = GeneralName::parse(fields.next()?)?;
        // The minimum must be zero and the maximum absent.
        match fields.0 {
            [] | [0x80, 1, 0] => Ok(base),
            _ => Err(Malformed),
        }
    };
    list.iter().flat_map(Value::items).map(base).collect()
}

/// Whether `name` is in the subtree of `base`; `None` if that cannot be decided.
fn is_within(name: &GeneralName, base: &GeneralName) -> Option<bool> {
    use GeneralName::{Directory, Dns, Email, Ip, Uri};
    Some(match (name, base) {
        (Directory(name), Directory(base)) => name.is_within(base),
        (Email(address), Email(base)) => {
            let (local, host) = address.rsplit_once('@')?;
            let (base_local, base_host) = base.rsplit_once('@').unwrap_or(("", base));
            // Quotes would give one mailbox a second spelling.
            if !base_local.is_empty() && local.contains('"') {
                return None;
            }
            is_host_within(host, base_host)? && (base_local.is_empty() || base_local == local)
        }
        (Dns(host), Dns(base)) => {
            let below = host.strip_suffix(base.as_str());
            is_host_within(host, base)? || below.is_some_and(|labels| labels.ends_with('.'))
        }
        (Uri(uri), Uri(base)) => {
            let authority = uri.split_once("://")?.1.split(['/', '?', '#']).next()?;
            let host = authority.rsplit('@').next()?.split(':').next()?;
            is_host_within(host, base)?
        }
        (Ip(address), Ip(base)) => {
            let (network, mask) = base.split_at(base.len() / 2);
            let mut bytes = address.iter().zip(network).zip(mask);
            base.len() == 2 * address.len() && bytes.all(|((a, n), m)| a & m == n & m)
        }
        _ => return None,
    })
}

/// `law.example` stands for that host, `.law.example` for all hosts below it, and an empty base
/// for every host. Constraints are in ASCII and have no final dot, so a host that is spelt
/// otherwise cannot be compared.
fn is_host_within(host: &str, base: &str) -> Option<bool> {
    let is_comparable = host.is_ascii() && !host.is_empty() && !host.ends_with('.');
    let is_below = base.is_empty() || base.starts_with('.') && host.ends_with(base);
    is_comparable.then_some(host == base || is_below)
}
