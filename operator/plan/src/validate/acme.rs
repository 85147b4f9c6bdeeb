//! Validates `relay.certificate` as a relay node would. One invalid field would keep all pods from
//! starting.
use super::{Errors, object_name, url};
use sealane_crd::Relay;
use sealane_types::{DomainName, Mailbox};

pub(super) fn check(e: &mut Errors, r: &Relay) {
    e.check(
        r.certificate.secret_name.is_some() != r.certificate.acme.is_some(),
        "relay.certificate",
        "give either secretName or acme",
    );
    let Some(acme) = &r.certificate.acme else {
        return;
    };
    e.check(
        r.listeners.https,
        "relay.listeners.https",
        "is needed with certificate.acme: the CA validates each name on port 443",
    );
    e.check(
        r.additional_certificates.is_empty(),
        "relay.additionalCertificates",
        "is not possible with certificate.acme: put further names into its names",
    );
    let directory = &acme.directory;
    let is_https = directory.starts_with("https://") && directory.trim() == directory;
    e.check(
        is_https && url::port(directory).is_ok(),
        "relay.certificate.acme.directory",
        "write the https URL of the CA's directory",
    );
    if let Some(email) = &acme.email {
        e.check(
            Mailbox::parse(email).is_ok_and(|mailbox| mailbox.domain().is_some()),
            "relay.certificate.acme.email",
            format!("{email:?}: write user@domain"),
        );
    }
    for name in &acme.names {
        let parsed = DomainName::parse(name.trim_end_matches('.'));
        e.check(
            parsed.is_ok_and(|n| n.is_fully_qualified() && n.literal().is_none()),
            "relay.certificate.acme.names",
            format!("{name:?}: write a fully qualified name in ASCII, without a wildcard"),
        );
    }
    if let Some(name) = &acme.ca_secret {
        object_name(e, "relay.certificate.acme.caSecret", name);
    }
}
