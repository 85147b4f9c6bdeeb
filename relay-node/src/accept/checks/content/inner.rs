//! The signature inside the encryption, for Content rules with `signedInside`. It is checked at delivery,
//! because a reply that depended on it would tell the client whether the message has decrypted (INV-7).
use super::{MAX_CHECKS, verdict};
use crate::{accept::Acceptor, queue::lease::Lease};
use bytes::Bytes;
use sealane_policy::PolicySnapshot;
use sealane_runtime::blocking;
use sealane_wire::v1::{ContentCheck, content_document::Otherwise};

/// What the rules make of the inner signature.
#[derive(Debug, Default)]
pub(in crate::accept::checks) struct InnerVerdicts {
    /// The reasons for a quarantine.
    pub(in crate::accept::checks) holds: Vec<String>,
    /// Clauses of Authentication-Results.
    pub(in crate::accept::checks) results: Vec<String>,
    pub(in crate::accept::checks) checks: Vec<ContentCheck>,
}

/// Whether the signature of a message is looked for only after its decryption.
pub(super) fn is_postponed(message: &[u8]) -> bool {
    sealane_content::ciphertext(message).is_some()
}

/// Applies the rules that acceptance has postponed to the `decrypted` message. The error is why there is none.
pub(in crate::accept::checks) async fn inner_signatures(
    acceptor: &Acceptor,
    policy: &PolicySnapshot,
    lease: &Lease,
    decrypted: Result<&Bytes, &str>,
) -> InnerVerdicts {
    let mut out = InnerVerdicts::default();
    for name in lease.inner_signature_rules() {
        let Some(rule) = policy.contents().get(name).map(|rule| rule.document()) else {
            out.holds.push(format!("rule {name}: it asked for the inner signature, and is gone"));
            continue;
        };
        let hold = match decrypted {
            Ok(message) => {
                let _permit = acceptor.trust.permit().await;
                // A certificate that expires while the message is queued still counts.
                let accepted = lease.key.id.time_ms() / 1000;
                let mut findings = blocking::in_place(|| {
                    let trust = acceptor.trust.of(policy.cache_key(), rule);
                    sealane_content::check(message, &trust, accepted)
                });
                if rule.mime_only {
                    findings.iter_mut().for_each(verdict::refuse_inline);
                }
                out.checks.extend(verdict::checks(rule, &findings));
                out.results.extend(verdict::results(rule, &findings));
                verdict::evaluate_signature(rule, &findings).err().map(|violation| violation.hold)
            }
            Err(why) => Some(format!("rule {name}: not decrypted, because {why}")),
        };
        out.holds.extend(hold.filter(|_| rule.otherwise() != Otherwise::Tag));
    }
    out.checks.truncate(MAX_CHECKS);
    out.results.retain(|clause| clause != verdict::NO_RESULT);
    out.results.dedup();
    out
}
