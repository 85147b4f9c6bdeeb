//! Flow rules: copies, header edits, holds and routes.
//!
//! The envelope narrows the rules down to candidates, and these determine how much is staged. Edits
//! are made before the header leaves for the queue. All other actions change only the records that
//! are committed with the message, so they wait for its end, however large it is.
mod author;
mod decrypted;
mod displaced;
mod edits;
mod fields;
mod subject;
pub(super) mod text;

pub(super) use decrypted::Earlier;

use super::{
    access::{facts, look_up, recipient_facts},
    check::{Check, Chunk, Context, Edit, Message, Needs, Verdict},
    content::{self, DemandedSignature},
};
use crate::{
    accept::{Refused, envelope::Recipient, header::DisplacedFields},
    metrics::Refusal,
};
use bytes::Bytes;
use edits::HeaderEdits;
use sealane_policy::{
    Action, Candidate, Findings, FlowRefusal, FlowRefusalCause, FlowRule, Match, ReceivedMessage, Rewrite, Undecided,
};
use sealane_runtime::blocking;
use sealane_types::MessageId;
use sealane_wire::v1;

/// The maximum number of rules that the entry record of a message names.
const MAX_RECORDED_RULES: usize = 64;
/// The maximum number of reasons for a hold that the entry record gives.
const MAX_HOLDS: usize = 10;
/// The work of matching one rule against one recipient, in bytes of linear work.
const MATCH_BYTES: usize = 256;

#[derive(Debug, Default)]
pub(super) struct FlowRules {
    /// The answers to look-ups, which all recipients share.
    findings: Findings,
    /// `None` if no rule matches the envelope.
    run: Option<Box<Run>>,
}

impl Check for FlowRules {
    async fn rcpt(&mut self, cx: Context<'_>, recipient: &mut Recipient) -> Result<(), Refused> {
        if cx.envelope.policy.has_flow_rules() {
            Box::pin(self.look_up(cx, recipient)).await?;
        }
        Ok(())
    }

    fn data(&mut self, cx: Context<'_>, _: MessageId) -> Needs {
        self.run = Run::new(cx, &self.findings).map(Box::new);
        self.run.as_ref().map_or(Needs::Envelope, |run| run.needs())
    }

    async fn stream(&mut self, _: Context<'_>, chunk: &Chunk<'_>) -> Result<(), Refused> {
        if let Some(run) = &mut self.run {
            *run.message.size.get_or_insert(0) += chunk.received.len() as u64;
            run.collect_displaced(chunk);
        }
        Ok(())
    }

    async fn header(&mut self, cx: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        match &mut self.run {
            Some(run) if run.needs() >= Needs::Header => Box::pin(run.header(cx, staged)).await,
            _ => Ok(Verdict::Accept),
        }
    }

    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        match &mut self.run {
            Some(run) => Box::pin(run.finish(cx, message)).await,
            None => Ok(Verdict::Accept),
        }
    }
}

impl FlowRules {
    /// Whether a rule with `hideClient` matches. One that cannot decide refuses the message later.
    pub(super) fn hides_client(&self) -> bool {
        let matches = |run: &Run| run.matches(FlowRule::hides_client, &[]).ok();
        let found = self.run.as_deref().and_then(matches);
        found.is_some_and(|found| !found.is_empty())
    }

    /// Makes the look-ups that rules need for this recipient, and defers it if one fails.
    async fn look_up(&mut self, cx: Context<'_>, to: &Recipient) -> Result<(), Refused> {
        let Context { acceptor, envelope } = cx;
        let needed = envelope.policy.flow_lookups(&recipient_facts(cx, to));
        let missing =
            needed.keys().filter(|lookup| !self.findings.has(lookup)).map(|lookup| (*lookup).clone()).collect();
        let resolver = &acceptor.resolver;
        let client = envelope.client.ip();
        let from = &envelope.reverse_path;
        for (lookup, found) in look_up(resolver, &acceptor.throttle, missing, client, from).await {
            self.findings.add(lookup, found);
        }
        match needed.iter().find(|(l, _)| self.findings.has_failed(l)) {
            Some((_, rule)) => {
                let text = format!("DNS does not answer, try again later (rule {rule})");
                Err(Refused::new(Refusal::Access, 451, (4, 4, 3), &text))
            }
            None => Ok(()),
        }
    }
}

