//! What edits must leave alone, so that a message keeps the protection that the policy demands.
use crate::accept::{
    Refused,
    checks::{Context, plan::author_domains},
};
use bytes::Bytes;
use sealane_content::Signed;
use sealane_runtime::{blocking, world};
use sealane_types::Mailbox;
use sealane_wire::v1::content_document::Otherwise;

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
    let envelope = cx.envelope;
    let policy = &cx.envelope.policy;
    let applying = envelope.draft.content_rules().iter().filter_map(|name| policy.contents().get(name));
    let rules: Vec<_> = applying.map(|rule| rule.document()).filter(|rule| !rule.signed.is_empty()).collect();
    if rules.is_empty() {
        return Ok(DemandedSignature::None);
    }
    let cache = &cx.acceptor.trust;
    let _permit = cache.permit().await;
    let trusts = rules.iter().map(|rule| cache.of(policy.cache_key(), rule));
    let trusts: Vec<_> = blocking::in_place(|| trusts.collect());
    let content = staged.clone();
    let now = world::now_ms() / 1000;
    // An inner signature cannot be verified yet, but a false one ends in quarantine.
    let asks_inside = rules.iter().any(|rule| rule.signed_inside && rule.otherwise() != Otherwise::Tag);
    let verified = blocking::run(move || {
        let mut findings = trusts.iter().flat_map(|t| sealane_content::check(&content, t, now));
        if !findings.any(|finding| finding.signed == Signed::Pass) {
            if asks_inside && super::inner::is_postponed(&content) {
                DemandedSignature::OverBody
            } else {
                DemandedSignature::None
            }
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
    author: Option<&Mailbox>,
    sender: &str,
) -> bool {
    let draft = &cx.envelope.draft;
    let policy = &cx.envelope.policy;
    let authors = || blocking::if_large(staged.len(), || author_domains(staged)).unwrap_or_default();
    draft.may_be_protected(policy) && draft.would_lose_protection(policy, author, authors(), sender)
}
