//! Access rules. Most decide at RCPT. Those that read the results of SPF, DKIM, DMARC or ARC are
//! postponed until the content has arrived.
mod look_up;

pub(super) use look_up::look_up;

use super::check::{Check, Context, Message, Verdict};
use crate::{
    accept::{Refused, RefusingRule, envelope::Recipient},
    metrics::Refusal,
};
use sealane_policy::{Access, Decision, Facts, Findings, Postponed, Ruling};
use sealane_types::Mailbox;
use tokio::time::sleep;

/// The rules that decide at RCPT.
#[derive(Debug, Default)]
pub(super) struct AccessRules {
    /// The answers to look-ups, which all recipients share.
    findings: Findings,
}

impl Check for AccessRules {
    async fn rcpt(&mut self, cx: Context<'_>, recipient: &mut Recipient) -> Result<(), Refused> {
        if cx.envelope.client.pickup.is_some() {
            return Ok(());
        }
        let (ruling, postponed) = self.evaluate(cx, recipient).await;
        if let Some(ruling) = ruling {
            match ruling.decision {
                Decision::Accept => {}
                Decision::Slow(delay) => {
                    let draining = &cx.acceptor.draining;
                    draining.run_until_cancelled(sleep(delay)).await;
                }
                Decision::Refuse(reply) => {
                    recipient.refusing_rule =
                        Some(RefusingRule { name: ruling.rule, client_names: self.findings.client_names() });
                    let why = Refusal::Access;
                    return Err(Refused { reply, why });
                }
            }
            recipient.accepting_rule = Some(ruling.rule);
        }
        let envelope = cx.envelope;
        if cx.acceptor.inspector.checker(&envelope.client).is_some() {
            recipient.postponed = postponed;
        }
        // SMTP has one reply for the whole message, so all recipients must have the same postponed
        // rules.
        if !envelope.draft.recipients().is_empty() && envelope.postponed != recipient.postponed {
            return Err(Refused::send_separately(
                "This recipient has other rules than the one before, send to it separately",
            ));
        }
        Ok(())
    }
}

impl AccessRules {
    /// Evaluates the rules, and looks up what they ask for. Returns the rule that decides, if any,
    /// and those that are postponed.
    async fn evaluate(&mut self, cx: Context<'_>, to: &Recipient) -> (Option<Ruling>, Postponed) {
        let Context { acceptor, envelope } = cx;
        let client = &envelope.client;
        let from = &envelope.reverse_path;
        let resolver = &acceptor.resolver;
        let facts = recipient_facts(cx, to);
        loop {
            let (access, postponed) = envelope.policy.access(&facts, &self.findings);
            let lookups = match access {
                Access::Open => return (None, postponed),
                Access::Ruled(ruling) => return (Some(ruling), postponed),
                Access::Needs { lookups, .. } => lookups,
            };
            let answers = look_up(resolver, &acceptor.throttle, lookups, client.ip(), from);
            for (lookup, found) in answers.await {
                self.findings.add(lookup, found);
            }
        }
    }
}

/// Like [`facts`], with the addresses behind the recipient.
pub(super) fn recipient_facts<'a>(cx: Context<'a>, to: &'a Recipient) -> Facts<'a> {
    Facts { behind: to.behind(&cx.envelope.policy), ..facts(cx, &to.named) }
}

/// Returns what rules can read of the client, the sender and the recipient `to`.
pub(super) fn facts<'a>(cx: Context<'a>, to: &'a Mailbox) -> Facts<'a> {
    let Context { acceptor, envelope } = cx;
    let client = &envelope.client;
    Facts {
        listener_role: client.role(),
        via: client.listener,
        client: client.ip(),
        helo: &client.helo,
        tls: &client.tls.version,
        certificate: client.certificate.as_ref(),
        from: &envelope.reverse_path,
        to,
        behind: &[],
        submitter: client.submitter.as_deref(),
        checks_domains: acceptor.checks_sender_domains,
    }
}

/// The rules that were postponed at RCPT.
#[derive(Debug, Default)]
pub(super) struct PostponedRules;

impl Check for PostponedRules {
    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        let Some(sender) = &message.results.sender else {
            return Ok(Verdict::Accept);
        };
        let envelope = cx.envelope;
        let ruling = envelope.postponed.ruling(&envelope.policy, &sender.named());
        if let Some((Decision::Refuse(reply), rule)) = ruling.map(|r| (r.decision, r.rule)) {
            message.results.refusing_rule = rule;
            let why = Refusal::Access;
            return Err(Refused { reply, why });
        }
        Ok(Verdict::Accept)
    }
}
