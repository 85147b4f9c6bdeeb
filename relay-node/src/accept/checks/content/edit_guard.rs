//! What edits must leave alone, so that a message keeps the protection that the policy demands.
use crate::accept::{Refused, checks::Context};
use bytes::Bytes;
use sealane_content::Signed;
use sealane_runtime::{blocking, world};
use sealane_types::Mailbox;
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

/// Whether the relay protects this message, but would not if it came from `sender`. The domain of the
/// envelope sender chooses the Protection document.
pub(in crate::accept::checks) fn would_lose_protection(cx: Context<'_>, sender: &str) -> bool {
    let (old, new) = (cx.envelope.reverse_path.mailbox(), Mailbox::parse(sender));
    old.zip(new.ok())
        .is_some_and(|(old, new)| old.domain() != new.domain())
        && cx.envelope.is_protected()
}
