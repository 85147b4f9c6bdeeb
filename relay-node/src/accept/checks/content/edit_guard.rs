//! What edits must leave alone, so that a message keeps the protection that the policy demands.
use crate::accept::{
    Refused,
    checks::{Context, plan::author_domains},
};
use bytes::Bytes;
use sealane_content::Signed;
use sealane_runtime::{blocking, world};
use sealane_types::{DomainName, Mailbox};
use std::collections::BTreeMap;

/// How far a valid signature that a Content rule demands depends on the header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::accept::checks) enum DemandedSignature {
    /// No rule demands a signature, or the message has no valid one.
    None,
    /// The signature covers the body, and its signer must match the From field.
    OverBody,
    /// The signature also covers fields of the header (RFC 9788).
    OverHeader,
}

/// Verifies the signature of a message before it is edited. An invalid one restricts nothing, or
/// anybody could evade an edit with it. If a Content rule applies, `staged` is the whole message.
pub(in crate::accept::checks) async fn demanded_signature(
    cx: Context<'_>,
    staged: &Bytes,
) -> Result<DemandedSignature, Refused> {
    let (envelope, policy) = (cx.envelope, &cx.envelope.policy);
    let mut rules = BTreeMap::new();
    if policy.contents().len() > 0 {
        for named in envelope
            .original_recipients
            .iter()
            .flat_map(|r| Mailbox::parse(r))
        {
            let applying =
                policy.content_rules_along(&envelope.reverse_path, &named, &envelope.paths);
            let demanding = applying
                .map(|r| r.document())
                .filter(|r| !r.signed.is_empty());
            rules.extend(demanding.map(|rule| (&rule.name, rule)));
        }
    }
    if rules.is_empty() {
        return Ok(DemandedSignature::None);
    }
    let cache = &cx.acceptor.trust;
    let _permit = cache.permit().await;
    let trusts = rules
        .values()
        .map(|rule| cache.of(policy.cache_key(), rule));
    let trusts: Vec<_> = blocking::in_place(|| trusts.collect());
    let (content, now) = (staged.clone(), world::now_ms() / 1000);
    let verified = blocking::run(move || {
        let mut findings = (trusts.iter()).flat_map(|t| sealane_content::check(&content, t, now));
        if !findings.any(|finding| finding.signed == Signed::Pass) {
            DemandedSignature::None
        } else if sealane_content::signs_header(&content) {
            DemandedSignature::OverHeader
        } else {
            DemandedSignature::OverBody
        }
    });
    verified.await.map_err(|_| Refused::unchecked())
}

/// Whether the relay protects the message that begins with `staged`, but might not if it came from
/// `sender`. The domains of the envelope sender and of the From field choose the Protection documents.
pub(in crate::accept::checks) fn would_lose_protection(
    cx: Context<'_>,
    staged: &[u8],
    sender: &str,
) -> bool {
    let (envelope, new) = (cx.envelope, Mailbox::parse(sender).ok());
    if !envelope.policy.has_protections() {
        return false;
    }
    let is_other = |old: &DomainName| Some(old) != new.as_ref().and_then(Mailbox::domain);
    let old = envelope.reverse_path.mailbox().and_then(Mailbox::domain);
    let mut authors =
        blocking::if_large(staged.len(), || author_domains(staged)).unwrap_or_default();
    authors.retain(is_other);
    authors.retain(|author| envelope.policy.requires_encryption_of(author));
    (old.is_some_and(is_other) || !authors.is_empty()) && envelope.is_protected(&authors)
}
