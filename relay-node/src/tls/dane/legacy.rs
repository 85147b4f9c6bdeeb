//! Path validation for DANE-TA(2) server certificates that webpki refuses by design.
//!
//! RFC 7672 section 3.2.3 wants the common name compared if a certificate has no DNS name. Such
//! certificates come from private CAs run with OpenSSL's defaults: `openssl x509 -req` writes
//! version 1, and `openssl req -x509 -CA` sets the CA flag. webpki rejects both before it looks at
//! the issuer, so the path is checked here (RFC 5280 section 6.1). A constraint that this module
//! does not understand fails the path.
use super::{
    MAX_CHAIN,
    anchor::Anchor,
    certificate::{Algorithms, Certificate},
};
use crate::tls::{
    CertificateFault::{Expired, NotTrusted, Other},
    Rejection,
    reason::mismatch,
};
use rustls::pki_types::{ServerName, UnixTime};
use x509_parser::{
    extensions::{GeneralSubtree, NameConstraints, ParsedExtension},
    prelude::{GeneralName, X509Certificate},
};

/// Whether this server certificate is one that webpki cannot validate.
pub(super) fn applies_to(leaf: &Certificate<'_>) -> bool {
    dns_names(&leaf.x509).is_empty() || leaf.x509.is_ca()
}

