//! Checks that a message has the signatures and the encryption that Content documents require
//! (INV-7), and that it can be protected as its plan says.
//!
//! The two are one check, because what the relay will sign or encrypt counts towards the rules. A
//! message to which a rule applies is staged whole. For one with only a plan, the `plan` check decides
//! that, and keys are checked only if it is.
mod edit_guard;
mod inner;
mod protection;
mod trust;
mod verdict;

pub(super) use edit_guard::{DemandedSignature, demanded_signature, would_lose_protection};
pub(super) use inner::inner_signatures;
pub(crate) use trust::{TrustCache, trust};
pub(super) use verdict::NO_RESULT;

use super::{
    check::{Check, Context, Message, Needs, Verdict},
    plan::RECIPIENT_BYTES,
};
use crate::{accept::Refused, metrics::Refusal, protection::DiscoveredKeys};
use bytes::Bytes;
use protection::{Promises, Protected, Protection};
use sealane_policy::{ContentRule, PolicySnapshot};
use sealane_runtime::blocking;
use sealane_types::MessageId;
use sealane_wire::v1::{ContentCheck, CoveredRecipients, content_check::Basis, content_document::Otherwise};
use std::{collections::BTreeSet, sync::Arc, time::SystemTime};
use verdict::Violation;

/// The maximum number of findings in the entry record. A policy may have very many rules.
const MAX_CHECKS: usize = 32;

#[derive(Debug, Default)]
pub(super) struct ContentRules;

fn has_rules(cx: Context<'_>) -> bool {
    !cx.envelope.draft.content_rules().is_empty()
}

impl Check for ContentRules {
    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        if has_rules(cx) { Needs::WholeBody } else { Needs::Envelope }
    }

    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        let outbound = message.results.protection.take();
        let outbound = outbound.filter(|_| message.staged.is_some());
        let mut protection =
            outbound.map(|outbound| Protection::new(&cx.acceptor.protector, *outbound, &message.envelope));
        if !has_rules(cx) && protection.is_none() {
            return Ok(Verdict::Accept);
        }
        let staged = message.staged.as_ref().ok_or_else(Refused::unchecked)?;
        let policy = &cx.envelope.policy;
        let cache = &cx.acceptor.trust;
        let keys = match &mut protection {
            Some(protection) => Box::pin(protection.look_up(policy, has_rules(cx))).await,
            None => DiscoveredKeys::default(),
        };
        let inner_rules = || cx.envelope.draft.inner_signature_rules(policy, &message.envelope);
        let job = Job {
            postponed: blocking::if_large(message.envelope.recipients.len() * RECIPIENT_BYTES, inner_rules),
            policy: policy.clone(),
            cache: cache.clone(),
            demands: cx.envelope.draft.content_rules().clone(),
            protection,
            keys,
            content: staged.bytes.clone(),
        };
        let _permit = cache.permit().await;
        let evaluation = blocking::run(move || job.run()).await;
        let evaluation = evaluation.map_err(|_| Refused::unchecked())??;
        if let Some((rule, refused)) = evaluation.rejection {
            message.results.refusing_rule = rule;
            return Err(refused);
        }
        if let Some(plan) = &mut message.envelope.plan {
            evaluation.promises.add_to(plan);
        }
        if !evaluation.postponed.is_empty() {
            message.envelope.plan.get_or_insert_default().inner_signatures = evaluation.postponed;
        }
        message.entry.content = evaluation.checks;
        message.results.content = evaluation.results;
        Ok(Verdict::hold_for(&evaluation.holds))
    }
}

/// The work on one message, which runs on a blocking thread.
struct Job {
    policy: Arc<PolicySnapshot>,
    cache: Arc<TrustCache>,
    demands: BTreeSet<String>,
    /// The rules whose signature is checked after decryption, if the message is encrypted.
    postponed: Vec<CoveredRecipients>,
    protection: Option<Protection>,
    /// The keys that were looked up for the recipients.
    keys: DiscoveredKeys,
    content: Bytes,
}

/// The result of evaluating a message.
struct Evaluation {
    /// The rule that rejects the message, as "Content/name", with its refusal.
    rejection: Option<(String, Refused)>,
    /// Clauses of Authentication-Results.
    results: Vec<String>,
    /// The reasons for which rules want the message held.
    holds: Vec<String>,
    /// The findings for the entry record.
    checks: Vec<ContentCheck>,
    promises: Promises,
    postponed: Vec<CoveredRecipients>,
}

impl Job {
    fn run(mut self) -> Result<Evaluation, Refused> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        let now = now.unwrap_or_default().as_secs();
        let has_rules = !self.demands.is_empty();
        let Protected { signed, encrypted, promises } = match &self.protection {
            Some(protection) => protection.apply(&self.policy, &self.keys, &self.content, has_rules, now)?,
            None => Protected::default(),
        };
        if !self.postponed.is_empty() && !inner::is_postponed(&self.content) {
            self.postponed.clear();
        }
        let basis = match signed {
            Some(_) => Basis::Planned,
            None => Basis::Arrived,
        };
        // The signed form is only for the rules: delivery signs the message again.
        let sent = signed.map_or_else(|| self.content.clone(), Bytes::from);
        let mut results = Vec::new();
        let mut holds = Vec::new();
        let mut checks = Vec::new();
        let mut rejection = None;
        for rule in self.policy.contents().iter().map(ContentRule::document) {
            if !self.demands.contains(&rule.name) {
                continue;
            }
            let trust = self.cache.of(self.policy.cache_key(), rule);
            let mut findings = sealane_content::check(&sent, &trust, now);
            if rule.mime_only {
                findings.iter_mut().for_each(verdict::refuse_inline);
            }
            let found = findings.len();
            findings.extend(encrypted.clone());
            let verdict = if self.postponed.iter().any(|own| own.rule == rule.name) {
                verdict::evaluate_encryption(rule, &findings)
            } else {
                verdict::evaluate(rule, &findings)
            };
            if let Err(Violation { reply, hold }) = verdict {
                match rule.otherwise() {
                    Otherwise::Reject => {
                        let name = format!("Content/{}", rule.name);
                        let why = Refusal::Content;
                        rejection = Some((name, Refused { reply, why }));
                        break;
                    }
                    Otherwise::Hold => holds.push(hold),
                    Otherwise::Tag => {}
                }
                tracing::info!(
                    rule = rule.name,
                    reply = %reply,
                    "the message does not meet a Content rule, and is held or tagged"
                );
            }
            for (index, mut check) in verdict::checks(rule, &findings).into_iter().enumerate() {
                let is_relays_encryption = !encrypted.is_empty() && index >= found;
                check.set_basis(if is_relays_encryption { Basis::Planned } else { basis });
                checks.push(check);
            }
            // The field is stored with the message, and delivery may yet do less than is planned now.
            let arrived = (basis == Basis::Arrived).then(|| verdict::results(rule, &findings[..found]));
            for result in arrived.into_iter().flatten() {
                if !results.contains(&result) {
                    results.push(result);
                }
            }
        }
        checks.truncate(MAX_CHECKS);
        Ok(Evaluation { rejection, results, holds, checks, promises, postponed: self.postponed })
    }
}
