//! Predicts what a receiver will conclude about our own mail, from the records that are published.
use crate::{
    dmarc::{self, DmarcResult, Identifier, Method, Policy},
    domain::normalize,
    spf::{self, SpfResult},
    verifier::first_key,
};
use mail_auth::{
    Error,
    common::crypto::{self, CryptoError},
};
use sealane_dkim::Algorithm;
use sealane_next_hop::{Missing, Resolver};
use std::{net::IpAddr, time::Duration};
use tokio::time::timeout;

/// Why a receiver would not accept the signatures of a DKIM key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyDefect {
    #[error("its record cannot be looked up")]
    LookupFailed,
    #[error("it has no record")]
    NoRecord,
    #[error("its record is malformed, or revokes the key")]
    Unusable,
    #[error("its record has another key")]
    OtherKey,
    #[error("the tag k= of its record names another algorithm")]
    OtherAlgorithm,
    /// RFC 6376 section 3.6.1.
    #[error("the tag h= or s= of its record excludes SHA-256 or mail")]
    Restricted,
    /// RFC 6376 section 3.6.1.
    #[error("its record has t=y, so receivers treat the mail as unsigned")]
    Testing,
}

/// The checks of incoming mail, applied to a domain instead of a message. All methods are cancel
/// safe.
#[derive(Debug, Clone, Copy)]
pub struct Preflight<'a> {
    pub resolver: &'a Resolver,
    /// The timeout of each method, after which its result is a temporary error.
    pub timeout: Duration,
}

impl Preflight<'_> {
    /// Evaluates SPF for mail of `postmaster@domain` from `address`, which says `helo` in EHLO.
    pub async fn spf(&self, domain: &str, address: IpAddr, helo: &str) -> SpfResult {
        let sender =
            spf::Sender { ip: address.to_canonical(), local_part: "postmaster", domain: &normalize(domain), helo };
        let evaluation = Box::pin(spf::check_host(self.resolver, sender));
        let result = timeout(self.timeout, evaluation).await;
        result.unwrap_or(SpfResult::TempError)
    }

    /// Checks the record that a verifier would select for signatures with `d=domain` and
    /// `s=selector`. `public` is the decoded `p=` tag of the key that signs.
    pub async fn dkim(
        &self,
        domain: &str,
        selector: &str,
        algorithm: Algorithm,
        public: &[u8],
    ) -> Result<(), KeyDefect> {
        let name = normalize(&format!("{selector}._domainkey.{domain}"));
        match timeout(self.timeout, Box::pin(self.resolver.texts(&name))).await {
            Ok(Ok(texts)) => check_key(&texts, algorithm, public),
            Ok(Err(Missing::NoDomain | Missing::NoData { .. })) => Err(KeyDefect::NoRecord),
            Ok(Err(Missing::Bogus | Missing::Temporary(_))) | Err(_) => Err(KeyDefect::LookupFailed),
        }
    }

    /// Evaluates DMARC for mail with `author` in From, given the domains for which SPF and DKIM
    /// pass. Also returns the policy for mail that fails, if a record applies.
    pub async fn dmarc(&self, author: &str, spf: Option<&str>, dkim: Option<&str>) -> (DmarcResult, Option<Policy>) {
        let identifier = |method, domain: Option<&str>| {
            domain.map(|domain| Identifier { method, domain: normalize(domain), is_authenticated: true })
        };
        let identifiers = [identifier(Method::Spf, spf), identifier(Method::Dkim, dkim)];
        let identifiers: Vec<Identifier> = identifiers.into_iter().flatten().collect();
        let author = normalize(author);
        // A draw of 0 is inside every sample that `pct` can ask for, except the empty one.
        let assessment = Box::pin(dmarc::assess(self.resolver, &author, &identifiers, 0));
        match timeout(self.timeout, assessment).await {
            Ok(assessment) => (assessment.result, assessment.policy),
            Err(_) => (DmarcResult::TempError, None),
        }
    }
}

fn check_key(texts: &[Vec<u8>], algorithm: Algorithm, public: &[u8]) -> Result<(), KeyDefect> {
    let (key, text) = first_key(texts).map_err(|_| KeyDefect::Unusable)?;
    let text = String::from_utf8_lossy(text);
    if !sealane_dkim::matches(&text, public) {
        return Err(KeyDefect::OtherKey);
    }
    let algorithm = match algorithm {
        Algorithm::Rsa => crypto::Algorithm::RsaSha256,
        Algorithm::Ed25519 => crypto::Algorithm::Ed25519Sha256,
    };
    // mail-auth reveals the type of a key only in the error of a verification.
    if let Err(Error::Crypto(CryptoError::IncompatibleAlgorithms)) = key.p.verify_bytes(&[], &[], algorithm) {
        return Err(KeyDefect::OtherAlgorithm);
    }
    // mail-auth does not act on these tags, but other verifiers do.
    let lists = |tag: &str, items: &[&str]| tag_lists(&text, tag, items);
    if lists("h", &["sha256"]) == Some(false) || lists("s", &["*", "email"]) == Some(false) {
        return Err(KeyDefect::Restricted);
    }
    if lists("t", &["y"]) == Some(true) {
        return Err(KeyDefect::Testing);
    }
    Ok(())
}

/// Whether the colon-separated list in a tag has one of `items`. `None` if there is no such tag.
fn tag_lists(record: &str, tag: &str, items: &[&str]) -> Option<bool> {
    let mut tags = record.split(';').filter_map(|tag| tag.split_once('='));
    let (_, list) = tags.find(|(name, _)| name.trim() == tag)?;
    Some(list.split(':').any(|item| items.contains(&item.trim())))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::{KeyDefect::*, *};
    use sealane_dkim::{Key, value};

    #[test]
    fn a_key_is_judged_by_the_record_that_a_verifier_selects() {
        let generate = || Key::generate(Algorithm::Ed25519).unwrap().public().unwrap();
        let public = generate();
        let ours = value(Algorithm::Ed25519, &public);
        let other = value(Algorithm::Ed25519, &generate());
        for (texts, expected) in [
            (vec![ours.clone()], Ok(())),
            (vec!["junk".into(), format!("{ours}; h=sha1:sha256; s=email; t=s")], Ok(())),
            (vec![other, ours.clone()], Err(OtherKey)),
            (vec!["v=DKIM1; p=".into()], Err(Unusable)),
            (vec![ours.replace("DKIM1", "DKIM2")], Err(Unusable)),
            (vec![ours.replace("k=ed25519; ", "")], Err(Unusable)),
            (vec![format!("{ours}; h=sha1")], Err(Restricted)),
            (vec![format!("{ours}; s=tlsrpt")], Err(Restricted)),
            (vec![format!("{ours}; t=s:y")], Err(Testing)),
        ] {
            let bytes: Vec<_> = texts.iter().map(|text| text.clone().into_bytes()).collect();
            assert_eq!(check_key(&bytes, Algorithm::Ed25519, &public), expected, "{texts:?}");
        }
        let for_rsa = check_key(&[ours.into_bytes()], Algorithm::Rsa, &public);
        assert_eq!(for_rsa, Err(OtherAlgorithm));
    }
}