/// The rules that may act on one message, and what is known of it so far.
#[derive(Debug)]
struct Run {
    candidates: Vec<Candidate>,
    recipient_count: usize,
    /// Whether the message comes from `<>`, and so may return another one.
    may_be_bounce: bool,
    message: ReceivedMessage,
    /// The total size of the fields in `message`, in bytes.
    field_bytes: usize,
    rewrite: Rewrite,
    subject_prefix: String,
    /// The actions that were left out to preserve protection.
    withheld: Vec<&'static str>,
    /// `None` unless the header has been repaired.
    displaced: Option<DisplacedFields>,
}

impl Run {
    fn new(cx: Context<'_>, findings: &Findings) -> Option<Self> {
        let envelope = cx.envelope;
        let policy = &cx.envelope.policy;
        if !policy.has_flow_rules() {
            return None;
        }
        let facts = facts(cx, envelope.first_recipient()?);
        let recipient_count = envelope.draft.recipients().len();
        blocking::if_large(recipient_count * MATCH_BYTES, || {
            let candidates = policy.flow_candidates(&facts, findings, &envelope.draft);
            (!candidates.is_empty()).then(|| Self {
                candidates,
                recipient_count,
                may_be_bounce: envelope.reverse_path.is_null(),
                message: ReceivedMessage::default(),
                field_bytes: 0,
                rewrite: Rewrite::default(),
                subject_prefix: String::new(),
                withheld: Vec::new(),
                displaced: None,
            })
        })
    }

    fn rules(&self) -> impl Iterator<Item = &FlowRule> {
        self.candidates.iter().map(Candidate::rule)
    }

    /// Records what conditions read of the whole message.
    fn read_body(&mut self, cx: Context<'_>, whole: &[u8]) {
        let is_answer = cx.envelope.client.pickup.is_some();
        blocking::if_large(whole.len(), || {
            if self.rules().any(FlowRule::reads_arrival) {
                self.message.arrived_protected = Some(is_answer || sealane_content::has_encrypted_form(whole));
            }
            if self.rules().any(FlowRule::reads_requests) {
                self.field_bytes += fields::read_enclosed(whole, self.may_be_bounce, &mut self.message);
            }
        });
    }

    fn needs(&self) -> Needs {
        let needs = |rule: &FlowRule| {
            if rule.reads_body() || (rule.edits_header() && rule.needs_end()) {
                Needs::WholeBody
            } else if rule.edits_header() || !rule.fields().is_empty() {
                Needs::Header
            } else {
                Needs::Envelope
            }
        };
        self.rules().map(needs).max().unwrap_or(Needs::Envelope)
    }

    /// Returns the rules that match, among those that are `wanted`.
    fn matches(&self, wanted: fn(&FlowRule) -> bool, results: &[(&str, &str)]) -> Result<Vec<Match>, Refused> {
        let work = self.candidates.len() * self.recipient_count;
        let work = work.saturating_mul(MATCH_BYTES + self.field_bytes);
        let candidates = self.candidates.iter().filter(|c| wanted(c.rule()));
        let matches = candidates.filter_map(|c| c.evaluate(&self.message, results).transpose());
        let evaluate = || {
            Candidate::check_repetitions(&self.candidates, &self.message)?;
            matches.collect::<Result<_, Undecided>>()
        };
        blocking::if_large(work, evaluate).map_err(|why| {
            let reply = why.reply();
            let why = Refusal::Content;
            Refused { reply, why }
        })
    }

    /// Reads the fields that conditions need, and makes the edits unless they must wait for the end.
    async fn header(&mut self, cx: Context<'_>, staged: &Bytes) -> Result<Verdict, Refused> {
        let names = self.candidates.iter().flat_map(|c| c.rule().fields()).map(String::as_str).collect();
        self.field_bytes = fields::read(staged, &names, &mut self.message)?;
        if self.needs() == Needs::WholeBody {
            return Ok(Verdict::Accept);
        }
        let matches = self.matches(FlowRule::edits_header, &[])?;
        let edited = self.edit(cx, &matches, staged).await?;
        Ok(edited.map_or(Verdict::Accept, |bytes| Verdict::Edit(Edit::Replace(bytes))))
    }

