//! Keys that domains publish for their mailboxes: in signed DNS (RFC 8162, RFC 7929), and in a Web
//! Key Directory (draft-koch-openpgp-webkey-service).
use super::Resolver;
use crate::{
    dns::{self, Answer, Missing},
    dnssec::Validate,
    sts::{FetchError, WebClient},
};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use data_encoding::{Encoding, HEXLOWER, Specification};
use hickory_resolver::proto::rr::{RData, RecordType};
use sealane_types::{DomainName, Mailbox};
use std::{fmt::Write, net::IpAddr, sync::LazyLock};

/// The certificates and keys found for a mailbox, not yet parsed or validated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PublishedKeys {
    /// X.509 certificates in DER.
    pub certificates: Vec<Vec<u8>>,
    /// OpenPGP keys without armor.
    pub openpgp: Vec<Vec<u8>>,
}

/// Why a Web Key Directory has given no answer.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WkdError {
    /// Its host exists only through a wildcard record, and refuses connections. Most such domains have no directory.
    #[error("{0}")]
    ClosedWildcard(String),
    /// Any other failure, which is temporary.
    #[error("{0}")]
    Temporary(String),
}

/// The SMIMEA parameters of a record that holds a whole end-entity certificate: usage 3, selector
/// 0, matching type 0 (RFC 6698 section 2.1).
const FULL_END_ENTITY_CERTIFICATE: (u8, u8, u8) = (3, 0, 0);

static ZBASE32: LazyLock<Encoding> = LazyLock::new(|| {
    let mut alphabet = Specification::new();
    alphabet.symbols.push_str("ybndrfg8ejkmcpqxot1uwisza345h769");
    alphabet.encoding().expect("32 different symbols")
});

/// Returns the hashed DNS label of a mailbox (RFC 7929 section 3). The local part is not
/// normalised, because only its own domain may interpret it.
fn label(mailbox: &Mailbox) -> String {
    let local = mailbox.local_part_unquoted();
    HEXLOWER.encode(&digest(&SHA256, local.as_bytes()).as_ref()[..28])
}

/// Returns the records if DNSSEC validated them, none if they are insecure or absent, or an error.
fn secure_records(found: Result<Answer<Vec<Vec<u8>>>, Missing>) -> Result<Vec<Vec<u8>>, String> {
    match found {
        Ok(found) if found.secure => Ok(found.value),
        Ok(_) | Err(Missing::NoDomain | Missing::NoData { .. }) => Ok(Vec::new()),
        Err(failure) => Err(failure.to_string()),
    }
}

impl Resolver {
    /// Looks up a mailbox's SMIMEA and OPENPGPKEY records in signed DNS. An error is temporary.
    ///
    /// # Cancel safety
    /// Cancel safe: only the pending queries are lost.
    pub async fn keys_in_dns(&self, mailbox: &Mailbox) -> Result<PublishedKeys, String> {
        let Some(domain) = mailbox.domain().filter(|d| d.literal().is_none()) else {
            return Ok(PublishedKeys::default());
        };
        // Check first that the zone is signed, because some unsigned zones fail unusual query
        // types.
        let is_signed = match dns::exchanges(&self.dns, domain.as_str(), Validate::Yes).await {
            Ok(found) => found.secure,
            Err(Missing::NoData { secure }) => secure,
            Err(Missing::NoDomain) => false,
            Err(missing) => return secure_records(Err(missing)).map(|_| PublishedKeys::default()),
        };
        if !is_signed {
            return Ok(PublishedKeys::default());
        }
        let label = label(mailbox);
        let smimea = format!("{label}._smimecert.{domain}.");
        let openpgpkey = format!("{label}._openpgpkey.{domain}.");
        let certificate = |data: &RData| match data {
            RData::SMIMEA(record) => {
                let kind: (u8, u8, u8) = (record.cert_usage.into(), record.selector.into(), record.matching.into());
                (kind == FULL_END_ENTITY_CERTIFICATE).then(|| record.cert_data.clone())
            }
            _ => None,
        };
        let key = |data: &RData| match data {
            RData::OPENPGPKEY(record) => Some(record.public_key.clone()),
            _ => None,
        };
        let (certificates, openpgp) = tokio::join!(
            dns::lookup(&self.dns, &smimea, RecordType::SMIMEA, Validate::Yes, certificate),
            dns::lookup(&self.dns, &openpgpkey, RecordType::OPENPGPKEY, Validate::Yes, key)
        );
        Ok(PublishedKeys {
            certificates: secure_records(certificates.map(|(found, _)| found))?,
            openpgp: secure_records(openpgp.map(|(found, _)| found))?,
        })
    }