/// Checks that `leaf` has one of the `names`, and a valid path through `issuers` to an anchor.
pub(super) fn verify(
    leaf: &Certificate<'_>,
    issuers: &[Certificate<'_>],
    anchors: &[Anchor<'_>],
    names: &[ServerName<'_>],
    algorithms: Algorithms<'_>,
    now: UnixTime,
) -> Result<(), Rejection> {
    check_server_use(&leaf.x509, now)?;
    let name = matching_name(&leaf.x509, names)?;
    let anchors = || anchors.iter().take(MAX_CHAIN);
    // Search breadth first, so that each issuer is visited once, at its shortest path length.
    let mut unused: Vec<_> = issuers.iter().collect();
    let mut level = vec![leaf];
    let mut why = NotTrusted.because("unknown issuer");
    for cas_below in 0..MAX_CHAIN {
        for anchor in anchors().filter(|a| level.iter().any(|c| a.issued(c, algorithms))) {
            match anchor {
                Anchor::Certificate(ca) if !permits(&ca.x509, &name, cas_below) => why = Other.because(CONSTRAINED),
                _ => return Ok(()),
            }
        }
        let is_next = |ca: &mut &Certificate<'_>| level.iter().any(|c| c.is_issued_by(ca, algorithms));
        let mut next: Vec<_> = unused.extract_if(.., is_next).collect();
        next.retain(|ca| {
            let checked = check_intermediate(&ca.x509, &name, cas_below, now);
            checked.map_err(|reason| why = reason).is_ok()
        });
        level = next;
    }
    Err(why)
}

const CONSTRAINED: &str = "a CA in the chain may not issue this certificate";

/// Checks what applies to every certificate below the anchor: the validity period, the extended key
/// usage, and that its extensions are well-formed and understood.
fn check_server_use(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Rejection> {
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < certificate.validity().not_before.timestamp() {
        return Err(Expired.because("not valid yet"));
    }
    if now > certificate.validity().not_after.timestamp() {
        return Err(Expired.because("expired"));
    }
    // Each of these accessors fails if its extension is malformed or duplicated.
    let (Ok(purposes), Ok(_), Ok(_), Ok(_)) = (
        certificate.extended_key_usage(),
        certificate.subject_alternative_name(),
        certificate.basic_constraints(),
        certificate.key_usage(),
    ) else {
        return Err(Other.because("malformed certificate"));
    };
    if purposes.is_some_and(|purposes| !purposes.value.server_auth) {
        return Err(Other.because("wrong purpose"));
    }
    let mut critical = certificate.extensions().iter().filter(|e| e.critical);
    let understood = critical.all(|extension| {
        matches!(
            extension.parsed_extension(),
            ParsedExtension::BasicConstraints(_)
                | ParsedExtension::KeyUsage(_)
                | ParsedExtension::ExtendedKeyUsage(_)
                | ParsedExtension::SubjectAlternativeName(_)
                | ParsedExtension::NameConstraints(_)
        )
    });
    if understood { Ok(()) } else { Err(Other.because("invalid certificate")) }
}

fn check_intermediate(ca: &X509Certificate<'_>, name: &str, cas_below: usize, now: UnixTime) -> Result<(), Rejection> {
    check_server_use(ca, now)?;
    let usage = ca.key_usage().ok().flatten();
    let may_sign = ca.is_ca() && usage.is_none_or(|usage| usage.value.key_cert_sign());
    if may_sign && permits(ca, name, cas_below) { Ok(()) } else { Err(Other.because(CONSTRAINED)) }
}

/// Whether the path length and name constraints of `ca` allow a certificate for the host `name`.
fn permits(ca: &X509Certificate<'_>, name: &str, cas_below: usize) -> bool {
    let (Ok(basic), Ok(names)) = (ca.basic_constraints(), ca.name_constraints()) else {
        return false;
    };
    let max_length = basic.and_then(|basic| basic.value.path_len_constraint);
    max_length.is_none_or(|max| u32::try_from(cas_below).is_ok_and(|length| length <= max))
        && names.is_none_or(|names| is_within(name, names.value))
}

/// Returns whether `name` satisfies a CA's name constraints (RFC 5280 section 4.2.1.10). They also
/// apply to a name from the common name field; otherwise a constrained CA could issue certificates
/// for any host.
fn is_within(name: &str, constraints: &NameConstraints<'_>) -> bool {
    let (Some(permitted), Some(excluded)) = (
        dns_subtrees(constraints.permitted_subtrees.as_deref()),
        dns_subtrees(constraints.excluded_subtrees.as_deref()),
    ) else {
        return false;
    };
    let contains = |base: &String| match name.strip_suffix(base.as_str()) {
        Some(rest) => rest.is_empty() || rest.ends_with('.') || base.is_empty() || base.starts_with('.'),
        None => false,
    };
    (permitted.is_empty() || permitted.iter().any(contains)) && !excluded.iter().any(contains)
}

/// Returns the DNS names among `subtrees`, in lower case. Returns `None` if a subtree has a type
/// that is not supported, such as a distinguished name.
fn dns_subtrees(subtrees: Option<&[GeneralSubtree<'_>]>) -> Option<Vec<String>> {
    let mut names = Vec::new();
    for subtree in subtrees.unwrap_or_default() {
        match subtree.base {
            GeneralName::DNSName(base) => names.push(base.to_ascii_lowercase()),
            GeneralName::IPAddress(_) | GeneralName::RFC822Name(_) | GeneralName::URI(_) => {}
            _ => return None,
        }
    }
    Some(names)
}

fn dns_names(certificate: &X509Certificate<'_>) -> Vec<String> {
    let extension = certificate.subject_alternative_name().ok().flatten();
    let names = extension.iter().flat_map(|san| &san.value.general_names);
    let dns_name = |name: &GeneralName<'_>| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    };
    names.filter_map(dns_name).collect()
}

/// The first of the `wanted` names that the certificate has, in lower case. Common names count only
/// if it has no DNS name (RFC 7672 section 3.2.3).
fn matching_name(leaf: &X509Certificate<'_>, wanted: &[ServerName<'_>]) -> Result<String, Rejection> {
    let mut presented = dns_names(leaf);
    if presented.is_empty() {
        let common_names = leaf.subject().iter_common_name();
        presented.extend(common_names.map(|cn| String::from_utf8_lossy(cn.as_slice()).into_owned()));
    }
    let hosts: Vec<_> = wanted
        .iter()
        .filter(|name| matches!(name, ServerName::DnsName(_)))
        .map(|name| name.to_str().to_ascii_lowercase())
        .collect();
    let found = hosts.iter().find(|host| presented.iter().any(|id| identifies(id, host)));
    found.cloned().ok_or_else(|| mismatch(&presented, &hosts))
}

/// Returns whether the `presented` name matches `host`. A wildcard must be the entire first label,
/// and matches exactly one label. As in webpki, at least two labels must follow it.
fn identifies(presented: &str, host: &str) -> bool {
    match (presented.strip_prefix("*."), host.split_once('.')) {
        (Some(parent), Some((_, rest))) => parent.contains('.') && parent.eq_ignore_ascii_case(rest),
        _ => presented.eq_ignore_ascii_case(host),
    }
}
