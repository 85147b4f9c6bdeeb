//! Renews the two certificates that sign themselves: that of the CA, and the self-signed one for SMTP.
//!
//! Both keep their keys and subjects. So all identities verify with either certificate of the CA, and the clients
//! that have pinned the other key notice nothing.
use super::decision::successor;
use crate::{
    atomic_file,
    commands::{
        protect_and_prove::pki::{CA_DAYS, CertificateAuthority},
        start::setup::public_subject,
    },
    output::now_ms,
    x509,
};
use rcgen::{CertificateParams, KeyPair};
use rustls::pki_types::CertificateDer;
use sealane_runtime::{
    identity::{certificates, private_key},
    pem,
};
use sealane_types::DAY_MS;
use sealane_wire::{IDENTITY_DAYS, v1};
use std::{path::Path, time::Duration};
use x509_parser::prelude::{FromDer, X509Certificate};

pub(super) fn set_validity(params: &mut CertificateParams, validity: v1::Validity) {
    let at = |ms| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(ms / 1000);
    params.not_before = at(validity.not_before_ms);
    params.not_after = at(validity.not_after_ms);
    // By default the number follows from the key, and Thunderbird refuses a second certificate with the same one.
    params.serial_number = Some((rand::random::<u128>() >> 1).to_be_bytes().to_vec().into());
}

fn validity(certificate: &CertificateDer<'_>) -> anyhow::Result<v1::Validity> {
    pem::validity(certificate).map(v1::Validity::of_seconds)
}

/// Whether `new` has the subject and the key of `old`, and is signed with that key.
pub(crate) fn is_same_ca(old: &CertificateDer<'_>, new: &CertificateDer<'_>) -> bool {
    let (Ok((_, old)), Ok((_, new))) = (X509Certificate::from_der(old), X509Certificate::from_der(new)) else {
        return false;
    };
    old.subject() == new.subject() && old.public_key() == new.public_key() && new.verify_signature(None).is_ok()
}

/// Renews a self-signed certificate that is due, if `params` would give it its present subject. Otherwise somebody else
/// has made it.
fn renew(certificate: &Path, key: &Path, mut params: CertificateParams, days: u16) -> anyhow::Result<bool> {
    let old = x509::first(certificate)?;
    if !x509::info(&old)?.is_self_signed || !validity(&old)?.is_due(days, now_ms()) {
        return Ok(false);
    }
    set_validity(&mut params, successor(validity(&old)?, days, now_ms()));
    let new = params.self_signed(&KeyPair::try_from(&private_key(key)?)?)?;
    let is_ours = is_same_ca(&old, new.der()) && certificate != key;
    if is_ours {
        atomic_file::rewrite(certificate, new.pem().as_bytes())?;
    }
    Ok(is_ours)
}

/// Renews the certificate for SMTP, if it is the self-signed one of `setup`: one name, and an end at midnight.
pub(super) fn renew_public(certificate: &Path, key: &Path) -> anyhow::Result<bool> {
    let old = x509::first(certificate)?;
    match x509::info(&old)?.names.as_slice() {
        [name] if validity(&old)?.not_after_ms % DAY_MS == 0 => {
            renew(certificate, key, public_subject(name).params("")?, IDENTITY_DAYS)
        }
        _ => Ok(false),
    }
}

/// Renews the certificate of the CA in `folder`.
pub(super) fn renew_ca(folder: &Path) -> anyhow::Result<bool> {
    let params = CertificateAuthority::params(&CertificateAuthority::read(folder)?.cluster);
    renew(&folder.join("ca.crt"), &folder.join("ca.key"), params, CA_DAYS)
}

/// Puts `new` in the place of an earlier certificate of the same CA in the file `trusted`, which may have other CAs too.
pub(super) fn adopt_ca(trusted: &Path, new: &CertificateDer<'_>, now_ms: u64) -> anyhow::Result<bool> {
    let mut is_changed = false;
    let mut text = String::new();
    for old in certificates(trusted)? {
        let is_outdated = is_same_ca(&old, new) && {
            let (old, new) = (validity(&old)?, validity(new)?);
            new.covers(now_ms) && (new.not_after_ms > old.not_after_ms || !old.covers(now_ms))
        };
        is_changed |= is_outdated;
        text += &x509::pem(if is_outdated { new } else { &old });
    }
    if is_changed {
        atomic_file::rewrite(trusted, text.as_bytes())?;
    }
    Ok(is_changed)
}