    /// Fetches a mailbox's OpenPGP key from its domain's Web Key Directory.
    ///
    /// # Cancel safety
    /// Cancel safe: only the fetch is lost.
    pub async fn key_from_wkd(&self, web: &WebClient, mailbox: &Mailbox) -> Result<Option<Vec<u8>>, WkdError> {
        let Some(domain) = mailbox.domain().filter(|d| d.literal().is_none()) else {
            return Ok(None);
        };
        let local = mailbox.local_part_unquoted();
        let lower = local.to_ascii_lowercase();
        let hash = ZBASE32.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, lower.as_bytes()).as_ref());
        let asked = format!("hu/{hash}?l={}", escaped(&local));
        // If the `openpgpkey` host exists, only it may be used (the advanced method). The lookup is
        // validated, because a forged denial of that host would hide the keys.
        let advanced = format!("openpgpkey.{domain}");
        match dns::addresses(&self.dns, &format!("{advanced}."), Validate::Yes).await {
            Ok(found) => {
                let path = format!("/.well-known/openpgpkey/{domain}/{asked}");
                return match web.file(&advanced, &found.value.all, &path).await {
                    Err(FetchError::Refused(why)) if self.has_wildcard(domain, &found.value.all).await => {
                        Err(WkdError::ClosedWildcard(why))
                    }
                    file => published(file).map_err(WkdError::Temporary),
                };
            }
            Err(Missing::NoDomain | Missing::NoData { .. }) => {}
            Err(missing) => return Err(WkdError::Temporary(missing.to_string())),
        }
        let Ok(found) = dns::addresses(&self.dns, &format!("{domain}."), Validate::No).await else {
            return Ok(None);
        };
        // The direct method. Most domains run an unrelated site there or none, so errors mean no
        // key.
        let path = format!("/.well-known/openpgpkey/{asked}");
        let file = web.file(domain.as_str(), &found.value.all, &path).await;
        Ok(published(file).unwrap_or_default())
    }

    /// Whether a random name below `domain` has all these `addresses`.
    async fn has_wildcard(&self, domain: &DomainName, addresses: &[IpAddr]) -> bool {
        let sibling = format!("{:016x}.{domain}.", rand::random::<u64>());
        let found = dns::addresses(&self.dns, &sibling, Validate::Yes).await;
        found.is_ok_and(|found| addresses.iter().all(|address| found.value.all.contains(address)))
    }
}

/// Maps a fetch result to a key. A refusal or an invalid certificate means that there is no key;
/// connection failures and 5xx responses are temporary errors.
fn published<B: AsRef<[u8]>>(file: Result<B, FetchError>) -> Result<Option<Vec<u8>>, String> {
    match file {
        Ok(file) => Ok(Some(file.as_ref().to_vec())),
        Err(FetchError::Status(status)) if !status.is_server_error() => Ok(None),
        Err(FetchError::Certificate(_) | FetchError::Address(_) | FetchError::Body) => Ok(None),
        Err(why) => Err(why.to_string()),
    }
}

/// Percent-encodes text for a URL.
fn escaped(text: &str) -> String {
    let mut out = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(char::from(byte));
        } else {
            let _ = write!(out, "%{byte:02X}");
        }
    }
    out
}

#[cfg(test)]
mod tests;
