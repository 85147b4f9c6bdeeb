//! Validates `relay.certificate` as a relay node would. One invalid field would keep all pods from
//! starting.
use super::{Errors, object_name};
use sealane_config::relay::AcmeConfig;
use sealane_crd::Relay;

pub(super) fn check(e: &mut Errors, r: &Relay) {
    e.check(
        r.certificate.secret_name.is_none() || r.certificate.acme.is_none(),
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
    let settings = AcmeConfig {
        directory: acme.directory.clone(),
        email: acme.email.clone(),
        names: acme.names.clone(),
        ca: None,
    };
    if let Err(wrong) = settings.validate() {
        e.check(false, &format!("relay.{}", wrong.field), wrong.reason);
    }
    if let Some(name) = &acme.ca_secret {
        object_name(e, "relay.certificate.acme.caSecret", name);
    }
}