    /// Returns `staged` with the edits of `matches`, or `None` if they make none.
    async fn edit(&mut self, cx: Context<'_>, matches: &[Match], staged: &Bytes) -> Result<Option<Bytes>, Refused> {
        let mut edits = HeaderEdits::new(matches.iter().flat_map(|m| m.rule.actions()));
        if edits.is_empty() {
            return Ok(None);
        }
        edits.set_recipients(cx.envelope.draft.named());
        let signature = content::demanded_signature(cx, staged).await?;
        if let Some(target) = edits.author() {
            let old = blocking::if_large(staged.len(), || author::of(staged));
            let rewrite = cx.envelope.draft.rewrite(&cx.envelope.policy, target, old.as_ref());
            let leaves_protection = |new| content::would_lose_protection(cx, staged, old.as_ref(), new);
            if signature != DemandedSignature::None || rewrite.address().is_some_and(leaves_protection) {
                self.withheld.push(Action::RewriteFrom(target).name())
            } else {
                self.rewrite = rewrite;
            }
            edits.set_author(self.rewrite.author.as_deref());
        }
        if signature == DemandedSignature::OverHeader {
            self.withheld.extend(edits.spare_signed_fields());
        }
        self.subject_prefix = edits.subject_prefix();
        let edited = blocking::if_large(staged.len(), || edits.apply(staged));
        Ok(edited.map(Bytes::from))
    }

    async fn finish(&mut self, cx: Context<'_>, message: &mut Message<'_>) -> Result<Verdict, Refused> {
        if self.rules().any(FlowRule::reads_body) {
            self.read_body(cx, &message.staged.as_ref().ok_or_else(Refused::unchecked)?.bytes);
        }
        let results = message.results.sender.as_ref().map(|facts| facts.named());
        let results: &[_] = results.as_ref().map_or(&[], |all| all);
        let matches = self.matches(|_| true, results)?;
        self.check_displaced(cx, message.summary, &matches, results, &mut message.results.refusing_rule)?;
        if matches.is_empty() {
            return Ok(Verdict::Accept);
        }
        if self.needs() == Needs::WholeBody {
            let staged = message.staged.as_mut().ok_or_else(Refused::unchecked)?;
            if let Some(edited) = self.edit(cx, &matches, &staged.bytes).await? {
                staged.bytes = edited;
            }
        }
        forget_removed_requests(cx, &matches, &mut message.envelope);
        let envelope = cx.envelope;
        let size = message.size();
        let original_sender = self.rewrite.address().map(|_| message.envelope.reverse_path.clone());
        let applied = envelope.draft.apply_flow(&envelope.policy, &matches, &self.rewrite, size, &mut message.envelope);
        let mut plan = applied.map_err(|refusal| {
            refusal.rule.key().clone_into(&mut message.results.refusing_rule);
            refused(refusal)
        })?;
        let rules = matches.iter().take(MAX_RECORDED_RULES);
        message.entry.flow = Some(Box::new(v1::FlowRecord {
            rules: rules.map(|m| m.rule.key().to_owned()).collect(),
            original_sender: original_sender.unwrap_or_default(),
            redirected_by: plan.redirected_by.map(|rule| rule.key().to_owned()).unwrap_or_default(),
            subject_prefix: std::mem::take(&mut self.subject_prefix),
            withheld: self.withheld.iter().map(|&name| name.to_owned()).collect(),
        }));
        plan.holds.truncate(MAX_HOLDS);
        Ok(Verdict::hold_for(&plan.holds))
    }
}

/// Returns a message that the cluster has written with `address` in its From field, and the old author in Reply-To.
pub(crate) fn with_author(message: Vec<u8>, address: &str) -> Vec<u8> {
    let edits = HeaderEdits::new([Action::RewriteFrom(address), Action::KeepReplyTo].into_iter());
    edits.apply(&message).unwrap_or(message)
}

/// Takes from the envelope what header fields asked for, if the rules remove those fields.
fn forget_removed_requests(cx: Context<'_>, matches: &[Match], envelope: &mut v1::Envelope) {
    let edits = HeaderEdits::new(matches.iter().flat_map(|m| m.rule.actions()));
    envelope.tls_optional &= !edits.removes_name("tls-required");
    if envelope.priority_in_header && edits.removes_name("mt-priority") {
        envelope.priority = cx.envelope.parameters.priority.unwrap_or(0).into();
        envelope.priority_in_header = false;
    }
}

fn refused(FlowRefusal { cause, reply, .. }: FlowRefusal<'_>) -> Refused {
    let why = match cause {
        FlowRefusalCause::Certified => Refusal::Content,
        FlowRefusalCause::Reject => Refusal::Access,
        FlowRefusalCause::Copies => Refusal::Recipient,
    };
    Refused { reply, why }
}
